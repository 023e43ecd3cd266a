// The shell role: flags, then commands from -e, from standard input, or from the prompt.

import { withTimeout } from "../../src/base/async.ts";
import { messageOf } from "../../src/base/errors.ts";
import { fromEnvironment } from "../../src/config/environment.ts";
import { suggestion } from "../../src/config/suggest.ts";
import {
  type ClientSecurityOptions,
  type Cluster,
  openCluster,
  type OpenOptions,
} from "../../src/client/mod.ts";
import {
  NO_SECURITY_FLAGS,
  readClientSecurity,
  type SecurityFlags,
} from "../process/client_security.ts";
import { type Flags, parseFlags, USAGE } from "./flags.ts";
import { Connections, type KnownCluster, readAddresses, readClusters } from "./connections.ts";
import { environment, type ShellIo, terminalIo } from "./io.ts";
import { Runner, STATUS_FAILED, STATUS_OK, STATUS_USAGE } from "./runner.ts";
import { commandBatches } from "./script_stream.ts";
import { SyntaxProblem } from "./words.ts";
import { environmentProblems } from "../../src/config/load.ts";
import { processEnvironment } from "../process/environment.ts";
import { readText, textOf } from "../process/saved_text.ts";
import { findCommand } from "./commands/all.ts";

/** As shells have it: 128 + SIGINT. */
const STATUS_INTERRUPTED = 130;

const REST_WAIT_MS = 100;

/** What tests replace. */
export interface ShellOptions {
  readonly io?: ShellIo;
  readonly open?: (options: OpenOptions) => Cluster;
  /** The prompt; the default is the terminal's. */
  readonly prompt?: (runner: Runner) => Promise<void>;
}

/**
 * Runs a shell.
 *
 * @param args Words of the command line behind the role.
 * @returns Exit status: 0 ok, 1 a command failed, 2 wrong usage, 130 interrupted.
 */
export async function runShell(
  args: readonly string[],
  options: ShellOptions = {},
): Promise<number> {
  const io = options.io ?? terminalIo();
  const flags = parseFlags(args, processEnvironment(), findCommand);
  if (typeof flags === "string") {
    io.err(`${flags}\n`);
    return STATUS_USAGE;
  }
  if (flags.help) {
    io.out(`${USAGE}\n`);
    return STATUS_OK;
  }
  for (const text of environmentProblems(processEnvironment())) io.err(`Warning: ${text}\n`);
  let connections: Connections;
  try {
    const known = knownClusters(flags.clusters);
    const named = known.find(({ name }) => name === flags.meta);
    const login = loginAt(flags.security, named);
    const security = await readClientSecurity(login, io.askSecret?.bind(io));
    const password = security.auth?.password ?? "";
    if (password !== password.trim()) {
      io.err("Note that the password starts or ends with whitespace\n");
    }
    connections = connect(flags, known, security, options.open ?? openCluster);
  } catch (error) {
    io.err(`${messageOf(error)}\n`);
    return STATUS_USAGE;
  }
  const runner = new Runner(flags.execute.length > 0 ? io : withoutInput(io), connections, {
    tableName: flags.table,
    timeoutMs: flags.timeoutMs,
    escapeAll: false,
    json: flags.json,
    yes: flags.yes,
    stopAtMissing: flags.stopAtMissing,
    isLeaving: false,
  });
  try {
    if (flags.execute.length > 0) {
      return await runScript(runner, io, [flags.execute.join("\n")].values(), flags.keepGoing);
    }
    if (io.pipedInput !== undefined) {
      return await runScript(runner, io, commandBatches(io.pipedInput()), flags.keepGoing);
    }
    if (!io.inputIsTerminal) {
      let script: string;
      try {
        script = textOf(await io.readInput(), "The script");
      } catch (error) {
        io.err(`${messageOf(error)}, and write other bytes as \\xHH\n`);
        return STATUS_USAGE;
      }
      return await runScript(runner, io, [script].values(), flags.keepGoing);
    }
    const metas = connections.metas.join(",");
    io.out(`pegasus shell, cluster at ${metas}; "help" lists the commands\n`);
    const prompt = options.prompt ?? (await import("./line_editor.ts")).runPrompt;
    await prompt(runner);
    return statusAtEnd(runner, io, STATUS_OK);
  } finally {
    await connections.close();
  }
}

/** Surroundings in which standard input holds the commands, and no file. */
function withoutInput(io: ShellIo): ShellIo {
  const taken = new Error(
    'Standard input is used for the commands: pass them with -e to read data from "-"',
  );
  return { ...io, openFile: (path) => path === "-" ? Promise.reject(taken) : io.openFile(path) };
}

/** What is left open was not done, and a script must not end as if it was. */
function statusAtEnd({ state }: Runner, io: ShellIo, status: number): number {
  if (state.transaction === undefined) return status;
  io.err("The transaction was not committed: none of its changes were applied\n");
  return status === STATUS_OK ? STATUS_FAILED : status;
}

/** Ctrl-C does what it does at the prompt: the command ends what it has begun, and then the script does. */
async function runScript(
  runner: Runner,
  io: ShellIo,
  batches: Iterator<string> | AsyncIterator<string>,
  keepGoing: boolean,
): Promise<number> {
  let isInterrupted = false;
  let stopWaiting = (): void => {};
  const forget = io.onInterrupt?.(() => {
    isInterrupted = true;
    runner.interrupt();
    stopWaiting();
  });
  const next = () =>
    new Promise<IteratorResult<string> | undefined>((resolve, reject) => {
      stopWaiting = () => resolve(undefined);
      Promise.resolve(batches.next()).then(resolve, reject);
    });
  let status = STATUS_OK;
  try {
    for (let batch = await next(); batch?.done === false; batch = await next()) {
      const result = await runner.run(batch.value, keepGoing);
      if (status === STATUS_OK) status = result;
      if (!runner.hasStopped && !isInterrupted) continue;
      if (runner.state.isLeaving) break;
      // A writer that keeps the pipe open is not waited for.
      const rest = await withTimeout(next().catch(() => undefined), REST_WAIT_MS);
      if (rest?.done !== true) io.err("The rest of the input was not run\n");
      break;
    }
  } catch (error) {
    if (!(error instanceof SyntaxProblem)) throw error;
    const result = runner.reportInvalidScript(error);
    if (status === STATUS_OK) status = result;
  } finally {
    forget?.();
  }
  status = statusAtEnd(runner, io, status);
  return isInterrupted ? STATUS_INTERRUPTED : status;
}

/** @throws {Error} If the clusters file is wrong, or --meta names nothing. */
function connect(
  flags: Flags,
  known: readonly KnownCluster[],
  security: ClientSecurityOptions,
  open: (options: OpenOptions) => Cluster,
): Connections {
  let own = security;
  const openMetas = (
    meta: readonly string[],
    cluster: string | undefined,
    login: ClientSecurityOptions,
  ) =>
    open({
      meta,
      timeoutMs: flags.timeoutMs,
      role: "shell",
      ...login,
      ...(cluster === undefined ? {} : { cluster }),
    });
  const named = known.find(({ name }) => name === flags.meta);
  const metas = named?.metas ?? readAddresses(flags.meta);
  if (metas === undefined) {
    const hint = suggestion(flags.meta, known.map(({ name }) => name));
    throw new Error(
      `--meta is "${flags.meta}"${hint}, expected a comma-separated list of host:port, or a name ` +
        "from the clusters file",
    );
  }
  // What the file says for the first cluster is not told to others.
  const { tls } = security;
  const isToldByFile = named?.login !== undefined &&
    loginAt(flags.security, named) !== flags.security;
  const elsewhere = !isToldByFile ? security : tls === undefined ? {} : { tls };
  const isFirst = (list: readonly string[]) => list.join() === metas.join();
  return new Connections(
    // The name that was demanded is the first cluster's; others have their own.
    (list) =>
      isFirst(list) ? openMetas(list, flags.cluster, own) : openMetas(list, undefined, elsewhere),
    metas,
    known,
    async ({ metas, login }) => {
      const { tlsCa } = flags.security;
      const there = await readClientSecurity({ ...NO_SECURITY_FLAGS, tlsCa, ...login });
      return openMetas(metas, undefined, there);
    },
    (list, auth) => {
      if (!isFirst(list) || own.auth?.user !== auth.user) return false;
      own = { ...own, auth };
      return true;
    },
  );
}

/** How to log in at a cluster: who says so on the command line needs no line of the clusters file. */
function loginAt(given: SecurityFlags, cluster: KnownCluster | undefined): SecurityFlags {
  const { user, clusterSecretFile, kerberos } = given;
  if (user !== "" || clusterSecretFile !== "" || kerberos !== "") return given;
  const chosen = Object.entries(given).filter(([, value]) => value !== "");
  return { ...NO_SECURITY_FLAGS, ...cluster?.login, ...Object.fromEntries(chosen) };
}

/** Clusters of the file; none if it is the usual file and does not exist. */
function knownClusters(named: string | undefined): KnownCluster[] {
  const home = environment("HOME");
  const usual = home === undefined ? undefined : `${home}/.pegasus_clusters`;
  const path = named ?? fromEnvironment(processEnvironment(), "clusters") ?? usual;
  if (path === undefined || path === "") return [];
  try {
    return readClusters(readText(path));
  } catch (error) {
    if (path === usual && error instanceof Deno.errors.NotFound) return [];
    throw error;
  }
}

// `pegasus migrate`: flags, signals, reconnection and the exit code. docs/migrate/from-redis.md.

import { unlessAborted, withTimeout } from "../../../src/base/async.ts";
import { refuseWords, runCommand, UsageError } from "../../process/command_line.ts";
import { withoutEcho } from "../../process/signals.ts";
import { Server } from "./connection.ts";
import { countKeys, reportPlan } from "./dry_run.ts";
import { endpointOf, FLAGS, type Flags, isServer, USAGE } from "./flags.ts";
import { checkLibraries } from "./libraries.ts";
import { migrateLive } from "./live_migration.ts";
import { PersistenceFiles } from "./persistence_files.ts";
import { Report } from "./report.ts";
import { TransientError } from "./resp.ts";
import { reshardingError } from "./slots.ts";
import { hasCollections, importFile } from "./snapshot.ts";
import { type Scope, Source, StaleSource, WHOLE_SCOPE } from "./source.ts";
import { type ExistingKeys, Target } from "./target.ts";
import { watchEnter } from "./terminal.ts";

/** The exit code after a signal is 128 plus its number. */
const SIGNALS = { SIGINT: 130, SIGTERM: 143 } as const;
/** The migration has ended, but some keys were not moved. */
const INCOMPLETE = 3;
/** After a signal, the work has this long to stop by itself. */
const GRACE_MS = 3000;
const RECONNECT_MS = 1000;
/** Each snapshot makes the source fork, so the delay grows fourfold with each one that does not lead to a complete copy. */
const RECONNECT_MS_MAX = 600_000;

/** Runs the command. @returns The exit code. */
export async function runMigrate(args: readonly string[]): Promise<number> {
  let code = 0;
  const abort = new AbortController();
  for (const [name, signalCode] of Object.entries(SIGNALS)) {
    const stop = (): void => {
      if (abort.signal.aborted) Deno.exit(signalCode);
      code = signalCode;
      abort.abort(new Error("Interrupted. Run the same command again to resume"));
    };
    Deno.addSignalListener(name as Deno.Signal, withoutEcho(stop));
  }
  // A closed terminal does not end the migration.
  Deno.addSignalListener("SIGHUP", () => {});
  const status = await runCommand(USAGE, FLAGS, args, async (flags, words) => {
    refuseWords(words);
    checkFlags(flags);
    const report = new Report(flags.json, abort.signal);
    const interruptible = (work: Promise<void>) =>
      unlessAborted(work, abort.signal, GRACE_MS, () => abort.signal.reason);
    try {
      const run = flags["dry-run"] ? dryRun : isServer(flags.from) ? fromServer : fromFile;
      await interruptible(run(flags, report));
      if (!flags["dry-run"]) report.summarize();
      code = report.failures > 0 ? INCOMPLETE : 0;
    } finally {
      report[Symbol.dispose]();
      await (abort.signal.aborted
        ? withTimeout(report.drained(), GRACE_MS)
        : interruptible(report.drained()));
    }
  });
  return code || status;
}

function checkFlags({ from, to, merge, replace, "tls-cert": cert, "tls-key": key }: Flags): void {
  if ((cert === "") !== (key === "")) {
    throw new UsageError("--tls-cert and --tls-key must be used together");
  }
  if (from === "" || to === "") throw new UsageError("--from and --to are required; see --help");
  if (merge && replace) throw new UsageError("--merge and --replace cannot be combined");
  if (merge && isServer(from)) throw new UsageError("--merge needs a file as the source");
}

function existingKeys({ merge, replace }: Flags): ExistingKeys {
  return merge ? "merge" : replace ? "replace" : "refuse";
}

/** Repeats an attempt after transient errors, once one has called `onConnected`: before that, an address is probably wrong. */
async function withReconnection(
  report: Report,
  attempt: (onConnected: () => void, isFirst: boolean) => Promise<void>,
  delayAfter: (error: TransientError) => number = () => RECONNECT_MS,
): Promise<void> {
  for (let hasConnected = false;;) {
    try {
      return await attempt(() => hasConnected = true, !hasConnected);
    } catch (error) {
      if (!(error instanceof TransientError) || !hasConnected) throw error;
      await report.reconnect(error.message, delayAfter(error));
    }
  }
}

async function dryRun(flags: Flags, report: Report): Promise<void> {
  const to = endpointOf(flags, "to");
  using source = isServer(flags.from) ? await Source.open(endpointOf(flags, "from")) : undefined;
  await using target = new Target(to, source?.scope ?? WHOLE_SCOPE, existingKeys(flags), report);
  await target.inspect();
  if (source !== undefined) {
    for (const note of source.notes) report.note(note);
    return await reportPlan(target, await source.sizes(), await source.libraries(), report);
  }
  using files = new PersistenceFiles(flags.from, report);
  const data = await files.read();
  if (target.checkpoint?.origin !== files.identity) target.checkpoint = undefined;
  await reportPlan(target, await countKeys(data, report), data.libraries, report);
}

async function fromServer(flags: Flags, report: Report): Promise<void> {
  const [from, to] = [endpointOf(flags, "from"), endpointOf(flags, "to")];
  let shouldFinish = flags.finish;
  const finish = (): void => void (shouldFinish = true);
  Deno.addSignalListener("SIGUSR2", finish);
  const isTerminal = Deno.stdin.isTerminal() && !flags.finish;
  if (isTerminal) {
    void watchEnter(() => {
      if (report.phase === "ready") finish();
      else if (!shouldFinish) {
        report.note("Enter is ignored until the migration is ready to switch");
      }
    });
  }
  const finishHint = `Stop the writers, then ${
    isTerminal ? "press Enter or " : ""
  }run: kill -USR2 ${Deno.pid}`;
  let snapshots = 0;
  let firstScope: Scope | undefined;
  const delayAfter = (error: TransientError): number => {
    // The writers have stopped, so the operator must not be left waiting.
    if (error instanceof StaleSource && shouldFinish) throw error;
    if (report.phase === "ready") snapshots = 0;
    if (report.phase === "connect") return RECONNECT_MS;
    return Math.min(RECONNECT_MS * 4 ** Math.max(0, snapshots - 1), RECONNECT_MS_MAX);
  };
  await withReconnection(report, async (onConnected, isFirst) => {
    using source = await Source.open(from);
    if (String((firstScope ??= source.scope).slots) !== String(source.scope.slots)) {
      throw reshardingError(from.name);
    }
    for (const note of isFirst ? source.notes : []) report.note(note);
    await using target = new Target(to, source.scope, existingKeys(flags), report);
    await target.open();
    onConnected();
    await migrateLive(source, target, report, {
      // The permission is for what the target had when the command was started.
      replaces: flags.replace && isFirst,
      shouldFinish: () => shouldFinish,
      finishHint,
      onSnapshot: () => snapshots++,
    });
    await target.complete();
  }, delayAfter);
}

async function fromFile(flags: Flags, report: Report): Promise<void> {
  const to = endpointOf(flags, "to");
  // A wrong address is reported before large files are read.
  using server = new Server(to);
  await server.must(0, ["PING"]);
  using files = new PersistenceFiles(flags.from, report);
  const [data, origin] = [await files.read(), files.identity];
  await withReconnection(report, async (onConnected) => {
    await using target = new Target(to, WHOLE_SCOPE, existingKeys(flags), report);
    await target.open();
    onConnected();
    // Only an interrupted import of the same file may continue in databases that are not empty.
    if (target.checkpoint?.origin !== origin) target.checkpoint = { origin, databases: [] };
    await target.checkAll(data.databases, (db) => hasCollections(data, db, report));
    await checkLibraries(target, data.libraries);
    await importFile(data, target, report);
    await target.complete();
  });
  await files.checkUnchanged();
}

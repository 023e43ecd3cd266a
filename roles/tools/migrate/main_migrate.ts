// `pegasus migrate`: flags, signals, reconnection and the exit code. docs/migrate/from-redis.md.

import { sleep, unlessAborted } from "../../../src/base/async.ts";
import { refuseWords, runCommand, UsageError } from "../../process/command_line.ts";
import { withoutEcho } from "../../process/signals.ts";
import { endpointOf, FLAGS, type Flags, isServer, USAGE } from "./flags.ts";
import { migrateLive } from "./live_migration.ts";
import { RdbFile } from "./rdb_file.ts";
import { Report } from "./report.ts";
import { TransientError } from "./resp.ts";
import { importFile, verifyChecksum } from "./snapshot.ts";
import { Source, WHOLE_SCOPE } from "./source.ts";
import { openByteFile } from "./spool.ts";
import { type ExistingKeys, Target } from "./target.ts";

/** The exit code after a signal is 128 plus its number. */
const SIGNALS = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143 } as const;
/** The migration has ended, but some keys were not moved. */
const INCOMPLETE = 3;
/** After a signal, the work has this long to stop by itself. */
const GRACE_MS = 3000;
const RECONNECT_MS = 1000;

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
  const status = await runCommand(USAGE, FLAGS, args, async (flags, words) => {
    refuseWords(words);
    checkFlags(flags);
    using report = new Report(flags.json, abort.signal);
    const work = isServer(flags.from) ? fromServer(flags, report) : fromFile(flags, report);
    await unlessAborted(work, abort.signal, GRACE_MS, () => abort.signal.reason);
    report.summarize();
    code = report.failures > 0 ? INCOMPLETE : 0;
  });
  return code || status;
}

function checkFlags({ from, to, merge, replace }: Flags): void {
  if (from === "" || to === "") throw new UsageError("--from and --to are required; see --help");
  if (merge && replace) throw new UsageError("--merge and --replace cannot be combined");
  if (merge && isServer(from)) throw new UsageError("--merge needs an RDB file as the source");
}

function existingKeys({ merge, replace }: Flags): ExistingKeys {
  return merge ? "merge" : replace ? "replace" : "refuse";
}

/** Repeats an attempt after transient errors, once one has called `onConnected`: before that, an address is probably wrong. */
async function withReconnection(
  report: Report,
  attempt: (onConnected: () => void, isFirst: boolean) => Promise<void>,
): Promise<void> {
  for (let hasConnected = false;;) {
    try {
      return await attempt(() => hasConnected = true, !hasConnected);
    } catch (error) {
      if (!(error instanceof TransientError) || !hasConnected) throw error;
      report.lag = () => undefined;
      report.enter("connect", `${error.message}. Reconnecting`);
      await sleep(RECONNECT_MS);
      await report.pause();
    }
  }
}

async function fromServer(flags: Flags, report: Report): Promise<void> {
  const [from, to] = [endpointOf(flags, "from"), endpointOf(flags, "to")];
  let shouldFinish = flags.finish;
  const finish = (): void => void (shouldFinish = true);
  Deno.addSignalListener("SIGUSR2", finish);
  const isTerminal = Deno.stdin.isTerminal();
  const finishHint = `Stop the writers, then ${
    isTerminal ? "press Enter or " : ""
  }run: kill -USR2 ${Deno.pid}`;
  await withReconnection(report, async (onConnected, isFirst) => {
    using source = await Source.open(from);
    await using target = new Target(to, source.scope, existingKeys(flags), report);
    await target.open();
    onConnected();
    await migrateLive(source, target, report, {
      // The permission is for what the target had when the command was started.
      replaces: flags.replace && isFirst,
      shouldFinish: () => shouldFinish,
      onReady: () => {
        if (isTerminal) {
          Deno.stdin.read(new Uint8Array(1024)).then((count) => count && finish(), () => {});
        }
        return finishHint;
      },
    });
    await target.complete();
  });
}

async function fromFile(flags: Flags, report: Report): Promise<void> {
  const to = endpointOf(flags, "to");
  using file = openByteFile(flags.from);
  const rdb = new RdbFile(file, `"${flags.from}"`);
  await verifyChecksum(rdb, report);
  await withReconnection(report, async (onConnected) => {
    await using target = new Target(to, WHOLE_SCOPE, existingKeys(flags), report);
    await target.open();
    onConnected();
    // Only an interrupted import of the same file may continue in databases that are not empty.
    if (target.checkpoint?.origin !== rdb.identity) {
      await target.save({ origin: rdb.identity, databases: [] });
    }
    await importFile(rdb, target, report);
    await target.complete();
  });
}

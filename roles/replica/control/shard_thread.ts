// A shard in a thread of its own, seen from the control part. Invariant: an uncaught exception in the thread is reported,
// never swallowed: the thread then stands still, for its state is unknown.

import { withTimeout } from "../../../src/base/async.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { Thread } from "../../process/thread.ts";
import type { AuditSink } from "../../server/audit.ts";
import type { Profiler } from "../../server/http/thread_profiler.ts";
import type { ShardReport } from "../link/control_link.ts";
import type { ControlProgram, RunRemote, ShardLink, ShardPlan } from "../link/shard_link.ts";

/** What a thread is started with. */
export interface ShardThreadOptions {
  readonly plan: ShardPlan;
  readonly memory: SharedArrayBuffer;
  readonly logger: Logger;
  readonly report: (report: ShardReport) => void;
  readonly audit: AuditSink;
  /** Maintenance commands that come in on the shard's port. */
  readonly remote: RunRemote;
  /** The shard failed with an exception that no code expects. */
  readonly onFault: (error: Error) => void;
}

/** What people look at must not wait for a thread that stands still, ms. */
const LOOK_TIMEOUT_MS = 2000;

/** Starts a shard in a thread; resolves when its program is loaded. @throws {Error} If it cannot be */
export async function startShardThread(
  { plan, memory, logger, report, audit, remote, onFault }: ShardThreadOptions,
): Promise<ShardLink & Profiler> {
  const name = `shard ${plan.shard}`;
  let hasFailed = false;
  let closing: Promise<void> | undefined;
  const host: ControlProgram = {
    clock: () => Promise.resolve(performance.now()),
    log: (level, message, details) => logger[level](message, details),
    report,
    audit,
    remote,
  };
  const thread = new Thread<ShardLink & Profiler>({
    open: () =>
      new Worker(new URL("../shard/shard_worker.ts", import.meta.url), { type: "module", name }),
    name,
    plan: () => ({ plan, memory }),
    host,
    onFault: (error) => {
      hasFailed = true;
      onFault(error);
    },
  });
  await thread.start();
  const { program } = thread;
  const soon = async <T>(response: Promise<T>): Promise<T> => {
    const result = await withTimeout(response, LOOK_TIMEOUT_MS);
    if (result === undefined) throw new Error(`${name} is not responding`);
    return result;
  };
  const close = async (): Promise<void> => {
    // After a fault the thread closes nothing any more; the process ends anyway.
    if (!hasFailed) await program.close();
    await thread.close();
  };
  return {
    recover: program.recover,
    open: program.open,
    listen: program.listen,
    openFront: program.openFront,
    reviewDisk: program.reviewDisk,
    remote: program.remote,
    stopServing: program.stopServing,
    cpuProfile: program.cpuProfile,
    heapSnapshot: program.heapSnapshot,
    command: (command) => thread.tell("command", command),
    configure: (replication, traces) => thread.tell("configure", replication, traces),
    view: () => soon(program.view()),
    metrics: () => soon(program.metrics()),
    close: () => closing ??= close(),
  };
}

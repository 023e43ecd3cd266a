// A shard in a thread of its own, seen from the control part. Invariant: an uncaught exception in the thread is reported,
// never swallowed: the thread then stands still, for its state is unknown.

import type { NodeId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { FamilyDump } from "../../../src/observe/metric.ts";
import type { ReplicaSettings } from "../../../src/replication/io.ts";
import { Thread } from "../../process/thread.ts";
import type { AuditSink } from "../../server/audit.ts";
import type { ShardCommand, ShardReport } from "../link/control_link.ts";
import type {
  ControlProgram,
  RunRemote,
  ShardLink,
  ShardPlan,
  ShardView,
  TraceSettings,
} from "../link/shard_link.ts";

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

/** See the file comment. */
export class ShardThread implements ShardLink {
  readonly #name: string;
  readonly #thread: Thread<ShardLink>;
  #hasFailed = false;
  #closing: Promise<void> | undefined;

  private constructor(
    { plan, memory, logger, report, audit, remote, onFault }: ShardThreadOptions,
  ) {
    this.#name = `shard ${plan.shard}`;
    const host: ControlProgram = {
      clock: () => Promise.resolve(performance.now()),
      log: (level, message, details) => logger[level](message, details),
      report,
      audit,
      remote,
    };
    this.#thread = new Thread({
      open: () =>
        new Worker(new URL("../shard/shard_worker.ts", import.meta.url), {
          type: "module",
          name: this.#name,
        }),
      name: this.#name,
      plan: () => ({ plan, memory }),
      hasDatabases: true,
      host,
      onFault: (error) => {
        this.#hasFailed = true;
        onFault(error);
      },
    });
  }

  /** Resolves when the program is loaded. @throws {Error} If it cannot be */
  static async start(options: ShardThreadOptions): Promise<ShardThread> {
    const shard = new ShardThread(options);
    await shard.#thread.start();
    return shard;
  }

  recover(): Promise<void> {
    return this.#thread.program.recover();
  }

  open(): Promise<number> {
    return this.#thread.program.open();
  }

  listen(node: NodeId): Promise<string> {
    return this.#thread.program.listen(node);
  }

  openFront(): Promise<number> {
    return this.#thread.program.openFront();
  }

  command(command: ShardCommand): void {
    this.#thread.tell("command", command);
  }

  view(): Promise<ShardView> {
    return this.#soon(this.#thread.program.view());
  }

  metrics(): Promise<readonly FamilyDump[]> {
    return this.#soon(this.#thread.program.metrics());
  }

  remote(command: string, args: readonly string[]): Promise<string> {
    return this.#thread.program.remote(command, args);
  }

  configure(replication: ReplicaSettings, traces: TraceSettings): void {
    this.#thread.tell("configure", replication, traces);
  }

  stopServing(): Promise<void> {
    return this.#thread.program.stopServing();
  }

  close(): Promise<void> {
    return this.#closing ??= this.#close();
  }

  async #close(): Promise<void> {
    // After a fault the thread closes nothing any more; the process ends anyway.
    if (!this.#hasFailed) await this.#thread.program.close();
    await this.#thread.close();
  }

  async #soon<T>(answer: Promise<T>): Promise<T> {
    const { promise, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(
      () => reject(new Error(`${this.#name} is not responding`)),
      LOOK_TIMEOUT_MS,
    );
    try {
      return await Promise.race([answer, promise]);
    } finally {
      clearTimeout(timer);
    }
  }
}

// Work that meta's leader does beside its core: when it begins and ends, what it knows of meta's store, and what callers hear.
// Invariants: a task does nothing before it has read its nodes in this reign; after a write whose outcome is not known the
// reign is over for the task, and it begins again with what is stored. docs/ARCHITECTURE.md, "Extension points".

import type { CallAudit } from "../../src/rpc/options.ts";
import type { Clock, Now } from "../../src/base/clock.ts";
import { Err, messageOf, StoreError } from "../../src/base/errors.ts";
import {
  type Coordinator,
  CoordinatorError,
  type StoredNode,
} from "../../src/coordination/coordinator.ts";
import type { MetaCore } from "../../src/meta/meta.ts";
import { putChange, type StoreChange } from "../../src/meta/state/io.ts";
import { whyLate } from "../../src/meta/tables/names.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { everyBeat } from "../../src/runtime/beat.ts";
import type { RpcClient, RpcServer } from "../../src/rpc/contract.ts";
import type { Principal } from "../../src/schema/access.ts";
import { doubtText } from "../../src/meta/recovery/doubt.ts";
import { toJson } from "../../src/schema/codec/json_record.ts";
import { type AnyRpc, refusalOf, type Rpc } from "../../src/schema/messages/rpc.ts";
import { judgeOf } from "./authorize.ts";
import { readTree } from "./state_tree.ts";
import type { MetaAsk, Reply } from "./watch/meta_ask.ts";
import { reportFailure } from "../../src/observe/background.ts";

/** What tasks work with, as long as the process lives. */
export interface TaskHost {
  readonly core: MetaCore;
  /** Asks meta's own core. */
  readonly ask: MetaAsk;
  readonly client: RpcClient;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Addresses of the cluster's meta servers. */
  readonly metas: () => readonly string[];
  readonly pause: (ms: number) => Promise<void>;
  /** Keeps refusals of work that goes on. @default nothing is kept */
  readonly audit?: CallAudit | undefined;
  /** When clusters with the same identity wrote to one directory of a repository. @default never */
  readonly writerHistory?: (store: string, cluster: string) => Promise<{
    readonly periods: readonly { readonly from: number; readonly until: number }[];
    readonly warning: string;
  }>;
}

/** What is around {@link LeaderTasks}. */
export interface TaskOptions extends Pick<TaskHost, "core" | "clock" | "logger"> {
  readonly coordinator: Coordinator;
  /** Runs something again and again. @default everyBeat */
  readonly every?: typeof everyBeat;
  /** Whether `clock` is about to be compared with other servers for the first time. @default false */
  readonly isTimePending?: () => boolean;
}

/** The time in which this process leads, and a task knows what is stored. */
export interface TaskReign {
  readonly epoch: number;
  /** Whether it surely lasts at this moment. */
  readonly mayAct: boolean;
  /**
   * Makes all changes or none; the first one makes the task's root, too.
   *
   * @returns The versions of the nodes.
   * @throws {StoreError} INVALID_STATE: the store takes no such change. OUTCOME_UNKNOWN: this reign is over.
   */
  write(changes: readonly StoreChange[]): Promise<readonly number[]>;
  /** The same with one record, as JSON below the root. @param before Version of its node; -1 = there is none. @returns The new one */
  save(name: number, record: unknown, before: number): Promise<number>;
  /** What the task knows may be wrong: it ends, and begins with what is stored. */
  restart(reason: unknown): void;
}

/** Whether the caller of a request has left: its connection has ended, or its time is over. */
export type HasLeft = () => boolean;

/** Answers a request, or throws. */
export interface TaskHandler {
  readonly rpc: AnyRpc;
  readonly answer: (
    request: never,
    who: Principal | undefined,
    hasLeft: HasLeft,
  ) => Promise<unknown>;
}

/** One feature's work. */
export interface LeaderTask {
  /** For people, in the plural. */
  readonly name: string;
  /** Its nodes in meta's store are this one and those below; "" = it has none. */
  readonly root: string;
  /** They are asked only between `begin` and `end`. */
  readonly handlers: readonly TaskHandler[];
  /** An earlier leader may have come to any point: what it has ordered is ordered again, and begins nothing anew. */
  begin(reign: TaskReign, stored: readonly StoredNode[]): void;
  /** Every 100 ms while this process may act. */
  tick(now: Now): void;
  /** What was asked and waits for this task alone has to be refused. */
  end?(): void;
  /** At each look at the metrics, also when this process does not lead. */
  collect?(): void;
}

const TICK_MS = 100;
/** Pause before meta's store is read again, ms. */
const READ_RETRY_MS = 1000;

/** A handler, with the types of its request. */
export function handler<Q, A>(
  rpc: Rpc<Q, A>,
  answer: (request: Q, who: Principal | undefined, hasLeft: HasLeft) => Promise<A>,
): TaskHandler {
  return { rpc: rpc as AnyRpc, answer };
}

/** What was asked for cannot be, and nothing has been done. */
export function refuse(reason: string): never {
  throw new StoreError(Err.INVALID_ARGUMENT, reason);
}

/** See the file comment. */
export class LeaderTasks {
  readonly #core: MetaCore;
  readonly #clock: Clock;
  readonly #lives: readonly Life[];
  readonly #answers = new Map<AnyRpc, TaskHandler["answer"]>();
  readonly #stopTicking: () => void;

  constructor(options: TaskOptions, tasks: readonly LeaderTask[]) {
    this.#core = options.core;
    this.#clock = options.clock;
    this.#lives = tasks.map((task) => new Life(options, task));
    for (const life of this.#lives) {
      for (const { rpc, answer } of life.task.handlers) {
        this.#answers.set(rpc, (body, who, hasLeft) =>
          life.answer(() => {
            const late = whyLate(this.#core.reign!.cluster, rpc, body);
            if (late !== undefined) throw new StoreError(late.error, late.detail);
            return answer(body, who, hasLeft);
          }));
      }
    }
    const { every = everyBeat } = options;
    this.#stopTicking = every(TICK_MS, () => {
      for (const life of this.#lives) life.beat();
    });
  }

  /** Registers the handlers of all tasks. */
  serve(server: Pick<RpcServer, "handle">): void {
    for (const [rpc, answer] of this.#answers) {
      server.handle(rpc, (body, call) => {
        const hasLeft = () => call.isGone === true || this.#clock.now().mono > call.deadline;
        answer(body as never, call.who, hasLeft).then(
          (response) => call.reply(response as never),
          ({ code, detail }: StoreError) => call.fail(code, detail),
        );
      });
    }
  }

  /** Asks a task from inside the process: the same requests, with the same answers and refusals. @param who Absent: the process */
  async ask<Q, A>(rpc: Rpc<Q, A>, body: Q, who?: Principal): Promise<Reply<A>> {
    const denied = who && refusalOf(rpc as AnyRpc, body, who, judgeOf(this.#core));
    if (denied !== undefined) return { error: Err.ACL_DENY, detail: denied, answer: undefined };
    try {
      const answer = await this.#answers.get(rpc as AnyRpc)!(body as never, who, () => false) as A;
      return { error: Err.OK, detail: "", answer };
    } catch (error) {
      const { code, detail } = error as StoreError;
      return { error: code, detail, answer: undefined };
    }
  }

  /** Tells metrics how the tasks stand. */
  collect(): void {
    for (const { task } of this.#lives) task.collect?.();
  }

  /** Ends all tasks. */
  close(): void {
    this.#stopTicking();
    for (const life of this.#lives) life.close();
  }
}

/** One task, in a reign or between two. */
class Life {
  readonly task: LeaderTask;
  readonly #options: TaskOptions;
  #reign: TaskReign | undefined;
  #hasRoot = false;
  #isReading = false;
  #readAt = -Infinity;

  constructor(options: TaskOptions, task: LeaderTask) {
    this.#options = options;
    this.task = task;
  }

  /** Whether this process leads for sure, and its core decides: the store is known and not in doubt. */
  get #leads(): boolean {
    const { core: { reign }, clock, coordinator } = this.#options;
    return reign !== undefined && reign.started && reign.doubt === undefined &&
      !reign.identity.recovering && clock.now().mono < coordinator.leaderUntil();
  }

  beat(): void {
    const { core, clock } = this.#options;
    const epoch = core.reign?.epoch ?? 0;
    if (this.#reign?.epoch !== epoch) this.#end();
    if (!this.#leads || this.#options.isTimePending?.() === true) return;
    const now = clock.now();
    if (this.#reign !== undefined) this.#guard(this.#reign, () => this.task.tick(now));
    else if (!this.#isReading && now.mono >= this.#readAt) void this.#begin(epoch);
  }

  close(): void {
    this.#readAt = Infinity;
    this.#end();
  }

  /** @throws {StoreError} */
  async answer(run: () => Promise<unknown>): Promise<unknown> {
    // A task that has nothing to read need not wait for the next beat.
    if (this.#reign === undefined) this.beat();
    const refusal = this.#refusal();
    if (refusal !== undefined) throw refusal;
    try {
      return await run();
    } catch (error) {
      if (error instanceof StoreError) throw error;
      const text = messageOf(error);
      // A bug may have done something; other errors are about what was asked.
      if (error instanceof TypeError) {
        reportFailure("leader_request", error, [], { task: this.task.name });
      }
      throw new StoreError(error instanceof TypeError ? Err.INTERNAL : Err.INVALID_ARGUMENT, text);
    }
  }

  #refusal(): StoreError | undefined {
    const { core } = this.#options;
    if (core.role === "standby") return new StoreError(Err.FORWARD_TO_OTHERS, core.leader);
    if (this.#reign?.mayAct === true) return undefined;
    const { reign } = core;
    const why = reign?.doubt === undefined ? "" : `. ${doubtText(reign, reign.doubt)}`;
    const text = `The meta leader is not ready for ${this.task.name} yet${why}`;
    return new StoreError(Err.SERVICE_NOT_ACTIVE, text);
  }

  async #begin(epoch: number): Promise<void> {
    const { coordinator, core, clock, logger } = this.#options;
    const { name, root } = this.task;
    this.#isReading = true;
    try {
      const stored = root === "" ? [] : await readTree(coordinator, root);
      if (core.reign?.epoch !== epoch || this.#readAt === Infinity) return;
      this.#hasRoot = root === "" || stored.length > 0;
      const reign = this.#reign = this.#newReign(epoch);
      this.#guard(reign, () => this.task.begin(reign, stored));
    } catch (error) {
      logger.warn("Cannot read a task's state from the metadata store", { task: name, error });
      this.#readAt = clock.now().mono + READ_RETRY_MS;
    } finally {
      this.#isReading = false;
    }
  }

  #newReign(epoch: number): TaskReign {
    const isNow = () => this.#reign === reign;
    const mayAct = () => isNow() && this.#options.core.reign?.epoch === epoch && this.#leads;
    const reign: TaskReign = {
      epoch,
      get mayAct() {
        return mayAct();
      },
      write: (changes) => this.#write(reign, changes),
      save: async (name, record, before) => {
        const change = putChange(`${this.task.root}/${name}`, toJson(record), before);
        return (await this.#write(reign, [change]))[0]!;
      },
      restart: (reason) => {
        if (isNow()) this.#restart(reason);
      },
    };
    return reign;
  }

  #end(): void {
    if (this.#reign === undefined) return;
    this.#reign = undefined;
    this.task.end?.();
  }

  #restart(reason: unknown): void {
    const { clock, logger } = this.#options;
    // An answer of the store that does not come is no fault of the task.
    const level = reason instanceof CoordinatorError ? "warn" : "error";
    logger[level]("Restarting a leader task", { task: this.task.name, error: reason });
    this.#readAt = clock.now().mono + READ_RETRY_MS;
    this.#end();
  }

  /** A task that fails begins anew; the cluster does not notice. */
  #guard(reign: TaskReign, run: () => void): void {
    try {
      run();
    } catch (error) {
      reign.restart(error);
    }
  }

  async #write(reign: TaskReign, changes: readonly StoreChange[]): Promise<readonly number[]> {
    const { coordinator } = this.#options;
    if (this.#reign !== reign) {
      throw this.#refusal() ??
        new StoreError(Err.TRY_AGAIN, "The meta leader has restarted in the meantime");
    }
    try {
      if (!this.#hasRoot) await this.#makeRoot(reign, changes);
      return await coordinator.multi(changes, reign.epoch);
    } catch (error) {
      const text = `Metadata store: ${messageOf(error)}`;
      if (error instanceof CoordinatorError && error.kind === "refused") {
        throw new StoreError(Err.INVALID_STATE, text);
      }
      reign.restart(error);
      throw new StoreError(Err.OUTCOME_UNKNOWN, text);
    }
  }

  async #makeRoot({ epoch }: TaskReign, changes: readonly StoreChange[]): Promise<void> {
    const { root: path } = this.task;
    const create = { op: "create", path, value: new Uint8Array(0) } as const;
    const isOwn = changes.some((change) => change.path === path);
    if (!isOwn) {
      await this.#options.coordinator.multi([create], epoch).catch((error) => {
        if (!(error instanceof CoordinatorError) || error.kind !== "nodeExists") throw error;
      });
    }
    this.#hasRoot = true;
  }
}

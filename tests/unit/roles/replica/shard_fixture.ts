// One shard that leads one partition, with the real core and handlers called by hand, over an engine of the
// test's choice. Time passes only when the test says so; the shared log is durable when the test settles.

import { tableInfo } from "../../../support/table_info.ts";
import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { type Logger, SILENT } from "../../../../src/observe/logger.ts";
import { NEW_REPLICA, type ReplicaSettings } from "../../../../src/replication/io.ts";
import type { IncomingCall, RpcClient, RpcServer } from "../../../../src/rpc/contract.ts";
import type { Principal } from "../../../../src/schema/access.ts";
import type { AnyRpc, RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import type { PartitionConfig, TableInfo } from "../../../../src/schema/types.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import type { SharedLog } from "../../../../storage/wal/log.ts";
import { LeaseGate, type ShardReport } from "../../../../roles/replica/link/control_link.ts";
import { RequestTraces } from "../../../../roles/replica/requests/request_traces.ts";
import type { TraceSettings } from "../../../../roles/replica/link/shard_link.ts";
import { ShardInbox } from "../../../../roles/replica/shard/shard_inbox.ts";
import { walkIn } from "../../../../roles/replica/services/maintenance/row_walk.ts";
import { RulePasses } from "../../../../roles/replica/services/maintenance/rule_passes.ts";
import { Sweeper } from "../../../../roles/replica/services/maintenance/sweeper.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { FakeStore, NO_CHILDREN } from "./fake_store.ts";
import { registerStructures } from "../../../../roles/replica/services/redis/structure_handlers.ts";

export const NODE = "n1:1";
/** No request is kept. */
export const NO_TRACES: TraceSettings = { slowRequestMs: 0, traceOneIn: 0 };

const SETTINGS: ReplicaSettings = {
  inflightMutationsMax: 64,
  inflightBytesMax: 2 << 20,
  mutationBytesMax: 1024 * 1024,
  queuedWritesMax: 100_000,
  cacheMutationsMax: 16,
  cacheBytesMax: 1024 * 1024,
  prepareTimeoutMs: 1000,
  learnerPrepareTimeoutMs: 2000,
  prepareResendMs: 100,
  groupCheckIntervalMs: 1000,
  idleCommitMs: 100,
  reconfigureResendMs: 200,
  learnRetryMs: 100,
  checkpointIntervalMs: 60_000,
  checkpointDecrees: 100_000,
  splitPauseMs: 500,
  minReplicaCount: 1,
  sessionsMax: 10,
  sessionResultsMax: 10,
};

/** What a call was answered with; `error` undefined = not yet. */
export interface Answer<A> {
  error: number | undefined;
  response: A | undefined;
  detail: string;
}

/** What kind of shard. */
export interface LeadOptions {
  /** @default 1 */
  readonly partitionCount?: number;
  /** Index of the partition it leads. @default 0 */
  readonly index?: number;
  readonly envs?: Readonly<Record<string, string>>;
  /** @default One in memory. */
  readonly engine?: Engine;
  readonly logger?: Logger;
  readonly queueDelayMaxMs?: number;
  readonly sweepRowsPerSecond?: number;
  /** Memory for the expiry queue; with 0, range scans find everything. */
  readonly sweepQueueBytes?: number;
  /** The free space and the retention for other clusters that the sweeper sees. */
  readonly sweeper?: Partial<ConstructorParameters<typeof Sweeper>[0]>;
  readonly ruleRowsPerSecond?: number;
  /** Runs work at the end of an event loop iteration. @default Work runs at the end of each batch of input */
  readonly endOfTurn?: (work: () => void) => void;
  /** Which requests are kept. @default none */
  readonly traces?: TraceSettings;
}

function sweeperOf(host: Parameters<typeof walkIn>[0], options: LeadOptions): Sweeper {
  return new Sweeper(
    { ...walkIn(host, options.sweepRowsPerSecond ?? 0), ...options.sweeper },
    options.sweepQueueBytes,
  );
}

/** See the file comment. */
export class LeadShard {
  readonly now = { mono: 1000, wall: Date.UTC(2026, 0, 1) };
  readonly partition: number;
  readonly store: FakeStore;
  readonly inbox: ShardInbox;
  readonly sweeper: Sweeper;
  readonly rules: RulePasses;
  readonly #options: LeadOptions;
  readonly #handlers = new Map<number, (request: unknown, call: IncomingCall<unknown>) => void>();
  readonly #reports: ShardReport[] = [];
  readonly #lease: LeaseGate;
  readonly #log: SharedLog;
  readonly #server: RpcServer;
  #records = 0;
  #envs: Readonly<Record<string, string>>;
  #isAsked = false;

  private constructor(options: LeadOptions) {
    [this.#options, this.#envs] = [options, options.envs ?? {}];
    this.partition = partitionId(1, options.index ?? 0);
    this.store = new FakeStore(this.partition);
    this.store.engine = options.engine ?? new MemoryEngine();
    // A bare LevelDB engine has no write-behind buffer, and so nothing that waits.
    this.store.engine.stopWaiting ??= () => {};
    const clock = { now: () => ({ ...this.now }) };
    this.#lease = new LeaseGate(clock);
    this.#log = {
      append: () => ++this.#records,
      onDurable: () => {},
      onFailed: () => {},
      onFull: () => {},
      poisoned: false,
      collect: () => Promise.resolve(0),
      bytes: 0,
      close: () => Promise.resolve(),
    };
    this.#server = {
      handle: (rpc: AnyRpc, handler: (request: never, call: never) => void) => {
        this.#handlers.set(rpc.code, handler as (request: unknown, call: unknown) => void);
      },
      onBatchEnd: () => {},
      listen: () => Promise.resolve(NODE),
      close: () => Promise.resolve(),
    } as RpcServer;
    this.inbox = new ShardInbox({
      node: NODE,
      incarnation: 1,
      shard: 0,
      shardCount: 1,
      settings: SETTINGS,
      stores: {
        create: () =>
          Promise.resolve({ store: this.store, recovered: NEW_REPLICA, maxReplicaCount: 1 }),
        reopen: () => Promise.resolve(undefined),
        moveAside: () => Promise.resolve(),
        ...NO_CHILDREN,
        locate: () => "data1",
        drop: () => [],
        refusal: () => undefined,
        move: () => Promise.reject(new Error("There is one disk")),
        keepLogs: () => Promise.reject(new Error("Nothing is given up")),
        dropLog: () => Promise.reject(new Error("Nothing is given up")),
      },
      sharedLog: this.#log,
      server: this.#server,
      client: { send: () => {}, onPeer: () => {} } as unknown as RpcClient,
      clock,
      logger: options.logger ?? SILENT,
      lease: this.#lease,
      endOfTurn: options.endOfTurn,
      queueDelayMaxMs: options.queueDelayMaxMs ?? 0,
      traces: new RequestTraces({ clock, node: NODE, settings: options.traces ?? NO_TRACES }),
      report: (report) => {
        this.#reports.push(report);
        this.#isAsked ||= report.kind === "requestConfigSync";
      },
    });
    registerStructures(this.#server, this.inbox);
    const { drivers, admission, tables } = this.inbox;
    const logger = options.logger ?? SILENT;
    const host = { clock, logger, drivers, admission, lease: this.#lease, shardCount: 1 };
    this.sweeper = sweeperOf(host, options);
    this.rules = new RulePasses(walkIn(host, options.ruleRowsPerSecond ?? 0), {
      timesTold: (table) => tables.timesTold(table),
      ask: () => this.inbox.requestConfigSync(),
    });
  }

  /** A shard that leads its partition and serves. */
  static async start(options: LeadOptions = {}): Promise<LeadShard> {
    const shard = new LeadShard(options);
    await shard.#lead();
    return shard;
  }

  /** Seconds since 2016 on the shard's clock. */
  get seconds(): number {
    return secondsSince2016(this.now.wall);
  }

  /** The table as meta would tell it. */
  table(envs: Readonly<Record<string, string>> = this.#options.envs ?? {}): TableInfo {
    return tableInfo({
      partitionCount: this.#options.partitionCount ?? 1,
      maxReplicaCount: 1,
      envs: new Map(Object.entries(envs)),
    });
  }

  /** Meta changes the table's variables. */
  setEnvs(envs: Readonly<Record<string, string>>): void {
    this.#envs = envs;
    this.inbox.command({ kind: "tables", tables: [this.table(envs)] });
  }

  /** Both clocks go on; throttled requests and background work notice. The lease is renewed, and meta answers. */
  pass(ms: number): void {
    if (this.#isAsked) this.setEnvs(this.#envs);
    this.#isAsked = false;
    this.now.mono += ms;
    this.now.wall += ms;
    this.#renew();
    this.inbox.tick();
    this.sweeper.tick();
    this.rules.tick();
  }

  /** Hands a request to its handler, without the end of the batch of input. */
  call<R extends AnyRpc>(
    rpc: R,
    request: Omit<RequestOf<R>, "partition">,
    deadline = Infinity,
    who?: Principal,
    batch = 0,
  ): Answer<ResponseOf<R>> {
    const answer: Answer<ResponseOf<R>> = { error: undefined, response: undefined, detail: "" };
    this.#handlers.get(rpc.code)!({ partition: this.partition, ...request }, {
      deadline,
      peer: "test",
      rpc,
      readAt: this.now.mono,
      batch,
      ...(who === undefined ? {} : { who }),
      reply: (response) => {
        answer.error = 0;
        answer.response = response as ResponseOf<R>;
      },
      fail: (code, detail = "") => {
        answer.error = code;
        answer.detail = detail;
      },
    });
    return answer;
  }

  /** For a real RPC server in front of the shard. */
  handlerOf(rpc: AnyRpc) {
    return this.#handlers.get(rpc.code)!;
  }

  /** Hands a request over and waits for its answer. */
  async ask<R extends AnyRpc>(
    rpc: R,
    request: Omit<RequestOf<R>, "partition">,
  ): Promise<Answer<ResponseOf<R>>> {
    const answer = this.call(rpc, request);
    await this.settle(() => answer.error !== undefined);
    return answer;
  }

  /** The same, and fails unless the answer is good. */
  async must<R extends AnyRpc>(
    rpc: R,
    request: Omit<RequestOf<R>, "partition">,
  ): Promise<ResponseOf<R>> {
    const { error, response, detail } = await this.ask(rpc, request);
    if (error !== Err.OK) assert.fail(`${rpc.name} answered error ${error} ${detail}`);
    return response!;
  }

  /** Ends the batch of input and makes the log durable until `done`, or nothing happens any more. */
  async settle(done?: () => boolean): Promise<void> {
    for (let i = 0; done === undefined ? i < 5 : i < 5000 && !done(); i++) {
      this.#server.onBatchEnd();
      this.#log.onDurable(this.#records);
      await new Promise((resolve) => setTimeout(resolve, 0));
    }
    assert(done === undefined || done(), "Nothing more happens");
  }

  /** What has come becomes mutations, and nothing is durable yet. */
  endBatch(): void {
    this.#server.onBatchEnd();
  }

  /** As if the control part took the lease back, which it may at any moment. */
  endLease(): void {
    this.#lease.set(0, 0);
  }

  /** The connection of all calls ends. */
  disconnect(): void {
    this.#server.onDisconnect!("test");
  }

  async close(): Promise<void> {
    await this.sweeper.close();
    await this.rules.close();
    await this.inbox.close();
  }

  #renew(): void {
    this.#lease.set(this.now.mono + 5000, this.now.wall + 5000);
  }

  async #lead(): Promise<void> {
    this.#renew();
    this.inbox.command({ kind: "contact", connected: true });
    const config: PartitionConfig = {
      partition: this.partition,
      ballot: 0,
      primary: "",
      secondaries: [],
      lastDrops: [],
      maxReplicaCount: 1,
      committedHint: 0,
      count: 0,
    };
    this.setEnvs(this.#options.envs ?? {});
    const proposal = { change: "ASSIGN_PRIMARY", node: NODE, config, table: this.table() } as const;
    this.inbox.command({
      kind: "proposal",
      proposal: { ...proposal, nodes: [], empty: false, incarnation: 0 },
    });
    await this.settle(() => this.#reports.some(({ kind }) => kind === "updateConfig"));
    const asked = this.#reports.find((report) => report.kind === "updateConfig")!;
    assert(asked.kind === "updateConfig");
    const { partition, attempt } = asked;
    const { OK: error } = Err;
    this.inbox.command({ kind: "configReply", partition, attempt, error, config: asked.config });
    await this.settle(() => this.inbox.drivers.get(partition)?.core.readable === true);
  }
}

/** Head of a write without a session. */
export const WRITE_HEAD = { session: 0, sequence: 0, answeredBelow: 0, follows: 0 };

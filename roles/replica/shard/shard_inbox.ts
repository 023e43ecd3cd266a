// One shard of a replica server: its replicas, its shared log, its listener. It routes what comes in (client
// requests, messages of other replicas, commands of the control part, durability of the log, time) to the
// replica it concerns, and decides nothing about replication. Invariants: a partition has at most one open
// replica; it is created empty only where meta or a primary says that nothing can be lost by it (§12.7); reads
// pass the lease for every request. Rules: docs/internals/replication.md, "Reads" (§8), "Learning" (§11).

import { sleep } from "../../../src/base/async.ts";
import type { Clock, Now } from "../../../src/base/clock.ts";
import {
  formatPartition,
  indexOf,
  type NodeId,
  type PartitionId,
  tableOf,
} from "../../../src/base/ids.ts";
import type { LongEvaluations } from "../../../src/runtime/long_evaluations.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type {
  LeaseTerms,
  NoteName,
  ReplicaEffect,
  ReplicaEvent,
  ReplicaMachine,
  ReplicaSettings,
  WriteTranslator,
} from "../../../src/replication/io.ts";
import { withoutMember } from "../../../src/replication/config_steps.ts";
import { ReplicaCore, type ReplicaOptions } from "../../../src/replication/replica.ts";
import type { RpcClient, RpcServer } from "../../../src/rpc/contract.ts";
import type { CallObserver } from "../../../src/rpc/options.ts";
import {
  ConfigProposal,
  type ConfigProposalMessage,
} from "../../../src/schema/messages/meta_rpc.ts";
import { OutagePoll, OutageVote } from "../../../src/schema/messages/outage_rpc.ts";
import { PEER_RPC, type PeerMessage } from "../../../src/schema/messages/replica_rpc.ts";
import type { PartitionConfig, TableInfo } from "../../../src/schema/types.ts";
import type { LogRecord, SharedLog } from "../../../storage/wal/log.ts";
import { StorageTranslator } from "../../../storage/rows/translate.ts";
import { Admission } from "../requests/admission.ts";
import type { LeaseGate, ShardCommand, ShardReport } from "../link/control_link.ts";
import { type DiskRoom, RoomTeller } from "../services/maintenance/disk_room.ts";
import { DurableQueue } from "./durable_queue.ts";
import { NodeBook } from "./node_book.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import { ObstacleWatch } from "./obstacle_watch.ts";
import { ShardChildren } from "./children.ts";
import { registerReads } from "../requests/read_handlers.ts";
import type { ReadWatch } from "../requests/read_watch.ts";
import { registerTraces, type RequestTraces } from "../requests/request_traces.ts";
import { type Fate, ReplicaDriver, type ReplicaDriverHost } from "../driver/replica_driver.ts";
import type { ReplicaMetrics } from "./replica_metrics.ts";
import type { ShardView } from "../link/shard_link.ts";
import { ShardReplicas } from "./shard_replicas.ts";
import { ReplicaTicks } from "./replica_ticks.ts";
import type { OpenedReplica, ReplicaStores } from "../../../storage/replicas/replica_store.ts";
import { ShardTables } from "./shard_tables.ts";
import { awaitsOlderLog } from "../copies/changes.ts";
import { MemberCopies } from "../copies/member_copies.ts";
import type { ServerPaces } from "../link/shared_memory.ts";
import { TouchedReplicas } from "./touched_replicas.ts";
import { registerCloseSession, registerWrites } from "../requests/write_handlers.ts";
import type { AnyRpc } from "../../../src/schema/messages/rpc.ts";
import { schedulerOf } from "../../../src/runtime/scheduler.ts";

/**
 * While no segment of the shared log waits to be given back, private logs are synced when they have so much more: the syncs of
 * a thousand replicas with a few records each would hold up those that writes wait for.
 */
const SYNC_BYTES = 64 * 1024;

/**
 * Where a shard touches what is not in its options: chance, pauses, and the cores it builds. The simulator puts its own
 * in place and watches every step; production runs without.
 */
interface ShardHooks {
  /** 32 random bits. */
  random(): number;
  /** Resolves after `ms`. */
  pause(ms: number): Promise<void>;
  /** Creates the core that a driver runs. */
  machine(options: ReplicaOptions, now: Now, opened: OpenedReplica): ReplicaMachine;
  /** What the core calls instead of the translator. */
  translator(translator: WriteTranslator, opened: OpenedReplica): WriteTranslator;
}

/** The runtime's own. */
const PLAIN_HOOKS: ShardHooks = {
  random: () => crypto.getRandomValues(new Uint32Array(1))[0]!,
  pause: sleep,
  machine: (options, now) => new ReplicaCore(options, now),
  translator: (translator) => translator,
};

/** What a shard is made from. */
export interface ShardInboxOptions {
  readonly node: NodeId;
  readonly incarnation: number;
  /** This shard's number and how many there are: it holds the partitions p with p mod count = shard. */
  readonly shard: number;
  readonly shardCount: number;
  readonly settings: ReplicaSettings;
  readonly paces?: ServerPaces | undefined;
  /** The setting `queue-delay-max`. @default 0: off */
  readonly queueDelayMaxMs?: number;
  /** The setting `rpc-frame-bytes-max`, which limits the size of a mutation. @default its default */
  readonly frameBytesMax?: number;
  readonly stores: ReplicaStores;
  readonly sharedLog: SharedLog;
  /** @default there is always room */
  readonly room?: DiskRoom;
  readonly server: RpcServer;
  readonly client: RpcClient;
  /** Has connections of its own, so that other partitions do not wait behind a large mutation. @default `client` */
  readonly bulkClient?: RpcClient;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly lease: LeaseGate;
  /** @default no group lease is ever valid */
  readonly leaseTerms?: LeaseTerms;
  /** Messages to the control part. */
  readonly report: (report: ShardReport) => void;
  readonly metrics?: ReplicaMetrics;
  /** Counts gets that came together as if each had come by itself. */
  readonly observer?: CallObserver;
  /** Keeps what requests waited for. @default it is not kept */
  readonly traces?: RequestTraces;
  /** Runs work at the end of the turn of the event loop. @default the end of each batch of input */
  readonly endOfTurn?: (work: () => void) => void;
  /** The turns that long Redis commands take. @default the shard shares them with nothing */
  readonly longEvaluations?: LongEvaluations;
  /** @default PLAIN_HOOKS */
  readonly hooks?: ShardHooks;
}

/** See the file comment. */
export class ShardInbox implements ReplicaDriverHost {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly traces: RequestTraces | undefined;
  readonly #metrics: ReplicaMetrics | undefined;
  readonly #options: ShardInboxOptions;
  readonly #hooks: ShardHooks;
  readonly #book = new NodeBook();
  /** What meta told about tables. */
  readonly tables = new ShardTables();
  /** Everything stored. */
  readonly replicas: ShardReplicas;
  readonly #drivers: ReadonlyMap<PartitionId, ReplicaDriver>;
  readonly #waiting = new DurableQueue<ReplicaDriver>();
  readonly #touched: TouchedReplicas;
  readonly #copies: MemberCopies;
  readonly #admission: Admission;
  readonly #reads: ReadWatch;
  readonly #room: RoomTeller;
  #connected = false;
  #isInOutage = false;
  /** The start of the shard or the end of its last outage, after which no replica has granted a group lease; monotonic ms. */
  #promisedAt: number | undefined;
  #stopping = false;
  /** Why the shared log last failed to recover; each reason is logged once. */
  #logError = "";
  readonly #ticks: ReplicaTicks;
  readonly #children: ShardChildren;
  readonly #obstacles: ObstacleWatch;

  constructor(options: ShardInboxOptions) {
    this.#options = options;
    this.#hooks = options.hooks ?? PLAIN_HOOKS;
    this.clock = options.clock;
    this.logger = options.logger;
    this.#metrics = options.metrics;
    this.traces = options.traces;
    this.#touched = new TouchedReplicas(options.endOfTurn);
    this.replicas = new ShardReplicas({
      stores: options.stores,
      logger: options.logger,
      build: (opened) => this.#build(opened),
      opened: (driver) => this.#onOpened(driver),
      onChange: () => this.requestConfigSync(),
      onTrouble: (tag) => options.report({ kind: "diskSuspect", tag }),
      pause: this.#hooks.pause,
      now: () => this.clock.now().mono,
      scheduler: schedulerOf(this.clock),
    });
    this.#drivers = this.replicas.drivers;
    this.#copies = this.#openCopies(options);
    this.#ticks = new ReplicaTicks(this.#drivers, schedulerOf(this.clock));
    this.#obstacles = new ObstacleWatch(
      options.node,
      this.replicas,
      (obstacles) => options.report({ kind: "obstacles", shard: options.shard, obstacles }),
    );
    this.#children = new ShardChildren({ ...options, replicas: this.replicas });
    this.#room = new RoomTeller(options.room, {
      drivers: this.#drivers,
      logger: options.logger,
      locate: (partition) => options.stores.locate(partition),
      onSpace: (space, fullPaths) =>
        options.report({ kind: "diskSpace", shard: options.shard, space, fullPaths }),
    });
    this.#admission = new Admission({
      clock: this.clock,
      logger: this.logger,
      endOfTurn: options.endOfTurn,
      longEvaluations: options.longEvaluations,
      lease: options.lease,
      drivers: this.#drivers,
      parentOf: (child) => {
        const parent = this.tables.parentOf(child);
        const driver = parent === undefined ? undefined : this.#drivers.get(parent);
        // A session that it opened after the cut would mean nothing to the child.
        return driver === undefined || indexOf(child) < driver.guard.count ? undefined : driver;
      },
      queueDelayMaxMs: options.queueDelayMaxMs,
      isStopping: () => this.#stopping,
      touch: (driver) => this.#touched.touch(driver),
      flush: () => this.#touched.flush(),
      throttled: (kind, verdict) => this.#metrics?.throttled(kind, verdict),
      traces: this.traces,
    });
    options.sharedLog.onDurable = (...durable) => this.#waiting.settle(...durable);
    options.sharedLog.onFull = (error) => this.#room.refused(error);
    options.sharedLog.onFailed = (error) => this.#onLogFailed(error);
    options.client.onPeer = (address, event) => this.#onPeer(address, event);
    this.#reads = this.#register(options.server);
  }

  #onOpened(driver: ReplicaDriver): void {
    // The log would drop its records, and confirm later ones after it has recovered.
    if (this.#options.sharedLog.poisoned) return driver.finish("The shared log failed", "ioError");
    this.#room.opened(driver);
    if (this.#connected) driver.deliver({ kind: "metaContact", connected: true });
    if (this.#isInOutage) driver.deliver({ kind: "outage", active: true });
  }

  #openCopies(options: ShardInboxOptions): MemberCopies {
    return new MemberCopies({
      ...options,
      drivers: this.#drivers,
      addressOf: (node, partition) => this.#book.address(node, partition),
      random: () => this.#hooks.random(),
      requestConfigSync: () => this.requestConfigSync(),
      received: (bytes) => this.#metrics?.learned(bytes),
      isShared: () => this.#admission.isShared(),
      pause: this.#hooks.pause,
    });
  }

  /** Open replicas by partition. */
  get drivers(): ReadonlyMap<PartitionId, ReplicaDriver> {
    return this.#drivers;
  }

  /** The door for requests that are handled elsewhere. */
  get admission(): Admission {
    return this.#admission;
  }

  /** What metrics and status pages look at. */
  view(): ShardView {
    const { bytes, poisoned } = this.#options.sharedLog;
    return {
      replicas: this.replicas.reports(),
      tableNames: this.tables.names(),
      waitingRecords: this.#waiting.size,
      waitingThrottled: this.#admission.waiting,
      abnormalReads: this.#reads.abnormal,
      sharedLog: { bytes, poisoned },
      disksFull: this.#room.fullCount,
    };
  }

  /** Takes over a replica that was recovered when the process started. */
  adopt(opened: OpenedReplica): void {
    this.replicas.add(opened);
  }

  /** A replica that is reopened waits only for the promises that it can have made (§21.6). */
  #leaseTerms(): LeaseTerms | undefined {
    const terms = this.#options.leaseTerms;
    if (terms === undefined || this.#isInOutage) return terms;
    const now = this.clock.now().mono;
    this.#promisedAt ??= now;
    const until = this.#promisedAt + (terms.formerLeaseMs ?? terms.leaseMs);
    return { ...terms, formerLeaseMs: Math.max(0, until - now) };
  }

  #build(opened: OpenedReplica): ReplicaDriver {
    const { store, recovered, maxReplicaCount, partitionCount } = opened;
    const { node, incarnation, settings } = this.#options;
    // The engine is replaced when an image is installed: always ask the store for the current one.
    const translator = new StorageTranslator({
      get: (key) => store.engine.get(key),
      isCold: (key) => store.engine.isCold(key),
      get watchers() {
        return store.engine.watchers;
      },
      get kept() {
        return store.engine.kept;
      },
    }, {
      formats: () => driver.formats,
      isWhole: (): boolean => driver.guard.isWhole,
      frameBytesMax: this.#options.frameBytesMax,
    });
    const options: ReplicaOptions = {
      partition: store.partition,
      self: node,
      incarnation,
      settings,
      translator: this.#hooks.translator(translator, opened),
      recovered,
      maxReplicaCount,
      lease: this.#leaseTerms(),
      logFirstDecree: () => store.ownFirstDecree,
      resultShareBytes: () => threadMemory.accounts.sessions.limitBytes / this.#drivers.size,
      cacheShareBytes: () => threadMemory.accounts.mutation_cache.limitBytes / this.#drivers.size,
      ...(this.traces === undefined ? {} : { timing: this.traces }),
    };
    const driver: ReplicaDriver = new ReplicaDriver({
      core: this.#hooks.machine(options, this.clock.now(), opened),
      store,
      host: this,
      translator,
      ...(partitionCount === undefined ? {} : { partitionCount }),
    });
    if (store.hasForeignRows && recovered.newborn !== true) {
      driver.guard.foundSplit(this.clock.now().mono);
    }
    this.tables.describe(driver);
    // A new one is empty, and a table may have a thousand of them.
    if (recovered.existed) driver.measure();
    return driver;
  }

  /** Takes a command of the control part. */
  command(command: ShardCommand): void {
    switch (command.kind) {
      case "contact":
        this.#connected = command.connected;
        for (const driver of this.#drivers.values()) {
          driver.deliver({ kind: "metaContact", connected: command.connected });
        }
        return;
      case "outage":
        this.#isInOutage = command.active;
        this.#promisedAt = this.clock.now().mono;
        for (const driver of this.#drivers.values()) driver.deliver(command);
        return;
      case "nodes":
        return this.#book.update(command.nodes);
      case "tables":
        return this.#onTables(command.tables);
      case "config":
      case "missing":
        if (command.kind === "config") {
          const driver = this.#drivers.get(command.config.partition);
          driver?.deliver(command);
          const { node } = this.#options;
          this.replicas.givenUp.heard(command.config, node, driver !== undefined);
        }
        return this.#onUnserved(command.config);
      case "proposal":
        return this.#onProposal(command.proposal);
      case "closeReplica":
        return this.#drivers.get(command.partition)?.finish(
          "The meta server does not list it",
          "stays",
        );
      case "birth":
        return this.#children.bear(command.partition, command.isNewborn);
      case "garbage":
        return this.replicas.discard(command.partition);
      case "diskLost":
        return this.replicas.loseDisk(command.tag);
      case "configReply":
        return this.#drivers.get(command.partition)?.deliver(command);
      case "collect":
        return this.#options.report({
          ...command,
          kind: "reports",
          replicas: this.replicas.reports(),
          tables: this.replicas.tables(),
          usable: !this.#options.sharedLog.poisoned,
        });
      default:
        // The shard's own, or a service's.
    }
  }

  /** Time passes; every 20 to 100 ms. */
  tick(): void {
    this.#room.tick();
    this.#ticks.tick(this.#touched.takeNews(), this.clock.now().mono);
    this.#copies.tick();
    this.replicas.tick();
    this.#obstacles.tick(this.clock.now().mono);
    this.#admission.tick();
  }

  /**
   * Syncs the private logs, gives back what the shared log need not hold any more, and ticks one engine after the
   * other.
   *
   * @param isAll Also what the shared log holds anyway. @default false
   */
  async syncLogs(isAll = false): Promise<void> {
    const bytesMin = isAll || this.#options.sharedLog.hasOld ? 0 : SYNC_BYTES;
    for (const driver of this.#drivers.values()) {
      // Not even a promise for each of a thousand idle replicas.
      if (driver.store.unsyncedBytes < bytesMin) continue;
      await driver.syncLog(bytesMin);
    }
    await this.#recoverFromIoErrors();
    if (this.#options.sharedLog.poisoned) return;
    await this.replicas.givenUp.keep(this.clock.now().mono);
    await this.#options.sharedLog.collect((partition, generation) =>
      this.replicas.covered(partition, generation)
    );
    for (const { store } of this.#drivers.values()) {
      const writing = store.engine.tick(this.clock.now().mono);
      if (writing !== undefined) await writing;
    }
  }

  /** Recovers the shared log, and then the replicas, whose own logs are completed from it (§13). */
  async #recoverFromIoErrors(): Promise<void> {
    const { sharedLog, shard } = this.#options;
    if (!sharedLog.poisoned && this.replicas.failed.size === 0) return;
    if (this.#stopping || !this.replicas.ioFailures.mayRetry(this.clock.now().mono)) return;
    if (sharedLog.poisoned) {
      await sharedLog.recover().catch((error) => {
        const details = { shard, error: String(error) };
        if (details.error !== this.#logError) this.logger.warn("Shared log still fails", details);
        this.#logError = details.error;
      });
      if (sharedLog.poisoned) return;
      this.logger.info("Shared log recovered", { shard });
      this.requestConfigSync();
    }
    await this.replicas.repair(new Set(this.#waiting.owners.values().map((one) => one.partition)));
  }

  /** Refuses new work, saves and closes every replica and then the shared log. */
  async close(): Promise<void> {
    this.#stopping = true;
    this.#copies.close();
    this.#admission.close();
    for (const driver of this.#drivers.values()) driver.deliver({ kind: "close" });
    await Promise.all([...this.#drivers.values()].map((driver) => driver.saveAll()));
    try {
      await this.replicas.closeAll(!this.#options.sharedLog.poisoned);
    } finally {
      await this.#options.sharedLog.close();
    }
  }

  // ---- ReplicaDriverHost ----------------------------------------------------------------------------

  chance(): number {
    return this.#hooks.random();
  }

  append(driver: ReplicaDriver, token: number, record: LogRecord): void {
    this.#waiting.push(this.#options.sharedLog.append(record), driver, token);
  }

  send(to: NodeId, message: PeerMessage): void {
    const { client, bulkClient = client } = this.#options;
    const { kind, body: { partition } } = message;
    // A group check that overtook the mutation would have it sent again.
    const isBulk = (kind === "prepare" || kind === "groupCheck") &&
      this.#drivers.get(partition)?.core.isReplicatingLarge === true;
    sendPeer(isBulk ? bulkClient : client, this.#book.address(to, partition), message);
  }

  holdsLease({ core }: ReplicaDriver): boolean {
    return this.#options.lease.covers(core, this.clock.now());
  }

  flush(driver: ReplicaDriver): void {
    this.#touched.touch(driver);
    this.#touched.batchEnd();
  }

  turnEnd(): Promise<void> {
    const { endOfTurn } = this.#options;
    return endOfTurn === undefined ? Promise.resolve() : new Promise((over) => endOfTurn(over));
  }

  pullImage: ReplicaDriverHost["pullImage"] = (...pull) => this.#copies.pullImage(...pull);
  pullLog: ReplicaDriverHost["pullLog"] = (...pull) => this.#copies.pullLog(...pull);

  updateConfig(
    driver: ReplicaDriver,
    effect: Extract<ReplicaEffect, { kind: "updateConfig" }>,
  ): void {
    this.#options.report({ ...effect, partition: driver.partition });
  }

  noted(event: NoteName): void {
    this.#metrics?.noted(event);
  }

  tookIn({ versions }: ReplicaDriver, ms: number, loadedRows: number): void {
    // What it remembers is of the old engine.
    versions?.forgetState();
    this.#metrics?.joined(loadedRows);
    this.#metrics?.tookIn(ms);
  }

  childCut(driver: ReplicaDriver): void {
    this.#children.wasCut(driver);
  }

  counted(driver: ReplicaDriver, count: number): void {
    this.#children.decided(driver, count);
  }

  release(driver: ReplicaDriver): Promise<void> {
    return this.#copies.release(driver.partition);
  }

  requestConfigSync(): void {
    this.#options.report({ kind: "requestConfigSync" });
  }

  outlived(incarnation: number): void {
    this.#options.report({ kind: "outlived", incarnation });
  }

  onFinished(driver: ReplicaDriver, reason: string, fate: Fate): void {
    if (fate === "ioError" && !this.#options.sharedLog.poisoned) {
      const now = this.clock.now().mono;
      this.replicas.ioFailures.delayRetry(now);
      this.replicas.ioFailures.blame(driver.partition, now);
    }
    this.replicas.close(driver, reason, fate);
  }

  keepsFailing({ partition }: ReplicaDriver): boolean {
    return this.replicas.ioFailures.defersReopening(partition, this.clock.now().mono);
  }

  noSpace({ partition }: ReplicaDriver, error: unknown): void {
    this.#room.refused(error, partition);
  }

  isFull({ partition }: ReplicaDriver): boolean {
    return this.#room.isFull(partition);
  }

  // ---- incoming -------------------------------------------------------------------------------------

  #register(server: RpcServer): ReadWatch {
    registerPeers(server, (message) => this.#onMessage(message));
    server.handle(
      ConfigProposal,
      (proposal) => this.#options.report({ kind: "proposal", proposal }),
    );
    server.handle(OutagePoll, (poll, call) => {
      call.reply({});
      this.#options.report({ kind: "outagePoll", poll });
    });
    server.handle(OutageVote, (vote) => this.#options.report({ kind: "outageVote", vote }));
    this.#copies.register(server, this.#admission);
    const { clock, logger } = this;
    const admission = this.#admission;
    registerWrites(server, (...write) => admission.write(...write));
    registerCloseSession(server, admission);
    server.onBatchEnd = () => this.#touched.batchEnd();
    server.onDisconnect = (peer) => {
      for (const driver of this.#drivers.values()) driver.scans.disconnected(peer);
    };
    const { endOfTurn, observer } = this.#options;
    const { traces } = this;
    const watch = registerReads(server, { clock, logger, admission, endOfTurn, observer, traces });
    if (traces !== undefined) {
      registerTraces(server, traces, (partition) => this.#drivers.get(partition)?.guard);
    }
    return watch;
  }

  #onMessage(message: PeerMessage): void {
    const { partition } = message.body;
    const driver = this.#drivers.get(partition);
    if (driver !== undefined) {
      this.#touched.touch(driver);
      return driver.deliver({ kind: "message", message });
    }
    if (this.replicas.keepForChild(partition, { kind: "message", message })) return;
    // Only a group check to a learner may create a replica: its primary has all there is (§11.2).
    if (message.kind !== "groupCheck" || message.body.role !== "learner") return;
    if (this.#connected) this.#open(partition, { kind: "message", message });
  }

  /** A long transfer between this shard and a peer, which may be a client, is making progress. */
  onTransfer(peer: string, frameBytes: number): void {
    const node = this.#book.nodeOf(peer);
    if (!this.#book.has(node)) return;
    for (const driver of this.#drivers.values()) driver.deliver({ kind: "peerTransfer", node });
    if (frameBytes > this.#options.settings.inflightBytesMax) {
      this.#options.report({ kind: "largeTransfer" });
    }
  }

  #onPeer(address: string, event: "down" | "reconnected"): void {
    const node = this.#book.nodeOf(address);
    const kind = event === "down" ? "peerDown" : "peerReconnected";
    for (const driver of this.#drivers.values()) driver.deliver({ kind, node });
  }

  #onLogFailed(error: Error): void {
    const details = { shard: this.#options.shard, error: error.message };
    this.logger.error("Shared log failed: its replicas are closed until the disk works", details);
    this.#waiting.clear();
    this.replicas.ioFailures.delayRetry(this.clock.now().mono);
    for (const driver of [...this.#drivers.values()]) driver.finish(error.message, "ioError");
    this.requestConfigSync();
  }

  #onTables(tables: readonly TableInfo[]): void {
    const changed = this.tables.update(tables);
    this.tables.prune(this.clock.now().mono, () => this.replicas.reports());
    if (changed.size === 0) return;
    for (const driver of this.#drivers.values()) {
      if (changed.has(tableOf(driver.partition))) this.tables.describe(driver);
    }
  }

  #onProposal({ change, node, config, empty, table, trails, order }: ConfigProposalMessage): void {
    const { partition } = config;
    const event: ReplicaEvent<never> = {
      kind: "proposal",
      change,
      node,
      config,
      count: table.splitTo,
      trails,
      order,
    };
    const driver = this.#drivers.get(partition);
    // The member may be the last one that has the log (§11.9). Meta repeats the proposal.
    if (change === "REMOVE" && driver !== undefined && awaitsOlderLog(driver)) return;
    if (driver !== undefined) return driver.deliver(event);
    if (change === "SPLIT") return void this.#children.awaits(config);
    if (change !== "ASSIGN_PRIMARY" || node !== this.#options.node) return;
    // Given up: the next proposal finds nothing.
    if (empty && this.replicas.isDamaged(partition)) return this.replicas.discard(partition);
    // With a history, an empty replica as primary would lose it (Pegasus #895); a word of ballot 0 may be late.
    const isNew = config.ballot === 0 && this.replicas.history(partition) === undefined;
    if (empty || isNew || this.replicas.isClosed(partition)) {
      return this.#open(partition, event);
    }
    const details = { partition: formatPartition(partition), ballot: config.ballot };
    this.logger.error("Asked to lead a partition whose replica is not here", details);
  }

  /**
   * Counted on and not served here, closed or missing: it leaves, and comes back as a learner. No other server may notice
   * while there are no writes, and as long as it is listed the group is one short.
   */
  #onUnserved(config: PartitionConfig): void {
    const { node, report } = this.#options;
    const { partition, primary, secondaries } = config;
    const isMember = primary === node || secondaries.includes(node);
    if (!isMember || (this.replicas.holds(partition) && !this.replicas.isClosed(partition))) return;
    if (this.#children.awaits(config)) return;
    const change = "DOWNGRADE_TO_INACTIVE";
    // The next primary must hold what was committed here, also if nothing of it is left.
    const committedHint = Math.max(config.committedHint, this.replicas.history(partition) ?? 0);
    const next = { ...withoutMember(config, node), committedHint };
    const request = { attempt: 0, change, node, config: next, silent: [] } as const;
    report({
      kind: "updateConfig",
      partition,
      ...request,
      closed: this.replicas.reopening(partition),
    });
  }

  /** Opens a stored replica or creates an empty one; the caller knows that this is allowed. */
  #open(partition: PartitionId, event: ReplicaEvent<never>): void {
    const { shard, shardCount, sharedLog } = this.#options;
    if (this.#stopping || sharedLog.poisoned || partition % shardCount !== shard) return;
    this.replicas.open(partition, this.tables.of(partition), event);
  }
}

/**
 * Hands every message of other replicas to `take`. The declaration belongs to the kind of a message by construction
 * (PEER_RPC); the compiler cannot follow a union through it, so here and in {@link sendPeer} are casts.
 */
function registerPeers(server: RpcServer, take: (message: PeerMessage) => void): void {
  for (const [kind, rpc] of Object.entries(PEER_RPC)) {
    server.handle(rpc as AnyRpc, (body) => take({ kind, body } as unknown as PeerMessage));
  }
}

/** Sends a message; it may be lost. */
function sendPeer(client: RpcClient, address: string, message: PeerMessage): void {
  client.send(address, PEER_RPC[message.kind] as AnyRpc, message.body);
}

// One shard at work: its logs, engines, listener, peers and timers, in one thread. The order matters: logs are
// recovered before engines open; every stored replica has its core before the first request can arrive.
// Stopping goes the other way round, and every engine is closed before its thread may end.
// Pages: docs/internals/storage.md, docs/internals/replication.md, "Restart".

import { detectorTimings } from "../../../src/config/settings.ts";
import { inParallel, sleep } from "../../../src/base/async.ts";
import type { Clock } from "../../../src/base/clock.ts";
import type { Files } from "../../../src/base/files.ts";
import { replicaCapacity } from "../../../src/base/memory_budget.ts";
import { listNames } from "../../../src/base/name_list.ts";
import { formatPartition, type NodeId } from "../../../src/base/ids.ts";
import { callbackOf, type Logger } from "../../../src/observe/logger.ts";
import type { FamilyDump, MetricRegistry } from "../../../src/observe/metric.ts";
import { type METRICS, openMetrics } from "../../../src/observe/metrics.ts";
import type { ReplicaSettings } from "../../../src/replication/io.ts";
import { threadEvaluations } from "../../../src/runtime/long_evaluations.ts";
import { AccessBook } from "../../../src/rpc/identity/access_book.ts";
import { BEAT_MS, everyBeat } from "../../../src/runtime/beat.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import { acceptSecurity, serverDialSecurity } from "../../../src/rpc/identity/security.ts";
import { TlsBook } from "../../../src/rpc/identity/tls_book.ts";
import { shardAddress } from "../../../src/schema/shard_address.ts";
import { sharedLogBudgetOf } from "../../../src/space/log_budget.ts";
import { COMMIT } from "../../process/commit.ts";
import { ServerInfo } from "../../../src/schema/messages/client_rpc.ts";
import { LEVEL_FORMAT } from "../../../storage/leveldb/level_format.ts";
import { openLevelEngine } from "../../../storage/leveldb/level_engine.ts";
import type { SharedLog } from "../../../storage/wal/log.ts";
import {
  type RecoveredReplica,
  recoverShard,
  shardOf,
} from "../../../storage/replicas/recover_shard.ts";
import {
  type ClosableDatabase,
  EngineError,
  type ReplicaEngine,
} from "../../../storage/engine/engine.ts";
import { EngineMemory, memtableBytesOn } from "../../../storage/engine/engine_memory.ts";
import { LazyEngine } from "../../../storage/engine/lazy_engine.ts";
import { batchMsOf, WriteBehindEngine } from "../../../storage/engine/write_behind.ts";
import { raiseEvaluationLimits } from "../../server/evaluation_limits.ts";
import { budgetedFiles, databasesKeptOpen } from "./open_databases.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import {
  GenerationSource,
  replicasDir,
  sharedLogDir,
} from "../../../storage/replicas/replica_dir.ts";
import { bytesBeyond, diskSpaceOf, isLow } from "../../../storage/fs/disk_space.ts";
import { atEndOfTurn, turnsAreFast } from "../../../src/runtime/event_loop.ts";
import { openKerberos } from "../../process/kerberos.ts";
import { type AuditSink, callAudit } from "../../server/audit.ts";
import { memoryLimit } from "../../server/memory_limit.ts";
import { nodeName } from "../../server/node_name.ts";
import { RequestMetrics } from "../../server/request_metrics.ts";
import { openSpans } from "../../server/spans.ts";
import type { LeaseGate, ShardCommand, ShardReport } from "../link/control_link.ts";
import { RunningServices, type ShardDisks, type ShardHost } from "../service.ts";
import { SERVICES } from "../services.ts";
import { longTurns } from "../../../src/observe/long_turns.ts";
import { RequestTraces } from "../requests/request_traces.ts";
import { bytesToReopen } from "../../../storage/leveldb/leftovers.ts";
import { BallastFile } from "../../../storage/fs/ballast.ts";
import { DiskRoom, roomForRetry } from "../services/maintenance/disk_room.ts";
import { ReplicaPlaces } from "../../../storage/replicas/replica_places.ts";
import type { EngineState } from "../../../storage/replicas/stored_replica.ts";
import { StoredReplicas } from "../../../storage/replicas/stored_replicas.ts";
import { EngineWatch } from "./engine_watch.ts";
import { registerLoad } from "./load_handlers.ts";
import { registerCommands, shardCommands } from "./remote_commands.ts";
import { ReplicaMetrics } from "./replica_metrics.ts";
import type {
  RunRemote,
  ShardLink,
  ShardPlan,
  ShardView,
  TraceSettings,
} from "../link/shard_link.ts";
import type { KeptLog } from "../../../storage/replicas/kept_log.ts";
import type { OpenedReplica } from "../../../storage/replicas/replica_store.ts";
import { ReturningDisks } from "./returning_disks.ts";
import { ShardInbox } from "./shard_inbox.ts";
import { openStored } from "./shard_replicas.ts";
import { reportOf, tableOfManifest } from "../../../storage/replicas/stored_info.ts";

/** What a shard finds in its thread. */
export interface ShardSurroundings {
  readonly files: Files;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly lease: LeaseGate;
  /** Where metrics go; absent = nowhere. */
  readonly registry: MetricRegistry<typeof METRICS> | undefined;
  /** Messages to the control part. */
  readonly report: (report: ShardReport) => void;
  /** Where changes and refused callers are kept. */
  readonly audit: AuditSink;
  /** Maintenance commands that come in here, for the whole server. */
  readonly remote: RunRemote;
  /** Called at every tick: the event loop turns. */
  readonly beat: () => void;
}

/** Every replica lives by this beat. */
const TICK_MS = BEAT_MS;
/** Between two writes of what meta says of tables, which no request waits for. */
const REST_MS = 10;
/** What a checkpoint writes besides table files: the manifest and the end of the private log. */
const CHECKPOINT_OVERHEAD_BYTES = 256 * 1024;
/** What one compaction writes at most, as a rule, before it deletes its input. */
const COMPACTION_BYTES_MAX = 128 * 1024 * 1024;
/** Engines opened at the same time. */
const OPENING_MAX = 4;
/**
 * A disk that syncs within this on average is synced on the event loop (storage/wal/group_sync.ts). With both cores busy
 * 5.0-5.7 k set/s against 4.1-4.8 k in the background, and P50 0.9-1.1 against 1.1-1.3 ms at 1 outstanding.
 */
const INLINE_SYNC_MS_MAX = 2;
/** Running requests get so long to end when the server stops. */
const CLOSE_GRACE_MS = 1000;

/** Recovery uses the share of requests for the log that it keeps in memory, because no request runs yet. */
function keptLogBytes(): number {
  return threadMemory.accounts.requests.limitBytes;
}

/** What is running once the shard listens. */
interface Running {
  readonly inbox: ShardInbox;
  readonly services: RunningServices;
  readonly server: TcpRpcServer;
  readonly client: TcpRpcClient;
  readonly bulkClient: TcpRpcClient;
  readonly remote: RunRemote;
  readonly stopTimers: () => Promise<void>;
  readonly traces: RequestTraces;
  readonly returning: ReturningDisks;
}

/** See the file comment. */
export class Shard implements ShardLink {
  readonly #plan: ShardPlan;
  readonly #around: ShardSurroundings;
  readonly #places: ReplicaPlaces;
  readonly #stores: StoredReplicas;
  readonly #room: DiskRoom;
  readonly #engineMemory = new EngineMemory(threadMemory.accounts);
  readonly #book: AccessBook;
  readonly #tls: TlsBook | undefined;
  readonly #requests: RequestMetrics | undefined;
  readonly #metrics: ReplicaMetrics | undefined;
  #sharedLog: SharedLog | undefined;
  #turnsAreFast = false;
  /** Opened so far. */
  #engines = 0;
  #found = 0;
  #recovered: RecoveredReplica[] = [];
  #opened: OpenedReplica[] = [];
  /** Found, and not opened. */
  #closed: (RecoveredReplica & { readonly status: "inactive" | "error" })[] = [];
  /** Logs of replicas that an earlier process gave up. */
  #kept: readonly KeptLog[] = [];
  #store = "";
  #running: Running | undefined;
  #closing: Promise<void> | undefined;

  constructor(plan: ShardPlan, around: ShardSurroundings) {
    this.#plan = plan;
    this.#around = around;
    const { files, clock, registry } = around;
    const { logs, replicaServer } = plan.settings;
    const { clusterSecret, tls } = plan.security;
    const limitBytes = memoryLimit(plan.settings.memory.limit).bytes;
    threadMemory.configure({ limitBytes, threads: plan.shardCount, kind: "storage" });
    raiseEvaluationLimits("replica", plan.settings);
    this.#book = new AccessBook(clusterSecret);
    this.#tls = tls === undefined ? undefined : new TlsBook(tls);
    const { dataDirReserveBytes: reserveBytes, writeStopFreeBytes: stopBytes } = replicaServer;
    this.#room = new DiskRoom({
      ...plan.storage,
      stopBytes,
      clock,
      ballastIn: (path) => new BallastFile(path),
      largestReplicaBytes: () => {
        const drivers = [...this.#running?.inbox.drivers.values() ?? []];
        return drivers.reduce((most, one) => Math.max(most, one.bytes + one.replayBytes), 0);
      },
      growsBallast: plan.shard === 0,
    });
    this.#places = new ReplicaPlaces({
      files,
      dirs: plan.storage.dataDirs,
      reserveBytes,
      shard: { index: plan.shard, count: plan.shardCount },
    });
    this.#stores = new StoredReplicas({
      files,
      disks: this.#places,
      sharedLog: sharedLogDir(plan.storage.logDir, plan.shard),
      generations: new GenerationSource(plan.storage.incarnation),
      boot: plan.storage.boot,
      wasUnsynced: logs.fsync === "none" && !plan.storage.wasClean,
      openEngine: (dir, state) => this.#openEngine(dir, state),
      privateSegmentBytes: logs.privateLogSegmentBytes,
      privateReserveBytes: logs.privateLogReserveBytes,
      diskOf: (path) => this.#room.of(path),
      reserveSpace: (path, bytes) => this.#reserveForCheckpoint(path, bytes),
      streamedReplay: { ...plan.settings.replication, keptBytesMax: keptLogBytes() },
      rest: () => sleep(REST_MS),
    }, () => clock.now().wall);
    if (registry === undefined) return;
    this.#requests = new RequestMetrics(registry.live.requests);
    this.#metrics = new ReplicaMetrics(registry.live, clock);
  }

  /** @param loggedBytes Since the last checkpoint. At most two memtables of them are not in table files yet. */
  #reserveForCheckpoint(path: string, loggedBytes: number): boolean {
    const memtableBytes = this.#plan.settings.engine.writeBufferBytes ||
      memtableBytesOn(diskSpaceOf(path).totalBytes);
    const bytes = Math.min(loggedBytes, 2 * memtableBytes) + CHECKPOINT_OVERHEAD_BYTES;
    return this.#room.of(path).reserve(bytes);
  }

  /** A reopened replica applies its log again, and its database repeats the compaction that failed. */
  #bytesToReopen(dir: string): number {
    const drivers = this.#running?.inbox.drivers.values();
    const driver = drivers?.find(({ store }) => store.enginePath === dir);
    if (driver === undefined) return Infinity;
    const { bytes, replayBytes } = driver;
    const compactionBytes = Math.min(bytes + replayBytes, COMPACTION_BYTES_MAX);
    return bytesToReopen(dir, replayBytes + compactionBytes);
  }

  async #openEngine(dir: string, state: EngineState): Promise<ReplicaEngine> {
    const { files } = this.#around;
    const settings = this.#plan.settings.engine;
    const batchMs = batchMsOf(this.#engines++);
    const room = this.#room.of(dir);
    const disk = this.#places.paths.find((path) => dir.startsWith(`${replicasDir(path)}/`));
    const unreadableFiles = new Set<string>();
    const open = (state: EngineState): Promise<ClosableDatabase> =>
      openLevelEngine(dir, {
        ...settings,
        memory: this.#engineMemory.lease(
          this.#expectedEngines,
          settings,
          diskSpaceOf(dir).totalBytes,
        ),
        disk,
        unreadableFiles,
        isInUse: state !== "stored",
        createIfMissing: state === "new",
      });
    const openLater = async (isNew: boolean): Promise<ClosableDatabase> => {
      // In the place of a disk that is gone LevelDB would make directories.
      if (!files.exists(dir)) throw new EngineError("io", `The directory "${dir}" is gone`);
      return await open(isNew ? "new" : "inUse");
    };
    // A process may have ended after it made the database, and before the first checkpoint.
    const isNone = state === "new" && !files.exists(`${dir}/CURRENT`);
    const engine = new LazyEngine(openLater, isNone ? undefined : await open(state), {
      mayClose: () => this.#engineMemory.openDatabases > this.#databasesKeptOpen,
      // Opening writes files, and a full disk must not prevent scans.
      mustBeOpen: () => room.isScarce,
    });
    const written = (rows: number, ms: number): void => this.#metrics?.applied(rows, ms);
    const memory = threadMemory.accounts.write_behind;
    const retryRoom = roomForRetry(room, () => this.#bytesToReopen(dir), this.#around.clock);
    return new WriteBehindEngine(engine, {
      written,
      batchMs,
      room: retryRoom,
      memory,
      unreadableFiles,
      format: LEVEL_FORMAT,
    });
  }

  get #databasesKeptOpen(): number {
    return databasesKeptOpen(this.#plan.settings.engine.databasesKeptOpen, {
      files: budgetedFiles() / this.#plan.shardCount,
      isMemoryShort: threadMemory.scale < 1,
    });
  }

  /** The number of replicas that are stored, or were found at the start. */
  get #expectedEngines(): number {
    return Math.max(1, this.#found, this.#running?.inbox.drivers.size ?? 0);
  }

  /** The replicas of the shard, once it listens; for tests. */
  get inbox(): ShardInbox {
    return this.#needRunning().inbox;
  }

  /** And its features. */
  get services(): RunningServices {
    return this.#needRunning().services;
  }

  async recover(): Promise<void> {
    const { settings: { logs }, shard, shardCount, storage } = this.#plan;
    const logRoom = this.#room.of(storage.logDir);
    const { files, logger } = this.#around;
    const { sharedLog, replicas, condemned, kept, damage } = await recoverShard({
      files,
      storage,
      shard,
      shardCount,
      incarnation: storage.incarnation,
      fsync: logs.fsync,
      sharedSegmentBytes: logs.sharedLogSegmentBytes,
      spareBytes: () => logRoom.isScarce ? 0 : sharedLogBudgetOf(logRoom, shardCount),
      privateSegmentBytes: logs.privateLogSegmentBytes,
      inlineSyncMsMax: INLINE_SYNC_MS_MAX,
      keptBytesMax: keptLogBytes(),
      ...(this.#metrics === undefined ? {} : { groups: this.#metrics }),
    });
    this.#turnsAreFast = await turnsAreFast();
    this.#sharedLog = sharedLog;
    this.#recovered = replicas;
    this.#found = replicas.length;
    const capacity = Math.floor(
      replicaCapacity(threadMemory.plan.limitBytes, shardCount) / shardCount,
    );
    if (replicas.length > capacity) {
      const details = { shard, replicas: replicas.length, capacity };
      logger.warn("The shard holds more replicas than memory-limit allows for", details);
    }
    this.#kept = kept;
    for (const found of damage) logger.warn("Shared log is corrupt", { ...found });
    const torn = replicas.filter(({ recovery }) => recovery.tornTail);
    if (torn.length > 0) {
      const partitions = listNames(torn.map(({ dir }) => formatPartition(dir.manifest.partition)));
      logger.warn("Logs end in incomplete records; those bytes are kept as torn", { partitions });
    }
    for (const { partition, dataDir, reason } of condemned) {
      const details = { partition: formatPartition(partition), dataDir, reason };
      logger.error("Replica quarantined", details);
      await this.#stores.moveAside(partition, "err", dataDir);
    }
  }

  async open(): Promise<number> {
    await inParallel(this.#recovered.splice(0), OPENING_MAX, async (found) => {
      const replica = await openStored(this.#stores, found, this.#around.logger);
      if (typeof replica === "string") this.#closed.push({ ...found, status: replica });
      else this.#opened.push(replica);
    });
    return this.#opened.length;
  }

  async listen(name: NodeId): Promise<string> {
    const { settings, listen, security, shard, dialMap } = this.#plan;
    const { clock, logger, audit } = this.#around;
    const { rpc: rpcSettings, process: { cluster }, replicaServer: { advertise } } = settings;
    const onTransfer = (peer: string, bytes: number) =>
      this.#running?.inbox.onTransfer(peer, bytes);
    const rpc = { settings: rpcSettings, log: callbackOf(logger), onTransfer };
    const identity = { cluster, role: "replica" };
    const server = new TcpRpcServer({
      ...rpc,
      identity: { ...identity, node: name, store: () => this.#store },
      accept: acceptSecurity(security, this.#book, this.#tls, await openKerberos(security)),
      audit: callAudit(audit),
      ...(this.#requests === undefined ? {} : { observer: this.#requests }),
    });
    const exportSpans = await openSpans(
      cluster,
      (id) => this.#running?.inbox.tables.nameOf(id),
      logger,
    );
    const bound = await server.listen(listen);
    // From here to the last handler without a pause: no request finds a replica missing that is stored.
    const node = name === "" ? nodeName({ listen, advertise }, bound) : name;
    const port = Number(bound.slice(bound.lastIndexOf(":") + 1));
    const address = shard === 0 ? node : shardAddress(node, [port], 0);
    const dial = serverDialSecurity(security, this.#tls);
    const dialing = { ...rpc, identity: { ...identity, node }, dialMap, dial };
    const [client, bulkClient] = [new TcpRpcClient(dialing), new TcpRpcClient(dialing)];
    const traces = new RequestTraces({ clock, node, settings: settings.traces, exportSpans });
    const inbox = this.#makeInbox(node, server, client, bulkClient, traces);
    this.#adopt(inbox);
    const host = this.#hostOf(inbox, { node, address, bound, server, client });
    const services = new RunningServices(SERVICES, host);
    registerCommands(server, this.#around.remote);
    this.#observe(inbox, services, server);
    const ticks = [() => inbox.tick(), () => traces.tick(TICK_MS), ...services.ticks];
    const returning = this.#makeReturningDisks(inbox);
    const stopTimers = this.#startTimers(
      ticks,
      () => inbox.syncLogs().finally(() => returning.run()),
    );
    const remote = shardCommands(inbox, services.commands);
    const links = { server, client, bulkClient, remote };
    this.#running = { ...links, inbox, services, traces, stopTimers, returning };
    return bound;
  }

  #makeReturningDisks({ replicas }: ShardInbox): ReturningDisks {
    const { files, logger, clock } = this.#around;
    const { storage, shard, shardCount } = this.#plan;
    return new ReturningDisks({
      files,
      logger,
      replicas,
      places: this.#places,
      sharedLog: sharedLogDir(storage.logDir, shard),
      isLogWorking: () => !this.#sharedLog!.poisoned,
      isOwn: (partition) => shardOf(partition, shardCount) === shard,
      nowSeconds: () => Math.floor(clock.now().wall / 1000),
    });
  }

  reviewDisk(path: string): Promise<void> {
    return this.#needRunning().returning.review(path);
  }

  openFront(): Promise<number> {
    return this.#needRunning().services.openFront();
  }

  /** Gives the inbox what was found stored. */
  #adopt(inbox: ShardInbox): void {
    for (const replica of this.#opened) inbox.adopt(replica);
    for (const found of this.#closed) {
      const { lastSequence, syncedSequence } = found.privateLog;
      const { manifest } = found.dir;
      const report = { ...reportOf(found), status: found.status };
      const closed = { report, table: tableOfManifest(manifest), generation: manifest.generation };
      inbox.replicas.addClosed(closed, syncedSequence === lastSequence);
    }
    for (const log of this.#kept) inbox.replicas.givenUp.found(log);
    this.#opened = [];
    this.#closed = [];
  }

  command(command: ShardCommand): void {
    switch (command.kind) {
      case "access":
        this.#book.update(command.access.users);
        return this.#running?.services.command(command);
      case "store":
        this.#store = command.store;
        return;
      case "tls":
        return this.#tls?.update(command.material);
      case "diskAdded":
        this.#room.add(command.dir);
        return this.#places.add(command.dir);
      default:
        this.#running?.inbox.command(command);
        this.#running?.services.command(command);
    }
  }

  view(): Promise<ShardView> {
    return Promise.resolve(this.#needRunning().inbox.view());
  }

  metrics(): Promise<readonly FamilyDump[]> {
    return this.#around.registry?.dump() ?? Promise.resolve([]);
  }

  remote(command: string, args: readonly string[]): Promise<string> {
    return this.#needRunning().remote(command, args);
  }

  configure(replication: ReplicaSettings, traces: TraceSettings): void {
    // The cores look at this object whenever they decide something: a new value counts from then on.
    Object.assign(this.#plan.settings.replication, replication);
    this.#running?.traces.configure(traces);
  }

  async stopServing(): Promise<void> {
    await this.#running?.services.stopServing();
    await this.#running?.server.close(CLOSE_GRACE_MS);
  }

  close(): Promise<void> {
    return this.#closing ??= this.#close();
  }

  async #close(): Promise<void> {
    await this.stopServing();
    await this.#running?.stopTimers();
    this.#running?.returning.close();
    try {
      await this.#running?.services.close();
    } finally {
      await this.#closeStored().finally(() =>
        Promise.all([this.#running?.client.close(), this.#running?.bulkClient.close()])
      );
    }
  }

  /** Closes what is stored, whatever step was reached: recovered, opened, running. */
  async #closeStored(): Promise<void> {
    if (this.#running !== undefined) return await this.#running.inbox.close();
    const found = [...this.#recovered, ...this.#closed];
    const logs = found.map(({ privateLog }) => privateLog.close());
    const closing = [...logs, ...this.#opened.map(({ store }) => store.close())];
    // One that fails must leave none of the others open.
    await Promise.allSettled(closing);
    await this.#sharedLog?.close();
    await Promise.all(closing);
  }

  #needRunning(): Running {
    if (this.#running === undefined) throw new Error("The shard is not listening yet");
    return this.#running;
  }

  #makeInbox(
    node: NodeId,
    server: TcpRpcServer,
    client: TcpRpcClient,
    bulkClient: TcpRpcClient,
    traces: RequestTraces,
  ): ShardInbox {
    const { shard, shardCount, settings: { replication, contact }, storage } = this.#plan;
    const { leaseMs, formerLeaseMs } = detectorTimings(this.#plan.settings).replica;
    const { incarnation } = storage;
    const { clock, logger, lease, report } = this.#around;
    const { version, startedAt, httpPort } = this.#plan;
    server.handle(ServerInfo, (_request, call) => {
      const about = { role: "replica", version, startedAt, shardCount, httpPort } as const;
      call.reply({
        ...about,
        incarnation,
        caller: call.remote ?? "",
        commit: COMMIT,
        residentBytes: 0,
      });
    });
    return new ShardInbox({
      node,
      incarnation,
      shard,
      shardCount,
      server,
      client,
      bulkClient,
      clock,
      logger,
      lease,
      report,
      leaseTerms: { leaseMs, formerLeaseMs, safetyMs: contact.leaseSafetyMs },
      settings: replication,
      paces: this.#plan.paces,
      ...this.#plan.settings.overload,
      frameBytesMax: this.#plan.settings.rpc.frameBytesMax,
      stores: this.#stores,
      sharedLog: this.#sharedLog!,
      room: this.#room,
      traces,
      longEvaluations: threadEvaluations,
      ...(this.#turnsAreFast ? { endOfTurn: atEndOfTurn } : {}),
      ...(this.#metrics === undefined ? {} : { metrics: this.#metrics }),
      ...(this.#requests === undefined ? {} : { observer: this.#requests }),
    });
  }

  #hostOf(
    inbox: ShardInbox,
    own: Pick<ShardHost, "node" | "address" | "bound" | "server" | "client">,
  ): Omit<ShardHost, "find"> {
    const { clock, logger, lease, registry } = this.#around;
    const { replicas, drivers, tables, admission } = inbox;
    return {
      ...this.#plan,
      ...own,
      clock,
      logger,
      lease,
      replicas,
      drivers,
      tables,
      admission,
      tls: this.#tls,
      metrics: (registry ?? openMetrics()).live,
      requests: this.#requests,
      traces: inbox.traces,
      disks: this.#disks,
      pause: sleep,
      requestConfigSync: () => inbox.requestConfigSync(),
    };
  }

  get #disks(): ShardDisks {
    const { dataDirReserveBytes: reserveBytes } = this.#plan.settings.replicaServer;
    return {
      paths: () => this.#places.paths,
      dirOf: (partition) => this.#places.locate(partition)?.path,
      roomOf: (path) => bytesBeyond(diskSpaceOf(path), reserveBytes),
      isLow: (path) =>
        this.#room.fullPaths.includes(path) || isLow(diskSpaceOf(path), reserveBytes),
    };
  }

  #observe(inbox: ShardInbox, services: RunningServices, server: TcpRpcServer): void {
    const { registry, clock } = this.#around;
    const requests = this.#requests;
    if (registry === undefined || requests === undefined) return;
    const { storage: { incarnation }, shard } = this.#plan;
    const tableName = (tableId: number) => inbox.tables.nameOf(tableId);
    requests.tableName = tableName;
    const engines = new EngineWatch(registry.live.engine, {
      engineOf: (partition) => inbox.drivers.get(partition)?.store.engine,
      readsOf: (partition) => requests.countsOf(partition)?.readUnits ?? 0,
      tableName,
    });
    registry.onScrape(() => {
      requests.tablesChanged();
      services.collect(registry.live);
      registry.live.memory.forcedFlushes.child().value = this.#engineMemory.forcedFlushes;
      const view = inbox.view();
      this.#metrics!.collect(view, server.connectionCount);
      engines.sample(view.replicas);
    });
    registerLoad(server, {
      clock,
      incarnation,
      shard,
      requests,
      tableName,
      holds: (partition) => inbox.drivers.has(partition),
      reports: () => inbox.view().replicas,
      log: this.#sharedLog!,
      isFull: () => this.#room.fullPaths.length > 0,
      syncs: registry.live.log.syncSeconds.child(),
      engines,
      gateway: () => services.frontLoad(),
    });
  }

  /**
   * @param ticks With many partitions each may take a turn of the event loop for itself.
   * @returns A function that stops them and waits for what they started.
   */
  #startTimers(
    ticks: readonly (() => void)[],
    syncLogs: () => Promise<void>,
  ): () => Promise<void> {
    const { logger, beat, clock } = this.#around;
    const stops = [beat, ...ticks].map((tick) =>
      everyBeat(TICK_MS, () => {
        const since = clock.now().mono;
        tick();
        longTurns.took("upkeep", since, clock.now().mono);
      })
    );
    let syncing = Promise.resolve();
    let busy = false;
    const { settings, storage, shardCount } = this.#plan;
    const [sharedLog, logRoom] = [this.#sharedLog!, this.#room.of(storage.logDir)];
    // Only growth counts, because a failed replica can keep segments from being deleted.
    let keptBytes = 0;
    const sync = (): void => {
      // One round at a time, however long the disk takes.
      if (busy) return;
      busy = true;
      syncing = syncLogs().catch((error) => {
        logger.error("Background sync of the logs failed", { error: String(error) });
      }).finally(() => [busy, keptBytes] = [false, sharedLog.bytes]);
    };
    stops.push(
      everyBeat(settings.logs.privateLogSyncIntervalMs, sync),
      // Fast writes could fill a nearly full disk within one interval.
      everyBeat(TICK_MS, () => {
        if (!sharedLog.hasOld) return;
        if (sharedLog.bytes - keptBytes >= sharedLogBudgetOf(logRoom, shardCount)) sync();
      }),
    );
    return async () => {
      for (const stop of stops) stop();
      await syncing;
    };
  }
}

// Assembles and starts a replica server: the control part, and its shards in this thread (one) or each in its own
// (several). The order matters: the directory is locked and the incarnation is durable before anything is read;
// all shards have recovered before the first one serves; beacons come last. Stopping goes the other way round.
// Pages: docs/internals/storage.md, docs/ARCHITECTURE.md, "Shards".

import nodeProcess from "node:process";
import { type Clock, deletionTime, systemClock } from "../../src/base/clock.ts";
import { ClusterTime, logClockEvents } from "../../src/base/cluster_time.ts";
import type { Files } from "../../src/base/files.ts";
import { parsePartition, type PartitionId } from "../../src/base/ids.ts";
import { replicaCapacity } from "../../src/base/memory_budget.ts";
import { detectorTimings, type Settings } from "../../src/config/settings.ts";
import { callbackOf, type Logger } from "../../src/observe/logger.ts";
import type { MetricRegistry } from "../../src/observe/metric.ts";
import type { METRICS } from "../../src/observe/metrics.ts";
import type { ReplicaSettings } from "../../src/replication/io.ts";
import { NODE_DEFAULTS } from "../../src/replication/node/node_io.ts";
import { BEAT_MS, everyBeat } from "../../src/runtime/beat.ts";
import type { AccessBook } from "../../src/rpc/identity/access_book.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { OPEN, type SecurityOptions, serverDialSecurity } from "../../src/rpc/identity/security.ts";
import type { TlsBook } from "../../src/rpc/identity/tls_book.ts";
import { Propose } from "../../src/schema/messages/meta_rpc.ts";
import type { DiskInfo, ReplicaReport } from "../../src/schema/types.ts";
import { keepAsideLogs } from "../../storage/replicas/aside_log.ts";
import { type DataDir, DataDirs } from "../../storage/replicas/data_dir.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { importUnchanged } from "../../storage/fs/program_files.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { readAddedDirs, withAddedDirs, writeAddedDirs } from "../../storage/replicas/added_dirs.ts";
import { isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";
import { removeForeignSharedLogs } from "../../storage/replicas/recover_shard.ts";
import type { AuditSink } from "../server/audit.ts";
import { collectClock } from "../server/clock_metrics.ts";
import { nodeName } from "../server/node_name.ts";
import { type RemoteCommands, type RemoteCommandSpec, wrong } from "../server/remote_commands.ts";
import { LeaseGate, type ShardReport } from "./link/control_link.ts";
import { asideOf, describeDisks, describeLogDisk, logSpace } from "./control/disk_report.ts";
import { DiskAdder } from "./control/disk_adder.ts";
import { DiskWatch } from "./control/disk_watch.ts";
import { HealthProbes } from "./control/health_probes.ts";
import { DISK_CHECK_MS, HungDisks } from "./control/hung_disks.ts";
import { diskActivity } from "../../storage/leveldb/addon/level_library.ts";
import { SyncProbe } from "./control/sync_probe.ts";
import { serverCommands } from "./shard/remote_commands.ts";
import { collectControl } from "./shard/replica_metrics.ts";
import type {
  RunRemote,
  ShardLink,
  ShardPlan,
  ShardView,
  TraceSettings,
} from "./link/shard_link.ts";
import type { RunningServices } from "./service.ts";
import { type AskMeta, leaderless } from "./services/maintenance/leaderless.ts";
import { NodeDriver } from "./control/node_driver.ts";
import type { ShardInbox } from "./shard/shard_inbox.ts";
import type { Profiler } from "../server/http/thread_profiler.ts";
import type { Shard } from "./shard/shard.ts";
import { startShardThread } from "./control/shard_thread.ts";
import { makeMemory, makePaces, timeIn, Watch } from "./link/shared_memory.ts";

/** What a replica server is started with. */
export interface ReplicaOptions {
  /** As they were loaded, but for what {@link Settings.replicaServer} leaves open: paths are absolute, `shards` is above 0. */
  readonly settings: Settings;
  /** @default callers are not asked for a name, nothing is encrypted */
  readonly security?: SecurityOptions;
  /** Tells of other certificates than those in `security`. @default never */
  readonly tls?: TlsBook | undefined;
  /** Is told the users that meta knows. @default none */
  readonly book?: AccessBook;
  /** Where changes and refused callers are kept. @default nowhere */
  readonly audit?: AuditSink;
  /** Address of a server -> address to dial instead. @default none */
  readonly dialMap?: ReadonlyMap<string, string>;
  readonly httpPort?: number;
  readonly version?: string;
  /** Identifies the current boot of the machine. @default read from `files` */
  readonly boot?: string;
  /** Maintenance commands of the process. @default none */
  readonly commands?: RemoteCommands;
  readonly logger: Logger;
  /** For one shard only. @default The disk of this machine. */
  readonly files?: Files;
  /** For one shard only. */
  readonly clock?: Clock;
  /** Where metrics go. @default Nowhere */
  readonly registry?: MetricRegistry<typeof METRICS>;
  /** A shard failed with an unexpected exception. @default It counts as an uncaught exception: the process ends */
  readonly onFault?: (error: Error) => void;
}

/** A started server. */
export interface RunningReplica {
  /** Empty if the only shard runs in the main thread. */
  readonly shardProfilers: readonly Profiler[];
  /** "host:port" that others reach it at, its name in the cluster. */
  readonly address: string;
  /** The replicas, if there is one shard. @throws {Error} If they live in other threads. */
  readonly inbox: ShardInbox;
  /** And its features. */
  readonly services: RunningServices;
  readonly control: NodeDriver;
  /** Shows the cluster time. */
  readonly clock: Clock;
  /** Ports that others reach the shards at, in the order of the shards. */
  readonly shardPorts: readonly number[];
  /** Ports at which cluster clients of Redis reach them; none if they are not served. */
  readonly redisPorts: readonly number[];
  /** What all shards store. */
  view(): Promise<Pick<ShardView, "replicas" | "tableNames">>;
  /** Runs a maintenance command on all shards. @throws {StoreError} INVALID_ARGUMENT */
  readonly remote: RunRemote;
  /** Paths of the data directories in use. */
  dataDirs(): string[];
  /** Those of some partitions that have no primary. @throws {RpcError} If meta does not answer */
  leaderless(partitions: readonly PartitionId[]): Promise<Set<PartitionId>>;
  /** Sends a request to meta's leader. */
  readonly ask: AskMeta;
  /** Takes new values of settings that may change. */
  configure(replication: ReplicaSettings, traces: TraceSettings): void;
  /** Why this server does not serve now; "" if it does. */
  readiness(): string;
  /** Refuses new work, answers what runs, closes everything. Idempotent. */
  close(): Promise<void>;
}

/** See {@link DataDirs.open}. */
const LEAP_MAX = 1000;

/**
 * Starts a replica server; resolves when it listens. It serves as soon as meta has answered its first beacon.
 *
 * @throws {FilesError} If the data directory is in use or the disk fails.
 * @throws {LayoutError} `newer`: a newer program wrote the data.
 */
export async function startReplica(options: ReplicaOptions): Promise<RunningReplica> {
  const { files = diskFiles, clock = systemClock, boot = "" } = options;
  const { dataDir, logDir } = options.settings.replicaServer;
  const dataDirs = await withAddedDirs(files, dataDir);
  const nowSeconds = Math.floor(clock.now().wall / 1000);
  const leap = 1 + Math.floor(Math.random() * LEAP_MAX);
  const dirs = await DataDirs.open(files, dataDirs, { logDir, nowSeconds, leap, boot });
  const server = new ReplicaServer({ ...options, files, clock, dataDirs }, dirs);
  try {
    await server.start();
    return server;
  } catch (error) {
    await server.abandon();
    throw error;
  }
}

const LEAVE_MS = 5000;
const ASK_MS = 10_000;

/** For tools that ask a server alone to move a replica between its disks: a member leaves its group first. */
function leaveGroup(client: TcpRpcClient, control: NodeDriver, node: string): RemoteCommandSpec {
  return {
    args: "PARTITION",
    brief: "Ask the meta server to remove a local replica from its group; it is then re-replicated",
    async run([word = ""]) {
      const partition = parsePartition(word);
      if (partition === undefined) {
        throw wrong(`"${word}" is not a partition ID, expected e.g. 1.3`);
      }
      const change = "DOWNGRADE_TO_INACTIVE";
      const request = { partition, change, target: "", node, force: false, empty: false } as const;
      await client.call(control.leader, Propose, request, LEAVE_MS);
      return `${word} leaves its group`;
    },
  };
}

type Complete = ReplicaOptions & {
  readonly files: Files;
  readonly clock: Clock;
  /** Those of the settings, and those that `add_disk` had added before this start. */
  readonly dataDirs: readonly DataDir[];
};

class ReplicaServer implements RunningReplica {
  readonly shardProfilers: Profiler[] = [];
  readonly #options: Complete;
  readonly #dirs: DataDirs;
  readonly #disks: DiskWatch;
  readonly #syncProbe: SyncProbe;
  readonly #hungDisks: HungDisks;
  readonly #shards: ShardLink[] = [];
  /** The only shard, if it runs in this thread. */
  #ownShard: Shard | undefined;
  readonly #paces = makePaces();
  readonly #memory: SharedArrayBuffer;
  readonly #lease: LeaseGate;
  readonly #time: ClusterTime;
  readonly clock: Clock;
  readonly #settings: Settings;
  #remote: RunRemote = () => Promise.reject(new Error("The server is starting"));
  #control: NodeDriver | undefined;
  #client: TcpRpcClient | undefined;
  #stopTicking: () => void = () => {};
  #forgetTls: () => void = () => {};
  #closing: Promise<void> | undefined;
  #trouble = "";
  address = "";
  shardPorts: number[] = [];
  redisPorts: number[] = [];

  constructor(options: Complete, dirs: DataDirs) {
    this.#options = options;
    this.#dirs = dirs;
    const { files, logger } = options;
    this.#disks = new DiskWatch({
      files,
      dirs,
      logger,
      onLost: (dir) => this.#onDiskLost(dir),
      onRecovered: () => this.#control?.onReport({ kind: "requestConfigSync" }),
      review: (dir) => this.#reviewDisk(dir),
      onReturned: (dir) => this.#onDiskAdded(dir),
    });
    this.#syncProbe = new SyncProbe(files, dirs.plan.logDir);
    this.#hungDisks = new HungDisks({
      logger,
      dirs: () => dirs.good,
      activityOf: diskActivity,
      probeOf: (path) => path === dirs.plan.logDir ? undefined : new SyncProbe(files, path),
    });
    this.#memory = makeMemory(this.#shardCount);
    this.#lease = new LeaseGate(options.clock, this.#memory);
    const onEvent = logClockEvents(callbackOf(logger));
    this.#time = new ClusterTime({ state: timeIn(this.#memory), onEvent });
    this.clock = this.#time.over(options.clock);
    const { settings } = options;
    // Those of the replication change while the server runs.
    this.#settings = { ...settings, replication: { ...settings.replication } };
  }

  get #shardCount(): number {
    return this.#options.settings.replicaServer.shards;
  }

  get #shard(): Shard {
    if (this.#ownShard !== undefined) return this.#ownShard;
    throw new Error("The replicas are in the shard threads");
  }

  get inbox(): ShardInbox {
    return this.#shard.inbox;
  }

  get services(): RunningServices {
    return this.#shard.services;
  }

  get control(): NodeDriver {
    return this.#control!;
  }

  async start(): Promise<void> {
    const { files, logger } = this.#options;
    for (const bad of this.#dirs.bad) logger.error("Data directory cannot be used", { ...bad });
    for (const tag of this.#dirs.unnamed) {
      logger.warn("A previously used data directory is not in the settings", { tag });
    }
    for (let shard = 0; shard < this.#shardCount; shard++) {
      const link = await this.#startShard(shard);
      this.#shards.push(link);
      // Not side by side: the logs of one are read by the other if their number has changed.
      await link.recover();
    }
    await this.#keepAsideLogs();
    await this.#dirs.recovered();
    await removeForeignSharedLogs(files, this.#dirs.plan, this.#shardCount);
    const counts = await Promise.all(this.#shards.map((shard) => shard.open()));
    await this.#listen();
    this.#startControl();
    const replicas = counts.reduce((sum, count) => sum + count, 0);
    const { incarnation } = this.#dirs.plan;
    const shards = this.#shardCount;
    logger.info("Replica server started", { node: this.address, incarnation, shards, replicas });
  }

  /** Shared logs are given back from here on. */
  async #keepAsideLogs(): Promise<void> {
    const { files, logger } = this.#options;
    const { bad, unnamed, plan } = this.#dirs;
    const isIncomplete = bad.length + unnamed.length > 0 && !plan.wasClean;
    try {
      const replicas = await keepAsideLogs(files, plan, isIncomplete);
      if (replicas > 0) logger.info("Kept logs of quarantined replicas", { replicas });
    } catch (error) {
      // The others must start.
      logger.error("Cannot keep logs of quarantined replicas", { error: String(error) });
    }
  }

  async #startShard(shard: number): Promise<ShardLink> {
    const { files, logger, registry, audit = () => {} } = this.#options;
    const plan = this.#planOf(shard);
    const report = (report: ShardReport) => {
      if (report.kind === "diskSuspect") this.#disks.suspect(report.tag);
      else this.#control?.onReport(report);
    };
    const remote: RunRemote = (command, args) => this.#remote(command, args);
    if (this.#shardCount === 1) {
      // The modules of a shard take about 20 MiB in every thread that loads them.
      const { Shard } = await importUnchanged(() => import("./shard/shard.ts"));
      const lease = this.#lease;
      const own = { files, clock: this.clock, logger, lease, registry, report, audit, remote };
      return this.#ownShard = new Shard(plan, { ...own, beat() {} });
    }
    const onFault = (error: Error) => this.#onFault(error);
    const own = { plan, memory: this.#memory, logger, report, audit, remote };
    const thread = await startShardThread({ ...own, onFault });
    return this.shardProfilers[shard] = thread;
  }

  #planOf(shard: number): ShardPlan {
    const { clock, dialMap = new Map(), httpPort = 0, version = "" } = this.#options;
    const { security = OPEN, settings: { replicaServer: { listen, shardPort } } } = this.#options;
    const port = shardPort === 0 ? 0 : shardPort + shard - 1;
    return {
      shard,
      shardCount: this.#shardCount,
      storage: this.#dirs.plan,
      settings: this.#settings,
      paces: this.#paces,
      listen: shard === 0 ? listen : `${listen.slice(0, listen.lastIndexOf(":"))}:${port}`,
      security,
      dialMap,
      httpPort,
      version,
      startedAt: Math.floor(clock.now().wall),
    };
  }

  async #listen(): Promise<void> {
    const [first, ...others] = this.#shards;
    this.address = nodeName(this.#settings.replicaServer, await first!.listen(""));
    const addresses = await Promise.all(others.map((shard) => shard.listen(this.address)));
    this.shardPorts = [this.address, ...addresses].map(portOf);
    const redisPorts = await Promise.all(this.#shards.map((shard) => shard.openFront()));
    this.redisPorts = redisPorts.filter((port) => port !== 0);
  }

  #startControl(): void {
    const { clock, logger, registry, dialMap = new Map() } = this.#options;
    const { httpPort = 0, security = OPEN } = this.#options;
    const { rpc, process: { cluster }, contact, replicaServer } = this.#settings;
    const { meta: metas, labels, dataDirReserveBytes: reserveBytes } = replicaServer;
    const dirs = this.#dirs;
    const aside = asideOf(this.#options.files);
    const describe = (reports?: readonly ReplicaReport[]): DiskInfo[] =>
      describeDisks(
        { ...this.#disks.found, reserveBytes, aside, full: control.fullPaths },
        reports,
      );
    const client = new TcpRpcClient({
      settings: rpc,
      log: callbackOf(logger),
      identity: { cluster, role: "replica", node: this.address },
      dialMap,
      dial: serverDialSecurity(security, this.#options.tls),
    });
    const control: NodeDriver = new NodeDriver({
      metas,
      client,
      clock,
      logger,
      httpPort,
      node: this.address,
      incarnation: this.#dirs.plan.incarnation,
      lease: this.#lease,
      time: this.#time,
      settings: { ...NODE_DEFAULTS, ...contact, ...detectorTimings(this.#settings).replica },
      asksForUsers: security.auth !== "off",
      ...(this.#options.book === undefined ? {} : { book: this.#options.book }),
      shardPorts: this.shardPorts,
      redisPorts: this.redisPorts,
      replicaCapacity: replicaCapacity(threadMemory.plan.limitBytes, this.#shardCount),
      isEngineUnbuilt: !isBuiltAddon,
      labels,
      identity: dirs,
      disks: describe,
      logDisk: () => describeLogDisk(dirs.plan, control.fullPaths),
      probes: this.#makeProbes(client),
      onOutlived: (incarnation) => this.#onOutlived(incarnation),
      command: (shard, command) => this.#shards[shard]!.command(command),
    });
    this.#client = client;
    this.#control = control;
    const remotes: RunRemote[] = this.#shards.map((shard) => (...words) => shard.remote(...words));
    this.#remote = serverCommands(remotes, control, {
      ...this.#options.commands,
      "add-disk": this.#diskAdder().command,
      "leave-group": leaveGroup(client, control, this.address),
      disks: {
        brief: "Print the data directories and their free space, in machine-readable form",
        run: () => describe([]).map((disk) => JSON.stringify(disk)).join("\n"),
      },
    });
    const view = () => ({
      contact: control.state,
      lease: this.#lease,
      disks: describe([]),
      log: logSpace(dirs.plan),
    });
    registry?.onScrape(() => collectControl(registry.live, view()));
    registry?.onScrape(() => collectClock(registry.live.clock, this.#time, clock));
    if (this.#shardCount > 1) {
      for (const shard of this.#shards) registry?.addSource(() => shard.metrics());
    }
    this.#followCertificates();
    this.#startTicking(control);
  }

  #makeProbes(client: TcpRpcClient): HealthProbes {
    const { logs, replication } = this.#settings;
    return new HealthProbes({
      client,
      clock: this.#options.clock,
      after(ms, run) {
        const timer = setTimeout(run, ms);
        return () => clearTimeout(timer);
      },
      syncDisk: logs.fsync === "none" ? undefined : () => this.#syncProbe.sync(),
      hungDisk: () => this.#hungDisks.evidence,
      cpuMs: () => {
        const { user, system } = nodeProcess.cpuUsage();
        return (user + system) / 1000 / this.#shardCount;
      },
      minMembers: () => replication.minReplicaCount,
    });
  }

  async #reviewDisk({ path }: DataDir): Promise<void> {
    if (this.#control === undefined) throw new Error("The server is starting");
    // A retry must not overlap with a review that is still running.
    const reviews = this.#shards.map((shard) => shard.reviewDisk(path));
    await Promise.allSettled(reviews);
    await Promise.all(reviews);
  }

  #onDiskAdded(dir: DataDir): void {
    for (const shard of this.#shards) shard.command({ kind: "diskAdded", dir });
    this.control.onReport({ kind: "requestConfigSync" });
  }

  #diskAdder(): DiskAdder {
    const { files, logger, dataDirs: configured, settings: { replicaServer } } = this.#options;
    const { dataDir: named, dataDirReserveBytes: reserveBytes } = replicaServer;
    const onAdded = (dir: DataDir): void => this.#onDiskAdded(dir);
    const remember = async (disks: readonly DataDir[]): Promise<() => Promise<void>> => {
      const { good } = this.#dirs;
      const home = good.find(({ path }) => named.some((one) => one.path === path)) ?? good[0]!;
      const before = readAddedDirs(files, home);
      await writeAddedDirs(files, home, [...before, ...disks]);
      return () => writeAddedDirs(files, home, before);
    };
    return new DiskAdder({ dirs: this.#dirs, configured, reserveBytes, logger, onAdded, remember });
  }

  /** Shards began with those of the start. */
  #followCertificates(): void {
    const { tls, security } = this.#options;
    if (tls === undefined) return;
    const tell = () => {
      for (const shard of this.#shards) shard.command({ kind: "tls", material: tls.material });
    };
    this.#forgetTls = tls.onChange(tell);
    if (tls.material !== security?.tls) tell();
  }

  #startTicking(control: NodeDriver): void {
    const watch = this.#shardCount === 1 ? undefined : new Watch(this.#memory);
    let ticks = 0;
    this.#stopTicking = everyBeat(BEAT_MS, () => {
      if (++ticks % (DISK_CHECK_MS / BEAT_MS) === 0) this.#hungDisks.check();
      const health = watch?.look(this.#hungDisks.evidence !== undefined) ?? { kind: "well" };
      if (health.kind === "well") {
        this.#trouble = "";
        return control.tick();
      }
      const trouble = `Shard ${health.shard} is stalled`;
      // No beacon while it lasts: the lease of all shards runs out, and meta gives their partitions to others.
      if (this.#trouble === "") {
        this.#options.logger.error("A shard is stalled; heartbeats are suspended", {
          shard: health.shard,
        });
      }
      this.#trouble = trouble;
      if (health.kind === "lost") this.#onFault(new Error(`${trouble} for a minute`));
    });
  }

  #onDiskLost({ tag, path }: DataDir): void {
    if (`${this.#dirs.plan.logDir}/`.startsWith(`${path}/`)) {
      // No replica can go on without its shared log; the next start does without the directory.
      return this.#onFault(
        new Error(`The data directory of the shared logs failed: ${path}. Restart the server`),
      );
    }
    for (const shard of this.#shards) shard.command({ kind: "diskLost", tag });
  }

  /** The disk is an older copy, and a later start has this number or a larger one: meta does not listen to this start. */
  #onOutlived(incarnation: number): void {
    const end = (problem = "") => {
      const text =
        `The cluster has seen a newer incarnation (${incarnation}) of this server, so its data ` +
        `directory is an older copy. Restart the server${problem}`;
      this.#onFault(new Error(text));
    };
    this.#dirs.outlived(incarnation).then(() => end(), (error) => end(`: ${error}`));
  }

  #onFault(error: Error): void {
    this.#trouble = error.message;
    this.#control?.stop();
    this.#stopTicking();
    if (this.#options.onFault !== undefined) return this.#options.onFault(error);
    reportError(error);
  }

  async view(): Promise<Pick<ShardView, "replicas" | "tableNames">> {
    const views = await Promise.all(this.#shards.map((shard) => shard.view()));
    return {
      replicas: views.flatMap(({ replicas }) => replicas),
      tableNames: new Map(views.flatMap(({ tableNames }) => [...tableNames])),
    };
  }

  dataDirs(): string[] {
    return this.#dirs.good.map(({ path }) => path);
  }

  readonly ask: AskMeta = (rpc, request) =>
    this.#client!.call(this.control.leader, rpc, request, ASK_MS);

  leaderless(partitions: readonly PartitionId[]): Promise<Set<PartitionId>> {
    return leaderless(this.ask, partitions, deletionTime(this.clock.now()));
  }

  configure(replication: ReplicaSettings, traces: TraceSettings): void {
    Object.assign(this.#settings.replication, replication);
    for (const shard of this.#shards) shard.configure(replication, traces);
  }

  remote(command: string, words: readonly string[]): Promise<string> {
    return this.#remote(command, words);
  }

  readiness(): string {
    return this.#trouble || this.control.trouble;
  }

  close(): Promise<void> {
    return this.#closing ??= this.#close();
  }

  async #close(): Promise<void> {
    try {
      await this.#stop();
    } catch (error) {
      await this.#dirs.close(false);
      throw error;
    }
    await this.#dirs.close(true);
  }

  async #stop(): Promise<void> {
    await this.#handOver();
    this.#control?.stop();
    this.#forgetTls();
    const [first, ...others] = this.#shards;
    // The listener of the server's own address goes last: a peer that finds it closed knows that nothing serves here.
    await Promise.all(others.map((shard) => shard.stopServing()));
    await first?.stopServing();
    this.#stopTicking();
    await this.#disks.stop();
    await Promise.all([this.#syncProbe.close(), this.#hungDisks.close()]);
    const closing = this.#shards.map((shard) => shard.close());
    // One that fails must not let the process end while others close their engines.
    await Promise.allSettled(closing);
    await this.#client?.close();
    await Promise.all(closing);
  }

  /** Others lead first what this server leads, so that its end costs clients a retry and no failure. */
  async #handOver(): Promise<void> {
    const { settings: { contact: { handOverMs } }, logger } = this.#options;
    if (handOverMs === 0 || this.#control === undefined || this.#trouble !== "") return;
    const startedAt = performance.now();
    const isDone = await this.#control.leave(handOverMs);
    const ms = Math.round(performance.now() - startedAt);
    if (isDone) logger.info("No primaries are left to hand over", { ms });
    else logger.warn("Exiting before the handover of all primaries was confirmed", { ms });
  }

  /** Closes what a failed start has reached. */
  async abandon(): Promise<void> {
    await this.#disks.stop();
    await Promise.allSettled(this.#shards.map((shard) => shard.close()));
    await this.#dirs.close(false);
  }
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(":") + 1));
}

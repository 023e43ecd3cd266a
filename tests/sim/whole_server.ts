// One life of a whole simulated server: the production shard, drivers, stores, logs and recovery of roles/ and
// storage/, on a disk of bytes, a network and clocks that are models. What it is built from is put together here
// as roles/replica/main_replica.ts does it; what outlives it is in machine.ts.

import type { Clock, Now } from "../../src/base/clock.ts";
import { ClusterTime } from "../../src/base/cluster_time.ts";
import { FilesError } from "../../src/base/files.ts";
import {
  formatPartition,
  indexOf,
  type NodeId,
  parsePartition,
  type PartitionId,
} from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import { defaultSettings } from "../support/default_settings.ts";
import { loggerOf, type LogLevel } from "../../src/observe/logger.ts";
import { NEW_REPLICA, type RecoveredState, type ReplicaEvent } from "../../src/replication/io.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { schedulerOf } from "../../src/runtime/scheduler.ts";
import { Get, MultiGet } from "../../src/schema/messages/client_rpc.ts";
import { ConfigSync } from "../../src/schema/messages/meta_rpc.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import type { AnyRpc, RequestOf, ResponseOf } from "../../src/schema/messages/rpc.ts";
import { DataDirs } from "../../storage/replicas/data_dir.ts";
import { makeDirDurable } from "../../storage/fs/durable_dir.ts";
import { keepPart, unfinishedPart } from "../../storage/replicas/part_dir.ts";
import { recoverShard } from "../../storage/replicas/recover_shard.ts";
import { GenerationSource, sharedLogDir } from "../../storage/replicas/replica_dir.ts";
import { WriteBehindEngine } from "../../storage/engine/write_behind.ts";
import { EngineError } from "../../storage/engine/engine.ts";
import { LeaseGate } from "../../roles/replica/link/control_link.ts";
import { ReplicaPlaces } from "../../storage/replicas/replica_places.ts";
import { CondemnedError, StoredReplicas } from "../../storage/replicas/stored_replicas.ts";
import type { OpenedReplica } from "../../storage/replicas/replica_store.ts";
import { NodeDriver } from "../../roles/replica/control/node_driver.ts";
import { HealthProbes } from "../../roles/replica/control/health_probes.ts";
import { answerProbes } from "../../roles/replica/services/probe_handler.ts";
import { startCuts } from "../../roles/replica/services/backup/cut_handlers.ts";
import { startFeeds } from "../../roles/replica/services/feeds/feed_desk.ts";
import { RunningServices, type ShardHost } from "../../roles/replica/service.ts";
import { startOutageRoutes } from "../../roles/replica/services/routes/outage_routes.ts";
import { ShardInbox } from "../../roles/replica/shard/shard_inbox.ts";
import { startCompactions } from "../../roles/replica/services/maintenance/compaction.ts";
import { describeDisks } from "../../roles/replica/control/disk_report.ts";
import type { DiskInfo, ReplicaReport } from "../../src/schema/types.ts";
import { DiskRoom } from "../../roles/replica/services/maintenance/disk_room.ts";
import { startForeignRows } from "../../roles/replica/services/maintenance/foreign_rows.ts";
import { startLogRetention } from "../../roles/replica/services/space/log_retention.ts";
import { walkIn } from "../../roles/replica/services/maintenance/row_walk.ts";
import { type Retention, Sweeper } from "../../roles/replica/services/maintenance/sweeper.ts";
import { between, heavyTail } from "./chance.ts";
import { type Env, type ServerExtension, Violation, WALL_START } from "./env.ts";
import { HashedEngine } from "./hashed_engine.ts";
import type { Machine } from "./machine.ts";
import { keyText } from "./model_rows.ts";
import { SimRpc } from "./rpc.ts";
import { rpcClientOf, rpcServerOf } from "./rpc_adapters.ts";
import { configsHeard } from "./watch_config.ts";
import { removalProblem } from "./watch_segments.ts";
import { type DiskFault, HARM, type IoErrors, type SimProcess } from "./watched.ts";
import { ReplicaCore } from "../../src/replication/replica.ts";
import { WatchedTranslator } from "./watched_translator.ts";
import { DATA_DIR, ProcessFiles, SECOND_DIR, type WholeDisk } from "./whole_disk.ts";
import { WholeEngine } from "./whole_engine.ts";
import { wholeSnapshots } from "./whole_snapshots.ts";
import { WatchedLog, WatchedStores, type WholeHome, WholeReplica } from "./whole_replica.ts";
import { registerStructures } from "../../roles/replica/services/redis/structure_handlers.ts";
import type { WriteTranslator } from "../../src/replication/io.ts";
import { startSnapshots } from "../../roles/replica/services/redis/snapshot_handlers.ts";
import { startDiskMoves } from "../../roles/replica/shard/disk_moves.ts";

const DIRS = [{ tag: "d1", path: DATA_DIR }, { tag: "d2", path: SECOND_DIR }];
const SETTINGS = defaultSettings();
/** A disk that is never too full to take another replica. */
const ROOM = { totalBytes: 1e12, freeBytes: 1e12 };

/** Lines of the log that say nothing bad. */
const EXPECTED = new Set([
  "Asked to lead a partition whose replica is not here",
]);

const TRANSIENT = "a transient I/O error";

/** Counts the requests that find the lease expired. */
class CountedLease extends LeaseGate {
  readonly #process: WholeProcess;
  readonly #env: Env;

  constructor(process: WholeProcess, env: Env) {
    super(process);
    this.#process = process;
    this.#env = env;
  }

  /** The judge and periodic checks read this. They are not requests. */
  override get held(): boolean {
    return super.heldAt(this.#process.now());
  }

  override heldAt(now: Now): boolean {
    const isHeld = super.heldAt(now);
    if (!isHeld) this.#env.coverage.hit("lease.readRefused");
    return isHeld;
  }
}

/** See the file comment. */
export class WholeProcess implements SimProcess, WholeHome {
  readonly id: NodeId;
  readonly disk: WholeDisk;
  /** How much longer every sync takes, and the CPU time that the process reports. Scenarios set both. */
  extraSyncMs = 0;
  cpuMs = 0;
  /** No sync completes while this holds. */
  isDiskStalled = (): boolean => false;
  readonly #env: Env;
  readonly #machine: Machine;
  readonly #files: ProcessFiles;
  readonly #chance: Prng;
  readonly #leaps: Prng;
  readonly #heat: Prng;
  /** Many rows must be fetched from the disk before they are looked up. */
  readonly #isBeyondMemory: boolean;
  readonly #rpc: SimRpc;
  readonly #lease: LeaseGate;
  readonly #leases: { readonly leaseMs: number; readonly formerLeaseMs: number };
  #inbox: ShardInbox | undefined;
  #services: RunningServices | undefined;
  #control: NodeDriver | undefined;
  #incarnation = 0;
  #dead = false;
  /** Consecutive responses to config syncs that listed every server. */
  #completeSyncs = 0;
  #flushPlanned = false;
  #more: ServerExtension | undefined;
  #failsEngine: () => boolean = () => false;
  #ioErrors: IoErrors | undefined;
  #isClosing = false;
  /** Loads whose parts are on their way here. */
  readonly #bringing = new Set<number>();
  #dirs: DataDirs | undefined;
  /** What its databases keep in memory: all of a thread know of each other. */
  readonly #memories: WriteBehindEngine["kept"][] = [];

  constructor(env: Env, machine: Machine, disk: WholeDisk) {
    this.#env = env;
    this.#machine = machine;
    this.disk = disk;
    this.id = machine.id;
    this.#files = new ProcessFiles(disk.files);
    this.#chance = env.chance.stream(`disk speed ${machine.id}`);
    this.#leaps = env.chance.stream(`leaps ${machine.id}`);
    this.#heat = env.chance.stream(`heat ${machine.id}`);
    this.#isBeyondMemory = this.#heat.chance(0.3);
    this.#rpc = new SimRpc(this, this.id, env.network, env.scheduler);
    this.#lease = new CountedLease(this, env);
    const { meta: { shortLeases }, server: { leaseMs } } = env.swarm;
    const isShort = shortLeases !== undefined && env.chance.stream(`lease ${this.id}`).chance(0.8);
    this.#leases = { leaseMs: isShort ? shortLeases.leaseMs : leaseMs, formerLeaseMs: leaseMs };
    disk.files.delay = () => this.#sync();
    disk.files.fault = () => {};
    this.#files.onDiscard = (path) => {
      const isPrivateSegment = /\/log\.\d{10,}$/.test(path) && !path.includes("/shared.");
      if (isPrivateSegment) env.coverage.hit("log.collected");
      // Worlds in which everything runs at once have the same logs, and no time to read them.
      if (this.isDamaged || env.extend !== undefined) return;
      env.fatal ??= removalProblem(disk.files, path, (id) => this.#inbox?.drivers.get(id)?.store);
    };
    this.#boot().catch((error) => {
      if (this.#dead) return;
      // A start that its disk does not allow ends; the process stays away until an operator starts it again.
      const isOfDisk = error instanceof FilesError || error instanceof EngineError;
      if (this.disk.poisoned && isOfDisk) env.coverage.hit("server.startFailed");
      else env.fatal ??= error;
    });
  }

  get incarnation(): number {
    return this.#incarnation;
  }
  get isDamaged(): boolean {
    return this.disk.poisoned || this.disk.rotten !== undefined;
  }
  get rotten() {
    // A disk that was replaced by an older copy remains one when it also fails.
    return this.disk.poisoned && this.disk.rotten !== "older" ? undefined : this.disk.rotten;
  }
  get isDead(): boolean {
    return this.#dead;
  }
  get holdsLease(): boolean {
    return this.#lease.held;
  }

  get isInOutage(): boolean {
    return this.#lease.isInOutage;
  }
  get knowsAllServers(): boolean {
    return this.#completeSyncs >= 2;
  }

  now(): Now {
    return this.#machine.clock.now();
  }

  replica(partition: PartitionId): WholeReplica | undefined {
    return this.#inbox?.drivers.get(partition)?.core as WholeReplica | undefined;
  }

  servesInOutage(partition: PartitionId): boolean {
    const core = this.replica(partition);
    return core?.readable === true && !this.holdsLease && this.#lease.covers(core, this.now());
  }

  hasForeignRows(partition: PartitionId): boolean {
    return this.#inbox?.drivers.get(partition)?.guard.hasForeignRows ?? false;
  }

  deliver(partition: PartitionId, event: ReplicaEvent): void {
    this.#inbox?.drivers.get(partition)?.deliver(event);
  }

  /** Runs a remote command of a service. */
  command(name: string, ...words: string[]): string {
    return this.#services!.commands[name]!.run(words) as string;
  }

  /** A part from outside is copied to this server. */
  bringPart(partition: PartitionId, load: number): void {
    const driver = this.#inbox?.drivers.get(partition);
    if (driver === undefined || this.#bringing.has(load)) return;
    this.#bringing.add(load);
    const { store } = driver;
    const run = { tables: [], rows: 0, firstSequence: 0, lastSequence: 0 };
    const bring = async () => {
      await makeDirDurable(this.#files, unfinishedPart(store.path, load));
      await keepPart(this.#files, store.path, { load, run });
      if (this.#inbox?.drivers.get(partition) === driver) {
        driver.deliver({ kind: "partReady", load });
      }
    };
    // Its disk is full, or the replica has left: it is tried again.
    bring().catch(() => {}).finally(() => this.#bringing.delete(load));
  }

  die(): void {
    this.#dead = true;
    for (const memory of this.#memories) memory.forget();
    this.#files.die();
    this.#rpc.close();
    this.#env.scheduler.cancelOwner(this);
    this.#env.network.detach(this.id);
  }

  stop(handOverMs: number, onEnd: () => void): boolean {
    const [control, inbox, dirs] = [this.#control, this.#inbox, this.#dirs];
    if (control === undefined || inbox === undefined || control.leaving) return false;
    const leads = () => [...inbox.drivers.values()].some(({ core }) => core.status === "primary");
    const led = leads();
    const close = async () => {
      if (this.#isClosing) return;
      this.#isClosing = true;
      if (led) this.#env.coverage.hit(leads() ? "stop.leading" : "stop.handedOver");
      control.stop();
      await this.#services!.close();
      await inbox.close();
      await dirs!.close(true);
      this.#env.coverage.hit("stop.ended");
      onEnd();
    };
    const end = () => {
      close().catch((error) => {
        // The operator restarts a server with a failed disk. Any other exits, as a real one does after a failed shutdown.
        if (this.#dead || this.disk.poisoned) return;
        if (this.#ioErrors === undefined && !this.isDamaged) this.#env.fatal ??= error;
        else onEnd();
      });
    };
    this.#env.scheduler.after(handOverMs, "hand-over is over", this, end);
    control.startLeaving(end);
    return true;
  }

  failDisk(fault: DiskFault, may: () => boolean): void {
    this.disk.poisoned = true;
    this.#env.coverage.hit(`fault.disk.${fault}`);
    const { files } = this.disk;
    if (fault === "noSpace") files.bytesFree = this.#chance.below(2000);
    else if (fault === "engine") this.#failsEngine = may;
    else {
      files.fault = (operation, path) => {
        if (operation !== "sync" || !path.includes("/shared.") || !may()) return;
        files.fault = () => {};
        throw new FilesError("io", `Cannot sync "${path}": injected`);
      };
    }
  }

  failIo(errors: IoErrors): void {
    // A start or a shutdown that fails would need a supervisor.
    if (this.#inbox === undefined || this.#control!.leaving || this.disk.poisoned) return;
    this.#ioErrors = errors;
    this.disk.files.fault = (operation, path) => {
      const isAffected = operation.startsWith("sync") ||
        (operation === "write" && !errors.onlySyncs);
      if (isAffected && this.#hasIoError(path)) {
        throw new FilesError("io", `Cannot ${operation} "${path}": ${TRANSIENT}`);
      }
    };
  }

  #hasIoError(path: string): boolean {
    const errors = this.#ioErrors;
    return errors !== undefined && this.#env.scheduler.now < errors.untilMs &&
      path.includes(errors.below);
  }

  holdFlush(partition: PartitionId, onHeld: (release: () => void) => void): void {
    this.#held = { dir: `/${formatPartition(partition)}/`, onHeld };
  }
  #held: { readonly dir: string; onHeld(release: () => void): void } | undefined;

  freeDisk(): boolean {
    if (this.disk.files.bytesFree === Infinity) return false;
    this.#env.coverage.hit("fault.disk.roomAgain");
    this.disk.files.bytesFree = Infinity;
    return true;
  }

  // ---- disk -------------------------------------------------------------------------------------------

  get #syncMaxMs(): number {
    return this.#env.healed ? 20 : this.#env.swarm.disk.syncMaxMs;
  }

  #sync(): Promise<void> {
    if (this.isDiskStalled()) return this.#pause("sync", 200).then(() => this.#sync());
    const ms = heavyTail(this.#chance, this.#env.swarm.disk.syncTypicalMs, this.#syncMaxMs);
    return this.#pause("sync", ms + this.extraSyncMs);
  }

  /** Waits as part of this process: a dead one waits for ever, a stopped one until it goes on. */
  #wait(label: string, typicalMs: number, maxMs: number): Promise<void> {
    const delay = heavyTail(this.#chance, typicalMs, maxMs);
    return this.#pause(label, delay);
  }

  #pause(label: string, ms: number): Promise<void> {
    return new Promise((resolve) => this.#env.scheduler.after(ms, label, this, () => resolve()));
  }

  #openEngine(dir: string): Promise<HashedEngine> {
    const { disk } = this.#env.swarm;
    const files = this.disk.engine(dir);
    const engine = new WholeEngine(files, {
      wait: async (what) => {
        const held = this.#held;
        if (what === "flush" && held !== undefined && dir.includes(held.dir)) {
          this.#held = undefined;
          // A process that has crashed meanwhile must not resume, and write to its successor's files.
          await new Promise<void>((release) => held.onHeld(() => this.#dead || release()));
        }
        const typical = what === "flush" ? disk.checkpointTypicalMs : disk.applyTypicalMs;
        const max = what === "flush" ? 5000 : 500;
        await this.#wait(what, typical, this.#env.healed ? 20 : max);
      },
      isCold: () => this.#isBeyondMemory && this.#heat.chance(0.5),
      switchesSegment: () => this.#chance.chance(disk.segmentSwitch),
      paddingBytes: () => this.#machine.sizes?.replicaBytes ?? this.#env.swarm.snapshotPadding ?? 0,
      fails: () => {
        if (this.#hasIoError(dir)) throw new EngineError("io", TRANSIENT);
        const fails = this.#failsEngine();
        if (fails) this.#failsEngine = () => false;
        return fails;
      },
    });
    const behind = new WriteBehindEngine(engine, {
      batchBytes: disk.writeBehindBytes,
      batchMs: disk.writeBehindMs,
      waitingBytesMax: 2 * disk.writeBehindBytes,
      now: () => this.#env.scheduler.now,
      later: (run, ms) => {
        const planned = this.#env.scheduler.after(ms, "write behind", this, run);
        return () => this.#env.scheduler.cancel(planned);
      },
    });
    this.#memories.push(behind.kept);
    const checkpoint = (to: string) => this.#checkpoint(dir, to);
    const format = {
      ...this.#snapshots(),
      makeShallow: () => Promise.resolve(),
      prepareJoin: (old) => old.flush(),
      join: (old, part, to) => this.#join(old ? dir : "", part.dir, to),
    };
    return Promise.resolve(
      Object.assign(new HashedEngine(behind, files.content), { checkpoint, format }),
    );
  }

  async #checkpoint(from: string, to: string) {
    await this.#wait("copy", this.#env.swarm.disk.syncTypicalMs, this.#syncMaxMs);
    return {
      // The directory of a snapshot is never opened as a database.
      seal: () => to.includes("/copy.") || this.disk.copyEngine(from, to),
      files: () => this.#snapshots().files(from, to),
    };
  }

  /** Tables from outside come over those of a database. */
  async #join(from: string, part: string, to: string): Promise<void> {
    const { healed, swarm, watch } = this.#env;
    await this.#wait("join", 5 * swarm.disk.checkpointTypicalMs, healed ? 20 : 3000);
    const load = Number(part.slice(part.lastIndexOf(".") + 1));
    const partition = parsePartition(part.split("/").at(-2)!)!;
    this.disk.joinEngine(from, load, to, watch.rowsOfLoad?.(partition, load));
  }

  // ---- start ------------------------------------------------------------------------------------------

  async #boot(): Promise<void> {
    const { swarm, watch } = this.#env;
    for (const [partition, { damaged }] of this.disk.leaving) {
      if (this.disk.hasLeft(partition)) watch.forgotten(this.id, partition, damaged);
    }
    this.disk.leaving.clear();
    // A second is a hundredth of one, as everything else here takes less time: two starts, with another copy of the disk
    // in between, do not fall into one.
    const seconds = WALL_START / 1000 + Math.floor((this.now().wall - WALL_START) / 10);
    const dirs = DIRS.slice(0, swarm.snapshotPadding ? 2 : 1);
    const leap = 1 + this.#leaps.below(1000);
    const opening = { logDir: "", nowSeconds: Math.max(1, seconds), leap };
    const dataDirs = this.#dirs = await DataDirs.open(this.#files, dirs, opening);
    const storage = dataDirs.plan;
    this.#incarnation = storage.incarnation;
    const { sharedSegmentBytes, privateSegmentBytes } = swarm.disk;
    // Every other start streams the log, as a server does that is short of memory.
    const keptBytesMax = this.#incarnation % 2 === 0 ? 200 : Infinity;
    const stores = new StoredReplicas({
      files: this.#files,
      disks: new ReplicaPlaces({ files: this.#files, dirs, reserveBytes: 0, space: () => ROOM }),
      sharedLog: sharedLogDir(storage.logDir, 0),
      generations: new GenerationSource(this.#incarnation),
      boot: storage.boot,
      wasUnsynced: !swarm.disk.fsync && !storage.wasClean,
      openEngine: (dir) => this.#openEngine(dir),
      privateSegmentBytes,
      privateReserveBytes: swarm.disk.privateReserveBytes,
      streamedReplay: { ...swarm.replica, keptBytesMax },
    }, () => this.now().wall);
    const watched = new WatchedStores(this.#env, this, stores);
    const shard = await recoverShard({
      files: this.#files,
      storage,
      shard: 0,
      shardCount: 1,
      incarnation: this.#incarnation,
      fsync: swarm.disk.fsync ? "group" : "none",
      sharedSegmentBytes,
      privateSegmentBytes,
      keptBytesMax,
      pause: (ms) => this.#pause("full disk", ms),
    });
    if (shard.damage.length > 0) this.#env.coverage.hit("recovery.damage");
    const opened: OpenedReplica[] = [];
    for (const { partition, dataDir, reason } of shard.condemned) {
      await this.#condemned(watched, partition, reason, dataDir);
    }
    await dataDirs.recovered();
    for (const { dir, privateLog, recovery } of shard.replicas) {
      const { partition } = dir.manifest;
      try {
        const replica = await stores.open(dir, privateLog, recovery);
        watched.found(partition, replica.recovered, undefined);
        opened.push(replica);
      } catch (error) {
        if (!(error instanceof CondemnedError)) throw error;
        await this.#condemned(watched, partition, error.message);
      }
    }
    if (this.#dead) return;
    this.#assemble(watched, new WatchedLog(this.#env, this, shard.sharedLog), opened);
    for (const log of shard.kept) this.#inbox!.replicas.givenUp.found(log);
  }

  /** Every fifth start copies rows, as servers of earlier builds do. */
  get copiesRows(): boolean {
    return this.#incarnation % 5 === 0 && !this.#env.swarm.snapshotPadding;
  }

  #snapshots(): ReturnType<typeof wholeSnapshots> {
    const { swarm, coverage } = this.#env;
    const wait = () => this.#wait("copy", swarm.disk.syncTypicalMs, this.#syncMaxMs);
    return wholeSnapshots(
      this.disk,
      this.#files,
      wait,
      (name) => coverage.hit(name),
      swarm.snapshotPadding,
    );
  }

  async #condemned(
    stores: WatchedStores,
    partition: PartitionId,
    reason: string,
    dataDir?: string,
  ): Promise<void> {
    this.#env.coverage.hit("server.condemned");
    stores.found(partition, NOTHING, reason);
    await stores.moveAside(partition, "err", dataDir);
  }

  #watched(translator: WriteTranslator, clock: Clock): WriteTranslator {
    return new WatchedTranslator(translator, (timestampUs, write) => {
      this.#env.wrongClocks?.check(this.id, write.op, clock.now(), timestampUs);
      this.#env.watch.translated(timestampUs, write);
    });
  }

  #assemble(stores: WatchedStores, sharedLog: WatchedLog, opened: OpenedReplica[]): void {
    const [env, node] = [this.#env, this.id];
    const server = rpcServerOf(this.#rpc, () => this.#planFlush(server), (rpc, request, answer) => {
      this.#answered(rpc, request, answer);
    });
    const client = rpcClientOf(this.#rpc, (rpc, response) => this.#heard(rpc, response));
    const logger = loggerOf((level, message, details) => this.#logged(level, message, details));
    const incarnation = this.#incarnation;
    schedulerOf(this).nextIteration = (task) => env.scheduler.after(1, "iteration", this, task);
    const time = new ClusterTime({ onEvent: (event) => env.coverage.hit(`time.${event}`) });
    const clock = time.over(this);
    const common = { node, incarnation, client, clock, logger, lease: this.#lease };
    const inbox: ShardInbox = new ShardInbox({
      ...common,
      ...{ shard: 0, shardCount: 1 },
      settings: env.swarm.replica,
      leaseTerms: { ...this.#leases, safetyMs: env.swarm.server.leaseSafetyMs },
      stores,
      sharedLog,
      server,
      room: this.#makeRoom(),
      report: (report) => {
        if (report.kind === "proposal") env.watch.configSeen(report.proposal.config);
        control.onReport(report);
      },
      hooks: {
        random: () => this.#chance.uint32(),
        pause: (ms) => this.#pause("pause", ms),
        machine: (how, now, replica) =>
          new WholeReplica(env, this, new ReplicaCore(how, now), replica),
        translator: (translator) => this.#watched(translator, clock),
      },
    });
    const control: NodeDriver = new NodeDriver({
      ...common,
      ...{ clock: this, time },
      metas: env.metas,
      settings: { ...env.swarm.server, ...this.#leases },
      shardPorts: [Number(node.slice(node.lastIndexOf(":") + 1))],
      redisPorts: [],
      httpPort: 0,
      labels: new Map(),
      identity: this.#dirs!,
      disks: (reports) => this.#describeDisks(reports),
      probes: this.#makeProbes(client),
      onOutlived: (incarnation) => this.#outlived(incarnation),
      command: (_shard, command) => {
        if (command.kind === "clusters") this.#more?.learn(command.clusters);
        const isContact = command.kind === "contact";
        if (isContact) env.coverage.hit(command.connected ? "lease.gained" : "lease.lost");
        else env.coverage.hit(`server.${command.kind}`);
        inbox.command(command);
        services.command(command);
      },
    });
    const pause = (ms: number) => this.#pause("pause", ms);
    registerStructures(server, inbox);
    const services = this.#startServices(inbox, { ...common, server, pause });
    [this.#inbox, this.#control, this.#services] = [inbox, control, services];
    const parts = { ...common, inbox, server, pause, process: this, files: this.#files };
    this.#more = env.extend?.(parts);
    this.disk.wasRead();
    for (const replica of opened) inbox.adopt(replica);
    env.network.attach(node, this.#rpc);
    this.#tick();
    this.#syncLogs(inbox);
  }

  #describeDisks(reports: readonly ReplicaReport[] | undefined): DiskInfo[] {
    if (this.#machine.sizes === undefined) return [];
    const dirs = { good: [{ tag: "d1", path: DATA_DIR }], bad: [], aside: () => [] };
    return describeDisks({ ...dirs, reserveBytes: 0, space: () => this.#machine.space }, reports);
  }

  /** Only worlds with exclusions watch the free space. In the others, writes run into a full disk. */
  #makeRoom(): DiskRoom | undefined {
    if (this.#env.swarm.meta.degradedServers === "off") return undefined;
    return new DiskRoom({
      dataDirs: [{ tag: "d1", path: DATA_DIR }],
      logDir: DATA_DIR,
      stopBytes: 1e9,
      clock: this,
      device: () => 1,
      space: () => this.#machine.isDiskFull ? { ...ROOM, freeBytes: 0 } : ROOM,
    });
  }

  #makeProbes(client: RpcClient): HealthProbes {
    const { scheduler, swarm } = this.#env;
    return new HealthProbes({
      client,
      clock: this,
      after: (ms, run) => {
        const planned = scheduler.after(ms, "probe", this, run);
        return () => scheduler.cancel(planned);
      },
      syncDisk: swarm.disk.fsync ? () => this.#sync() : undefined,
      cpuMs: () => this.cpuMs,
      minMembers: () => swarm.replica.minReplicaCount,
    });
  }

  /** Those of roles/replica/services.ts that every run has. */
  #startServices(inbox: ShardInbox, around: object): RunningServices {
    const { drivers, admission, tables, replicas } = inbox;
    const { extend, swarm: { disk, follows, snapshotPadding }, chance } = this.#env;
    const draw = chance.stream(`space ${this.id} ${this.#incarnation}`);
    const settings = {
      ...SETTINGS,
      ...snapshotPadding ? { replication: this.#env.swarm.replica } : {},
      logs: { ...SETTINGS.logs, privateLogSegmentBytes: disk.privateSegmentBytes },
      retention: {
        retentionBytes: draw.pick([0, 160_000, 1e10]),
        retentionMs: draw.pick([3000, 1e9]),
      },
      splits: { splitRemoveRowsPerSecond: 1000 },
    };
    const requestConfigSync = () => inbox.requestConfigSync();
    const own = { settings, shardCount: 1, drivers, admission, tables, requestConfigSync };
    const retention: Retention = {
      heldBack: (replica) => this.#more?.heldBack(replica),
      onHeldBack: (replica, rows) => this.#more?.onHeldBack(replica, rows),
    };
    // With little or no memory for its queue, the sweeper has to find expired rows by range scans.
    const startSweeper = (host: ShardHost) =>
      new Sweeper(
        { ...walkIn(host, extend === undefined ? 0 : 1000), retention },
        draw.pick([0, 500, 1e6]),
      );
    const all = [
      (host: ShardHost) => answerProbes({ ...host, storage: { incarnation: this.#incarnation } }),
      startSweeper,
      startCompactions,
      startForeignRows,
      startFeeds,
      startCuts,
      startSnapshots,
      startOutageRoutes,
      startDiskMoves,
    ];
    if (extend !== undefined || follows || snapshotPadding) all.push(startLogRetention);
    return new RunningServices(all, { ...around, ...own, replicas, shard: 0 } as ShardHost);
  }

  #outlived(incarnation: number): void {
    this.#env.coverage.hit("server.outlived");
    const end = () => {
      if (!this.#dead) this.#machine.endsItself();
    };
    // Without room for the record the next start hears of it again.
    this.#dirs!.outlived(incarnation).then(end, end);
  }

  // ---- running ----------------------------------------------------------------------------------------

  #tick(): void {
    this.#env.scheduler.after(this.#env.swarm.tickMs, "tick", this, () => {
      if (this.#isClosing) return;
      this.#tick();
      this.#control!.tick();
      this.#inbox!.tick();
      for (const tick of this.#services!.ticks) tick();
      this.#more?.tick();
    });
  }

  #syncLogs(inbox: ShardInbox): void {
    this.#env.scheduler.after(this.#env.swarm.disk.privateSyncMs, "private sync", this, () => {
      if (this.#isClosing) return;
      const again = () => this.#syncLogs(inbox);
      inbox.syncLogs().then(again, (error) => {
        const isInjected = this.isDamaged || String(error).includes(TRANSIENT);
        if (!this.#dead && !isInjected) this.#env.fatal ??= error;
        if (!this.#dead) again();
      });
    });
  }

  /** The end of a batch of input comes some time later. */
  #planFlush(server: { onBatchEnd: () => void }): void {
    if (this.#flushPlanned) return;
    this.#flushPlanned = true;
    const delay = this.#chance.chance(0.5) ? 0 : between(this.#chance, 0, 1);
    this.#env.scheduler.after(delay, "flush", this, () => {
      this.#flushPlanned = false;
      server.onBatchEnd();
    });
  }

  /** A response to a call of this server. */
  #heard(rpc: AnyRpc, response: unknown): void {
    configsHeard(this.#env, rpc, response);
    if (rpc.code !== ConfigSync.code) return;
    const { voters } = response as ResponseOf<typeof ConfigSync>;
    const isComplete = voters?.length === this.#env.watch.machines.size;
    this.#completeSyncs = isComplete ? this.#completeSyncs + 1 : 0;
  }

  /** What a client is told about rows. */
  #answered(rpc: AnyRpc, request: unknown, response: unknown): void {
    if (rpc.code === Get.code) {
      const { partition, key } = request as RequestOf<typeof Get>;
      return this.#served(partition, key, (response as ResponseOf<typeof Get>).value);
    }
    if (rpc.code !== MultiGet.code) return;
    const { partition, hashKey, sortKeys } = request as RequestOf<typeof MultiGet>;
    const { rows } = response as ResponseOf<typeof MultiGet>;
    const values = new Map(rows.toArray().map(({ key, value }) => [keyText(key), value]));
    for (const key of sortKeys) {
      this.#served(partition, encodeKey(hashKey, key), values.get(keyText(key)));
    }
  }

  #served(partition: PartitionId, key: Uint8Array, value: Uint8Array | undefined): void {
    // A child that is not born yet is served by its parent.
    const replica = this.replica(partition) ?? this.#parentOf(partition);
    if (!this.holdsLease) this.#env.coverage.hit("outage.read");
    this.#env.watch.readServed(replica!, keyText(key), value);
  }

  #parentOf(child: PartitionId): WholeReplica | undefined {
    // Where everything runs at once, tables have 1, 2, 4 or more partitions.
    const least = this.#env.swarm.partitions || 1;
    for (let half = least * 2 ** 6; half >= least; half /= 2) {
      const parent = indexOf(child) >= half ? this.replica(child - half) : undefined;
      if (parent !== undefined) return parent;
    }
    return undefined;
  }

  /** Errors that no injected fault explains end the run. */
  #logged(level: LogLevel, message: string, details: unknown): void {
    if (level !== "error" || this.#dead) return;
    this.#env.trace.add(this.#env.scheduler.now, this.id, message, details);
    if (this.#machine.isDiskFull && message.startsWith("Out of disk space")) return;
    // That of harmed rows is judged when the replica closes.
    const isExpected = EXPECTED.has(message) || JSON.stringify(details).includes(HARM.reason);
    if (EXPECTED.has(message)) this.#env.coverage.hit("server.missing");
    if (this.isDamaged || isExpected) return;
    if (this.#ioErrors !== undefined && /I\/O error/.test(message + JSON.stringify(details))) {
      return;
    }
    this.#env.fatal ??= new Violation("S14", `Without a fault: ${message}`, details);
  }
}

/** What is left of a replica that cannot be used. */
const NOTHING: RecoveredState = { ...NEW_REPLICA, existed: true };

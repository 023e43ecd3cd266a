// The control part of a replica server: runs NodeCore, talks to meta in its name and tells the shards what
// meta said. Invariant: the lease in shared memory moves only when the core says so, before anything that
// depends on it. Rules: docs/internals/meta.md, "Failure detector" and "Config sync".

import { withTimeout } from "../../../src/base/async.ts";
import type { Clock, Now } from "../../../src/base/clock.ts";
import type { ClusterTime } from "../../../src/base/cluster_time.ts";
import { Err, errorName, StoreError } from "../../../src/base/errors.ts";
import type { NodeId, PartitionId } from "../../../src/base/ids.ts";
import { isNoSpace } from "../../../src/base/files.ts";
import { reportFailure } from "../../../src/observe/background.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { longTurns } from "../../../src/observe/long_turns.ts";
import { HeartbeatTime } from "../../../src/replication/node/heartbeat_time.ts";
import { NodeCore } from "../../../src/replication/node/node.ts";
import type { NodeEffect, NodeEvent, NodeSettings } from "../../../src/replication/node/node_io.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import type { AccessBook } from "../../../src/rpc/identity/access_book.ts";
import type { ClockVerdict } from "../../../src/schema/messages/clock_records.ts";
import { counted } from "../../../src/base/format.ts";
import {
  OBSTACLE_MS,
  obstacleTexts,
  type WriteObstacle,
} from "../../../src/schema/messages/write_obstacles.ts";
import { Beacon, ConfigSync, UpdateConfig } from "../../../src/schema/messages/meta_rpc.ts";
import { OutagePoll, OutageVote } from "../../../src/schema/messages/outage_rpc.ts";
import { ReportStored } from "../../../src/schema/messages/operator_rpc.ts";
import { type AccessState, NO_USERS } from "../../../src/schema/access.ts";
import { SyncUsers } from "../../../src/schema/messages/access_rpc.ts";
import {
  type DiskInfo,
  NO_MARK,
  type ReplicaReport,
  type StoreMark,
  type TableInfo,
} from "../../../src/schema/types.ts";
import { OWN_VERSION, tooOld } from "../../../src/schema/cluster_version.ts";
import {
  type LeaseGate,
  newestTables,
  type ShardCommand,
  type ShardReport,
} from "../link/control_link.ts";
import type { HealthProbes } from "./health_probes.ts";
import { totalSpace } from "./disk_report.ts";
import { schedulerOf } from "../../../src/runtime/scheduler.ts";

/** Identity of the store of meta that this server's data belongs to. */
export interface StoreIdentity {
  /** "" = of none yet. */
  readonly store: string;
  /** Keeps another one; durable when it returns, or when it resolves. */
  adoptStore(store: string): Promise<void> | void;
  /** The newest state of that store that this server has heard of. */
  mark: StoreMark;
  /** Makes the mark durable. */
  keepMark(): Promise<void> | void;
}

class MemoryIdentity implements StoreIdentity {
  store = "";
  mark = NO_MARK;

  adoptStore(store: string): void {
    this.store = store;
  }

  keepMark(): void {}
}

/** What the control part is made from. */
export interface NodeDriverOptions {
  readonly node: NodeId;
  readonly incarnation: number;
  readonly metas: readonly string[];
  readonly settings: NodeSettings;
  readonly client: RpcClient;
  /** The machine's own clocks. */
  readonly clock: Clock;
  /** Is kept in step with the meta leader. @default This server takes no part in the cluster time */
  readonly time?: ClusterTime;
  readonly logger: Logger;
  readonly lease: LeaseGate;
  /** Ports of the shards' listeners, in the order of the shards. */
  readonly shardPorts: readonly number[];
  /** Ports for cluster clients of Redis, in the same order. @default none */
  readonly redisPorts?: readonly number[];
  /** Number of replicas that the memory limit allows for. @default 0: not reported */
  readonly replicaCapacity?: number;
  /** The server runs on the published LevelDB addon. @default false */
  readonly isEngineUnbuilt?: boolean;
  /** Describes a separate directory of the shared logs. @default there is none */
  readonly logDisk?: () => DiskInfo | undefined;
  readonly httpPort: number;
  readonly labels: ReadonlyMap<string, string>;
  /** The store of meta whose tables are stored here. @default none, kept in memory */
  readonly identity?: StoreIdentity;
  /** Looks at the data directories, given what is stored; without that, only at their state. @default nothing is known */
  readonly disks?: (reports?: readonly ReplicaReport[]) => DiskInfo[];
  /** Measures this server for the heartbeats. @default nothing is reported */
  readonly probes?: HealthProbes;
  /** Whether the shards ask who their callers are. @default false */
  readonly asksForUsers?: boolean;
  /** Is told the users as well, for HTTP. */
  readonly book?: AccessBook;
  /** Others have heard of a start of this server with this number, which is larger: this one ends. */
  readonly onOutlived: (incarnation: number) => void;
  /** Sends a command to a shard. */
  readonly command: (shard: number, command: ShardCommand) => void;
}

const CLOCK_DISPUTE =
  "The clocks of the servers disagree without a majority, so nothing is served: " +
  'run "nodes" to list them, then correct the wrong clock or start more replica servers';

/** What the log and the health endpoints say during a meta outage. */
const OUTAGE_WARNING =
  "No meta server leads; serving continues, but failed servers cannot be replaced";

/** A config change is asked again by its replica after a second; a late answer is matched by its attempt. */
const UPDATE_CONFIG_TIMEOUT_MS = 3000;

/** The mark of meta's store is written once in so many beacon intervals, if it has changed. */
const BEACONS_PER_MARK = 3;

/** A large server takes a while to send all it has. */
const REPORT_TIMEOUT_MS = 10_000;

/** What waits for the reports of the shards. */
interface Collection {
  missing: number;
  readonly replicas: ReplicaReport[];
  readonly tables: TableInfo[];
  /** False if a shard cannot hold replicas any more. */
  usable: boolean;
  readonly done: (collection: Collection) => void;
}

/** See the file comment. */
export class NodeDriver {
  readonly #options: NodeDriverOptions;
  readonly #core: NodeCore;
  readonly #identity: StoreIdentity;
  #announcedStore = "";
  readonly #time: HeartbeatTime | undefined;
  readonly #queue: NodeEvent[] = [];
  readonly #effects: NodeEffect[] = [];
  /** So many of the effects are performed. */
  #performed = 0;
  #stepping = false;
  #stopped = false;
  /** By the number of the request; a newer one for the same end replaces an older one. */
  readonly #collections = new Map<number, Collection>();
  #sync = 0;
  /** The config sync that waits for the cluster time. */
  #syncAfterTime: { readonly to: string; readonly attempt: number } | undefined;
  #stock = 0;
  #requests = 0;
  /** What the shards know of users. */
  #access: Pick<AccessState, "version" | "digest"> = NO_USERS;
  /** The numbers of the latest request for the users, and of the latest one whose response was applied. */
  #usersAsked = 0;
  #usersApplied = 0;
  /** Settled with the error code of the next config sync that is sent. */
  #nextSync: PromiseWithResolvers<number> | undefined;
  /** Revision of the mark that is durable, and when it was written, monotonic ms. */
  #markKept: number;
  #markKeptAt = -Infinity;
  /** False since a shard said that its log has failed. */
  #usable = true;
  /** By shard. */
  readonly #obstacles: WriteObstacle[][] = [];
  readonly #fullPaths: (readonly string[])[] = [];
  /** The last heartbeat at which the server had a lease, or else the first one; monotonic ms. */
  #leasedAt: number | undefined;
  #onLeft: (handedOver: boolean) => void = () => {};

  constructor(options: NodeDriverOptions) {
    this.#options = options;
    this.#identity = options.identity ?? new MemoryIdentity();
    this.#time = options.time && new HeartbeatTime(options.time);
    this.#markKept = this.#identity.mark.revision;
    const { node, metas, settings } = options;
    this.#core = new NodeCore({ self: node, incarnation: options.incarnation, metas, settings });
  }

  /** Contact with meta, for health pages and logs. */
  get state(): NodeCore["state"] {
    return this.#core.state;
  }

  /** Whether the server serves under an outage lease. */
  get isInOutage(): boolean {
    return this.#core.isInOutage;
  }

  /** Where meta's leader is believed to be. */
  get leader(): string {
    return this.#core.leader;
  }

  /** Why this server does not do its work; "" if it does. */
  get trouble(): string {
    const { lease, disks } = this.#options;
    if (this.leaving) return "The server is shutting down";
    if (this.#time?.isDisputed) return CLOCK_DISPUTE;
    if (!this.#usable) {
      return "A shared log failed: check its disk. The server resumes when the disk works";
    }
    const dirs = disks?.() ?? [];
    if (dirs.length > 0 && dirs.every(({ state }) => state === "bad")) {
      const reasons = dirs.map(({ tag, reason }) => `${tag}: ${reason}`);
      return `No data directory can be used: ${reasons.join("; ")}`;
    }
    if (this.isInOutage && lease.isInOutage) return "";
    if (this.state !== "connected") return `Meta server connection: ${this.state}`;
    return lease.held ? "" : "The lease has expired";
  }

  /** What health checks add although the server is ready; "" if there is nothing. */
  get warning(): string {
    if (this.#time?.isDisputed) return CLOCK_DISPUTE;
    const obstacles = this.#obstacles.flat();
    if (obstacles.length === 0) return this.isInOutage ? OUTAGE_WARNING : "";
    const count = obstacles.reduce((sum, { partitions }) => sum + partitions.length, 0);
    const texts = obstacleTexts(obstacles);
    if (this.isInOutage) texts.push("No meta server leads, so nothing fails over: start one");
    return `This server cannot write to ${counted(count, "partition")}: ${texts.join(". ")}`;
  }

  #obstaclesAt(now: number): WriteObstacle[] {
    const hasLease = (this.state === "connected" || this.isInOutage) && !this.#time?.isDisputed;
    if (hasLease || this.#leasedAt === undefined) {
      this.#leasedAt = now;
    }
    if (now - this.#leasedAt <= OBSTACLE_MS) return this.#obstacles.flat();
    return [{ cause: "noLease", node: this.#options.node, partitions: [] }];
  }

  /** Time passes; at least every `lookaheadMs`. */
  tick(): void {
    this.#options.time?.observe(this.#options.clock.now());
    this.#deliver({ kind: "tick" });
  }

  /**
   * Others take over what this server leads; resolves when meta has nothing left to give away or is away, or after `ms`.
   *
   * @returns Whether it was done in time.
   */
  async leave(ms: number): Promise<boolean> {
    return await withTimeout(new Promise<boolean>((left) => this.startLeaving(left)), ms) ?? false;
  }

  /** The same without a limit of time. @param onLeft Meta has nothing left to give away, or (false) is away. */
  startLeaving(onLeft: (handedOver: boolean) => void): void {
    this.#onLeft = onLeft;
    if (this.#stopped) return onLeft(false);
    this.#deliver({ kind: "leave" });
  }

  /** Whether this server is about to end. */
  get leaving(): boolean {
    return this.#core.leaving;
  }

  /** No beacon is sent any more; the lease runs out by itself. */
  stop(): void {
    this.#stopped = true;
    this.#options.probes?.stop();
  }

  /**
   * Resolves when every shard enforces the users that the meta leader has now, and with `withTables` also its table permissions.
   *
   * @throws {StoreError} TRY_AGAIN if the leader does not provide them.
   */
  async syncAccess(withTables: boolean): Promise<void> {
    let error: number = this.state === "disconnected" ? Err.CONNECT_FAILED : Err.OK;
    if (error === Err.OK && withTables) {
      const { promise } = this.#nextSync ??= Promise.withResolvers<number>();
      this.#deliver({ kind: "requestConfigSync" });
      error = await promise;
    }
    // Without a digest, because a response that is still in transit may replace the users that it describes.
    if (error === Err.OK) {
      error = await new Promise((done) => this.#syncUsers(this.leader, NO_USERS, done));
    }
    if (error !== Err.OK) {
      throw new StoreError(Err.TRY_AGAIN, `Cannot sync with the meta leader: ${errorName(error)}`);
    }
    // Shards process their commands in order.
    await new Promise((done) => this.#collect(done));
  }

  /** Takes a message of a shard. */
  onReport(report: ShardReport): void {
    switch (report.kind) {
      case "updateConfig":
        return this.#updateConfig(report);
      case "requestConfigSync":
        return this.#deliver({ kind: "requestConfigSync" });
      case "proposal":
        return this.#deliver({ kind: "proposal", proposal: report.proposal });
      case "outagePoll":
        return this.#deliver(report);
      case "outageVote":
        // Before the vote can let this server serve again.
        this.#options.time?.catchUp(this.#options.clock.now(), report.vote.time ?? 0);
        return this.#deliver(report);
      case "reports":
        return this.#onReports(report);
      case "birth":
        return this.#toShard(report.partition, report);
      case "outlived":
        return this.#outlived(report.incarnation);
      case "diskSpace":
        this.#setFullPaths(report.shard, report.fullPaths);
        return this.#options.probes?.setSpace(report.shard, report.space);
      case "largeTransfer":
        return this.#options.probes?.excuseLinks();
      case "obstacles":
        this.#obstacles[report.shard] = report.obstacles;
        return;
      case "diskSuspect":
        // For the watch over the disks; meta hears of them with the next config sync.
        return;
    }
  }

  #deliver(event: NodeEvent): void {
    if (this.#stopped) return;
    this.#queue.push(event);
    if (!this.#stepping) this.#work();
  }

  /**
   * Does what events ask for, in order. A config sync has an effect for each replica: with thousands of them others get
   * their turn in between, and what happens meanwhile waits. Not after a contact that was lost: a replica may have another
   * primary by now, and must hear of both at once.
   */
  #work(): void {
    const { clock } = this.#options;
    const since = clock.now().mono;
    const scheduler = schedulerOf(clock);
    scheduler.begin("maintenance");
    this.#stepping = true;
    let isOver = true;
    // It has paused already if there are effects of before.
    let mayPause = true;
    try {
      for (;;) {
        const effect = this.#effects[this.#performed++];
        if (effect === undefined) {
          const event = this.#queue.shift();
          this.#effects.length = this.#performed = 0;
          if (event === undefined || this.#stopped) break;
          this.#core.step(event, clock.now(), this.#effects);
          mayPause = this.#effects.every(({ kind }) => kind !== "contact");
          continue;
        }
        this.#perform(effect);
        const isLast = this.#performed === this.#effects.length && this.#queue.length === 0;
        if (!mayPause || isLast || scheduler.leftMs("maintenance") >= 0) continue;
        isOver = false;
        scheduler.defer("maintenance", () => this.#goOn());
        break;
      }
      longTurns.took("orders_of_meta", since, clock.now().mono);
    } finally {
      if (isOver) {
        this.#queue.length = this.#effects.length = this.#performed = 0;
        this.#stepping = false;
      }
    }
  }

  #goOn(): void {
    if (this.#stopped) this.#effects.length = 0;
    this.#work();
  }

  #perform(effect: NodeEffect): void {
    switch (effect.kind) {
      case "beacon":
        return this.#beacon(effect);
      case "greet":
        return this.#greet(effect);
      case "configSync":
        return this.#configSync(effect.to, effect.attempt);
      case "reportStored":
        return this.#reportStored(effect.to);
      case "lease":
        if (this.#time?.isDisputed) return this.#options.lease.set(0, 0);
        return this.#options.lease.set(effect.deadlineMono, effect.deadlineWall);
      case "outageLease":
        if (this.#time?.isDisputed) return this.#options.lease.setOutage(0, 0);
        return this.#options.lease.setOutage(effect.deadlineMono, effect.deadlineWall);
      case "outagePoll": {
        const { client, settings } = this.#options;
        return client.start(effect.to, OutagePoll, effect.poll, settings.leaseMs, () => {});
      }
      case "outageVote": {
        const time = this.#time?.timeForVote(this.#options.clock.now());
        return void this.#options.client.send(effect.to, OutageVote, { ...effect.vote, time });
      }
      case "outage":
        return this.#toAll({ ...effect, store: this.#identity.store });
      case "contact":
      case "nodes":
      case "tables":
        return this.#toAll(effect);
      case "config":
      case "missing":
        return this.#toShard(effect.config.partition, effect);
      case "proposal":
        return this.#toShard(effect.proposal.config.partition, effect);
      case "closeReplica":
      case "garbage":
      case "spareHalf":
        return this.#toShard(effect.partition, effect);
      case "outlived":
        return this.#outlived(effect.incarnation);
      case "left":
        return this.#onLeft(effect.handedOver);
      case "note":
        return this.#note(effect);
    }
  }

  /** The directories whose disks refuse writes. */
  get fullPaths(): string[] {
    return this.#fullPaths.flat();
  }

  #setFullPaths(shard: number, paths: readonly string[]): void {
    const hasChanged = paths.join() !== (this.#fullPaths[shard]?.join() ?? "");
    this.#fullPaths[shard] = paths;
    if (hasChanged) this.onReport({ kind: "requestConfigSync" });
  }

  #outlived(incarnation: number): void {
    if (this.#stopped) return;
    this.stop();
    this.#options.onOutlived(incarnation);
  }

  #toShard(partition: PartitionId, command: ShardCommand): void {
    this.#options.command(partition % this.#options.shardPorts.length, command);
  }

  #toAll(command: ShardCommand): void {
    for (let i = 0; i < this.#options.shardPorts.length; i++) this.#options.command(i, command);
  }

  #beaconOf({ sentAt, touch, outage }: Extract<NodeEffect, { kind: "beacon" | "greet" }>) {
    const { settings, node, incarnation, shardPorts, httpPort, labels } = this.#options;
    const { redisPorts = [], replicaCapacity = 0 } = this.#options;
    const identity = this.#identity;
    return {
      ...touch,
      node,
      incarnation,
      sentAt,
      shardPorts: [...shardPorts],
      httpPort,
      labels: new Map(labels),
      store: identity.store,
      leaseMs: Math.ceil(settings.leaseMs),
      mark: identity.mark,
      redisPorts: [...redisPorts],
      replicaCapacity,
      version: OWN_VERSION,
      health: this.#options.probes?.report(),
      clock: this.#time?.report(this.#options.clock.now()),
      outage,
      obstacles: this.#obstaclesAt(sentAt),
      isEngineUnbuilt: this.#options.isEngineUnbuilt || undefined,
    };
  }

  #greet(greeting: Extract<NodeEffect, { kind: "greet" }>): void {
    const { client, settings } = this.#options;
    const { to: by } = greeting;
    const request = this.#beaconOf(greeting);
    client.start(by, Beacon, request, settings.beaconTimeoutMs, (error, reply) => {
      if (error === Err.OK && reply !== undefined) this.#deliver({ kind: "greeted", by, reply });
    });
  }

  #beacon(beacon: Extract<NodeEffect, { kind: "beacon" }>): void {
    const { client, clock, settings } = this.#options;
    const { to, attempt } = beacon;
    const sent = clock.now();
    const identity = this.#identity;
    // A late response still extends the lease of a busy server, but is too imprecise to set its time.
    const isConnected = this.state === "connected";
    const timeoutMs = Math.max(settings.beaconTimeoutMs, isConnected ? settings.leaseMs : 0);
    client.start(to, Beacon, this.#beaconOf(beacon), timeoutMs, (error, reply) => {
      const isLate = isConnected && clock.now().mono - sent.mono > settings.beaconTimeoutMs;
      const deliver = () => {
        this.#announceStore();
        this.#deliver({ kind: "beaconReply", attempt, error, reply });
      };
      const isOurs = reply?.isLeader === true && reply.allowed;
      if (isOurs) this.#hearMark(reply.mark);
      if (isOurs) this.#options.probes?.follow(reply.probes);
      if (isOurs && !isLate) this.#hearTime(sent, reply.clock);
      const isNew = isOurs && reply.store !== "" && reply.store !== identity.store;
      if (!isNew) return deliver();
      // Before anything of that store's tables comes here: a store that is lost must find its data unmistakably.
      const adopted = identity.adoptStore(reply.store);
      if (adopted === undefined) return deliver();
      adopted.then(deliver, (cause) => {
        this.#options.logger.error("Cannot persist the metadata store's identity", {
          error: String(cause),
        });
      });
    });
  }

  #announceStore(): void {
    const { store } = this.#identity;
    if (store !== this.#announcedStore) this.#toAll({ kind: "store", store });
    this.#announcedStore = store;
  }

  #hearTime(sent: Now, verdict: ClockVerdict | undefined): void {
    this.#time?.hear(this.#options.clock.now(), sent, verdict);
    const sync = this.#syncAfterTime;
    this.#syncAfterTime = undefined;
    if (sync !== undefined && !this.#stopped) this.#configSync(sync.to, sync.attempt);
  }

  /** An old copy of the store will not know what this server has heard of. Told at once, and kept soon. */
  #hearMark(mark: StoreMark): void {
    const { clock, settings } = this.#options;
    if (mark.reign !== "") this.#identity.mark = mark;
    const { revision } = this.#identity.mark;
    const now = clock.now().mono;
    const pauseMs = settings.beaconIntervalMs * BEACONS_PER_MARK;
    if (revision === this.#markKept || now - this.#markKeptAt < pauseMs) return;
    this.#markKeptAt = now;
    // A disk without room is full for others as well, and they say so.
    Promise.resolve(this.#identity.keepMark()).then(
      () => void (this.#markKept = revision),
      (error) => reportFailure("persist_store_mark", error, [isNoSpace]),
    );
  }

  #collect(done: Collection["done"]): number {
    const request = ++this.#requests;
    const missing = this.#options.shardPorts.length;
    this.#collections.set(request, { missing, replicas: [], tables: [], usable: true, done });
    this.#toAll({ kind: "collect", request });
    return request;
  }

  #onReports(report: Extract<ShardReport, { kind: "reports" }>): void {
    const { request, replicas, tables, usable } = report;
    const collection = this.#collections.get(request);
    if (collection === undefined) return;
    if (!usable) collection.usable = false;
    for (const report of replicas) collection.replicas.push(report);
    collection.tables.push(...tables);
    if (--collection.missing > 0) return;
    this.#collections.delete(request);
    collection.done(collection);
  }

  #configSync(to: string, attempt: number): void {
    // Replicas start to act with the response, and must not do so by a clock that nobody has checked.
    const isUnchecked = this.#options.time?.isConfirmed(this.#options.clock.now()) === false;
    this.#syncAfterTime = isUnchecked && this.state !== "connected" ? { to, attempt } : undefined;
    if (this.#syncAfterTime !== undefined) return;
    this.#collections.delete(this.#sync);
    this.#sync = this.#collect(({ replicas, usable }) => {
      this.#usable = usable;
      const { client, node, incarnation, settings } = this.#options;
      const reported = [...replicas];
      const disks = this.#options.disks?.(reported) ?? [];
      const { totalBytes: diskTotalBytes, freeBytes: diskFreeBytes } = totalSpace(disks);
      const primaries = reported.filter((report) => report.status === "primary").length;
      const stats = {
        replicas: reported.length,
        primaries,
        diskTotalBytes,
        diskFreeBytes,
        // With a failed log nothing new can be stored here.
        draining: this.#core.leaving || !usable,
        disks,
        logDisk: this.#options.logDisk?.(),
      };
      const body = { node, incarnation, replicas: reported, stats, reign: this.#core.reign };
      const waiting = this.#nextSync;
      this.#nextSync = undefined;
      client.start(to, ConfigSync, body, settings.configSyncTimeoutMs, (error, answer) => {
        const deliver = (error: number): void =>
          this.#deliver({ kind: "syncReply", attempt, error, reported, answer });
        waiting?.resolve(error);
        if (error !== Err.OK) return deliver(error);
        const { clusters, tables } = answer!;
        // The core may postpone or ignore this response. Shards keep the newest revision of a table.
        if (waiting !== undefined) this.#toAll({ kind: "tables", tables });
        // A server that was out of contact may have missed a revocation, and must not serve before it has the users.
        const isConnected = this.state === "connected";
        if (isConnected) deliver(error);
        this.#syncUsers(to, this.#access, isConnected ? () => {} : deliver);
        // Clusters are known for ever.
        if (clusters.length > 0) this.#toAll({ kind: "clusters", clusters });
      });
    });
  }

  #reportStored(to: string): void {
    this.#collections.delete(this.#stock);
    this.#stock = this.#collect(({ replicas, tables }) => {
      const { client, node, incarnation, logger } = this.#options;
      const isServing = this.#core.state !== "disconnected";
      const body = {
        node,
        incarnation,
        store: this.#identity.store,
        isServing,
        tables: newestTables(tables),
        replicas: [...replicas],
      };
      client.start(to, ReportStored, body, REPORT_TIMEOUT_MS, (error) => {
        logger.info("Reported stored replicas to the meta server", {
          replicas: replicas.length,
          tables: body.tables.length,
          outcome: errorName(error),
        });
      });
    });
  }

  #syncUsers(
    to: string,
    { version, digest }: Pick<AccessState, "version" | "digest">,
    done: (error: number) => void,
  ): void {
    const { client, logger, settings, asksForUsers } = this.#options;
    if (asksForUsers !== true) return done(Err.OK);
    const request = { version, digest };
    const number = ++this.#usersAsked;
    client.start(to, SyncUsers, request, settings.configSyncTimeoutMs, (error, answer, detail) => {
      // The next config sync asks again.
      if (error !== Err.OK) {
        logger.warn("Cannot load the users", { reason: detail || errorName(error) });
      }
      const access = answer?.access;
      if (access !== undefined && !this.#stopped && number > this.#usersApplied) {
        this.#usersApplied = number;
        this.#access = access;
        this.#options.book?.update(access.users);
        this.#toAll({ kind: "access", access });
      }
      done(error);
    });
  }

  #updateConfig(report: Extract<ShardReport, { kind: "updateConfig" }>): void {
    if (this.#stopped) return;
    const { client, node: from, incarnation } = this.#options;
    const { partition, attempt, change, node, config, closed, withdrawn } = report;
    const silent = [...report.silent];
    const request = { change, node, from, incarnation, config, silent, closed, withdrawn };
    client.start(
      this.#core.leader,
      UpdateConfig,
      request,
      UPDATE_CONFIG_TIMEOUT_MS,
      (error, answer) => {
        const result = error === Err.OK && answer !== undefined ? answer.error : error;
        this.#toShard(partition, {
          kind: "configReply",
          partition,
          attempt,
          error: result,
          config: answer?.config,
        });
      },
    );
  }

  #note({ event, details }: Extract<NodeEffect, { kind: "note" }>): void {
    const { logger } = this.#options;
    switch (event) {
      case "contact":
        return logger.info("Meta server connection changed", details);
      case "leader":
        return logger.info("Meta leader found", details);
      case "notAllowed":
        return logger.warn(
          "The meta server does not admit this server; see the meta leader's log",
          details,
        );
      case "oldServer":
        return logger.error(
          `This server does not serve. ${tooOld("A server that the meta leader knows")}. ` +
            "If that server has been removed, restart the meta leader",
          details,
        );
      case "outage":
        return logger.warn(OUTAGE_WARNING, details);
      case "outageOver":
        return logger.info("The meta outage has ended");
      case "outageUnconfirmed":
        return logger.warn(
          "Serving without a meta leader has stopped: most servers no longer confirm the outage, " +
            "or a leader refuses this server",
        );
      case "syncFailed":
        // The leader defers a sync while it stores a change for this server, and the sync is retried.
        return logger[details["error"] === Err.BUSY ? "debug" : "warn"]("Config sync failed", {
          error: errorName(Number(details["error"])),
        });
    }
  }
}

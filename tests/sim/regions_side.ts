// One of several simulated clusters that share a table: its machines, meta servers, clients and operator.

import { toHex } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { type NodeId, type PartitionId, partitionId } from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import {
  type ClusterRecord,
  dupEnv,
  type DupRecord,
  type DupRole,
  ROLE_ENV,
} from "../../src/schema/dup_records.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../src/schema/key_format.ts";
import type { StreamStatus } from "../../src/schema/messages/dup_rpc.ts";
import { isTombstone } from "../../src/schema/value_format.ts";
import type { RegionDriver } from "../../roles/meta/regions/region_driver.ts";
import { Duplication } from "../../roles/replica/services/duplication/duplication.ts";
import type { PeerPartitions } from "../../roles/replica/services/duplication/peer_table.ts";
import type { ReplicaDriver } from "../../roles/replica/driver/replica_driver.ts";
import type { DupCounters } from "../../roles/replica/services/duplication/stream_link.ts";
import { Chance } from "./chance.ts";
import type { Coverage } from "./coverage.ts";
import { type Env, type ServerExtension, type ServerParts, Violation } from "./env.ts";
import { Faults } from "./faults.ts";
import type { HistoryEntry } from "./history.ts";
import { missingHealth } from "./liveness.ts";
import { Machine } from "./machine.ts";
import type { Network } from "./network.ts";
import { openRegions } from "./regions_metas.ts";
import { NO_ORIGINALS, PeerRoutes } from "./regions_routes.ts";
import { Operator } from "./regions_operator.ts";
import { type RegionsWatch, tellVersion } from "./regions_watch.ts";
import type { Scheduler } from "./scheduler.ts";
import { ScriptedMeta, TABLE_ID } from "./scripted_meta.ts";
import { HotKeys, SimClient } from "./sim_client.ts";
import { SimMetas } from "./sim_meta.ts";
import { drawSwarm, type Swarm } from "./swarm.ts";
import type { Trace } from "./trace.ts";
import { Watch } from "./watch.ts";
import { membersOf } from "./watch_config.ts";

/** What all clusters have in common. */
export interface SharedWorld {
  readonly seed: string;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly coverage: Coverage;
  readonly trace: Trace;
  readonly watch: RegionsWatch;
  /** All take writes. */
  readonly hasPeers: boolean;
  /** Meta servers are the production ones; otherwise a script that gives the table its roles, for ever. */
  readonly hasMetas: boolean;
  /** Log kept for another cluster. */
  readonly logBytesMax: number;
  /** How often the table of a cluster may be split. */
  readonly splits: number;
  /** Routes to other clusters are those that their meta servers tell. */
  readonly asksRoutes: boolean;
}

/** Faults that take from a cluster what it has acknowledged, or keep it from being whole by itself. */
export const NO_LOSS = {
  lostReplicaMs: 0,
  harmMs: 0,
  lostCopyMs: 0,
  rotMs: 0,
  olderDiskMs: 0,
  diskFaultMs: 0,
  storeRotMs: 0,
  olderStoreMs: 0,
  twoPrimariesMs: 0,
  halfPreparedMs: 0,
  forgottenMs: 0,
  unsaidMs: 0,
  heldFlushMs: 0,
  sleepingLeaderMs: 0,
  returnMs: 0,
};

const CALL_MS = 2000;
const TOLD_MS = 10_000;
/** A member that learned from an image has the log from before it after so long, whatever goes wrong meanwhile. */
const GIVEN_MS = 20_000;
const CLOCK_MS_MAX = 3_600_000;
/** Log that has nothing for the other cluster stays so long. */
const PASSED_BYTES = 256 * 1024;
/** Longer than a run: rows have ends, and nothing ends. */
const TTL_SECONDS = 30 * 24 * 3600;

interface Server {
  readonly parts: ServerParts;
  readonly duplication: Duplication;
}

interface Member {
  readonly node: NodeId;
  readonly driver: ReplicaDriver;
}

/** See the file comment. */
export class Region {
  readonly env: Env;
  readonly record: ClusterRecord;
  readonly machines: Machine[] = [];
  readonly clients: SimClient[] = [];
  readonly faults: Faults;
  readonly history: HistoryEntry[] = [];
  readonly #servers = new Map<string, Server>();
  readonly #drivers = new Map<string, RegionDriver>();
  readonly #shared: SharedWorld;
  others: readonly Region[] = [];
  readonly #meta: SimMetas | ScriptedMeta;
  /** Members whose logs were seen to have all that the other cluster needs, and what it had then. */
  readonly #complete = new Map<string, number>();
  readonly #begunAt = new Map<string, number>();
  /** How long each replica has lacked the older log while it was a running member, and when that was last checked. */
  readonly #lacking = new Map<string, { readonly ms: number; readonly at: number }>();
  #logsCheckedAt = 0;
  /** Partitions that wait for an operator. */
  beginning = 0;

  constructor(readonly id: number, readonly name: string, shared: SharedWorld) {
    this.#shared = shared;
    const { scheduler, network, coverage, trace, hasMetas, splits, asksRoutes } = shared;
    const chance = new Chance(`${shared.seed}/${name}`);
    const draw = chance.stream("regions");
    const drawn = drawRegion(chance, hasMetas);
    // Where each word takes long there is time for more than clients.
    const thinkMs = asksRoutes ? 20 + 5 * drawn.load.thinkMs : drawn.load.thinkMs;
    const swarm = { ...drawn, splits, load: { ...drawn.load, thinkMs } };
    const metas = Array.from({ length: Math.max(1, swarm.metas) }, (_, i) => `${name}-m${i + 1}:1`);
    this.record = { name, id, metas, self: false };
    const count = (what: string) => coverage.hit(what);
    const watch = new Watch({ fsync: true, count, now: () => scheduler.now });
    watch.onCommitted = (partition, what) => shared.watch.committed(id, partition, what);
    watch.onDivided = (parent, child) => {
      shared.watch.divided(id, parent, child, watch.ghost(child));
    };
    shared.watch.add(id, {
      countOf: (partition) => watch.ghost(partition).count || swarm.partitions,
      hasLog: (partition, decree, cluster) =>
        !this.#left.has(cluster) && this.#hasLog(partition, decree),
    });
    const state = { fatal: undefined, healed: false, quietUntil: 0 };
    this.env = {
      ...{ swarm, scheduler, chance, trace, coverage, network, watch, metas, ...state },
      tableEnvs: this.#envs(),
      extend: (parts) => this.#join(parts),
      extendMeta: (parts) => this.#drivers.set(parts.rpc.address, openRegions(parts, metas)),
      isCopy: id > 1 && !shared.hasPeers,
    };
    const meta = hasMetas ? new SimMetas(this.env) : new ScriptedMeta(this.env, metas[0]!);
    this.#meta = meta;
    const offMs = draw.chance(0.5) ? 0 : draw.below(CLOCK_MS_MAX);
    for (const clock of meta.clocks) clock.step(offMs);
    for (let i = 1; i <= swarm.servers; i++) {
      const machine = new Machine(this.env, `${name}-r${i}:1`);
      machine.clock.step(offMs);
      this.machines.push(machine);
    }
    watch.machines = new Map(this.machines.map((machine) => [machine.id, machine]));
    const keys = new HotKeys(swarm.load.hashKeys, swarm.partitions * 2 ** splits);
    const clients = hasMetas || id === 1 || shared.hasPeers ? swarm.load.clients : 0;
    for (let i = 1; i <= clients; i++) {
      this.clients.push(new SimClient(this.env, 100 * id + i, TABLE_ID, this.history, keys));
    }
    const everybody = this.clients.map((client) => client.id);
    this.faults = new Faults(this.env, this.machines, meta, everybody);
  }

  /** Who asks this cluster for what has to do with others. */
  get operator(): Operator {
    const others = this.others.map(({ record }) => record);
    return this.#operator ??= new Operator(this.env, this.record, others);
  }
  #operator: Operator | undefined;

  /** The table becomes one of more partitions, as soon as an operator thinks of it. */
  split(): void {
    if (this.#meta instanceof SimMetas) this.#meta.split();
  }

  #hasLog(partition: PartitionId, decree: number): boolean {
    const members = this.#members(partition);
    const leader = members.find(({ driver }) => driver.core.status === "primary")?.node;
    return leader !== undefined &&
      members.some(({ node, driver: { store } }) =>
        store.firstDecree <= decree + 1 && this.env.network.isReachable(node, leader)
      );
  }

  /** Everybody who talks to other clusters. */
  get nodes(): string[] {
    return [...this.machines.map(({ id }) => id), ...this.env.metas];
  }

  #envs(): Map<string, string> {
    const { hasPeers, hasMetas } = this.#shared;
    const envs = new Map([["default_ttl", String(TTL_SECONDS)]]);
    if (hasMetas) return envs;
    const role: DupRole = { term: 1, self: this.id, masters: hasPeers ? [1, 2] : [1] };
    const dup: DupRecord = {
      cluster: 3 - this.id,
      table: "t",
      state: "running",
      failMode: "slow",
      begin: this.id === 1 || hasPeers ? "rows" : "log",
      createdAt: 0,
    };
    return envs.set(ROLE_ENV, JSON.stringify(role)).set(dupEnv(1), JSON.stringify(dup));
  }

  /** A server ships and takes rows. */
  #join(parts: ServerParts): ServerExtension {
    const { node, inbox, server, client, clock, lease, logger, pause } = parts;
    const { logBytesMax, hasMetas, asksRoutes } = this.#shared;
    const { drivers, admission, tables } = inbox;
    const own = { server, clock, lease, logger, pause, logBytesMax };
    const duplication = new Duplication({
      ...own,
      ...{ drivers, admission, tables },
      openTable: ({ id }) => {
        const there = this.others.find((one) => one.id === id)!;
        return asksRoutes ? new PeerRoutes(parts, there.env.metas) : this.#peer(client, there);
      },
      ...NO_ORIGINALS,
    });
    if (!hasMetas) {
      duplication.learn([this, ...this.others].map((region) => ({
        ...region.record,
        self: region === this,
      })));
    }
    this.#servers.set(node, { parts, duplication });
    return duplication;
  }

  /** The table of another cluster; its routes are nearly always known. */
  #peer(client: ServerParts["client"], { env, machines }: Region): PeerPartitions {
    const draw = this.env.chance.stream("routes");
    const count = env.swarm.partitions;
    const places = Array.from({ length: count }, (_, index) => ({ index, count }));
    return {
      get places() {
        return env.watch.ghosts.size === 0 ? undefined : places;
      },
      look: () => Promise.resolve(),
      call: (index, rpc, request) => {
        const partition = partitionId(TABLE_ID, index);
        const newest = env.watch.ghost(partition).newestConfig?.primary ?? "";
        const primary = draw.chance(0.03) ? draw.pick(machines).id : newest;
        if (primary === "") return Promise.reject(new StoreError(Err.INVALID_STATE));
        return client.call(primary, rpc, request(partition), CALL_MS);
      },
    };
  }

  /** Who writes the table; `undefined` = that is not settled. */
  get role(): DupRole | undefined {
    const driver = [...this.#drivers.values()].find(({ leads }) => leads);
    if (driver === undefined) return undefined;
    const { role } = driver.tables.named("t");
    return role?.next === undefined ? role : undefined;
  }

  /** The server that leads a partition. */
  #leader(partition: PartitionId): Server | undefined {
    return this.#running(this.env.watch.ghost(partition).newestConfig?.primary ?? "");
  }

  /** A server that has started. */
  #running(node: NodeId): Server | undefined {
    const server = this.#servers.get(node);
    const machine = this.machines.find(({ id }) => id === node);
    // The one of an earlier life is still known while the next one starts.
    return server !== undefined && Object.is(server.parts.process, machine?.process)
      ? server
      : undefined;
  }

  /** As many as there shall be. A request to split may arrive when the operator has given it up: meta's store tells of it. */
  get #partitions(): PartitionId[] {
    const counts = [...this.env.watch.ghosts.values()].map(({ count }) => count);
    const length = Math.max(this.#meta.partitions, ...counts);
    return Array.from({ length }, (_, index) => partitionId(TABLE_ID, index));
  }

  /** What is not well in the cluster itself. */
  sick(isQuiet: boolean): unknown {
    const configs = [...this.env.watch.ghosts.values()].flatMap((one) => one.newestConfig ?? []);
    if (configs.length < this.#partitions.length) return { partitions: configs.length };
    return missingHealth(this.env, this.machines, configs, isQuiet);
  }

  get #streams(): StreamStatus[] {
    return this.#partitions.flatMap((partition) =>
      this.#leader(partition)?.duplication.view.streams.map(({ status }) => status)
        .filter((status) => status.partition === partition) ?? []
    );
  }

  /** What other clusters do not have yet. */
  get late(): unknown {
    const streams = this.#streams;
    const late = streams.find(({ state, confirmed, committed }) =>
      state !== "following" || confirmed < committed
    );
    const wanted = this.#partitions.length * this.others.length;
    return streams.length < wanted ? { streams: streams.length, wanted } : late;
  }

  /** D10: more log is kept than is allowed, or than is worth a message. */
  get overdue(): unknown {
    const { privateSegmentBytes, privateReserveBytes } = this.env.swarm.disk;
    const needed = Math.min(this.#shared.logBytesMax, PASSED_BYTES);
    const most = needed + 3 * privateSegmentBytes + privateReserveBytes;
    return this.#streams.find(({ keptBytes }) => keptBytes > most);
  }

  /** Log that a member keeps for the other cluster. */
  get held(): unknown {
    for (const { id } of this.machines) {
      for (const { core, partition } of this.#running(id)?.parts.inbox.drivers.values() ?? []) {
        const held = core.holds?.find(({ name }) => name.startsWith("dup/"));
        if (held !== undefined) return { node: id, partition, held };
      }
    }
    return undefined;
  }

  /** Clusters that a master by force did not know as copies: the log was given back until an operator adds them again. */
  readonly #left = new Set<number>();
  readonly #joined = new Set<number>();

  #lookWhoLeft(): void {
    const driver = [...this.#drivers.values()].find(({ leads }) => leads);
    const dups = [...driver?.tables.shared() ?? []][0]?.dups;
    if (dups === undefined) return;
    const now = new Set([...dups.values()].map(({ cluster }) => cluster));
    for (const id of now) this.#joined.add(id);
    for (const id of this.#joined) if (!now.has(id)) this.#left.add(id);
  }

  /** D3: what the other cluster lacks is in the log of every member. */
  checkLogs(): void {
    this.#lookWhoLeft();
    for (const partition of this.#partitions) {
      const { newestConfig } = this.env.watch.ghost(partition);
      const reached = this.#shared.watch.reached(this.id, partition, this.#left);
      // A stream from the first mutation on finds out whether the log still has it.
      if (newestConfig === undefined || reached === undefined || reached === 0) continue;
      const members = this.#members(partition);
      const whole = members.filter(({ driver: { core, store } }) =>
        store.firstDecree <= reached + 1 || reached >= core.committed
      );
      for (const member of members) this.#checkLog(member, reached, whole);
    }
    this.#logsCheckedAt = this.env.scheduler.now;
  }

  /** The servers that are members and know it. */
  #members(partition: PartitionId): Member[] {
    const { newestConfig } = this.env.watch.ghost(partition);
    return newestConfig === undefined ? [] : membersOf(newestConfig).flatMap((node) => {
      const driver = this.#running(node)?.parts.inbox.drivers.get(partition);
      const { status = "inactive", ballot } = driver?.core ?? {};
      const isMember = status === "primary" || status === "secondary";
      return isMember && ballot === newestConfig.ballot ? [{ node, driver: driver! }] : [];
    });
  }

  #checkLog(member: Member, reached: number, whole: readonly Member[]): void {
    const { node, driver: { partition, store, core: { status, committed } } } = member;
    const { scheduler: { now }, network } = this.env;
    const name = `${node} ${partition} ${store.generation}`;
    if (!this.#begunAt.has(name)) this.#begunAt.set(name, now);
    if (whole.includes(member)) {
      // That its log is needed may reach a member late.
      if (now >= this.#begunAt.get(name)! + TOLD_MS) this.#complete.set(name, reached);
      return void this.#lacking.delete(name);
    }
    const { firstDecree, older: { until } } = store;
    const details = { node, partition, status, firstDecree, reached, committed, until };
    if (reached >= (this.#complete.get(name) ?? Infinity)) {
      throw new Violation("D3", "A member lacks log that the other cluster needs", details);
    }
    // Who learned from an image gets it from the others, if one of them has it.
    const isGiven = firstDecree === until.decree + 1 &&
      whole.some((other) => network.isReachable(node, other.node));
    if (!isGiven) return void this.#lacking.delete(name);
    const last = this.#lacking.get(name) ?? { ms: 0, at: now };
    const ms = last.ms + (last.at === this.#logsCheckedAt ? now - last.at : 0);
    this.#lacking.set(name, { ms, at: now });
    if (ms < GIVEN_MS) return;
    throw new Violation("D3", "A member does not get log that others have", details);
  }

  /** Rows that readers see, and tombstones in words. */
  async rows(): Promise<{ living: Map<string, string>; tombstones: string[] }> {
    const living = new Map<string, string>();
    const tombstones: string[] = [];
    for (const partition of this.#partitions) {
      const driver = this.#leader(partition)!.parts.inbox.drivers.get(partition)!;
      const iterator = driver.store.engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
      for (const [key, value] of await iterator.next(1_000_000)) {
        // After a split rows of the other half stay for a while.
        if (!driver.guard.ownsKey(key)) continue;
        if (isTombstone(value)) tombstones.push(`${toHex(key)} ${tellVersion(value)}`);
        else living.set(toHex(key), toHex(value));
      }
      await iterator.close();
    }
    return { living, tombstones };
  }

  /**
   * All copies of a partition are gone, and an operator lets it begin with nothing: it gets back what the other cluster has.
   */
  loseHistory(draw: Prng): void {
    const partition = draw.pick(this.#partitions);
    const { watch, scheduler, coverage } = this.env;
    if (watch.ghost(partition).newestConfig === undefined) return;
    coverage.hit("regions.historyLost");
    for (const machine of this.machines) {
      machine.crash("process");
      if (machine.disk.holds(partition)) machine.disk.loseReplica(draw, partition);
      watch.forgotten(machine.id, partition, true);
    }
    watch.renew(partition);
    this.#shared.watch.lost(this.id, partition);
    this.beginning++;
    scheduler.after(100, "light", undefined, () => {
      for (const machine of this.machines) machine.start();
      // Once something is committed it would be lost again.
      const isLed = () => watch.ghost(partition).committedMax > 0;
      const node = () => draw.pick(this.machines).id;
      this.operator.beginAnew(partition, node, isLed).then(() => this.beginning--);
    });
  }

  /** Mutations that were committed so far. */
  get committed(): number {
    return [...this.env.watch.ghosts.values()].reduce((sum, one) => sum + one.committedMax, 0);
  }

  /** What its servers counted since their last starts. */
  sum(name: keyof DupCounters): number {
    const all = [...this.#servers.values()].map(({ duplication }) => duplication.view.counters);
    return all.reduce((sum, counters) => sum + counters[name], 0);
  }
}

function drawRegion(chance: Chance, hasMetas: boolean): Swarm {
  const drawn = drawSwarm(chance);
  const draw = chance.stream("regions.metas");
  const metas = hasMetas ? draw.pick([1, 3]) : 0;
  return {
    ...drawn,
    splits: 0,
    loads: 0,
    cuts: false,
    metas,
    embedded: metas === 1 && draw.chance(0.5),
    partitions: chance.stream("regions").pick([1, 2, 3]),
    disk: { ...drawn.disk, fsync: true },
    faults: { ...drawn.faults, ...NO_LOSS },
  };
}

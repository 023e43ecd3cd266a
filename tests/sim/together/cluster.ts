// One of the simulated clusters in which everything runs at once: whole servers and meta servers with all that stands beside
// their cores, a store of backups, and its tables as an omniscient reader finds them.

import { partitionId, type TableId } from "../../../src/base/ids.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import type { ClusterRecord } from "../../../src/schema/dup_records.ts";
import { decodeKey, USER_KEYS_END, USER_KEYS_START } from "../../../src/schema/key_format.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import {
  clusterIdOf,
  isExpired,
  isTombstone,
  secondsSince2016,
  userDataOf,
} from "../../../src/schema/value_format.ts";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import type { RegionDriver } from "../../../roles/meta/regions/region_driver.ts";
import type { ReplicaDriver } from "../../../roles/replica/driver/replica_driver.ts";
import { between, Chance } from "../chance.ts";
import type { Coverage } from "../coverage.ts";
import { type Env, type ServerParts, WALL_START } from "../env.ts";
import { Faults } from "../faults.ts";
import { Machine } from "../machine.ts";
import type { Network } from "../network.ts";
import { NO_LOSS } from "../regions_side.ts";
import type { Scheduler } from "../scheduler.ts";
import { SimMetas } from "../sim_meta.ts";
import { SimObjectStore } from "../sim_object_store.ts";
import { drawSwarm, type Swarm } from "../swarm.ts";
import type { Trace } from "../trace.ts";
import { Watch } from "../watch.ts";
import type { WholeDisk } from "../whole_disk.ts";
import { LoadedParts } from "./loads.ts";
import { NameBook } from "./names.ts";
import { openMetaSide, openServerSide, type Surroundings } from "./sides.ts";

/** What all clusters have in common. */
export interface Around {
  readonly seed: string;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly coverage: Coverage;
  readonly trace: Trace;
}

/** A table with its rows, by hash key. */
export interface Found {
  readonly info: TableInfo;
  readonly rows: ReadonlyMap<string, string>;
  /** Those as tables from outside brought them: no log has them yet. */
  readonly unlogged: ReadonlySet<string>;
}

/** See the file comment. */
export class SimCluster {
  readonly env: Env;
  readonly record: ClusterRecord;
  readonly machines: Machine[] = [];
  readonly names = new NameBook();
  readonly objects: SimObjectStore;
  readonly faults: Faults;
  readonly #cores = new Map<string, MetaCore>();
  /** By their cores. */
  readonly #processes = new Map<MetaCore, object>();
  readonly #regions = new Map<string, RegionDriver>();
  readonly #servers = new Map<string, ServerParts>();
  #hasMetaChanged = true;
  /** Whether a running meta server led at the last look. */
  #isLed = false;

  constructor(readonly id: number, readonly name: string, around: Around) {
    const { seed, scheduler, coverage } = around;
    const chance = new Chance(`${seed}/${name}`);
    const swarm = drawCluster(chance);
    const metas = Array.from({ length: swarm.metas }, (_, i) => `${name}-m${i + 1}:1`);
    this.record = { name, id, metas, self: false };
    const count = (what: string) => coverage.hit(what);
    const watch = new Watch({ fsync: true, count, now: () => scheduler.now });
    this.objects = new SimObjectStore(chance.stream("objects"), {
      now: () => WALL_START + scheduler.now,
      wait: (ms) => new Promise((resolve) => scheduler.after(ms, "objects", undefined, resolve)),
    });
    const draw = chance.stream("faults of the store");
    if (draw.chance(0.5)) {
      Object.assign(this.objects.faults, { lost: 0.01, late: 0.005, busy: 0.02 });
    }
    const loaded = new LoadedParts();
    watch.rowsOfLoad = (partition, load) => loaded.rowsOf(partition, load);
    const beside: Surroundings = {
      loaded,
      scheduler,
      coverage,
      objects: this.objects,
      metas,
      logBytesMax: 1e9,
    };
    this.env = {
      ...{ ...around, swarm, chance, watch, metas },
      ...{ fatal: undefined, healed: false, quietUntil: Infinity, isCopy: true },
      extend: (parts) => {
        this.#servers.set(parts.node, parts);
        const disk = this.machines.find((one) => one.id === parts.node)!.disk as WholeDisk;
        const { process } = parts;
        return scheduler.as(process, () => openServerSide(parts, disk, process, beside));
      },
      onMetaChange: () => this.#hasMetaChanged = true,
      extendMeta: (parts) => {
        this.#cores.set(parts.rpc.address, parts.core);
        const { address, process } = parts.rpc;
        this.#processes.set(parts.core, process);
        this.#regions.set(address, scheduler.as(process, () => openMetaSide(parts, beside)));
      },
    };
    const meta = new SimMetas(this.env);
    for (const clock of meta.clocks) clock.setRate(1);
    for (let i = 1; i <= swarm.servers; i++) {
      const machine = new Machine(this.env, `${name}-r${i}:1`);
      // Moments that operators name are told from writes by the clock.
      machine.clock.setRate(1);
      machine.clock.step(WALL_START + scheduler.now - machine.clock.now().wall);
      this.machines.push(machine);
    }
    watch.machines = new Map(this.machines.map((machine) => [machine.id, machine]));
    // Tables are dropped: all members go at once.
    watch.hasRenewed = true;
    this.faults = new Faults(this.env, this.machines, meta, []);
    for (const machine of this.machines) machine.start();
  }

  /** The core that leads. */
  get leader(): MetaCore | undefined {
    let leader: MetaCore | undefined;
    for (const core of this.#cores.values()) {
      const { reign } = core;
      if (reign?.started === true && reign.epoch > (leader?.reign?.epoch ?? -1)) leader = core;
    }
    return leader;
  }

  /** Ids of the clusters that take the writes of a table; `undefined` = that is not settled, or only this one has it. */
  mastersOf(table: string): readonly number[] | undefined {
    const driver = [...this.#regions.values()].find(({ leads }) => leads);
    try {
      const role = driver?.tables.named(table).role;
      return role?.next === undefined ? role?.masters : undefined;
    } catch {
      // There is no such table now.
      return undefined;
    }
  }

  /** Notes whose the names are. */
  look(): void {
    const { scheduler } = this.env;
    if (this.#hasMetaChanged) {
      this.#hasMetaChanged = false;
      const { leader } = this;
      this.#isLed = leader !== undefined && !scheduler.isGone(this.#processes.get(leader)!);
      if (this.#isLed) this.names.look(scheduler.now, leader!);
    }
    if (this.#isLed) this.names.noteLeader(scheduler.now);
  }

  /** Tables that can be used. */
  get tables(): TableInfo[] {
    const all = [...this.leader?.reign?.cluster.tables.values() ?? []].map(({ info }) => info);
    return all.filter(({ status }) => status === "available");
  }

  /** The replica that answers for a partition. */
  #leading(table: TableId, index: number): ReplicaDriver | undefined {
    const partition = partitionId(table, index);
    const config = this.leader?.reign?.cluster.partition(partition)?.partition.config;
    const server = this.#servers.get(config?.primary ?? "");
    const machine = this.machines.find(({ id }) => id === config?.primary);
    // The parts of an earlier life are known until the next one has started.
    const isNow = server !== undefined && Object.is(server.process, machine?.process);
    const driver = isNow ? server.inbox.drivers.get(partition) : undefined;
    return driver?.core.readable === true ? driver : undefined;
  }

  /** Whether the server of a partition has heard of the last change of its table. */
  #knows({ tableId, name, envs }: TableInfo, index: number): boolean {
    const partition = partitionId(tableId, index);
    const config = this.leader?.reign?.cluster.partition(partition)?.partition.config;
    const known = this.#servers.get(config?.primary ?? "")?.inbox.tables.of(partition);
    return known?.name === name && known.envs.size === envs.size &&
      envs.entries().every(([key, value]) => known.envs.get(key) === value);
  }

  /** A partition that is not served, or by the rules of before; `undefined` = all are served. */
  get unserved(): unknown {
    const { leader } = this;
    if (leader === undefined) return { cluster: this.name, meta: "no leader" };
    for (const info of this.tables) {
      const { tableId, name, partitionCount } = info;
      for (let index = 0; index < partitionCount; index++) {
        if (this.#leading(tableId, index) === undefined) return { cluster: this.name, name, index };
        if (!this.#knows(info, index)) return { cluster: this.name, name, index, knows: "old" };
      }
    }
    return undefined;
  }

  /** A partition in which a transaction has not ended; `undefined` = all have. */
  openTransaction(names: readonly string[]): unknown {
    for (const { tableId, name, partitionCount } of this.tables) {
      if (!names.includes(name)) continue;
      for (let index = 0; index < partitionCount; index++) {
        const locks = this.#leading(tableId, index)?.locks;
        if (locks?.isSettled !== true) {
          return { name, index, locks: [...locks?.held ?? []], records: [...locks?.records ?? []] };
        }
      }
    }
    return undefined;
  }

  /** Sets each server's wall clock ahead or back, by up to `msMax`. */
  skewClocks(msMax: number): void {
    const draw = this.env.chance.stream("skew");
    for (const { clock } of this.machines) clock.step(between(draw, -msMax, msMax));
  }

  /** Asks the primaries to sweep every row of a table, as a sweeper may at any time. They decide which rows go. */
  sweep(table: string): void {
    const { tableId = 0, partitionCount = 0 } = this.tables.find(({ name }) => name === table) ??
      {};
    for (let index = 0; index < partitionCount; index++) {
      const driver = this.#leading(tableId, index);
      if (driver === undefined) continue;
      const iterator = driver.store.engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
      // The server may end meanwhile, and then its engine never responds.
      void iterator.next(1_000_000).then((rows) => {
        void iterator.close();
        const server = [...this.#servers.values()].find(({ inbox }) =>
          inbox.drivers.get(driver.partition) === driver
        );
        if (server === undefined || this.#leading(tableId, index) !== driver) return;
        const op = {
          kind: "sweep",
          keys: rows.map(([key]) => key).filter((key) => driver.guard.ownsKey(key)),
          nowSeconds: 2 ** 32 - 1,
        } as const;
        this.env.scheduler.as(server.process, () => void driver.propose(op, 64).catch(() => {}));
      }, () => {});
    }
  }

  /** The rows of a table as their primaries have them; `undefined` = a partition is not served. */
  async #rows(info: TableInfo): Promise<Found | undefined> {
    const rows = new Map<string, string>();
    const unlogged = new Set<string>();
    const nowSeconds = secondsSince2016(WALL_START + this.env.scheduler.now);
    const { tableId, partitionCount, splitTo } = info;
    for (let index = 0; index < Math.max(partitionCount, splitTo); index++) {
      // While a table is split some partitions are two already.
      const child = partitionId(tableId, index);
      const isBorn = this.leader?.reign?.cluster.partition(child) !== undefined;
      if (index >= partitionCount && !isBorn) continue;
      const driver = this.#leading(tableId, index);
      if (driver === undefined) return undefined;
      const iterator = driver.store.engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
      for (const [key, value] of await iterator.next(1_000_000)) {
        if (!driver.guard.ownsKey(key) || isTombstone(value)) continue;
        // Readers see none, also before it is swept.
        if (isExpired(value, nowSeconds)) continue;
        const name = fromUtf8(decodeKey(key)!.hashKey);
        rows.set(name, fromUtf8(userDataOf(value)));
        if (clusterIdOf(value) === 0) unlogged.add(name);
      }
      await iterator.close();
    }
    return { info, rows, unlogged };
  }

  /** The same, as soon as all partitions are served; `undefined` = the table was dropped meanwhile. */
  async served(info: TableInfo): Promise<Found | undefined> {
    for (;;) {
      const found = await this.#rows(info);
      const now = this.leader?.reign?.cluster.tables.get(info.tableId)?.info;
      const isDropped = now !== undefined && now.status !== "available";
      if (found !== undefined || isDropped) return found;
      await new Promise<void>((resolve) => {
        this.env.scheduler.after(50, "reader", undefined, resolve);
      });
    }
  }

  heal(): void {
    this.env.healed = true;
    this.faults.heal();
    Object.assign(this.objects.faults, { lost: 0, late: 0, busy: 0 });
  }
}

/** Small and quick, for there is much to do; with the faults of other worlds, but for those that take acknowledged writes. */
function drawCluster(chance: Chance): Swarm {
  const drawn = drawSwarm(chance);
  const draw = chance.stream("together");
  const metas = draw.pick([1, 3]);
  const { replica, faults, disk, server } = drawn;
  return {
    ...drawn,
    ...{ splits: 0, loads: 0, cuts: false, follows: false, partitions: 0 },
    ...{ metas, embedded: metas === 1 && draw.chance(0.5), servers: 3, tickMs: 100 },
    replicaCount: draw.pick([2, 3]),
    replica: {
      ...replica,
      // Restores send many rows at a time.
      ...{ queuedWritesMax: 1000, mutationBytesMax: 1e5, inflightBytesMax: 1e5 },
      ...{ checkpointIntervalMs: 4000, checkpointDecrees: 200, groupCheckIntervalMs: 1500 },
      ...{ idleCommitMs: 300 },
    },
    server: { ...server, configSyncIntervalMs: 1000 },
    disk: { ...disk, fsync: true },
    faults: { ...faults, ...NO_LOSS, clockStepMs: 0, suspendMs: 0, adminMs: 0 },
  };
}

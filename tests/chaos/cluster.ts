// A cluster whose whole network runs through the proxies of network.ts: servers know each other by their own
// addresses and dial what a dial map tells, several meta servers share a real ZooKeeper behind a proxy each, and
// replica servers have small disks where root may mount them. Page: tests/chaos/README.md.

import { Probe } from "../../roles/tools/onebox/probe.ts";
import { Cluster, StoreError } from "../../src/client/mod.ts";
import type { PartitionConfig } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { QueryConfig } from "../../src/schema/messages/meta_rpc.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { listAside } from "../../storage/replicas/replica_dir.ts";
import { FakeClock } from "../support/fake_clock.ts";
import { SmallDisk, smallDiskMissing } from "../support/small_disk.ts";
import { TestZooKeeper } from "../support/zookeeper.ts";
import { ProxiedServers } from "./servers.ts";
import { type Timing, TIMINGS } from "./timing.ts";
import { unmet } from "../support/requirements.ts";
import { waitFor, waitForSuccess } from "../support/wait.ts";

/** Name of the application's host in the network, and of ZooKeeper's. */
export const CLIENT = "c";
export const STORE = "zk";
export const STORE_ROOT = "/pegasus/chaos";
export const TABLE = "chaos";
export const PARTITIONS = 8;
/** Tables of accounts and lists, which are split. */
export const ACCOUNT_TABLES: readonly string[] = ["accounts", "savings"];
const CLUSTER = "chaos";
export const MEMBERS = 3;
const HEALTH_MS = 90_000;
const DISK_MIB = 128;

/** Small logs and frequent checkpoints, so that a minute sees what usually takes hours. */
const CHAOS_SETTINGS: Readonly<Record<string, string>> = {
  "checkpoint-interval": "3s",
  "private-log-segment-bytes": "64KiB",
  "private-log-reserve-bytes": "64KiB",
  "shared-log-segment-bytes": "256KiB",
  "log-level": "info",
};

/** How large a cluster is. */
export interface ChaosSize {
  readonly replicas: number;
  /** More than one needs ZooKeeper. */
  readonly metas: number;
  readonly timing: Timing;
  /** The ZooKeeper session timeout of meta servers. */
  readonly sessionMs: number;
  /** The wall clocks of servers can be moved. @default false */
  readonly clocks?: boolean;
}

/** Counts the replicas in these data directories that servers have quarantined as corrupt. */
export function quarantinedIn(dataDirs: readonly string[]): number {
  const all = dataDirs.flatMap((dir) => listAside(diskFiles, dir));
  return all.filter(({ reason }) => reason === "err").length;
}

/** A running cluster: m1, m2, ..., r1, r2, ... */
export class ChaosCluster extends ProxiedServers {
  /** Disks of the replica servers' data; empty where none can be mounted. */
  readonly disks = new Map<string, SmallDisk>();
  /** Wall clocks of the servers; empty unless they can be moved. */
  readonly clocks = new Map<string, FakeClock>();
  readonly #dialFlags = new Map<string, string>();
  readonly #clientMap: ReadonlyMap<string, string>;
  readonly #sessionMs: number;
  /** The store of the meta servers, if there are several. */
  readonly store: TestZooKeeper | undefined;
  #leader = "m1";

  private constructor(dir: string, size: ChaosSize, store: TestZooKeeper | undefined) {
    const { metas, replicas, timing } = size;
    const settings = { ...timing.settings, ...CHAOS_SETTINGS };
    super({ dir, cluster: CLUSTER, metas, replicas, settings });
    this.store = store;
    this.#sessionMs = size.sessionMs;
    const servers = this.local.state.servers;
    for (const { name } of servers) this.#dialFlags.set(name, this.writeDialMap(name));
    this.#clientMap = this.dialMap(CLIENT);
    if (size.clocks === true && unmet("faketime") === undefined) {
      for (const { name } of servers) this.clocks.set(name, new FakeClock(`${dir}/${name}.clock`));
    }
    if (smallDiskMissing() !== undefined) return;
    for (const name of this.replicas) {
      this.disks.set(name, new SmallDisk(this.dataDirOf(name), DISK_MIB));
    }
  }

  readonly #storeProxies = new Map<string, string>();

  protected override flagsOf(name: string): string[] {
    return [this.#dialFlags.get(name)!, ...this.#storeFlags(name)];
  }

  protected override envOf(name: string): Record<string, string> {
    return this.clocks.get(name)?.env ?? {};
  }

  #storeFlags(name: string): string[] {
    if (this.store === undefined || !this.metas.includes(name)) return [];
    let proxy = this.#storeProxies.get(name);
    if (proxy === undefined) {
      proxy = this.network.proxy(name, STORE, this.store.address);
      this.#storeProxies.set(name, proxy);
    }
    return [
      `--coordinator=zookeeper://${proxy}${STORE_ROOT}`,
      `--zookeeper-session=${this.#sessionMs}ms`,
    ];
  }

  /** Starts everything and creates the table. @throws {Error} Several metas without ZooKeeper installed. */
  static async start(dir: string, size: ChaosSize): Promise<ChaosCluster> {
    let store: TestZooKeeper | undefined;
    if (size.metas > 1) {
      const missing = unmet("zookeeper");
      if (missing !== undefined) throw new Error(missing);
      // Sessions expire at a tick. With default timing the tick is that of a new installation.
      store = await TestZooKeeper.start(size.timing === TIMINGS.default ? { tickMs: 2000 } : {});
    }
    const cluster = new ChaosCluster(dir, size, store);
    try {
      await cluster.local.startAll();
      const probe = new Probe(CLUSTER, cluster.local.metas);
      try {
        await probe.waitForNodes(size.replicas, HEALTH_MS);
        await probe.createTable(TABLE, PARTITIONS, MEMBERS, new Map([["redis.types", "all"]]));
        for (const table of ACCOUNT_TABLES) await probe.createTable(table, 2, MEMBERS);
      } finally {
        await probe.close();
      }
      await cluster.waitForHealth();
      return cluster;
    } catch (error) {
      await cluster.destroy();
      throw error;
    }
  }

  /** All hosts but `name`, the application included. */
  othersOf(name: string): string[] {
    return [...this.metas, ...this.replicas, CLIENT].filter((other) => other !== name);
  }

  /** Replicas that servers have moved aside as damaged. */
  givenUp(): number {
    return quarantinedIn(this.replicas.map((name) => this.dataDirOf(name)));
  }

  /** A client library whose connections go through the proxies. */
  openClient(timeoutMs: number): Cluster {
    const identity = { cluster: CLUSTER, node: "", role: "client" };
    const rpc = new TcpRpcClient({ identity, dialMap: this.#clientMap });
    return new Cluster(rpc, { meta: this.local.metas, timeoutMs });
  }

  killAll(): Promise<void> {
    return this.local.killAll();
  }

  startAll(): Promise<void> {
    return this.local.startAll();
  }

  /** Configurations of a table in the order of partitions. It waits for a meta leader. */
  configs(table = TABLE): Promise<readonly PartitionConfig[]> {
    return waitForSuccess("a meta leader", () => this.#queryConfigs(table));
  }

  async #queryConfigs(table: string): Promise<readonly PartitionConfig[]> {
    const request = { table, indices: [], known: undefined };
    let last: unknown;
    for (const name of [this.#leader, ...this.metas.filter((meta) => meta !== this.#leader)]) {
      try {
        const answer = await this.direct.call(this.addressOf(name), QueryConfig, request, 1000);
        this.#leader = name;
        return answer.partitions;
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        last = error;
      }
    }
    throw last;
  }

  /** The meta leader. It waits for one. */
  async leader(): Promise<string> {
    await this.configs();
    return this.#leader;
  }

  /** Waits until every partition has all its members. @throws {Error} After a while, with what is missing. */
  async waitForHealth(): Promise<void> {
    let seen: readonly PartitionConfig[] = [];
    const areWhole = async () => {
      for (const table of [TABLE, ...ACCOUNT_TABLES]) {
        seen = await this.#queryConfigs(table).catch(() => []);
        const isWhole = seen.length > 0 &&
          seen.every((config) => config.primary !== "" && config.secondaries.length + 1 >= MEMBERS);
        if (!isWhole) return false;
      }
      return true;
    };
    const what = () => `all tables to be healthy: ${JSON.stringify(seen)}`;
    await waitFor(what, areWhole, { timeoutMs: HEALTH_MS });
  }

  override async destroy(): Promise<void> {
    await super.destroy();
    await this.store?.destroy();
    for (const disk of this.disks.values()) disk.unmount();
    this.disks.clear();
  }
}

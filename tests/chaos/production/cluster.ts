// The deployment of the suite "production": a master cluster on ZooKeeper with a backup policy and a log archive, and a
// follower cluster. See tests/chaos/README.md.

import type { Cluster, PartitionConfig } from "../../../src/client/mod.ts";
import { shardAddress } from "../../../src/schema/shard_address.ts";
import { SmallDisk } from "../../support/small_disk.ts";
import { waitFor, waitForSuccess } from "../../support/wait.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { ACCOUNT_TABLES, MEMBERS, PARTITIONS, quarantinedIn, TABLE } from "../cluster.ts";
import type { RunningCluster, StageOptions } from "../suites.ts";
import { TIMINGS } from "../timing.ts";
import { Collector } from "./collector.ts";
import { Site } from "./site.ts";

/** The table of the short-lived clients, the Redis clients, the TTLs and the subscription. */
export const WIDE_TABLE = "wide";
export const TABLES: readonly string[] = [TABLE, ...ACCOUNT_TABLES, WIDE_TABLE];
export const REPOSITORY = "shared";
export const POLICY = "nightly";
/** A user without administrative rights. */
export const APPLICATION = { user: "app", password: "the application's password" };
/** No fault restarts these servers, so that a leak shows in them. */
export const VETERANS: readonly string[] = ["m1", "r1"];

/** In a run with lasting faults, the table whose log fills the disks, and the size of each replica server's disk. */
export const BULK_TABLE = "bulk";
export const DISK_MIB = 256;

const LASTING_SETTINGS = {
  // Retries are five times as frequent as by default, which is the limit of a server's clock tick.
  "beacon-interval": "100ms",
  "rpc-reconnect-max": "50ms",
  "private-log-segment-bytes": "32MiB",
  "trace-one-in": 10,
};

/** The time after a fault within which the servers must be healthy, and then each further check must pass. */
const RECOVERY_MS = 180_000;

export class ProductionCluster implements RunningCluster {
  readonly recoveryMs: number;
  readonly repositoryDir: string;
  readonly clientMs: number;
  /** The duration of each lasting fault; 0 in a run without them. */
  readonly awayMs: number;
  readonly #smallDisks: SmallDisk[] = [];

  private constructor(
    readonly west: Site,
    readonly east: Site,
    /** One server, or an ensemble in a run with lasting faults. */
    readonly stores: readonly TestZooKeeper[],
    readonly collector: Collector,
    { dir, patience = 1, awayMinutes = 0 }: StageOptions,
  ) {
    this.recoveryMs = RECOVERY_MS * patience;
    this.repositoryDir = `${dir}/backups`;
    this.clientMs = TIMINGS.default!.clientMs * patience;
    this.awayMs = awayMinutes * 60_000;
  }

  static async start(options: StageOptions): Promise<ProductionCluster> {
    const { dir, metas, replicas, sessionMs, awayMinutes = 0 } = options;
    const isLasting = awayMinutes > 0;
    Deno.mkdirSync(`${dir}/backups`);
    Deno.writeTextFileSync(`${dir}/backups/pegasus-store`, "");
    Deno.writeTextFileSync(
      `${dir}/stores.toml`,
      `[${REPOSITORY}]\nurl = "file://${dir}/backups"\n`,
    );
    const stores = isLasting
      ? await TestZooKeeper.ensemble({ tickMs: 2000 })
      : [await TestZooKeeper.start({ tickMs: 2000 })];
    const collector = new Collector();
    const west = await Site.create({
      ...{ dir: `${dir}/west`, cluster: "west", metas, replicas, redisTable: WIDE_TABLE },
      ...isLasting && { env: collector.env, measured: VETERANS },
      settings: {
        ...isLasting && LASTING_SETTINGS,
        "shards": 2,
        "coordinator": `zookeeper://${stores.map(({ address }) => address)}/pegasus/west`,
        "zookeeper-session": `${sessionMs}ms`,
        "backup-stores": `${dir}/stores.toml`,
      },
    });
    const east = await Site.create({
      ...{ dir: `${dir}/east`, cluster: "east", metas: 1, replicas: 1 },
      settings: { "shards": 1 },
    });
    const cluster = new ProductionCluster(west, east, stores, collector, options);
    try {
      if (isLasting) collector.start();
      for (const name of isLasting ? west.replicas : []) cluster.#mountDisk(name);
      await Promise.all([west.startAll(), east.startAll()]);
      await cluster.#setUp(options.partitions);
      return cluster;
    } catch (error) {
      await cluster.destroy();
      throw error;
    }
  }

  /** Puts a server's data and logs on a small disk. Its output stays outside, so that it outlasts the run. */
  #mountDisk(name: string): void {
    const { dir } = this.west;
    this.#smallDisks.push(new SmallDisk(`${dir}/${name}`, DISK_MIB));
    Deno.mkdirSync(`${dir}/${name}.log`);
    Deno.symlinkSync(`${dir}/${name}.log`, `${dir}/${name}/log`);
  }

  async #setUp(widePartitions: number): Promise<void> {
    const { west, east, recoveryMs } = this;
    await west.admin.users.create(APPLICATION.user, { password: APPLICATION.password });
    await Promise.all([west.trust(east), east.trust(west)]);
    await east.must(
      `add_cluster east 2 --self; add_cluster west 1 -m ${west.metaAddresses}`,
      recoveryMs,
    );
    const bulk = this.awayMs > 0 ? [BULK_TABLE] : [];
    const tables = [...TABLES, ...bulk];
    await west.must(
      [
        `create ${TABLE} -p ${PARTITIONS} -e redis.types=all`,
        ...ACCOUNT_TABLES.map((table) => `create ${table} -p 2`),
        `create ${WIDE_TABLE} -p ${widePartitions}`,
        `add_cluster west 1 --self; add_cluster east 2 -m ${east.metaAddresses}`,
        `add_dup ${TABLE} east -r 1 --wait`,
        ...bulk.map((table) => `create ${table} -p 16; add_dup ${table} east -r 1 --wait`),
        ...tables.map((table) => `grant ${APPLICATION.user} read,write ${table}`),
        "balance",
        `add_backup_policy -p ${POLICY} -b ${REPOSITORY} -a ${tables} -i 600 -c 3 --archive 1h`,
      ].join("; "),
      recoveryMs,
    );
    await this.waitForHealth();
  }

  get metas(): readonly string[] {
    return this.west.metas;
  }

  get replicas(): readonly string[] {
    return this.west.replicas;
  }

  get direct(): Site["direct"] {
    return this.west.direct;
  }

  addressOf(name: string): string {
    return this.west.addressOf(name);
  }

  async shardAddressOf(node: string, partition: number): Promise<string> {
    const { shardPorts } = (await this.west.admin.listNodes()).find((one) => one.node === node);
    return shardAddress(node, shardPorts, partition);
  }

  openClient(timeoutMs: number): Cluster {
    return this.west.openClient(timeoutMs, APPLICATION);
  }

  async configs(table = TABLE): Promise<readonly PartitionConfig[]> {
    const answer = await waitForSuccess("a meta leader", () => this.west.admin.tableConfig(table));
    return answer.partitions;
  }

  givenUp(): number {
    return quarantinedIn(this.replicas.flatMap((name) => this.west.dataDirsOf(name)));
  }

  /** R1. @throws {Error} At once if a process has exited, and after {@link recoveryMs} with what is still wrong. */
  async waitForHealth(): Promise<void> {
    let problems: string[] = [];
    const isHealthy = async () => {
      const exited = [this.west, this.east].flatMap((site) =>
        site.exited.map((name) => `${site.name}/${name}`)
      );
      if (exited.length > 0) throw new Error(`R1: ${exited.join(", ")} exited`);
      const found = await Promise.all([
        problemsOf(this.west, TABLES, MEMBERS),
        problemsOf(this.east, [TABLE], 1),
      ].map((look) => look.catch((error) => [String(error)])));
      problems = found.flat();
      return problems.length === 0;
    };
    const what = () => `R1: the cluster has not recovered: ${problems.join("; ")}`;
    await waitFor(what, isHealthy, { timeoutMs: this.recoveryMs, intervalMs: 1000 });
  }

  async end(): Promise<void> {
    await this.west.end();
    await this.east.end();
    await this.#destroyRest();
  }

  async destroy(): Promise<void> {
    await Promise.all([this.west.destroy(), this.east.destroy()]);
    await this.#destroyRest();
  }

  async #destroyRest(): Promise<void> {
    await Promise.all([...this.stores.map((store) => store.destroy()), this.collector.stop()]);
    for (const disk of this.#smallDisks.splice(0)) disk.unmount();
  }
}

async function problemsOf(site: Site, tables: readonly string[], members: number) {
  const problems: string[] = [];
  const nodes = await site.admin.listNodes();
  for (const name of site.replicas) {
    const { alive, stats, degradation } = nodes.find(({ node }) => node === site.addressOf(name)) ??
      {};
    if (!alive || stats === undefined) problems.push(`${name} is not alive`);
    if (degradation !== undefined) problems.push(`${name} is ${degradation.state}`);
    for (const { tag, state } of stats?.disks ?? []) {
      if (state === "bad") problems.push(`the disk ${tag} of ${name} is bad`);
    }
  }
  for (const table of tables) {
    const { partitions } = await site.admin.tableConfig(table);
    const lacking = partitions.filter(({ primary, secondaries }) =>
      primary === "" || secondaries.length + 1 !== members
    );
    if (lacking.length > 0) problems.push(`${lacking.length} partitions of ${table} are not whole`);
  }
  return problems;
}

// A cluster whose servers have hosts of their own: meta servers over a real ZooKeeper, and replica servers. The
// application and the driver's own questions come from the client's host. Page: tests/chaos/README.md.

import { LocalCluster } from "../../../roles/tools/onebox/local_cluster.ts";
import { Probe } from "../../../roles/tools/onebox/probe.ts";
import { type Cluster, openCluster, type PartitionConfig } from "../../../src/client/mod.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { MEMBERS, PARTITIONS, quarantinedIn, TABLE } from "../cluster.ts";
import { Hosts } from "../../support/faults/hosts.ts";
import type { CutTiming } from "./timing.ts";
import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { MAIN } from "../../support/program.ts";

/** ZooKeeper's host. */
export const STORE = "zk";
const CLUSTER = "cuts";
const META_PORT = 34601;
const REPLICA_PORT = 34801;
const HEALTH_MS = 90_000;

/** What runs. */
export interface CutClusterOptions {
  readonly dir: string;
  readonly metas: number;
  readonly replicas: number;
  readonly timing: CutTiming;
}

/** A running cluster: m1, m2, ..., r1, r2, ... */
export class CutCluster {
  readonly hosts: Hosts;
  readonly metas: readonly string[];
  readonly replicas: readonly string[];
  /** For questions to one server, whatever is cut. */
  readonly direct: TcpRpcClient;
  readonly #local: LocalCluster;
  readonly #store: TestZooKeeper;
  readonly #probe: Probe;

  private constructor(options: CutClusterOptions, hosts: Hosts, store: TestZooKeeper) {
    const { dir, timing } = options;
    const { metas, replicas } = namesOf(options);
    this.hosts = hosts;
    this.metas = metas;
    this.replicas = replicas;
    this.#store = store;
    const config = `${dir}/pegasus.toml`;
    const settings = { ...timing.settings, "zookeeper-session": `${timing.sessionMs}ms` };
    const lines = Object.entries(settings).map(([key, value]) =>
      `${key} = ${JSON.stringify(value)}\n`
    );
    Deno.writeTextFileSync(config, lines.join(""));
    this.#local = new LocalCluster({
      main: MAIN,
      dir,
      cluster: CLUSTER,
      flagsOf: () => [`--config=${config}`, "--trusted-network"],
      through: (name) => hosts.on(name),
    });
    const entry = (role: "meta" | "replica", port: number) => (name: string) => ({
      ...{ name, role, pid: 0 },
      address: `${hosts.addressOf(name)}:${port}`,
    });
    this.#local.plan(
      [
        ...metas.map(entry("meta", META_PORT)),
        ...replicas.map(entry("replica", REPLICA_PORT)),
      ],
      `zookeeper://${store.address}/pegasus/${CLUSTER}`,
    );
    this.direct = new TcpRpcClient({
      identity: { cluster: CLUSTER, node: "", role: "driver" },
      dialMap: new Map(this.#local.state.servers.map(({ name, address }) => [
        address,
        address.replace(hosts.addressOf(name), hosts.driverAddressOf(name)),
      ])),
    });
    this.#probe = new Probe(CLUSTER, this.#local.metas);
  }

  /** Starts everything and creates the table. */
  static async start(options: CutClusterOptions): Promise<CutCluster> {
    const { metas, replicas } = namesOf(options);
    const hosts = new Hosts([STORE, ...metas, ...replicas]);
    const { tickMs } = options.timing;
    const store = await TestZooKeeper.start({
      ...{ tickMs, hostname: hosts.addressOf(STORE), through: hosts.on(STORE) },
    });
    const cluster = new CutCluster(options, hosts, store);
    await cluster.#local.startAll();
    await cluster.#probe.waitForNodes(options.replicas, HEALTH_MS);
    await cluster.#probe.createTable(TABLE, PARTITIONS, MEMBERS);
    await cluster.waitForHealth();
    return cluster;
  }

  /** Every host but that of `name` and of the client. */
  othersOf(name: string): string[] {
    return [STORE, ...this.metas, ...this.replicas].filter((other) => other !== name);
  }

  addressOf(name: string): string {
    return this.#local.entry(name).address;
  }

  /** The name behind an address. */
  nameOf(address: string): string {
    return this.#local.state.servers.find((server) => server.address === address)!.name;
  }

  openClient(timeoutMs: number): Cluster {
    return openCluster({ meta: this.#local.metas, timeoutMs });
  }

  /** SIGKILL. */
  async kill(name: string): Promise<void> {
    if (!(await this.#local.kill(name))) throw new Error(`"${name}" had ended by itself`);
  }

  /** SIGTERM; resolves when the process has ended. */
  async stop(name: string): Promise<void> {
    if (!(await this.#local.stop(name))) throw new Error(`"${name}" had ended by itself`);
  }

  start(name: string): Promise<void> {
    return this.#local.start(name);
  }

  /** Configurations of the table, as the leader shows them. */
  configs(): Promise<readonly PartitionConfig[]> {
    return this.#probe.configs(TABLE);
  }

  /** Waits until every partition has all its members. @throws {Error} After a while. */
  async waitForHealth(): Promise<void> {
    if (await this.#probe.waitForTable(TABLE, MEMBERS, HEALTH_MS)) return;
    const configs = await this.configs().catch(String);
    throw new Error(`The table is not healthy after ${HEALTH_MS} ms: ${JSON.stringify(configs)}`);
  }

  /** Stops politely. @throws {Error} If a server had ended by itself. */
  async end(): Promise<void> {
    for (const name of [...this.metas, ...this.replicas]) await this.stop(name);
    await this.destroy();
  }

  givenUp(): number {
    return quarantinedIn(this.replicas.map((name) => pathsOf(this.#local.dir, name).dataDir));
  }

  async destroy(): Promise<void> {
    await this.#local.killAll();
    await this.#probe.close();
    await this.direct.close();
    await this.#store.destroy();
  }
}

function namesOf({ metas, replicas }: CutClusterOptions) {
  const names = (letter: string, count: number) =>
    Array.from({ length: count }, (_, i) => `${letter}${i + 1}`);
  return { metas: names("m", metas), replicas: names("r", replicas) };
}

// A cluster in which every server has its own network namespace, so that its network
// can fail. It must run inside sandbox.ts, which also ends the servers.

import { LocalCluster } from "../../../roles/tools/onebox/local_cluster.ts";
import { TestCluster } from "../harness.ts";
import { MAIN } from "../program.ts";
import type { Hosts } from "./hosts.ts";

/** How to start the cluster. */
export interface HostedClusterOptions {
  /** An existing directory for all data and logs. */
  readonly dir: string;
  readonly hosts: Hosts;
  /** Names of hosts. Those that start with "m" run a meta server, and the others a replica server. */
  readonly servers: readonly string[];
  /** Settings by their keys in the file. The others have their production defaults. */
  readonly settings?: Readonly<Record<string, string | number | boolean>>;
  /** @default "embedded" */
  readonly coordinator?: string | undefined;
  /** Further words before a server's command, such as those of a `SlowDisk`. */
  readonly through?: (name: string) => readonly string[];
  readonly envOf?: (name: string) => Readonly<Record<string, string>>;
}

/** Starts the servers, and waits until the meta server sees all replica servers. */
export async function startHostedCluster(options: HostedClusterOptions): Promise<TestCluster> {
  const { dir, hosts, servers, settings = {}, through = () => [], envOf = () => ({}) } = options;
  const config = `${dir}/pegasus.toml`;
  const lines = Object.entries(settings).map(([key, value]) => `${key} = ${JSON.stringify(value)}`);
  Deno.writeTextFileSync(config, lines.join("\n") + "\n");
  const local = new LocalCluster({
    ...{ dir, cluster: "test", main: MAIN, envOf },
    flagsOf: () => [`--config=${config}`, "--trusted-network"],
    through: (name) => [...hosts.on(name), ...through(name)],
  });
  local.plan(
    servers.map((name) => {
      const role = name.startsWith("m") ? "meta" : "replica";
      const address = `${hosts.addressOf(name)}:${role === "meta" ? 34601 : 34801}`;
      return { name, role, pid: 0, address };
    }),
    options.coordinator,
  );
  await local.startAll();
  const cluster = new TestCluster(local, new Map());
  await cluster.waitForNodes(local.replicas.length);
  return cluster;
}

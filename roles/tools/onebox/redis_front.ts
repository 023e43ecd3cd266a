// The front for Redis clients of a onebox: one more process, with settings in a file of its own, and tables that hold all
// types. docs/develop/redis.md.

import { readToml } from "../../../src/config/load.ts";
import { REDIS_CLIENTS } from "../../../src/config/redis_settings.ts";
import { readText } from "../../process/saved_text.ts";
import { FRONT_SETTINGS, type LocalCluster, reachable } from "./local_cluster.ts";
import type { Probe } from "./probe.ts";
import { pathsOf } from "./processes.ts";
import { securedAs } from "./secured.ts";
import type { ServerEntry } from "./state.ts";
import { COLOCATE_ENV, QUEUE_PATTERNS } from "../../../src/schema/redis_colocation.ts";
import { createDirectory, replaceFile } from "../../../storage/fs/durable_file.ts";

/** The front among the servers. */
const NAME = "f1";
const TABLE = "redis";
const PARTITIONS = 8;

/** What a onebox is started with. */
interface FrontOptions {
  readonly dir: string;
  /** "host:port"; "" = as before. */
  readonly redis: string;
  /** Settings for all servers, an absolute path; "" = none. */
  readonly config: string;
}

/** The servers with the front that is asked for. */
export function withFront(
  servers: readonly ServerEntry[],
  { redis: address }: FrontOptions,
): readonly ServerEntry[] {
  if (address === "") return servers;
  const others = servers.filter(({ role }) => role !== "redis");
  return [...others, { name: NAME, role: "redis", address, pid: 0 }];
}

function frontOf(servers: readonly ServerEntry[]): ServerEntry | undefined {
  return servers.find(({ role }) => role === "redis");
}

/** Writes the settings of the front, if there is one: those for all servers, and its table unless they name some. */
export function writeFrontSettings(servers: readonly ServerEntry[], options: FrontOptions): void {
  if (frontOf(servers) === undefined) return;
  const given = options.config === "" ? "" : readText(options.config);
  const table = /^\s*"?redis-tables/m.test(given) ? "" : `redis-tables = ["${TABLE}"]\n`;
  const replicas = servers.filter(({ role, address }) =>
    role === "replica" && !address.endsWith(":0")
  ).map(({ address }) => address);
  const known = replicas.length === 0 || /^\s*"?servers\b/m.test(given)
    ? ""
    : `servers = ${JSON.stringify(replicas)}\n`;
  const { dataDir } = pathsOf(options.dir, NAME);
  createDirectory(dataDir);
  replaceFile(`${dataDir}/${FRONT_SETTINGS}`, table + known + given);
}

/** The tables of a front, and the variables that they are made with: where servers take cluster clients, keys have slots. */
export function frontTables(settings: string): Map<string, ReadonlyMap<string, string>> {
  const given = readToml(settings);
  const named = REDIS_CLIENTS.fields.redisTables.parse(given["redis-tables"]);
  const envs = new Map([["redis.types", "all"]]);
  if (given["redis-listen"]) envs.set("redis.slots", "true");
  else envs.set(COLOCATE_ENV, QUEUE_PATTERNS);
  return new Map((named.ok ? named.value : []).map((name) => [name, envs]));
}

/** Makes the tables of the front unless they are there. @throws {StoreError} If meta refuses. */
export async function createFrontTables(
  { dir, state }: LocalCluster,
  probe: Probe,
  replicas: number,
): Promise<void> {
  if (frontOf(state.servers) === undefined) return;
  const tables = frontTables(readText(`${pathsOf(dir, NAME).dataDir}/${FRONT_SETTINGS}`));
  for (const [name, envs] of tables) await probe.createTable(name, PARTITIONS, replicas, envs);
}

/** How to connect to the front, as lines for people; none without one. */
export function frontHint(cluster: LocalCluster): string[] {
  const front = frontOf(cluster.state.servers);
  if (front === undefined) return [];
  const [host, port] = reachable(front.address).split(":");
  const { auth, tls } = securedAs(cluster.dir);
  const ca = `${cluster.dir}/security/ca.pem`;
  const flags = (tls ? ` --tls --cacert ${ca}` : "") + (auth ? " --user admin --askpass" : "");
  return [`Redis clients: redis-cli -h ${host} -p ${port}${flags}`];
}

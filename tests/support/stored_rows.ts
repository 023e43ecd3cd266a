// What the replica servers of a test cluster hold, for tests that compare the members: how far they are while they run,
// and every row once they have stopped.

import { toHex } from "../../src/base/bytes.ts";
import type { Cluster } from "../../src/client/mod.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../src/schema/key_format.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import type { TestCluster } from "./harness.ts";

/** Servers of a cluster of three. */
export const SERVERS: readonly string[] = ["r1", "r2", "r3"];

/** Answers of every replica server to a maintenance command. */
export async function askServers(
  cluster: TestCluster,
  client: Cluster,
  command: string,
): Promise<string[]> {
  return await Promise.all(
    SERVERS.map((name) => client.admin.remoteCommand(cluster.addressOf(name), command, [])),
  );
}

/** Whether every replica has applied the same decrees. */
export async function areLevel(cluster: TestCluster, client: Cluster): Promise<boolean> {
  const states = (await askServers(cluster, client, "replicas")).map((text) =>
    text.split("\n").map((line) => line.replace(/ (primary|secondary|durable \d+)/g, "")).sort()
  );
  return states.every((state) => state.join() === states[0]!.join());
}

/** Rows of users in all engines of a stopped server, as they are stored, by raw key in hexadecimal digits. */
export async function rowsOf(cluster: TestCluster, name: string): Promise<Map<string, Uint8Array>> {
  const rows = new Map<string, Uint8Array>();
  for (const path of engineDirs(`${cluster.dir}/${name}/data`)) {
    const engine = await openLevelEngine(path);
    const iterator = engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
    for (;;) {
      const entries = await iterator.next(1000);
      if (entries.length === 0) break;
      for (const [key, value] of entries) rows.set(toHex(key), value);
    }
    await iterator.close();
    await engine.close();
  }
  return rows;
}

/** Directories below `path` that hold a LevelDB. */
function engineDirs(path: string): string[] {
  const found: string[] = [];
  for (const entry of Deno.readDirSync(path)) {
    if (entry.isDirectory) found.push(...engineDirs(`${path}/${entry.name}`));
    else if (entry.name === "CURRENT") found.push(path);
  }
  return found;
}

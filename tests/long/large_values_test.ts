// Redis values of 16 MiB in everything that copies rows: catch-up, change feeds, cross-region replication, backups and archives.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { Redis } from "ioredis";
import { equalBytes } from "../../src/base/bytes.ts";
import {
  type Cluster,
  openCluster,
  type RestoreOptions,
  type Table,
} from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { differingRows } from "../support/differing_rows.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { areLevel, rowsOf, SERVERS } from "../support/stored_rows.ts";
import { waitFor } from "../support/wait.ts";

const WAIT = { timeoutMs: 180_000, intervalMs: 200 };
/** It cannot be compressed. */
const VALUE = randomBytes(16 * 1024 * 1024);
/** The rows with the whole value that {@link write} adds. */
const ROWS = 5;

const isLarge = (value: Uint8Array) => Buffer.from(value.subarray(-VALUE.length)).equals(VALUE);

async function write(redis: Redis, name: string): Promise<void> {
  await redis.hset(`${name} hash`, "a", VALUE);
  await redis.hset(`${name} hash`, "b", VALUE);
  await redis.rpush(`${name} list`, VALUE);
  await redis.zadd(`${name} sorted set`, 1, VALUE);
  await redis.set(name, VALUE, "EX", 9000);
  // A distributed transaction.
  await redis.mset(`${name} 1`, VALUE, `${name} 2`, "small", `${name} 3`, "small");
}

/** Reads a feed, starting with the existing rows, until it has delivered so many large values. */
async function follow(table: Table, count: number, onReady: () => void): Promise<string[]> {
  const kinds: string[] = [];
  const signal = AbortSignal.timeout(WAIT.timeoutMs);
  for await (const change of table.changes({ from: "rows", signal })) {
    if (change.kind === "ready") onReady();
    if ("value" in change && isLarge(change.value) && kinds.push(change.kind) === count) break;
  }
  return kinds;
}

async function waitUntilShipped(west: Cluster): Promise<void> {
  const isShipped = async () => {
    const [{ streams }] = await west.admin.regions.status("t");
    return streams.length === 2 &&
      streams.every((one) => one.state === "following" && one.confirmed >= one.committed);
  };
  await waitFor("east to catch up", () => isShipped().catch(() => false), WAIT);
}

/** Rebuilds r2 from empty disks, stops all servers, and compares their rows. */
async function assertEqualReplicas(cluster: TestCluster, client: Cluster): Promise<void> {
  await cluster.stop("r2");
  for (const dir of ["data", "log"]) {
    Deno.removeSync(`${cluster.dir}/r2/${dir}`, { recursive: true });
  }
  await cluster.start("r2");
  await cluster.waitForTable("t", 3);
  await waitFor("the replicas to be level", () => areLevel(cluster, client), WAIT);
  for (const name of SERVERS) await cluster.stop(name);
  const expected = await rowsOf(cluster, "r1");
  for (const name of ["r2", "r3"]) {
    const rows = await rowsOf(cluster, name);
    assert.equal([...rows.values()].filter(isLarge).length, 2 * ROWS, name);
    for (const [key, value] of expected) assert.ok(equalBytes(rows.get(key)!, value), key);
  }
}

async function runSteps(
  t: Deno.TestContext,
  cluster: TestCluster,
  other: TestCluster,
): Promise<void> {
  await using west = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  await using east = openCluster({ meta: other.metas, timeoutMs: 60_000 });
  const envs = { "redis.types": "all", "backup.archive": "here" };
  await west.admin.createTable("t", { partitionCount: 2, envs });
  await cluster.waitForTable("t", 3);
  await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=60s"]).start();
  const redis = new Redis(`redis://${front.address}`);
  using _ = { [Symbol.dispose]: () => redis.disconnect() };
  const table = west.table("t");
  await write(redis, "first");

  // Tables are restored in the other cluster, so that the last step finds only the rows of `t` on disk.
  const assertRestores = async (target: string, options: Partial<RestoreOptions>) => {
    const info = await restore(east, { table: "t", target, replicaCount: 1, ...options });
    assert.deepEqual([info.state, info.detail], ["done", ""]);
    assert.deepEqual(await differingRows(table, east.table(target)), []);
  };

  await t.step("A backup is restored with another number of partitions", async () => {
    await backUp(cluster, ["t"]);
    await assertRestores("copy", { partitionCount: 1 });
  });

  await west.admin.regions.add("west", 1, [], true);
  await west.admin.regions.add("east", 2, other.metas);
  await west.admin.regions.share("t", "east", { remoteReplicas: 1 });
  await waitUntilShipped(west);

  await t.step("A feed has the existing values and the new ones", async () => {
    await cluster.stop("r3");
    let writing: Promise<void> | undefined;
    const kinds = await follow(table, 2 * ROWS, () => writing ??= write(redis, "second"));
    await writing;
    assert.deepEqual(kinds, [...Array(ROWS).fill("row"), ...Array(ROWS).fill("put")]);
  });

  await t.step("Another region has the copied values and the new ones", async () => {
    await waitUntilShipped(west);
    assert.deepEqual(await differingRows(table, east.table("t")), []);
  });

  await t.step("The archive has the values that were written after the backup", async () => {
    await cluster.start("r3");
    await cluster.waitForTable("t", 3);
    await west.admin.backups.restorePoint("point", "here");
    await assertRestores("later", { point: "point" });
  });

  await t.step("Lagging and rebuilt replicas catch up", () => assertEqualReplicas(cluster, west));
}

Deno.test("Values of 16 MiB reach learners, feeds, another region and backups", async (t) => {
  const store = makeStore();
  using _ = { [Symbol.dispose]: () => Deno.removeSync(store.dir, { recursive: true }) };
  const settings = { ...store.settings, "archive-interval": "500ms", "replica-assign-delay": "1h" };
  const east = { replicas: 1, settings: store.settings };
  await withCluster({ settings }, (one) => withCluster(east, (other) => runSteps(t, one, other)));
});

// A full disk is recovered through the product alone, and a disk that turns read-only loses nothing. Both run on real
// small file systems. docs/operate/disks.md, "A disk is full".

import assert from "node:assert/strict";
import { statfsSync } from "node:fs";
import { Redis } from "ioredis";
import { inParallel } from "../../src/base/async.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { openCluster, type Table } from "../../src/client/mod.ts";
import { Ext4Disk, ext4DiskMissing } from "../support/faults/ext4_disk.ts";
import { fileBytes } from "../support/file_bytes.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { needs } from "../support/requirements.ts";
import { smallDiskMissing } from "../support/small_disk.ts";
import { waitFor, waitForSuccess } from "../support/wait.ts";
import { hashKeyFor } from "../../src/redis/evaluator/formats/heads.ts";

const SERVERS = ["r1", "r2", "r3"];
const MIB = 1024 * 1024;
/** The server would otherwise recover by deleting its own logs. */
const NO_LOG_TO_FREE = {
  "checkpoint-interval": "500ms",
  "private-log-reserve-bytes": "0B",
  "private-log-segment-bytes": "256KiB",
  "shared-log-segment-bytes": "256KiB",
};
/** As in a cluster whose other servers are nearly full too. */
const STAYS_A_MEMBER = { ...NO_LOG_TO_FREE, "degraded-servers": "report" };
const GATEWAY_FLAGS = ["--redis-tables=r", "--redis-paging-threshold=100"];
const randomValue = () => crypto.getRandomValues(new Uint8Array(60_000));

/** Leaves a third of the space at which writes resume, and waits until TTL changes are refused. */
async function refuseTtls(disk, redis) {
  await waitFor("refused TTL changes", () => {
    const { bsize, bavail } = statfsSync(disk.path);
    Deno.writeFileSync(
      `${disk.path}/more`,
      new Uint8Array(Math.max(0, bsize * bavail - 10 * MIB)),
      { append: true },
    );
    return redis.expire("{k}small", 900).then(
      () => false,
      (error) => /^MISCONF/.test(error.message),
    );
  });
}

/** Whether a write is refused for lack of space. */
function isRefused(table: Table): Promise<boolean> {
  return table.set("probe", "", "v", { timeoutMs: 500 }).then(
    () => false,
    (error) => error instanceof StoreError && error.code === Err.DISK_INSUFFICIENT,
  );
}

async function largeWrites(redis) {
  await assert.rejects(redis.rename("scores", "renamed"), /MISCONF/);
  assert.equal(await redis.zremrangebyscore("scores", 1, 250), 250);
}

Deno.test(
  "A disk without a free byte is recovered by deleting rows, and by dropping a table",
  needs(smallDiskMissing),
  () =>
    withCluster({ smallDisks: { r1: 512 }, settings: STAYS_A_MEMBER }, async (cluster) => {
      const disk = cluster.smallDisks.get("r1")!;
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
      const keys = Array.from({ length: 200 }, (_, i) => `row ${i}`);
      for (const name of ["deleted", "dropped"]) {
        await cluster.createTable(name, 1, 3);
        await inParallel(keys, 4, (key) => client.table(name).set(key, "", randomValue()));
      }
      const table = client.table("deleted");
      await table.set("kept", "", "value");
      const bytesOf = (pattern: RegExp) => fileBytes(disk.path, pattern);
      await waitFor("the ballast", () => bytesOf(/^ballast$/) > 25 * MIB);
      await waitFor("checkpoints", () => bytesOf(/\.ldb$/) > 22 * MIB);

      disk.fill();
      await waitFor("refused writes", () => isRefused(table));
      await inParallel(keys, 4, (key) => table.del(key, ""));
      await waitFor("a compaction", () => bytesOf(/^replicas\/1\..*ldb$/) < 7 * MIB);
      // What the deletes have freed is taken again while the server is down.
      await cluster.kill("r1");
      disk.fill();
      await cluster.start("r1");
      await client.admin.dropTable("dropped", { reserveSeconds: 1 });
      await waitFor("the removal of the table", () => bytesOf(/^replicas\/2\./) === 0);
      // Writes need more than these two small tables could free.
      disk.free();
      await cluster.waitForTable("deleted", 3);
      await waitForSuccess("a write", () => table.set("new", "", "value").then(() => true));
      assert.equal(await table.exist("kept", ""), true);
      assert.equal(await table.exist(keys[0]!, ""), false);
    }),
);

Deno.test(
  "A full disk accepts Redis transactions and pipelines that read and delete",
  needs(smallDiskMissing),
  () =>
    withCluster({ replicas: 1, smallDisks: { r1: 512 } }, async (cluster) => {
      await cluster.probe.createTable("r", 4, 1, new Map([["redis.types", "all"]]));
      await cluster.waitForTable("r", 1);
      await using gateway = await new Front(cluster, GATEWAY_FLAGS).start();
      await using client = openCluster({ meta: cluster.metas });
      const redis = new Redis(`redis://${gateway.address}`);
      const replies = async (batch: ReturnType<Redis["multi"]>) =>
        (await batch.exec())!.map(([error, reply]) => error?.message.split(" ")[0] ?? reply);
      try {
        await redis.config("SET", "notify-keyspace-events", "KEA");
        await redis.rpush("low", "job", "next");
        const spread = ["s1", "s2", "s3", "s4", "s5", "s6"];
        for (const key of ["a", "b", "c", "d", "e", "f", ...spread]) await redis.set(key, "v");
        for (const key of ["h", "g"]) await redis.hset(key, { f: "v", other: "w" });
        const large = "x".repeat(MIB / 2);
        await redis.mset("{k}large", large, "{k}small", "v");
        await redis.rpush("{k}list", large, "middle", large);
        await redis.zadd("scores", Array.from({ length: 600 }, (_, i) => i >> 1));
        const disk = cluster.smallDisks.get("r1")!;
        await waitFor("the ballast", () => fileBytes(disk.path, /^ballast$/) > 25 * MIB);
        disk.fill();
        await waitFor("refused writes", () => isRefused(client.table("r")));

        assert.deepEqual(await replies(redis.multi().get("a").del("a").get("a")), ["v", 1, null]);
        assert.deepEqual(await replies(redis.multi().hget("h", "f").hdel("h", "f")), ["v", 1]);
        assert.deepEqual(await replies(redis.pipeline().get("b").del("b").exists("b")), [
          "v",
          1,
          0,
        ]);
        assert.deepEqual(
          await replies(redis.multi().mget(spread).hlen("g").del(...spread, "g")),
          [spread.map(() => "v"), 2, 7],
        );
        assert.equal(await redis.del("d", "e", "f", "none"), 3);
        assert.deepEqual(await redis.blpop("high", "low", 1), ["low", "job"]);
        await assert.rejects(redis.multi().del("c").set("c", "w").exec(), /MISCONF/);
        assert.deepEqual(
          await replies(redis.pipeline().get("c").set("c", "w").del("c")),
          ["v", "MISCONF", 1],
        );
        await largeWrites(redis);

        // Commands that would rewrite or log a large value must leave the reserve to deletes.
        const rewrites = redis.pipeline().expire("{k}large", 900).lrem("{k}list", 1, "middle").lpop(
          "{k}list",
        );
        assert.deepEqual(
          await replies(rewrites.expire("{k}small", 900).ttl("{k}large").llen("{k}list")),
          ["MISCONF", "MISCONF", "MISCONF", 1, -1, 3],
        );
        await assert.rejects(
          client.table("r").expire(hashKeyFor(utf8("{k}large")), "", 900),
          { code: Err.DISK_INSUFFICIENT },
        );
        assert.deepEqual(
          await replies(redis.pipeline().expire("{k}large", 0).ltrim("{k}list", 1, 1)),
          [1, "OK"],
        );

        // Small TTL changes stop while there is still space for deletes.
        await refuseTtls(disk, redis);
        assert.deepEqual(await replies(redis.pipeline().expire("{k}small", 800).del("{k}small")), [
          "MISCONF",
          1,
        ]);
      } finally {
        redis.disconnect();
      }
    }),
);

Deno.test(
  "Disks that turn read-only under load lose no acknowledged write",
  needs(ext4DiskMissing),
  () =>
    withCluster({ later: 3, settings: { "checkpoint-interval": "1s" } }, async (cluster) => {
      const disks = new Map<string, Ext4Disk>();
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 2000 });
      const table = client.table("t");
      const acknowledged: string[] = [];
      let [next, failures] = [0, 0];
      const write = async () => {
        const key = `row ${next++}`;
        await table.set(key, "", key).then(() => acknowledged.push(key), () => failures++);
      };
      const writeUntil = (what: string, isDone: () => boolean) =>
        waitFor(what, () => Promise.all(Array.from({ length: 20 }, write)).then(isDone));
      const writeMore = () => {
        const target = acknowledged.length + 200;
        return writeUntil("200 more writes", () => acknowledged.length >= target);
      };
      const repair = async (names: string[]) => {
        for (const name of names) if (cluster.running().includes(name)) await cluster.kill(name);
        for (const name of names) disks.get(name)!.repair();
        await cluster.startAll();
        await cluster.waitForTable("t", 3);
      };
      try {
        for (const name of SERVERS) {
          disks.set(name, new Ext4Disk(`${cluster.dir}/${name}/data`, 64));
        }
        await cluster.startAll();
        await cluster.waitForNodes(3);
        await cluster.createTable("t", 4, 3);
        await writeMore();

        // The other two servers carry on.
        disks.get("r1")!.turnReadOnly();
        await writeMore();
        await repair(["r1"]);

        failures = 0;
        const writing = writeUntil("failed writes", () => failures >= 20);
        for (const disk of disks.values()) disk.turnReadOnly();
        await writing;
        await repair(SERVERS);
        await writeMore();
        await inParallel(acknowledged, 20, async (key) => {
          const [value] = await waitForSuccess(key, async () => [await table.get(key, "")]);
          assert.equal(value && fromUtf8(value), key);
        });
      } finally {
        await cluster.killAll();
        for (const disk of disks.values()) disk.unmount();
      }
    }),
);

// Every encoding of cluster version 3 through the features that move stored rows, in a simulated cluster.

import assert from "node:assert/strict";
import { readKey } from "../../roles/shell/redis/key_reader.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { hashKeyFor } from "../../src/redis/evaluator/formats/heads.ts";
import { FrontClient, frontOf } from "../sim/redis/front_client.ts";
import { SimCluster } from "../sim/together/cluster.ts";
import { openProgram } from "../sim/together/users.ts";
import { sleep, withSimulatedCluster } from "../unit/client/transactions/simulated_cluster.ts";

const TABLE = {
  partitionCount: 2,
  replicaCount: 2,
  timeoutMs: 60_000,
  envs: { "redis.types": "all", "redis.colocate": "q:" },
};
const pairs = (count) => Array.from({ length: 2 * count }, (_, i) => i >> 1).join(" ");

/** Each key, and the field that its head has only in the new encoding. */
const KEYS = { "q:hash": "inline", "ranked": "rankIndex", "bits": "ones" };
const READS = [
  "hgetall q:hash",
  "zrank ranked 1150",
  "zrange ranked -2 -1",
  "bitcount bits 1 -1",
  "bitpos bits 1 9",
];

/** Writes, and whether the keys have the new encodings after them. */
const PHASES = [
  [
    true,
    `hset q:hash ${pairs(3)}`,
    `zadd ranked ${pairs(1200)}`,
    "zrank ranked 1150",
    "setbit bits 4294967295 1",
  ],
  [
    true,
    "hdel q:hash 1",
    "zremrangebyrank ranked 5 99",
    "setbit bits 4294967295 0",
    "setrange bits 8191 ab",
  ],
  [false, `hset q:hash ${pairs(65)}`, "zremrangebyrank ranked 0 900", "set bits plain"],
];

/** Takes the table "t" through the phases, and compares a copy with it after each. */
async function compareCopy(source, cluster, table) {
  const [original, copy] = [frontOf(source, "t"), frontOf(cluster, table)].map(
    (host) => async (lines) => {
      const replies = await new FrontClient(host).pipeline(lines.map((line) => line.split(" ")));
      assert.deepEqual(replies.filter((reply) => reply instanceof Error), []);
      return replies;
    },
  );
  for (const [isEncoded, ...writes] of PHASES) {
    await original(writes);
    await sleep(8000);
    for (const [name, field] of Object.entries(KEYS)) {
      const key = await readKey(
        cluster.table(table),
        hashKeyFor(utf8(name), { colocation: "q:" }),
        false,
      );
      assert.deepEqual([field in key.head, key.repairableProblem], [isEncoded, undefined], name);
    }
    assert.deepEqual(await copy(READS), await original(READS));
  }
}

Deno.test("Encodings: a consumer that applies the change feed to another table gets the same keys", () =>
  withSimulatedCluster(async ({ other }) => {
    for (const name of ["t", "mirror"]) await other.admin.createTable(name, TABLE);
    await sleep(5000);
    let isOver = false;
    const follow = async (mirror) => {
      let writes = new Map();
      for await (
        const { kind, hashKey, sortKey, value } of other.table("t").changes({ from: "rows" })
      ) {
        if (hashKey !== undefined) writes.set(`${hashKey} ${sortKey}`, { hashKey, sortKey, value });
        if (kind !== "progress") continue;
        if (isOver) break;
        for (
          const rows of Map.groupBy(writes.values(), ({ hashKey, value }) => `${hashKey} ${!value}`)
            .values()
        ) {
          const [{ hashKey, value }] = rows;
          if (value === undefined) {
            await mirror.multiDel(
              hashKey,
              rows.map(({ sortKey }) => sortKey),
            );
          } else {await mirror.multiSet(
              hashKey,
              rows.map(({ sortKey, value }) => ({ sortKey, value })),
            );}
        }
        writes = new Map();
      }
    };
    await Promise.all([
      follow(other.table("mirror")),
      compareCopy(other, other, "mirror").finally(() => isOver = true),
    ]);
  }));

Deno.test("Encodings: a follower cluster gets the same keys", () =>
  withSimulatedCluster(async ({ cluster, other }) => {
    await other.admin.createTable("t", TABLE);
    const east = new SimCluster(2, "east", cluster.env);
    try {
      const follower = openProgram(east.env, "east-admin:1", 60_000);
      for (const [{ admin }, own] of [[other, cluster], [follower, east]]) {
        for (const one of [cluster, east]) {
          await admin.regions.add(
            one.name,
            one.id,
            one === own ? [] : one.record.metas,
            one === own,
          );
        }
      }
      await other.admin.regions.share("t", "east", { remoteReplicas: 2 });
      await sleep(15_000);
      await compareCopy(other, follower, "t");
    } finally {
      for (const { process } of east.machines) process?.die();
    }
  }));

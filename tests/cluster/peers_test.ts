// What counters, conditions and data structures promise where two clusters take the writes of one table: exact for keys that
// one region changes, and the newer version on both sides for those that both do. docs/operate/cross-region-replication.md, "Two active regions".

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, type Table } from "../../src/client/mod.ts";
import { hashKeyFor } from "../../src/redis/evaluator/formats/heads.ts";
import { WAIT_MS } from "../support/counting.ts";
import { differingRows } from "../support/differing_rows.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const SMALL = { replicas: 1 };
const TABLE = "orders";
const ROUNDS = 60;

const numberIn = async (table: Table, hashKey: string, sortKey: string) =>
  Number(fromUtf8(await table.get(hashKey, sortKey) ?? utf8("0")));

async function becomes<T>(what: string, wanted: T, look: () => Promise<T>): Promise<void> {
  let last: T | undefined;
  const isSo = async () => JSON.stringify(last = await look()) === JSON.stringify(wanted);
  await waitFor(() => `${what}: ${JSON.stringify(last)}`, isSo, { timeoutMs: WAIT_MS });
}

/** Both regions do the same at the same time. */
async function inBoth(
  tables: readonly Table[],
  run: (table: Table, name: string) => Promise<unknown>,
) {
  const names = ["west", "east"];
  await Promise.all(tables.map((table, i) => run(table, names[i]!)));
}

/** Both write a row before either has heard of the other one's: the cluster with the newer version counts it. */
async function writeInBoth([west, east]: readonly Cluster[]): Promise<void> {
  const conflictsIn = async ({ admin }: Cluster) => {
    const { streams } = (await admin.regions.status(TABLE))[0]!;
    return streams.map(({ conflicts, conflictAt }) => conflictAt === 0 ? 0 : conflicts).sort();
  };
  await west!.admin.regions.change(TABLE, 1, "pause");
  await becomes("west ships nothing", ["paused", "paused"], async () => {
    const [dup] = await west!.admin.regions.status(TABLE);
    return dup!.streams.map(({ state }) => state);
  });
  await west!.table(TABLE).set("contested", "s", "west");
  await east!.table(TABLE).set("contested", "s", "east");
  await west!.admin.regions.change(TABLE, 1, "start");
  await becomes("east tells the conflict", [0, 1], () => conflictsIn(east!));
  assert.equal(fromUtf8((await west!.table(TABLE).get("contested", "s"))!), "east");
  assert.deepEqual(await conflictsIn(west!), [0, 0]);
}

async function countInBoth(tables: readonly Table[]): Promise<void> {
  await inBoth(tables, async (table, name) => {
    for (let i = 0; i < ROUNDS; i++) {
      await table.incr("page", `views@${name}`);
      await table.incr("page", "views");
    }
  });
  for (const table of tables) {
    for (const name of ["west", "east"]) {
      const look = () => numberIn(table, "page", `views@${name}`);
      await becomes(`a row for each region is exact: ${name}`, ROUNDS, look);
    }
  }
  assert.deepEqual(await differingRows(tables[0]!, tables[1]!), []);
  const shared = await numberIn(tables[0]!, "page", "views");
  // A newer count takes the place of a larger one too: it may have less than either region has counted.
  assert.ok(shared > 0 && shared <= 2 * ROUNDS, `of one row the newer count stays: ${shared}`);
}

const claim = async (table: Table, seat: string, who: string) => {
  const check = { sortKey: "owner", type: "not_exist" } as const;
  const { passed } = await table.checkAndSet(seat, check, { sortKey: "owner", value: utf8(who) });
  return passed ? [who] : [];
};

async function claimInBoth(tables: readonly Table[]): Promise<void> {
  // Seats of one region are given once, however often they are asked for.
  const winners = new Map<string, string[]>();
  await inBoth(tables, async (table, name) => {
    const claims = ["ada", "eve", "bob"].map((who) => claim(table, `${name}/1`, who));
    winners.set(`${name}/1`, (await Promise.all(claims)).flat());
  });
  for (const [seat, [winner, ...others]] of winners) {
    assert.deepEqual(others, [], seat);
    for (const table of tables) {
      const look = async () => fromUtf8(await table.get(seat, "owner") ?? utf8(""));
      await becomes(`${seat} is ${winner}'s everywhere`, winner, look);
    }
  }
  // A seat of both may be promised twice; one of the two has it in the end.
  const both: string[] = [];
  await inBoth(tables, async (table, name) => both.push(...await claim(table, "both", name)));
  assert.ok(both.length > 0);
  assert.deepEqual(await differingRows(tables[0]!, tables[1]!), []);
  assert.ok(both.includes(fromUtf8((await tables[0]!.get("both", "owner"))!)));
}

/** A command of Redis, whose first argument is the key. @returns A number, or text */
async function redis(table: Table, ...words: string[]): Promise<number | string> {
  const [name, ...args] = words;
  const call = { name: name!, args: args.map(utf8) };
  const [reply] = (await table.structure(hashKeyFor(utf8(words[1]!)), [call]))!;
  if (reply?.kind === "integer") return Number(reply.value);
  return reply?.kind === "bytes" ? fromUtf8(reply.value) : JSON.stringify(reply);
}

async function structuresInBoth(tables: readonly Table[]): Promise<void> {
  await inBoth(tables, async (table, name) => {
    for (let i = 0; i < ROUNDS; i++) await redis(table, "RPUSH", `cart/${name}`, `${i}`);
    await redis(table, "LPOP", `cart/${name}`);
  });
  for (const table of tables) {
    for (const name of ["west", "east"]) {
      const look = async () => [
        await redis(table, "LLEN", `cart/${name}`),
        await redis(table, "LINDEX", `cart/${name}`, "0"),
      ];
      await becomes(`the list of ${name} is whole`, [ROUNDS - 1, "1"], look);
    }
  }
  await redis(tables[0]!, "HSET", "both", "old", "v");
  await becomes("the hash is there", "v", () => redis(tables[1]!, "HGET", "both", "old"));
  await inBoth(tables, (table, name) => redis(table, "HSET", "both", name, "v"));
  // Its size is that of the newer head, and may be wrong: but the same one.
  assert.deepEqual(await differingRows(tables[0]!, tables[1]!), []);
}

Deno.test("two masters: counters, conditions and lists are exact for keys that one region changes", async () => {
  await withCluster(SMALL, (first) =>
    withCluster(SMALL, async (second) => {
      await using west = openCluster({ meta: first.metas, timeoutMs: WAIT_MS });
      await using east = openCluster({ meta: second.metas, timeoutMs: WAIT_MS });
      await west.admin.createTable(TABLE, {
        partitionCount: 2,
        replicaCount: 1,
        envs: { "redis.types": "all" },
      });
      const { regions } = west.admin;
      await regions.add("west", 1, [], true);
      await regions.add("east", 2, second.metas);
      await regions.share(TABLE, "east", { peer: true });
      const tables = [west.table(TABLE), east.table(TABLE)];
      await tables[0]!.set("ready", "s", "v");
      await becomes("east has it", true, () => tables[1]!.exist("ready", "s"));
      await writeInBoth([west, east]);
      await countInBoth(tables);
      await claimInBoth(tables);
      await structuresInBoth(tables);
    }));
});

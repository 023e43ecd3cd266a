// A table that becomes larger three times while it is written on real servers, and each time another one is killed, meta
// too: every increment counts once, every row is there once, and the rows of the other halves go. The servers have two
// shards, so that a child may be born in another thread than its parent's, and two data directories. Between two splits
// meta's store is lost, and rebuilt from what the servers hold.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, StoreError, type Table } from "../../src/client/mod.ts";
import { partitionIndexOfKey } from "../../src/schema/key_format.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { openOffline, rowsIn } from "../../roles/offline/offline.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { SERVERS } from "../support/stored_rows.ts";
import { waitFor } from "../support/wait.ts";
import { atFullSpeed, pace } from "../support/pace.ts";

const WAIT_MS = 90_000;
const KEYS = 200;
const WRITERS = 8;
/** Partitions after three splits. */
const COUNT = 8;

/** Increments keys until it is told to stop; remembers how often each one was certainly incremented. */
class Writers {
  readonly done = new Map<string, number>();
  readonly errors: unknown[] = [];
  readonly #table: Table;
  readonly #running: Promise<void>[];
  #stopped = false;

  constructor(table: Table) {
    this.#table = table;
    this.#running = Array.from({ length: WRITERS }, (_, writer) => this.#run(writer));
  }

  async #run(writer: number): Promise<void> {
    for (let i = writer; !this.#stopped; i = (i + WRITERS) % KEYS) {
      try {
        await this.#table.incr(`k${i}`, "n", 1);
        this.done.set(`k${i}`, (this.done.get(`k${i}`) ?? 0) + 1);
      } catch (error) {
        this.errors.push(error);
      }
      await pace();
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }
}

/** As an operator would: meta may be away, or die before it answers. */
async function split(client: Cluster, to: number): Promise<void> {
  const isOver = async () => {
    try {
      const { partitionCount, splitTo } = await client.admin.splitTable("t", "query");
      if (partitionCount < to && splitTo === 0) await client.admin.splitTable("t", "start", to);
      return partitionCount === to;
    } catch (error) {
      if (error instanceof StoreError) return false;
      throw error;
    }
  };
  await waitFor(() => `The table has ${to} partitions`, isOver, { timeoutMs: WAIT_MS });
}

/** The store of meta is gone: servers know which partitions were split. */
async function loseStore(cluster: TestCluster, { admin }: Cluster): Promise<void> {
  await cluster.kill("m1");
  Deno.removeSync(`${cluster.dir}/m1/data`, { recursive: true });
  await cluster.start("m1");
  let said = "";
  const isRebuilt = async () => {
    try {
      const { state, lines } = await admin.recover();
      said = lines.join("\n");
      return state === "done";
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      said = error.message;
      return false;
    }
  };
  await waitFor(() => said, isRebuilt, { timeoutMs: WAIT_MS });
}

/** Where a server has a replica: in one of its two directories. */
function placeOf(cluster: TestCluster, index: number): string {
  const places = ["data", "disk2"].map((disk) =>
    `${cluster.dir}/${SERVERS[0]}/${disk}/replicas/1.${index}`
  );
  const found = places.filter((path) => existsSync(path));
  assert.equal(found.length, 1, `1.${index} is in ${found}`);
  return found[0]!;
}

Deno.test("A table is split while it is written and servers die: each increment counts once", async () => {
  await withCluster(
    {
      settings: { "garbage-delay": "1s", "checkpoint-interval": "2s", "shards": 2 },
      disks: 2,
    },
    async (cluster) => {
      await cluster.createTable("t", 1, 3);
      const client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
      const table = client.table("t");
      try {
        await Promise.all(
          Array.from({ length: KEYS }, (_, i) => table.set(`k${i}`, "fixed", `${i}`)),
        );
        const writers = new Writers(table);
        for (const [to, victim] of [[2, "r2"], [4, "m1"], [COUNT, "r3"]] as const) {
          const growing = split(client, to);
          await cluster.kill(victim);
          await cluster.start(victim);
          await growing;
          if (to === 4) await loseStore(cluster, client);
        }
        // As a program that makes its table whenever it starts.
        await client.admin.createTable("t", { partitionCount: 1 });
        await atFullSpeed(waitFor("Every key is written", () => writers.done.size === KEYS));
        await writers.stop();
        assert.deepEqual(writers.errors, []);
        for (const [key, count] of writers.done) {
          assert.equal(fromUtf8((await table.get(key, "n"))!), `${count}`, key);
        }
        const seen: string[] = [];
        for await (const { hashKey, sortKey } of table.fullScan()) {
          seen.push(`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`);
        }
        assert.equal(seen.length, 2 * KEYS, "No row is missing, and none comes twice");
        assert.equal(new Set(seen).size, 2 * KEYS);
        const isClean = async () => (await client.admin.splitTable("t", "query")).uncleaned === 0;
        await waitFor("Rows of the other halves are removed", isClean, { timeoutMs: WAIT_MS });
      } finally {
        await client.close();
      }
      await cluster.stopAll();
      for (let index = 0; index < COUNT; index++) {
        const engine = await openOffline(placeOf(cluster, index));
        try {
          for await (const [key] of rowsIn(engine, () => true, new WriteBatch())) {
            assert.equal(partitionIndexOfKey(key, COUNT), index);
          }
        } finally {
          await engine.close();
        }
      }
    },
  );
});

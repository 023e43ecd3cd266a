// Transactions over two tables go on while one of them takes in a set, and is then replaced by its backup: each is whole in every read of
// one moment, and none stays open. docs/develop/transactions.md, "Other features".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, StoreError } from "../../src/client/mod.ts";
import { makeSet } from "../support/bulk_set.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 90_000;
const PARTITIONS = 2;
const KEYS = Array.from({ length: 8 }, (_, i) => `k${i}`);
const CLERKS = 4;

/** Each transaction puts its number into the same row of all hash keys of "t", and counts in "home". */
class Clerks {
  done = 0;
  unknown = 0;
  readonly errors: unknown[] = [];
  #number = 0;
  #isOver = false;
  readonly #running: Promise<void>[];

  constructor(readonly client: Cluster) {
    this.#running = Array.from({ length: CLERKS }, () => this.#work());
  }

  async #work(): Promise<void> {
    while (!this.#isOver) {
      const value = String(++this.#number);
      const changes = [{ put: "x", value }];
      try {
        await this.client.write([
          { table: "home", hashKey: "h", changes: [{ incr: "n" }] },
          ...KEYS.map((hashKey) => ({ table: "t", hashKey, changes })),
        ]);
        this.done++;
      } catch (error) {
        if (!(error instanceof StoreError)) this.errors.push(error);
        else if (error.outcome === "unknown") this.unknown++;
      }
    }
  }

  /** Waits for more transactions. */
  async more(): Promise<void> {
    const until = this.done + 10;
    await waitFor(() => `only ${this.done} of ${until}`, () => this.done >= until, {
      timeoutMs: WAIT_MS,
    });
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }
}

/** What the hash keys have as of one moment. */
async function values(client: Cluster): Promise<string[]> {
  const rows = KEYS.map((hashKey) => ({ table: "t", hashKey, sortKeys: ["x"] }));
  return (await client.read(rows)).map(([value]) => value === undefined ? "" : fromUtf8(value));
}

function isWhole(found: readonly string[]): boolean {
  return found.every((one) => one === found[0]);
}

async function load(client: Cluster, folder: string): Promise<void> {
  await client.admin.bulkLoad("t", "start", { store: "here", folder });
  let status = await client.admin.bulkLoad("t", "query");
  const isOver = async () => {
    const found = await values(client);
    assert.ok(isWhole(found), `a transaction in parts: ${found}`);
    return (status = await client.admin.bulkLoad("t", "query")).endedAt > 0;
  };
  await waitFor(() => `The load ends: ${JSON.stringify(status)}`, isOver, { timeoutMs: WAIT_MS });
  assert.equal(status.state, "succeeded", status.detail);
}

Deno.test("Transactions go on through a bulk load and a restore of their table", async () => {
  const store = makeStore();
  await withCluster({ replicas: 1, settings: store.settings }, async (cluster) => {
    await cluster.createTable("home", 1, 1);
    await cluster.createTable("t", PARTITIONS, 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    try {
      const clerks = new Clerks(client);
      await clerks.more();
      await makeSet(
        `${store.dir}/objects/bulk/set`,
        PARTITIONS,
        KEYS.map((key) => [key, "f", "set"]),
      );
      await load(client, "set");
      for (const key of KEYS) {
        assert.equal(fromUtf8((await client.table("t").get(key, "f"))!), "set");
      }
      await clerks.more();
      const backup = await backUp(cluster, ["t"]);
      const { state, detail } = await restore(client, { backup, table: "t", replace: true });
      assert.equal(state, "done", detail);
      await clerks.more();
      await clerks.stop();
      assert.deepEqual(clerks.errors, []);
      const found = await values(client);
      assert.ok(isWhole(found) && found[0] !== "", `a transaction in parts: ${found}`);
      const count = Number(fromUtf8((await client.table("home").get("h", "n"))!));
      const { done, unknown } = clerks;
      assert.ok(count >= done && count <= done + unknown, `${count}: ${done} and ${unknown}`);
      const areNone = async () =>
        await client.admin.remoteCommand(cluster.addressOf("r1"), "transactions", []) === "[]";
      await waitFor("a transaction stays open", areNone, { timeoutMs: WAIT_MS });
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});

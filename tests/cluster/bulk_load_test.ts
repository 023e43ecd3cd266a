// A table takes in sets while it is read and written on real servers that die: clients do not notice, every row of the set is
// there, later writes win, and a set that is damaged changes nothing. docs/develop/bulk-load.md, "Loading".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, StoreError, type Table } from "../../src/client/mod.ts";
import type { LoadStatus } from "../../src/client/mod.ts";
import { MARK } from "../../storage/objects/directory_store.ts";
import { makeSet, type SetRow } from "../support/bulk_set.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { coded } from "../support/errors.ts";
import { pace } from "../support/pace.ts";

const WAIT_MS = 90_000;
const PARTITIONS = 4;
const ROWS = 20_000;
const COUNTERS = 40;

function rowsOf(night: string, count: number): SetRow[] {
  return Array.from({ length: count }, (_, i) => [`user${i}`, "f", `${night} ${i}`]);
}

/** Clients at work: counters that must not lose anything, and rows that must always be there. */
class Clients {
  readonly errors: unknown[] = [];
  readonly counts = new Map<string, number>();
  readonly getMs: number[] = [];
  writeMsMax = 0;
  #isOver = false;
  readonly #running: Promise<void>[];

  constructor(table: Table) {
    const write = async (i: number) => {
      const key = `counter${i}`;
      await table.incr(key, "n", 1);
      this.counts.set(key, (this.counts.get(key) ?? 0) + 1);
    };
    const read = async (i: number) => {
      const before = performance.now();
      assert.ok(await table.get(`user${i * 7 % 1000}`, "f") !== undefined);
      this.getMs.push(performance.now() - before);
    };
    this.#running = [
      ...Array.from({ length: 4 }, (_, n) =>
        this.#run(n, write, (ms) => {
          this.writeMsMax = Math.max(this.writeMsMax, ms);
        })),
      ...Array.from({ length: 2 }, (_, n) => this.#run(n, read, () => {})),
    ];
  }

  async #run(
    start: number,
    work: (i: number) => Promise<void>,
    took: (ms: number) => void,
  ): Promise<void> {
    for (let i = start; !this.#isOver; i++) {
      const before = performance.now();
      await work(i % COUNTERS).catch((error) => this.errors.push(error));
      took(performance.now() - before);
      await pace();
    }
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }
}

/** Waits for the end of a load; meta may be away meanwhile. */
async function ended(client: Cluster): Promise<LoadStatus> {
  let status: LoadStatus | undefined;
  const isOver = async () => {
    try {
      status = await client.admin.bulkLoad("t", "query");
      return status.endedAt > 0;
    } catch (error) {
      if (error instanceof StoreError) return false;
      throw error;
    }
  };
  await waitFor(() => `The load ends: ${JSON.stringify(status)}`, isOver, { timeoutMs: WAIT_MS });
  return status!;
}

async function read(table: Table, key: string, sortKey = "f"): Promise<string | undefined> {
  const value = await table.get(key, sortKey);
  return value && fromUtf8(value);
}

/** A store with its file, for the story and its servers. */
class Shelf {
  readonly dir = Deno.makeTempDirSync();
  readonly file = `${this.dir}/stores.toml`;

  constructor() {
    Deno.writeTextFileSync(`${this.dir}/${MARK}`, "");
    Deno.writeTextFileSync(this.file, `[shelf]\nurl = "file://${this.dir}"\n`);
  }

  /** Makes a set and begins to load it. */
  async load(client: Cluster, night: string, rows: number, madeAt = Date.now(), replace = false) {
    await makeSet(`${this.dir}/bulk/${night}`, PARTITIONS, rowsOf(night, rows), madeAt);
    const from = { store: "shelf", folder: night, replace };
    const { state, rows: found } = await client.admin.bulkLoad("t", "start", from);
    assert.deepEqual([state, found], ["copying", rows]);
    return from;
  }
}

Deno.test("A table takes sets in under load while servers die, and a damaged one changes nothing", async () => {
  const shelf = new Shelf();
  const settings = { "backup-stores": shelf.file };
  try {
    await withCluster({ settings }, async (cluster) => {
      await cluster.createTable("t", PARTITIONS, 3);
      const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
      const table = client.table("t");
      await table.batchSet(Array.from({ length: 1000 }, (_, i) => (
        { hashKey: `user${i}`, sortKey: "f", value: "before" }
      )));
      await table.set("only-before", "f", "kept");
      const clients = new Clients(table);
      try {
        await underLoad(shelf, cluster, client, clients);
        await clients.stop();
        assert.deepEqual(clients.errors, []);
        for (const [key, count] of clients.counts) {
          assert.equal(await read(table, key, "n"), `${count}`, key);
        }
        await failing(shelf.dir, client, table);
        await older(shelf, client, table);
        await smaller(shelf, client, table);
        await splitMeanwhile(shelf, cluster, client);
      } finally {
        await clients.stop();
        await client.close();
      }
    });
  } finally {
    Deno.removeSync(shelf.dir, { recursive: true });
  }
});

async function underLoad(
  shelf: Shelf,
  cluster: TestCluster,
  client: Cluster,
  clients: Clients,
): Promise<void> {
  const table = client.table("t");
  const from = await shelf.load(client, "monday", ROWS);
  await assert.rejects(client.admin.bulkLoad("t", "start", from), coded("INVALID_STATE"));
  const first = await ended(client);
  assert.deepEqual([first.state, first.taken], ["succeeded", PARTITIONS], first.detail);
  const gets = clients.getMs.toSorted((a, b) => a - b);
  const p99 = gets[Math.floor(gets.length * 0.99)] ?? 0;
  const longest = clients.writeMsMax.toFixed();
  console.log(`The longest write took ${longest} ms, P99 of gets ${p99.toFixed(1)} ms`);
  assert.equal(await read(table, "user999"), "monday 999");
  let [copied, taken, holds] = [0, 0, 0];
  for (const name of ["r1", "r2", "r3"]) {
    const port = await cluster.probe.httpPort(cluster.addressOf(name));
    const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    const numberOf = (metric: string) =>
      Number(new RegExp(`^pegasus_bulk_load_${metric} (\\d+)$`, "m").exec(text)?.[1] ?? 0);
    copied += numberOf("bytes_total");
    taken += numberOf("rows_total");
    holds += numberOf("hold_seconds_count");
  }
  assert.ok(copied > 3 * ROWS, `${copied} bytes came from the store`);
  // The answer of a secondary's last partition may come a little later.
  assert.ok(taken >= ROWS && holds >= PARTITIONS, `${taken} rows in ${holds} exchanges`);
  await table.set("user999", "f", "later");

  // The next night, while a member and meta's leader die.
  await shelf.load(client, "tuesday", ROWS);
  for (const victim of ["r2", "m1"]) {
    await cluster.kill(victim);
    await cluster.start(victim);
  }
  const second = await ended(client);
  assert.deepEqual([second.state, second.taken], ["succeeded", PARTITIONS], second.detail);
  assert.equal(await read(table, "user999"), "tuesday 999");
  assert.equal(await read(table, "only-before"), "kept");
}

/** Sets that were made before the last one. */
async function older(shelf: Shelf, client: Cluster, table: Table): Promise<void> {
  const yesterday = Date.now() - 86_400_000;
  await shelf.load(client, "old", 500, yesterday, true);
  assert.equal((await ended(client)).state, "succeeded");
  const seen = new Set<string>();
  for await (const { hashKey, value } of table.fullScan()) {
    assert.match(fromUtf8(value), /^old /);
    seen.add(fromUtf8(hashKey));
  }
  assert.equal(seen.size, 500);
  // Over its own rows: the tables are made anew, and win over what was written before.
  await table.set("user7", "f", "between");
  await shelf.load(client, "old", 500, yesterday);
  assert.equal((await ended(client)).state, "succeeded");
  assert.equal(await read(table, "user7"), "old 7");
  for await (const { value } of table.fullScan()) assert.match(fromUtf8(value), /^old /);
}

/** A set for fewer partitions: each takes its own rows of a part that has those of others, too. */
async function smaller(shelf: Shelf, client: Cluster, table: Table): Promise<void> {
  await makeSet(`${shelf.dir}/bulk/half`, PARTITIONS / 2, rowsOf("half", 500));
  const { admin } = client;
  await admin.bulkLoad("t", "start", { store: "shelf", folder: "half", replace: true });
  assert.equal((await ended(client)).state, "succeeded");
  const values = new Set<string>();
  for await (const { value } of table.fullScan()) values.add(fromUtf8(value));
  assert.deepEqual([values.size, await table.fullScan().count()], [500, 500]);
  assert.equal(await read(table, "user77"), "half 77");
}

/** Meta dies while rows are taken in, and an operator wants a split of the next leader before it knows of the load. */
async function splitMeanwhile(shelf: Shelf, cluster: TestCluster, client: Cluster): Promise<void> {
  await shelf.load(client, "last", ROWS, Date.now(), true);
  const isTakingIn = async () => {
    const { state } = await client.admin.bulkLoad("t", "query");
    return state === "ingesting" || state === "succeeded";
  };
  await waitFor(isTakingIn, { timeoutMs: WAIT_MS });
  await cluster.kill("m1");
  const isBegun = async () => {
    try {
      await client.admin.splitTable("t", "start");
      return true;
    } catch (error) {
      // Refused as long as the load runs.
      if (error instanceof StoreError) return false;
      throw error;
    }
  };
  await Promise.all([waitFor("The split begins after the load", isBegun), cluster.start("m1")]);
  const { state, detail } = await ended(client);
  assert.equal(state, "succeeded", detail);
  assert.equal(await client.table("t").fullScan().count(), ROWS);
}

/** Sets that cannot be taken in end in a clear state, and nothing has changed. */
async function failing(store: string, { admin }: Cluster, table: Table): Promise<void> {
  const client = { admin } as Cluster;
  const from = { store: "shelf", folder: "bad" };
  await assert.rejects(admin.bulkLoad("t", "start", from), /bad/);
  await makeSet(`${store}/bulk/other`, 3, rowsOf("other", 10));
  const other = { ...from, folder: "other" };
  await assert.rejects(admin.bulkLoad("t", "start", other), /--partitions 4/);
  await makeSet(`${store}/bulk/bad`, PARTITIONS, rowsOf("bad", ROWS));
  const [file] = [...Deno.readDirSync(`${store}/bulk/bad/2`)].filter(({ name }) =>
    name.endsWith("ldb")
  );
  const path = `${store}/bulk/bad/2/${file!.name}`;
  const bytes = Deno.readFileSync(path);
  bytes[1000]! ^= 1;
  Deno.writeFileSync(path, bytes);
  await admin.bulkLoad("t", "start", from);
  const { state, taken, detail } = await ended(client);
  assert.deepEqual([state, taken], ["failed", 0]);
  assert.match(detail, /Partition 1\.2 on .*ldb" has a wrong checksum/);
  assert.equal(await read(table, "user5"), "tuesday 5");
}

// A program that follows a table on real servers while they die and the table becomes larger. It stops anywhere, and goes on
// from the last position that it kept: it hears of every write, those of a hash key in order, and what it builds of them
// is what the table has.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, StoreError, type Table } from "../../src/client/mod.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { withProxy } from "../support/proxy.ts";
import { waitFor } from "../support/wait.ts";
import { sharedCluster } from "../support/shared_cluster.ts";
import { atFullSpeed, pace } from "../support/pace.ts";

const WAIT_MS = 90_000;
const KEYS = 60;
const WRITERS = 6;

/** Writes 1, 2, 3, ... to each of its keys, now and then with a delete in between. */
class Counters {
  /** Last value of each key; negative: deleted behind it. */
  readonly last = new Map<string, number>();
  readonly #table: Table;
  readonly #running: Promise<void>[];
  #isOver = false;

  constructor(table: Table) {
    this.#table = table;
    this.#running = Array.from({ length: WRITERS }, (_, writer) => this.#run(writer));
  }

  async #run(writer: number): Promise<void> {
    for (let round = 1; !this.#isOver; round++) {
      for (let i = writer; i < KEYS && !this.#isOver; i += WRITERS) {
        const key = `k${i}`;
        await this.#table.set(key, "n", String(round));
        this.last.set(key, round);
        await pace();
        if ((round + i) % 7 !== 0) continue;
        await this.#table.del(key, "n");
        this.last.set(key, -round);
      }
    }
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }
}

/** What follows the table, as it would in a process that is ended again and again. */
class Follower {
  /** By hash key, as {@link Counters.last}. */
  readonly heard = new Map<string, number>();
  changes = 0;
  starts = 0;
  position = "now";
  /** The first position is there: nothing that is written from now on may be missed. */
  readonly begun: Promise<void>;
  readonly #table: Table;
  readonly #running: Promise<void>;
  #begin!: () => void;
  #isOver = false;

  constructor(table: Table) {
    this.#table = table;
    this.begun = new Promise((begin) => this.#begin = begin);
    this.#running = this.#run();
  }

  async #run(): Promise<void> {
    while (!this.#isOver) {
      this.starts++;
      // Other lengths each time, so that it ends in the middle of mutations, partitions and answers.
      let left = 1 + (this.starts * 97) % 300;
      const options = { from: this.position, progressMs: 100, old: true };
      for await (const change of this.#table.changes(options)) {
        this.position = change.position;
        if (change.kind === "progress" || change.kind === "ready") {
          this.#begin();
          if (this.#isOver) return;
          continue;
        }
        this.changes++;
        const key = fromUtf8(change.hashKey);
        const before = this.heard.get(key) ?? 0;
        assert.equal(change.old && fromUtf8(change.old), before > 0 ? `${before}` : undefined);
        if (change.kind === "put" || change.kind === "row") {
          const value = Number(fromUtf8(change.value));
          assert.equal(value, Math.abs(before) + 1, `${key}: a write is missing, or not in order`);
          this.heard.set(key, value);
        } else {
          assert(before > 0, `${key}: a delete of nothing`);
          this.heard.set(key, -before);
        }
        if (--left === 0) break;
      }
    }
  }

  /** Waits until it has heard of all of them. */
  async end(last: ReadonlyMap<string, number>): Promise<void> {
    const isThere = async () => {
      await Promise.race([this.#running, Promise.resolve()]);
      return [...last].every(([key, value]) => this.heard.get(key) === value);
    };
    try {
      await waitFor("It hears of the last write of every key", isThere);
    } finally {
      this.#isOver = true;
      await this.#running;
    }
  }
}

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

/** Waits until servers have heard that values from before are wanted. */
async function keepOldValues({ admin }: Cluster, table: Table): Promise<void> {
  await admin.updateEnvs("t", { set: { "changes.old_value": "true" } });
  const keys = Array.from({ length: 16 }, (_, i) => `old${i}`);
  const isHeard = async () => {
    const feed = table.changes({ old: true });
    let left = 0;
    for await (const change of feed) {
      if (change.kind === "put" && change.old === undefined && change.value[0] === 50) return false;
      if (change.kind === "put" && change.value[0] === 50 && --left === 0) return true;
      if (change.kind !== "progress" || left > 0) continue;
      left = keys.length;
      for (const value of ["1", "2"]) {
        await Promise.all(keys.map((key) => table.set(key, "n", value)));
      }
    }
    return false;
  };
  await waitFor("Servers know of the variable", isHeard, { timeoutMs: WAIT_MS });
  for (const key of keys) await table.del(key, "n");
}

async function followed(cluster: TestCluster, story: (client: Cluster) => Promise<void>) {
  await cluster.createTable("t", 2, 3);
  const client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
  try {
    const table = client.table("t");
    await keepOldValues(client, table);
    const follower = new Follower(table);
    await follower.begun;
    const counters = new Counters(table);
    await story(client);
    await atFullSpeed(waitFor(() => follower.starts > 5 && follower.changes > 1000));
    await counters.stop();
    await follower.end(counters.last);
    const rows = new Map<string, number>();
    for await (const { hashKey, value } of table.fullScan()) {
      rows.set(fromUtf8(hashKey), Number(fromUtf8(value)));
    }
    const built = [...follower.heard].filter(([, value]) => value > 0);
    assert.deepEqual(new Map(built.toSorted()), new Map([...rows].toSorted()));
  } finally {
    await client.close();
  }
}

const withShared = sharedCluster({ replicas: 1 });

Deno.test("Who follows a table hears of each write once, while servers die and partitions become more", () =>
  withCluster(
    { settings: { "checkpoint-interval": "2s", "shards": 2 } },
    (cluster) =>
      followed(cluster, async (client) => {
        for (const [to, victim] of [[4, "r2"], [8, "r3"]] as const) {
          const growing = split(client, to);
          await cluster.kill(victim);
          await cluster.start(victim);
          await growing;
          await cluster.waitForTable("t", 3);
        }
        await cluster.stop("r1");
        await cluster.start("r1");
        await cluster.waitForTable("t", 3);
      }),
  ));

Deno.test("All rows and what changes meanwhile make the table, for one prefix and in full", () =>
  withShared(async (cluster) => {
    await cluster.createTable("t", 4, 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    try {
      const table = client.table("t");
      const old = Array.from({ length: 3000 }, (_, i) => {
        return { hashKey: `k${i}`, sortKey: "n", value: "old" };
      });
      await table.batchSet(old);
      const counters = new Counters(table);
      // Both read all rows while these are written and deleted.
      const built = await Promise.all(["", "k1"].map((prefix) => build(table, prefix, counters)));
      for (const [i, prefix] of ["", "k1"].entries()) {
        const rows = new Map<string, string>();
        const filter = { hashKeyFilter: { type: "prefix" as const, pattern: prefix } };
        for await (const { hashKey, value } of table.fullScan(filter)) {
          rows.set(fromUtf8(hashKey), fromUtf8(value));
        }
        // The other one may have written its last rows later.
        const first = (all: Iterable<[string, string]>) =>
          new Map([...all].filter(([key]) => !key.includes("end")).toSorted());
        assert.deepEqual(first(built[i]!), first(rows));
      }
    } finally {
      await client.close();
    }
  }));

Deno.test("A row that was there in the beginning has the version that its change had", () =>
  withShared(async (cluster) => {
    await cluster.createTable("t", 2, 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    try {
      const table = client.table("t");
      const written = new Map<string, bigint>();
      for await (const change of table.changes()) {
        if (change.kind === "put") written.set(fromUtf8(change.hashKey), change.version);
        else if (written.size === 0) {
          for (const key of ["a", "b"]) await table.set(key, "n", "x");
        }
        if (written.size === 2) break;
      }
      const rows = new Map<string, bigint>();
      for await (const change of table.changes({ from: "rows" })) {
        if (change.kind !== "row") break;
        assert.equal(fromUtf8(change.value), "x");
        rows.set(fromUtf8(change.hashKey), change.version);
      }
      assert.deepEqual(new Map([...rows].toSorted()), new Map([...written].toSorted()));
      assert(written.get("a")! > 0n);
    } finally {
      await client.close();
    }
  }));

/** What a program has that begins with all rows, once nothing is written any more and it has heard of that. */
async function build(table: Table, prefix: string, counters: Counters) {
  const rows = new Map<string, string>();
  let isLast = false;
  for await (const change of table.changes({ from: "rows", prefix, progressMs: 500 })) {
    if (change.kind === "put" || change.kind === "row") {
      rows.set(fromUtf8(change.hashKey), fromUtf8(change.value));
    } else if (change.kind === "delete") rows.delete(fromUtf8(change.hashKey));
    else if (change.kind === "ready") {
      await counters.stop();
      // Comes last, in every partition.
      const ends = Array.from({ length: 40 }, (_, i) => `${prefix}end${i}`);
      await Promise.all(ends.map((key) => table.set(key, "n", prefix)));
      isLast = true;
    }
    const isThere = (_: unknown, i: number) => rows.get(`${prefix}end${i}`) === prefix;
    if (isLast && Array.from({ length: 40 }).every(isThere)) return rows;
  }
  return rows;
}

/** Events of a stream until there are so many, without those that only tell how far it is. */
async function eventsOf(
  url: string,
  count: number,
  headers: HeadersInit = {},
  last?: string,
): Promise<string[]> {
  const response = await fetch(url, { headers });
  assert.equal(response.status, 200);
  const events: string[] = [];
  let rest = "";
  for await (const text of response.body!.pipeThrough(new TextDecoderStream())) {
    const parts = (rest + text).split("\n\n");
    rest = parts.pop()!;
    events.push(...parts.filter((event) => !event.includes("event: progress")));
    if (events.length >= count || events.at(-1)?.includes(`event: ${last}`)) break;
  }
  return events;
}

Deno.test("A proxy tells changes as events, and goes on behind the last one that was heard", () =>
  withShared(async (cluster) => {
    await cluster.createTable("t", 4, 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    try {
      const table = client.table("t");
      for (let i = 0; i < 9; i++) await table.set(`k${i}`, "n", "x");
      await withProxy({ one: cluster.metas }, [], async ({ http }) => {
        const url = `${http}/tables/t/changes`;
        const rows = await eventsOf(`${url}?from=rows`, 10);
        assert.match(rows.at(-1)!, /event: ready/);
        const [, position] = /^id: (\S+)$/m.exec(rows.at(-1)!)!;
        // There is no follower.
        await table.set("k1", "n", "y");
        await table.del("k1", "n");
        const resumed = await eventsOf(url, 2, { "last-event-id": position! });
        assert.deepEqual(resumed.map((event) => /^event: (\w+)$/m.exec(event)![1]), [
          "put",
          "delete",
        ]);
        const wrong = await fetch(`${url}?from=${position}x`);
        assert.equal(wrong.status, 400, await wrong.text());
        const gone = await fetch(`${http}/tables/missing/changes`);
        assert.equal(gone.status, 404, await gone.text());
      });
    } finally {
      await client.close();
    }
  }));

/** Copies a table with an EventSource whose first connection breaks after three rows, which `between` then gets. */
async function copyWithBreak(url: string, between: (keys: string[]) => Promise<unknown>) {
  const [copy, errors] = [new Set<string>(), [] as string[]];
  const relay = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const id = request.headers.get("last-event-id");
    if (id !== null) await between([...copy]);
    const events = await eventsOf(
      url,
      id === null ? 3 : Infinity,
      id === null ? {} : { "last-event-id": id },
      "ready",
    );
    const text = (id === null ? events.slice(0, 3) : events).join("\n\n");
    return new Response(`retry: 10\n${text}\n\n`, {
      headers: { "content-type": "text/event-stream" },
    });
  });
  const source = new EventSource(`http://127.0.0.1:${relay.addr.port}`);
  source.addEventListener("row", ({ data }) => copy.add(JSON.parse(data).hash_key));
  source.addEventListener("delete", ({ data }) => copy.delete(JSON.parse(data).hash_key));
  source.addEventListener("error", ({ data }) => {
    if (data === undefined) return;
    errors.push(JSON.parse(data).error);
    copy.clear();
  });
  await new Promise((resolve) => source.addEventListener("ready", () => resolve(source.close())));
  await relay.shutdown();
  return { keys: [...copy].sort(), errors };
}

Deno.test("An EventSource that reconnects in its initial scan gets an exact copy", () =>
  withShared(async (cluster) => {
    await cluster.createTable("scanned", 2, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    const table = client.table("scanned");
    const keys = new Set(Array.from({ length: 12 }, (_, i) => `k${i}`));
    for (const key of keys) await table.set(key, "n", "x");
    const remove = (received: string[]) =>
      Promise.all(received.map((key) => keys.delete(key) && table.del(key, "n")));
    await withProxy({ one: cluster.metas }, [], async ({ http }) => {
      for (
        const [query, errors, left] of [["&resumable=true", [], 9], ["", [], 6]]
      ) {
        const copy = await copyWithBreak(
          `${http}/tables/scanned/changes?from=rows${query}`,
          remove,
        );
        assert.deepEqual([copy, keys.size], [{ keys: [...keys].sort(), errors }, left]);
      }
    });
  }));

Deno.test("The shell prints a position and a command that can resume a scan", () =>
  withShared(async (cluster) => {
    await cluster.createTable("printed", 1, 1);
    const commands = "use printed; set a s v; set b s v; changes --from rows -n 1";
    const shell = async (...flags) => {
      const args = ["run", "-A", MAIN, "shell", "--meta", cluster.metas[0], ...flags];
      const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
      return fromUtf8(stdout) + fromUtf8(stderr);
    };
    assert.match(await shell("-e", commands), /to resume: changes --from rows\.\S+/);
    const json = await shell("--json", "-e", `${commands}; changes --from rows --resumable -n 1`);
    assert.match(json, /"position": ?"rows\..*"position": ?"rows\./s);
  }));

/** The first event of a feed that is not `progress`, or the name of its error. `write` runs once the feed has started. */
async function firstEvent(feed, write) {
  try {
    for await (const change of feed) {
      if (change.kind !== "progress") return change.kind;
      await write?.();
      write = undefined;
    }
  } catch (error) {
    return error.codeName;
  }
}

Deno.test("A subscription is lost when another table takes the name, until it is forgotten or starts from the rows", () =>
  withShared(async (cluster) => {
    await cluster.createTable("taken", 2, 1);
    await withProxy({ one: cluster.metas }, [], async ({ address }) => {
      const follow = async (name, from = "now", meta = cluster.metas) => {
        await using client = openCluster({ meta, timeoutMs: WAIT_MS });
        const table = client.table("taken");
        return await firstEvent(table.changes({ name, from }), () => table.set("k", "", "v"));
      };
      await using client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
      for (const name of ["forgotten", "rescanned"]) assert.equal(await follow(name), "put");
      await cluster.createTable("taker", 2, 1);
      await client.admin.renameTable("taken", "given");
      await client.admin.renameTable("taker", "taken");
      assert.equal(await follow("forgotten"), "POSITION_LOST");
      assert.equal(await follow("forgotten", "now", [address]), "POSITION_LOST");
      assert.equal(await follow("new"), "put");
      assert.equal(await follow("rescanned", "rows"), "row");
      await client.table("taken").changes({ name: "forgotten" }).forget();
      assert.equal(await follow("forgotten"), "put");
      await client.admin.dropTable("taken");
      await cluster.createTable("taken", 2, 1);
      assert.equal(await follow("new"), "POSITION_LOST");
    });
  }));

Deno.test("A consumer that starts ends the previous one, whose requests no longer move the position", () =>
  withShared(async (cluster) => {
    await cluster.createTable("fenced", 1, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    const table = client.table("fenced");
    const start = async () => {
      const run = table.changes({ name: "index" })[Symbol.asyncIterator]();
      await run.next();
      return run;
    };
    const earlier = await start();
    await table.set("k", "", "v");
    while ((await earlier.next()).value.kind !== "put");
    // The earlier run has the change, and would confirm it with its next request.
    await (await start()).return();
    assert.equal(await firstEvent(earlier), "POSITION_LOST");
    assert.equal(await firstEvent(table.changes({ name: "index" })), "put");
  }));

Deno.test("A feed with previous values is refused unless the table records them", () =>
  withShared(async (cluster) => {
    await cluster.createTable("unrecorded", 1, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    const table = client.table("unrecorded");
    const follow = () => firstEvent(table.changes({ old: true }), () => table.set("k", "", "v"));
    assert.equal(await follow(), "INVALID_ARGUMENT");
    await client.admin.updateEnvs("unrecorded", { set: { "changes.old_value": "true" } });
    assert.equal(await follow(), "put");
  }));

Deno.test("Servers remember where a subscription is, also when all of them are killed at once", () =>
  withCluster({ settings: { "checkpoint-interval": "2s" } }, async (cluster) => {
    await cluster.createTable("t", 2, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: WAIT_MS });
    try {
      const table = client.table("t");
      const name = "index";
      const heard = new Set<string>();
      const follow = async (count: number, from: string) => {
        for await (const change of table.changes({ name, from, progressMs: 100 })) {
          if (change.kind === "put" || change.kind === "row") heard.add(fromUtf8(change.sortKey));
          else if (heard.size >= count) return;
        }
      };
      const write = async (from: number, to: number) => {
        for (let i = from; i < to; i++) await table.set(`k${i % 5}`, `${i}`, "x");
      };
      await write(0, 10);
      await follow(10, "rows");
      await write(10, 20);
      await cluster.killAll();
      await cluster.startAll();
      await cluster.waitForTable("t", 3);
      await write(20, 25);
      // It goes on where it was: "now" would miss ten.
      await follow(25, "now");
      assert.equal(heard.size, 25);
      await table.changes({ name }).forget();
      heard.clear();
      const again = follow(1, "now");
      const isOver = again.then(() => true);
      for (let i = 100; !await Promise.race([isOver, pause(200)]); i++) await write(i, i + 1);
      assert(![...heard].some((key) => Number(key) < 100), "Its place is not remembered");
    } finally {
      await client.close();
    }
  }));

function pause(ms: number): Promise<false> {
  return new Promise((resolve) => setTimeout(() => resolve(false), ms));
}

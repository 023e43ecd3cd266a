// A table lives in two clusters of real processes: what is written in the one is in the other, whichever server is killed, and however
// long the other one is away. docs/internals/duplication.md.

import assert from "node:assert/strict";
import { sleep } from "../../src/base/async.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { systemClock } from "../../src/base/clock.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { MetaClient } from "../../src/client/routes/meta_client.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { dupEnv, type DupRecord, type DupRole, ROLE_ENV } from "../../src/schema/dup_records.ts";
import { DupStatus, type StreamStatus } from "../../src/schema/messages/dup_rpc.ts";
import { ListTables } from "../../src/schema/messages/meta_rpc.ts";
import { ChangeDups, Clusters } from "../../src/schema/messages/regions_rpc.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { differingRows } from "../support/differing_rows.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";
import { pace } from "../support/pace.ts";

const WAIT_MS = 180_000;
const CALL = { timeoutMs: 30_000 };
const TABLE = "orders";

/** The log is given back as soon as it may be. */
const SMALL_LOGS = {
  "dup-log-bytes-max": "1MiB",
  "private-log-segment-bytes": "64KiB",
  "private-log-reserve-bytes": "0B",
  "cache-bytes-max": "64KiB",
  "checkpoint-interval": "1s",
};

/** One of the two clusters, as a user and as its administrator. */
class Side {
  readonly client: Cluster;
  readonly #rpc = new TcpRpcClient({ identity: { cluster: "", node: "", role: "shell" } });
  readonly #meta: MetaClient;

  constructor(readonly cluster: TestCluster, readonly id: number, readonly name: string) {
    this.client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    this.#meta = new MetaClient(this.#rpc, cluster.metas, systemClock, () => {});
  }

  /** Makes two clusters known here. */
  async know(sides: readonly Side[]): Promise<void> {
    for (const { id, name, cluster } of sides) {
      const self = id === this.id;
      const add = { id, name, self, metas: self ? [] : cluster.metas };
      await this.#meta.call(Clusters, { add }, CALL);
    }
  }

  /** Says where the table is shipped, and who writes it. */
  async share(role: DupRole, dup: DupRecord): Promise<void> {
    const { tables } = await this.#meta.call(ListTables, { status: "available" }, CALL);
    const { revision } = tables.find(({ name }) => name === TABLE)!;
    const set = new Map([[ROLE_ENV, JSON.stringify(role)], [dupEnv(1), JSON.stringify(dup)]]);
    await this.#meta.call(ChangeDups, { table: TABLE, revision, set, remove: [] }, CALL);
  }

  /** Streams of the servers that answer. */
  async streams(): Promise<StreamStatus[]> {
    const servers = this.cluster.running().filter((name) => name.startsWith("r"));
    const all = await Promise.all(
      servers.map((name) =>
        this.#rpc.call(this.cluster.addressOf(name), DupStatus, { table: 0 }, 5000).then(
          ({ streams }) => streams,
          () => [],
        )
      ),
    );
    return all.flat();
  }

  /** As monitoring reads it. */
  async lagSeconds(): Promise<number> {
    const lags = ["r1", "r2"].map(async (name) => {
      const port = await this.cluster.probe.httpPort(this.cluster.addressOf(name));
      const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
      const found = /^pegasus_dup_lag_seconds\{table="orders",cluster="east"\} (\S+)$/m.exec(text);
      return Number(found?.[1] ?? 0);
    });
    return Math.max(...await Promise.all(lags));
  }

  async rows(): Promise<Map<string, string>> {
    const rows = new Map<string, string>();
    for await (const { hashKey, sortKey, value } of this.client.table(TABLE).fullScan()) {
      rows.set(`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`, fromUtf8(value));
    }
    return rows;
  }

  async close(): Promise<void> {
    await this.client.close();
    await this.#rpc.close();
  }
}

/** Runs a story with a table that west writes and east follows. Partition counts differ. */
async function withTwo(story: (west: Side, east: Side) => Promise<void>): Promise<void> {
  const options = { replicas: 2, settings: SMALL_LOGS };
  await withCluster(options, async (first) => {
    await withCluster(options, async (second) => {
      const [west, east] = [new Side(first, 1, "west"), new Side(second, 2, "east")];
      try {
        await first.createTable(TABLE, 2, 2);
        await second.createTable(TABLE, 4, 2);
        for (const side of [west, east]) await side.know([west, east]);
        await west.client.table(TABLE).batchSet(Array.from({ length: 500 }, (_, i) => (
          { hashKey: `old${i % 50}`, sortKey: `${i}`, value: `${i}` }
        )));
        const dup = { table: TABLE, state: "running", failMode: "slow", createdAt: 0 } as const;
        const role = { term: 1, masters: [1] };
        await east.share({ ...role, self: 2 }, { ...dup, cluster: 1, begin: "log" });
        await west.share({ ...role, self: 1 }, { ...dup, cluster: 2, begin: "rows" });
        await story(west, east);
      } finally {
        await Promise.all([west.close(), east.close()]);
      }
    });
  });
}

/** Waits until both have the same rows, and returns their number. */
async function waitForEqual(west: Side, east: Side): Promise<number> {
  let told = "";
  const areEqual = async () => {
    const [ours, theirs] = await Promise.all([west.rows(), east.rows()]);
    const differing = [...new Set([...ours.keys(), ...theirs.keys()])]
      .filter((key) => ours.get(key) !== theirs.get(key));
    told = `${differing.length} of ${ours.size} rows differ, as ${differing[0]}`;
    return differing.length === 0 && ours.size;
  };
  return await waitFor(areEqual, { intervalMs: 500 }).catch(async (cause) => {
    throw new Error(`${told}: ${JSON.stringify(await west.streams())}`, { cause });
  });
}

Deno.test("Two clusters: a follower has what was there, and what is written while servers are killed", async () => {
  await withTwo(async (west, east) => {
    const orders = west.client.table(TABLE);
    let isOver = false;
    const write = async (writer: number) => {
      for (let i = 0; !isOver; i++) {
        const [hashKey, sortKey] = [`h${(7 * i + writer) % 40}`, `${i % 20}`];
        if (i % 3 === 0) await orders.del(hashKey, sortKey);
        else if (i % 7 === 0) await orders.incr(hashKey, "count");
        else await orders.set(hashKey, sortKey, `${writer}/${i}`);
        await pace();
      }
    };
    const writing = Promise.all([0, 1, 2, 3].map(write));
    for (const [side, server] of [[west, "r1"], [east, "r2"], [east, "r1"]] as const) {
      await side.cluster.kill(server);
      await side.cluster.waitForExactly(1);
      await side.cluster.start(server);
      await side.cluster.waitForTable(TABLE, 2);
    }
    isOver = true;
    await writing;
    await waitForEqual(west, east);
    assert.ok((await east.rows()).size > 500);
    await assert.rejects(
      () => east.client.table(TABLE).set("h", "s", "v", { timeoutMs: 2000 }),
      /WRONG_CLUSTER|TIMEOUT/,
    );
  });
});

Deno.test("Two clusters: what a follower missed for too long is compared, and writes never wait for it", async () => {
  await withTwo(async (west, east) => {
    await waitForEqual(west, east);
    const orders = west.client.table(TABLE);
    const lostAt = Date.now();
    await east.cluster.killAll();
    const value = "x".repeat(20_000);
    for (let i = 0; i < 400; i++) await orders.set(`big${i % 10}`, `${i % 30}`, `${value}${i}`);
    await Promise.all(Array.from({ length: 250 }, (_, i) => orders.del(`old${i % 50}`, `${i}`)));
    const isLate = async () => (await west.streams()).some(({ lagMs }) => lagMs > 0);
    await waitFor("the lag of a stream without answers grows", isLate, { timeoutMs: WAIT_MS });
    // From there on the alarm PegasusDupLags counts.
    await waitFor("metrics tell it", async () => await west.lagSeconds() > 10, {
      timeoutMs: WAIT_MS,
    });
    // A checkpoint gives it back, and may be the second one from now.
    const isGone = async () => {
      const streams = await west.streams();
      return streams.length > 0 && streams.every(({ keptBytes }) => keptBytes < 1.5 * 2 ** 20);
    };
    await waitFor("more of the log was kept than its bound", isGone, { timeoutMs: WAIT_MS });
    await east.cluster.startAll();
    await east.cluster.waitForTable(TABLE, 2);
    await waitForEqual(west, east);
    assert.equal((await west.rows()).has("old0/0"), false);
    const hasFollowed = async () =>
      (await west.streams()).every(({ state }) => state === "following");
    await waitFor(hasFollowed, { timeoutMs: WAIT_MS });
    const hasCompared = async () =>
      (await west.streams()).some(({ comparedAt }) => comparedAt > lostAt);
    await waitFor("the rows were not compared", hasCompared, { timeoutMs: WAIT_MS });
  });
});

/** A segment may be given back meanwhile. */
function sizeOf(path: string): number {
  try {
    return Deno.statSync(path).size;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return 0;
    throw error;
  }
}

/** Bytes of log that each member keeps of the table. */
function logBytes({ cluster }: Side): number[] {
  return ["r1", "r2"].map((name) => {
    let sum = 0;
    const replicas = `${cluster.dir}/${name}/data/replicas`;
    for (const replica of Deno.readDirSync(replicas)) {
      for (const { name: log } of Deno.readDirSync(`${replicas}/${replica.name}`)) {
        if (!log.startsWith("log.")) continue;
        for (const segment of Deno.readDirSync(`${replicas}/${replica.name}/${log}`)) {
          sum += sizeOf(`${replicas}/${replica.name}/${log}/${segment.name}`);
        }
      }
    }
    return sum;
  });
}

/** Another server leads every partition, one server after the other. */
async function moveLeads({ client: { admin }, cluster }: Side): Promise<void> {
  for (const name of ["r1", "r2"]) {
    const node = cluster.addressOf(name);
    await admin.drain(node, true);
    const hasNone = async () =>
      (await admin.tableConfig(TABLE)).partitions.every(({ primary }) => primary !== node);
    await waitFor(() => `${name} leads no partition`, hasNone, { timeoutMs: WAIT_MS });
    await admin.drain(node, false);
  }
}

Deno.test("Two clusters: a paused stream goes on after a crash, leads move below it, and its end gives log back", async () => {
  await withTwo(async (west, east) => {
    await waitForEqual(west, east);
    const { regions } = west.client.admin;
    const orders = west.client.table(TABLE);
    const write = async (count: number) => {
      const value = "x".repeat(20_000);
      for (let i = 0; i < count; i++) await orders.set(`big${i % 10}`, `${i % 30}`, `${value}${i}`);
    };
    await regions.change(TABLE, 1, "pause");
    await write(60);
    await Promise.all(Array.from({ length: 100 }, (_, i) => orders.del(`old${i % 50}`, `${i}`)));
    // A member writes its own log a moment after the shared one.
    const areKept = () => Math.min(...logBytes(west)) > 1_000_000;
    await waitFor(() => `All members keep the log: ${logBytes(west)}`, areKept, {
      timeoutMs: WAIT_MS,
    });
    await west.cluster.killAll();
    await west.cluster.startAll();
    await west.cluster.waitForTable(TABLE, 2);
    // More than may be kept: where the stream stood is gone.
    await write(200);
    await regions.change(TABLE, 1, "start");

    let isOver = false;
    const writing = (async () => {
      for (let i = 0; !isOver; i++) await orders.incr(`count${i % 20}`, "n").then(pace);
    })();
    await moveLeads(west);
    await moveLeads(east);
    isOver = true;
    await writing;
    await waitForEqual(west, east);

    const ended = write(50);
    await regions.change(TABLE, 1, "remove");
    await ended;
    await moveLeads(west);
    const isGone = async () => {
      await write(5);
      return Math.max(...logBytes(west)) < 700_000;
    };
    // A checkpoint gives it back, and what is written until the next one is there meanwhile.
    await waitFor(() => `Log is kept in vain: ${logBytes(west)}`, isGone, {
      timeoutMs: WAIT_MS,
      intervalMs: 1500,
    });
  });
});

Deno.test("Two clusters: rows that a follower lacks are found, and mended while it follows", async () => {
  await withCluster({ replicas: 2 }, async (first) => {
    await withCluster({ replicas: 2 }, async (second) => {
      await using west = openCluster({ meta: first.metas, timeoutMs: 60_000 });
      await using east = openCluster({ meta: second.metas, timeoutMs: 60_000 });
      // Rows from before clusters have ids are in no stream.
      await first.createTable(TABLE, 2, 2);
      await second.createTable(TABLE, 4, 2);
      const [ours, theirs] = [west.table(TABLE), east.table(TABLE)];
      await Promise.all(Array.from({ length: 300 }, async (_, i) => {
        await ours.set(`h${i}`, "s", `${i}`);
        if (i !== 1) await theirs.set(`h${i}`, "s", i === 2 ? "strange" : `${i}`);
      }));
      await theirs.set("strange", "s", "v");
      const { regions } = west.admin;
      await regions.add("west", 1, [], true);
      await regions.add("east", 2, second.metas);
      await regions.share(TABLE, "east", { noCopy: true });
      const compare = (repair = false) => regions.compare(TABLE, 1, { repair, pauseMs: 500 });
      const isCompared = async () => (await compare()).rows === 300;
      await waitFor(() => isCompared().catch(() => false), { timeoutMs: WAIT_MS });
      const found = (await compare()).differing
        .map(({ hashKey, there }) => `${fromUtf8(hashKey)} ${there}`).sort();
      assert.deepEqual(found, ["h1 missing", "h2 other", "strange extra"]);
      assert.ok((await compare(true)).differing.every(({ isMended }) => isMended));
      assert.deepEqual((await compare()).differing, []);
      assert.deepEqual(await differingRows(ours, theirs), []);
      assert.equal(fromUtf8((await theirs.get("h2", "s"))!), "2");
    });
  });
});

Deno.test("Two clusters: a copy leaves room on the line", async () => {
  const settings = { "dup-bytes-per-second": "64KiB" };
  await withCluster({ replicas: 1, settings }, async (first) => {
    await withCluster({ replicas: 1 }, async (second) => {
      await using west = openCluster({ meta: first.metas, timeoutMs: 60_000 });
      await using east = openCluster({ meta: second.metas, timeoutMs: 60_000 });
      await first.createTable(TABLE, 2, 1);
      // Nothing that can be compressed.
      const value = () => crypto.getRandomValues(new Uint8Array(32 * 1024));
      for (let i = 0; i < 16; i++) await west.table(TABLE).set(`h${i}`, "s", value());
      await west.admin.regions.add("west", 1, [], true);
      await west.admin.regions.add("east", 2, second.metas);
      await west.admin.regions.share(TABLE, "east");
      const since = performance.now();
      const isThere = async () => {
        let rows = 0;
        for await (const _row of east.table(TABLE).fullScan({ noValue: true })) rows++;
        return rows === 16;
      };
      await waitFor(() => isThere().catch(() => false), { timeoutMs: WAIT_MS });
      const seconds = (performance.now() - since) / 1000;
      // The last message of each partition needs no room behind it.
      assert.ok(seconds > 3, `512 KiB came in ${seconds} s`);
    });
  });
});

async function largestWrites(west: Side, east: Side): Promise<void> {
  await waitForEqual(west, east);
  const orders = west.client.table(TABLE);
  // So many rows, or so many bytes, are the most that one write may have.
  const rows = Array.from({ length: 100_000 }, (_, i) => ({ sortKey: String(i), value: "" }));
  await orders.multiSet("many", rows);
  await orders.set("large", "s", "x".repeat(2 ** 20 - 1000));
  // Comparing all rows is expensive, so it waits for the last ones.
  const copy = east.client.table(TABLE);
  await waitFor(async () => await copy.exist("many", "99999") && await copy.exist("large", "s"));
  assert.equal(await waitForEqual(west, east), 100_501);
}

async function consumerGroups(west: Side, east: Side): Promise<void> {
  for (const { client } of [west, east]) {
    await client.admin.updateEnvs(TABLE, { set: { "redis.types": "all" } });
  }
  const flags = [`--redis-tables=${TABLE}`, "--redis-timeout=60s"];
  await using here = await new Front(west.cluster, flags).start();
  await using there = await new Front(east.cluster, flags).start();
  using writer = await RawClient.connect(here.address);
  using reader = await RawClient.connect(there.address);
  assert.equal(await writer.say("XGROUP CREATE s g $ MKSTREAM"), "+OK");
  for (let i = 1; i <= 8; i++) await writer.say(`XADD s ${i}-0 n ${i}`);
  assert.match(await writer.say("XREADGROUP GROUP g a COUNT 5 STREAMS s >"), / 5-0 /);
  assert.equal(await writer.say("XACK s g 1-0 4-0"), ":2");
  for (const question of ["XPENDING s g", "XPENDING s g - + 9 a", "XLEN s"]) {
    const [expected, told] = [await writer.say(question), { last: "" }];
    const isThere = async () => {
      told.last = await reader.say(question);
      // Since when an entry is pending counts on.
      return told.last.replace(/ :\d+ :1\b/g, "") === expected.replace(/ :\d+ :1\b/g, "");
    };
    await waitFor(() => `${question}: ${told.last}, not ${expected}`, isThere, {
      timeoutMs: WAIT_MS,
    });
  }
  assert.match(await reader.say("XREADGROUP GROUP g a STREAMS s >"), /^-READONLY /);
}

Deno.test("Two clusters without faults", (t) =>
  withTwo(async (west, east) => {
    await t.step("the largest writes are replicated", () => largestWrites(west, east));
    await t.step("consumer groups are replicated with their pending entries", () =>
      consumerGroups(west, east));
    await t.step("a decision that the clusters keep repeating is not logged again", async () => {
      const count = () =>
        east.cluster.outputOf("m1").split("Master clusters of a table").length;
      const before = count();
      await sleep(2500);
      assert.deepEqual([before > 1, count()], [true, before]);
    });
  }));

// Scans against the fake cluster: completeness, order, limits and lost servers.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import type { Clock } from "../../../src/base/clock.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { partitionId } from "../../../src/base/ids.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import type { Scan } from "../../../src/client/scanner.ts";
import { fullScanParts, hashScanPart, isEmptyPart } from "../../../src/client/scan_plan.ts";
import { encodeKey, partitionIndexOfKey } from "../../../src/schema/key_format.ts";
import { FakeCluster, FakePartition } from "./fake_cluster.ts";
import { virtualTest } from "../../support/virtual_time.ts";

async function filled(hashKeys: number, sortKeys: number, clock?: Clock) {
  const fake = new FakeCluster();
  fake.addTable("t", 5);
  const cluster = new Cluster(fake, { meta: ["m1:1"] }, clock);
  const table = cluster.table("t");
  for (let h = 0; h < hashKeys; h++) {
    const rows = [...Array(sortKeys).keys()].map((s) => ({
      sortKey: `s${String(s).padStart(3, "0")}`,
      value: `${h}.${s}`,
    }));
    await table.multiSet(`h${h}`, rows);
  }
  fake.calls.length = 0;
  return { fake, table, cluster };
}

async function keys(scan: AsyncIterable<{ hashKey: Uint8Array; sortKey: Uint8Array }>) {
  const seen: string[] = [];
  for await (const row of scan) seen.push(`${fromUtf8(row.hashKey)}/${fromUtf8(row.sortKey)}`);
  return seen;
}

/** Contexts that servers hold for scans. */
function openScans(fake: FakeCluster): number {
  return fake.tables.flatMap((t) => t.partitions).reduce((n, p) => n + p.scans.size, 0);
}

virtualTest("Scan of a hash key yields all its rows in order over many batches", async () => {
  const { table, fake } = await filled(3, 25);
  const seen = await keys(table.scan("h1", { batchSize: 4 }));
  assert.equal(seen.length, 25);
  assert.deepEqual(seen, [...seen].sort());
  assert.equal(fake.calls.filter((c) => c.name === "scan").length, 6);
});

virtualTest("Scan respects bounds and filters", async () => {
  const { table } = await filled(2, 12);
  const of = (options: Parameters<typeof table.scan>[1]) => keys(table.scan("h0", options));
  assert.deepEqual(await of({ start: "s003", stop: "s005" }), ["h0/s003", "h0/s004"]);
  assert.deepEqual(
    await of({ start: "s003", startInclusive: false, stop: "s005", stopInclusive: true }),
    ["h0/s004", "h0/s005"],
  );
  assert.deepEqual(await of({ filter: { type: "prefix", pattern: "s01" } }), [
    "h0/s010",
    "h0/s011",
  ]);
  assert.deepEqual(await of({ filter: { type: "postfix", pattern: "7" } }), ["h0/s007"]);
  assert.deepEqual(await of({ start: "x", stop: "b" }), []);
});

virtualTest("Scan of the table yields every row once and counts them", async () => {
  const { table } = await filled(30, 7);
  const seen = await keys(table.fullScan({ batchSize: 3, parallel: 2 }));
  assert.equal(seen.length, 210);
  assert.equal(new Set(seen).size, 210);
  assert.equal(await table.fullScan({ batchSize: 10 }).count(), 210);
  const some = { hashKeyFilter: { type: "exact", pattern: "h7" } } as const;
  assert.equal(await table.fullScan(some).count(), 7);
  const parts = await Promise.all(
    [0, 1, 2, 3, 4].map((index) => keys(table.fullScan({ partitions: [index] }))),
  );
  assert.equal(parts.flat().length, 210);
});

virtualTest("Scan goes on behind the last row when contexts and servers are lost", async () => {
  const { table, fake } = await filled(20, 10);
  let calls = 0;
  fake.fault = ({ name }) => {
    if (name !== "scan" && name !== "get_scanner") return undefined;
    calls++;
    if (calls % 7 === 0) {
      for (const p of fake.tables[0]!.partitions) {
        p.primary = p.primary === "n1:1" ? "n2:1" : "n1:1";
        p.ballot++;
      }
      return { after: Err.CONNECTION_LOST };
    }
    if (name === "scan" && calls % 5 === 0) return { before: Err.SCAN_CONTEXT_LOST };
    return undefined;
  };
  const seen = await keys(table.fullScan({ batchSize: 3 }));
  assert.equal(seen.length, 200);
  assert.equal(new Set(seen).size, 200);
  assert.equal(await table.fullScan({ batchSize: 30 }).count(), 200);
});

virtualTest("Scan that counts goes on where it was when its context is lost", async () => {
  const { table, fake } = await filled(1, 100);
  let calls = 0;
  fake.fault = ({ name }) =>
    name === "scan" && ++calls % 2 === 0 ? { before: Err.SCAN_CONTEXT_LOST } : undefined;
  assert.equal(await table.scan("h0", { batchSize: 2 }).count(), 100);
  // Every batch once.
  const { length } = fake.takeNames().filter((name) => name === "get_scanner");
  assert.ok(length > 10 && length <= 50, `${length}`);
});

virtualTest("Scan does not go on behind rows that may be missing", async () => {
  const { table, fake } = await filled(1, 50);
  fake.fault = ({ name }) => name === "scan" ? { before: Err.DISK_IO_ERROR } : undefined;
  for (const run of [keys, (scan: Scan) => scan.count()]) {
    const error = await run(table.scan("h0", { batchSize: 5 })).catch((e: unknown) => e);
    assert.ok(error instanceof StoreError && error.code === Err.DISK_IO_ERROR, String(error));
  }
  assert.equal(fake.takeNames().filter((name) => name === "get_scanner").length, 2);
});

virtualTest(
  "Scan gives its context back when it is left early, and fails if nothing helps",
  async () => {
    const { table, fake } = await filled(1, 50);
    for await (const _ of table.scan("h0", { batchSize: 5 })) break;
    await new Promise((resolve) => setTimeout(resolve, 5));
    assert.equal(fake.calls.at(-1)!.name, "clear_scanner");
    assert.equal(openScans(fake), 0);
    fake.fault = ({ name }) => name === "get_scanner" ? { before: Err.ACL_DENY } : undefined;
    const error = await keys(table.scan("h0")).catch((e: unknown) => e);
    assert.ok(error instanceof StoreError && error.code === Err.ACL_DENY);
  },
);

/** Drops the table and makes another one of its name, with the same rows. */
function recreate(fake: FakeCluster): void {
  const old = fake.tables.at(-1)!;
  old.status = "dropped";
  const { partitions } = fake.addTable("t", old.partitions.length);
  for (const [index, { rows }] of old.partitions.entries()) {
    for (const [key, row] of rows) partitions[index]!.rows.set(key, row);
  }
}

virtualTest(
  "Scan of a table that is re-created meanwhile fails instead of mixing two tables",
  async () => {
    for (const kind of ["fullScan", "scan"] as const) {
      const { table, fake } = await filled(10, 10);
      const run = async () => {
        const scan = kind === "scan"
          ? table.scan("h1", { batchSize: 2 })
          : table.fullScan({ batchSize: 2 });
        for await (const _ of scan) if (fake.tables.length === 1) recreate(fake);
      };
      const error = await run().catch((e: unknown) => e);
      assert.ok(error instanceof StoreError && error.code === Err.PARENT_PARTITION_MISUSED, kind);
      assert.equal((await keys(table.scan("h1"))).length, 10, "a new scan reads the new table");
    }
  },
);

virtualTest("multiDelRange leaves a table alone that was created while it ran", async () => {
  for (const isLost of [false, true]) {
    const { table, fake } = await filled(1, 150);
    fake.fault = ({ name }) => {
      if (name !== "multi_remove" || fake.tables.length > 1) return undefined;
      recreate(fake);
      return isLost ? { before: Err.CONNECTION_LOST } : undefined;
    };
    const error = await table.multiDelRange("h0").catch((e: unknown) => e);
    assert.ok(error instanceof StoreError);
    assert.equal(error.codeName, isLost ? "OUTCOME_UNKNOWN" : "PARENT_PARTITION_MISUSED");
    assert.equal(error.outcome, isLost ? "unknown" : "not done");
    assert.equal(await table.sortKeyCount("h0"), 150);
  }
});

/** Twice as many partitions, each with the rows that belong to it. */
function split({ tables }: FakeCluster): void {
  const { partitions } = tables.at(-1)!;
  const rows = partitions.flatMap((one) => [...one.rows]);
  for (const { sessions, decree } of [...partitions]) {
    const child = new FakePartition();
    child.decree = decree;
    for (const [session, results] of sessions) child.sessions.set(session, new Map(results));
    partitions.push(child);
  }
  for (const { rows } of partitions) rows.clear();
  for (const [key, row] of rows) {
    partitions[partitionIndexOfKey(row.key, partitions.length)!]!.rows.set(key, row);
  }
}

virtualTest("multiDelRange goes on where its hash key is after a split", async () => {
  for (let chunk = 1; chunk <= 3; chunk++) {
    const { table, fake } = await filled(8, 250);
    for (let i = 0; i < 8; i++) {
      let chunks = 0;
      fake.fault = ({ name }) => {
        if (name !== "multi_remove" || ++chunks !== chunk || i > 0) return undefined;
        split(fake);
        return { before: Err.PARENT_PARTITION_MISUSED };
      };
      assert.equal(await table.multiDelRange(`h${i}`), 250);
      assert.equal(await table.sortKeyCount(`h${i}`), 0);
    }
  }
});

virtualTest(
  "Scan of the table reads both halves of a partition that became two from where it was",
  async () => {
    for (let batch = 1; batch <= 6; batch++) {
      const { table, fake } = await filled(60, 2);
      let [batches, isKnown] = [0, true];
      fake.fault = ({ name }) => {
        if (name === "query_config") isKnown = true;
        if (name === "scan" && ++batches === batch) {
          split(fake);
          isKnown = false;
          return { before: Err.CONNECTION_LOST };
        }
        return isKnown ? undefined : { before: Err.PARENT_PARTITION_MISUSED };
      };
      const seen = await keys(table.fullScan({ batchSize: 4 }));
      assert.deepEqual([seen.length, new Set(seen).size], [120, 120]);
    }
  },
);

virtualTest("batchSet writes again what a split has left open", async () => {
  for (const code of [Err.PARENT_PARTITION_MISUSED, Err.CONNECTION_LOST]) {
    const { table, fake } = await filled(1, 1);
    let state: "whole" | "split" | "known" = "whole";
    fake.fault = ({ name }) => {
      if (name === "query_config" && state === "split") state = "known";
      if (name !== "batch_put" || state === "known") return undefined;
      if (state === "whole") split(fake);
      state = "split";
      return { before: code };
    };
    const rows = Array.from({ length: 50 }, (_, i) => ({
      ...{ hashKey: `b${i}`, sortKey: "", value: "v" },
    }));
    await table.batchSet(rows);
    // The servers of this cluster take rows of the other half, too.
    assert.equal(new Set(await keys(table.fullScan())).size, 51);
  }
});

virtualTest("hashScanPart narrows a prefix filter to a range of raw keys", () => {
  const hash = utf8("h");
  const part = hashScanPart(hash, { filter: { type: "prefix", pattern: "ab" }, start: "aa" });
  assert.deepEqual(part.startKey, encodeKey(hash, utf8("ab")));
  assert.deepEqual(part.stopKey, encodeKey(hash, utf8("ac")));
  const inner = hashScanPart(hash, {
    filter: { type: "prefix", pattern: "ab" },
    start: "abx",
    startInclusive: false,
    stop: "aby",
    stopInclusive: true,
  });
  assert.deepEqual(inner.startKey, encodeKey(hash, utf8("abx")));
  assert.deepEqual([inner.startInclusive, inner.stopInclusive], [false, true]);
  assert.equal(isEmptyPart(hashScanPart(hash, { start: "b", stop: "a" })), true);
  assert.equal(isEmptyPart(hashScanPart(hash, { start: "b", stop: "b" })), true);
  assert.equal(
    isEmptyPart(hashScanPart(hash, { start: "b", stop: "b", stopInclusive: true })),
    false,
  );
});

virtualTest(
  "Scan of the table refuses numbers that cannot be, instead of waiting or finding nothing",
  async () => {
    const { table, fake } = await filled(3, 3);
    const refused = (error: unknown) =>
      error instanceof StoreError && error.code === Err.INVALID_ARGUMENT;
    for (const parallel of [NaN, Infinity, 0, -1, 1.5]) {
      assert.throws(() => table.fullScan({ parallel }), refused, `parallel ${parallel}`);
    }
    for (const index of [NaN, -1, 0.5]) {
      assert.throws(
        () => table.fullScan({ partitions: [0, index] }),
        refused,
        `partition ${index}`,
      );
    }
    for (const batchSize of [NaN, 0, -1, 0.5]) {
      assert.throws(() => table.scan("h0", { batchSize }), refused, `batchSize ${batchSize}`);
      assert.throws(() => table.fullScan({ batchSize }), refused, `batchSize ${batchSize}`);
    }
    for (const most of [NaN, -1, 0.5]) {
      await assert.rejects(table.multiGet("h0", { countMax: most }), refused, `countMax ${most}`);
      await assert.rejects(table.multiGet("h0", { bytesMax: most }), refused, `bytesMax ${most}`);
    }
    assert.deepEqual(fake.calls, []);
    await assert.rejects(keys(table.fullScan({ partitions: [1, 9] })), refused);
    await assert.rejects(table.fullScan({ partitions: [5] }).count(), refused);
    assert.equal((await keys(table.fullScan({ parallel: 2 ** 40 }))).length, 9);
    const indicesOf = (...partitions: number[]) =>
      fullScanParts(4, { partitions }).map(({ index }) => index);
    assert.deepEqual(indicesOf(3, 1), [3, 1]);
    assert.deepEqual(indicesOf(3, 1, 3), [3, 1], "no row comes twice");
  },
);

/** Lets everything run that needs no time: the fake answers in microtasks. */
const turn = () => new Promise((resolve) => setTimeout(resolve, 0));

virtualTest("Scan tells the loop of a read-ahead that failed while a row was used", async () => {
  const { table, fake } = await filled(1, 50);
  let rows = 0;
  const run = async () => {
    for await (const _ of table.scan("h0", { batchSize: 5 })) {
      rows++;
      fake.fault = ({ name }) =>
        name === "scan" || name === "get_scanner" ? { before: Err.ACL_DENY } : undefined;
      await turn();
    }
  };
  const error = await run().catch((e: unknown) => e);
  assert.ok(error instanceof StoreError && error.code === Err.ACL_DENY);
  assert.ok(rows >= 5 && rows < 50, `${rows} rows before the failure`);
});

virtualTest("Scan may be left after its cluster was closed", async () => {
  const { table, fake, cluster } = await filled(1, 50);
  // The read-ahead is on its way until the cluster closes.
  const onTheirWay: (() => void)[] = [];
  const start: typeof fake.start = fake.start.bind(fake);
  fake.start = (address, rpc, request, timeoutMs, done) => {
    if (rpc.name === "scan") onTheirWay.push(() => done(Err.CLOSED, undefined, ""));
    else start(address, rpc, request, timeoutMs, done);
  };
  for await (const _ of table.scan("h0", { batchSize: 5 })) {
    await cluster.close();
    for (const end of onTheirWay) end();
    await turn();
    break;
  }
  await turn();
  assert.equal(onTheirWay.length, 1);
});

virtualTest("Scan stops counting everywhere when one partition fails", async () => {
  const { table, fake } = await filled(30, 10);
  fake.fault = ({ name, request }) =>
    name === "get_scanner" && request.partition === partitionId(1, 1)
      ? { before: Err.ACL_DENY }
      : undefined;
  const counting = table.fullScan({ batchSize: 2, parallel: 2 }).count();
  const error = await counting.catch((e: unknown) => e);
  assert.ok(error instanceof StoreError && error.code === Err.ACL_DENY);
  await turn();
  const { partitions } = fake.tables[0]!;
  const opened = fake.calls.filter(({ name }) => name === "get_scanner").length;
  assert.ok(opened < partitions.length, `${opened} parts were opened`);
  assert.equal(openScans(fake), 0);
});

virtualTest(
  "Scan of a table that refuses to be read for a while goes on where it was",
  async () => {
    const { table, fake } = await filled(1, 50);
    let calls = 0;
    fake.fault = ({ name }) =>
      name === "scan" && ++calls % 2 === 1 ? { before: Err.BUSY } : undefined;
    assert.equal((await keys(table.scan("h0", { batchSize: 20 }))).length, 50);
    // More refusals than a scan without a new row may open again.
    assert.equal(await table.scan("h0", { batchSize: 5 }).count(), 50);
    assert.equal(fake.calls.filter(({ name }) => name === "get_scanner").length, 2);
    assert.equal(openScans(fake), 0);
  },
);

virtualTest(
  "Scan that is refused for longer than its patience fails and leaves nothing open",
  async () => {
    let mono = 1000;
    const { table, fake } = await filled(1, 50, { now: () => ({ mono, wall: 1e12 }) });
    fake.fault = ({ name }) => {
      if (name !== "scan") return undefined;
      mono += 10_000;
      return { before: Err.BUSY };
    };
    const error = await keys(table.scan("h0", { batchSize: 5 })).catch((e: unknown) => e);
    assert.ok(error instanceof StoreError && error.code === Err.BUSY);
    assert.equal(fake.calls.filter(({ name }) => name === "scan").length, 3);
    await turn();
    assert.equal(openScans(fake), 0);
  },
);

virtualTest("Scan gives its context back before it opens another one", async () => {
  const { table, fake } = await filled(1, 50);
  fake.fault = ({ name }) => name === "scan" ? { before: Err.INVALID_STATE } : undefined;
  assert.equal((await keys(table.scan("h0", { batchSize: 20 }))).length, 50);
  await turn();
  assert.equal(openScans(fake), 0);
});

virtualTest("A scan whose table is renamed while it opens continues in that table", async () => {
  const { table, fake } = await filled(1, 3);
  const start = fake.start.bind(fake);
  const opened = Promise.withResolvers<() => void>();
  fake.start = (address, rpc, request, timeoutMs, done) =>
    start(address, rpc, request, timeoutMs, (...response) => {
      if (rpc.name === "get_scanner") opened.resolve(() => done(...response));
      else done(...response);
    });
  const scanning = keys(table.scan("h0"));
  const respond = await opened.promise;
  fake.table("t")!.name = "u";
  fake.fault = ({ name }) => name === "put" ? { before: Err.INVALID_STATE } : undefined;
  await assert.rejects(table.set("h0", "s", ""), { code: Err.APP_NOT_EXIST });
  respond();
  assert.equal((await scanning).length, 3);
});

const nameOf = ({ hashKey, sortKey }) => `${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`;

virtualTest(
  "listAll returns every row once, from any client, wherever a split or a lost response falls",
  async () => {
    for (let splitAt = 1; splitAt <= 25; splitAt++) {
      const { table, fake } = await filled(30, 3);
      for (let i = 0; i < 8; i++) await table.set("", `s${i}`, "");
      const expected = (await table.listAll({ limit: 1000 })).rows.map(nameOf);
      assert.deepEqual(expected.toSorted(), (await keys(table.fullScan())).sort());
      fake.scanBatch = 3;
      let requests = 0;
      fake.fault = ({ name, request }) => {
        if (name !== "get_scanner" && name !== "scan") return undefined;
        if (++requests === splitAt || requests === splitAt + 12) {
          split(fake);
          return { before: Err.CONNECTION_LOST };
        }
        const isStale = name === "get_scanner" &&
          request.count !== fake.tables[0].partitions.length;
        return isStale ? { before: Err.PARENT_PARTITION_MISUSED } : undefined;
      };
      const clients = [table, new Cluster(fake, { meta: ["m1:1"] }).table("t")];
      const seen: string[] = [];
      let cursor: string | undefined;
      do {
        const page = await clients[seen.length % 2].listAll({ limit: 7, cursor });
        assert.equal(page.rows.length, 7);
        seen.push(...page.rows.map(nameOf));
        ({ cursor } = page);
      } while (cursor !== undefined);
      assert.deepEqual(seen, expected);
      assert.equal(fake.tables[0].partitions.length, 20);
      await new Promise((resolve) => setTimeout(resolve, 100));
      assert.equal(openScans(fake), 0);
    }
  },
);

virtualTest("A cursor of listAll survives a cancelled split", async () => {
  const [doubled, { table }] = [await filled(30, 2), await filled(30, 2)];
  split(doubled.fake);
  const during = new Cluster(doubled.fake, { meta: ["m1:1"] }).table("t");
  const { cursor } = await during.listAll({ limit: 9 });
  const { rows } = await table.listAll({ cursor });
  assert.deepEqual(rows.map(nameOf), (await during.listAll()).rows.slice(9).map(nameOf));
});

virtualTest("listAll filters and decodes rows, and refuses other cursors", async () => {
  const { table, cluster } = await filled(12, 2);
  const page = await cluster.table("t", { codec: "text" }).listAll({
    hashKeyFilter: { type: "prefix", pattern: "h1" },
    sortKeyFilter: { type: "prefix", pattern: "s001" },
  });
  assert.deepEqual(page.rows.map(({ value }) => value).sort(), ["1.1", "10.1", "11.1"]);
  const { cursor } = await table.listAll({ limit: 1 });
  await assert.rejects(cluster.table("other").listAll({ cursor }), { argument: "cursor" });
  for (
    const wrong of ["x", 7, cursor.slice(0, -1), (await table.list("h1", { limit: 1 })).cursor]
  ) {
    await assert.rejects(table.listAll({ cursor: wrong }), { argument: "cursor" });
  }
  await assert.rejects(table.listAll({ limit: 0 }), { argument: "limit" });
});

virtualTest("fullScan refuses `after` if it applies to several partitions", async () => {
  const { table } = await filled(3, 1);
  const after = { hashKey: utf8("h1"), sortKey: utf8("s000") };
  await assert.rejects(keys(table.fullScan({ after })), { argument: "after", message: /listAll/ });
  const { partitionCount } = await table.loadRoutes();
  const found = [];
  for (let i = 0; i < partitionCount; i++) {
    found.push(...await keys(table.fullScan({ after, partitions: [i] })));
  }
  assert.deepEqual(found, ["h2/s000"]);
});

// What is too large is refused by the client, before anything is sent, with the numbers that help.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import { WRITE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import { FakeCluster } from "./fake_cluster.ts";
import { assertNames } from "../../support/errors.ts";
import { virtualTest } from "../../support/virtual_time.ts";

function open() {
  const fake = new FakeCluster();
  fake.addTable("t", 1);
  const cluster = new Cluster(fake, { meta: ["m1:1", "m2:1"] });
  return { fake, cluster, table: cluster.table("t") };
}

const bytes = (count: number) => new Uint8Array(count).fill(7);
const text = (count: number) => "x".repeat(count);

virtualTest("Writes above the limit are refused by the client, whatever their kind", async () => {
  const { table, fake, cluster } = open();
  const big = bytes(WRITE_BYTES_MAX);
  const half = { sortKey: "s", value: bytes(WRITE_BYTES_MAX / 2) };
  const check = { sortKey: "s", type: "exist" as const };
  const writes: (() => Promise<unknown>)[] = [
    () => table.set("h", "s", big),
    () => table.set("h", "s", text(WRITE_BYTES_MAX)),
    () => table.set("h", bytes(WRITE_BYTES_MAX), ""),
    () => table.del("h", big),
    () => table.incr("h", big),
    () => table.multiSet("h", [half, half]),
    () => table.multiDel("h", [half.value, half.value]),
    () => table.checkAndSet("h", check, { value: big }),
    () => table.checkAndSet("h", { ...check, operand: big }, { value: "" }),
    () =>
      table.checkAndMutate("h", check, [{ put: "a", value: half.value }, { put: big, value: "" }]),
    () => table.compareExchange("h", "s", half.value, half.value),
  ];
  for (const write of writes) {
    const error = await (async () => await write())().then(() => undefined, (e) => e);
    assert(error instanceof StoreError, String(write));
    assert.equal(error.code, Err.INVALID_DATA, String(write));
    assertNames(error.message, 1048576);
    assert.equal(error.outcome, "not done");
  }
  assert.deepEqual(fake.calls, []);
  await cluster.close();
});

virtualTest("A row that multiSet stores can be stored by set, and removed by del", async () => {
  const { table, cluster } = open();
  const rows = [{ sortKey: "s", value: bytes(WRITE_BYTES_MAX - 2) }, {
    sortKey: bytes(WRITE_BYTES_MAX - 1),
    value: "",
  }];
  for (const { sortKey, value } of rows) {
    await table.multiSet("h", [{ sortKey, value }]);
    await table.set("h", sortKey, value);
    assert.equal((await table.get("h", sortKey))!.length, value.length);
    await table.del("h", sortKey);
    assert.equal(await table.exist("h", sortKey), false);
  }
  assert.equal(await table.incr("h", bytes(WRITE_BYTES_MAX - 1)), 1n);
  await cluster.close();
});

virtualTest(
  "Hash keys above 65534 bytes and lists above 100000 are refused by the client",
  async () => {
    const { table, fake, cluster } = open();
    const refused = (started: Promise<unknown>, pattern: RegExp) =>
      assert.rejects(
        started,
        (error) =>
          error instanceof StoreError && error.code === Err.INVALID_DATA &&
          pattern.test(error.message),
      );
    const long = /65535.*65534/;
    await refused(table.get(bytes(65535), "s"), long);
    await refused(table.set(text(65535), "s", "v"), long);
    await refused(table.multiGet(bytes(65535)), long);
    assert.throws(() => table.scan(bytes(65535)), long);
    const many = Array.from({ length: 100_001 }, () => "s");
    await refused(table.multiGet("h", many), /100001/);
    await refused(table.multiDel("h", many), /100001/);
    assert.deepEqual(fake.calls, []);
    await table.set(bytes(65534), "s", "v");
    await cluster.close();
  },
);

virtualTest("batchGet and multiDelRange split what one request cannot carry", async () => {
  const { table, fake, cluster } = open();
  fake.scanBatch = 100_000;
  const rows = Array.from({ length: 12_000 }, (_, i) => `k${i}`);
  await table.multiSet("h", rows.map((sortKey) => ({ sortKey, value: "v" })));
  fake.calls.length = 0;
  const found = await table.batchGet(rows.map((sortKey) => ({ hashKey: "h", sortKey })));
  assert.equal(found.length, 12_000);
  // On a slow machine it is time to ask for the routes again meanwhile.
  const gets = fake.calls.filter(({ name }) => name !== "query_config");
  assert.deepEqual(gets.map(({ request }) => request.keys.length), [5000, 5000, 2000]);
  const heavy = Array.from({ length: 60 }, (_, i) => new Uint8Array(40_000).fill(i));
  for (const sortKey of heavy) await table.set("heavy", sortKey, "v");
  assert.equal(await table.multiDelRange("heavy"), 60);
  assert.equal(await table.sortKeyCount("heavy"), 0);
  await cluster.close();
});

virtualTest(
  "A timeout that is no time above 0 is refused by the client, wherever it is given",
  async () => {
    const { table, fake, cluster } = open();
    const check = { sortKey: "s", type: "exist" as const };
    for (const timeoutMs of [NaN, 0, -1, "3000" as unknown as number]) {
      const options = { timeoutMs };
      const runs: (() => unknown)[] = [
        () => new Cluster(fake, { meta: ["m1:1"], timeoutMs }),
        () => cluster.table("t", options),
        () => table.get("h", "s", options),
        () => table.multiGet("h", { timeoutMs }),
        () => table.multiGet("h", { start: "a" }, options),
        () => table.multiDelRange("h", {}, options),
        () => table.batchGet([{ hashKey: "h", sortKey: "s" }], options),
        () => table.set("h", "s", "v", options),
        () => table.incr("h", "s", 1, options),
        () => table.checkAndSet("h", check, { value: "v" }, options),
        () => table.scan("h", options),
        () => table.fullScan(options),
        () => cluster.admin.createTable("u", options),
        () => cluster.admin.recallTable(1, "", options),
      ];
      for (const run of runs) {
        const error = await (async () => await run())().then(() => undefined, (e) => e);
        assert(error instanceof StoreError, `${run}, ${timeoutMs}`);
        assert.equal(error.code, Err.INVALID_ARGUMENT, String(run));
        assertNames(error.message, "timeoutMs");
      }
    }
    assert.deepEqual(fake.calls, []);
    await cluster.close();
  },
);

virtualTest(
  "What is no range is refused, instead of meaning all rows of the hash key",
  async () => {
    const { table, fake, cluster } = open();
    const isRefused = (e: unknown) =>
      e instanceof StoreError && e.code === Err.INVALID_ARGUMENT && /range/.test(e.message);
    for (const wrong of ["a", bytes(1), null, 5, ["a", "m"]]) {
      // deno-lint-ignore no-explicit-any
      const range = wrong as any;
      await assert.rejects(table.multiDelRange("log", range), isRefused, String(wrong));
      await assert.rejects(table.multiGetSortKeys("log", range), isRefused, String(wrong));
      assert.throws(() => table.scan("log", range), isRefused, String(wrong));
      if (!Array.isArray(wrong)) await assert.rejects(table.multiGet("log", range), isRefused);
    }
    assert.deepEqual(fake.calls, []);
    await cluster.close();
  },
);

virtualTest(
  "Operations on a range give every request the time they were given, and read as they were told",
  async () => {
    const { table, fake, cluster } = open();
    const rows = Array.from({ length: 250 }, (_, i) => ({ sortKey: `s${i}`, value: "v" }));
    await table.multiSet("h", rows);
    fake.calls.length = 0;
    await table.multiGet("h", { start: "s" }, { timeoutMs: 900, stale: true });
    assert.equal(fake.calls[0]!.request.stale, true);
    assert.equal(await table.multiDelRange("h", {}, { timeoutMs: 900 }), 250);
    const names = new Set(fake.calls.map(({ name }) => name));
    assert.deepEqual([...names].sort(), ["get_scanner", "multi_get", "multi_remove", "scan"]);
    for (const { name, timeoutMs } of fake.calls) {
      assert.ok(Math.round(timeoutMs) <= 900, `${name} ${timeoutMs}`);
    }
    await cluster.close();
  },
);

virtualTest("Addresses that cannot be any are refused at once", () => {
  const refused = (meta: unknown, reason: RegExp) => {
    const open = () => new Cluster(new FakeCluster(), { meta: meta as string[] });
    assert.throws(open, (e: unknown) => e instanceof StoreError && reason.test(e.message));
  };
  refused([], /INVALID_ARGUMENT.*list of meta servers/);
  refused("m1:1", /list of meta servers/);
  refused(["m1:1", "foo"], /"foo"/);
  refused(["m1:99999"], /"m1:99999"/);
  refused("m1:1, m2:1".split(","), /" m2:1"/);
  refused(["[::1 ]:1"], /"\[::1 \]:1"/);
});

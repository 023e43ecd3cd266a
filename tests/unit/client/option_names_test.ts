// What plain JavaScript gets wrong without a compiler: options of other names, and options where none belong. Each is
// refused by name, and nothing is sent.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { Admin } from "../../../src/client/admin.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { StructureTable } from "../../../src/client/redis/structure_table.ts";
import { Table } from "../../../src/client/table.ts";
import { FakeCluster } from "./fake_cluster.ts";

// Without a compiler everything is allowed.
// deno-lint-ignore no-explicit-any
type Any = any;

const CHECK = { sortKey: "s", type: "exist" };
const ROW = { value: "v" };

/** Every call of a table with options `o`; a name twice where they may stand in two places. */
const TABLE_CALLS: readonly (readonly [name: string, run: (table: Any, o: unknown) => unknown])[] =
  [
    ["get", (t, o) => t.get("h", "s", o)],
    ["ttl", (t, o) => t.ttl("h", "s", o)],
    ["exist", (t, o) => t.exist("h", "s", o)],
    ["set", (t, o) => t.set("h", "s", "v", o)],
    ["del", (t, o) => t.del("h", "s", o)],
    ["incr", (t, o) => t.incr("h", "s", 1, o)],
    ["expire", (t, o) => t.expire("h", "s", 1, o)],
    ["persist", (t, o) => t.persist("h", "s", o)],
    ["listAll", (t, o) => t.listAll(o)],
    ["list", (t, o) => t.list("h", o)],
    ["multiGet", (t, o) => t.multiGet("h", ["s"], o)],
    ["multiGet", (t, o) => t.multiGet("h", o)],
    ["multiGetSortKeys", (t, o) => t.multiGetSortKeys("h", o)],
    ["sortKeyCount", (t, o) => t.sortKeyCount("h", o)],
    ["multiSet", (t, o) => t.multiSet("h", [{ sortKey: "s", value: "v" }], o)],
    ["multiDel", (t, o) => t.multiDel("h", ["s"], o)],
    ["multiDelRange", (t, o) => t.multiDelRange("h", o)],
    ["multiDelRange", (t, o) => t.multiDelRange("h", {}, o)],
    ["checkAndSet", (t, o) => t.checkAndSet("h", CHECK, ROW, o)],
    ["checkAndSet", (t, o) => t.checkAndSet("h", o, ROW)],
    ["checkAndSet", (t, o) => t.checkAndSet("h", CHECK, o)],
    ["checkAndMutate", (t, o) => t.checkAndMutate("h", CHECK, [{ remove: "s" }], o)],
    ["checkAndMutate", (t, o) => t.checkAndMutate("h", CHECK, [o])],
    ["compareExchange", (t, o) => t.compareExchange("h", "s", "v", "w", o)],
    ["batchGet", (t, o) => t.batchGet([{ hashKey: "h", sortKey: "s" }], o)],
    ["batchSet", (t, o) => t.batchSet([{ hashKey: "h", sortKey: "s", value: "v" }], o)],
    ["batchSet", (t, o) => t.batchSet([o])],
    ["structure", (t, o) => t.structure(new Uint8Array(1), [], [], o)],
    ["structuresApart", (t, o) => t.structuresApart([], [], o)],
    ["watchStructure", (t, o) => t.watchStructure(new Uint8Array(1), o)],
    ["awaitStructure", (t, o) => t.awaitStructure([new Uint8Array(1)], o)],
    ["readStructureOnChange", (t, o) => t.readStructureOnChange([new Uint8Array(1)], [], [], o)],
    ["scan", (t, o) => t.scan("h", o)],
    ["scan", (t, o) => t.scan("h", { filter: o })],
    ["fullScan", (t, o) => t.fullScan(o)],
    ["fullScan", (t, o) => t.fullScan({ sortKeyFilter: o })],
    ["takeRows", (t, o) => t.takeRows({ cluster: 1, us: 1 }, [], o)],
    ["changes", (t, o) => t.changes(o)],
  ];

const ADMIN_CALLS: readonly (readonly [name: string, run: (admin: Any, o: unknown) => unknown])[] =
  [
    ["bulkLoad", (admin, options) => admin.bulkLoad("t", "start", options)],
    ["createTable", (a, o) => a.createTable("u", o)],
    ["dropTable", (a, o) => a.dropTable("t", o)],
    ["recallTable", (a, o) => a.recallTable(1, "", o)],
    ["updateEnvs", (a, o) => a.updateEnvs("t", o)],
    ["propose", (a, o) => a.propose(65536, "REMOVE", o)],
    ["recover", (a, o) => a.recover(o)],
    ["users", (a, o) => a.users.create("ada", o)],
    ["regions", (a, o) => a.regions.share("t", "east", o)],
    ["backups", (a, o) => a.backups.start(o)],
    ["backups", (a, o) => a.backups.list("east", o)],
    ["backups", (a, o) => a.backups.changePolicy("nightly", "modify", o)],
  ];

/** Methods whose last argument is no object of options. */
const WITHOUT_OPTIONS = [
  "splitTable",
  "withSignal",
  ...["leader", "renameTable", "listTables", "tableConfig", "setReplicaCount", "listNodes"],
  ...[
    "clusterInfo",
    "reportGateway",
    "metaLevel",
    "setMetaLevel",
    "balance",
    "drain",
    "exclude",
    "recoveryState",
    "blackList",
  ],
  ...["dddDiagnose", "exportState", "moveReplica", "forgetNode", "serverInfo", "remoteCommand"],
  ...["replicaLoad", "slowRequests", "detectHotkey"],
];

function open() {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  const cluster = new Cluster(fake, { meta: ["m1:1"] });
  return { fake, cluster, table: cluster.table("t") };
}

/** What a call is refused with, thrown or as a rejection. */
async function refusal(run: () => unknown): Promise<string> {
  const error = await (async () => await run())().then(() => undefined, (e: unknown) => e);
  assert.ok(error instanceof StoreError && error.code === Err.INVALID_ARGUMENT, `${run}: ${error}`);
  return error.message;
}

Deno.test("every call refuses an option it does not know, by its name, and sends nothing", async () => {
  const { fake, cluster, table } = open();
  const wrong = [{ until: "2025" }, { ttlSeconds: 60 }, { max: 1 }, { upTo: "a", stop: undefined }];
  for (const options of wrong) {
    const [name] = Object.keys(options);
    const isNamed = new RegExp(`"${name}"`);
    for (const [, run] of TABLE_CALLS) {
      assert.match(await refusal(() => run(table, options)), isNamed, String(run));
    }
    for (const [, run] of ADMIN_CALLS) {
      assert.match(await refusal(() => run(cluster.admin, options)), isNamed, String(run));
    }
    assert.match(await refusal(() => cluster.table("t", options as Any)), isNamed);
    assert.match(await refusal(() => table.get("h", "s", { stale: options as Any })), isNamed);
    const meta = ["127.0.0.1:1"];
    for (const opened of [options, { auth: options }, { tls: options }]) {
      assert.match(await refusal(() => openCluster({ meta, ...opened } as Any)), isNamed);
    }
  }
  assert.deepEqual(fake.calls, []);
  await cluster.close();
});

Deno.test("every call refuses what is no object of options", async () => {
  const { fake, cluster, table } = open();
  for (const wrong of [60, "a", true, ["a", "m"], new Set(["a"]), new Uint8Array(2), new Date(0)]) {
    for (const [name, run] of TABLE_CALLS) {
      // A list is one of sort keys there.
      if (name === "multiGet" && Array.isArray(wrong)) continue;
      assert.match(await refusal(() => run(table, wrong)), /expects its options in an object/);
    }
    for (const [, run] of ADMIN_CALLS) {
      assert.match(await refusal(() => run(cluster.admin, wrong)), /expects its options/);
    }
  }
  assert.deepEqual(fake.calls, []);
  await cluster.close();
});

Deno.test("no call with options is missing above", () => {
  const methods = ({ prototype }: { prototype: object }) =>
    Object.getOwnPropertyNames(prototype).filter((name) => name !== "constructor");
  const covered = (calls: readonly (readonly [string, unknown])[]) => calls.map(([name]) => name);
  // For its own kind, and for fronts.
  const inner = [
    "read",
    "write",
    "routes",
    "knownRoutes",
    "loadRoutes",
    "snapshotStructures",
    "scanKnownPartitions",
    "structurePart",
    "timeoutMs",
    "now",
  ];
  const withoutOptions = ["restoreRows"];
  const all = [...methods(Table), ...methods(StructureTable)].filter((name) =>
    !inner.includes(name) && !withoutOptions.includes(name)
  );
  assert.deepEqual(new Set(covered(TABLE_CALLS)), new Set(all));
  const known = new Set([...covered(ADMIN_CALLS), ...WITHOUT_OPTIONS]);
  assert.deepEqual(methods(Admin).filter((name) => !known.has(name)), []);
});

Deno.test("what may be left out may be undefined, and options may come from a class", async () => {
  const { table, cluster } = open();
  class Life {
    ttl = 100;
  }
  await table.set("h", "s", "v", new Life());
  assert.ok(await table.ttl("h", "s", { stale: undefined } as Any) as number >= 99);
  await table.get("h", "s", null as Any);
  await table.set("h", "s", "v", Object.assign(Object.create(null), { ttl: 0 }));
  assert.equal(await table.ttl("h", "s"), -1);
  await cluster.close();
});

Deno.test("a change of two kinds, and a life of single rows, are refused", async () => {
  const { fake, cluster, table } = open();
  const both = { set: { a: "1" }, delete: ["b"] };
  assert.match(await refusal(() => cluster.admin.updateEnvs("t", both)), /one of set, delete/);
  const rows = [{ sortKey: "s", value: "v", ttl: 60 }];
  assert.match(await refusal(() => table.multiSet("h", rows)), /one ttl for all rows/);
  assert.match(await refusal(() => table.get("h", "s", { hedgeAfterMs: "20" as Any })), /hedge/);
  assert.match(await refusal(() => table.multiDel("h", "abc" as Any)), /list of sort keys/);
  assert.deepEqual(fake.calls, []);
  await cluster.close();
});

Deno.test("text without UTF-8 is refused: all halves of characters would be one key", async () => {
  const { fake, cluster, table } = open();
  const long = "x".repeat(5000);
  for (const half of ["\ud800", "a\udfff", `${long}\ud801`]) {
    const calls: (() => unknown)[] = [
      () => table.set(half, "s", "v"),
      () => table.set("h", half, "v"),
      () => table.set("h", "s", half),
      () => table.get("h", half),
      () => table.multiGet("h", { start: half }),
      () => table.batchGet([{ hashKey: half, sortKey: "s" }]),
      () => table.scan(half),
      () => cluster.admin.users.create("ada", { password: `secret ${half}`.slice(-20) }),
    ];
    for (const run of calls) assert.match(await refusal(run), /lone surrogate/, String(run));
  }
  assert.deepEqual(fake.calls, []);
  await table.set("h", "\ud83d\ude00", "both halves");
  assert.equal(await table.exist("h", new Uint8Array([0xf0, 0x9f, 0x98, 0x80])), true);
  await cluster.close();
});

// What other features do with hash keys that an open transaction has locked, on real servers: each request begins between prepare
// and commit, and its answer is as if it had come after the transaction. docs/develop/transactions.md, "Other features".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster, type RowWritten, type Table } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { partOf, put, SlowTransaction } from "../support/slow_transaction.ts";
import { waitFor } from "../support/wait.ts";
import { MAIN } from "../support/program.ts";

/** Requests get so long to meet the locks; one that comes later has the same answer. */
const MEET_MS = 100;

const textOf = (value: Uint8Array | undefined) => value && fromUtf8(value);

/** What is asked about one hash key, whose row "s" becomes 5 and which gets a row "u", and the answer. */
type Ask = (table: Table, hashKey: string) => Promise<unknown>;

async function rowsOf(rows: AsyncIterable<{ sortKey: Uint8Array; value: Uint8Array }>) {
  const all: string[] = [];
  for await (const { sortKey, value } of rows) all.push(`${fromUtf8(sortKey)}=${fromUtf8(value)}`);
  return all.join(" ");
}

const left: Ask = (table, hashKey) => rowsOf(table.scan(hashKey));

const ASKED: Readonly<Record<string, readonly [ask: Ask, answer: unknown, rows?: string]>> = {
  get: [async (t, h) => textOf(await t.get(h, "s")), "5"],
  exist: [(t, h) => t.exist(h, "u"), true],
  batchGet: [async (t, h) => (await t.batchGet([{ hashKey: h, sortKey: "u" }])).length, 1],
  sortKeyCount: [(t, h) => t.sortKeyCount(h), 2],
  scan: [left, "s=5 u=new"],
  count: [(t, h) => t.fullScan({ hashKeyFilter: { type: "prefix", pattern: h } }).count(), 2],
  fullScan: [
    (t, h) => rowsOf(t.fullScan({ hashKeyFilter: { type: "prefix", pattern: h } })),
    "s=5 u=new",
  ],
  set: [(t, h) => t.set(h, "s", "9"), undefined, "s=9 u=new"],
  incr: [(t, h) => t.incr(h, "s", 1), 6n, "s=6 u=new"],
  checkAndSet: [
    async (t, h) => {
      const check = { sortKey: "s", type: "bytes_equal", operand: "5" } as const;
      return (await t.checkAndSet(h, check, { sortKey: "s", value: "7" })).passed;
    },
    true,
    "s=7 u=new",
  ],
  del: [(t, h) => t.del(h, "s"), undefined, "u=new"],
  multiDelRange: [(t, h) => t.multiDelRange(h), 2, ""],
  batchSet: [
    (t, h) => t.batchSet([{ hashKey: h, sortKey: "s", value: "8" }]),
    undefined,
    "s=8 u=new",
  ],
};

/** The same for keys of Redis, whose string becomes 5. */
const SAID: Readonly<Record<string, readonly [lines: readonly string[], reply: string]>> = {
  GET: [["GET $"], "$1 5"],
  MGET: [["MGET $"], "*1 $1 5"],
  STRLEN: [["STRLEN $"], ":1"],
  INCR: [["INCR $"], ":6"],
  EXEC: [["MULTI", "INCRBY $ 2", "GET $", "EXEC"], "*2 :7 $1 7"],
  EVAL: [[`EVAL "return redis.call('INCRBY', KEYS[1], 3)" 1 $`], ":8"],
  SETNX: [["SETNX $ x"], ":0"],
  DEL: [["DEL $"], ":1"],
};

async function say(address: string, lines: readonly string[], key: string): Promise<string> {
  using client = await RawClient.connect(address);
  let reply = "";
  for (const line of lines) reply = await client.say(line.replaceAll("$", key));
  return reply;
}

type RowEvent = Pick<RowWritten, "hashKey" | "sortKey"> & { readonly kind: string };

/** Changes of a table, from now on, until a row with the hash key "end". */
async function follow(table: Table, isOn: () => void): Promise<RowEvent[]> {
  const all: RowEvent[] = [];
  for await (const change of table.changes({ progressMs: 100 })) {
    isOn();
    if (change.kind !== "put" && change.kind !== "delete") continue;
    if (fromUtf8(change.hashKey) === "end") break;
    all.push(change);
  }
  return all;
}

/** @returns False if the transaction was given up. */
async function meet(cluster: TestCluster, client: Cluster, rpc: TcpRpcClient, round: number) {
  const table = client.table("t");
  const own = (name: string) => `${name}-${round}`;
  const [names, keys] = [Object.keys(ASKED), Object.keys(SAID)];
  for (const name of names) await table.set(own(name), "s", "1");
  for (const key of keys) await table.set(own(key), "", "1");
  const following = Promise.withResolvers<void>();
  const changes = follow(table, following.resolve);
  await following.promise;
  const transaction = await SlowTransaction.begin(client, rpc);
  await transaction.lock(client, "t", [
    ...names.map((name) => partOf(own(name), [put("s", "5"), put("u", "new")])),
    ...keys.map((key) => partOf(own(key), [put("", "5")])),
  ]);
  const address = [...cluster.outputOf("r1").matchAll(/Redis clients .*address=(\S+)/g)].at(
    -1,
  )![1]!;
  const asked = Promise.all([
    ...names.map((name) => ASKED[name]![0](table, own(name))),
    ...keys.map((key) => say(address, SAID[key]![0], own(key))),
  ]);
  asked.catch(() => {});
  await new Promise((resolve) => setTimeout(resolve, MEET_MS));
  const isDone = await transaction.commit();
  const answers = await asked;
  await table.set("end", "s", "");
  const heard = await changes;
  if (!isDone) return false;
  const expected = [...names.map((name) => ASKED[name]![1]), ...keys.map((key) => SAID[key]![1])];
  const named = (all: readonly unknown[]) => [...names, ...keys].map((name, i) => [name, all[i]]);
  assert.deepEqual(named(answers), named(expected));
  for (const name of names) {
    const rows = await rowsOf(table.scan(own(name)));
    assert.equal(rows, ASKED[name]![2] ?? "s=5 u=new", `after ${name}`);
  }
  // Each change once, and nothing else.
  for (const name of names) {
    const told = heard.filter(({ hashKey }) => fromUtf8(hashKey) === own(name));
    const made = told.filter(({ kind, sortKey }) => kind === "put" && fromUtf8(sortKey) === "u");
    assert.equal(made.length, 1, `changes of ${name}`);
  }
  const known = new Set([...names, ...keys].map(own));
  assert.deepEqual(heard.filter(({ hashKey }) => !known.has(fromUtf8(hashKey))), []);
  return true;
}

Deno.test("Every request that meets a locked hash key is answered as after the transaction", async () => {
  const settings = { "redis-listen": "127.0.0.1:0", "redis-tables": "t" };
  await withCluster({ replicas: 1, settings }, async (cluster) => {
    await cluster.probe.createTable("t", 1, 1, new Map([["redis.types", "all"]]));
    await cluster.createTable("home", 1, 1);
    await cluster.waitForTable("t", 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const rpc = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" } });
    try {
      let round = 0;
      while (!(await meet(cluster, client, rpc, ++round)));
    } finally {
      await client.close();
      await rpc.close();
    }
  });
});

Deno.test("Tables of an open transaction are renamed, split and dropped, and it is settled all the same", async () => {
  await withCluster({ replicas: 1 }, async (cluster) => {
    for (const table of ["home", "renamed", "split", "dropped"]) {
      await cluster.createTable(table, 1, 1);
    }
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    const rpc = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" } });
    const keys = Array.from({ length: 12 }, (_, i) => `k${i}`);
    const parts = keys.map((key) => partOf(key, [put("s", "new")]));
    try {
      // Renamed back and forth, once for each try.
      let names = ["renamed", "other"];
      for (let isDone = false; !isDone; names = names.toReversed()) {
        const transaction = await SlowTransaction.begin(client, rpc);
        await transaction.lock(client, names[0]!, parts);
        await transaction.lock(client, "split", parts);
        await client.admin.renameTable(names[0]!, names[1]!);
        isDone = await transaction.commit();
      }
      await client.admin.splitTable("split", "start", 2);
      for (const table of [names[0]!, "split"]) {
        for (const key of keys) {
          assert.equal(textOf(await client.table(table).get(key, "s")), "new");
        }
      }
      const last = await SlowTransaction.begin(client, rpc);
      await last.lock(client, "dropped", parts);
      await client.admin.dropTable("dropped");
      await last.commit();
      const areNone = async () =>
        await client.admin.remoteCommand(cluster.addressOf("r1"), "transactions", []) === "[]";
      await waitFor("a transaction stays open", areNone);
    } finally {
      await client.close();
      await rpc.close();
    }
  });
});

Deno.test("Locks whose home has no primary are told, and go when an operator gives its history up", async () => {
  await withCluster({ replicas: 2 }, async (cluster) => {
    await cluster.createTable("home", 1, 1);
    const [home] = await cluster.probe.configs("home");
    // On the other server.
    let party = "";
    for (let i = 0; party === ""; i++) {
      await cluster.createTable(`party${i}`, 1, 1);
      const [config] = await cluster.probe.configs(`party${i}`);
      if (config!.primary !== home!.primary) party = `party${i}`;
    }
    const client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const rpc = new TcpRpcClient({ identity: { cluster: "test", node: "", role: "client" } });
    const shell = async (line: string) => {
      const words = [
        "run",
        "-A",
        "--quiet",
        MAIN,
        "shell",
        "--meta",
        cluster.metas[0]!,
        "-e",
        line,
      ];
      return fromUtf8((await new Deno.Command(Deno.execPath(), { args: words }).output()).stdout);
    };
    try {
      await client.table(party).set("k0", "s", "old");
      const transaction = await SlowTransaction.begin(client, rpc);
      await transaction.lock(client, party, [partOf("k0", [put("s", "new")])]);
      const homeServer = ["r1", "r2"].find((name) => cluster.addressOf(name) === home!.primary)!;
      await cluster.kill(homeServer);
      const isTold = async () =>
        (await shell("ddd_diagnose")).includes("transactions: 1 hash keys");
      await waitFor("ddd_diagnose reports the locks", isTold);
      const other = cluster.addressOf(homeServer === "r1" ? "r2" : "r1");
      const node = { node: other, target: other, force: true, empty: true };
      await client.admin.propose(home!.partition, "ASSIGN_PRIMARY", node);
      assert.equal(textOf(await client.table(party).get("k0", "s")), "old");
      await client.table(party).set("k0", "s", "later");
      await cluster.start(homeServer);
    } finally {
      await client.close();
      await rpc.close();
    }
  });
});

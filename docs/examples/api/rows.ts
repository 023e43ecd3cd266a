// The examples of docs/reference/client-api.md that work on rows. Each block is the example of the method that its comment
// names, and a comment after `console.log` is the output. The program drops and creates the tables "api_*".
//
//   deno run -NE docs/examples/api/rows.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import {
  decodeOrderedKey,
  encodeOrderedKey,
  Err,
  errorName,
  openCluster,
  StoreError,
} from "../../../src/client/mod.ts";
import { GeoTable, metersBetween } from "../../../src/client/geo/mod.ts";

const meta = (process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601").split(",");

// Setup
interface User {
  name: string;
  born: number;
}
const cluster = openCluster({ meta });
const users = cluster.table<User>("api_users", { codec: "json" });
const counters = cluster.table<number>("api_counters", { codec: "json" });
const posts = cluster.table<string, number>("api_posts", { codec: "text", keys: "ordered" });
const files = cluster.table("api_files");
const places = new GeoTable(cluster.table("api_places"), cluster.table("api_index"));
const text = (bytes?: Uint8Array) => new TextDecoder().decode(bytes);

await Promise.all(["users", "counters", "posts", "files", "places", "index"].map(async (name) => {
  await cluster.admin.dropTable(`api_${name}`, { ignoreMissing: true });
  await cluster.admin.createTable(`api_${name}`, { partitionCount: 1 });
}));

// openCluster
{
  const other = openCluster({ meta, timeoutMs: 2000 });
  await other.close();
}

// Cluster.table
{
  const names = cluster.table("api_names", { codec: "text" });
  const visits = cluster.table<number, Date>("api_visits", { codec: "json", keys: "ordered" });
  console.log(names.name, visits.name); // api_names api_visits
}

// Cluster.transact
{
  const balance = await cluster.transact(async (tx) => {
    const accounts = tx.table(counters);
    const left = (await accounts.get("ada", "balance") ?? 100) - 30;
    accounts.set("ada", "balance", left);
    accounts.incr("bob", "balance", 30);
    return left;
  });
  console.log(balance); // 70
}

// Cluster.write
{
  await cluster.write([
    {
      table: "api_files",
      hashKey: "names",
      checks: [{ sortKey: "ada", type: "not_exist" }],
      changes: [{ put: "ada", value: "" }],
    },
    { table: "api_counters", hashKey: "site", changes: [{ incr: "users" }] },
  ]);
}

// Cluster.read
{
  const [ada, bob] = await cluster.read([
    { table: "api_counters", hashKey: "ada", sortKeys: ["balance"] },
    { table: "api_counters", hashKey: "bob", sortKeys: ["balance"] },
  ]);
  console.log(text(ada?.[0]), text(bob?.[0])); // 70 30
}

// TypedTable.set
{
  await users.set("ada", "profile", { name: "Ada", born: 1815 }, { ttl: 3600 });
}

// TypedTable.get
{
  const user = await users.get("ada", "profile");
  console.log(user?.born); // 1815
}

// TypedTable.exist
{
  console.log(await users.exist("ada", "profile")); // true
}

// TypedTable.expire
{
  console.log(await users.expire("ada", "profile", 1800)); // true
}

// TypedTable.persist
{
  console.log(await users.persist("ada", "profile")); // true
}

// TypedTable.ttl
{
  console.log(await users.ttl("ada", "profile")); // -1
}

// TypedTable.compareExchange
{
  const bob = { name: "Bob", born: 1990 };
  const { exchanged } = await users.compareExchange("bob", "profile", undefined, bob);
  console.log(exchanged); // true
}

// TypedTable.batchSet
{
  await users.batchSet([
    { hashKey: "eve", sortKey: "profile", value: { name: "Eve", born: 2001 } },
    { hashKey: "guest", sortKey: "profile", value: { name: "Guest", born: 2000 }, ttl: 60 },
  ]);
}

// TypedTable.batchGet
{
  const rows = await users.batchGet(
    ["eve", "nobody"].map((hashKey) => ({ hashKey, sortKey: "profile" })),
  );
  console.log(rows.map((row) => row.value.name).join()); // Eve
}

// TypedTable.del
{
  await users.del("guest", "profile");
}

// TypedTable.listAll
{
  let cursor: string | undefined;
  let oldest = Infinity;
  do {
    const page = await users.listAll({ limit: 100, cursor });
    for (const { value } of page.rows) oldest = Math.min(oldest, value.born);
    cursor = page.cursor;
  } while (cursor !== undefined);
  console.log(oldest); // 1815
}

// TypedTable.fullScan
{
  let oldest = Infinity;
  for await (const { value } of users.fullScan()) oldest = Math.min(oldest, value.born);
  console.log(oldest); // 1815
}

// TypedTable.changes
{
  for await (const change of users.changes({ from: "rows", hashKey: "ada" })) {
    if (change.kind === "row" || change.kind === "put") {
      console.log(change.hashKey, change.value.born); // ada 1815
    } else if (change.kind === "ready") break;
  }
}

// TypedTable.incr
{
  console.log(await counters.incr("site", "views", 5)); // 5n
}

// TypedTable.checkAndSet
{
  const check = { sortKey: "views", type: "int_less", operand: 10 } as const;
  const { passed } = await counters.checkAndSet("site", check, { value: 10 });
  console.log(passed); // true
}

// TypedTable.checkAndMutate
{
  const { passed } = await counters.checkAndMutate("site", {
    sortKey: "views",
    type: "bytes_equal",
    operand: 10,
  }, [{ put: "yesterday", value: 10 }, { remove: "views" }]);
  console.log(passed); // true
}

// TypedTable.multiSet
{
  await posts.multiSet("ada", [{ sortKey: 9, value: "first" }, { sortKey: 10, value: "second" }, {
    sortKey: 11,
    value: "third",
  }]);
}

// TypedTable.list
{
  const page = await posts.list("ada", { limit: 2, reverse: true });
  console.log(page.rows.map((row) => row.value).join()); // third,second
  const next = await posts.list("ada", { limit: 2, reverse: true, cursor: page.cursor });
  console.log(next.rows[0]?.value, next.cursor); // first undefined
}

// TypedTable.multiGet
{
  const { rows } = await posts.multiGet("ada", [11, 9]);
  console.log(rows.map((row) => row.value).join()); // third,first
}

// TypedTable.multiGetSortKeys
{
  const { sortKeys } = await posts.multiGetSortKeys("ada", { start: 10 });
  console.log(sortKeys.join()); // 10,11
}

// TypedTable.sortKeyCount
{
  console.log(await posts.sortKeyCount("ada")); // 3
}

// TypedTable.scan
{
  for await (const { sortKey, value } of posts.scan("ada", { stop: 10 })) {
    console.log(sortKey, value); // 9 first
  }
}

// Scan.batches
{
  for await (const rows of posts.scan("ada", { batchSize: 1000 }).batches()) {
    console.log(rows.length); // 3
  }
}

// Scan.count
{
  console.log(await posts.fullScan().count()); // 3
}

// Transaction.table
{
  await cluster.transact((tx) => {
    tx.table(posts).set("bob", 1, "hello");
    tx.table("api_files").set("bob", "avatar", Uint8Array.of(1, 2, 3));
  });
}

// TypedTransactionTable.get
{
  const user = await cluster.transact((tx) => tx.table(users).get("ada", "profile"));
  console.log(user?.name); // Ada
}

// TypedTransactionTable.getRange
{
  const [latest] = await cluster.transact((tx) =>
    tx.table(posts).getRange("ada", { reverse: true, limit: 1 })
  );
  console.log(latest?.sortKey); // 11
}

// TypedTransactionTable.ttl
{
  console.log(await cluster.transact((tx) => tx.table(posts).ttl("ada", 9))); // -1
}

// TypedTransactionTable.set
{
  await cluster.transact((tx) => tx.table(posts).set("ada", 9, "edited", { keepTtl: true }));
}

// TypedTransactionTable.del
{
  await cluster.transact((tx) => tx.table(posts).del("bob", 1));
}

// TypedTransactionTable.incr
{
  await cluster.transact((tx) => tx.table(counters).incr("ada", "balance", -10));
}

// TypedTable.multiDel
{
  console.log(await posts.multiDel("ada", [9])); // 1
}

// TypedTable.multiDelRange
{
  console.log(await posts.multiDelRange("ada", { start: 10 })); // 2
}

// Table.set
{
  await files.set("ada", "photo", Uint8Array.of(1, 2, 3), { ttl: 3600 });
}

// Table.get
{
  console.log((await files.get("ada", "photo"))?.length); // 3
}

// Table.exist
{
  console.log(await files.exist("ada", "video")); // false
}

// Table.expire
{
  console.log(await files.expire("ada", "photo", 1800)); // true
}

// Table.persist
{
  console.log(await files.persist("ada", "photo")); // true
}

// Table.ttl
{
  console.log(await files.ttl("ada", "photo")); // -1
}

// Table.del
{
  await files.del("ada", "photo");
}

// Table.incr
{
  console.log(await files.incr("ada", "downloads")); // 1n
}

// Table.multiSet
{
  await files.multiSet("notes", [{ sortKey: "a", value: "1" }, { sortKey: "b", value: "2" }]);
}

// Table.list
{
  const { rows, cursor } = await files.list("notes", { limit: 1, reverse: true });
  console.log(text(rows[0]?.sortKey), typeof cursor); // b string
}

// Table.multiGet
{
  const { rows, complete } = await files.multiGet("notes", { start: "a", countMax: 1 });
  console.log(text(rows[0]?.value), complete); // 1 false
}

// Table.multiGetSortKeys
{
  console.log((await files.multiGetSortKeys("notes")).sortKeys.map(text).join()); // a,b
}

// Table.sortKeyCount
{
  console.log(await files.sortKeyCount("notes")); // 2
}

// Table.checkAndSet
{
  const check = { sortKey: "c", type: "not_exist" } as const;
  console.log((await files.checkAndSet("notes", check, { value: "3" })).passed); // true
}

// Table.checkAndMutate
{
  const check = { sortKey: "c", type: "bytes_equal", operand: "3" } as const;
  console.log((await files.checkAndMutate("notes", check, [{ remove: "c" }])).passed); // true
}

// Table.compareExchange
{
  const { exchanged, actual } = await files.compareExchange("notes", "a", "0", "9");
  console.log(exchanged, text(actual)); // false 1
}

// Table.batchSet
{
  await files.batchSet([{ hashKey: "eve", sortKey: "note", value: "hello", ttl: 3600 }]);
}

// Table.batchGet
{
  const [row] = await files.batchGet([{ hashKey: "eve", sortKey: "note" }], {
    returnExpireTs: true,
  });
  console.log(text(row?.value), typeof row?.expiresAt); // hello number
}

// Table.scan
{
  for await (const row of files.scan("notes", { start: "b" })) {
    console.log(text(row.value)); // 2
  }
}

// Table.listAll
{
  const first = await files.listAll({ limit: 1 });
  const second = await files.listAll({ limit: 1, cursor: first.cursor });
  console.log(second.rows.length); // 1
}

// Table.fullScan
{
  const hashKeyFilter = { type: "prefix", pattern: "no" } as const;
  console.log(await files.fullScan({ hashKeyFilter }).count()); // 2
}

// Table.changes
{
  for await (const change of files.changes({ from: "rows", hashKey: "eve", name: "indexer" })) {
    if (change.kind === "row") console.log(text(change.value)); // hello
    if (change.kind === "ready") break;
  }
}

// ChangeFeed.forget
{
  await files.changes({ name: "indexer" }).forget();
}

// TransactionTable.get
{
  const value = await cluster.transact((tx) => tx.table("api_files").get("notes", "a"));
  console.log(text(value)); // 1
}

// TransactionTable.getRange
{
  const rows = await cluster.transact((tx) => tx.table("api_files").getRange("notes"));
  console.log(rows.length); // 2
}

// TransactionTable.ttl
{
  console.log(await cluster.transact((tx) => tx.table("api_files").ttl("notes", "a"))); // -1
}

// TransactionTable.set
{
  await cluster.transact((tx) => tx.table("api_files").set("notes", "c", "3", { ttl: 60 }));
}

// TransactionTable.del
{
  await cluster.transact((tx) => tx.table("api_files").del("notes", "c"));
}

// TransactionTable.incr
{
  await cluster.transact((tx) => tx.table("api_files").incr("ada", "downloads", 2));
}

// Table.multiDel
{
  console.log(await files.multiDel("notes", ["a"])); // 1
}

// Table.multiDelRange
{
  console.log(await files.multiDelRange("notes")); // 1
}

// encodeOrderedKey
{
  await posts.raw.set("eve", encodeOrderedKey(7), "hello");
  console.log(await posts.get("eve", 7)); // hello
}

// decodeOrderedKey
{
  for await (const row of posts.raw.scan("eve", { noValue: true })) {
    console.log(decodeOrderedKey(row.sortKey)); // 7
  }
}

// StoreError.constructor
{
  const error = new StoreError(Err.BUSY);
  console.log(error.codeName, error.outcome, error.retryable); // BUSY not done true
}

// errorName
{
  console.log(errorName(30)); // APP_NOT_EXIST
}

// GeoTable.constructor
{
  const stops = new GeoTable(cluster.table("api_places"), cluster.table("api_index"));
  console.log(await stops.get("stop", "1")); // undefined
}

// GeoTable.set
{
  await places.set("cafe", "pergamon", "Pergamon|coffee|8-18|+49|13.3969|52.5211");
}

// GeoTable.setPosition
{
  await places.setPosition("courier", "7", { longitude: 13.3777, latitude: 52.5163 }, { ttl: 600 });
}

// GeoTable.get
{
  console.log(text(await places.get("cafe", "pergamon")).split("|")[1]); // coffee
}

// GeoTable.distance
{
  const metres = await places.distance({ hashKey: "cafe", sortKey: "pergamon" }, {
    hashKey: "courier",
    sortKey: "7",
  });
  console.log(metres?.toFixed()); // 1404
}

// GeoTable.search
{
  const [nearest] = await places.search({ longitude: 13.4, latitude: 52.52 }, 2000, { count: 1 });
  console.log(text(nearest?.sortKey)); // pergamon
}

// GeoTable.check
{
  const { rows, mended } = await places.check();
  console.log(rows, mended); // 2 0
}

// GeoTable.del
{
  await places.del("courier", "7");
}

// metersBetween
{
  const metres = metersBetween({ longitude: 0, latitude: 0 }, { longitude: 0, latitude: 1 });
  console.log(Math.round(metres / 1000)); // 111
}

// Cluster.close
{
  await cluster.close({ graceMs: 5000 });
}

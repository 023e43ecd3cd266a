// The shell's commands over whole tables, against the fake cluster.

import assert from "node:assert/strict";
import { neighbours } from "../../../../roles/shell/commands/copy.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { toHex, utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { WRITE_BYTES_MAX } from "../../../../src/schema/messages/write_size.ts";
import { FakeCluster, type FakeTable } from "../../client/fake_cluster.ts";
import { memoryIo, runOn } from "./fake_shell.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

/** Runs commands on table "t" of one cluster; returns status and output of each call. */
function openShell(
  fake = new FakeCluster(),
): (text: string) => Promise<[status: number, out: string]> {
  fake.addTable("t", 4);
  fake.addTable("u", 2);
  return async (text) => {
    fake.closed = false;
    const [status, out, err] = await runOn(fake, "--table", "t", "-e", text);
    return [status, out + err];
  };
}

/** Stores a row in the first partition of a table. */
function putRow(table: FakeTable, hashKey: string, sortKey: string, value: string): void {
  const key = encodeKey(utf8(hashKey), utf8(sortKey));
  table.partitions[0]!.rows.set(toHex(key), { key, value: utf8(value), expireTs: 0 });
}

const FILL = "set h1 s1 v1; set h1 s2 v2 1000; set h2 s1 v3";

virtualTest("copy_data copies rows with their life, and refuses the same table", async () => {
  const run = openShell();
  await run(FILL);
  assert.deepEqual(await run("copy_data u"), [0, "3 rows copied\n"]);
  const [, copied] = await run("get h1 s2 --table u; ttl h1 s2 --table u; ttl h2 s1 --table u");
  assert.match(copied, /^"v2"\n(1000|999)\nInfinite\n$/);
  await run("copy_data u -e");
  assert.deepEqual(await run("ttl h1 s2 --table u"), [0, "Infinite\n"]);
  const [status, problem] = await run("copy_data t");
  assert.equal(status, 2);
  assert.match(problem, /cannot be copied to itself/);
});

virtualTest("copy_data that fails on its way says what it has done", async () => {
  const fake = new FakeCluster();
  const run = openShell(fake);
  await run(FILL);
  let writes = 0;
  fake.fault = ({ name }) =>
    name === "put" && ++writes > 2
      ? { before: Err.APP_NOT_EXIST, detail: "It was renamed" }
      : undefined;
  const [status, said] = await run("copy_data u -m 1");
  assert.equal(status, 1);
  assert.match(said, /^Failed after at least 2 rows had been copied\n.*renamed/);
});

virtualTest("copy_data finds out whether the cluster that is named is the same one", async () => {
  const [here, there] = [new FakeCluster(), new FakeCluster()];
  there.store = "store2";
  putRow(here.addTable("t", 1), "h", "s", "v");
  here.addTable("u", 1);
  there.addTable("t", 1);
  const copy = async (...words: string[]) => {
    here.closed = there.closed = false;
    const { io, printed } = memoryIo();
    const status = await runShell(["--table", "t", "-e", `copy_data ${words.join(" ")}`], {
      io,
      open: (options) => new Cluster(options.meta[0] === "east:1" ? there : here, options),
    });
    return [status, printed.out + printed.err];
  };
  const [status, problem] = await copy("-c", "m2:1");
  assert.equal(status, 2);
  assert.match(String(problem), /"t" cannot be copied to itself/);
  assert.equal(here.takeNames().includes("put"), false);
  assert.deepEqual(await copy("u", "-c", "m2:1"), [0, "1 row copied\n"]);
  assert.deepEqual(await copy("-c", "east:1"), [0, "1 row copied\n"]);
  assert.equal(there.table("t")!.partitions[0]!.rows.size, 1);
  // A name that add_cluster gave does as well.
  const east = { id: 2, name: "east", metas: ["east:1"], self: false };
  here.fault = ({ name }) => name === "clusters" ? { answer: { clusters: [east] } } : undefined;
  assert.deepEqual(await copy("-c", "east"), [0, "1 row copied\n"]);
  assert.match(String((await copy("-c", "north"))[1]), /Unknown cluster "north"; register it with/);
  assert.deepEqual(await copy("u", "-c", "east:1"), [
    1,
    'ERROR: APP_NOT_EXIST: In cluster "east:1": No such table; create it there first: cc east:1; ' +
    "create NAME\n",
  ]);
  there.fault = ({ name }) => name === "put" ? { before: Err.ACL_DENY, detail: "No" } : undefined;
  assert.match(
    String((await copy("-c", "east:1"))[1]),
    /ACL_DENY: In cluster "east:1": put failed: No/,
  );
});

virtualTest("copy_data -n leaves rows alone that exist, with and without a hash key", async () => {
  const run = openShell();
  await run(`${FILL}; set '' s1 v4; set '' s2 v5 1000`);
  await run("set h1 s1 old --table u; set '' s1 old --table u");
  assert.deepEqual(await run("copy_data u -n"), [0, "3 rows copied, 2 existed\n"]);
  const found = await run(
    "get h1 s1 --table u; get '' s1 --table u; get '' s2 --table u; ttl '' s2 --table u",
  );
  assert.match(found[1], /^"old"\n"old"\n"v5"\n(1000|999)\n$/);
});

virtualTest("copy_data -n copies rows as large as a write may be", async () => {
  const fake = new FakeCluster();
  const table = fake.addTable("one", 1);
  const run = openShell(fake);
  putRow(table, "big", "bin", "x".repeat(WRITE_BYTES_MAX - 8));
  const copy = "copy_data u -n --table one";
  assert.deepEqual(await run(copy), [0, "1 row copied\n"]);
  assert.deepEqual(await run(copy), [0, "0 rows copied, 1 existed\n"]);
});

virtualTest("copy_data copies a Redis value above the limit of a write, with its TTL", async () => {
  for (const flag of ["", "-n", "-u"]) {
    const fake = new FakeCluster();
    const table = fake.addTable("one", 1);
    const run = openShell(fake);
    await run("set big '' v 1000 --table one; set big s v --table one");
    [...table.partitions[0]!.rows.values()][0]!.value = new Uint8Array(2 * WRITE_BYTES_MAX);
    assert.deepEqual(await run(`copy_data u ${flag} --table one`), [0, "2 rows copied\n"]);
    const copied = fake.table("u")!.partitions.flatMap(({ rows }) => [...rows.values()]);
    assert.deepEqual(copied.map(({ value }) => value.length).sort(), [1, 2 * WRITE_BYTES_MAX]);
    assert.match((await run("ttl big '' --table u"))[1], /^(1000|9\d\d)\n$/);
  }
});

virtualTest("clear_data removes what passes the filters, and only with -f", async () => {
  const run = openShell();
  await run(FILL);
  const [status, said] = await run("clear_data");
  assert.deepEqual([status, said], [1, "3 rows would be removed: add -f to remove them\n"]);
  const some = await run(
    "clear_data -f --hash_key_filter_type prefix --hash_key_filter_pattern h1",
  );
  assert.deepEqual(some, [0, "OK, 2 rows removed\n"]);
  assert.deepEqual(await run("count_data"), [0, "1 row\n"]);
  assert.deepEqual(await run("clear_data -f; count_data"), [0, "OK, 1 row removed\n0 rows\n"]);
});

virtualTest("an empty pattern changes nothing, unless it is to match exactly", async () => {
  const run = openShell();
  await run(`${FILL}; set h1 '' v`);
  const filters = ["-h prefix -x ''", "-x ''", "-s postfix -y ''", "-z ''"];
  const lines = filters.flatMap((filter) => [`clear_data ${filter} -f`, `copy_data u ${filter}`]);
  for (const line of [...lines, "multi_del_range h1 -y '' --yes"]) {
    const [status, said] = await run(line);
    assert.equal(status, 2, line);
    assert.match(said, /_pattern is empty/);
  }
  assert.deepEqual(await run("count_data -x ''"), [0, "4 rows\n"]);
  assert.deepEqual(await run("clear_data -s exact -y '' -f"), [0, "OK, 1 row removed\n"]);
});

virtualTest("clear_data leaves rows alone that no longer pass the filter on values", async () => {
  const fake = new FakeCluster();
  const table = fake.addTable("one", 1);
  const { rows } = table.partitions[0]!;
  const run = openShell(fake);
  const large = "x".repeat(WRITE_BYTES_MAX - 5);
  const cases = [
    ["exact", "h", "old", 1],
    ["prefix", "h", "old", 1],
    ["anywhere", "h", "old", 2],
    // These cannot be checked and removed in one step.
    ["exact", "", "old", 1],
    ["exact", "h", large, 1],
  ] as const;
  for (const [type, hashKey, value, removed] of cases) {
    putRow(table, hashKey, "a", value);
    putRow(table, hashKey, "b", value);
    let hasScanned = false;
    fake.fault = ({ name }) => {
      // A client writes between the scan and what follows it.
      if (hasScanned) putRow(table, hashKey, "b", "not old");
      hasScanned ||= name === "get_scanner";
      return undefined;
    };
    const [, said] = await run(`clear_data --table one -v ${type} -z ${value} -f`);
    assert.match(said, new RegExp(`^OK, ${removed} rows? removed\n$`));
    rows.clear();
  }
});

virtualTest("count_data estimates, and says so; any option counts", async () => {
  const run = openShell();
  await run(FILL);
  assert.deepEqual(await run("count_data"), [0, "3 rows\n"]);
  const many = Array.from({ length: 1234 }, (_, i) => `set h${i} s v`).join(";");
  await run(many);
  const about = "about 1240 rows (estimated; count_data -c counts them)\n";
  assert.deepEqual(await run("count_data"), [0, about]);
  assert.deepEqual(await run("count_data -j"), [0, '{"rows":1237,"exact":false}\n']);
  assert.deepEqual(await run("count_data -c"), [0, "1237 rows\n"]);
  assert.match((await run("count_data -a -p 1"))[1], /^\d+ rows\nhash_key_bytes : average /);
  assert.deepEqual(await run("count_data -x h1 -h exact -j"), [0, '{"rows":3,"exact":true}\n']);
});

virtualTest("copy_data -u stores the rows of a hash key together, each with its life", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  fake.addTable("u", 2);
  const run = async (text: string) => {
    fake.closed = false;
    const [status, out, err] = await runOn(fake, "--table", "t", "-e", text);
    return [status, out + err];
  };
  await run("multi_set h a 1 b 2 c 3; multi_set h d 4 e 5 --ttl 1000; set '' x y; set other s v");
  fake.calls.length = 0;
  assert.deepEqual(await run("copy_data u -u"), [0, "7 rows copied\n"]);
  const writes = fake.takeNames().filter((name) => name === "put" || name === "multi_put");
  assert.deepEqual(writes.toSorted(), ["multi_put", "multi_put", "put", "put"]);
  const [, found] = await run("count h --table u; ttl h a --table u; ttl h e --table u; get '' x");
  assert.match(String(found), /^5\nInfinite\n(1000|999)\n"y"\n$/);
  const [status, problem] = await run("copy_data u -u -n");
  assert.equal(status, 2);
  assert.match(String(problem), /cannot be combined with --no_overwrite/);
});

virtualTest("neighbours are of one hash key and one life, and fit into one write", () => {
  const row = (hashKey: string, expireTs: number, bytes = 1) => ({
    ...{ hashKey: utf8(hashKey), sortKey: utf8("s"), value: new Uint8Array(bytes), expireTs },
  });
  const sizes = (...rows: ReturnType<typeof row>[]) => neighbours(rows).map(({ length }) => length);
  assert.deepEqual(sizes(), []);
  assert.deepEqual(sizes(row("a", 0), row("a", 0), row("b", 0), row("b", 5), row("b", 5)), [
    2,
    1,
    2,
  ]);
  assert.deepEqual(sizes(row("", 0), row("", 0)), [1, 1], "no hash key, no common partition");
  const half = 300 * 1024;
  assert.deepEqual(sizes(row("a", 0, half), row("a", 0, half), row("a", 0)), [1, 2]);
});

virtualTest("copy_data -u copies many small rows of a long hash key", async () => {
  const run = openShell();
  const hashKey = "h".repeat(5000);
  await run(Array.from({ length: 300 }, (_, i) => `set ${hashKey} s${i} v`).join(";"));
  assert.deepEqual(await run("copy_data u -u"), [0, "300 rows copied\n"]);
});

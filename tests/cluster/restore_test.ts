// Tables come back from a store: one moment of a table that is being written, with other partitions, in place of the old
// one, by a cluster that knows nothing of the first; and never from damaged objects.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster, type RestoreOptions, type Table } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { MAIN } from "../support/program.ts";

const WAIT_MS = 120_000;
const ROWS = 4000;
const WRITERS = 4;

/** Rows as text, with their ends. */
async function rowsOf(table: Table): Promise<Map<string, string>> {
  const rows = new Map<string, string>();
  for await (const row of table.fullScan({ returnExpireTs: true })) {
    const key = `${fromUtf8(row.hashKey)}/${fromUtf8(row.sortKey)}`;
    rows.set(key, `${fromUtf8(row.value)} ${row.expireTs}`);
  }
  return rows;
}

/**
 * Each writer counts in two rows that are in different partitions, one after the other: at any one moment the first is
 * as far as the second, or one ahead.
 */
async function count(table: Table, writer: number, isOver: () => boolean): Promise<number> {
  for (let i = 1;; i++) {
    for (const row of ["first", "second"]) await table.set(`${row}${writer}`, "n", `${i}`);
    if (isOver()) return i;
  }
}

Deno.test("A table comes back as it was at one moment, while it is written, and takes the place of the old one", async () => {
  const store = makeStore();
  await withCluster({ settings: store.settings }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    try {
      const table = client.table("t");
      const expireTs = 2 ** 31;
      await table.batchSet(Array.from({ length: ROWS }, (_, i) => {
        return { hashKey: `h${i}`, sortKey: "s", value: `v${i}`, expireTs: i % 2 * expireTs };
      }));
      const before = await rowsOf(table);
      assert.equal(before.size, ROWS);
      let isOver = false;
      const counting = Array.from({ length: WRITERS }, (_, i) => count(table, i, () => isOver));
      const backup = await backUp(cluster, ["t"]);
      isOver = true;
      const ends = await Promise.all(counting);
      const info = await restore(client, { table: "t", target: "copy", partitionCount: 5 });
      assert.deepEqual([info.state, info.detail, info.backup, info.cut], [
        "done",
        "",
        backup,
        "all",
      ]);
      const copy = await rowsOf(client.table("copy"));
      for (let i = 0; i < WRITERS; i++) {
        const [first, second] = ["first", "second"].map((row) => {
          const value = copy.get(`${row}${i}/n`);
          copy.delete(`${row}${i}/n`);
          return parseInt(value ?? "0");
        });
        assert(first! - second! === 0 || first! - second! === 1, `${first} ${second}`);
        assert(first! > 0 && first! <= ends[i]!);
      }
      assert.deepEqual(new Map([...copy].sort()), new Map([...before].sort()));
      const tables = await client.admin.listTables();
      const numbers = new Map(tables.tables.map(({ name, tableId }) => [name, tableId]));
      assert(numbers.get("copy")! > numbers.get("t")! + 100);
      await table.set("h1", "s", "changed");
      const replaced = await restore(client, { table: "t", replace: true });
      assert.equal(replaced.state, "done");
      assert.equal(fromUtf8((await client.table(replaced.former).get("h1", "s"))!), "changed");
      const isBack = async () => fromUtf8((await table.get("h1", "s"))!) === "v1";
      await waitFor("The name leads to the restored table", isBack, { timeoutMs: WAIT_MS });
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});

Deno.test("An archived table comes back as of a restore point, and as of any moment", async () => {
  const store = makeStore();
  const settings = { ...store.settings, "archive-interval": "500ms" };
  await withCluster({ settings }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    try {
      const envs = { "backup.archive": "here" };
      await client.admin.createTable("t", { partitionCount: 4, envs });
      const table = client.table("t");
      const write = (value: string) =>
        table.batchSet(Array.from({ length: 500 }, (_, i) => {
          return { hashKey: `h${i}`, sortKey: value, value };
        }));
      const pause = () => new Promise((resolve) => setTimeout(resolve, 1500));
      await write("a");
      await backUp(cluster, ["t"]);
      await write("b");
      // Another server leads, and goes on with the archive.
      const { partitions } = await client.admin.tableConfig("t");
      const victim = ["r1", "r2", "r3"].find((name) =>
        cluster.addressOf(name) === partitions[0]!.primary
      )!;
      await cluster.kill(victim);
      await write("c");
      await client.admin.backups.restorePoint("before", "here");
      await write("d");
      await cluster.start(victim);
      await pause();
      const moment = Date.now();
      await pause();
      await write("e");
      await table.del("h1", "a");
      await pause();
      const sortKeys = async (options: Partial<RestoreOptions>) => {
        const { state, detail, target } = await restore(client, { table: "t", ...options });
        assert.deepEqual([state, detail], ["done", ""]);
        const rows = [...(await rowsOf(client.table(target))).keys()];
        assert.equal(rows.length % 500, 0);
        return [...new Set(rows.map((key) => key.split("/")[1]!))].sort().join("");
      };
      assert.equal(await sortKeys({ target: "newest" }), "a");
      assert.equal(await sortKeys({ target: "point", point: "before" }), "abc");
      assert.equal(await sortKeys({ target: "time", untilMs: moment }), "abcd");
      assert.equal(await sortKeys({ target: "exact", untilMs: moment, exact: true }), "abcd");
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});

/** Runs the executable. */
async function run(...words: string[]): Promise<{ code: number; out: string; err: string }> {
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--no-prompt", "-A", "--no-check", MAIN, ...words],
    env: { NO_COLOR: "1" },
  }).output();
  return { code, out: fromUtf8(stdout), err: fromUtf8(stderr) };
}

/** The largest object below a folder. */
function largestIn(dir: string): string {
  const files: { path: string; size: number }[] = [];
  const walk = (path: string) => {
    for (const entry of Deno.readDirSync(path)) {
      const below = `${path}/${entry.name}`;
      if (entry.isDirectory) walk(below);
      else files.push({ path: below, size: Deno.statSync(below).size });
    }
  };
  walk(dir);
  return files.sort((a, b) => b.size - a.size)[0]!.path;
}

function flipBit(path: string): void {
  const bytes = Deno.readFileSync(path);
  bytes[bytes.length >> 1]! ^= 1;
  Deno.chmodSync(path, 0o600);
  Deno.writeFileSync(path, bytes);
}

Deno.test("The whole cluster is gone, a new one serves the data; damage is named and never served", async () => {
  const store = makeStore();
  const value = "x".repeat(100);
  const rows = Array.from({ length: ROWS }, (_, i) => {
    return { hashKey: `h${i}`, sortKey: "s", value: `${i}${value}` };
  });
  await withCluster({ settings: store.settings }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    for (const name of ["orders", "users"]) {
      await cluster.createTable(name, 2, 3);
      await client.table(name).batchSet(rows.slice(0, name === "users" ? 10 : ROWS));
    }
    await client.close();
    await backUp(cluster, ["orders", "users"]);
  });
  const at = ["--stores", `${store.dir}/stores.toml`, "-b", "here", "-c", "test"];
  const listed = await run("backup", "ls", ...at);
  assert.match(listed.out, /^\d+\t\S+\tall\t\d+\torders,users\n$/, listed.err);
  const found = await run("backup", "get", "h77", "-a", "orders", ...at);
  assert.equal(JSON.parse(found.out).value, `77${value}`, found.err);
  const exported = await run("backup", "export", `${store.dir}/rows`, "-a", "orders", ...at);
  assert.equal(exported.code, 0, exported.err);
  assert.equal(
    Deno.readTextFileSync(`${store.dir}/rows/orders.jsonl`).split("\n").length,
    ROWS + 1,
  );
  await withCluster({ settings: store.settings }, async (cluster) => {
    const shell = (...lines: string[]) => {
      return run("shell", "--meta", cluster.metas.join(","), "--cluster", "test", "-e", ...lines);
    };
    const verified = await shell("verify_backup -b here --level rows");
    assert.match(verified.out, /\(orders, users\) is intact/, verified.err);
    const restored = await shell("restore_app -b here -a '*'");
    assert.match(restored.out, /"orders" has 4000 rows.*\n"users" has 10 rows/, restored.err);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    try {
      assert.equal((await rowsOf(client.table("orders"))).size, ROWS);
      const read = await shell("backup_get -b here -a orders h5");
      assert.match(read.out, /h5.*5x{100}/, read.err);
      const object = largestIn(`${store.dir}/objects/test/tables`);
      flipBit(object);
      const name = object.slice(object.indexOf("/tables/") + 1);
      const broken = await shell("restore_app -b here -a orders -n again");
      assert.equal(broken.code, 1);
      assert.match(broken.out, new RegExp(`failed: Partition \\d+\\.\\d: "${name}" is corrupt`));
      const { tables } = await client.admin.listTables("available");
      assert.deepEqual(tables.map((table) => table.name).sort(), ["orders", "users"]);
      const checked = await run("backup", "verify", ...at);
      assert.equal(checked.code, 1);
      assert.match(checked.err, new RegExp(name));
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
});

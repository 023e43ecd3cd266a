// The whole move from a cluster that speaks the protocol of Apache Pegasus, with real processes: it ships its writes as that one
// does, its rows are copied meanwhile, a server of each side dies, and afterwards everything that is written here goes back
// there. docs/migrate/from-apache-pegasus.md.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { stopAll, WAIT_MS, writeOn, Writer } from "../support/counting.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const MAIN = new URL("../../roles/main.ts", import.meta.url).pathname;
const PERMISSIONS = ["read", "write", "net", "env", "sys", "ffi"].map((name) => `--allow-${name}`);
const TABLE = "orders";

/** A shell as a process of its own. */
class Shell {
  /** What it has said to people. */
  said = "";
  readonly #child: Deno.ChildProcess;
  readonly #out: Promise<string>;
  readonly #listening: Promise<void>;

  constructor(meta: string, line: string) {
    const args = ["shell", `--meta=${meta}`, "--json", "-e", line];
    this.#child = new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "--no-prompt", ...PERMISSIONS, MAIN, ...args],
      env: { NO_COLOR: "1" },
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    this.#out = new Response(this.#child.stdout).text();
    this.#listening = this.#listen();
  }

  async #listen(): Promise<void> {
    for await (const chunk of this.#child.stderr) this.said += fromUtf8(chunk);
  }

  /** As Ctrl-C. */
  interrupt(): void {
    this.#child.kill("SIGINT");
  }

  async end(): Promise<{ code: number; out: string; err: string }> {
    await this.#listening;
    const { code } = await this.#child.status;
    return { code, out: await this.#out, err: this.said };
  }
}

async function rowsOf(client: Cluster): Promise<Map<string, string>> {
  const rows = new Map<string, string>();
  for await (const row of client.table(TABLE).fullScan({ returnExpireTs: true })) {
    const { hashKey, sortKey, value, expireTs } = row;
    rows.set(`${fromUtf8(hashKey)}/${fromUtf8(sortKey)}`, `${fromUtf8(value)} until ${expireTs}`);
  }
  return rows;
}

/** Waits until both have the same rows. */
async function areEqual(one: Cluster, other: Cluster, what: string): Promise<void> {
  let told = "";
  const isSo = async () => {
    const [a, b] = await Promise.all([rowsOf(one), rowsOf(other)]);
    const differing = [...new Set([...a.keys(), ...b.keys()])].filter((key) =>
      a.get(key) !== b.get(key)
    );
    told = `${differing.length} of ${a.size} rows differ, as ${differing[0]}`;
    return a.size > 0 && differing.length === 0;
  };
  await waitFor(() => `${what}: ${told}`, () => isSo().catch(() => false), { timeoutMs: WAIT_MS });
}

/** Rows that are there before anything else: deleted ones, ones with an end, large ones, and one without a hash key. */
async function fill(client: Cluster): Promise<void> {
  const table = client.table(TABLE);
  const rows = Array.from({ length: 12_000 }, (_, i) => {
    return {
      hashKey: `old${i % 300}`,
      sortKey: `${i}`,
      value: `${i}`,
      ttl: i % 10 === 0 ? 86_400 : 0,
    };
  });
  await table.batchSet(rows);
  await table.set("", "alone", "without a hash key");
  await table.set("large", "", "x".repeat(700_000));
  for (let i = 0; i < 200; i++) await table.del(`old${i}`, `${i}`);
}

async function move(
  old: TestCluster,
  here: TestCluster,
  there: Cluster,
  client: Cluster,
): Promise<void> {
  const notes = `${here.dir}/move.json`;
  await fill(there);
  // In that cluster, as in the original: its configuration knows this one, and add_dup begins to ship.
  await there.admin.regions.add("old", 2, [], true);
  await there.admin.regions.add("new", 1, here.metas);
  await client.admin.regions.add("new", 1, [], true);
  await client.admin.regions.add("old", 2, old.metas);

  let next = 0;
  const writers = [1, 2, 3].map((number) =>
    new Writer(`live${number}`, async (hashKey) => {
      const i = next++;
      const table = there.table(TABLE);
      await table.set(hashKey, `${i}`, `${i}`);
      // Rows that are copied are changed and deleted meanwhile.
      await table.set(`old${i % 300}`, `${300 + (i % 300)}`, `new ${i}`);
      await table.del(`old${(i * 7) % 300}`, `${600 + ((i * 7) % 300)}`);
    })
  );
  const slow = `import_cluster old ${notes} ${TABLE} --rows_per_second 1500`;
  const first = new Shell(here.metas[0]!, slow);
  const isAsked = () => Promise.resolve(first.said.includes("add_dup orders new"));
  await waitFor("the shell waits for the other cluster", isAsked, { timeoutMs: WAIT_MS });
  await there.admin.regions.share(TABLE, "new", { thrift: "both" });
  const isNoted = () => {
    try {
      return /"rows":[1-9]/.test(Deno.readTextFileSync(notes));
    } catch {
      return false;
    }
  };
  await waitFor("rows are copied", () => Promise.resolve(isNoted()), { timeoutMs: WAIT_MS });
  first.interrupt();
  const { code, out, err } = await first.end();
  assert.equal(code, 130, out + err);
  assert.equal(JSON.parse(out).interrupted, true);

  const second = new Shell(here.metas[0]!, slow);
  await here.kill("r1");
  await old.kill("r2");
  await writeOn(writers);
  await Promise.all([here.start("r1"), old.start("r2")]);
  await writeOn(writers);
  const ended = await second.end();
  assert.equal(ended.code, 0, ended.out + ended.err);
  // A table that was never copied is no concern of a comparison that names none.
  const compared = await new Shell(here.metas[0]!, `import_cluster old ${notes} --compare`).end();
  assert.equal(compared.code, 0, compared.out + compared.err);
  const names = (JSON.parse(compared.out).tables as { table: string }[]).map((one) => one.table);
  assert.deepEqual(names, [TABLE]);
  // Its writes arrive also when it has other partitions.
  await there.admin.splitTable(TABLE, "start");
  await writeOn(writers);
  await stopAll(writers);
  const { tables: [table] } = JSON.parse(ended.out);
  assert.deepEqual([table.table, table.differing, table.left_variables], [TABLE, 0, []]);
  assert.ok(table.rows >= 11_000, ended.out);
  await areEqual(there, client, "after the move");
}

Deno.test("a table moves here from a cluster of Apache Pegasus while it is written, and its writes go back", async () => {
  const options = { replicas: 3, settings: { thrift: true } };
  await withCluster(options, (old) =>
    withCluster(options, async (here) => {
      const there = openCluster({ meta: old.metas, timeoutMs: 60_000 });
      const client = openCluster({ meta: here.metas, timeoutMs: 60_000 });
      try {
        await old.createTable(TABLE, 4, 3);
        await old.createTable("apart", 1, 3);
        await move(old, here, there, client);

        // Clients write here now, and the team may go back at any time.
        await client.admin.regions.share(TABLE, "old", { thrift: "both" });
        await client.table(TABLE).set("at once", "s", "v");
        // As a copy asks that is given again.
        assert.ok((await client.admin.regions.share(TABLE, "old", { thrift: "in" })).isOld);
        const follows = async () => {
          const [dup] = await client.admin.regions.status(TABLE);
          return dup!.streams.length === 4 &&
            dup!.streams.every(({ state }) => state === "following");
        };
        await waitFor("writes go back", () => follows().catch(() => false), { timeoutMs: WAIT_MS });
        for (let i = 0; i < 300; i++) {
          await client.table(TABLE).set(`back${i % 20}`, `${i}`, "v", {
            ttl: i % 2 === 0 ? 0 : 9000,
          });
          if (i % 3 === 0) await client.table(TABLE).del(`old${i}`, `${i + 900}`);
          if (i === 100) await here.kill("r3");
          if (i === 150) await client.admin.splitTable(TABLE, "start");
        }
        await here.start("r3");
        await areEqual(client, there, "after writes here");

        // A duplication that does not ship at this moment keeps its log all the same.
        const [toHere] = await there.admin.regions.status(TABLE);
        await there.admin.regions.change(TABLE, toHere!.dup, "pause");
        const { code, err } = await new Shell(here.metas[0]!, `remove_dup ${TABLE} old`).end();
        assert.equal(code, 0, err);
        assert.match(err, /old still ships the writes of "orders" here.*remove_dup orders/);
      } finally {
        await Promise.all([there.close(), client.close()]);
      }
    }));
});

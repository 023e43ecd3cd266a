// Live migration from the Apache Pegasus stand-in to real servers of this product. docs/migrate/from-apache-pegasus.md.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { openCluster } from "../../src/client/mod.ts";
import { ThriftClient } from "../support/apache_pegasus/client.ts";
import { keyOf, nowSeconds } from "../support/apache_pegasus/protocol.ts";
import { StandIn, type StandInOptions } from "../support/apache_pegasus/stand_in.ts";
import { Command, DENY, migrateAndReturn } from "../support/apache_pegasus/story.ts";
import type { TestCluster } from "../support/harness.ts";
import { sharedCluster } from "../support/shared_cluster.ts";
import { waitFor } from "../support/wait.ts";

const withCluster = sharedCluster({ replicas: 3, settings: { thrift: true } });
let lastTable = 0;

/** Both clusters, with a table of two partitions and 40 rows in the old one. */
async function setUp(here: TestCluster, options: StandInOptions) {
  const old = await StandIn.start({ target: here.metas[0]!, ...options });
  const [there, fresh] = [new ThriftClient(old.meta), new ThriftClient(here.metas[0]!)];
  const table = `t${++lastTable}`;
  const start = (line: string) => new Command(here, line.replaceAll("TABLE", table));
  const run = (line: string, code = 0) => start(line).expect(code);
  const copy = `import_cluster old ${here.dir}/TABLE.json TABLE`;
  await run(`add_cluster new 1 --self; add_cluster old 2 -m ${old.meta}`);
  if (!options.requiresKerberos) await there.createTable(table, 2);
  for (let i = 0; i < 40 && !options.requiresKerberos; i++) {
    await there.write(table, `h${i}`, "s", "copied", i % 2 === 0 ? 0 : nowSeconds() + 9000);
  }
  return {
    ...{ old, there, fresh, table, start, run, copy },
    partitions: old.tables.get(table)?.partitions ?? [],
    async migrate() {
      await there.addDup(table, "new");
      await run(`${copy} --no_compare`);
    },
    async assertEqual() {
      assert.deepEqual(await fresh.rows(table), await there.rows(table));
    },
    async [Symbol.asyncDispose]() {
      // The next test drops the table, which must have no duplication then.
      await using client = openCluster({ meta: here.metas });
      const { regions } = client.admin;
      for (const { dup } of await regions.status()) {
        await regions.change(table, dup, "remove", { force: true });
      }
      there.close();
      fresh.close();
      await old[Symbol.asyncDispose]();
    },
  };
}

function test(
  name: string,
  options: StandInOptions,
  story: (both: Awaited<ReturnType<typeof setUp>> & { dir: string }) => Promise<void>,
): void {
  Deno.test(name, () =>
    withCluster(async (here) => {
      await using both = await setUp(here, options);
      await story({ ...both, dir: here.dir });
    }));
}

for (const minor of [3, 5]) {
  test(`2.${minor}: the copy starts only when every primary ships`, { minor }, async (both) => {
    const { old, there, table, start, copy } = both;
    old.syncs = false;
    await there.addDup(table, "new");
    const copying = start(`${copy} --no_compare`);
    await waitFor("probes", () => (old.calls.get("RPC_RRDB_RRDB_REMOVE") ?? 0) >= 6);
    assert.equal(old.calls.get("RPC_RRDB_RRDB_GET_SCANNER"), undefined);
    // These writes precede the start of the duplication, so only the copy can bring them.
    for (let i = 0; i < 10; i++) await there.write(table, `h${i}`, "s", i < 5 ? "late" : undefined);
    old.syncs = true;
    assert.equal((await copying.expect(0)).tables[0].rows, 35);
    await both.assertEqual();
  });
}

test("2.5: the last write is waited for or repaired, and writes shipped back do not displace it", {
  minor: 5,
}, async (both) => {
  const { there, fresh, table, run, partitions } = both;
  await both.migrate();
  await run("add_dup TABLE old --thrift both");
  await there.write(table, "h0", "s", "last");
  await there.setEnv(table, DENY, "reconfig*write");
  await waitFor(() => partitions.every(({ envs }) => envs.size === 1));
  // Without a wait, one slow response can leave the write block unproven.
  const early = await waitFor(async () => {
    const result = await run("check_cutover TABLE old --wait_seconds 0", 1);
    return result.reason !== "accepts_writes" && result;
  });
  const differing = [{ hash_key: "h0", sort_key: "s", here: "other" }];
  assert.deepEqual([early.safe, early.reason, early.rows_that_differ], [
    false,
    "rows_differ",
    differing,
  ]);

  // The row is now lost in transit, and another one exists only here.
  const lost = partitions.find(({ rows }) => rows.has(keyOf("h1", "s")))!;
  lost.rows.delete(keyOf("h1", "s"));
  const repaired = await run("check_cutover TABLE old --repair --yes");
  assert.deepEqual([repaired.safe, repaired.repaired], [true, 2]);
  await both.assertEqual();

  await fresh.write(table, "h2", "s", "written here");
  assert.equal(
    (await run("check_cutover TABLE old --repair --yes", 1)).error.code,
    "OPERATION_DISABLED",
  );
  assert.equal((await run("finish_cutover TABLE old", 1)).error.code, "OPERATION_DISABLED");
  await there.setEnv(table, DENY);
  // A client that has not moved yet. Its write stays in the log until another one follows.
  await there.write(table, "h2", "straggler", "v");
  await run("finish_cutover TABLE old");
  assert.equal((await fresh.rows(table)).get("h2/straggler"), "v@0");
  await both.assertEqual();
});

test(
  "2.3: cutover works with its own write block, and shipping back is refused",
  { minor: 3 },
  async (both) => {
    const { there, table, run, partitions } = both;
    await both.migrate();
    assert.equal(
      (await run("add_dup TABLE old --thrift both", 1)).error.code,
      "OPERATION_DISABLED",
    );
    await there.write(table, "h0", "s");
    await there.setEnv(table, "replica.deny_client_write", "true");
    await waitFor(() => partitions.every(({ envs }) => envs.size === 1));
    for (const partition of partitions) partition.writeEmpty();
    assert.equal((await run("check_cutover TABLE old")).safe, true);
    await both.assertEqual();
  },
);

test("a write block that the primaries have not applied does not count", {}, async (both) => {
  await both.migrate();
  both.old.syncs = false;
  await both.there.setEnv(both.table, DENY, "reconfig*write");
  assert.equal(
    (await both.run("check_cutover TABLE old --wait_seconds 0", 1)).reason,
    "accepts_writes",
  );
});

test(
  "a row above the old size limit is reported, and set aside with fail mode skip",
  {},
  async (both) => {
    const { old, there, fresh, table, run, dir } = both;
    await both.migrate();
    await run("add_dup TABLE old --thrift both; pause_dup TABLE old");
    old.maxAllowedWriteSize = 2000;
    for (let i = 0; i < 8; i++) {
      await fresh.write(
        table,
        "h0",
        `${i}`,
        "x".repeat(i === 4 ? 3000 : 900),
      );
    }
    assert.equal((await run("finish_cutover TABLE old", 1)).ships_back, false);
    await waitFor("the refusal is shown", async () => {
      const [{ status, lag_ms }] = await run("query_dup TABLE");
      return status === "DS_REFUSED" && lag_ms > 0;
    });

    await run("set_dup_fail_mode TABLE old skip");
    await waitFor("the other rows arrive", async () => (await there.rows(table)).size === 47);
    const files = ["r1", "r2", "r3"].map((name) => `${dir}/${name}/data/refused_writes`)
      .filter((folder) => existsSync(folder))
      .flatMap((folder) => [...Deno.readDirSync(folder)].map(({ name }) => `${folder}/${name}`));
    const [line] = Deno.readTextFileSync(files[0]!).split("\n");
    const { hash_key, sort_key, value } = JSON.parse(line!);
    assert.deepEqual([hash_key, sort_key, value.length], ["h0", "4", 3000]);
    await waitFor("the skipped row is counted", async () => {
      const [{ streams }] = await run("query_dup TABLE -d");
      return streams.some((one: { skipped: number }) => one.skipped === 1);
    });
  },
);

test("a delete that is shipped back does not remove a newer row", {}, async (both) => {
  const { old, there, fresh, table, run } = both;
  await both.migrate();
  await run("add_dup TABLE old --thrift both; pause_dup TABLE old");
  old.ships = false;
  for (const hashKey of ["h0", "h2"]) await fresh.write(table, hashKey, "s");
  const deletedAt = Date.now();
  await waitFor(() => Date.now() > deletedAt + 5);
  await there.write(table, "h0", "s", "newer");
  await run("start_dup TABLE old");
  await waitFor("the deletes arrive", async () => !(await there.rows(table)).has("h2/s"));
  await waitFor(
    "all deletes are confirmed",
    async () => (await run("query_dup TABLE"))[0].lag_ms === 0,
  );
  assert.equal((await there.rows(table)).get("h0/s"), "newer@0");
});

test(
  "a cluster ID that the old cluster does not know is shown as a refusal",
  { knownIds: [2] },
  async (both) => {
    await both.migrate();
    await both.run("add_dup TABLE old --thrift both");
    await both.fresh.write(both.table, "h0", "s", "v");
    assert.match((await both.run("finish_cutover TABLE old", 1)).problem, /OPERATION_DISABLED/);
  },
);

test(
  "an interrupted copy resumes, and a split here does not stop the writes that go back",
  {},
  async (both) => {
    const { old, there, fresh, table, start, run, copy } = both;
    await Promise.all(
      Array.from({ length: 1200 }, (_, i) => there.write(table, "h0", `${i}`, "v")),
    );
    await there.addDup(table, "new");
    const first = start(`${copy} --rows_per_second 1`);
    const hasRows = () => fresh.rows(table).then(({ size }) => size > 0);
    await waitFor(() => old.calls.has("RPC_RRDB_RRDB_GET_SCANNER") && hasRows());
    first.interrupt();
    const { interrupted, tables: [part] } = await first.expect(130);
    assert.ok(interrupted && part.rows < 1240);
    const [whole] = (await run(copy)).tables;
    assert.deepEqual([whole.rows, whole.compared, whole.differing], [1240, 1240, 0]);

    await run("add_dup TABLE old --thrift both; pause_dup TABLE old");
    for (let i = 0; i < 20; i++) {
      await fresh.write(
        table,
        `h${i}`,
        "s",
        i < 10 ? "here" : undefined,
      );
    }
    await run("partition_split start TABLE --wait");
    await run("finish_cutover TABLE old");
    assert.equal((await there.rows(table)).size, 1230);
    await run(`${copy} --compare`);
    assert.match((await start("remove_dup TABLE old").ended).text, /still ship/);
  },
);

test(
  "a write without a timestamp wins over earlier writes and loses to later ones",
  {},
  async (both) => {
    const { old, there, table, run, copy, partitions } = both;
    await both.migrate();
    const partition = partitions.find(({ rows }) => rows.has(keyOf("h0", "s")))!;
    const write = async (sortKey: string, value: string | undefined, isUndated = false) => {
      await there.write(table, "h0", sortKey, value);
      if (isUndated) partition.loseTimestamp();
    };
    const shipBatch = async () => {
      old.ships = true;
      await waitFor(() => partition.shipped === partition.log.length);
      old.ships = false;
    };
    for (const sortKey of ["a", "b", "c"]) await write(sortKey, "earlier");
    await shipBatch();
    // A request with no timestamp at all.
    for (const sortKey of ["a", "s", "new"]) await write(sortKey, "undated", true);
    await write("b", undefined, true);
    for (const value of ["9", undefined, "1"]) await write("twice", value, true);
    await shipBatch();
    await both.assertEqual();
    await write("c", "undated", true);
    await write("a", "undated again", true);
    await write("a", "later");
    await shipBatch();
    await run(`${copy} --compare`);
    // A client that has already moved writes the row while the old write is in transit.
    await write("c", "in transit", true);
    await both.fresh.write(table, "h0", "c", "written here");
    const before = await both.fresh.rows(table);
    await shipBatch();
    assert.deepEqual(await both.fresh.rows(table), before);
  },
);

test("2.2 is refused before a table is created", { minor: 2 }, async ({ run, copy }) => {
  assert.equal((await run(`${copy} --no_dup`, 1)).error.code, "OPERATION_DISABLED");
  assert.equal((await run(`${copy} --compare`, 1)).error.code, "OPERATION_DISABLED");
  assert.deepEqual(await run("ls"), []);
});

test(
  "a source that requires Kerberos is refused",
  { requiresKerberos: true },
  async ({ run, copy }) => {
    assert.equal((await run(copy, 1)).error.code, "UNAUTHENTICATED");
  },
);

test("ranges, duplications and blocks that cannot work are refused", { minor: 4 }, async (both) => {
  const { old, there, table, run, copy } = both;
  for (const range of ["8-15", "2", "1-0", "x"]) {
    await run(`${copy} --compare --partitions ${range}`, 2);
  }
  await there.addDup(table, "new", true);
  assert.equal((await run(copy, 1)).error.code, "OPERATION_DISABLED");
  await there.addDup(table, "new");
  old.ships = false;
  assert.equal((await run(`${copy} --wait_seconds 0`, 1)).error.code, "TRY_AGAIN");
  await there.setEnv(table, DENY, "reconfig*write");
  assert.equal((await run(copy, 1)).error.code, "OPERATION_DISABLED");

  await run("remove_dup TABLE old --force; drop TABLE --yes");
  const [copied] = (await run(`${copy} --no_dup`)).tables;
  assert.deepEqual([copied.rows, copied.differing, copied.left_variables], [40, 0, [DENY]]);
});

Deno.test("a table moves here under writes and crashes, and moves back", () =>
  withCluster(async (here) => {
    await using old = await StandIn.start({ target: here.metas[0]! });
    await migrateAndReturn(old, here, { table: "orders", rows: 1000 });
  }));

// A restore to a moment has what was acknowledged before it, or is refused: while the table is split, renamed, or
// dropped, and when its archive has just begun or has ended. docs/operate/point-in-time-recovery.md, "Choosing the restore time".

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { partitionId } from "../../src/base/ids.ts";
import { type Cluster, openCluster, type RestoreOptions } from "../../src/client/mod.ts";
import { backUp, makeStore, restore } from "../support/backup_store.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 120_000;
const ROWS = 60;
/** Nothing is archived by itself while a step of a story lasts. */
const INTERVALS = { "archive-interval": "10m", "restore-point-interval": "10m" };

/** Writes rows of one value. */
async function write(client: Cluster, table: string, value: string): Promise<void> {
  await client.table(table).batchSet(Array.from({ length: ROWS }, (_, i) => {
    return { hashKey: `h${i}`, sortKey: value, value };
  }));
}

/** Restores a table under another name. @returns Which values it has, if each has all its rows, and what it lacks */
async function restored(
  client: Cluster,
  options: Partial<RestoreOptions>,
): Promise<readonly [values: string, lacksSince: number]> {
  const target = `copy${crypto.randomUUID().slice(0, 8)}`;
  const { state, detail, lacksSince } = await restore(client, { ...options, target });
  assert.deepEqual([state, detail], ["done", ""]);
  const counts = new Map<string, number>();
  for await (const { value } of client.table(target).fullScan()) {
    const text = fromUtf8(value);
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  assert.deepEqual([...new Set(counts.values())], [ROWS], JSON.stringify([...counts]));
  await client.admin.dropTable(target);
  return [[...counts.keys()].sort().join(""), lacksSince];
}

/** @param store "" = it is not archived any more */
async function archive(client: Cluster, table: string, store: string): Promise<void> {
  const name = "backup.archive";
  const change = store === "" ? { delete: [name] } : { set: { [name]: store } };
  await client.admin.updateEnvs(table, change);
}

async function story(
  tell: (cluster: TestCluster, client: Cluster) => Promise<void>,
  settings: Record<string, string> = {},
): Promise<void> {
  const store = makeStore();
  const all = { ...store.settings, ...INTERVALS, ...settings };
  await withCluster({ settings: all }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    try {
      await tell(cluster, client);
    } finally {
      await client.close();
    }
  });
  Deno.removeSync(store.dir, { recursive: true });
}

Deno.test("Until now is until now: after a split, under a new name, and to the end of a dropped table", () =>
  story(async (cluster, client) => {
    const { admin } = client;
    await cluster.createTable("t", 2, 3);
    await cluster.createTable("u", 2, 3);
    await write(client, "t", "a");
    await write(client, "u", "x");
    await backUp(cluster, ["t", "u"]);
    await write(client, "t", "b");
    // Its backup is older than its archive.
    for (const table of ["t", "u"]) await archive(client, table, "here");
    await write(client, "t", "c");
    const now = () => ({ untilMs: Date.now(), exact: true });
    assert.deepEqual(await restored(client, { table: "t", ...now() }), ["abc", 0]);
    const before = Date.now();
    await new Promise((resolve) => setTimeout(resolve, 20));

    await admin.splitTable("t", "start", 4);
    const isSplit = async () => (await admin.splitTable("t", "query")).partitionCount === 4;
    await waitFor("It is split", isSplit, { timeoutMs: WAIT_MS });
    await write(client, "t", "d");
    assert.deepEqual(await restored(client, { table: "t", ...now() }), ["abcd", 0]);
    assert.deepEqual(await restored(client, { table: "t", untilMs: before, exact: true }), [
      "abc",
      0,
    ]);

    await admin.renameTable("t", "t_old");
    const isFree = () => admin.renameTable("u", "t").then(() => true, () => false);
    await waitFor("The other one takes the name", isFree, { timeoutMs: WAIT_MS });
    await write(client, "t", "y");
    assert.deepEqual(await restored(client, { table: "t", ...now() }), ["xy", 0]);
    assert.deepEqual(await restored(client, { table: "t", untilMs: before, exact: true }), [
      "abc",
      0,
    ]);

    await write(client, "t", "z");
    const moment = Date.now();
    await admin.dropTable("t");
    assert.deepEqual(await restored(client, { table: "t", untilMs: moment }), ["xyz", 0]);
    assert.deepEqual(await restored(client, { table: "t", untilMs: moment + 3600_000 }), [
      "xyz",
      0,
    ]);
  }));

Deno.test("A restore beyond the end of an archive is refused, and says where that is", () =>
  story(async (cluster, client) => {
    await cluster.createTable("t", 2, 3);
    await write(client, "t", "a");
    await backUp(cluster, ["t"]);
    const refused = restore(client, { table: "t", untilMs: Date.now(), exact: true });
    await assert.rejects(refused, /"t" has no log archive in repository "here"/);
    await archive(client, "t", "here");
    await write(client, "t", "b");
    const future = { table: "t", untilMs: Date.now() + 3600_000, exact: true };
    const asked = Date.now();
    const info = await restore(client, { ...future, target: "future" });
    assert.deepEqual([info.state, info.lacksSince], ["done", 0]);
    assert(info.at >= asked && info.at <= Date.now(), "Nothing is there of the future");
    await archive(client, "t", "");
    const end = Date.now();
    await write(client, "t", "c");
    const late = { table: "t", untilMs: Date.now() };
    await assert.rejects(
      restore(client, { ...late, target: "late" }),
      /complete only up to.* -t \d+/,
    );
    const [values, lacksSince] = await restored(client, { ...late, allowInconsistent: true });
    assert.match(values, /^abc?$/);
    assert(lacksSince >= asked && lacksSince <= end + 5000, `${lacksSince} ${end}`);
  }));

Deno.test("Rows of a lost history never come back among those that were written since", () =>
  story(async (cluster, client) => {
    const { admin } = client;
    const tableId = await admin.createTable("t", { partitionCount: 1, replicaCount: 1 });
    await archive(client, "t", "here");
    await write(client, "t", "a");
    await backUp(cluster, ["t"]);
    await write(client, "t", "b");
    const { partitions: [{ primary } = { primary: "" }] } = await admin.tableConfig("t");
    const server = ["r1", "r2", "r3"].find((name) => cluster.addressOf(name) === primary)!;
    const dir = `${cluster.dir}/${server}/data`;
    await cluster.stop(server);
    cpSync(dir, `${cluster.dir}/older`, { recursive: true });
    await cluster.start(server);
    await write(client, "t", "c");
    const exact = () => ({ table: "t", untilMs: Date.now(), exact: true });
    const before = exact();
    assert.deepEqual(await restored(client, before), ["abc", 0]);
    await cluster.kill(server);
    Deno.removeSync(dir, { recursive: true });
    Deno.renameSync(`${cluster.dir}/older`, dir);
    await cluster.start(server);
    // An operator accepts the loss. If meta had not yet heard of the lost writes, the copy already leads.
    const leads = () =>
      admin.propose(partitionId(tableId, 0), "ASSIGN_PRIMARY", {
        node: primary,
        target: "",
        force: true,
      }).catch(() => {}).then(() => client.table("t").get("h0", "a", { timeoutMs: 2000 })).then(
        () => true,
        () => false,
      );
    await waitFor("The copy leads", leads, { timeoutMs: WAIT_MS });
    await write(client, "t", "d");
    const late = await restore(client, { ...exact(), target: "mixed" });
    assert.deepEqual(late.state, "failed");
    assert.match(late.detail, /lost mutations, and their decrees were reused since/);
    assert.deepEqual(await restored(client, before), ["abc", 0]);
    await backUp(cluster, ["t"]);
    await write(client, "t", "e");
    assert.deepEqual(await restored(client, exact()), ["abde", 0]);
  }));

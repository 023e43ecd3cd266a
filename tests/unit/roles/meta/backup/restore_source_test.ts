// Which table a restore means by a name.

import assert from "node:assert/strict";
import { recordText } from "../../../../../storage/objects/record_text.ts";
import { RestoreShelf } from "../../../../../roles/meta/backup/restore_shelf.ts";
import { RestoreSources } from "../../../../../roles/meta/backup/restore_source.ts";
import type { MetaCore } from "../../../../../src/meta/meta.ts";
import { NAME_LEASE_MS } from "../../../../../src/schema/messages/meta_rpc.ts";
import { World } from "../../../meta/world.ts";

/** Over one backup, which has tables 1 to 3. */
function findIn(core: Pick<MetaCore, "cluster" | "reign">, wall: () => number) {
  const tables = [1, 2, 3].map((id) => ({ id, name: `then_${id}`, lastUs: 0 }));
  const sources = new RestoreSources({
    core,
    clock: { now: () => ({ wall: wall(), mono: wall() }) },
    client: {},
    shelf: {
      entries: () => Promise.resolve([{ object: "backups/7.1", backup: 7, cutAt: 2000, tables }]),
      points: () => Promise.resolve([]),
      hasArchive: () => Promise.resolve(false),
      manifest: () => Promise.resolve({ tables }),
    },
    // deno-lint-ignore no-explicit-any -- only what is looked at
  } as any);
  const find = async (table: string, untilMs = wall()) => {
    const asked = { store: "s", table, untilMs, backup: 0, point: "", exact: false, writer: 0 };
    // deno-lint-ignore no-explicit-any -- the other fields do not count here
    return (await sources.find({ ...asked, allowInconsistent: true } as any, core.cluster)).known
      ?.id;
  };
  return find;
}

Deno.test("A restore until now means the table that has the name now", async () => {
  const w = new World(3);
  const find = findIn(w.core, () => w.wall);
  const rename = (oldName: string, newName: string) => w.ok("renameTable", { oldName, newName });
  w.table("t", 1);
  w.table("u", 1);
  w.wall += 1000;
  assert.equal(await find("t"), 1);
  rename("t", "t_old");
  w.mono += NAME_LEASE_MS;
  rename("u", "t");
  w.wall += 100;
  assert.equal(await find("t"), 2);
  w.ok("dropTable", { name: "t", reserveSeconds: 3600, successIfNotExists: false });
  w.mono += NAME_LEASE_MS;
  w.table("t", 1);
  w.wall += 100;
  assert.equal(await find("t"), 3);
});

Deno.test("A restore under a new leader means the table that had the name then", async () => {
  const w = new World(3);
  const moments: number[] = [];
  for (const other of ["first", "second", "third"]) {
    w.mono += NAME_LEASE_MS;
    w.table("t", 1);
    w.wall += 300;
    moments.push(w.wall);
    w.wall += 300;
    if (other === "second") {
      w.ok("dropTable", { name: "t", reserveSeconds: 3600, successIfNotExists: false });
    } else w.ok("renameTable", { oldName: "t", newName: other });
    w.wall += 300;
    // The name is free, and the last one that had it is meant.
    moments.push(w.wall);
    w.wall += 300;
  }
  w.mono += NAME_LEASE_MS;
  w.ok("renameTable", { oldName: "first", newName: "t" });
  for (let leader = 0; leader < 3; leader++) {
    const find = findIn(w.core, () => w.wall);
    const ids = await Promise.all([...moments, w.wall].map((moment) => find("t", moment)));
    assert.deepEqual(ids, [1, 1, 2, 2, 3, 3, 1], `leader ${leader}`);
    w.wall += 5000;
    w.restartMeta();
  }
});

Deno.test("A restore until now means the table that has the name now, also if the last leader's clock was ahead", async () => {
  const w = new World(3);
  w.table("t", 1);
  w.table("u", 1);
  w.ok("renameTable", { oldName: "t", newName: "old" });
  w.mono += NAME_LEASE_MS;
  w.wall += 3000;
  w.ok("renameTable", { oldName: "u", newName: "t" });
  w.wall -= 500;
  w.restartMeta();
  assert.equal(await findIn(w.core, () => w.wall)("t"), 2);
});

Deno.test("A restore means the table that had the name then, although the leader started with a wrong clock", async () => {
  for (const errorMs of [-3e10, 3e10]) {
    const w = new World(3);
    w.table("t", 1);
    w.wall += 1000;
    const before = w.wall;
    w.wall += 1000;
    w.ok("renameTable", { oldName: "t", newName: "old" });
    w.mono += NAME_LEASE_MS;
    w.table("t", 1);
    w.wall += 1000;
    w.metaClockErrorMs = errorMs;
    w.restartMeta();
    const readAt = w.wall;
    // Clocks that differ from the leader's count only when a later heartbeat repeats them.
    assert.ok(w.core.clocks.isPending);
    w.run(2000);
    const find = findIn(w.core, () => w.wall);
    assert.deepEqual([await find("t", before), await find("t")], [1, 2]);
    assert.equal(w.core.reign!.cluster.readAt, readAt);
  }
});

Deno.test("A restore means the table that was dropped last with the name, also without its history", async () => {
  const w = new World(3);
  w.table("then_1", 1);
  w.ok("renameTable", { oldName: "then_1", newName: "old" });
  w.mono += NAME_LEASE_MS;
  w.table("then_1", 1);
  w.wall += 5000;
  w.ok("dropTable", { name: "then_1", reserveSeconds: 3600, successIfNotExists: false });
  w.wall += 5000;
  // An earlier version kept none.
  for (const path of [...w.tree.keys()]) if (path.endsWith("/names")) w.tree.delete(path);
  w.restartMeta();
  // The backup has table 1 under the name.
  assert.equal(await findIn(w.core, () => w.wall)("then_1"), 2);
});

Deno.test("A restore over a disputed period names the writers, and uses the chosen one's backup", async () => {
  const objects = new Map([1000, 3000].map((at) => {
    const tables = [{ id: 1, name: "t", parts: [], envs: {} }];
    const manifest = { version: 1, requires: [], backup: at, startedAt: at, cutAt: at, tables };
    return [`backups/${at}.1`, recordText(manifest)];
  }));
  const store = {
    get: (name) => Promise.resolve(objects.get(name)),
    async *list(prefix) {
      for (const name of objects.keys()) if (name.startsWith(prefix)) yield { name };
    },
  };
  for (const until of [4000, Infinity]) {
    let warning = "";
    const sources = new RestoreSources({
      core: { cluster: "new" },
      clock: { now: () => ({ wall: 5000 }) },
      shelf: new RestoreShelf(() => Promise.resolve(store)),
      writerHistory: () => Promise.resolve({ periods: [{ from: 2000, until }], warning }),
    });
    const all = { store: "s", table: "", untilMs: 0, backup: 0, point: "", writer: 0 };
    const backupOf = async (wish) =>
      (await sources.find({ ...all, work: "restore", ...wish }, "lost")).source.manifest.backup;
    for (const wish of [{}, { work: "files", dryRun: true }]) {
      await assert.rejects(backupOf(wish), /--writer 1 is .*; --writer 2 is /);
    }
    await assert.rejects(backupOf({ writer: 3 }), /has had 2 writers/);
    const wishes = [{ writer: 1 }, { writer: 2 }, { backup: 3000 }, { untilMs: 1500 }];
    assert.deepEqual(await Promise.all(wishes.map(backupOf)), [3000, 1000, 3000, 1000]);
    warning = "The writer mark is corrupt";
    await assert.rejects(backupOf({ writer: 1 }), /mark is corrupt.*-t.*--allow_inconsistent/);
    assert.equal(await backupOf({ writer: 1, allowInconsistent: true }), 3000);
    assert.equal(await backupOf({ backup: 1000 }), 1000);
  }
});

Deno.test("A restore to a time uses a snapshot only if it has that time", async () => {
  const table = { id: 1, name: "t", lastUs: 1 };
  const entries = [10_400, 11_200].map((at) => ({
    object: `${at}.1`,
    backup: at,
    cutAt: at,
    tables: [table],
  }));
  let points = [];
  const cuts = [{ index: 0, count: 1, decree: 5, timestampUs: 15e6 }];
  const sources = new RestoreSources({
    core: { cluster: "new" },
    clock: { now: () => ({ wall: 99_000 }) },
    shelf: {
      entries: async () => entries,
      points: async () => points,
      point: async () => ({
        at: 20_123,
        tables: [{ ...table, envs: { "backup.archive": "s" }, cuts }],
      }),
      hasArchive: async () => false,
      manifest: async (_, __, object) => {
        const at = parseInt(object);
        const parts = [{ index: 0, decree: 1 }];
        return { backup: at, cutAt: at, tables: [{ ...table, partitionCount: 1, parts }] };
      },
      cut: async () => ({ cut: { isUncertain }, tables: new Set([1]), endMs: 30_000 }),
    },
  });
  let isUncertain = false;
  const find = async (untilMs, more = {}) => {
    const asked = { store: "s", table: "t", work: "restore", backup: 0, point: "", writer: 0 };
    const { source, request } = await sources.find({ ...asked, untilMs, ...more }, "old");
    return `${source.point ? "point" : source.manifest.backup}${request.exact ? " and log" : ""}`;
  };
  assert.deepEqual(await Promise.all([10_000, 10_400, 11_000].map((at) => find(at))), [
    "10400",
    "10400",
    "11200",
  ]);
  await assert.rejects(find(9000), /oldest backup .* -t 10400/);
  await assert.rejects(find(12_000), /no log archive.*run: restore_app t -b s -t 11200\. /);
  assert.equal(await find(12_000, { allowInconsistent: true }), "11200");

  points = [{ object: "p", at: 20_123, name: "" }];
  assert.equal(await find(25_000), "11200 and log");
  await assert.rejects(find(31_000), /complete only up to .*30\.000Z.*-t 11200/);
  assert.equal(await find(31_000, { allowInconsistent: true }), "11200 and log");
  isUncertain = true;
  await assert.rejects(find(25_000), /parts of transactions.*--time \S+20\.123Z/);
  assert.equal(await find(20_123), "point");
  cuts[0].timestampUs = 1e12;
  await assert.rejects(find(25_000), /timestamps in the future/);
  assert.equal(await find(20_123), "point");
});

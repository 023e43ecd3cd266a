// Which of a cluster and its clones may write to a repository.

import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { setImmediate } from "node:timers";
import { OwnerTask } from "../../../../../roles/meta/backup/owner_task.ts";
import { DirectoryStore, MARK } from "../../../../../storage/objects/directory_store.ts";
import { StoreProblem } from "../../../../../storage/objects/object_store.ts";
import { newestMark } from "../../../../../storage/objects/writer_marks.ts";
import { claimStore, OWNER } from "../../../../../storage/objects/store_owner.ts";

const DENIED = { kind: "denied", message: /claim_backup_store -b r/ };

/** A meta leader that starts from `node`, its copy of the metadata. `meanwhile` runs while it waits for a running owner. */
function leader(
  store,
  node?,
  { meanwhile = async () => {}, identity = ["one"], meta = "m:1", nodes = [], others = {} } = {},
) {
  const [own, ...former] = identity;
  const reign = { identity: { store: own, former }, detector: { nodes } };
  const core = {
    cluster: "c",
    reign,
    metaServers: [meta],
    deadMetaServers: [],
    beaconIntervalMs: 1000,
  };
  let mono = 0;
  const clock = { now: () => ({ mono, wall: Date.now() }) };
  async function pause(ms) {
    if (self.waitedMs === 0) await meanwhile();
    self.waitedMs += ms;
  }
  const host = { core, clock, pause, logger: { warn: (text) => self.warnings.push(text) } };
  const open = (name) => Promise.resolve(name === "r" ? store : others[name]);
  const task = new OwnerTask(host, { open }, () => ["r"]);
  const self = {
    task,
    node,
    core,
    waitedMs: 0,
    warnings: [],
    periods: async () => (await task.writerHistory("r", "c")).periods,
    async idle(ms) {
      for (const end = mono + ms; mono < end; mono += 1000) {
        task.tick({ mono });
        await new Promise((next) => setImmediate(next));
      }
    },
    confirm: () => task.confirm("r", true),
    claim: () => task.handlers[0].answer({ store: "r" }),
    async poll() {
      const before = self.node;
      task.tick({ mono: mono += 30_000 });
      while (self.node === before) await new Promise((next) => setTimeout(next, 1));
      await self.confirm();
    },
  };
  const write = ([{ value }]) => Promise.resolve([(self.node = { value, version: 0 }).version]);
  task.begin({ write }, node === undefined ? [] : [node]);
  return self;
}

function test(name, run) {
  Deno.test(name, async () => {
    const dir = await Deno.makeTempDir();
    try {
      await Deno.writeTextFile(`${dir}/${MARK}`, "");
      await run(new DirectoryStore(dir, "c"), dir);
    } finally {
      await Deno.remove(dir, { recursive: true });
    }
  });
}

test("a running original keeps its repository, and its clone stays out for good", async (store) => {
  const original = leader(store);
  await original.confirm();
  for (const [node, identity] of [[original.node, ["one"]], [undefined, ["recovered", "one"]]]) {
    const clone = leader(store, node, { meanwhile: original.poll, identity });
    await assert.rejects(clone.confirm(), DENIED);
    assert.deepEqual(clone.core.repositories, { own: [], foreign: ["r"] });
    await assert.rejects(leader(store, clone.node, { identity }).confirm(), DENIED);
    await original.confirm();
  }
  assert.deepEqual(await original.periods(), []);
});

test("a new leader and a recovered cluster take over, also from an earlier build", async (store) => {
  await claimStore(store, "c", { store: "one", former: [] });
  const first = leader(store);
  await first.confirm();
  await leader(store, first.node).confirm();
  const recovered = leader(store, undefined, { identity: ["two", "one"] });
  await recovered.confirm();
  assert.deepEqual(await recovered.periods(), []);
});

test("failed writes of a mark do not lock the owner out", async (store) => {
  const first = leader(store);
  await first.confirm();
  store.put = () => Promise.reject(new Error("full"));
  for (let i = 0; i < 20; i++) await assert.rejects(first.confirm(), /full/);
  delete store.put;
  await leader(store, first.node).confirm();
});

test("an original that was down stops, and a claim records when its clone wrote", async (store) => {
  const stopped = leader(store);
  await stopped.confirm();
  const clone = leader(store, stopped.node);
  await clone.confirm();
  const original = leader(store, stopped.node);
  await assert.rejects(original.confirm(), DENIED);
  const [open] = await original.periods();
  assert.equal(open.until, Infinity);
  await original.claim();
  await assert.rejects(clone.confirm(), DENIED);
  await original.confirm();
  const [closed, ...others] = await original.periods();
  assert.deepEqual([closed.from, closed.until <= Date.now(), others], [open.from, true, []]);
});

test("another cluster of the same name needs a claim, or the removal of store.json", async (store) => {
  const lost = leader(store);
  await lost.confirm();
  const [second, third] = ["two", "three"].map((id) =>
    leader(store, undefined, { identity: [id] })
  );
  await assert.rejects(second.confirm(), DENIED);
  await store.remove([OWNER]);
  await second.confirm();
  await third.claim();
  for (const former of [lost, second]) await assert.rejects(former.confirm(), DENIED);
  assert.deepEqual(await third.periods(), []);
});

test("a clone at other addresses stays out while its original is down, and a moved meta server does not", async (store) => {
  const [heard, silent] = [1, 0].map((incarnation) => [{ node: "r:1", incarnation }]);
  const stopped = leader(store, undefined, { nodes: heard });
  await stopped.confirm();
  const clone = leader(store, stopped.node, { meta: "m:2", nodes: silent });
  await assert.rejects(clone.confirm(), DENIED);
  const original = leader(store, stopped.node, { meta: "m:3", nodes: heard });
  await original.confirm();
  const moved = leader(store, original.node, { meta: "m:4", nodes: silent });
  await assert.rejects(moved.confirm(), DENIED);
  await moved.claim();
  await moved.confirm();
  assert.deepEqual(await moved.periods(), []);
});

test("a new leader waits for a running owner only if no replica server has survived", async (store) => {
  const started = (incarnation) => ({ nodes: [{ node: "r:1", incarnation }] });
  const first = leader(store, undefined, started(1));
  await first.confirm();
  const second = leader(store, first.node, started(1));
  await second.confirm();
  const third = leader(store, second.node, started(2));
  await third.confirm();
  assert.deepEqual([second.waitedMs, third.waitedMs], [0, 40_000]);
});

test(
  "a corrupt mark or store.json gives a warning, and a claim replaces it",
  async (store, dir) => {
    const stopped = leader(store);
    await stopped.confirm();
    await leader(store, stopped.node).confirm();
    const owner = leader(store, stopped.node);
    await owner.claim();
    await owner.confirm();
    const periods = await owner.periods();
    Deno.writeTextFileSync(`${dir}/c/${(await newestMark(store)).name}`, "");
    Deno.writeTextFileSync(`${dir}/c/${OWNER}`, "");
    const damaged = await owner.task.writerHistory("r", "c");
    assert.match(damaged.warning, /is corrupt/);
    assert.deepEqual([damaged.periods, periods.length], [periods, 1]);
    await assert.rejects(owner.confirm(), /claim_backup_store/);
    await owner.claim();
    assert.deepEqual(owner.warnings, [damaged.warning]);
    assert.deepEqual(await owner.task.writerHistory("r", "c"), { periods, warning: "" });
  },
);

test("the owner of a full repository stays its owner, and an old clone stays out", async (store) => {
  const first = leader(store);
  await first.confirm();
  const snapshot = first.node;
  await first.confirm();
  store.put = () => Promise.reject(new StoreProblem("full", "No space"));
  await first.confirm();
  const next = leader(store, first.node);
  for (let i = 0; i < 20; i++) await next.confirm();
  assert.equal(next.waitedMs, 40_000);
  const clone = leader(store, snapshot);
  await assert.rejects(clone.confirm(), DENIED);
  await assert.rejects(clone.claim(), { kind: "full" });
  delete store.put;
  await next.confirm();
  assert.deepEqual(await next.periods(), []);
});

test("a repository that began as a copy gets its own marks", async (store, dir) => {
  const others = { copy: new DirectoryStore(dir, "copy") };
  const owner = leader(store, undefined, { others });
  await owner.confirm();
  cpSync(`${dir}/c`, `${dir}/copy`, { recursive: true });
  await owner.confirm();
  await owner.task.confirm("copy", true);
  const { waitedMs } = owner;
  for (let i = 0; i < 20; i++) await owner.confirm();
  await owner.task.confirm("copy", true);
  await owner.confirm();
  assert.equal(owner.waitedMs, waitedMs);
});

Deno.test("An idle owner sends fewer than 180 requests an hour", async () => {
  const objects = new Map();
  let requests = 0;
  const counted = (work) => async (...args) => (requests++, work(...args));
  const owner = leader({
    put: counted((name, body) => void objects.set(name, body)),
    get: counted((name) => objects.get(name) ?? Promise.reject(new StoreProblem("absent", name))),
    remove: counted((names) => names.forEach((name) => objects.delete(name))),
    async *list(prefix) {
      requests++;
      for (const name of [...objects.keys()].sort()) if (name.startsWith(prefix)) yield { name };
    },
  });
  await owner.idle(3_600_000);
  assert.ok(requests > 120 && requests < 180, `${requests}`);
});

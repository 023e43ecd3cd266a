// Which of a cluster and its clones may write to a repository.

import assert from "node:assert/strict";
import { OwnerTask } from "../../../../../roles/meta/backup/owner_task.ts";
import { DirectoryStore, MARK } from "../../../../../storage/objects/directory_store.ts";
import { claimStore, OWNER } from "../../../../../storage/objects/store_owner.ts";

const DENIED = { kind: "denied", message: /claim_backup_store -b r/ };

/** A meta leader that starts from `node`, its copy of the metadata. `meanwhile` runs while it waits for a running owner. */
function leader(
  store,
  node?,
  { meanwhile = async () => {}, identity = ["one"], meta = "m:1", nodes = [] } = {},
) {
  const [own, ...former] = identity;
  const reign = { identity: { store: own, former }, detector: { nodes } };
  const core = { cluster: "c", reign, metaServers: [meta], deadMetaServers: [] };
  const clock = { now: () => ({ mono: 0, wall: Date.now() }) };
  const host = { core, clock, pause: meanwhile, logger: { warn() {} } };
  const task = new OwnerTask(host, { open: () => Promise.resolve(store) }, () => ["r"]);
  let mono = 0;
  const self = {
    task,
    node,
    core,
    confirm: () => task.confirm("r", true),
    claim: () => task.handlers[0].answer({ store: "r" }),
    async poll() {
      const before = self.node;
      task.tick({ mono: mono += 10_000 });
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
      await run(new DirectoryStore(dir, "c"));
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
  assert.deepEqual(await original.task.foreignPeriods("r", "c"), []);
});

test("a new leader and a recovered cluster take over, also from an earlier build", async (store) => {
  await claimStore(store, "c", { store: "one", former: [] });
  const first = leader(store);
  await first.confirm();
  await leader(store, first.node).confirm();
  const recovered = leader(store, undefined, { identity: ["two", "one"] });
  await recovered.confirm();
  assert.deepEqual(await recovered.task.foreignPeriods("r", "c"), []);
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
  const [open] = await original.task.foreignPeriods("r", "c");
  assert.equal(open.until, Infinity);
  await original.claim();
  await assert.rejects(clone.confirm(), DENIED);
  await original.confirm();
  const [closed, ...others] = await original.task.foreignPeriods("r", "c");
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
  assert.deepEqual(await third.task.foreignPeriods("r", "c"), []);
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
  assert.deepEqual(await moved.task.foreignPeriods("r", "c"), []);
});

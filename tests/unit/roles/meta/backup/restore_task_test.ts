// Restores as meta's leader leads them: what becomes of one when the answer of meta's store is lost, or its caller has left.

import assert from "node:assert/strict";
import { LeaderTasks } from "../../../../../roles/meta/leader_tasks.ts";
import { RestoreTask } from "../../../../../roles/meta/backup/restore_task.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import type { BackupManifest } from "../../../../../src/schema/backup_records.ts";
import {
  CancelRestore,
  RestoreStatus,
  StartRestore,
} from "../../../../../src/schema/messages/restore_rpc.ts";
import type { RequestOf } from "../../../../../src/schema/messages/rpc.ts";
import { recordText, sha256Hex } from "../../../../../storage/objects/record_text.ts";
import { World } from "../../../meta/world.ts";
import { MapStore } from "../../../storage/objects/part_fixture.ts";
import { FakeTree } from "../fake_tree.ts";

const PART = { index: 0, decree: 9, object: "parts/1/3.0.1", sha256: "00", bytes: 1, data: 10 };
const ORDERS = { id: 3, name: "orders", partitionCount: 1, maxReplicaCount: 1, envs: {} };
const MANIFEST: BackupManifest = {
  version: 1,
  requires: [],
  backup: 1000,
  cluster: "test",
  policy: "",
  cut: "all",
  startedAt: 1000,
  cutAt: 1100,
  tables: [{ ...ORDERS, parts: [PART] }],
  bytes: { all: 1, new: 1 },
};
const REQUEST: RequestOf<typeof StartRestore> = {
  work: "restore",
  store: "here",
  cluster: "",
  backup: 0,
  untilMs: 0,
  point: "",
  table: "orders",
  target: "",
  partitionCount: 0,
  maxReplicaCount: 0,
  hashKeys: [],
  ttl: "keep",
  replace: false,
  skipDamaged: false,
  dryRun: false,
  exact: false,
  tableId: 0,
};

/** A leader with one backup in its store. */
async function leader() {
  const w = new World(3);
  const tree = new FakeTree();
  tree.nodes.set("/restores", { path: "/restores", value: new Uint8Array(0), version: 0 });
  const store = new MapStore();
  const text = recordText(MANIFEST);
  await store.put("backups/1000.1", text, sha256Hex(text));
  let beat = () => {};
  const host = {
    core: w.core,
    coordinator: tree,
    clock: { now: () => ({ mono: w.mono, wall: w.wall }) },
    logger: SILENT,
    ask: () => Promise.resolve({ error: Err.BUSY, detail: "", answer: undefined }),
    every: (_: number, run: () => void) => {
      beat = run;
      return () => {};
    },
    // deno-lint-ignore no-explicit-any -- no server is asked before the table is there
  } as any;
  const tasks = new LeaderTasks(host, [
    new RestoreTask(host, () => Promise.resolve(store), () => false),
  ]);
  const beats = async () => {
    for (let i = 0; i < 4; i++) {
      beat();
      w.mono += 1000;
      await new Promise((resolve) => setTimeout(resolve));
    }
  };
  await beats();
  return { w, tree, tasks, beats };
}

Deno.test("a restore whose record was stored without an answer goes on", async () => {
  const { w, tree, tasks, beats } = await leader();
  tree.fault = { kind: "unknown", isMade: true };
  assert.equal((await tasks.ask(StartRestore, REQUEST)).error, Err.OUTCOME_UNKNOWN);
  await beats();
  const { answer } = await tasks.ask(RestoreStatus, { restore: 0 });
  const [restore] = answer!.restores;
  assert.deepEqual([restore?.target, restore?.state], ["orders", "working"]);
  assert.match(w.core.reservations.whyNameHeld("orders")!.detail, /"orders" is being restored/);
  assert.equal((await tasks.ask(CancelRestore, { restore: restore!.restore })).error, Err.OK);
  tasks.close();
});

Deno.test("a restore does not begin when its caller has left during the search for a backup", async () => {
  const { w, tasks } = await leader();
  const handlers = new Map();
  tasks.serve({ handle: (rpc, handler) => void handlers.set(rpc, handler) });
  const start = (leave = (_: { isGone: boolean; deadline: number }) => {}) =>
    new Promise((end) => {
      const call = { isGone: false, deadline: w.mono + 1000, reply: () => end(Err.OK), fail: end };
      handlers.get(StartRestore)(REQUEST, call);
      leave(call);
    });
  const listed = async () => (await tasks.ask(RestoreStatus, { restore: 0 })).answer!.restores;
  assert.equal(await start((call) => call.isGone = true), Err.CANCELLED);
  assert.equal(await start(() => w.mono += 1001), Err.CANCELLED);
  assert.deepEqual(await listed(), []);
  assert.equal(await start(), Err.OK);
  assert.equal((await listed()).length, 1);
  tasks.close();
});

// A load goes on after the answer, and keeps to the rights that its user has then.

import assert from "node:assert/strict";
import { LeaderTasks } from "../../../../../roles/meta/leader_tasks.ts";
import { LoadTask } from "../../../../../roles/meta/loads/load_task.ts";
import { starterOf } from "../../../../../roles/meta/starter.ts";
import { fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { Rank } from "../../../../../src/schema/access.ts";
import { BulkLoad } from "../../../../../src/schema/messages/part_rpc.ts";
import { assertRefused } from "../../../../support/errors.ts";

const ADMINS = "replica_access_controller.admin_users";
const ADA = { name: "ada", admin: false, createdAt: 7 };
const RIGHT = { name: "store:east", members: ["ada"], admin: false, createdAt: 8 };

/** A leader that finds a load of ada's in its store. @returns What a beat has stored of it */
async function world(state: string) {
  const info = {
    tableId: 1,
    name: "t",
    status: "available",
    partitionCount: 1,
    envs: new Map([[ADMINS, "ada"]]),
  };
  const table = { info, partitions: [] };
  const cluster = {
    tables: new Map([[1, table]]),
    byName: (name: string) => name === "t" ? table : undefined,
  };
  const users = (byName = [ADA], roles = [RIGHT]) => ({
    byName: new Map(byName.map((one) => [one.name, one])),
    roles: new Map(roles.map((one) => [one.name, one])),
  });
  const reign = { epoch: 1, started: true, identity: {}, cluster, users: users() };
  const stored = {
    load: 1,
    tableId: 1,
    store: "east",
    folder: "monday",
    replace: false,
    parts: 1,
    state,
    by: { user: "ada", madeAt: 7 },
  };
  const node = { path: "/loads/1", value: utf8(JSON.stringify(stored)), version: 0 };
  const written: { state: string; detail: string }[] = [];
  const held = { error: Err.INVALID_STATE, detail: "It would begin" };
  const reservations = { isUnfinished: () => false, whyNameHeld: () => held };
  let beat = () => {};
  const host = {
    core: { role: "leading", reign, awaitLoads: () => {}, tellLoading: () => {}, reservations },
    coordinator: {
      leaderUntil: () => Infinity,
      get: () => Promise.resolve({ path: "/loads", value: utf8(""), version: 0 }),
      children: (path: string) => Promise.resolve(path === "/loads" ? ["1"] : []),
      getAll: () => Promise.resolve([node]),
      multi: ([{ value }]: [{ value: Uint8Array }]) => {
        written.push(JSON.parse(fromUtf8(value)));
        return Promise.resolve([1]);
      },
    },
    clock: { now: () => ({ wall: 0, mono: 0 }) },
    logger: SILENT,
    every: (_: number, run: () => void) => {
      beat = run;
      return () => {};
    },
    // deno-lint-ignore no-explicit-any -- only what a beat looks at
  } as any;
  const tasks = new LeaderTasks(host, [
    new LoadTask(host, host.openStore, { backupAfterLoad: () => "unneeded" }),
  ]);
  const beats = async () => {
    for (let i = 0; i < 3; i++) {
      beat();
      await new Promise((resolve) => setTimeout(resolve));
    }
    return written.map(({ state, detail }) => `${state}: ${detail}`).join();
  };
  assert.equal(await beats(), "", "it goes on");
  return { reign, info, table, users, beats, tasks };
}

Deno.test("a load ends when its user may not begin it any more", async () => {
  const dropped = await world("paused");
  dropped.reign.users = dropped.users([{ ...ADA, createdAt: 9 }]);
  assert.equal(await dropped.beats(), 'canceled: User "ada", who started it, was dropped');

  const revoked = await world("paused");
  revoked.reign.users = revoked.users([ADA], []);
  assert.match(await revoked.beats(), /^canceled: User "ada" may not read the repository "east"/);

  const closed = await world("paused");
  closed.table.info = { ...closed.info, envs: new Map() };
  assert.match(await closed.beats(), /^canceled: User "ada" may not administer table "t"/);
});

Deno.test("a load that has begun to take rows in goes to its end", async () => {
  const { reign, users, beats } = await world("ingesting");
  reign.users = users([]);
  assert.equal(await beats(), "");
});

Deno.test("a load that is begun late, or twice, does not put its set over newer rows", async () => {
  const { tasks } = await world("succeeded");
  const start = { table: "t", action: "start", store: "east", folder: "monday" } as const;
  const load = (after: number | undefined, meant = 1) =>
    tasks.ask(BulkLoad, { ...start, replace: true, after, meant });
  assertRefused(await load(0), "INVALID_STATE", '"t"');
  assertRefused(await load(1, 9), "APP_NOT_EXIST", '"t"');
  assert.equal((await load(1)).detail, "It would begin");
  assert.equal((await load(undefined, 0)).detail, "It would begin", "an older client says nothing");
});

Deno.test("a load of the cluster's own has no user", () => {
  const who = { name: "ada", rank: Rank.USER, madeAt: 7 };
  assert.deepEqual(starterOf(who), { user: "ada", madeAt: 7 });
  assert.equal(starterOf({ ...who, rank: Rank.SERVER }), undefined);
  assert.equal(starterOf(undefined), undefined);
});

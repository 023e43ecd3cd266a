// Backups and their policies as tools of Apache Pegasus make and list them.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { BACKUP_MESSAGES } from "../../../../src/thrift/admin/backups.ts";
import type { BackupInfo } from "../../../../src/schema/messages/backup_admin_rpc.ts";
import { World } from "../../meta/world.ts";
import { type Ask, askWorld, call } from "../exchange.ts";
import { assertNames } from "../../../support/errors.ts";

const STARTED = 1_797_818_400_123;

function backup(state: BackupInfo["state"], store = "east"): BackupInfo {
  const bytes = { bytesAll: 5, bytesNew: 5 };
  const cut = state === "done"
    ? { cut: "all", cutAt: STARTED + 9 } as const
    : { cut: "", cutAt: 0 } as const;
  const tables = [{ id: 1, name: "t", partitionCount: 2, bytes: 5 }];
  const detail = state === "failed" ? "the disk is full" : "";
  return {
    backup: STARTED,
    policy: "",
    store,
    state,
    startedAt: STARTED,
    tables,
    detail,
    ...bytes,
    ...cut,
  };
}

/** Meta with the tables "t" (1) and "u" (2); what is asked about backups is noted, and answered with these. */
function metaWith(answers: Readonly<Record<string, unknown>>): { ask: Ask; asked: unknown[] } {
  const world = new World(3);
  world.table("t", 2);
  world.table("u", 2);
  const asked: unknown[] = [];
  const ask: Ask = (step) => {
    const { rpc: { name }, request } = step;
    if (!name.includes("backup")) return askWorld(world)(step);
    asked.push([name, request]);
    const response = answers[name];
    return typeof response === "string"
      ? { error: Err.INVALID_ARGUMENT, response: undefined, detail: response }
      : { error: Err.OK, response, detail: "" };
  };
  return { ask, asked };
}

Deno.test("Administration: a table is backed up by its number into a store", () => {
  const { ask, asked } = metaWith({ start_backup: { backup: STARTED } });
  const start = (app_id: number, backup_path?: string) => {
    const what = { app_id, backup_provider_type: "east", backup_path };
    return call(ask, BACKUP_MESSAGES, "RPC_CM_START_BACKUP_APP", what);
  };
  const { err, hint_message, backup_id } = start(2);
  assert.deepEqual([err, backup_id], ["ERR_OK", STARTED]);
  assert.match(hint_message, /"u".*"east"/);
  assert.deepEqual(asked, [["start_backup", {
    tables: ["u"],
    store: "east",
    consistent: true,
    allowInconsistent: false,
  }]]);
  const elsewhere = start(2, "/other");
  assert.equal(elsewhere.err, "ERR_INVALID_PARAMETERS");
  assertNames(elsewhere.hint_message, "file");
  assert.equal(start(7).err, "ERR_APP_NOT_EXIST");
  assert.equal(asked.length, 1);
  const refused = metaWith({ start_backup: 'There is no repository "east": west' });
  const what = { app_id: 1, backup_provider_type: "east" };
  assert.deepEqual(call(refused.ask, BACKUP_MESSAGES, "RPC_CM_START_BACKUP_APP", what), {
    err: "ERR_INVALID_PARAMETERS",
    hint_message: 'There is no repository "east": west',
    backup_id: undefined,
  });
});

Deno.test("Administration: backups of a table are told, one of them or those of all stores", () => {
  const { ask, asked } = metaWith({
    backup_status: { info: backup("done"), phase: "over", progress: 1000, parts: [] },
    list_backups: { backups: [backup("running"), backup("failed")], stores: ["east", "west"] },
  });
  const query = (backup_id?: number) => {
    const what = { app_id: 1, backup_id };
    return call(ask, BACKUP_MESSAGES, "RPC_CM_QUERY_BACKUP_STATUS", what);
  };
  const [done, ...others] = query(STARTED).backup_items!;
  assert.equal(others.length, 0);
  assert.deepEqual(done, {
    backup_id: STARTED,
    app_name: "t",
    backup_provider_type: "east",
    backup_path: "",
    start_time_ms: STARTED,
    end_time_ms: STARTED + 9,
    is_backup_failed: false,
  });
  assert.deepEqual(asked.pop(), ["backup_status", { backup: STARTED, table: "t", parts: false }]);
  const { hint_message, backup_items } = query();
  assert.equal(hint_message, "the disk is full");
  const states = backup_items!.map((one) => [one.end_time_ms, one.is_backup_failed]);
  assert.deepEqual(states, [[0, false], [STARTED, true], [0, false], [STARTED, true]]);
  const stores = asked.map((one) => (one as [string, { store: string }])[1].store);
  assert.deepEqual(stores, ["", "east", "west"]);
});

Deno.test("Administration: policies of backups are added, changed and listed", () => {
  const policy = {
    ...{ name: "nightly", store: "east", tables: ["u"], intervalSeconds: 86_400, startMinute: 125 },
    ...{ keepCount: 3, keepDaily: 0, keepMonthly: 0, enabled: false, archiveSeconds: 0 },
    verify: "no" as const,
  };
  const { ask, asked } = metaWith({
    change_backup_policy: { policy },
    list_backup_policies: {
      policies: [
        { policy, nextAt: 0, newestAt: 0, healthy: true, backups: [backup("done")] },
        { policy: { ...policy, tables: [] }, nextAt: 0, newestAt: 0, healthy: true, backups: [] },
      ],
    },
  });
  const add = (app_ids: number[], start_time = "02:05") => {
    return call(ask, BACKUP_MESSAGES, "RPC_CM_ADD_BACKUP_POLICY", {
      ...{ backup_provider_type: "east", policy_name: "nightly", app_ids, start_time },
      ...{ backup_interval_seconds: 86_400, backup_history_count_to_keep: 3 },
    }).err;
  };
  const change = (fields: { is_disable?: boolean; add_appids?: number[]; start_time?: string }) => {
    const what = { policy_name: "nightly", ...fields };
    return call(ask, BACKUP_MESSAGES, "RPC_CM_MODIFY_BACKUP_POLICY", what).err;
  };
  // No table would be all of them here.
  assert.deepEqual([add([2]), add([]), add([1], "noon")], [
    "ERR_OK",
    "ERR_INVALID_PARAMETERS",
    "ERR_INVALID_PARAMETERS",
  ]);
  assert.deepEqual(
    [change({ add_appids: [1, 9], start_time: "24:0" }), change({ is_disable: true })],
    ["ERR_OK", "ERR_OK"],
  );
  assert.equal(change({}), "ERR_INVALID_PARAMETERS");
  assert.equal(change({ is_disable: false, add_appids: [1] }), "ERR_INVALID_PARAMETERS");
  const said = asked.map((one) => {
    const [, { action, tables, addTables, startMinute }] = one as [string, Record<string, unknown>];
    return [action, tables, addTables, startMinute];
  });
  assert.deepEqual(said, [
    ["add", ["u"], [], 125],
    ["modify", undefined, ["t", "9"], 0],
    ["disable", undefined, [], undefined],
  ]);
  const told = call(ask, BACKUP_MESSAGES, "RPC_CM_QUERY_BACKUP_POLICY", { backup_info_count: 1 });
  assert.deepEqual(told.policys[0], {
    policy_name: "nightly",
    backup_provider_type: "east",
    backup_interval_seconds: "86400",
    app_ids: [2],
    backup_history_count_to_keep: 3,
    start_time: "02:05",
    is_disable: true,
  });
  assert.deepEqual(told.policys[1]!.app_ids, [1, 2]);
  assert.deepEqual(told.backup_infos, [
    [{ backup_id: STARTED, start_time_ms: STARTED, end_time_ms: STARTED + 9, app_ids: [1] }],
    [],
  ]);
});

// Bulk loads as tools of Apache Pegasus begin, control and watch them.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { LOAD_MESSAGES } from "../../../../src/thrift/admin/loads.ts";
import type { LoadStatus } from "../../../../src/schema/messages/part_rpc.ts";
import { World } from "../../meta/world.ts";
import { type Ask, askWorld, call } from "../exchange.ts";

function status(fields: Partial<LoadStatus>): LoadStatus {
  return {
    ...{ state: "copying", load: 5, store: "east", folder: "night/c/t", replace: false, rows: 70 },
    ...{
      startedAt: 5,
      endedAt: 0,
      bytesAll: 300,
      bytesDone: 129,
      partitions: 2,
      ready: 1,
      taken: 0,
    },
    ...{ detail: "", expired: 0 },
    ...fields,
  };
}

/** Meta with the table "t" and a load of it; what is asked about loads is noted. */
function metaWith(load: Partial<LoadStatus>): { ask: Ask; asked: unknown[] } {
  const world = new World(3);
  world.table("t", 2);
  const asked: unknown[] = [];
  const ask: Ask = (step) => {
    if (!step.rpc.name.endsWith("bulk_load")) return askWorld(world)(step);
    asked.push(step.request);
    return { error: Err.OK, response: { status: status(load) }, detail: "" };
  };
  return { ask, asked };
}

Deno.test("Administration: a bulk load is begun from where the original's set would be", () => {
  const { ask, asked } = metaWith({});
  const start = (remote_root_path: string, ingest_behind = false) => {
    const from = { cluster_name: "c", file_provider_type: "east", remote_root_path };
    const what = { app_name: "t", ...from, ingest_behind };
    return call(ask, LOAD_MESSAGES, "RPC_CM_START_BULK_LOAD", what);
  };
  assert.deepEqual(start("/sets/night/"), {
    err: "ERR_OK",
    hint_msg: "70 rows are loaded from east/sets/night/c/t",
  });
  const request = {
    table: "t",
    action: "start",
    store: "east",
    folder: "sets/night/c/t",
    replace: false,
    after: undefined,
    meant: 0,
    revision: 0,
  };
  assert.deepEqual(asked, [request]);
  const behind = start("night", true);
  assert.equal(behind.err, "ERR_INVALID_PARAMETERS");
  assert.match(behind.hint_msg, /ingest_behind/);
  const control = (type: number) =>
    call(ask, LOAD_MESSAGES, "RPC_CM_CONTROL_BULK_LOAD", { app_name: "t", type }).err;
  assert.deepEqual([0, 1, 2, 3, 4].map(control), [
    ...["ERR_OK", "ERR_OK", "ERR_OK", "ERR_OK"],
    "ERR_INVALID_PARAMETERS",
  ]);
  const actions = asked.slice(1).map((one) => (one as { action: string }).action);
  assert.deepEqual(actions, ["pause", "restart", "cancel", "cancel"]);
  const clear = (load: Partial<LoadStatus>) =>
    call(metaWith(load).ask, LOAD_MESSAGES, "RPC_CM_CLEAR_BULK_LOAD", { app_name: "t" }).err;
  assert.deepEqual([clear({}), clear({ state: "failed" })], ["ERR_INVALID_STATE", "ERR_OK"]);
});

/** What the tools print: they divide by the numbers of replicas and of partitions. */
function shown(load: Partial<LoadStatus>) {
  const { ask } = metaWith(load);
  const answer = call(ask, LOAD_MESSAGES, "RPC_CM_QUERY_BULK_LOAD_STATUS", { app_name: "t" });
  const { err, app_status, partitions_status, bulk_load_states, max_replica_count } = answer;
  const copied = bulk_load_states.map((members) =>
    [...members.values()].reduce((sum, one) => sum + one.download_progress!, 0) / max_replica_count
  );
  const cleared = bulk_load_states.map((members) =>
    members.size === max_replica_count && [...members.values()].every((one) => one.is_cleaned_up)
  );
  return { err, stages: [app_status, ...partitions_status], copied, cleared, answer };
}

Deno.test("Administration: the progress of a bulk load is told as tools add it up", () => {
  const copying = shown({});
  assert.deepEqual([copying.stages, copying.copied], [[1, 1, 1], [43, 43]]);
  assert.equal(copying.answer.is_bulk_loading, true);
  assert.equal(copying.answer.max_replica_count, 3);
  assert.deepEqual(shown({ state: "paused" }).stages, [7, 7, 7]);
  assert.deepEqual(shown({ state: "ingesting", taken: 1 }).stages, [3, 4, 3]);
  const ended = shown({ state: "succeeded" });
  assert.deepEqual([ended.stages, ended.cleared], [[4, 4, 4], [true, true]]);
  assert.equal(ended.answer.is_bulk_loading, false);
  assert.deepEqual(shown({ state: "none" }).stages, [0, 0, 0]);
  const failed = shown({ state: "failed", detail: "a file is damaged" });
  assert.equal(failed.err, "ERR_FILE_OPERATION_FAILED");
  assert.match(failed.answer.hint_msg!, /east\/night\/c\/t.*a file is damaged/);
});

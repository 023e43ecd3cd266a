// Tables as tools of Apache Pegasus create, change and drop them, with a core of meta in memory.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { TABLE_MESSAGES } from "../../../../src/thrift/admin/tables.ts";
import { RemoteCommand } from "../../../../src/schema/messages/meta_rpc.ts";
import type { RequestOf } from "../../../../src/schema/messages/rpc.ts";
import { World } from "../../meta/world.ts";
import { type Ask, askWorld, call, exchange } from "../exchange.ts";
import { assertNames } from "../../../support/errors.ts";

const OPTIONS = {
  partition_count: 4,
  replica_count: 3,
  success_if_exist: false,
  app_type: "pegasus",
  is_stateful: true,
  envs: new Map([["default_ttl", "60"]]),
};

function create(ask: Ask, app_name: string, options: Partial<typeof OPTIONS> = {}) {
  const request = { app_name, options: { ...OPTIONS, ...options } };
  return call(ask, TABLE_MESSAGES, "RPC_CM_CREATE_APP", request);
}

function list(ask: Ask, what: Parameters<typeof call<"RPC_CM_LIST_APPS">>[3] = {}) {
  return call(ask, TABLE_MESSAGES, "RPC_CM_LIST_APPS", what);
}

Deno.test("Administration: a table is created, renamed, dropped and recalled", () => {
  const w = new World(3);
  const ask = askWorld(w);
  assert.deepEqual(create(ask, "one"), { err: "ERR_OK", appid: 1 });
  assert.equal(create(ask, "one").err, "ERR_APP_EXIST");
  assert.equal(create(ask, "one", { success_if_exist: true }).err, "ERR_OK");
  w.run(3000);
  const [info] = list(ask).infos;
  assert.deepEqual(
    { ...info, create_second: 0 },
    {
      status: 1,
      app_type: "pegasus",
      app_name: "one",
      app_id: 1,
      partition_count: 4,
      envs: new Map([["default_ttl", "60"]]),
      is_stateful: true,
      max_replica_count: 3,
      expire_second: 0,
      create_second: 0,
      drop_second: 0,
      init_partition_count: -1,
    },
  );
  const rename = { old_app_name: "one", new_app_name: "two" };
  assert.equal(call(ask, TABLE_MESSAGES, "RPC_CM_RENAME_APP", rename).err, "ERR_OK");
  const again = call(ask, TABLE_MESSAGES, "RPC_CM_RENAME_APP", rename);
  assert.equal(again.err, "ERR_APP_NOT_EXIST");
  assert.match(again.hint, /"one" does not exist/);
  const options = { success_if_not_exist: false, reserve_seconds: 3600 };
  const drop = () => call(ask, TABLE_MESSAGES, "RPC_CM_DROP_APP", { app_name: "two", options });
  assert.equal(drop().err, "ERR_OK");
  w.run(3000);
  assert.equal(drop().err, "ERR_APP_NOT_EXIST");
  const [dropped] = list(ask, { status: 6 }).infos;
  assert.equal(dropped!.expire_second - dropped!.drop_second, 3600);
  w.run(10_000);
  const { err, info: back } = call(ask, TABLE_MESSAGES, "RPC_CM_RECALL_APP", { app_id: 1 });
  assert.deepEqual([err, back.app_name, back.status], ["ERR_OK", "two", 1]);
});

Deno.test("Administration: tables that cannot be made are refused", () => {
  const ask = askWorld(new World(3));
  const refused: Partial<typeof OPTIONS>[] = [
    ...[{ partition_count: -4 }, { partition_count: 0 }, { replica_count: -1 }],
    ...[{ replica_count: 7 }, { is_stateful: false }, { app_type: "simple_kv" }],
    { envs: new Map([["default_ttl", "soon"]]) },
  ];
  for (const options of refused) {
    const { err } = create(ask, "t", options);
    assert.equal(err, "ERR_INVALID_PARAMETERS", JSON.stringify(options));
  }
  assert.deepEqual(list(ask).infos, []);
});

Deno.test("Administration: the Java client's question for all available tables", () => {
  const w = new World(3);
  w.table("temp", 2);
  const list = TABLE_MESSAGES.find(({ name }) => name === "RPC_CM_LIST_APPS")!;
  const answer = exchange(askWorld(w), list, "08000100000001" + "00");
  const text = new TextDecoder().decode(answer);
  assert.ok(text.includes("ERR_OK") && text.includes("temp"));
});

Deno.test("Administration: tables are listed by status and pattern", () => {
  const w = new World(3);
  for (const name of ["user", "user_mail", "mail"]) w.table(name);
  const ask = askWorld(w);
  const names = (app_name_pattern: string, match_type: number) =>
    list(ask, { app_name_pattern, match_type }).infos.map((info) => info.app_name);
  assert.deepEqual(names("user", 1), ["user", "user_mail", "mail"]);
  assert.deepEqual(names("user", 2), ["user"]);
  assert.deepEqual(names("er_m", 3), ["user_mail"]);
  assert.deepEqual(names("user", 4), ["user", "user_mail"]);
  assert.deepEqual(names("mail", 5), ["user_mail", "mail"]);
  assert.deepEqual(list(ask, { status: 6 }).infos, []);
  const { err, hint } = list(ask, { app_name_pattern: "(u+)+$", match_type: 6 });
  assert.equal(err, "ERR_INVALID_PARAMETERS");
  assert.match(hint!, /exact, anywhere, prefix or postfix/);
});

Deno.test("Administration: variables of a table are set, deleted and cleared", () => {
  const w = new World(3);
  w.table("t");
  const ask = askWorld(w);
  const update = (what: Parameters<typeof call<"RPC_CM_UPDATE_APP_ENV">>[3]) =>
    call(ask, TABLE_MESSAGES, "RPC_CM_UPDATE_APP_ENV", { app_name: "t", ...what });
  const envs = () => [...list(ask).infos[0]!.envs];
  const keys = ["default_ttl", "replica.slow_query_threshold", "business.info"];
  assert.equal(update({ op: 1, keys, values: ["5", "100", "x"] }).err, "ERR_OK");
  assert.deepEqual(envs(), [[keys[0], "5"], [keys[1], "100"], [keys[2], "x"]]);
  assert.equal(update({ op: 2, keys: ["default_ttl"] }).err, "ERR_OK");
  assert.equal(update({ op: 3, clear_prefix: "replica" }).err, "ERR_OK");
  assert.deepEqual(envs(), [["business.info", "x"]]);
  const uneven = update({ op: 1, keys, values: ["5"] });
  assert.equal(uneven.err, "ERR_INVALID_PARAMETERS");
  assert.match(uneven.hint, /3 .* 1 /);
  assertNames(update({ op: 1, keys: ["no"], values: ["1"] }).hint, '"no"');
  assert.equal(update({ op: 9 }).err, "ERR_INVALID_PARAMETERS");
  assert.equal(update({ op: 3 }).err, "ERR_OK");
  assert.deepEqual(envs(), []);
});

Deno.test("Administration: the number of replicas, and what is always so", () => {
  const w = new World(3);
  w.table("t");
  const ask = askWorld(w);
  const count = (app_name: string) =>
    call(ask, TABLE_MESSAGES, "RPC_CM_GET_MAX_REPLICA_COUNT", { app_name });
  assert.equal(count("t").max_replica_count, 3);
  assert.equal(count("no").err, "ERR_APP_NOT_EXIST");
  const change = { app_name: "t", max_replica_count: 2 };
  const set = call(ask, TABLE_MESSAGES, "RPC_CM_SET_MAX_REPLICA_COUNT", change);
  assert.deepEqual([set.err, set.old_max_replica_count], ["ERR_OK", 3]);
  assert.equal(count("t").max_replica_count, 2);
  const get = call(ask, TABLE_MESSAGES, "RPC_CM_GET_ATOMIC_IDEMPOTENT", { app_name: "t" });
  assert.deepEqual([get.err, get.atomic_idempotent], ["ERR_OK", true]);
  const off = { app_name: "t", atomic_idempotent: false };
  const { err } = call(ask, TABLE_MESSAGES, "RPC_CM_SET_ATOMIC_IDEMPOTENT", off);
  assert.equal(err, "ERR_INVALID_PARAMETERS");
});

Deno.test("Administration: compaction is meta's command, or a variable for later", () => {
  const w = new World(3);
  w.table("t");
  const commands: string[] = [];
  let refusal = "";
  const core = askWorld(w);
  const ask: Ask = (step) => {
    if (step.rpc !== RemoteCommand) return core(step);
    const { command, args } = step.request as RequestOf<typeof RemoteCommand>;
    commands.push([command, ...args].join(" "));
    if (refusal !== "") return { error: Err.INVALID_STATE, response: undefined, detail: refusal };
    return { error: Err.OK, response: { output: "66" }, detail: "" };
  };
  const start = (app_name: string, trigger_time?: number) => {
    const what = { app_name, target_level: -1, bottommost: false, max_running_count: 0 };
    return call(ask, TABLE_MESSAGES, "RPC_CM_START_MANUAL_COMPACT", { ...what, trigger_time });
  };
  const query = () => {
    return call(ask, TABLE_MESSAGES, "RPC_CM_QUERY_MANUAL_COMPACT_STATUS", { app_name: "t" });
  };
  assert.equal(start("t").err, "ERR_OK");
  assert.deepEqual(query(), { err: "ERR_OK", hint: "", progress: 66 });
  refusal = "No server was asked";
  assert.deepEqual(query(), { err: "ERR_INVALID_STATE", hint: refusal, progress: undefined });
  assert.deepEqual(commands, ["compact-table 1", "compaction-progress 1", "compaction-progress 1"]);
  assert.equal(start("t", 4_000_000_000).err, "ERR_OK");
  const { envs } = list(ask).infos[0]!;
  assert.equal(envs.get("manual_compact.once.trigger_time"), "4000000000");
  assert.equal(start("no").err, "ERR_APP_NOT_EXIST");
});

Deno.test("Administration: a split is begun, paused and taken back", () => {
  const w = new World(3);
  w.table("t", 2);
  // None of them does what a split asks for.
  for (const node of w.nodes.values()) node.obeys = false;
  const ask = askWorld(w);
  const app_name = "t";
  const start = (new_partition_count: number) => {
    const what = { app_name, new_partition_count };
    return call(ask, TABLE_MESSAGES, "RPC_CM_START_PARTITION_SPLIT", what);
  };
  const query = () => call(ask, TABLE_MESSAGES, "RPC_CM_QUERY_PARTITION_SPLIT", { app_name });
  const control = (control_type: number, parent_pidx = -1) => {
    const what = { app_name, control_type, parent_pidx };
    return call(ask, TABLE_MESSAGES, "RPC_CM_CONTROL_PARTITION_SPLIT", what).err;
  };
  assert.equal(query().err, "ERR_INVALID_STATE");
  assert.match(start(5).hint, /A split doubles/);
  assert.equal(start(4).err, "ERR_OK");
  assert.equal(start(4).err, "ERR_BUSY");
  const { new_partition_count, status } = query();
  assert.deepEqual([new_partition_count, status], [4, new Map([[0, 1], [1, 1]])]);
  assert.equal(control(0), "ERR_OK");
  assert.deepEqual(query().status, new Map([[0, 3], [1, 3]]));
  assert.equal(control(1), "ERR_OK");
  assert.equal(control(0, 1), "ERR_OK");
  assert.deepEqual(query().status, new Map([[0, 1], [1, 3]]));
  assert.equal(control(1, 1), "ERR_OK");
  assert.equal(control(0, 2), "ERR_INVALID_PARAMETERS");
  assert.equal(control(9), "ERR_INVALID_PARAMETERS");
  assert.equal(control(2), "ERR_OK");
  assert.equal(query().err, "ERR_INVALID_STATE");
});

Deno.test("Administration: a standby sends tools to the leader, whatever they ask", () => {
  const w = new World(3);
  w.event({ kind: "following", leader: "n9:34601" });
  const ask = askWorld(w);
  assert.equal(create(ask, "t").err, "ERR_FORWARD_TO_OTHERS");
  assert.equal(list(ask).err, "ERR_FORWARD_TO_OTHERS");
});

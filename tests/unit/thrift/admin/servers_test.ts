// Disks, replicas, hot keys and remote commands, as tools of Apache Pegasus ask a server for them.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { META_MESSAGES } from "../../../../src/thrift/admin/messages.ts";
import { SERVER_MESSAGES } from "../../../../src/thrift/admin/servers.ts";
import { ThriftReader } from "../../../../src/thrift/binary.ts";
import { list, struct, text } from "../../../../src/thrift/fields.ts";
import { DetectHotkey, ReplicaLoad } from "../../../../src/schema/messages/load_rpc.ts";
import { RemoteCommand } from "../../../../src/schema/messages/meta_rpc.ts";
import type { RequestOf } from "../../../../src/schema/messages/rpc.ts";
import { SHAPES } from "../admin_shapes.ts";
import { type Ask, call, exchange, written } from "../exchange.ts";

const MIB = 1024 * 1024;

const TABLE = {
  tableId: 2,
  name: "t",
  status: "available",
  partitionCount: 4,
  maxReplicaCount: 3,
  envs: { default_ttl: "5" },
  createdAt: 5,
  droppedAt: 0,
  expiresAt: 0,
  revision: 1,
};

const OUTPUT: Record<string, string> = {
  disks: [
    { tag: "ssd1", path: "/mnt/1", state: "good", totalBytes: 100 * MIB, freeBytes: 60 * MIB },
    { tag: "ssd2", path: "/mnt/2", state: "low", totalBytes: 50 * MIB, freeBytes: MIB },
    { tag: "lost", path: "/mnt/3", state: "bad", totalBytes: 0, freeBytes: 0 },
  ].map((disk) => JSON.stringify(disk)).join("\n"),
  "disk-replicas": [
    `shard 0: ${JSON.stringify({ partition: "2.0", status: "primary", disk: "ssd1" })}`,
    `shard 1: ${JSON.stringify({ partition: "2.1", status: "secondary", disk: "ssd1" })}`,
    `shard 1: ${JSON.stringify({ partition: "3.1", status: "secondary", disk: "ssd2" })}`,
  ].join("\n"),
  tables: `shard 0: ${JSON.stringify(TABLE)}\nshard 1: ${JSON.stringify(TABLE)}`,
  "disk-migrate 2.1 ssd2": "shard 1: 2.1 moves to ssd2",
  "leave-group 2.1": "2.1 leaves its group",
  "add-disk a:/mnt/a": "{}",
};

/** A server that knows these outputs; `commands` remembers what it was asked. */
function server(commands: string[] = []): Ask {
  return ({ rpc, request }) => {
    assert.equal(rpc, RemoteCommand);
    const { command, args } = request as RequestOf<typeof RemoteCommand>;
    const line = [command, ...args].join(" ");
    commands.push(line);
    const output = OUTPUT[line];
    return output === undefined
      ? { error: Err.INVALID_ARGUMENT, response: undefined, detail: `Unknown command "${line}"` }
      : { error: Err.OK, response: { output }, detail: "" };
  };
}

Deno.test("Administration: disks tell their room, and what they hold by table", () => {
  const answer = call(server(), SERVER_MESSAGES, "RPC_QUERY_DISK_INFO", { app_name: "" });
  assert.deepEqual(
    [answer.err, answer.total_capacity_mb, answer.total_available_mb],
    ["ERR_OK", 150, 61],
  );
  const [first, second, ...others] = answer.disk_infos;
  assert.equal(others.length, 0, "a disk without a size would make tools divide by 0");
  const row = (tableId: number, index: number) => [tableId, [{ tableId, index }]] as const;
  assert.deepEqual(first, {
    tag: "ssd1",
    full_dir: "/mnt/1",
    disk_capacity_mb: 100,
    disk_available_mb: 60,
    holding_primary_replicas: new Map([row(2, 0)]),
    holding_secondary_replicas: new Map([row(2, 1)]),
  });
  assert.deepEqual(second!.holding_secondary_replicas, new Map([row(3, 1)]));
  const ofTable = call(server(), SERVER_MESSAGES, "RPC_QUERY_DISK_INFO", { app_name: "t" });
  assert.deepEqual(ofTable.disk_infos[1]!.holding_secondary_replicas, new Map());
  const none = call(server(), SERVER_MESSAGES, "RPC_QUERY_DISK_INFO", { app_name: "no" });
  assert.equal(none.err, "ERR_OBJECT_NOT_FOUND");
});

Deno.test("Administration: a replica moves only from the disk it is on", () => {
  const commands: string[] = [];
  const migrate = (index: number, origin_disk: string) => {
    const what = { pid: { tableId: 2, index }, origin_disk, target_disk: "ssd2" };
    return call(server(commands), SERVER_MESSAGES, "RPC_REPLICA_DISK_MIGRATE", what);
  };
  const hint = OUTPUT["disk-migrate 2.1 ssd2"];
  assert.deepEqual(migrate(1, "ssd1"), { err: "ERR_OK", hint });
  assert.equal(commands.at(-1), "disk-migrate 2.1 ssd2");
  const wrong = migrate(1, "ssd2");
  assert.deepEqual(wrong, {
    err: "ERR_INVALID_PARAMETERS",
    hint: "2.1 is on ssd1, not on ssd2",
  });
  assert.match(migrate(3, "ssd1").hint!, /2\.3 is not stored here/);
  assert.equal(commands.filter((line) => line.startsWith("disk-migrate")).length, 1);
  const added = call(server(), SERVER_MESSAGES, "RPC_ADD_NEW_DISK", { disk_str: "a:/mnt/a" });
  assert.equal(added.err, "ERR_OK");
  const refused = call(server(), SERVER_MESSAGES, "RPC_ADD_NEW_DISK", { disk_str: "b" });
  assert.deepEqual([refused.err, refused.err_hint], [
    "ERR_INVALID_PARAMETERS",
    'Unknown command "add-disk b"',
  ]);
});

Deno.test("Administration: replicas and tables of a server", () => {
  const partition = partitionId(2, 1);
  const load = {
    partition,
    status: "secondary",
    ballot: 7,
    committed: 9,
    durable: 5,
    lastPrepared: 10,
  };
  const ask: Ask = (step) =>
    step.rpc === ReplicaLoad
      ? { error: Err.OK, response: { partitions: [load] }, detail: "" }
      : server()(step);
  const { replicas } = call(ask, SERVER_MESSAGES, "RPC_QUERY_REPLICA_INFO", {});
  assert.deepEqual(replicas, [{
    pid: { tableId: 2, index: 1 },
    ballot: 7,
    status: 4,
    last_committed_decree: 9,
    last_prepared_decree: 10,
    last_durable_decree: 5,
    app_type: "pegasus",
    disk_tag: "ssd1",
  }]);
  const { apps } = call(ask, SERVER_MESSAGES, "RPC_QUERY_APP_INFO", {});
  assert.deepEqual(apps.map((app) => [app.app_id, app.app_name, app.partition_count]), [[
    2,
    "t",
    4,
  ]]);
  assert.deepEqual(apps[0]!.envs, new Map([["default_ttl", "5"]]));
});

Deno.test("Administration: a hot key is told once it is found, and never a wrong one", () => {
  const found: { hashKey?: Uint8Array } = {};
  const asked: unknown[] = [];
  const ask: Ask = ({ rpc, request }) => {
    assert.equal(rpc, DetectHotkey);
    asked.push(request);
    const state = found.hashKey === undefined ? "coarse" : "finished";
    return { error: Err.OK, response: { state, captured: 1, share: 1, ...found }, detail: "" };
  };
  const detect = (type: number, action: number) => {
    const what = { type, action, pid: { tableId: 2, index: 1 } };
    return call(ask, SERVER_MESSAGES, "RPC_DETECT_HOTKEY", what);
  };
  assert.equal(detect(1, 0).err, "ERR_OK");
  assert.deepEqual(asked, [{ partition: partitionId(2, 1), kind: "write", action: "start" }]);
  const early = detect(0, 2);
  assert.deepEqual([early.err, early.hotkey_result], ["ERR_BUSY", undefined]);
  found.hashKey = new Uint8Array([...utf8('a"'), 0, 200]);
  assert.deepEqual(detect(0, 2), {
    err: "ERR_OK",
    err_hint: undefined,
    hotkey_result: "a\\x22\\x00\\xC8",
  });
  assert.equal(detect(7, 0).err, "ERR_INVALID_PARAMETERS");
});

Deno.test("Administration: a remote command answers with its text, also when there is none such", () => {
  const shape = struct({ cmd: [1, text], arguments: [2, list(text)] });
  const run = (cmd: string, ...args: string[]) => {
    const request = written((to) => shape.write(to, { cmd, arguments: args }));
    const message = SERVER_MESSAGES.find(({ name }) => name === "RPC_CLI_CLI_CALL")!;
    return new ThriftReader(exchange(server(), message, request)).text();
  };
  assert.equal(run("leave-group", "2.1"), "2.1 leaves its group");
  assert.equal(run("perf"), 'Unknown command "perf"');
});

Deno.test("Administration: counters have the names that admin-cli looks for, and rates of a second", () => {
  const load = (at: number, gets: number, puts: number) => {
    const counts = {
      requests: [gets, puts, gets / 2],
      readUnits: gets,
      writeUnits: 2 * puts,
      errors: 0,
      readBytes: 300 * gets,
      writeBytes: 0,
    };
    const one = { partition: partitionId(2, 1), bytes: 3.5 * MIB, ...counts };
    return { at, operations: ["get", "put", "scan"], partitions: [one], residentBytes: 90 * MIB };
  };
  const loads = [load(1000, 10, 100), load(3000, 30, 100)];
  const waits: unknown[] = [];
  const ask: Ask = (step) => {
    if (step.rpc !== ReplicaLoad) return server()(step);
    waits.push(step.afterMs);
    return { error: Err.OK, response: loads.shift(), detail: "" };
  };
  const message = SERVER_MESSAGES.find(({ name }) => name === "RPC_CLI_CLI_CALL")!;
  const shape = struct({ cmd: [1, text], arguments: [2, list(text)] });
  const request = written((to) =>
    shape.write(to, {
      cmd: "perf-counters-by-substr",
      arguments: ["get_qps", "t_bytes", "scan_", "disk.", "memused"],
    })
  );
  const output = JSON.parse(new ThriftReader(exchange(ask, message, request)).text());
  assert.equal(output.result, "OK");
  assert.deepEqual(
    output.counters.map((one: { name: string; value: number }) => [one.name, one.value]),
    [
      ["replica*server*memused.res(MB)", 90],
      ["replica*eon.replica_stub*disk.capacity.total(MB)", 150],
      ["replica*eon.replica_stub*disk.available.total(MB)", 61],
      ["replica*eon.replica_stub*disk.available.total.ratio", 40],
      ["replica*app.pegasus*get_qps@2.1", 10],
      ["replica*app.pegasus*multi_get_qps@2.1", 0],
      ["replica*app.pegasus*scan_qps@2.1", 5],
      ["replica*app.pegasus*get_bytes@2.1", 2000],
      ["replica*app.pegasus*multi_get_bytes@2.1", 0],
      ["replica*app.pegasus*scan_bytes@2.1", 1000],
      ["replica*app.pegasus*put_bytes@2.1", 0],
      ["replica*app.pegasus*multi_put_bytes@2.1", 0],
      ["replica*app.pegasus*check_and_set_bytes@2.1", 0],
      ["replica*app.pegasus*disk.storage.sst(MB)@2.1", 4],
    ],
  );
  assert.deepEqual(waits, [undefined, 1000]);
});

Deno.test("Administration: what does not exist says so, with its fields", () => {
  const names = [...META_MESSAGES, ...SERVER_MESSAGES].map(({ name }) => name);
  assert.equal(new Set(names).size, names.length);
  assert.ok(names.every((name) => name.length < 48));
  const known = Object.keys(SHAPES).filter((name) =>
    !name.startsWith("RPC_CM_QUERY_PARTITION_CONFIG")
  );
  assert.deepEqual(known.filter((name) => !names.includes(name)), []);
  const absent = META_MESSAGES.filter(({ name }) => /RESTORE/.test(name));
  assert.equal(absent.length, 2);
  for (const message of absent) {
    const bytes = exchange(() => assert.fail("No server is asked"), message, "");
    assert.match(new TextDecoder().decode(bytes), /ERR_NOT_IMPLEMENTED/);
    const from = new ThriftReader(bytes);
    // `err` has a type that is not skipped by its name.
    from.field();
    from.text();
    for (let id = from.field(); id >= 0; id = from.field()) from.skip(from.type);
    assert.equal(from.at, bytes.length, message.name);
  }
});

// Duplications as tools of Apache Pegasus begin, change and list them.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { DUPLICATION_MESSAGES } from "../../../../src/thrift/admin/duplications.ts";
import type { StreamStatus } from "../../../../src/schema/messages/dup_rpc.ts";
import type { DupStatusOfTable } from "../../../../src/schema/messages/regions_rpc.ts";
import { World } from "../../meta/world.ts";
import { type Ask, askWorld, call } from "../exchange.ts";

function stream(index: number, state: StreamStatus["state"]): StreamStatus {
  const numbers = { lagMs: 0, lagBytes: 0, keptBytes: 0, roundTripMs: 0, retries: 0, skipped: 0 };
  const rest = { differing: 0, comparedAt: 0, roleDecree: 0, late: 0, outdated: 0, conflicts: 0 };
  const place = { partition: partitionId(1, index), dup: 1, confirmed: 10 + index, committed: 20 };
  return {
    ...numbers,
    ...rest,
    ...place,
    state,
    detail: "",
    conflictAt: 0,
    count: 2,
    isHoldPending: false,
  };
}

function status(fields: Partial<DupStatusOfTable>): DupStatusOfTable {
  return {
    dup: 1,
    table: "t",
    cluster: "east",
    remoteTable: "t2",
    state: "running",
    failMode: "skip",
    role: "master",
    term: 1,
    masters: ["west"],
    problem: "",
    createdAt: 1000,
    partitions: 2,
    streams: [stream(0, "following"), stream(1, "following")],
    silentMs: 0,
    thrift: "no",
    unlinked: [],
    ...fields,
  };
}

/** Meta with the table "t"; what it is asked about duplications is noted, and answered with these. */
function metaWith(dups: readonly DupStatusOfTable[]): { ask: Ask; asked: unknown[] } {
  const world = new World(3);
  world.table("t", 2);
  const asked: unknown[] = [];
  const others: Ask = ({ rpc, request }) => {
    asked.push([rpc.name, request]);
    const answers: Readonly<Record<string, unknown>> = {
      add_dup: { dup: 3, isOld: false, users: [], remotePartitions: 0, remoteReplicas: 0 },
      control_dup: { detail: "" },
      query_dup: { dups },
    };
    return { error: Err.OK, response: answers[rpc.name], detail: "" };
  };
  const ask: Ask = (step) => step.rpc.name.endsWith("_dup") ? others(step) : askWorld(world)(step);
  return { ask, asked };
}

Deno.test("Administration: a duplication is begun, paused and ended", () => {
  const { ask, asked } = metaWith([]);
  const added = call(ask, DUPLICATION_MESSAGES, "RPC_CM_ADD_DUPLICATION", {
    app_name: "t",
    remote_cluster_name: "east",
    remote_replica_count: 2,
  });
  assert.deepEqual([added.err, added.dupid, added.remote_app_name], ["ERR_OK", 3, "t"]);
  const change = (fields: { status?: number; fail_mode?: number }) =>
    call(ask, DUPLICATION_MESSAGES, "RPC_CM_MODIFY_DUPLICATION", {
      app_name: "t",
      dupid: 3,
      ...fields,
    }).err;
  assert.deepEqual(
    [change({ status: 4 }), change({ status: 3 }), change({ fail_mode: 1 }), change({ status: 5 })],
    ["ERR_OK", "ERR_OK", "ERR_OK", "ERR_OK"],
  );
  const actions = asked.slice(1).map((one) => (one as [string, { action: string }])[1].action);
  assert.deepEqual(actions, ["pause", "start", "skip", "remove"]);
  // One mode of theirs ends servers.
  assert.equal(change({ fail_mode: 2 }), "ERR_INVALID_PARAMETERS");
  assert.equal(change({ status: 1 }), "ERR_INVALID_PARAMETERS");
  const none = call(ask, DUPLICATION_MESSAGES, "RPC_CM_QUERY_DUPLICATION", { app_name: "none" });
  assert.equal(none.err, "ERR_APP_NOT_EXIST");
});

Deno.test("Administration: duplications are told with the progress of partitions that have begun", () => {
  const told = (fields: Partial<DupStatusOfTable>) => {
    const { ask } = metaWith([status(fields)]);
    const { entry_list: [entry] } = call(ask, DUPLICATION_MESSAGES, "RPC_CM_QUERY_DUPLICATION", {
      app_name: "t",
    });
    return entry && [entry.status, entry.remote, [...entry.progress ?? []]];
  };
  assert.deepEqual(told({}), [3, "east", [[0, 10], [1, 11]]]);
  const [first, second] = [stream(0, "following"), stream(1, "asking")];
  assert.deepEqual(told({ streams: [first, second] }), [0, "east", [[0, 10]]]);
  assert.deepEqual(told({ streams: [first] }), [0, "east", [[0, 10]]]);
  assert.deepEqual(told({ state: "paused", streams: [] }), [4, "east", []]);
  assert.equal(told({ thrift: "in" }), undefined);
  const { ask } = metaWith([status({})]);
  const { app_states } = call(ask, DUPLICATION_MESSAGES, "RPC_CM_LIST_DUPLICATION", {
    match_type: 1,
  });
  const { duplications, partition_count } = app_states.get("t")!;
  assert.equal(partition_count, 2);
  assert.deepEqual(duplications.get(1)!.partition_states?.get(1), {
    confirmed_decree: 11,
    last_committed_decree: 20,
  });
});

// What tools of Apache Pegasus ask meta about tables that live in other clusters, too: they are begun, paused, ended and told as
// in the shell. docs/develop/pegasus-clients.md, "Administration".

import { indexOf } from "../../base/ids.ts";
import type { StreamStatus } from "../../schema/messages/dup_rpc.ts";
import { ListTables } from "../../schema/messages/meta_rpc.ts";
import {
  AddDup,
  ControlDup,
  type DupStatusOfTable,
  QueryDup,
} from "../../schema/messages/regions_rpc.ts";
import { i32, i64, list, map, type Of, optional, struct, text } from "../fields.ts";
import type { Message } from "../message.ts";
import { adminMessage, ask, invalid } from "./admin_message.ts";
import { matcherOf, tableNamed } from "./tables.ts";

/** Stages of a duplication there. */
const Stage = { INIT: 0, APP: 2, LOG: 3, PAUSE: 4, REMOVED: 5 } as const;

const addDuplication = adminMessage({
  name: "RPC_CM_ADD_DUPLICATION",
  first: ListTables,
  request: {
    table: [1, text],
    cluster: [2, text],
    remoteTable: [4, text],
    remoteReplicas: [5, i32],
  },
  response: {
    tableId: [2, i32],
    id: [3, i32],
    hint: [4, optional(text)],
    remoteTable: [5, optional(text)],
    remoteReplicas: [6, optional(i32)],
  },
  *talk({ table, cluster, remoteTable, remoteReplicas }) {
    const { tableId, maxReplicaCount } = yield* tableNamed(table);
    const how = { remotePartitions: 0, peer: false, noCopy: false, thrift: "no" as const };
    const { dup: id } = yield* ask(AddDup, { table, cluster, remoteTable, remoteReplicas, ...how });
    return {
      tableId,
      id,
      remoteTable: remoteTable === "" ? table : remoteTable,
      remoteReplicas: remoteReplicas === 0 ? maxReplicaCount : remoteReplicas,
    };
  },
});

/** By the stage that is asked for. */
const ACTIONS: ReadonlyMap<number, "start" | "pause" | "remove"> = new Map([
  [Stage.LOG, "start"],
  [Stage.PAUSE, "pause"],
  [Stage.REMOVED, "remove"],
]);
const FAIL_MODES = ["slow", "skip"] as const;

const modifyDuplication = adminMessage({
  name: "RPC_CM_MODIFY_DUPLICATION",
  first: ListTables,
  request: {
    table: [1, text],
    id: [2, i32],
    stage: [3, optional(i32)],
    failMode: [4, optional(i32)],
  },
  response: { tableId: [2, i32] },
  *talk({ table, id: dup, stage, failMode }) {
    const { tableId } = yield* tableNamed(table);
    const action = stage === undefined ? FAIL_MODES[failMode ?? -1] : ACTIONS.get(stage);
    if (action === undefined) {
      // No mode ends a process here.
      throw invalid(`Unsupported duplication status ${stage} or failure mode ${failMode}`);
    }
    yield* ask(ControlDup, { table, dup, action, force: false });
    return { tableId };
  },
});

const PROGRESS = struct({ confirmed: [1, i64], committed: [2, i64] });
const ENTRY = struct({
  id: [1, i32],
  stage: [2, i32],
  cluster: [3, text],
  createdAt: [4, i64],
  confirmed: [5, map(i32, i64)],
  failMode: [7, optional(i32)],
  table: [8, optional(text)],
  partitions: [11, map(i32, PROGRESS)],
});

/** The partitions that have found their targets, by index. */
function progressOf<T>(
  { streams }: DupStatusOfTable,
  of: (stream: StreamStatus) => T,
): Map<number, T> {
  const known = streams.filter(({ state }) => state === "following" || state === "comparing");
  return new Map(known.map((stream) => [indexOf(stream.partition), of(stream)]));
}

function entryOf(status: DupStatusOfTable): Of<typeof ENTRY> {
  const { dup, cluster, createdAt, state, failMode, remoteTable, streams, partitions } = status;
  const isWhole = streams.length >= partitions;
  const stage = state === "paused"
    ? Stage.PAUSE
    : isWhole && streams.every((one) => one.state === "following")
    ? Stage.LOG
    : isWhole && streams.every((one) => one.state !== "asking")
    ? Stage.APP
    : Stage.INIT;
  return {
    id: dup,
    stage,
    cluster,
    createdAt,
    confirmed: progressOf(status, ({ confirmed }) => confirmed),
    failMode: FAIL_MODES.indexOf(failMode),
    table: remoteTable,
    partitions: progressOf(status, ({ confirmed, committed }) => ({ confirmed, committed })),
  };
}

/** Those that ship something. */
function shipping(dups: readonly DupStatusOfTable[]): DupStatusOfTable[] {
  return dups.filter(({ thrift }) => thrift !== "in");
}

const queryDuplication = adminMessage({
  name: "RPC_CM_QUERY_DUPLICATION",
  first: ListTables,
  request: { table: [1, text] },
  response: { tableId: [3, i32], entries: [4, list(ENTRY)] },
  *talk({ table }) {
    const { tableId } = yield* tableNamed(table);
    const { dups } = yield* ask(QueryDup, { table });
    return { tableId, entries: shipping(dups).map(entryOf) };
  },
});

const listDuplications = adminMessage({
  name: "RPC_CM_LIST_DUPLICATION",
  first: ListTables,
  request: { pattern: [1, text], match: [2, i32] },
  response: {
    hint: [2, text],
    tables: [
      3,
      map(
        text,
        struct({
          tableId: [1, i32],
          entries: [2, map(i32, ENTRY)],
          name: [3, text],
          partitionCount: [4, i32],
        }),
      ),
    ],
  },
  *talk({ pattern, match }) {
    const matches = matcherOf(match);
    const { tables } = yield* ask(ListTables, { status: "available" });
    const { dups } = yield* ask(QueryDup, { table: "" });
    const found = tables.filter(({ name }) => matches(name, pattern)).map((info) => {
      const { tableId, name, partitionCount } = info;
      const own = shipping(dups).filter(({ table }) => table === name);
      const entries = new Map(own.map((one) => [one.dup, entryOf(one)]));
      return [name, { tableId, entries, name, partitionCount }] as const;
    });
    return { tables: new Map(found) };
  },
});

/** See the file comment. */
export const DUPLICATION_MESSAGES: readonly Message[] = [
  addDuplication,
  modifyDuplication,
  queryDuplication,
  listDuplications,
];

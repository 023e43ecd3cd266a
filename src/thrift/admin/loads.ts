// What tools of Apache Pegasus ask meta about bulk loads. A provider is one of our stores, and a set of ours stands where
// theirs does: ROOT/CLUSTER/TABLE, below the folder of sets. docs/develop/pegasus-clients.md, "Administration".

import { Err } from "../../base/errors.ts";
import { QueryConfig } from "../../schema/messages/meta_rpc.ts";
import { BulkLoad, type LoadStatus, QueryBulkLoad } from "../../schema/messages/part_rpc.ts";
import {
  address,
  bool,
  errorName,
  i32,
  list,
  map,
  type Of,
  optional,
  struct,
  text,
} from "../fields.ts";
import { type Message, Refused } from "../message.ts";
import { configOf, portsOf } from "../routing.ts";
import { adminMessage, ask, DONE, DONE_OR_HINT, invalid } from "./admin_message.ts";

/** With the actions that are no start. */
const NOTHING = { store: "", folder: "", replace: false, after: undefined };

/** Folder of a set, from words that may begin or end with a slash. */
function folderOf(...parts: readonly string[]): string {
  return parts.join("/").split("/").filter((part) => part !== "").join("/");
}

const startLoad = adminMessage({
  name: "RPC_CM_START_BULK_LOAD",
  first: BulkLoad,
  request: {
    table: [1, text],
    cluster: [2, text],
    store: [3, text],
    root: [4, text],
    isBehind: [5, bool],
  },
  response: DONE,
  *talk({ table, cluster, store, root, isBehind }) {
    if (isBehind) {
      const text = "ingest_behind is not supported: loaded rows replace existing rows";
      throw invalid(text);
    }
    const folder = folderOf(root, cluster, table);
    const request = { ...NOTHING, table, action: "start", store, folder } as const;
    const { status } = yield* ask(BulkLoad, request);
    return { hint: `${status.rows} rows are loaded from ${store}/${folder}` };
  },
});

/** The last one is a cancel by force: what has begun to change the table goes to its end here. */
const CONTROLS = ["pause", "restart", "cancel", "cancel"] as const;

const controlLoad = adminMessage({
  name: "RPC_CM_CONTROL_BULK_LOAD",
  first: BulkLoad,
  request: { table: [1, text], action: [2, i32] },
  response: DONE_OR_HINT,
  *talk({ table, action: number }) {
    const action = CONTROLS[number];
    if (action === undefined) throw invalid(`Action ${number}: expected 0 to 3`);
    yield* ask(BulkLoad, { ...NOTHING, table, action });
  },
});

const clearLoad = adminMessage({
  name: "RPC_CM_CLEAR_BULK_LOAD",
  first: QueryBulkLoad,
  request: { table: [1, text] },
  response: DONE,
  *talk({ table }) {
    const { status } = yield* ask(QueryBulkLoad, { table });
    if (isRunning(status)) {
      throw new Refused(
        Err.INVALID_STATE,
        `A bulk load of table "${table}" is in progress: ${status.state}`,
      );
    }
    return { hint: "Nothing to clear: the result is kept until the next bulk load" };
  },
});

/** Stages of a load there. */
const Stage = {
  NONE: 0,
  COPYING: 1,
  INGESTING: 3,
  SUCCEEDED: 4,
  FAILED: 5,
  PAUSED: 7,
  CANCELED: 8,
};
const STAGES: Readonly<Record<LoadStatus["state"], number>> = {
  none: Stage.NONE,
  copying: Stage.COPYING,
  paused: Stage.PAUSED,
  ingesting: Stage.INGESTING,
  succeeded: Stage.SUCCEEDED,
  canceled: Stage.CANCELED,
  failed: Stage.FAILED,
};

function isRunning({ state }: LoadStatus): boolean {
  return state === "copying" || state === "paused" || state === "ingesting";
}

const MEMBER = struct({
  percent: [1, i32],
  copying: [2, errorName],
  ingesting: [3, i32],
  isCleared: [4, bool],
  isPaused: [5, bool],
});
const INGESTING = 1;
const INGESTED = 2;

/** What is said of each member: how far the whole load is. */
function memberOf(status: LoadStatus, stage: number): Of<typeof MEMBER> {
  const { state, bytesAll, bytesDone } = status;
  const copied = Math.floor(100 * bytesDone / Math.max(1, bytesAll));
  return {
    percent: state === "copying" || state === "paused" ? Math.min(100, copied) : 100,
    copying: "ERR_OK",
    ingesting: stage === Stage.SUCCEEDED ? INGESTED : stage === Stage.INGESTING ? INGESTING : 0,
    isCleared: !isRunning(status),
    isPaused: state === "paused",
  };
}

const queryLoad = adminMessage({
  name: "RPC_CM_QUERY_BULK_LOAD_STATUS",
  first: QueryBulkLoad,
  request: { table: [1, text] },
  response: {
    table: [2, text],
    stage: [3, i32],
    stages: [4, list(i32)],
    maxReplicaCount: [5, i32],
    members: [6, list(map(address, MEMBER))],
    hint: [7, optional(text)],
    isRunning: [8, optional(bool)],
  },
  *talk({ table }, listener) {
    const { status } = yield* ask(QueryBulkLoad, { table });
    if (status.state === "failed") {
      const text = `The load from ${status.store}/${status.folder} has failed: ${status.detail}`;
      throw new Refused(Err.DISK_IO_ERROR, text);
    }
    const { partitions, nodes } = yield* ask(QueryConfig, { table, indices: [], known: undefined });
    const ports = portsOf(nodes);
    const stage = STAGES[status.state];
    // Which partitions have their rows is not known, only how many.
    const stages = partitions.map((_, at) =>
      stage === Stage.INGESTING && at < status.taken ? Stage.SUCCEEDED : stage
    );
    const members = partitions.map((one, at) => {
      const { primary, secondaries } = configOf(one, ports, listener.by);
      const addresses = [primary, ...secondaries].filter((packed) => packed !== 0n);
      return new Map(addresses.map((packed) => [packed, memberOf(status, stages[at]!)]));
    });
    // Tools divide by it.
    const maxReplicaCount = Math.max(1, ...members.map(({ size }) => size));
    const hint = status.detail === "" ? undefined : status.detail;
    return { table, stage, stages, maxReplicaCount, members, hint, isRunning: isRunning(status) };
  },
});

/** See the file comment. */
export const LOAD_MESSAGES: readonly Message[] = [startLoad, controlLoad, clearLoad, queryLoad];

// What tools of Apache Pegasus ask meta about tables: their life, variables, number of replicas, compaction and
// split.
// docs/develop/pegasus-clients.md, "Administration".

import { Err } from "../../base/errors.ts";
import {
  CreateTable,
  DropTable,
  ListTables,
  RecallTable,
  RemoteCommand,
  RenameTable,
  SetMaxReplicaCount,
  UpdateTableEnvs,
} from "../../schema/messages/meta_rpc.ts";
import { SplitTable } from "../../schema/messages/operator_rpc.ts";
import type { TableInfo, TableStatus } from "../../schema/types.ts";
import { adminMessage, ask, DONE, DONE_OR_HINT, invalid, type Talk } from "./admin_message.ts";
import { bool, i32, i64, list, map, type Of, optional, struct, text } from "../fields.ts";
import { type Message, Refused } from "../message.ts";

/** Life of a table there; failed ones do not exist here. */
const STATUS: Readonly<Record<TableStatus, number>> = {
  available: 1,
  creating: 2,
  dropping: 4,
  dropped: 6,
  recalling: 7,
};

export const APP_INFO = struct({
  status: [1, i32],
  type: [2, text],
  name: [3, text],
  tableId: [4, i32],
  partitionCount: [5, i32],
  envs: [6, map(text, text)],
  isStateful: [7, bool],
  maxReplicaCount: [8, i32],
  expiresAt: [9, i64],
  createdAt: [10, i64],
  droppedAt: [11, i64],
  duplicating: [12, optional(bool)],
  initialPartitionCount: [13, i32],
  isBulkLoading: [14, optional(bool)],
  atomicIdempotent: [15, optional(bool)],
});

/** The only kind of table there is. */
const TABLE_TYPE = "pegasus";

export function appInfo({ status, ...table }: TableInfo): Of<typeof APP_INFO> {
  return {
    ...table,
    status: STATUS[status],
    type: TABLE_TYPE,
    isStateful: true,
    duplicating: false,
    initialPartitionCount: -1,
    isBulkLoading: false,
    atomicIdempotent: true,
  };
}

// ---- life of a table -----------------------------------------------------------------------------------

const createTable = adminMessage({
  name: "RPC_CM_CREATE_APP",
  first: CreateTable,
  request: {
    name: [1, text],
    options: [
      2,
      struct({
        partitionCount: [1, i32],
        replicaCount: [2, i32],
        successIfExists: [3, bool],
        type: [4, text],
        isStateful: [5, bool],
        envs: [6, map(text, text)],
      }),
    ],
  },
  response: { tableId: [2, i32] },
  *talk({ name, options }) {
    const { partitionCount, replicaCount, successIfExists, type, isStateful, envs } = options;
    if (!isStateful || type !== TABLE_TYPE) {
      throw invalid(
        `Table type "${type}" is not supported: expected a stateful table of type "${TABLE_TYPE}"`,
      );
    }
    const counts = { partitionCount, maxReplicaCount: replicaCount };
    const request = { name, ...counts, envs: new Map(envs), successIfExists };
    const { tableId } = yield* ask(CreateTable, request);
    return { tableId };
  },
});

const dropTable = adminMessage({
  name: "RPC_CM_DROP_APP",
  first: DropTable,
  request: {
    name: [1, text],
    options: [2, struct({ successIfNotExists: [1, bool], reserveSeconds: [2, i64] })],
  },
  response: {},
  *talk({ name, options: { successIfNotExists, reserveSeconds } }) {
    yield* ask(DropTable, {
      name,
      successIfNotExists,
      reserveSeconds: Math.max(0, reserveSeconds),
      force: false,
    });
  },
});

const recallTable = adminMessage({
  name: "RPC_CM_RECALL_APP",
  first: RecallTable,
  request: { tableId: [1, i32], newName: [2, text] },
  response: { info: [2, APP_INFO] },
  *talk(request) {
    const { table } = yield* ask(RecallTable, request);
    return { info: appInfo(table) };
  },
});

const renameTable = adminMessage({
  name: "RPC_CM_RENAME_APP",
  first: RenameTable,
  request: { oldName: [1, text], newName: [2, text] },
  response: DONE,
  *talk(request) {
    yield* ask(RenameTable, request);
  },
});

// ---- what tables there are -----------------------------------------------------------------------------

/** Ways to compare a name with a pattern, by their numbers; 0 = not told, as 1. */
const MATCHES: readonly ((name: string, pattern: string) => boolean)[] = [
  () => true,
  () => true,
  (name, pattern) => name === pattern,
  (name, pattern) => name.includes(pattern),
  (name, pattern) => name.startsWith(pattern),
  (name, pattern) => name.endsWith(pattern),
];

/** @throws {Refused} */
export function matcherOf(match: number): (name: string, pattern: string) => boolean {
  const matches = MATCHES[match];
  if (matches !== undefined) return matches;
  // One user's expression could keep meta busy for hours.
  throw invalid(`Match type ${match}: expected all, exact, anywhere, prefix or postfix`);
}

const listTables = adminMessage({
  name: "RPC_CM_LIST_APPS",
  first: ListTables,
  request: { status: [1, i32], pattern: [2, text], match: [3, i32] },
  response: { tables: [2, list(APP_INFO)], hint: [3, optional(text)] },
  *talk({ status, pattern, match }) {
    const matches = matcherOf(match);
    const { tables } = yield* ask(ListTables, { status: undefined });
    const shown = tables.filter((table) =>
      (status === 0 || STATUS[table.status] === status) && matches(table.name, pattern)
    );
    return { tables: shown.map(appInfo) };
  },
});

/** The table of this name. @throws {Refused} If there is none */
export function* tableNamed(name: string): Talk<TableInfo> {
  const { tables } = yield* ask(ListTables, { status: "available" });
  const found = tables.find((table) => table.name === name);
  if (found !== undefined) return found;
  throw new Refused(Err.APP_NOT_EXIST, `Table "${name}" does not exist or is not available`);
}

// ---- settings of a table -------------------------------------------------------------------------------

const SET = 1;
const DELETE = 2;
const CLEAR = 3;

const updateEnvs = adminMessage({
  name: "RPC_CM_UPDATE_APP_ENV",
  first: UpdateTableEnvs,
  request: {
    table: [1, text],
    action: [2, i32],
    keys: [3, list(text)],
    values: [4, list(text)],
    prefix: [5, text],
  },
  response: DONE,
  *talk({ table, action, keys, values, prefix }) {
    const none = new Map<string, string>();
    if (action === SET) {
      if (keys.length !== values.length) {
        throw invalid(`Got ${keys.length} setting names but ${values.length} values`);
      }
      const set = new Map(keys.map((key, i) => [key, values[i]!]));
      yield* ask(UpdateTableEnvs, { table, action: "set", set, keys: [] });
    } else if (action === DELETE) {
      yield* ask(UpdateTableEnvs, { table, action: "delete", set: none, keys: [...keys] });
    } else if (action === CLEAR) {
      const prefixes = prefix === "" ? [] : [prefix];
      yield* ask(UpdateTableEnvs, { table, action: "clear", set: none, keys: prefixes });
    } else throw invalid(`Operation ${action}: expected 1 to set, 2 to delete, 3 to clear`);
  },
});

const getReplicaCount = adminMessage({
  name: "RPC_CM_GET_MAX_REPLICA_COUNT",
  first: ListTables,
  request: { table: [1, text] },
  response: { maxReplicaCount: [2, i32], hint: [3, text] },
  *talk({ table }) {
    const { maxReplicaCount } = yield* tableNamed(table);
    return { maxReplicaCount };
  },
});

const setReplicaCount = adminMessage({
  name: "RPC_CM_SET_MAX_REPLICA_COUNT",
  first: SetMaxReplicaCount,
  request: { table: [1, text], maxReplicaCount: [2, i32] },
  response: { previous: [2, i32], hint: [3, text] },
  *talk(request) {
    const { previous } = yield* ask(SetMaxReplicaCount, request);
    return { previous };
  },
});

const ATOMIC = { isAtomic: [2, bool], hint: [3, text] } as const;

const getAtomic = adminMessage({
  name: "RPC_CM_GET_ATOMIC_IDEMPOTENT",
  first: ListTables,
  request: { table: [1, text] },
  response: ATOMIC,
  *talk({ table }) {
    yield* tableNamed(table);
    return { isAtomic: true };
  },
});

const setAtomic = adminMessage({
  name: "RPC_CM_SET_ATOMIC_IDEMPOTENT",
  first: ListTables,
  request: { table: [1, text], isAtomic: [2, bool] },
  response: ATOMIC,
  *talk({ table, isAtomic }) {
    yield* tableNamed(table);
    if (!isAtomic) {
      throw invalid("Atomic writes are always idempotent: they are replicated by their results");
    }
    return { isAtomic };
  },
});

// ---- compaction ----------------------------------------------------------------------------------------

const startCompaction = adminMessage({
  name: "RPC_CM_START_MANUAL_COMPACT",
  first: ListTables,
  request: { table: [1, text], at: [2, i64] },
  response: DONE,
  *talk({ table, at }) {
    const { tableId } = yield* tableNamed(table);
    if (at > Date.now() / 1000) {
      const set = new Map([["manual_compact.once.trigger_time", String(at)]]);
      yield* ask(UpdateTableEnvs, { table, action: "set", set, keys: [] });
      return;
    }
    const command = "compact-table";
    const { output } = yield* ask(RemoteCommand, { command, args: [String(tableId)] });
    return { hint: output };
  },
});

const queryCompaction = adminMessage({
  name: "RPC_CM_QUERY_MANUAL_COMPACT_STATUS",
  first: ListTables,
  request: { table: [1, text] },
  response: { hint: [2, text], progress: [3, optional(i32)] },
  *talk({ table }) {
    const { tableId } = yield* tableNamed(table);
    const command = "compaction-progress";
    const { output } = yield* ask(RemoteCommand, { command, args: [String(tableId)] });
    return { progress: Number(output) };
  },
});

// ---- split ---------------------------------------------------------------------------------------------

const startSplit = adminMessage({
  name: "RPC_CM_START_PARTITION_SPLIT",
  first: SplitTable,
  request: { table: [1, text], partitionCount: [2, i32] },
  response: DONE,
  *talk(request) {
    const what = { ...request, parent: undefined };
    const before = yield* ask(SplitTable, { ...what, action: "query" });
    if (before.splitTo !== 0) {
      const text =
        `Table "${request.table}" is being split to ${before.splitTo} partitions already`;
      throw new Refused(Err.BUSY, text);
    }
    const { splitTo } = yield* ask(SplitTable, { ...what, action: "start" });
    return { hint: `Table "${request.table}" is being split to ${splitTo} partitions` };
  },
});

const CONTROLS = ["pause", "restart", "cancel"] as const;

const controlSplit = adminMessage({
  name: "RPC_CM_CONTROL_PARTITION_SPLIT",
  first: SplitTable,
  request: { table: [1, text], action: [2, i32], parent: [3, i32] },
  response: DONE_OR_HINT,
  *talk({ table, action: number, parent }) {
    const action = CONTROLS[number];
    if (action === undefined) throw invalid(`Action ${number}: expected 0 to 2`);
    const one = parent >= 0 ? parent : undefined;
    yield* ask(SplitTable, { table, action, partitionCount: 0, parent: one });
  },
});

const SPLITTING = 1;
const PAUSED = 3;

const querySplit = adminMessage({
  name: "RPC_CM_QUERY_PARTITION_SPLIT",
  first: SplitTable,
  request: { table: [1, text] },
  response: { partitionCount: [2, i32], states: [3, map(i32, i32)], hint: [4, optional(text)] },
  *talk({ table }) {
    const request = { table, action: "query", partitionCount: 0, parent: undefined } as const;
    const split = yield* ask(SplitTable, request);
    if (split.splitTo === 0) {
      throw new Refused(Err.INVALID_STATE, `Table "${table}" is not being split`);
    }
    // Those that are through are left out.
    const stateOf = (index: number) =>
      split.paused || split.held.includes(index) ? PAUSED : SPLITTING;
    const open = Array.from(
      { length: split.partitionCount - split.done },
      (_, i) => split.done + i,
    );
    const states = new Map(open.map((index) => [index, stateOf(index)]));
    return { partitionCount: split.splitTo, states };
  },
});

/** See the file comment. */
export const TABLE_MESSAGES: readonly Message[] = [
  ...[createTable, dropTable, recallTable, renameTable, listTables],
  ...[updateEnvs, getReplicaCount, setReplicaCount, getAtomic, setAtomic],
  ...[startCompaction, queryCompaction],
  ...[startSplit, controlSplit, querySplit],
];

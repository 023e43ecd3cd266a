// What tools of Apache Pegasus ask meta about backups: a provider is one of our stores, and a policy one of our policies.
// docs/develop/pegasus-clients.md, "Administration".

import { Err } from "../../base/errors.ts";
import {
  type BackupInfo,
  type BackupPolicy,
  BackupStatus,
  ChangeBackupPolicy,
  ListBackupPolicies,
  ListBackups,
  StartBackup,
} from "../../schema/messages/backup_admin_rpc.ts";
import { ListTables } from "../../schema/messages/meta_rpc.ts";
import type { TableInfo } from "../../schema/types.ts";
import { bool, i32, i64, list, type Of, optional, set, struct, text } from "../fields.ts";
import { type Message, Refused } from "../message.ts";
import { adminMessage, ask, DONE, invalid, type Talk } from "./admin_message.ts";

function* availableTables(): Talk<readonly TableInfo[]> {
  return (yield* ask(ListTables, { status: "available" })).tables;
}

function* tableNumbered(id: number): Talk<TableInfo> {
  const found = (yield* availableTables()).find(({ tableId }) => tableId === id);
  if (found !== undefined) return found;
  throw new Refused(Err.APP_NOT_EXIST, `Table ${id} does not exist or is not available`);
}

// ---- single backups ------------------------------------------------------------------------------------

const startBackup = adminMessage({
  name: "RPC_CM_START_BACKUP_APP",
  first: ListTables,
  request: { store: [1, text], tableId: [2, i32], path: [3, text] },
  response: { hint: [2, text], backup: [3, optional(i64)] },
  *talk({ store, tableId, path }) {
    if (path !== "") {
      throw invalid(
        `A backup path cannot be given: the servers' repository file sets the path of "${store}"`,
      );
    }
    const { name } = yield* tableNumbered(tableId);
    const { backup } = yield* ask(StartBackup, {
      tables: [name],
      store,
      consistent: true,
      allowInconsistent: false,
    });
    return { hint: `Table "${name}" is being backed up to repository "${store}"`, backup };
  },
});

const BACKUP_ITEM = struct({
  backup: [1, i64],
  table: [2, text],
  store: [3, text],
  path: [4, text],
  startedAt: [5, i64],
  endedAt: [6, i64],
  hasFailed: [7, bool],
});

/** The moment of its rows stands for its end; 0 = it runs. */
function endOf({ state, startedAt, cutAt }: BackupInfo): number {
  return state === "running" ? 0 : cutAt || startedAt;
}

const queryBackup = adminMessage({
  name: "RPC_CM_QUERY_BACKUP_STATUS",
  first: ListTables,
  request: { tableId: [1, i32], backup: [2, optional(i64)] },
  response: { hint: [2, text], items: [3, optional(list(BACKUP_ITEM))] },
  *talk({ tableId, backup }) {
    const { name: table } = yield* tableNumbered(tableId);
    const infos: BackupInfo[] = [];
    if (backup !== undefined) {
      infos.push((yield* ask(BackupStatus, { backup, table, parts: false })).info);
    } else {
      const { stores } = yield* ask(ListBackups, { store: "", table, all: false });
      for (const store of stores) {
        infos.push(...(yield* ask(ListBackups, { store, table, all: true })).backups);
      }
    }
    const items = infos.map((info) => ({
      backup: info.backup,
      table,
      store: info.store,
      path: "",
      startedAt: info.startedAt,
      endedAt: endOf(info),
      hasFailed: ["failed", "cancelled"].includes(info.state),
    }));
    return { hint: infos.map(({ detail }) => detail).find((one) => one !== "") ?? "", items };
  },
});

// ---- policies ------------------------------------------------------------------------------------------

/** Minutes after midnight; hour 24 is there for a time that does not matter. */
function startMinute(time: string): number {
  const [, hour, minute] = /^(\d{1,2}):(\d{1,2})$/.exec(time) ?? [];
  if (Number(hour) <= 24 && Number(minute) < 60) return Number(hour) % 24 * 60 + Number(minute);
  throw invalid(`The start time is "${time}", expected one such as 02:00`);
}

/** A table that was dropped is still known to a policy by its number. */
function namesOf(tables: readonly TableInfo[], ids: readonly number[]): string[] {
  return ids.map((id) => tables.find(({ tableId }) => tableId === id)?.name ?? String(id));
}

/** What a change of ours says that does not matter. */
const UNSAID = {
  store: undefined,
  tables: undefined,
  addTables: [],
  removeTables: [],
  intervalSeconds: undefined,
  startMinute: undefined,
  keepCount: undefined,
  keepDaily: undefined,
  keepMonthly: undefined,
  archiveSeconds: undefined,
  verify: undefined,
};

const addPolicy = adminMessage({
  name: "RPC_CM_ADD_BACKUP_POLICY",
  first: ListTables,
  request: {
    store: [1, text],
    name: [2, text],
    tableIds: [3, list(i32)],
    intervalSeconds: [4, i64],
    keepCount: [5, i32],
    startTime: [6, text],
  },
  response: DONE,
  *talk({ store, name, tableIds, intervalSeconds, keepCount, startTime }) {
    // No table would mean all of them.
    if (tableIds.length === 0) throw invalid("The policy names no table");
    yield* ask(ChangeBackupPolicy, {
      ...UNSAID,
      action: "add",
      name,
      store,
      intervalSeconds,
      keepCount,
      startMinute: startMinute(startTime),
      tables: namesOf(yield* availableTables(), tableIds),
    });
  },
});

const modifyPolicy = adminMessage({
  name: "RPC_CM_MODIFY_BACKUP_POLICY",
  first: ListTables,
  request: {
    name: [1, text],
    added: [2, list(i32)],
    removed: [3, list(i32)],
    intervalSeconds: [4, optional(i64)],
    keepCount: [5, optional(i32)],
    isDisabled: [6, optional(bool)],
    startTime: [7, optional(text)],
  },
  response: DONE,
  *talk({ name, added, removed, intervalSeconds, keepCount, isDisabled, startTime }) {
    const tables = yield* availableTables();
    const change = {
      intervalSeconds,
      keepCount,
      startMinute: startTime === undefined ? undefined : startMinute(startTime),
    };
    const isChanged = [...added, ...removed].length > 0 ||
      Object.values(change).some((one) => one !== undefined);
    if (isChanged === (isDisabled !== undefined)) {
      throw invalid("Either modify the policy, or enable or disable it");
    }
    yield* ask(ChangeBackupPolicy, {
      ...UNSAID,
      ...change,
      name,
      action: isDisabled === undefined ? "modify" : isDisabled ? "disable" : "enable",
      addTables: namesOf(tables, added),
      removeTables: namesOf(tables, removed),
    });
  },
});

const POLICY_ENTRY = struct({
  name: [1, text],
  store: [2, text],
  intervalSeconds: [3, text],
  tableIds: [4, set(i32)],
  keepCount: [5, i32],
  startTime: [6, text],
  isDisabled: [7, bool],
});
const BACKUP_ENTRY = struct({
  backup: [1, i64],
  startedAt: [2, i64],
  endedAt: [3, i64],
  tableIds: [4, set(i32)],
});

function policyEntry(policy: BackupPolicy, tables: readonly TableInfo[]): Of<typeof POLICY_ENTRY> {
  const { name, store, tables: names, intervalSeconds, startMinute, keepCount, enabled } = policy;
  const own = names.length === 0 ? tables : tables.filter((table) => names.includes(table.name));
  const time = [Math.floor(startMinute / 60), startMinute % 60];
  return {
    name,
    store,
    keepCount,
    isDisabled: !enabled,
    intervalSeconds: String(intervalSeconds),
    tableIds: own.map(({ tableId }) => tableId),
    startTime: time.map((part) => String(part).padStart(2, "0")).join(":"),
  };
}

const queryPolicies = adminMessage({
  name: "RPC_CM_QUERY_BACKUP_POLICY",
  first: ListTables,
  request: { names: [1, list(text)], backups: [2, i32] },
  response: {
    policies: [2, list(POLICY_ENTRY)],
    backups: [3, list(list(BACKUP_ENTRY))],
    hint: [4, optional(text)],
  },
  *talk({ names, backups }) {
    const tables = yield* availableTables();
    const asked = { names: [...names], backups: Math.max(0, backups) };
    const { policies } = yield* ask(ListBackupPolicies, asked);
    return {
      policies: policies.map(({ policy }) => policyEntry(policy, tables)),
      backups: policies.map((one) =>
        one.backups.map((info) => ({
          backup: info.backup,
          startedAt: info.startedAt,
          endedAt: endOf(info),
          tableIds: info.tables.map(({ id }) => id),
        }))
      ),
    };
  },
});

/** See the file comment. */
export const BACKUP_MESSAGES: readonly Message[] = [
  ...[startBackup, queryBackup],
  ...[addPolicy, modifyPolicy, queryPolicies],
];

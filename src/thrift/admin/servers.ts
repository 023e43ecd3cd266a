// What tools of Apache Pegasus ask one server about its disks, replicas and hot keys. A server with several shards tells
// its disks at the port of each; replicas and hot keys are those of the shard. docs/develop/pegasus-clients.md, "Administration".

import { Err } from "../../base/errors.ts";
import { formatPartition, indexOf, parsePartition, tableOf } from "../../base/ids.ts";
import { DetectHotkey, ReplicaLoad } from "../../schema/messages/load_rpc.ts";
import { RemoteCommand } from "../../schema/messages/meta_rpc.ts";
import type { DiskInfo, ReplicaReport, ReplicaStatus, TableInfo } from "../../schema/types.ts";
import {
  adminMessage,
  ask,
  DONE_OR_HINT,
  invalid,
  partitionNamed,
  rowsOf,
  type Talk,
} from "./admin_message.ts";
import { REMOTE_COMMAND } from "./remote_commands.ts";
import { APP_INFO, appInfo } from "./tables.ts";
import {
  address,
  gpid,
  i32,
  i64,
  list,
  map,
  type Of,
  optional,
  set,
  struct,
  text,
} from "../fields.ts";
import { type Message, Refused } from "../message.ts";

const MIB = 1024 * 1024;

/** Tables of the replicas here, as the server knows them; each shard tells its own. */
function* tablesHere(): Talk<TableInfo[]> {
  const rows = yield* rowsOf<TableInfo & { readonly envs: Readonly<Record<string, string>> }>(
    "tables",
  );
  const byId = new Map(rows.map((row) => [row.tableId, row]));
  return [...byId.values()].map((row) => ({ ...row, envs: new Map(Object.entries(row.envs)) }));
}

// ---- disks ---------------------------------------------------------------------------------------------

type StoredReplica = Pick<ReplicaReport, "status" | "disk"> & {
  readonly partition: string;
  /** Its status in the group during a disk move. */
  readonly role?: string;
};

const DISK = struct({
  tag: [1, text],
  path: [2, text],
  capacityMb: [3, i64],
  availableMb: [4, i64],
  primaries: [5, map(i32, set(gpid))],
  secondaries: [6, map(i32, set(gpid))],
});

const queryDisks = adminMessage({
  name: "RPC_QUERY_DISK_INFO",
  first: RemoteCommand,
  request: { node: [1, address], table: [2, text] },
  response: { capacityMb: [2, i64], availableMb: [3, i64], disks: [4, list(DISK)] },
  *talk({ table }) {
    const found = yield* rowsOf<DiskInfo>("disks");
    const stored = yield* rowsOf<StoredReplica>("disk-replicas");
    const tableId = table === "" ? undefined : yield* tableIdOf(table);
    const shown = stored.filter(({ partition }) =>
      tableId === undefined || tableOf(parsePartition(partition)!) === tableId
    );
    // Tools divide by the size of a disk.
    const disks = found.filter(({ totalBytes }) => totalBytes >= MIB).map((disk) =>
      diskRow(disk, shown)
    );
    const sum = (name: "capacityMb" | "availableMb") =>
      disks.reduce((total, disk) => total + disk[name], 0);
    return { capacityMb: sum("capacityMb"), availableMb: sum("availableMb"), disks };
  },
});

function* tableIdOf(name: string): Talk<number> {
  const found = (yield* tablesHere()).find((table) => table.name === name);
  if (found !== undefined) return found.tableId;
  throw new Refused(Err.OBJECT_NOT_FOUND, `No replica of table "${name}" is stored here`);
}

function diskRow(
  { tag, path, totalBytes, freeBytes }: DiskInfo,
  replicas: readonly StoredReplica[],
): Of<typeof DISK> {
  const own = replicas.filter(({ disk }) => disk === tag);
  return {
    tag,
    path,
    capacityMb: Math.floor(totalBytes / MIB),
    availableMb: Math.floor(freeBytes / MIB),
    primaries: byTable(own.filter(({ status, role = status }) => role === "primary")),
    secondaries: byTable(own.filter(({ status, role = status }) => role === "secondary")),
  };
}

function byTable(replicas: readonly StoredReplica[]): Map<number, Of<typeof gpid>[]> {
  const tables = new Map<number, Of<typeof gpid>[]>();
  for (const { partition: name } of replicas) {
    const partition = parsePartition(name)!;
    const tableId = tableOf(partition);
    const rows = tables.get(tableId) ?? [];
    rows.push({ tableId, index: indexOf(partition) });
    tables.set(tableId, rows);
  }
  return tables;
}

const migrateDisk = adminMessage({
  name: "RPC_REPLICA_DISK_MIGRATE",
  first: RemoteCommand,
  request: { pid: [1, gpid], from: [2, text], to: [3, text] },
  response: DONE_OR_HINT,
  *talk({ pid, from, to }) {
    const name = formatPartition(partitionNamed(pid));
    const held = (yield* rowsOf<StoredReplica>("disk-replicas"))
      .find(({ partition }) => partition === name);
    if (held?.disk !== from) {
      const place = held === undefined ? "not stored here" : `on ${held.disk}`;
      throw invalid(`${name} is ${place}, not on ${from}`);
    }
    const { output } = yield* ask(RemoteCommand, { command: "disk-migrate", args: [name, to] });
    return { hint: output };
  },
});

const addDisk = adminMessage({
  name: "RPC_ADD_NEW_DISK",
  first: RemoteCommand,
  request: { disks: [1, text] },
  response: DONE_OR_HINT,
  *talk({ disks }) {
    const { output } = yield* ask(RemoteCommand, { command: "add-disk", args: [disks] });
    return { hint: output };
  },
});

// ---- replicas ------------------------------------------------------------------------------------------

const STATUS: Readonly<Record<ReplicaStatus, number>> = {
  inactive: 1,
  error: 2,
  primary: 3,
  secondary: 4,
  learner: 5,
};

const REPLICA = struct({
  pid: [1, gpid],
  ballot: [2, i64],
  status: [3, i32],
  committed: [4, i64],
  prepared: [5, i64],
  durable: [6, i64],
  type: [7, text],
  disk: [8, text],
});

const queryReplicas = adminMessage({
  name: "RPC_QUERY_REPLICA_INFO",
  first: ReplicaLoad,
  request: { node: [1, address] },
  response: { replicas: [2, list(REPLICA)] },
  *talk() {
    const { partitions } = yield* ask(ReplicaLoad, {});
    const places = yield* rowsOf<StoredReplica>("disk-replicas");
    const disks = new Map(places.map(({ partition, disk }) => [partition, disk]));
    const replicas = partitions.map((
      { partition, status, ballot, committed, durable, ...rest },
    ) => ({
      pid: { tableId: tableOf(partition), index: indexOf(partition) },
      ballot,
      status: STATUS[status],
      committed,
      prepared: rest.lastPrepared,
      durable,
      type: "pegasus",
      disk: disks.get(formatPartition(partition)) ?? "",
    }));
    return { replicas };
  },
});

const queryTables = adminMessage({
  name: "RPC_QUERY_APP_INFO",
  first: RemoteCommand,
  request: { meta: [1, address] },
  response: { tables: [2, list(APP_INFO)] },
  *talk() {
    return { tables: (yield* tablesHere()).map(appInfo) };
  },
});

// ---- hot keys ------------------------------------------------------------------------------------------

const KINDS = ["read", "write"] as const;
const ACTIONS = ["start", "stop", "query"] as const;

const detectHotkey = adminMessage({
  name: "RPC_DETECT_HOTKEY",
  first: DetectHotkey,
  request: { kind: [1, i32], action: [2, i32], pid: [3, gpid] },
  response: { hint: [2, optional(text)], key: [3, optional(text)] },
  *talk(request) {
    const [kind, action] = [KINDS[request.kind], ACTIONS[request.action]];
    if (kind === undefined || action === undefined) {
      const text =
        `Type ${request.kind}, action ${request.action}: expected types 0 and 1, actions 0 to 2`;
      throw invalid(text);
    }
    const partition = partitionNamed(request.pid);
    const { state, hashKey } = yield* ask(DetectHotkey, { partition, kind, action });
    if (action !== "query") {
      return { hint: `Hot key detection for ${kind}s is in state ${state}` };
    }
    // Tools take an answer without an error for a key.
    if (hashKey === undefined) {
      throw new Refused(Err.BUSY, `No hot key was found; detection is in state ${state}`);
    }
    return { key: escaped(hashKey) };
  },
});

/** As the original shows keys: everything but plain characters as \xNN. */
function escaped(bytes: Uint8Array): string {
  const shown = (byte: number) =>
    byte >= 0x20 && byte < 0x7f && byte !== 0x22 && byte !== 0x5c
      ? String.fromCharCode(byte)
      : `\\x${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  return Array.from(bytes, shown).join("");
}

/** What single servers are asked, beside data. */
export const SERVER_MESSAGES: readonly Message[] = [
  ...[REMOTE_COMMAND, queryDisks, migrateDisk, addDisk],
  ...[queryReplicas, queryTables, detectHotkey],
];

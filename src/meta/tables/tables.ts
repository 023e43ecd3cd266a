// The life of a table: created and changed; see also drops.ts and table_changes.ts. Invariants: a request is answered after
// what it did is stored; a step that a crash interrupts is continued by the next leader; a table's
// number is never used again. Creating and dropping are states in the store, so that every step is
// visible there. Rules: docs/internals/meta.md, "Tables".

import { Err } from "../../base/errors.ts";
import { partitionId } from "../../base/ids.ts";
import { ROLE_ENV, tableDups } from "../../schema/dup_records.ts";
import { PIPELINES_DEFAULT_ENV } from "../../schema/redis_policy.ts";
import { fixedProblem, isSlotted, SLOTS_ENV } from "../../schema/table_envs.ts";
import type { PartitionConfig, TableInfo } from "../../schema/types.ts";
import type { TableState } from "../state/cluster_state.ts";
import { emptyConfig, minMembers } from "../../schema/partition_config.ts";
import type { MetaBody, OwnOrder, StoreChange, Token } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import {
  type Denied,
  fail,
  failDenied,
  levelNow,
  levelText,
  type MetaState,
  note,
  type Reign,
  reply,
  write,
} from "../state/meta_state.ts";
import { capacityProblem } from "./capacity.ts";
import { namesAfter, namesChange } from "./name_history.ts";
import { whyNameWaits } from "./names.ts";
import { checkEnv, nameProblem } from "../state/table_rules.ts";
import { foreignText } from "../recovery/recovery.ts";
import { partitionPath, partitionValue, tablePath } from "../state/stored.ts";
import { tableValue } from "../../schema/table_record.ts";
import { COLOCATE_ENV, colocationOf } from "../../schema/redis_colocation.ts";
import { ENCODINGS_ENV } from "../../schema/redis_formats.ts";

/** Members a partition may have. */
const REPLICA_COUNT_MAX = 5;

/** Why a replica count cannot be had now; `undefined` if it can. */
export function replicaCountProblem(
  reign: Reign,
  count: number,
  own?: OwnOrder,
): string | undefined {
  if (count < 1 || count > REPLICA_COUNT_MAX) {
    return `Replica count ${count}: expected 1 to ${REPLICA_COUNT_MAX}`;
  }
  const { aliveCount } = reign.detector;
  // A restore cannot wait for a server that is down. The missing replicas are added when it returns.
  if ((own === undefined ? count : minMembers(count)) <= aliveCount) return undefined;
  const alive = aliveCount === 1 ? "1 server is" : `${aliveCount} servers are`;
  const what = `Replica count ${count}: only ${alive} alive`;
  return reign.foreign.size > 0
    ? `${what}; ${foreignText(reign)}`
    : `${what}; start more, or use a replica count of ${Math.max(1, aliveCount)}`;
}

/** What is wrong with the variables of a new table; `undefined` = nothing. */
function envsProblem(envs: ReadonlyMap<string, string>): string | undefined {
  for (const [key, value] of envs) {
    // The copy of another cluster's table is born as one.
    const isInherited = key === ROLE_ENV || (key === PIPELINES_DEFAULT_ENV && value === "ordered");
    if (isInherited && tableDups(envs).role !== undefined) continue;
    const problem = checkEnv(key, value);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** Why keys cannot be placed by slots in so many partitions; `undefined` if they can, or are not. */
function slotsProblem(count: number, envs: ReadonlyMap<string, string>): string | undefined {
  if (!isSlotted(envs) || Number.isInteger(Math.log2(count))) return undefined;
  return `Partition count ${count}: with ${SLOTS_ENV} expected a power of two, so that each partition ` +
    "is one range of slots";
}

/** Why a table cannot place keys by prefix; `undefined` if it can, or does not. */
function colocationProblem(envs: ReadonlyMap<string, string>): string | undefined {
  if (colocationOf(envs) === undefined || !isSlotted(envs)) return undefined;
  return `${COLOCATE_ENV} cannot be combined with ${SLOTS_ENV}, because cluster clients place keys by their hash tags`;
}

/** The copy of another cluster's table keeps the defaults of its source. */
function withDefaults(envs: ReadonlyMap<string, string>): Map<string, string> {
  const all = new Map(envs);
  if (envs.has(ROLE_ENV)) return all;
  // This setting exists for programs that read Redis strings as rows, which they cannot do with chunks.
  const hasRowReaders = envs.get("redis.plain_expiry") === "true";
  if (envs.get("redis.types") === "all" && !hasRowReaders && !envs.has(ENCODINGS_ENV)) {
    all.set(ENCODINGS_ENV, "compact");
  }
  return all.set(PIPELINES_DEFAULT_ENV, "ordered");
}

/** Makes a table. */
export function onCreateTable(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"createTable">,
  token: Token,
  own?: OwnOrder,
): void {
  const { name, partitionCount, maxReplicaCount, envs } = request;
  const refuse = (error: number, detail: string) => fail(s, token, error, detail);
  const badName = nameProblem(name);
  if (badName !== undefined) return refuse(Err.INVALID_ARGUMENT, badName);
  const existing = reign.cluster.byName(name);
  if (existing !== undefined) return onExisting(s, existing, request, token);
  if (reign.names.has(name)) return refuse(Err.BUSY, `The name "${name}" is about to be taken`);
  const wait = whyNameWaits(s, reign, name);
  if (wait !== undefined) return refuse(Err.BUSY, wait);
  if (!allows(levelNow(s, reign), "steady")) {
    return refuse(Err.STATE_FREEZED, levelText(s, reign));
  }
  const strange = envsProblem(envs);
  if (strange !== undefined) return refuse(Err.INVALID_ARGUMENT, strange);
  const { partitionCountMax, storeBatch } = s.settings;
  if (partitionCount < 1 || partitionCount > partitionCountMax) {
    const text = `Partition count ${partitionCount}: expected 1 to ${partitionCountMax}`;
    return refuse(Err.INVALID_ARGUMENT, text);
  }
  const unfit = slotsProblem(partitionCount, envs) ?? colocationProblem(envs) ??
    replicaCountProblem(reign, maxReplicaCount, own) ??
    capacityProblem(reign, partitionCount * maxReplicaCount);
  if (unfit !== undefined) return refuse(Err.INVALID_ARGUMENT, unfit);
  const info: TableInfo = {
    tableId: reign.cluster.takeTableId(),
    name,
    status: "creating",
    partitionCount,
    maxReplicaCount,
    envs: withDefaults(envs),
    createdAt: Math.floor(s.now.wall / 1000),
    droppedAt: 0,
    expiresAt: 0,
    revision: 0,
    splitTo: 0,
    splitPaused: false,
    splitHeld: [],
  };
  reign.waiting.add(token);
  // The name is taken from now on, or a second request would make a second table of it.
  const table = reign.cluster.putTable(info, -1);
  table.busy = true;
  const first: StoreChange = {
    op: "create",
    path: tablePath(info.tableId),
    value: tableValue(info),
  };
  const rest = newPartitions(table, storeBatch);
  write(s, reign, [first, ...rest.changes], ([version]) => {
    table.version = version!;
    rest.apply(reign.cluster);
    continueCreate(s, reign, table, () => {
      if (reign.waiting.has(token)) reply<"createTable">(s, token, { tableId: info.tableId });
    }, (reason) => {
      const text = `Table "${name}" will be complete as soon as the metadata store accepts it: ` +
        `${reason}`;
      if (reign.waiting.has(token)) fail(s, token, Err.STORE_FAILED, text);
    });
  }, (reason) => {
    reign.cluster.forgetTable(table);
    failDenied(s, token, reason);
  });
}

/** Whether splits may have made a table of so many partitions what it is: programs go on asking for what they once made. */
function hasGrownFrom({ info, partitions }: TableState, count: number): boolean {
  const wasSplit = (partitions[0]?.config.count ?? 0) !== 0;
  return wasSplit && count > 0 && count < info.partitionCount &&
    Number.isInteger(Math.log2(info.partitionCount / count));
}

function onExisting(
  s: MetaState,
  table: TableState,
  request: MetaBody<"createTable">,
  token: Token,
): void {
  const { name, successIfExists, partitionCount, maxReplicaCount } = request;
  const { info } = table;
  if (info.status === "dropping") {
    return fail(s, token, Err.BUSY_DROPPING, `Table "${name}" is being dropped`);
  }
  if (info.status !== "available") {
    return fail(s, token, Err.BUSY_CREATING, `Table "${name}" is being created`);
  }
  if (!successIfExists) return fail(s, token, Err.APP_EXIST, `Table "${name}" already exists`);
  const hasCount = info.partitionCount === partitionCount || hasGrownFrom(table, partitionCount);
  if (!hasCount || info.maxReplicaCount !== maxReplicaCount) {
    const has = `${info.partitionCount} partitions and replica count ${info.maxReplicaCount}`;
    return fail(s, token, Err.INVALID_ARGUMENT, `Table "${name}" already exists with ${has}`);
  }
  for (const [key, value] of request.envs) {
    const own = info.envs.get(key);
    if (own === value) continue;
    const has = own === undefined
      ? `without ${key}`
      : `with ${key}=${/\s/.test(own) ? JSON.stringify(own) : own}`;
    const hint = fixedProblem(info.envs, key, value) ?? `set_app_envs can set ${key}=${value}`;
    const text = `Table "${name}" already exists ${has}; ${hint}`;
    return fail(s, token, Err.INVALID_ARGUMENT, text);
  }
  reply<"createTable">(s, token, { tableId: info.tableId });
}

/** The next partitions of a table that is being created, at most `count`. */
function newPartitions(
  table: TableState,
  count: number,
): { changes: StoreChange[]; apply: (cluster: Reign["cluster"]) => void } {
  const { tableId, partitionCount, maxReplicaCount } = table.info;
  const first = table.partitions.length;
  const end = Math.min(partitionCount, first + count);
  const configs: PartitionConfig[] = [];
  for (let index = first; index < end; index++) {
    configs.push(emptyConfig(partitionId(tableId, index), maxReplicaCount));
  }
  return {
    changes: configs.map((config) => ({
      op: "create",
      path: partitionPath(config.partition),
      value: partitionValue(config),
    })),
    apply: (cluster) => {
      for (const config of configs) cluster.addPartition(table, config, 0);
    },
  };
}

/**
 * Writes the partitions that are missing, then declares the table available. Also after a restart.
 *
 * @param waits The store does not take them now; they are tried again.
 */
export function continueCreate(
  s: MetaState,
  reign: Reign,
  table: TableState,
  done: () => void,
  waits: (reason: string) => void = () => {},
): void {
  table.busy = true;
  const denied = (reason: string): true => {
    waits(reason);
    return true;
  };
  if (table.partitions.length === table.info.partitionCount) {
    return writeTable(s, reign, table, { ...table.info, status: "available" }, () => {
      reign.nextCureAt = s.now.mono;
      done();
    }, denied);
  }
  const batch = newPartitions(table, s.settings.storeBatch);
  write(s, reign, batch.changes, () => {
    batch.apply(reign.cluster);
    continueCreate(s, reign, table, done, waits);
  }, denied);
}

/**
 * Stores a table's new form, then makes it current. Members hear of it at their next sync, which is
 * soon.
 *
 * @param denied As of {@link write}.
 * @param others Changes that are stored in the same group.
 */
export function writeTable(
  s: MetaState,
  reign: Reign,
  table: TableState,
  change: TableInfo,
  done: () => void,
  denied?: Denied,
  others: readonly StoreChange[] = [],
): void {
  table.busy = true;
  const next = { ...change, revision: table.info.revision + 1 };
  const path = tablePath(next.tableId);
  const value = tableValue(next);
  const names = namesAfter(reign.cluster, table, next, s.now.wall);
  const named = names === undefined ? [] : [namesChange(table, names)];
  write(
    s,
    reign,
    [{ op: "set", path, value, version: table.version }, ...named, ...others],
    ([version, namesVersion]) => {
      reign.cluster.putTable(next, version!);
      if (names !== undefined) Object.assign(table, { names, namesVersion });
      table.busy = false;
      const { tableId, name, status } = next;
      note(s, "table", { tableId, name, status });
      for (const node of reign.detector.nodes) {
        if (reign.cluster.load(node.node, tableId).replicas > 0) node.syncHint++;
      }
      done();
    },
    denied && ((reason) => {
      const isAgain = denied(reason);
      table.busy = isAgain === true;
      return isAgain;
    }),
  );
}

/** Why nothing may be done with a table now; `undefined` if it may. */
export function busyReason(table: TableState): { error: number; detail: string } | undefined {
  const { name, status } = table.info;
  switch (status) {
    case "dropping":
      return { error: Err.BUSY_DROPPING, detail: `Table "${name}" is being dropped` };
    case "creating":
    case "recalling":
      return { error: Err.BUSY_CREATING, detail: `Table "${name}" is being created` };
    case "dropped":
      return { error: Err.APP_NOT_EXIST, detail: `Table "${name}" is dropped` };
    case "available":
      if (!table.busy) return undefined;
      return { error: Err.BUSY, detail: `Another change to table "${name}" is being stored` };
  }
}

// What an operator asks of the split of a table: begin, tell, pause, go on, take back. The work is done one partition
// after the other by partitions/cure.ts. Rules: docs/internals/meta.md, "Splitting a table".

import { counted, formatMib } from "../../base/format.ts";
import { Err } from "../../base/errors.ts";
import { formatPartition, NO_NODE, type NodeId, partitionId } from "../../base/ids.ts";
import { SPLIT_PROCEEDS } from "../../base/frozen_texts.ts";
import type { PartitionState, TableState } from "../state/cluster_state.ts";
import { membersOf } from "../state/config_change.ts";
import type { MetaAnswer, MetaBody, Token } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import {
  fail,
  levelNow,
  levelText,
  type MetaState,
  type Reign,
  reply,
} from "../state/meta_state.ts";
import { isHandedOver, isHeld, registeredChildren } from "../partitions/split.ts";
import type { TableInfo } from "../../schema/types.ts";
import { capacityProblem } from "./capacity.ts";
import { changeable, changeTable } from "./table_changes.ts";

type SplitAnswer = MetaAnswer<"splitTable">;

/** See the file comment. */
export function onSplitTable(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"splitTable">,
  token: Token,
): void {
  const { action, table: name } = request;
  // A question need not wait for a change that is being stored.
  const known = action === "query" ? reign.cluster.byName(name) : undefined;
  const table = known ?? changeable(s, reign, name, token);
  if (table === undefined) return;
  const answer = () => reply<"splitTable">(s, token, progressOf(s, reign, table));
  if (action === "query") return answer();
  const { loading } = reign;
  if (action === "start" && loading === undefined) {
    const detail = "The meta leader is still loading the state of bulk loads";
    return fail(s, token, Err.SERVICE_NOT_ACTIVE, detail);
  }
  const change = changeOf(s, table, request, loading?.has(table.info.tableId) === true);
  if ("error" in change) return fail(s, token, change.error, change.detail);
  if (action === "start" && !allows(levelNow(s, reign), "steady")) {
    return fail(s, token, Err.STATE_FREEZED, levelText(s, reign));
  }
  const added = table.info.partitionCount * table.info.maxReplicaCount;
  const lack = action === "start"
    ? lackOfRoom(reign, table) ?? capacityProblem(reign, added)
    : undefined;
  if (lack !== undefined) return fail(s, token, Err.INVALID_STATE, lack);
  changeTable(s, reign, table, { ...table.info, ...change }, token, () => {
    table.splitMovedAt = s.now.mono;
    if (reign.waiting.has(token)) answer();
  });
}

type Change =
  | Partial<Pick<TableInfo, "splitTo" | "splitPaused" | "splitHeld">>
  | { readonly error: number; readonly detail: string };

/** What the request changes of the table, or why it cannot. */
function changeOf(
  s: MetaState,
  table: TableState,
  request: MetaBody<"splitTable">,
  isLoading: boolean,
): Change {
  const { name, partitionCount, splitTo } = table.info;
  const { action, parent } = request;
  if (parent !== undefined && action !== "pause" && action !== "restart") {
    return invalid("A single partition can only be paused or resumed");
  }
  if (action === "start") {
    if (splitTo !== 0) {
      const next = table.info.splitPaused
        ? `, and paused: partition_split restart ${name}`
        : `: partition_split query ${name}`;
      const detail = `Table "${name}" is already being split to ${splitTo} partitions${next}`;
      return { error: Err.INVALID_STATE, detail };
    }
    const wanted = request.partitionCount === 0 ? 2 * partitionCount : request.partitionCount;
    if (wanted !== 2 * partitionCount) {
      const text = `A split doubles the partition count: from ${partitionCount} to ` +
        `${2 * partitionCount}, not to ${wanted}`;
      return invalid(text);
    }
    if (wanted > s.settings.partitionCountMax) {
      return invalid(`${wanted} partitions: at most ${s.settings.partitionCountMax} are allowed`);
    }
    if (isLoading) {
      const detail =
        `Table "${name}" is being bulk-loaded with a dataset for its current ${partitionCount} ` +
        "partitions";
      return { error: Err.INVALID_STATE, detail };
    }
    return { splitTo: wanted, splitPaused: false, splitHeld: [] };
  }
  if (splitTo === 0) {
    return { error: Err.INVALID_STATE, detail: `Table "${name}" is not being split` };
  }
  if (action === "pause" || action === "restart") {
    return parent === undefined ? pauseAll(table, action) : pauseOne(table, action, parent);
  }
  if (request.partitionCount !== 0 && request.partitionCount !== partitionCount) {
    return invalid(`Table "${name}" had ${partitionCount} partitions before its split`);
  }
  const children = registeredChildren(table);
  if (children === 0) return { splitTo: 0, splitPaused: false, splitHeld: [] };
  const text =
    `${children} of ${partitionCount} partitions of table "${name}" are split, which cannot be ` +
    "undone; pause the split or let it finish";
  return { error: Err.INVALID_STATE, detail: text };
}

function invalid(detail: string): Change {
  return { error: Err.INVALID_ARGUMENT, detail };
}

function pauseAll({ info }: TableState, action: "pause" | "restart"): Change {
  const { name, splitPaused, splitHeld } = info;
  const isPause = action === "pause";
  if (isPause && !splitPaused) return { splitPaused: true };
  if (!isPause && (splitPaused || splitHeld.length > 0)) {
    return { splitPaused: false, splitHeld: [] };
  }
  const now = isPause ? "already paused" : "not paused";
  return { error: Err.INVALID_STATE, detail: `The split of table "${name}" is ${now}` };
}

/** Partitions are split in their order: those behind one that is paused wait as well. */
function pauseOne(table: TableState, action: "pause" | "restart", index: number): Change {
  const { tableId, partitionCount, splitPaused, splitHeld } = table.info;
  const name = formatPartition(partitionId(tableId, index));
  if (index >= partitionCount) {
    return invalid(`Before its split, the table has partitions 0 to ${partitionCount - 1}`);
  }
  const refuse = (now: string) => ({
    error: Err.INVALID_STATE,
    detail: `Partition ${name} ${now}`,
  });
  if (index < registeredChildren(table)) return refuse("is already split");
  const isPaused = splitHeld.includes(index);
  if (action === "pause") {
    return isPaused
      ? refuse("is already paused")
      : { splitHeld: [...splitHeld, index].sort((a, b) => a - b) };
  }
  if (isPaused) return { splitHeld: splitHeld.filter((held) => held !== index) };
  return refuse(
    splitPaused ? "is paused with all the others: restart the whole split" : "is not paused",
  );
}

/** Until the rows of the other half are removed, the table may take twice its space. */
function lackOfRoom(reign: Reign, table: TableState): string | undefined {
  const { info } = table;
  const held = bytesByDisk(table);
  for (const { node, stats } of reign.detector.nodes) {
    for (const { tag, totalBytes, freeBytes } of stats?.disks ?? []) {
      const bytes = held.get(node)?.get(tag) ?? 0;
      if (totalBytes === 0 || bytes <= freeBytes) continue;
      const [needs, has] = [bytes, freeBytes].map(formatMib);
      return `Table "${info.name}" may need ${needs} more in "${tag}" of ${node} while it is ` +
        `split, but only ${has} is free`;
    }
  }
  return undefined;
}

/** What servers hold of a table on each of their disks. */
function bytesByDisk({ partitions }: TableState): Map<NodeId, Map<string, number>> {
  const held = new Map<NodeId, Map<string, number>>();
  for (const { reports } of partitions) {
    for (const [node, { disk, bytes }] of reports) {
      let disks = held.get(node);
      if (disks === undefined) held.set(node, disks = new Map());
      disks.set(disk, (disks.get(disk) ?? 0) + bytes);
    }
  }
  return held;
}

/** How far a split is, and what the next partition waits for. */
function progressOf(s: MetaState, reign: Reign, table: TableState): SplitAnswer {
  const { partitionCount, splitTo, splitPaused, splitHeld: held } = table.info;
  const done = registeredChildren(table);
  // One that has not reported since its partition became two has them too.
  const uncleaned =
    table.partitions.flatMap(({ config, reports }) =>
      reports.values().filter(({ foreignRows, count }) => foreignRows || count < config.count)
    ).length;
  const base = { partitionCount, splitTo, paused: splitPaused, done, uncleaned, held };
  const next = splitTo === 0 ? undefined : table.partitions[done];
  if (next === undefined) return { ...base, next: "", waitsFor: "", waitsMs: 0 };
  const since = Math.max(table.splitMovedAt, reign.since);
  return {
    ...base,
    next: formatPartition(next.partition),
    waitsFor: isHeld(table, next)
      ? "an operator: it is paused"
      : isHandedOver(table)
      ? "another cluster to accept the writes: switch_dup is in progress"
      : waitsFor(s, reign, next),
    waitsMs: Math.max(0, Math.round(s.now.mono - since)),
  };
}

function waitsFor(
  s: MetaState,
  reign: Reign,
  { config, inFlight, reports }: PartitionState,
): string {
  if (!allows(levelNow(s, reign), "steady")) return `an operator: ${levelText(s, reign)}`;
  const { primary } = config;
  if (primary === NO_NODE) return "a primary";
  const members = membersOf(config);
  const dead = members.find((node) => !reign.detector.isAlive(node));
  if (dead !== undefined) return `member ${dead}, which is dead`;
  const missing = config.maxReplicaCount - members.length;
  if (missing > 0) return counted(missing, "more member");
  const leaving = members.find((node) => reign.detector.get(node)?.stats?.draining === true);
  if (leaving !== undefined) return `member ${leaving}, which is shutting down`;
  if (inFlight !== undefined) return SPLIT_PROCEEDS.storing;
  const problem = reports.get(primary)?.splitProblem ?? "";
  return problem === ""
    ? SPLIT_PROCEEDS.cutting(primary)
    : `its primary ${primary} to try again: ${problem}`;
}

// One restore: the table is made under a name that is not in use, replica servers fill it with files or rows, then it gets its
// name. Pure: `advance` says what to do now, the driver (roles/meta/backup/restore_task.ts) does it and tells how it
// ended. Invariants: nothing is done that is not stored as the present phase, so that the next leader goes on; the table
// gets its name only after every part is through and no server can still be writing; a restore that fails leaves no table.
// docs/internals/backup-format.md, "Restoring".

import type { NodeId } from "../base/ids.ts";
import { Err } from "../base/errors.ts";
import type { BackupTable } from "../schema/backup_records.ts";
import type { RestorePartition } from "../schema/messages/backup_rpc.ts";
import type { RestoreInfo } from "../schema/messages/restore_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { parseTableEnvs } from "../schema/table_envs.ts";
import { EXPIRE_TS_MAX, nextSecondSince2016 } from "../schema/value_format.ts";
import { fromHex } from "../base/bytes.ts";
import { RESTORE_BLOCKED } from "../base/frozen_texts.ts";
import { NAME_LEASE_MS } from "../schema/messages/meta_rpc.ts";
import type { PartitionConfig } from "../schema/types.ts";
import { RepositoryAccess } from "./restore_access.ts";
import { type InstallOrder, PartInstall } from "./restore_install.ts";
import type { GroupStage } from "./restore_group.ts";
import {
  alternatives,
  mayHold,
  partOf,
  type RestoreRecord,
  type RestoreSource,
  tablesOf,
} from "./restore_plan.ts";
import { redisLayoutOf, type TableLayout } from "../schema/redis_layout.ts";

/** A partition of the backup on its way. */
export interface RestorePart {
  /** As in "3.0". */
  readonly name: string;
  readonly index: number;
  /** Present while its files are being installed, during which its state stays `waiting`. */
  install: PartInstall | undefined;
  readonly object: string;
  readonly sha256: string;
  /** Where the rows shall stand; 0 = where the part ends. */
  readonly decree: number;
  /** Of that mutation, microseconds; 0 = not known. */
  readonly decreeUs: number;
  /** See `restore_partition`. */
  readonly ends: RequestOf<typeof RestorePartition>["ends"];
  /** Bytes, as far as the manifest tells. */
  readonly data: number;
  state: "waiting" | "working" | "done" | "skipped";
  node: NodeId;
  isAsking: boolean;
  askAt: number;
  /** It is not assigned before this time, monotonic ms. */
  retryAt: number;
  /** Since when the server has not answered, monotonic ms; Infinity = it has. */
  silentSince: number;
  /** Servers that failed, and how often. */
  readonly failed: Set<NodeId>;
  failures: number;
  rows: number;
  bytesAll: number;
  bytesDone: number;
}

/** A restore while it is made. */
export interface RestoreRun {
  record: RestoreRecord;
  /** What is stored of it; `undefined` = nothing. */
  saved: RestoreRecord | undefined;
  version: number;
  readonly tables: readonly BackupTable[];
  readonly parts: readonly RestorePart[];
  readonly access: RepositoryAccess;
  /** A step other than a question to a server is under way. */
  isBusy: boolean;
  /** Not before, monotonic ms. */
  retryAt: number;
  /** Until then a server that was given up may still write. */
  quietAt: number;
  /** In a group: when no client resolves any of the names to an old table any more, monotonic ms. */
  publishAt?: number;
  /** What it waits for, if that is not what it should; "" = nothing. */
  trouble: string;
}

/** What of the cluster counts. */
export interface RestoreView {
  /** Monotonic ms. */
  readonly mono: number;
  /** Unix ms. */
  readonly wall: number;
  /** Servers that are alive and may be given work. */
  readonly nodes: readonly NodeId[];
  /** Number of the table that has a name; `undefined` = none has it. */
  readonly tableId: (name: string) => number | undefined;
  /** The partitions of a table, by index. */
  readonly partitions: (name: string) => readonly PartitionConfig[];
  /** Why a table cannot give its name away; `undefined` = it can. */
  readonly whyKept: (name: string) => string | undefined;
  /** Users who get into the finished table, as text; "" = the cluster has no users. */
  readonly accessTo: (run: RestoreRun) => string;
}

/** What is to be done now. */
export type RestoreAction =
  | { readonly kind: "save"; readonly record: RestoreRecord }
  | { readonly kind: "create" | "drop" }
  /** The table that gets the name gets its variables with it. */
  | { readonly kind: "rename"; readonly from: string; readonly to: string }
  | { readonly kind: "install"; readonly part: RestorePart; readonly order: InstallOrder }
  /** Moves a primary to a server that can reach the repository. */
  | {
    readonly kind: "move";
    readonly part: RestorePart;
    readonly config: PartitionConfig;
    readonly to: NodeId;
  }
  /** Logs why a part's rows are written instead. */
  | { readonly kind: "warn"; readonly part: RestorePart; readonly reason: string }
  /** `cancel`: the server shall stop; whether it hears it does not matter. */
  | {
    readonly kind: "ask";
    readonly part: RestorePart;
    readonly node: NodeId;
    readonly step: "start" | "cancel";
  };

/** Parts that a server works on at a time. */
const PARTS_PER_NODE = 2;
const ASK_MS = 500;
const RETRY_MS = 1000;
/** A server that has not answered for so long is replaced. */
const SILENT_MS = 15_000;
/** A server stops by itself when it is not asked for 30 s (part_restores.ts); this is more. */
export const QUIET_MS = 45_000;
/** So often a part may fail, on different servers if there are some, before it counts as damaged. */
const TRIES = 2;
/** A restore fails if no server can read the repository for so long. */
const OUTAGE_MS = 600_000;

/**
 * @param source `undefined` = it cannot be read: such a restore can only be cancelled.
 * @param isOld It was begun by an earlier leader, whose servers may still be at work.
 */
export function newRun(
  record: RestoreRecord,
  source: RestoreSource | undefined,
  mono: number,
  isOld: boolean,
): RestoreRun {
  const tables = source === undefined ? [] : tablesOf(source, record.tables);
  const hashKeys = record.hashKeys.map((hex) => fromHex(hex)!);
  const access = new RepositoryAccess();
  const done = new Set(record.done);
  const skipped = new Set(record.skipped);
  const exactEnds = (record.transactions?.ends ?? []).map((end) => ({ ...end, decree: 0 }));
  // A restore point has the partition count of its own time, and the parts have that of the backup.
  const bases = tables.map((table) => source!.manifest.tables.find(({ id }) => id === table.id)!);
  const parts = bases.flatMap((table) =>
    table.parts.filter(({ index }) => mayHold(table, index, hashKeys)).map((ref): RestorePart => {
      const name = `${table.id}.${ref.index}`;
      const { object, sha256, data = 0 } = ref;
      const state = done.has(name) ? "done" : skipped.has(name) ? "skipped" : "waiting";
      const ask = { isAsking: false, askAt: 0, retryAt: 0, silentSince: Infinity, node: "" };
      const progress = { rows: 0, bytesAll: 2 * data, bytesDone: state === "done" ? 2 * data : 0 };
      const cuts = source?.point?.tables.find(({ id }) => id === table.id)?.cuts;
      const cut = cuts?.find(({ index }) => index === ref.index);
      const children = (cuts ?? [])
        .filter((one) => one !== cut && partOf(table, one.index) === ref)
        .map(({ index, decree, timestampUs }) => ({ index, decree, untilUs: timestampUs }));
      return {
        name,
        index: ref.index,
        install: state === "waiting" && installsFiles(record, table)
          ? new PartInstall(access)
          : undefined,
        ends: cuts === undefined ? exactEnds : children,
        object,
        sha256,
        decree: cut?.decree ?? 0,
        decreeUs: cut?.timestampUs ?? 0,
        data,
        state,
        failed: new Set(),
        failures: 0,
        ...ask,
        ...progress,
      };
    })
  );
  return {
    record,
    saved: isOld ? record : undefined,
    version: -1,
    tables,
    parts,
    access,
    isBusy: false,
    retryAt: 0,
    quietAt: isOld ? mono + QUIET_MS : 0,
    trouble: "",
  };
}

/** Whether each part becomes exactly one whole partition. */
function installsFiles(
  { work, hashKeys, partitionCount }: RestoreRecord,
  table: BackupTable,
): boolean {
  return work === "restore" && hashKeys.length === 0 && table.partitionCount === partitionCount &&
    table.parts.length === partitionCount;
}

/** What to do now. @param stage Of its group, if it has one */
export function advance(run: RestoreRun, view: RestoreView, stage?: GroupStage): RestoreAction[] {
  if (run.record.phase === "over" && run.saved === run.record) return [];
  if (stage?.kind === "aborted" && run.record.state === "working") {
    fail(run, stage.reason, "cancelled");
  }
  const actions: RestoreAction[] = [];
  const outageMs = view.mono - (run.access.outageSince(view.nodes) ?? view.mono);
  if (run.record.phase === "writing" && outageMs > OUTAGE_MS) fail(run, run.access.text);
  const shortfall = run.record.phase === "writing" ? shortfallOf(run.record) : undefined;
  if (shortfall !== undefined) fail(run, shortfall);
  if (run.record.phase === "writing") {
    install(run, view, actions);
    assign(run, view, actions);
  }
  if (run.record.phase === "removing") dismiss(run, actions);
  if (run.isBusy || view.mono < run.retryAt) return actions;
  const next = run.saved === run.record && !awaitsGroup(run, view, stage)
    ? step(run, view)
    : undefined;
  if (run.saved !== run.record) actions.push({ kind: "save", record: run.record });
  else if (next !== undefined) actions.push(next);
  run.isBusy = actions.some((action) => !("part" in action));
  return actions;
}

function awaitsGroup(run: RestoreRun, view: RestoreView, stage: GroupStage | undefined): boolean {
  const { phase, restore, target } = run.record;
  if (stage?.kind === "writing") {
    return phase === "naming" || (phase === "creating" && restore !== stage.turn);
  }
  if (stage === undefined || phase !== "naming") return false;
  if (stage.kind === "vacating") return view.tableId(target) === undefined;
  return view.mono < (run.publishAt ??= view.mono + NAME_LEASE_MS);
}

/** The next step of a phase that is stored. */
function step(run: RestoreRun, view: RestoreView): RestoreAction | undefined {
  const { record } = run;
  const { hidden, target, replace, former } = record;
  switch (record.phase) {
    case "creating":
      if (view.tableId(hidden) === undefined) return { kind: "create" };
      change(run, { phase: "writing" });
      return undefined;
    case "writing":
      if (run.parts.some(({ state }) => state === "waiting" || state === "working")) {
        return undefined;
      }
      if (record.hidden !== "" && view.mono < run.quietAt) return undefined;
      if (hidden === "") complete(run, view);
      else change(run, { phase: "naming" });
      return undefined;
    case "naming": {
      const own = view.tableId(hidden);
      // An earlier leader has come as far.
      if (own === undefined && view.tableId(target) !== undefined) {
        change(run, { access: view.accessTo(run) });
        complete(run, view);
        return undefined;
      }
      if (own === undefined) {
        fail(run, `Table "${hidden}" was dropped while it was being restored`);
        return undefined;
      }
      if (view.tableId(target) === undefined) return { kind: "rename", from: hidden, to: target };
      const kept = view.whyKept(target);
      if (replace && kept === undefined) return { kind: "rename", from: target, to: former };
      fail(run, kept ?? `Another table has taken the name "${target}" in the meantime`);
      return undefined;
    }
    case "removing":
      if (view.tableId(hidden) !== undefined) return { kind: "drop" };
      // It had given up its name for the one that does not come.
      if (replace && view.tableId(former) !== undefined && view.tableId(target) === undefined) {
        return { kind: "rename", from: former, to: target };
      }
      change(run, { phase: "over", endedAt: view.wall });
      return undefined;
    case "over":
      return undefined;
  }
}

function change(run: RestoreRun, fields: Partial<RestoreRecord>): void {
  run.record = { ...run.record, ...fields };
}

function complete(run: RestoreRun, { wall }: RestoreView): void {
  change(run, { state: "done", detail: "", phase: "over", endedAt: wall });
}

/** It ends without a table. */
function fail(run: RestoreRun, detail: string, state: "failed" | "cancelled" = "failed"): void {
  change(run, { state, detail, phase: "removing" });
}

/** A user wants it to end. @param why Another reason @returns False if it is too late */
export function cancel(
  run: RestoreRun,
  why = "The restore was cancelled",
  stage?: GroupStage,
): boolean {
  const isSwitching = run.record.phase === "naming" && stage?.kind !== "writing";
  if (run.record.state !== "working" || isSwitching) return false;
  fail(run, why, "cancelled");
  return true;
}

function install(run: RestoreRun, view: RestoreView, actions: RestoreAction[]): void {
  const configs = view.partitions(run.record.hidden);
  for (const part of run.parts) {
    const [{ install }, config] = [part, configs[part.index]];
    // If the table was dropped, writing the rows reports that.
    if (config === undefined) part.install = undefined;
    if (install === undefined || config === undefined) continue;
    const next = install.next(config, view.nodes, view.mono);
    part.bytesDone = Math.floor(
      part.bytesAll * { working: install.fraction, done: 1, abandoned: 0 }[next.kind],
    );
    if (next.kind !== "working") part.install = undefined;
    if (next.kind === "done") finish(run, part, next.restored);
    else for (const order of next.orders) actions.push({ kind: "install", part, order });
    if (next.kind === "working" && next.moveTo !== undefined) {
      actions.push({ kind: "move", part, config, to: next.moveTo });
    }
    if (next.kind !== "abandoned") continue;
    actions.push({ kind: "warn", part, reason: next.reason });
    // A delayed installation would replace the writes of clients.
    if (install.wasOrdered) run.quietAt = Math.max(run.quietAt, view.mono + QUIET_MS);
  }
}

/** Gives parts to servers, and asks how far they are. */
function assign(run: RestoreRun, view: RestoreView, actions: RestoreAction[]): void {
  const { mono, nodes } = view;
  const load = new Map(nodes.map((node) => [node, 0]));
  for (const part of run.parts) {
    if (part.state !== "working") continue;
    const isLost = !load.has(part.node) || mono - part.silentSince > SILENT_MS;
    if (isLost) giveUp(run, part, view, actions);
    else load.set(part.node, load.get(part.node)! + 1);
  }
  const usable = run.access.usable(nodes);
  for (const node of nodes) if (!usable.includes(node)) load.delete(node);
  for (const part of run.parts) {
    if (part.state === "waiting" && part.install === undefined) {
      if (mono < part.retryAt) continue;
      const node = leastLoaded(load, part.failed);
      if (node === undefined) continue;
      load.set(node, load.get(node)! + 1);
      Object.assign(part, { state: "working", node, askAt: 0, silentSince: Infinity });
      // It would answer with its failure again.
      if (part.failed.has(node)) actions.push({ kind: "ask", part, node, step: "cancel" });
    }
    if (part.state !== "working" || part.isAsking || mono < part.askAt) continue;
    part.isAsking = true;
    actions.push({ kind: "ask", part, node: part.node, step: "start" });
  }
}

/** What servers still do is not needed. */
function dismiss(run: RestoreRun, actions: RestoreAction[]): void {
  for (const part of run.parts) {
    if (part.state !== "working") continue;
    actions.push({ kind: "ask", part, node: part.node, step: "cancel" });
    part.state = "waiting";
  }
}

function leastLoaded(load: ReadonlyMap<NodeId, number>, failed: ReadonlySet<NodeId>) {
  const free = [...load].filter(([, parts]) => parts < PARTS_PER_NODE);
  const better = free.filter(([node]) => !failed.has(node));
  return (better.length > 0 ? better : free).sort(([, a], [, b]) => a - b)[0]?.[0];
}

function giveUp(
  run: RestoreRun,
  part: RestorePart,
  { mono }: RestoreView,
  actions: RestoreAction[],
): void {
  actions.push({ kind: "ask", part, node: part.node, step: "cancel" });
  run.quietAt = Math.max(run.quietAt, mono + QUIET_MS);
  Object.assign(part, { state: "waiting", node: "", isAsking: false, rows: 0, bytesDone: 0 });
}

/** What servers do with the locks that are open at the end of a log. */
export function lockOutcomesOf(
  { record: { transactions, at }, tables: [table] }: RestoreRun,
): RequestOf<typeof RestorePartition>["outcomes"] {
  if (transactions === undefined || table === undefined) return undefined;
  const ttl = parseTableEnvs(new Map(Object.entries(table.envs))).defaultTtlSeconds;
  return {
    committed: [...transactions.committed],
    aborted: [...transactions.aborted],
    defaultExpireTs: ttl === 0 ? 0 : Math.min(nextSecondSince2016(at) + ttl, EXPIRE_TS_MAX),
  };
}

/** A server has answered. */
export function onAnswer(
  run: RestoreRun,
  part: RestorePart,
  node: NodeId,
  answer: ResponseOf<typeof RestorePartition>,
  { mono, nodes }: RestoreView,
): void {
  if (part.node !== node || part.state !== "working") return;
  run.trouble = "";
  const { rows, bytesAll, bytesDone } = answer;
  if (answer.state === "finished" || bytesDone > part.bytesDone) run.access.succeeded(node);
  const all = bytesAll === 0 ? part.bytesAll : bytesAll;
  Object.assign(part, { isAsking: false, askAt: mono + ASK_MS, silentSince: Infinity });
  Object.assign(part, { rows, bytesAll: all, bytesDone });
  if (answer.state === "working") return;
  const { record } = run;
  if (answer.state === "finished") return finish(run, part, answer);
  part.failed.add(node);
  if (answer.lacksAccess) {
    run.access.failed(node, answer.detail, mono);
    Object.assign(part, { state: "waiting", retryAt: mono + RETRY_MS });
    // Only a restore waits for the end of an outage, because it would lose its finished parts.
    const isOver = record.work !== "restore" && run.access.outageSince(nodes) !== undefined;
    return isOver ? fail(run, `Partition ${part.name}: ${run.access.text}`) : undefined;
  }
  part.failures++;
  const text = `Partition ${part.name}: ${answer.detail}`;
  if (part.failures < TRIES) {
    part.state = "waiting";
    change(run, { detail: text });
  } else if (record.skipDamaged) {
    part.state = "skipped";
    change(run, { skipped: [...record.skipped, part.name], detail: text });
  } else fail(run, text);
}

function finish(
  run: RestoreRun,
  part: RestorePart,
  result: Pick<ResponseOf<typeof RestorePartition>, "rows" | "lacksSince" | "undecided">,
): void {
  part.state = "done";
  const { lacksSince = 0, transactions, done, rows } = run.record;
  const isUncertain = transactions !== undefined && result.undecided !== 0;
  const lacks = [lacksSince, result.lacksSince].filter((since) => since > 0);
  change(run, {
    done: [...done, part.name],
    rows: rows + result.rows,
    ...(isUncertain ? { transactions: { ...transactions, isUncertain } } : {}),
    ...(lacks.length === 0 ? {} : { lacksSince: Math.min(...lacks) }),
  });
}

/** Present if the table that is restored or read is a Redis table. */
export function layoutOfRun({ tables }: RestoreRun): TableLayout | undefined {
  return redisLayoutOf(Object.entries(tables[0]?.envs ?? {}));
}

/** A server has not answered. */
export function onSilence(
  run: RestoreRun,
  part: RestorePart,
  node: NodeId,
  reason: string,
  { mono }: RestoreView,
): void {
  if (part.node !== node || part.state !== "working") return;
  run.trouble = `${node} is not responding: ${reason}`;
  part.isAsking = false;
  part.askAt = mono + ASK_MS;
  part.silentSince = Math.min(part.silentSince, mono);
}

/** A step is done. @param version Of the stored node, after a `save` */
export function onDone(run: RestoreRun, action: RestoreAction, version = 0): void {
  run.isBusy = false;
  run.trouble = "";
  if (action.kind === "save") {
    run.saved = action.record;
    run.version = version;
  }
}

/** What passes by itself. */
const PASSING: ReadonlySet<number> = new Set([
  ...[Err.BUSY, Err.BUSY_CREATING, Err.BUSY_DROPPING, Err.STATE_FREEZED, Err.TIMEOUT],
  ...[Err.OUTCOME_UNKNOWN, Err.STORE_FAILED, Err.UNDER_RECOVERY],
]);

/** A step has failed. @param code Why meta refused it */
export function onFailed(
  run: RestoreRun,
  action: RestoreAction,
  { code, detail }: { readonly code: number; readonly detail: string },
  { mono }: RestoreView,
): void {
  run.isBusy = false;
  run.retryAt = mono + RETRY_MS;
  run.trouble = detail;
  const isPassing = PASSING.has(code) || action.kind === "save" || action.kind === "drop";
  if (!isPassing) fail(run, detail);
}

/** What it waits for, or does, in words. */
function progressText({ record, parts, quietAt, trouble }: RestoreRun, mono: number): string {
  if (record.detail !== "") return record.detail;
  if (trouble !== "" && record.phase !== "over") return RESTORE_BLOCKED + trouble;
  if (record.group !== undefined && (record.phase === "creating" || record.phase === "naming")) {
    return "waiting for the other tables";
  }
  const isThrough = parts.every(({ state }) => state === "done" || state === "skipped");
  switch (record.phase) {
    case "creating":
      return "creating the table";
    case "writing":
      for (const { install } of parts) {
        if (install?.trouble) return RESTORE_BLOCKED + install.trouble;
      }
      if (isThrough && mono < quietAt) {
        return "waiting until a lost server has certainly stopped";
      }
      if (parts.some(({ install }) => install !== undefined)) return "installing files";
      return record.work === "restore" ? "writing rows" : "reading the backup";
    case "naming":
      return "renaming the table";
    case "removing":
      return "removing the table";
    case "over":
      return "";
  }
}

function detailOf(run: RestoreRun, mono: number): string {
  const { text, isOutage } = run.access;
  if (text === "" || run.record.phase !== "writing") return progressText(run, mono);
  return isOutage ? RESTORE_BLOCKED + text : `${progressText(run, mono)}; ${text}`;
}

/** How far it is, for callers that ask. */
export function infoOf(run: RestoreRun, mono: number): RestoreInfo {
  const { parts, record } = run;
  const sum = (count: (part: RestorePart) => number) =>
    parts.reduce((total, part) => total + count(part), 0);
  return {
    ...infoOfRecord(record),
    detail: detailOf(run, mono),
    parts: parts.length,
    partsDone: parts.filter(({ state }) => state === "done").length,
    rows: record.rows + sum(({ state, rows }) => state === "working" ? rows : 0),
    bytesAll: sum(({ bytesAll }) => bytesAll),
    bytesDone: sum(({ bytesDone }) => bytesDone),
  };
}

/** Since when writes may be missing, Unix ms; 0 = they are all there. */
function lacksSince({ lacksSince: told = Infinity, base = 0, at }: RestoreRecord): number {
  // The backup has everything up to its own moment.
  const since = Math.max(told, base);
  return since < at ? since : 0;
}

/** Why the parts that are done do not give the requested time, if the restore must fail for that. */
function shortfallOf(record: RestoreRecord): string | undefined {
  if (!record.isStrict) return undefined;
  const lacks = lacksSince(record);
  const end = record.isToEnd && lacks >= (record.transactions?.checkedFrom ?? 0) ? 0 : lacks;
  if (end === 0 && !record.transactions?.isUncertain) return undefined;
  const what = end === 0
    ? "The log archive does not show the outcome of every transaction at that time"
    : `The log archive is complete only up to ${new Date(end).toISOString()}`;
  const backup = { backup: record.backup, at: record.base! };
  return `${what}. ${alternatives({ ...record, table: record.tables[0]! }, backup)}`;
}

/** Whether the restored rows may include only a part of a transaction. */
function hasPartialTransactions(record: RestoreRecord): boolean {
  const { transactions, cut, skipped, work } = record;
  if (work !== "restore" && work !== "read") return false;
  if (skipped.length > 0) return true;
  if (transactions === undefined) return cut !== "all";
  const end = lacksSince(record);
  return transactions.isUncertain || (end > 0 && end < transactions.checkedFrom);
}

/** The same of one that an earlier leader has ended. */
export function infoOfRecord(record: RestoreRecord): RestoreInfo {
  const { restore, work, store, backup, at, cut, target, partitionCount, state, detail } = record;
  const isOver = record.phase === "over";
  return {
    restore,
    work,
    store,
    backup,
    at,
    cut,
    target,
    partitionCount,
    detail,
    tables: [...record.tables],
    state: isOver ? state : "working",
    parts: record.done.length + record.skipped.length,
    partsDone: record.done.length,
    rows: record.rows,
    bytesAll: 0,
    bytesDone: 0,
    startedAt: restore,
    endedAt: record.endedAt,
    access: record.access ?? "",
    former: record.replace && state === "done" ? record.former : "",
    skipped: [...record.skipped],
    lacksSince: lacksSince(record),
    partialTransactions: hasPartialTransactions(record),
    replicaCount: record.maxReplicaCount,
    reducedFrom: 0,
    group: record.group ?? 0,
    cluster: record.cluster,
    inconsistentBackup: cut === "partition" && record.untilUs === 0,
    missingTables: [],
    warning: undefined,
    lostCluster: record.isOfLostCluster ?? false,
  };
}

// One backup from its record to its manifest: prepare, copy, cut, finish, seal, release. Invariants: the manifest is
// written when every part of it is stored, and last; a run ends, one way or the other; a new leader goes on where the
// record says. docs/internals/backup-format.md, "Making a backup".

import { formatPartition, NO_NODE, partitionId, type TableId } from "../../base/ids.ts";
import { isMember } from "../../meta/state/config_change.ts";
import {
  BACKUP_VERSION,
  type BackupManifest,
  type BackupPartRef,
  type BackupPoint,
  type BackupTable,
  type PointTable,
} from "../../schema/backup_records.ts";
import {
  atStore,
  type BackupState,
  inTurn,
  note,
  persist,
  type ShownBackup,
} from "../backup_state.ts";
import { askSources, chooseSource, haveJustCopied, releaseSources } from "./copies.ts";
import { type Cut, lacksPartition, pointTable, takeCut } from "./cut.ts";
import type { Trouble } from "../io.ts";
import { runPath, type RunRecord, runValue } from "../records.ts";
import { keptOf, newPart, NOT_CUT, type Part, retryMs, type Run, startOver } from "./run_state.ts";
import { isRecovering } from "../policy_tables.ts";
import { retain } from "../removal.ts";
import { backupsOf, lookAt, manifestName, shownOf } from "../shelf.ts";

/** Partitions that get a source in one step: 10,000 at once would hold meta's thread. */
const PLANNED_MAX = 1000;
/** Attempts of one partition before the run fails. */
const ATTEMPTS_MAX = 5;
/** Cuts that may become useless because a source was lost after them, before an inconsistent backup is made, if that is allowed. */
const ROUNDS_MAX = 3;
/** How often the cut is postponed for sources that have moved. Without a limit, a long rebalancing would hold off every backup. */
const POSTPONEMENTS_MAX = 10;
/** Pauses after a cut that was void, ms; the last one repeats, unless an inconsistent backup is allowed. */
const CUT_PAUSES_MS = [1000, 5000, 30_000];
/** Sources that are gone are not waited for, ms. */
const RELEASE_MS = 30_000;
/** Without a `backup-run-max`, a run fails after so long without progress. */
const IDLE_MS_MAX = 86_400_000;
/** It then also fails after this many void cuts, which take an hour. Uploads of new writes would count as progress forever. */
const VOIDS_MAX = 120;

/** What is due now. */
export function advance(s: BackupState, run: Run): void {
  if (run.isStoring) return;
  if (run.phase === "releasing") return release(s, run);
  if (run.phase !== "sealing" && run.ending === undefined) {
    const { runMaxMs } = s.settings;
    const deadline = runMaxMs === "auto" ? run.advancedAt + IDLE_MS_MAX : run.since + runMaxMs;
    const isHopeless = runMaxMs === "auto" && run.voidDetail !== "" && run.voids >= VOIDS_MAX;
    if (s.now.mono > deadline || isHopeless) {
      const step = run.voidDetail ? "" : "; raise backup-run-max or backup-bytes-per-second";
      run.ending = { state: "failed", detail: `timed out: ${run.voidDetail || run.detail}${step}` };
    }
  }
  if (run.ending !== undefined) return end(s, run, run.ending);
  if (s.now.mono < run.nextAt) return;
  switch (run.phase) {
    case "preparing":
      return prepareRun(s, run);
    case "copying":
      return copy(s, run);
    case "finishing":
      return finish(s, run);
    case "cutting":
    case "sealing":
      // An answer is awaited.
      return;
  }
}

/** Stores the record with a change; then goes on. */
function store(s: BackupState, run: Run, change: Partial<RunRecord>, then: () => void): void {
  run.isStoring = true;
  const record = { ...run.record, ...change };
  const path = runPath(record.backup);
  const set = { op: "set", path, value: runValue(record), version: run.version } as const;
  persist(s, [set], ([version]) => {
    run.isStoring = false;
    run.record = record;
    run.version = version!;
    then();
  }, ({ detail }) => {
    run.isStoring = false;
    later(s, run, `the metadata store rejected its record: ${detail}`);
  });
}

/** Tries the same step again after a while. */
function later(s: BackupState, run: Run, detail: string): void {
  run.detail = detail;
  run.nextAt = s.now.mono + retryMs(++run.failures);
}

/** A step at the backup store failed: for good, or for now. */
function troubled(s: BackupState, run: Run, { kind, detail }: Trouble): void {
  note(s, "backupStoreFails", { store: run.record.store, kind, detail });
  // A running backup holds off the sweep, which a full repository needs to free space.
  const staysFull = kind === "full" && run.failures + 1 >= ATTEMPTS_MAX;
  const isFinal = staysFull || ["denied", "wrong", "archived"].includes(kind);
  if (isFinal) run.ending = { state: "failed", detail };
  else later(s, run, detail);
}

function prepareRun(s: BackupState, run: Run): void {
  const isSwept = s.reign!.removals.has(run.record.store);
  run.detail = isSwept ? "the repository is being swept" : s.view.unsteady;
  if (run.detail !== "") return;
  run.nextAt = Infinity;
  prepare(s, run, (sealed) => {
    if (run.ending !== undefined) return;
    run.nextAt = -Infinity;
    run.failures = 0;
    const { cut, phase } = run.record;
    // An earlier leader wrote the manifest, and could not say so.
    if (sealed !== undefined) {
      run.ending = { state: "done", point: sealed.object, cutAt: sealed.info!.cutAt };
    } else run.phase = phase === "finishing" ? "finishing" : "copying";
    if (sealed === undefined && phase === "copying" && cut !== "") {
      // It is not known which parts belong to which moment.
      for (const part of run.parts.values()) startOver(run, part);
    }
  }, (trouble) => {
    run.nextAt = -Infinity;
    troubled(s, run, trouble);
  });
}

/** Partitions that are to be in the backup now: tables go, and partitions become two. */
function refresh(s: BackupState, run: Run): void {
  const names = new Map(run.point.map(({ id, name }) => [id, name]));
  for (const id of run.record.tables) {
    if (run.dropped.has(id)) continue;
    const isThere = s.view.table(id) !== undefined;
    if (!isThere) run.dropped.set(id, names.get(id) ?? `table ${id}`);
    if (isThere && run.phase === "copying") addParts(s, run, id);
    if (isThere) continue;
    for (const [partition, part] of run.parts) {
      if (part.table !== id) continue;
      startOver(run, part);
      run.parts.delete(partition);
    }
  }
  if (run.dropped.size === run.record.tables.length) {
    run.ending = { state: "failed", detail: "all of its tables were dropped" };
  }
}

/** The restored tables that have taken, or are about to take, the names of the run's tables, and are not in it yet. */
function successorsOf({ view }: BackupState, { record }: Run): (TableId | "pending")[] {
  const all = record.tables.flatMap((id) => view.successorOf(id, record.backup) ?? []);
  return [...new Set(all)].filter((id) => id === "pending" || !record.tables.includes(id));
}

function copy(s: BackupState, run: Run): void {
  refresh(s, run);
  if (run.ending !== undefined) return;
  const successors = successorsOf(s, run);
  const added = successors.filter((id) => id !== "pending");
  if (added.length > 0) {
    return store(s, run, { tables: [...run.record.tables, ...added] }, () => {});
  }
  if (plan(s, run)) return;
  for (const [part, reason] of askSources(s, run)) lose(s, run, part, reason);
  const isDone = ({ state }: Part) => state === "copied" || state === "finished";
  if (run.ending !== undefined || ![...run.parts.values()].every(isDone)) return;
  if (successors.length > 0) run.detail = "a restore is replacing one of its tables";
  else if (!replaceMovedSources(s, run) && haveJustCopied(s, run)) cut(s, run);
}

/**
 * A source that is no longer a member cannot reach the cut. It is replaced only now, because it may rejoin during the uploads.
 *
 * @returns Whether there was one.
 */
function replaceMovedSources(s: BackupState, run: Run): boolean {
  if (run.postponements >= POSTPONEMENTS_MAX) return false;
  const moved = [...run.parts.values()].filter(({ partition, node, state }) => {
    const config = s.view.config(partition);
    return state === "copied" && config !== undefined && !isMember(config, node);
  });
  for (const part of moved) lose(s, run, part, `${part.node} is no longer a member`);
  if (moved.length > 0) run.postponements++;
  return moved.length > 0;
}

/** Gives every partition a source. @returns True while that is being stored */
function plan(s: BackupState, run: Run): boolean {
  const load = new Map<string, number>();
  const open: Part[] = [];
  for (const part of run.parts.values()) {
    if (part.node !== NO_NODE) load.set(part.node, (load.get(part.node) ?? 0) + 1);
    else if (s.now.mono >= part.askAt) open.push(part);
  }
  const chosen = open.slice(0, PLANNED_MAX).filter((part) => {
    const config = s.view.config(part.partition);
    const node = config === undefined ? NO_NODE : chooseSource(s.view, config, part, load);
    if (node === NO_NODE) {
      part.detail = "no member is alive";
      return false;
    }
    load.set(node, (load.get(node) ?? 0) + 1);
    part.node = node;
    part.attempt++;
    return true;
  });
  if (chosen.length === 0) return false;
  store(s, run, sourcesOf(run), () => {});
  return true;
}

/** Who copies what, as it is stored. */
function sourcesOf(run: Run): Pick<RunRecord, "nodes" | "sources" | "attempts"> {
  const nodes = [...new Set([...run.parts.values()].map(({ node }) => node))]
    .filter((node) => node !== NO_NODE);
  const numbers = new Map(nodes.map((node, i) => [node, i + 1]));
  const byTable = new Map<TableId, { sources: number[]; attempts: number[] }>(
    run.record.tables.map((id) => [id, { sources: [], attempts: [] }]),
  );
  for (const { table, index, node, attempt } of run.parts.values()) {
    const { sources, attempts } = byTable.get(table)!;
    sources[index] = numbers.get(node) ?? 0;
    attempts[index] = attempt;
  }
  const lists = [...byTable.values()];
  return {
    nodes,
    sources: lists.map(({ sources }) => sources),
    attempts: lists.map(({ attempts }) => attempts),
  };
}

/** Another attempt for a partition, elsewhere if that is possible. */
function lose(s: BackupState, run: Run, part: Part, reason: string): void {
  const partition = formatPartition(part.partition);
  note(s, "backupSource", { backup: run.record.backup, partition, reason });
  const wasCut = part.decree !== NOT_CUT;
  part.avoid = [...part.avoid, part.node];
  part.failures++;
  startOver(run, part);
  part.detail = reason;
  part.askAt = s.now.mono + retryMs(part.failures);
  if (s.view.table(part.table) === undefined) return;
  if (part.failures >= ATTEMPTS_MAX) {
    run.ending = { state: "failed", detail: `${partition}: ${reason}` };
  } else if (wasCut) recut(s, run);
}

/** A source was lost after the cut: no other replica can end at its decree. */
function recut(s: BackupState, run: Run): void {
  if (run.phase !== "finishing") return;
  run.phase = "copying";
  const rounds = run.record.rounds + 1;
  const isOneMoment = run.record.cut === "all" && (run.record.consistent || rounds < ROUNDS_MAX);
  for (const part of run.parts.values()) {
    if (!isOneMoment || part.decree === NOT_CUT) continue;
    // What it has stored is not stored again.
    if (part.state === "copied" && !part.mayBeOver) part.decree = NOT_CUT;
    else startOver(run, part);
  }
  const cut = isOneMoment ? "" : "partition";
  store(s, run, { phase: "copying", cut, rounds, ...sourcesOf(run) }, () => {});
}

/** All have copied: what moment is it? */
function cut(s: BackupState, run: Run): void {
  const open = [...run.parts.values()].filter(({ decree }) => decree === NOT_CUT);
  const isOneMoment = run.record.cut !== "partition";
  const tables = run.record.tables.filter((id) => !run.dropped.has(id));
  const partitions = open.map(({ partition }) => partition);
  run.phase = "cutting";
  run.copiedSince = undefined;
  takeCut(s, { tables, partitions, isOneMoment }, (found) => {
    if (run.phase !== "cutting" || run.ending !== undefined) return;
    run.phase = "copying";
    if (typeof found === "string") return voidCut(s, run, found);
    // Tables that went away meanwhile are found by the next look.
    if (tables.some((id) => !found.tables.has(id))) return;
    if (successorsOf(s, run).length > 0) return;
    run.voidDetail = "";
    takeDecrees(run, found);
    const missing = Map.groupBy(run.parts.values(), ({ table }) => table).values().some((cuts) =>
      cuts.some(({ decree }) => decree === NOT_CUT) || lacksPartition({ cuts })
    );
    if (missing) run.nextAt = s.now.mono + CUT_PAUSES_MS[0]!;
    else writePoint(s, run, found, isOneMoment ? "all" : "partition");
  });
}

function takeDecrees(run: Run, { held }: Cut): void {
  for (const { partition, decree, timestampUs, count } of held.values()) {
    const part = run.parts.get(partition);
    if (part?.decree === NOT_CUT) Object.assign(part, { decree, timestampUs, count });
  }
}

function voidCut(s: BackupState, run: Run, reason: string): void {
  const { backup, consistent, cut } = run.record;
  note(s, "cutVoid", { backup, reason });
  const pause = CUT_PAUSES_MS[run.voids++];
  const step = consistent && pause === undefined
    ? "; in an emergency, backup_app --allow_inconsistent takes a separate snapshot of each partition"
    : "";
  run.detail = run.voidDetail = `no snapshot yet: ${reason}${step}`;
  const fallsBack = pause === undefined && !consistent && cut !== "partition";
  run.nextAt = s.now.mono + (pause ?? CUT_PAUSES_MS[fallsBack ? 0 : 2]!);
  if (fallsBack) store(s, run, { cut: "partition" }, () => {});
}

/** The decrees are too many for meta's store. */
function writePoint(s: BackupState, run: Run, found: Cut, cut: "all" | "partition"): void {
  const { backup, store: name, tables } = run.record;
  const parts = [...run.parts.values()];
  run.point = tables.flatMap((id) => {
    const definition = found.tables.get(id);
    if (definition === undefined) return [];
    return [pointTable(definition, parts.filter(({ table }) => table === id))];
  });
  const record: BackupPoint = {
    version: BACKUP_VERSION,
    requires: [],
    cluster: s.view.cluster,
    name: "",
    cut,
    at: found.at,
    tables: run.point,
  };
  const point = `parts/${backup}/cut.${s.lastCut}`;
  run.phase = "cutting";
  atStore(s, name, { op: "put", name: point, record }, () => {
    if (run.ending !== undefined) return;
    run.phase = "finishing";
    run.failures = 0;
    store(s, run, { phase: "finishing", cut, cutAt: found.at, point }, () => {});
  }, (trouble) => {
    // The moment is over, and sources keep their logs: the next one is as good.
    // A source may have finished under an earlier leader, and then its decree can no longer change.
    for (const part of parts) if (part.state === "copied" && !part.mayBeOver) part.decree = NOT_CUT;
    if (run.ending !== undefined) return;
    run.phase = "copying";
    troubled(s, run, trouble);
  });
}

function finish(s: BackupState, run: Run): void {
  refresh(s, run);
  if (run.ending !== undefined) return;
  for (const [part, reason] of askSources(s, run)) lose(s, run, part, reason);
  if (run.phase !== "finishing" || run.ending !== undefined) return;
  const parts = [...run.parts.values()];
  if (parts.every(({ state }) => state === "finished")) seal(s, run);
}

/** The backup exists from here on. */
function seal(s: BackupState, run: Run): void {
  run.phase = "sealing";
  const { backup, store: name } = run.record;
  const object = manifestName(backup, s.reign!.epoch);
  const record: BackupManifest = {
    ...manifestOf(s.view.cluster, run),
    identity: s.view.identities[0]!,
    ...isRecovering(s.reign!, run.record.store) && { isRecovering: true },
  };
  atStore(s, name, { op: "put", name: object, record }, () => {
    s.reign!.shelves.get(name)?.backups.set(object, shownOf(record, object, name));
    run.ending = { state: "done", point: object };
  }, (trouble) => {
    run.phase = "finishing";
    troubled(s, run, trouble);
  });
}

const NOTES = { done: "backupDone", failed: "backupFailed", cancelled: "backupCancelled" } as const;

/** Stores how it ended; then the sources are told. */
function end(s: BackupState, run: Run, ending: Partial<RunRecord>): void {
  // Nothing is known yet but what the leader before has stored.
  if (run.phase === "preparing") keepSources(run);
  store(s, run, { ...ending, phase: "releasing" }, () => {
    const { backup, policy, state, detail, cut } = run.record;
    if (state !== "running") note(s, NOTES[state], { backup, policy, cut, detail });
    run.phase = "releasing";
    run.nextAt = s.now.mono + RELEASE_MS;
    for (const { partition, node, attempt } of run.parts.values()) {
      if (node !== NO_NODE) run.kept.push({ partition, node, attempt });
    }
  });
}

/** A run that has ended under an earlier leader: its sources may not know. */
export function resumeRelease(s: BackupState, run: Run): void {
  run.phase = "releasing";
  run.nextAt = s.now.mono + RELEASE_MS;
  keepSources(run);
}

function keepSources({ kept, record }: Run): void {
  for (const one of keptOf(record)) kept.push(one);
}

function release(s: BackupState, run: Run): void {
  if (!releaseSources(s, run) && s.now.mono < run.nextAt) return;
  const done = { phase: "over", nodes: [], sources: [], attempts: [] } as const;
  store(s, run, done, () => {
    const { runs, over } = s.reign!;
    const { backup, policy, state, store: name } = run.record;
    runs.delete(backup);
    over.set(backup, { record: run.record, version: run.version });
    // A newer one is there: an older one may go.
    if (policy !== "" && state === "done") retain(s, name);
  });
}

/** The manifest of a run whose parts are all stored: tables as they were at the cut, and what each partition consists of. */
export function manifestOf(cluster: string, run: Run): BackupManifest {
  const { backup, policy, cut, cutAt } = run.record;
  const parts = [...run.parts.values()];
  const tables = run.point.filter(({ id }) => !run.dropped.has(id))
    .map((table) => tableOf(table, parts.filter((part) => part.table === table.id)));
  const sum = (count: (part: Part) => number) =>
    parts.reduce((total, part) => total + count(part), 0);
  const dropped = [...run.dropped.values()];
  const manifest = {
    version: BACKUP_VERSION,
    requires: [],
    backup,
    cluster,
    policy,
    // Backup IDs never decrease, so a wrong clock can leave them in the future.
    startedAt: Math.min(backup, cutAt),
    cut: cut === "all" ? "all" as const : "partition" as const,
    cutAt,
    tables,
    bytes: { all: sum(({ bytesAll }) => bytesAll), new: sum(({ bytesNew }) => bytesNew) },
  };
  return dropped.length === 0 ? manifest : { ...manifest, dropped };
}

function tableOf({ cuts, ...definition }: PointTable, parts: readonly Part[]): BackupTable {
  const refs = parts.toSorted((a, b) => a.index - b.index).map((part) => {
    const cut = cuts.find(({ index, decree }) => index === part.index && decree === part.decree);
    const timestampUs = cut?.timestampUs ?? 0;
    return { ...refOf(part), ...(timestampUs === 0 ? {} : { timestampUs }) };
  });
  return { ...definition, parts: refs };
}

function refOf(
  { index, decree, node: source, bytesAll: data, ref, partition }: Part,
): BackupPartRef {
  if (ref === undefined) throw new Error(`Partition ${partition} of a backup is not stored`);
  return { index, decree, ...ref, source, data };
}

// What has to be known before a run can begin, or go on under a new leader: whose store it is, what the last backup of
// each partition consists of, and, after a cut, the decrees.

/**
 * Prepares a run.
 *
 * @param done With the manifest if there is one already.
 */
function prepare(
  s: BackupState,
  run: Run,
  done: (sealed: ShownBackup | undefined) => void,
  failed: (trouble: Trouble) => void,
): void {
  const { store, backup, tables } = run.record;
  atStore(s, store, { op: "claim" }, () =>
    lookAt(s, store, (shelf) => {
      const backups = backupsOf(shelf);
      const sealed = backups.find(({ info }) => info.backup === backup);
      if (sealed !== undefined) return done(sealed);
      fillParts(s, run);
      // The newest backup of each table.
      const wanted = new Map<string, TableId[]>();
      for (const id of tables) {
        const newest = backups.find(({ info }) => info.tables.some((table) => table.id === id));
        if (newest === undefined) continue;
        wanted.set(newest.object, [...wanted.get(newest.object) ?? [], id]);
      }
      const finish = () => readPoint(s, run, () => done(undefined), failed);
      inTurn([...wanted], ([name, ids], next) =>
        atStore(s, store, { op: "get", name }, (record) => {
          takePrevious(run, record as BackupManifest, ids);
          next();
        }, failed), finish);
    }, failed), failed);
}

/** What the record says of sources; a run that begins has none. */
function fillParts(s: BackupState, run: Run): void {
  const { tables, nodes, sources, attempts } = run.record;
  for (const [at, id] of tables.entries()) {
    for (const [index, number] of (sources[at] ?? []).entries()) {
      const partition = partitionId(id, index);
      const part = newPart(id, index, partition);
      part.node = nodes[number - 1] ?? NO_NODE;
      part.attempt = attempts[at]![index]!;
      part.changedAt = s.now.mono;
      run.parts.set(partition, part);
    }
    if (run.record.phase === "copying") addParts(s, run, id);
  }
}

/** Adds the partitions of a table that the run does not have yet. */
function addParts(s: BackupState, { parts }: Run, id: TableId): void {
  for (const index of s.view.partitions(id).keys()) {
    const partition = partitionId(id, index);
    if (!parts.has(partition)) parts.set(partition, newPart(id, index, partition));
  }
}

/** Parts of earlier backups, whose tables need not be stored again. */
function takePrevious(run: Run, manifest: BackupManifest, tables: readonly TableId[]): void {
  for (const { id, parts } of manifest.tables) {
    if (!tables.includes(id)) continue;
    for (const { index, object, source = NO_NODE } of parts) {
      const part = run.parts.get(partitionId(id, index));
      if (part !== undefined) Object.assign(part, { previous: object, previousNode: source });
    }
  }
}

/** The decrees of a cut that an earlier leader took. */
function readPoint(
  s: BackupState,
  run: Run,
  done: () => void,
  failed: (trouble: Trouble) => void,
): void {
  const { phase, store, point: name } = run.record;
  if (phase !== "finishing") return done();
  atStore(s, store, { op: "get", name }, (record) => {
    run.point = (record as BackupPoint).tables;
    for (const { id, cuts } of run.point) {
      for (const { index, decree, timestampUs, count } of cuts) {
        const part = run.parts.get(partitionId(id, index));
        if (part !== undefined) {
          Object.assign(part, { decree, timestampUs, count, state: "copied", mayBeOver: true });
        }
      }
    }
    done();
  }, failed);
}

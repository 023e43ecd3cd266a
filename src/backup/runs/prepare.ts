// What has to be known before a run can begin, or go on under a new leader: whose store it is, what the last backup of
// each partition consists of, and, after a cut, the decrees.

import { NO_NODE, partitionId, type TableId } from "../../base/ids.ts";
import type { BackupManifest, BackupPoint } from "../../schema/backup_records.ts";
import { atStore, type BackupState, type ShownBackup } from "../backup_state.ts";
import type { Trouble } from "../io.ts";
import { newPart, type Run } from "./run_state.ts";
import { backupsOf, lookAt } from "../shelf.ts";

/**
 * Prepares a run.
 *
 * @param done With the manifest if there is one already.
 */
export function prepare(
  s: BackupState,
  run: Run,
  done: (sealed: ShownBackup | undefined) => void,
  failed: (trouble: Trouble) => void,
): void {
  const { store, backup, tables } = run.record;
  const { identities } = s.view;
  atStore(s, store, { op: "claim", identities }, () =>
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
      readPrevious(s, run, [...wanted], () =>
        readPoint(s, run, () =>
          done(undefined), failed), failed);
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
    if (run.record.phase !== "copying") continue;
    for (const index of s.view.partitions(id).keys()) {
      const partition = partitionId(id, index);
      if (!run.parts.has(partition)) run.parts.set(partition, newPart(id, index, partition));
    }
  }
}

/** Parts of earlier backups, whose tables need not be stored again. */
function readPrevious(
  s: BackupState,
  run: Run,
  wanted: readonly (readonly [manifest: string, tables: readonly TableId[]])[],
  done: () => void,
  failed: (trouble: Trouble) => void,
): void {
  const [first, ...rest] = wanted;
  if (first === undefined) return done();
  const [name, tables] = first;
  atStore(s, run.record.store, { op: "get", name }, (record) => {
    for (const { id, parts } of (record as BackupManifest).tables) {
      if (!tables.includes(id)) continue;
      for (const { index, object, source = NO_NODE } of parts) {
        const part = run.parts.get(partitionId(id, index));
        if (part !== undefined) Object.assign(part, { previous: object, previousNode: source });
      }
    }
    readPrevious(s, run, rest, done, failed);
  }, failed);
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

// The beginning of a run: from here on the backup is made, also by the next leader.

import type { TableId } from "../../base/ids.ts";
import type { StoreChange } from "../../meta/state/io.ts";
import { type BackupState, note, persist } from "../backup_state.ts";
import type { Trouble } from "../io.ts";
import { runPath, type RunRecord, runValue } from "../records.ts";
import { newRun } from "./run_state.ts";

/** What a backup is to be made of. */
export interface NewBackup {
  /** "" = an operator asked for it. */
  readonly policy: string;
  readonly store: string;
  readonly tables: readonly TableId[];
  /** Each partition may get its own snapshot time if no common one can be taken. */
  readonly allowInconsistent?: boolean | undefined;
  /** Stored together with the run. */
  readonly also?: StoreChange;
}

/** Stores a run. @param done With its number, and the version of what was stored beside it */
export function startRun(
  s: BackupState,
  { also, allowInconsistent, ...wanted }: NewBackup,
  done: (backup: number, version: number | undefined) => void,
  failed: (trouble: Trouble) => void,
): void {
  const backup = nextNumber(s);
  const record: RunRecord = {
    ...wanted,
    consistent: !allowInconsistent,
    backup,
    state: "running",
    phase: "copying",
    detail: "",
    nodes: [],
    sources: [],
    attempts: [],
    rounds: 0,
    cut: "",
    cutAt: 0,
    point: "",
  };
  const changes: StoreChange[] = [
    { op: "create", path: runPath(backup), value: runValue(record) },
    ...(also === undefined ? [] : [also]),
  ];
  persist(s, changes, ([version, other]) => {
    s.reign!.runs.set(backup, newRun(record, version!, s.now.mono));
    const { policy, store, tables } = record;
    note(s, "backupStarted", { backup, policy, store, tables: tables.length });
    done(backup, other);
  }, failed);
}

/** The time, unless a clock went back: numbers grow, and so do names. */
function nextNumber(s: BackupState): number {
  const { runs, over, shelves } = s.reign!;
  const listed = [...shelves.values()].flatMap(({ backups }) => [...backups.values()]);
  const known = [s.lastBackup, ...runs.keys(), ...over.keys()];
  for (const { info } of listed) known.push(info?.backup ?? 0);
  const newest = known.reduce((a, b) => Math.max(a, b));
  return s.lastBackup = Math.max(Math.floor(s.now.wall), newest + 1);
}

// Finds the backups in a repository without a cluster.

import { notASnapshot } from "../../src/backup/snapshot_warning.ts";
import { chooseBackup, entryOf } from "../../src/backup/restore_plan.ts";
import type { BackupManifest } from "../../src/schema/backup_records.ts";
import { type ObjectStore, StoreProblem } from "../../storage/objects/object_store.ts";
import { readRecord } from "../../storage/objects/record_text.ts";

/** Backup manifests by object name. */
export type Shelf = ReadonlyMap<string, BackupManifest>;

/** By object. What is damaged is named, and is no backup. */
export async function manifestsOf(store: ObjectStore): Promise<Shelf> {
  const shelf = new Map<string, BackupManifest>();
  for await (const { name } of store.list("backups/")) {
    try {
      shelf.set(name, readRecord<BackupManifest>(await store.get(name), name));
    } catch (error) {
      if (!(error instanceof StoreProblem) || error.kind !== "wrong") throw error;
      console.error(error.message);
    }
  }
  return shelf;
}

/** Selects a backup; an empty `backup` means the newest one that has the table. @throws {Error} If there is none, or the newest is not a consistent snapshot */
export function pick(
  shelf: Shelf,
  { backup, table, store }: Readonly<Record<"backup" | "table" | "store", string>>,
): BackupManifest {
  const entries = [...shelf].map(([object, manifest]) => entryOf(object, manifest));
  const wanted = { backup: Number(backup), untilMs: 0, table, store };
  const chosen = chooseBackup(entries, wanted, (ms) => new Date(ms).toISOString());
  if (typeof chosen === "string") throw new Error(chosen);
  const manifest = shelf.get(chosen.object)!;
  if (manifest.cut !== "partition") return manifest;
  const problem = notASnapshot(manifest.backup);
  if (backup === "") throw new Error(`The newest ${problem}. Name it or another backup by its id`);
  console.error(`Warning: ${problem}`);
  return manifest;
}

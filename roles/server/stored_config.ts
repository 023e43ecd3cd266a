// What a server does with the configuration that is stored in the cluster: settings changed at run time, and backup
// repositories. Meta's leader sends it after every change and every start of the server (roles/meta/config_task.ts).

import { existsSync } from "node:fs";
import { dirname } from "node:path";
import type { LiveSettings } from "../../src/config/live.ts";
import type { Settings } from "../../src/config/settings.ts";
import {
  checkStoredStores,
  STORED_STORES_FILE,
  type StoredStores,
  storesText,
} from "../process/backup_stores.ts";
import { absolutePath } from "../process/paths.ts";

/** The part of the stored configuration that concerns one role. */
export interface ConfigUpdate {
  readonly settings: Readonly<Record<string, string>>;
  readonly stores: StoredStores;
}

/** The file that lists a server's backup repositories: the operator's, or else a copy of the stored list. */
export function storesFileOf(role: string, settings: Settings): string {
  const { backup, metaServer, replicaServer } = settings;
  const dir = role === "meta" ? metaServer.dataDir : replicaServer.dataDir[0]!.path;
  return absolutePath(backup.stores || `${dir}/${STORED_STORES_FILE}`);
}

/** @returns One message for each setting that was refused. @throws {Error} If the update is invalid or cannot be written. */
export async function applyUpdate(
  role: string,
  live: LiveSettings,
  json: string,
): Promise<string[]> {
  const update: ConfigUpdate = JSON.parse(json);
  // An administrator can also send an update directly.
  await checkStoredStores(update.stores);
  const problems = live.applyStored(update.settings);
  const file = storesFileOf(role, live.settings);
  const isNeeded = Object.keys(update.stores).length > 0 || existsSync(file);
  if (live.settings.backup.stores === "" && isNeeded) {
    // Worker threads read the file at every use, so it is replaced atomically.
    Deno.mkdirSync(dirname(file), { recursive: true });
    Deno.writeTextFileSync(`${file}.part`, storesText(update.stores));
    Deno.renameSync(`${file}.part`, file);
  }
  return problems;
}

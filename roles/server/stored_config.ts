// What a server does with the configuration that is stored in the cluster: settings changed at run time, and backup
// repositories. Meta's leader sends it after every change and every start of the server (roles/meta/config_task.ts).

import { existsSync } from "node:fs";
import { dirname } from "node:path";
import type { LiveSettings } from "../../src/config/live.ts";
import type { Settings } from "../../src/config/settings.ts";
import { STORED_STORES_FILE } from "../process/backup_stores.ts";
import { absolutePath } from "../process/paths.ts";
import {
  checkStoredStore,
  type StoredStore,
  type StoredStores,
  storesText,
} from "../process/stored_repositories.ts";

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

/** @returns One message for each setting or repository that was refused. @throws {Error} If the update is invalid or cannot be written. */
export async function applyUpdate(
  role: string,
  live: LiveSettings,
  json: string,
): Promise<string[]> {
  const update: ConfigUpdate = JSON.parse(json);
  const problems = live.applyStored(update.settings);
  const { stores, root } = live.settings.backup;
  if (stores !== "") return problems;
  // Each server checks for itself, because its limits may differ from the leader's and an administrator can send an update directly.
  const permitted: [string, StoredStore][] = [];
  for (const [name, entry] of Object.entries(update.stores)) {
    await checkStoredStore(name, entry, root).then(
      () => permitted.push([name, entry]),
      (error: Error) => problems.push(`Repository "${name}": ${error.message}`),
    );
  }
  const file = storesFileOf(role, live.settings);
  if (permitted.length > 0 || existsSync(file)) {
    // Worker threads read the file at every use, so it is replaced atomically.
    Deno.mkdirSync(dirname(file), { recursive: true });
    Deno.writeTextFileSync(`${file}.part`, storesText(Object.fromEntries(permitted)));
    Deno.renameSync(`${file}.part`, file);
  }
  return problems;
}

// The store `local` of a onebox: the folder `backup` of its directory, which all its servers see. It outlives
// `onebox clear`, and the next onebox in the directory takes it over. docs/operate/backup-restore.md, "Backup repositories".

import { readToml } from "../../../src/config/load.ts";
import { MARK } from "../../../storage/objects/directory_store.ts";
import { OWNER } from "../../../storage/objects/store_owner.ts";
import { readText } from "../../process/saved_text.ts";
import type { Probe } from "./probe.ts";
import {
  createDirectory,
  removePath,
  replaceFile,
  syncPath,
} from "../../../storage/fs/durable_file.ts";

const HEAD =
  `# Written at every start, for "pegasus backup --stores". To add a repository to the cluster, use
# add_backup_store, or name a file of your own with "backup-stores" in the file of --config.
`;

/**
 * Creates the directory of the repository unless it exists.
 *
 * @param dir Absolute path of the onebox.
 * @param config The file for all servers, or "": it may name other repositories.
 * @returns Flags of every server.
 */
export function storeFlags(dir: string, config: string): string[] {
  if (hasSetting(config, "backup-stores")) return [];
  const file = `${dir}/stores.toml`;
  const folder = `${dir}/backup`;
  createDirectory(folder);
  Deno.openSync(`${folder}/${MARK}`, { write: true, create: true }).close();
  syncPath(folder);
  replaceFile(file, `${HEAD}[local]\nurl = ${JSON.stringify(`file://${folder}`)}\n`);
  // Another backup-root would not permit the directory as a stored repository.
  return [
    hasSetting(config, "backup-root") ? `--backup-stores=${file}` : `--backup-root=${folder}`,
  ];
}

/** Stores the repository in the running cluster, as add_backup_store does. Servers with a repository file refuse that. */
export async function addOwnStore(dir: string, config: string, probe: Probe): Promise<void> {
  if (hasSetting(config, "backup-stores") || hasSetting(config, "backup-root")) return;
  await probe.storeRepository("local", `file://${dir}/backup`);
}

/** Lets the cluster that is about to be made go on with the backups of the one that was here. */
export function takeOverStore(dir: string, cluster: string): void {
  removePath(`${dir}/backup/${cluster}/${OWNER}`);
}

/** Removes the store unless it holds something. @returns Its folder if it does, else "". */
export function removeEmptyStore(dir: string): string {
  const folder = `${dir}/backup`;
  try {
    Deno.removeSync(`${dir}/stores.toml`);
    if ([...Deno.readDirSync(folder)].some(({ name }) => name !== MARK)) return folder;
    Deno.removeSync(folder, { recursive: true });
  } catch (error) {
    // A version without backups made none.
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
  return "";
}

/** Whether the file of `--config` has a setting. */
export function hasSetting(config: string, key: string): boolean {
  try {
    return config !== "" && key in readToml(readText(config));
  } catch {
    // The servers say what is wrong in it.
    return false;
  }
}

// The way to the stores of backups for every process: the operator's file, read anew each time, so that a store that is
// added or mended needs no restart. What works with objects is loaded here, when it is first used.

import type { ObjectStore } from "../../storage/objects/object_store.ts";
import type { StoreUse } from "../../storage/objects/stores.ts";
import { existsSync } from "node:fs";
import { readText } from "./saved_text.ts";
import { importUnchanged } from "../../storage/fs/program_files.ts";

/** Sets for bulk loads stand in this folder of a store, beside those of clusters: nothing binds them to one. */
export const SETS_FOLDER = "bulk";

/** Names of the stores in the operator's file. @param file Value of the setting. @throws {StoreProblem} */
export async function storeNames(file: string): Promise<readonly string[]> {
  const { Stores } = await importUnchanged(() => import("../../storage/objects/stores.ts"));
  return new Stores(unlessUnwritten(file), readText).names;
}

/** Why this server cannot use a store; "" = it can read there. @param file Value of the setting */
export async function whyNot(file: string, name: string, cluster: string): Promise<string> {
  try {
    const store = await openStore(file, name, cluster);
    for await (const _ of store.list("backups/")) break;
    return "";
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/**
 * Opens a store, without asking it anything.
 *
 * @param file Value of the setting `backup-stores`.
 * @param name As the file calls it.
 * @param cluster Whose objects they are.
 * @throws {StoreProblem} `denied`: there is no such store, or the file is wrong; the text says where and why.
 */
export async function openStore(
  file: string,
  name: string,
  cluster: string,
  act: StoreUse = "use",
): Promise<ObjectStore> {
  const { Stores } = await importUnchanged(() => import("../../storage/objects/stores.ts"));
  return await new Stores(unlessUnwritten(file), readText).open(name, cluster, act);
}

/** The name of a server's copy of the repositories that are stored in the cluster. It does not exist before the first one. */
export const STORED_STORES_FILE = "stored-repositories.toml";

function unlessUnwritten(file: string): string {
  return file.endsWith(`/${STORED_STORES_FILE}`) && !existsSync(file) ? "" : file;
}

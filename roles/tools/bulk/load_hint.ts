// What to do with a set that was just made: the command that loads it, and before that the way into a store, if it stands
// in none. Servers load only from stores, below their folder "bulk". docs/develop/bulk-load.md, "Loading"

import { existsSync } from "node:fs";
import { basename, dirname } from "node:path";
import { readToml } from "../../../src/config/load.ts";
import { MARK } from "../../../storage/objects/directory_store.ts";
import { SETS_FOLDER } from "../../process/backup_stores.ts";
import { readText } from "../../process/saved_text.ts";
import type { StoreFolder } from "./places.ts";

/** A set, and what is known of its surroundings. */
export interface MadeSet {
  readonly output: string;
  readonly to?: StoreFolder | undefined;
  /** "" = not told. */
  readonly table: string;
  /** The operator's file of stores; "" = none was named. */
  readonly stores: string;
}

/** Where a onebox stands by default, and its store. */
const ONEBOX = { folder: ".onebox/backup", store: "local" };

/** One line for people. */
export function howToLoad({ output, to, table, stores }: MadeSet): string {
  const command = (set: string) => `bulk_load start ${table || "TABLE"} ${set}`;
  if (to !== undefined) return `To load it, in the shell: ${command(`${to.store}/${to.rest}`)}`;
  const path = Deno.realPathSync(output);
  for (let at = path.indexOf(IN_STORE); at >= 0; at = path.indexOf(IN_STORE, at + 1)) {
    const base = path.slice(0, at);
    if (!existsSync(`${base}/${MARK}`)) continue;
    // A onebox has its file beside the folder.
    const files = [stores, `${dirname(base)}/stores.toml`];
    const name = files.map((file) => storeAt(base, file)).find((found) => found !== "");
    const set = `${name ?? "REPOSITORY"}/${path.slice(at + IN_STORE.length)}`;
    const what = name === undefined ? `, with the servers' name for "${base}"` : "";
    return `To load it, in the shell${what}: ${command(set)}`;
  }
  const name = basename(path);
  return `To load it, move the directory into "${SETS_FOLDER}" of a repository that the servers ` +
    `use (onebox: ${ONEBOX.folder}/${SETS_FOLDER}/${name}); then, in the shell: ` +
    `${command(`REPOSITORY/${name}`)} (onebox: ${ONEBOX.store}/${name})`;
}

const IN_STORE = `/${SETS_FOLDER}/`;

/** Name of the store whose folder this is; "" = the file has none, or there is no file. */
function storeAt(base: string, file: string): string {
  try {
    for (const [name, entry] of Object.entries(readToml(readText(file)))) {
      const url = (entry as { readonly url?: unknown }).url;
      if (typeof url !== "string" || !url.startsWith("file://")) continue;
      if (Deno.realPathSync(url.slice("file://".length)) === base) return name;
    }
  } catch {
    // The set is made all the same.
  }
  return "";
}

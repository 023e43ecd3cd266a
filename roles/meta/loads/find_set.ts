// Finds the set that an operator names, or says what there is instead. docs/develop/bulk-load.md, "Loading"

import { suggestion } from "../../../src/config/suggest.ts";
import type { BulkSet } from "../../../src/schema/bulk_records.ts";
import type { ObjectStore } from "../../../storage/objects/object_store.ts";
import { SETS_FOLDER } from "../../process/backup_stores.ts";

/** Sets that are told to a caller who named none of them. */
const TOLD_MAX = 20;

/** A set, and the hash of its text, with which everything below can be proven. */
export interface FoundSet {
  readonly set: BulkSet;
  readonly sha256: string;
}

/**
 * Reads what a set says of itself.
 *
 * @param sets The folder of sets in a store. @param name Of the store, for people.
 * @throws {StoreProblem | Error}
 */
export async function findSet(sets: ObjectStore, name: string, folder: string): Promise<FoundSet> {
  const { readBulkSet, SET_FILE } = await import("../../../storage/objects/bulk_set.ts");
  const { StoreProblem } = await import("../../../storage/objects/object_store.ts");
  const { sha256Hex } = await import("../../../storage/objects/record_text.ts");
  let text: Uint8Array;
  try {
    text = await sets.get(`${folder}/${SET_FILE}`);
  } catch (error) {
    if (!(error instanceof StoreProblem) || error.kind !== "absent") throw error;
    throw new Error(await whatIsThere(sets, name, folder), { cause: error });
  }
  return { set: await readBulkSet(() => Promise.resolve(text)), sha256: sha256Hex(text) };
}

async function whatIsThere(sets: ObjectStore, store: string, folder: string): Promise<string> {
  const known = await foldersIn(sets);
  const place = `its directory "${SETS_FOLDER}"`;
  const head = `There is no dataset "${folder}" in repository "${store}"`;
  if (known.length === 0) {
    return `${head}: ${place} is empty; "pegasus bulk make" builds datasets (see "help bulk_load")`;
  }
  // Who has just made it knows it by the name of its folder.
  const prefix = `${SETS_FOLDER}/`;
  const inner = folder.startsWith(prefix) ? folder.slice(prefix.length) : undefined;
  const hint = inner !== undefined && known.includes(inner.split("/")[0]!)
    ? `; say ${store}/${inner}`
    : suggestion(folder, known);
  return `${head}: ${place} has ${known.join(", ")}${hint}`;
}

async function foldersIn(sets: ObjectStore): Promise<string[]> {
  const known: string[] = [];
  let after: string | undefined = "";
  while (after !== undefined && known.length < TOLD_MAX) {
    const from: string = after;
    after = undefined;
    for await (const { name } of sets.list("", from)) {
      const folder = name.slice(0, Math.max(0, name.indexOf("/")));
      if (folder !== "") known.push(folder);
      // Behind everything in the folder: no name has this character.
      after = folder === "" ? name : `${folder}/~`;
      break;
    }
  }
  return known;
}

/** @param wall Unix ms @returns Rows that have expired already @throws {Error} If none is left */
export async function countExpired(set: BulkSet, wall: number): Promise<number> {
  const { expiredRows } = await import("../../../storage/objects/bulk_set.ts");
  const expired = expiredRows(set, wall / 1000);
  if (expired === 0 || expired < set.rows) return expired;
  const [made, end] = [set.madeAt, set.lastEnd * 1000].map((ms) => new Date(ms).toISOString());
  throw new Error(
    `All ${set.rows} rows of the dataset have expired, the last one at ${end}. TTLs count from ` +
      `the time it was built, ${made}: build the dataset again`,
  );
}

// Backup repositories that are stored in the cluster. Any administrator can add one, and without authentication that is any
// client, so the operator of each machine decides what they may name: directories below `backup-root`, services that are listed
// in ENDPOINTS_FILE, and secrets in SECRETS_DIR. docs/operate/backup-restore.md, "Backup repositories".

import { normalize } from "node:path";
import type { ReadText } from "../../storage/objects/stores.ts";
import { absolutePath } from "./paths.ts";
import { readText } from "./saved_text.ts";
import { importUnchanged } from "../../storage/fs/program_files.ts";

const SECRETS_DIR = "/etc/pegasus/backup";
/** One address per line. It is a file and not a setting, so that the first backup to a service needs no restart. */
const ENDPOINTS_FILE = `${SECRETS_DIR}/endpoints`;
const LIST_KEYS: readonly string[] = ["key-file", "datanodes"];

/** The keys and values of an entry in a `backup-stores` file. */
export type StoredStore = Readonly<Record<string, string>>;

/** Repositories by name. */
export type StoredStores = Readonly<Record<string, StoredStore>>;

/** Stored repositories in the format of the operator's file. */
export function storesText(stores: StoredStores): string {
  return Object.entries(stores).flatMap(([name, entry]) => [
    `[${JSON.stringify(name)}]\n`,
    ...Object.entries(entry).map(([key, value]) =>
      `${key} = ${JSON.stringify(LIST_KEYS.includes(key) ? value.split(",") : value)}\n`
    ),
  ]).join("");
}

/**
 * Checks one repository without accessing it.
 *
 * @param root The value of `backup-root`; "" permits no directory.
 * @throws {Error} If it is invalid, or names a location that the operator has not permitted.
 */
export async function checkStoredStore(
  name: string,
  entry: StoredStore,
  root: string,
  read: ReadText = readText,
): Promise<void> {
  for (const [key, value] of Object.entries(entry)) {
    if (!/^[a-z-]+$/.test(key)) throw new Error(`Unknown key ${JSON.stringify(key)}`);
    if (typeof value !== "string") throw new Error(`The value of "${key}" must be a string`);
    if (key.endsWith("-file") && !value.split(",").every((path) => isIn(SECRETS_DIR, path))) {
      throw new Error(`"${key}" must name a file in ${SECRETS_DIR}`);
    }
  }
  const { Stores } = await importUnchanged(() => import("../../storage/objects/stores.ts"));
  new Stores("the command", () => storesText({ [name]: entry }));

  const { url = "", endpoint = "" } = entry;
  if (url.startsWith("file://")) {
    if (root !== "" && isIn(absolutePath(root), url.slice("file://".length))) return;
    throw new Error(`The directory must be "${root}" or below it (setting "backup-root")`);
  }
  const address = url.startsWith("s3://") ? trimmed(endpoint) : url.split("/", 3).join("/");
  if (!permittedEndpoints(read).includes(address)) {
    throw new Error(`Add the line "${address}" to ${ENDPOINTS_FILE} on every server first`);
  }
}

function isIn(directory: string, path: string): boolean {
  return normalize(path) === path && `${path}/`.startsWith(`${trimmed(normalize(directory))}/`);
}

function trimmed(address: string): string {
  return address.trim().replace(/\/+$/, "");
}

function permittedEndpoints(read: ReadText): string[] {
  try {
    return read(ENDPOINTS_FILE).split("\n").map(trimmed);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return [];
    throw error;
  }
}

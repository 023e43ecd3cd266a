// Opens databases with the addon that `deno task engine` has built, or else with the published one, whose adapter is loaded
// only then. docs/internals/storage.md, "Loading the addon".

import { existsSync, readdirSync } from "node:fs";
import { utf8 } from "../../../src/base/bytes.ts";
import { realTime } from "../../../src/base/real_time.ts";
import type { Backend, BackendOptions } from "../backend.ts";
import { refusalToOpen } from "../level_errors.ts";
import { inventoryOf } from "../level_inventory.ts";
import { createIfMissing } from "../new_database.ts";
import { LINK_SUFFIX } from "../table_links.ts";
import { loadFailure, native } from "./built/binding.ts";
import { openBuilt } from "./built/built_backend.ts";

/** The longest delay of a job's result. A loop of short reads lost about one wakeup in 100,000. */
const WAKE_MS = 250;

// Deno looks for the results of native jobs before it registers its waker, so a result that arrives in between does not wake
// the thread. Any later event delivers it. This timer provides one for both addons, and keeps no thread alive.
realTime.setInterval(() => {}, WAKE_MS).unref();

/** Why this thread uses the published addon; `undefined` if it uses the built one. */
export const fallbackReason: string | undefined = loadFailure;

/** Whether this thread uses the built addon. */
export const isBuiltAddon: boolean = fallbackReason === undefined;

const published = isBuiltAddon ? undefined : await import("./published/published_backend.ts");

/** Why LevelDB's memory mapping could not be turned off in this thread; `undefined` if it is off. */
export const mappingError: string | undefined = published?.mappingError;

/** What the databases of all threads do on one disk. The published addon reports nothing, so both fields stay 0. */
export interface DiskActivity {
  /** The serial number of the oldest running read, or 0. */
  readonly oldestRead: number;
  readonly syncedFiles: number;
}

/** Returns the activity of the databases that were opened with this `disk`, without any I/O. */
export function diskActivity(disk: string): DiskActivity {
  const [oldestRead = 0, syncedFiles = 0] = isBuiltAddon
    ? new Float64Array(native.measureDisk(utf8(disk)))
    : [];
  return { oldestRead, syncedFiles };
}

/** Checks the files of a database, and opens it. */
export async function openBackend(dir: string, options: BackendOptions): Promise<Backend> {
  if (options.createIfMissing) await createIfMissing(dir);
  if (published !== undefined) return await published.openPublished(dir, options);
  if (!options.isInUse && existsSync(dir)) {
    const { problem } = inventoryOf(dir);
    if (problem !== "") throw refusalToOpen(dir, problem);
  }
  return await openBuilt(dir, options, await removeLinks(dir));
}

/** Verifies and removes the links that the published addon has left after a crash. @returns The corruption that they mark. */
async function removeLinks(dir: string): Promise<string | undefined> {
  try {
    if (!readdirSync(dir).some((name) => name.endsWith(LINK_SUFFIX))) return undefined;
  } catch {
    // The database is new, or opening it reports the error.
    return undefined;
  }
  const { TableLinks } = await import("./published/compacted_files.ts");
  const links = new TableLinks(dir);
  await links.close();
  return links.damage;
}

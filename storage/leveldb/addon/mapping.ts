// Turns off LevelDB's memory mapping. By default LevelDB maps the first 1000 table files, and the kernel reads up to 512 KB
// around each row that is looked up in a mapping. With read calls a row costs only its block, and sequential reads (scans,
// compactions) still get read-ahead. The addon has no option for this, but it exports LevelDB's function that sets the limit.
// Invariant: that function aborts the process once a database has been opened, so only the thread that owns a copy of the
// library calls it, once. docs/internals/storage.md, "Reads beyond memory".

import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const SYMBOLS = {
  /** `leveldb::EnvPosixTestHelper::SetReadOnlyMMapLimit(int)`. */
  setMapsMax: {
    name: "_ZN7leveldb18EnvPosixTestHelper20SetReadOnlyMMapLimitEi",
    parameters: ["i32"],
    result: "void",
  },
} as const;

let isOwner = false;
/** Set from the loading of the library until the call. */
let setMapsMax: ((count: number) => void) | undefined;

/**
 * Declares that no other thread opens a database with this thread's copy of the library before this one has loaded it, and
 * that this one has not opened any yet. This holds for the main thread when a role starts, and for a new thread with a copy of
 * its own (roles/process/extraction.ts). Test files share one copy in one process, so they must not call this.
 */
export function claimLibrary(): void {
  isOwner = true;
  disableMapping();
}

/** Called while the library's file still exists. @returns The reason if mapping cannot be turned off. */
export function libraryLoaded(): string | undefined {
  try {
    const entry = import.meta.resolve("classic-level");
    const builds = createRequire(entry)("node-gyp-build") as { path(folder: string): string };
    const file = builds.path(fileURLToPath(new URL(".", entry)));
    ({ setMapsMax } = Deno.dlopen(file, SYMBOLS).symbols);
  } catch (error) {
    return String(error);
  }
  disableMapping();
  return undefined;
}

function disableMapping(): void {
  if (!isOwner) return;
  setMapsMax?.(0);
  setMapsMax = undefined;
}

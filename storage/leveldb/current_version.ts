// Finds the SST files that a directory's database consists of now. A database that is open in this thread knows them, so its
// manifest, which may have megabytes of history, is not parsed. docs/internals/storage.md, "Hard-link copies".

import type { Backend, PinnedVersion } from "./backend.ts";
import { type LevelVersion, readVersion } from "./level_manifest.ts";

/** The open databases of this thread, by their directories. */
export const openBackends: Map<string, Pick<Backend, "pin">> = new Map();

/** Lists the files, and keeps them from being deleted if the database can do that. */
export function pinVersion(dir: string): PinnedVersion {
  return openBackends.get(dir)?.pin() ?? { version: readVersion(dir) };
}

/** Lists the files, which may be compacted at any time. */
export function currentVersion(dir: string): LevelVersion {
  const { version, release } = pinVersion(dir);
  release?.();
  return version;
}

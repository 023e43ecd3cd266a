// How many databases a shard keeps open although they are idle. docs/internals/storage.md, "Idle databases".

import { isBuiltAddon } from "../../../storage/leveldb/addon/level_library.ts";
import { native } from "../../../storage/leveldb/addon/built/binding.ts";

/** A shard keeps this many open even if resources are short. */
const KEPT_MIN = 128;
/** Databases may take this part of the file limit. The rest is for SST files, logs and connections. */
const FILES_PART = 1 / 4;
const FILES_PER_DATABASE = 2;

/** What one shard has available. */
export interface ShardResources {
  /** Its part of the process's file limit. */
  readonly files: number;
  readonly isMemoryShort: boolean;
}

/** Resolves the setting `engine-databases-kept-open`. */
export function databasesKeptOpen(setting: number | "auto", resources: ShardResources): number {
  if (setting !== "auto") return setting;
  if (resources.isMemoryShort) return KEPT_MIN;
  return Math.max(KEPT_MIN, resources.files * FILES_PART / FILES_PER_DATABASE);
}

/** The process's file limit. It is 0 with the published addon, whose open databases hold indexes and SST files without a limit. */
export function budgetedFiles(): number {
  return isBuiltAddon ? native.descriptorLimit() : 0;
}

// Loads classic-level with its published addon. Each thread loads its own copy of the file, which is a separate instance of
// LevelDB with its own compaction thread. docs/internals/storage.md, "Loading the addon".

import type * as Level from "classic-level";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { messageOf } from "../../../../src/base/errors.ts";
import { withPrivateCopy } from "../private_copy.ts";
import { disableMapping } from "./memory_mapping.ts";

const ENTRY = import.meta.resolve("classic-level");
const require = createRequire(ENTRY);

/** Makes the package use a new copy of its addon, by way of this thread's module cache. */
function install(copy: string): void {
  const addon: unknown = require(copy);
  const binding = require.resolve("./binding.js");
  require.cache[binding] = require.cache[require.resolve(copy)];
  if (require(binding) !== addon) throw new Error("The package loaded another file");
  disableMapping(copy);
}

/** Without a copy, the package loads its own file, which maps table files. @returns Why that happened. */
function load(): string | undefined {
  try {
    const builds = require("node-gyp-build") as { path(directory: string): string };
    withPrivateCopy(builds.path(fileURLToPath(new URL(".", ENTRY))), install);
    return undefined;
  } catch (error) {
    return `${messageOf(error)}. TMPDIR must name a writable directory that is not mounted noexec`;
  }
}

/** Why LevelDB's memory mapping could not be turned off in this thread; `undefined` if it is off. */
export const mappingError: string | undefined = load();

/** A LevelDB database. */
export const ClassicLevel = (require(fileURLToPath(ENTRY)) as typeof Level).ClassicLevel;
/** A LevelDB database. */
export type ClassicLevel<Key = string, Value = string> = Level.ClassicLevel<Key, Value>;

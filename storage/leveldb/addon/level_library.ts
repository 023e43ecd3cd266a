// Loads classic-level, whose published build is used unmodified. Each thread that imports this module copies the addon to a
// new file and loads that, in every packaging. A new file is a new instance of LevelDB, which has two consequences:
// - It has its own compaction thread, so a compaction in one shard or restore does not delay a checkpoint in another.
// - It has no open database yet, which is the condition for turning off memory mapping: LevelDB's function for that aborts
//   the process otherwise. Invariant: the function is called only on a file that this thread has just written.
// docs/internals/storage.md, "Loading the addon".

import type * as Level from "classic-level";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { messageOf } from "../../../src/base/errors.ts";

const SYMBOLS = {
  /** `leveldb::EnvPosixTestHelper::SetReadOnlyMMapLimit(int)`. The addon has no option for this limit. */
  setMapsMax: {
    name: "_ZN7leveldb18EnvPosixTestHelper20SetReadOnlyMMapLimitEi",
    parameters: ["i32"],
    result: "void",
  },
} as const;

const ENTRY = import.meta.resolve("classic-level");
const require = createRequire(ENTRY);

/** Loads a copy of the addon, so that the package finds it in this thread's module cache. */
function loadPrivateCopy(): void {
  const builds = require("node-gyp-build") as { path(directory: string): string };
  const original = require.resolve(builds.path(fileURLToPath(new URL(".", ENTRY))));
  const directory = Deno.makeTempDirSync({ prefix: "pegasus-addons-" });
  try {
    const copy = `${Deno.realPathSync(directory)}/classic-level.node`;
    // A compiled executable can read its embedded files, but not copy them.
    Deno.writeFileSync(copy, Deno.readFileSync(original), { createNew: true });
    const addon: unknown = require(copy);
    require.cache[original] = require.cache[copy];
    Deno.dlopen(copy, SYMBOLS).symbols.setMapsMax(0);
    if (require("./binding.js") !== addon) throw new Error("The package loaded another file");
  } finally {
    // A loaded library no longer needs its file.
    Deno.removeSync(directory, { recursive: true });
  }
}

/** Without a copy, the package loads its own file, which all threads share and which maps table files. */
function tryPrivateCopy(): string | undefined {
  try {
    loadPrivateCopy();
    return undefined;
  } catch (error) {
    return `${messageOf(error)}. TMPDIR must name a writable directory that is not mounted noexec`;
  }
}

/** Why LevelDB's memory mapping could not be turned off in this thread; `undefined` if it is off. */
export const mappingError: string | undefined = tryPrivateCopy();

/** A LevelDB database. */
export const ClassicLevel = (require(fileURLToPath(ENTRY)) as typeof Level).ClassicLevel;
/** A LevelDB database. */
export type ClassicLevel<Key = string, Value = string> = Level.ClassicLevel<Key, Value>;

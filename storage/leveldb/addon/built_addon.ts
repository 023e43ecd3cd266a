// Identifies the addon that `deno task engine` builds. Its file name includes a hash of its sources and compiler flags, so a
// build of another version is never loaded. docs/internals/storage.md, "The two addons".

import { createHash } from "node:crypto";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";

/**
 * The flags for every source file. Assertions stay enabled: blocks are verified before they are parsed, so a failed assertion
 * means a bug, and stopping is safer than writing a wrong file.
 */
export const COMPILER_FLAGS: readonly string[] = [
  ...["-O2", "-std=c++17", "-fPIC", "-fno-exceptions", "-fvisibility=hidden", "-w", "-pthread"],
  ...["-DSNAPPY=1", "-DHAVE_CONFIG_H=1", "-DLEVELDB_PLATFORM_POSIX=1", "-DOS_LINUX=1"],
  "-DLEVELDB_ATOMIC_PRESENT=1",
];

/** Returns an addon's soname. No file has that path, but the dynamic linker finds a loaded instance by it. */
export function sonameOf(path: string): string {
  return `/nonexistent/${basename(path)}`;
}

/** The directory of built addons, relative to the project's root. */
export const ADDON_DIRECTORY = "dist/engine";

/** Returns the changes to classic-level's sources, as a unified diff. */
export function readPatch(): string {
  return Deno.readTextFileSync(new URL("classic-level.patch", import.meta.url));
}

/** Returns the names and texts of the binding's C++ files. */
export function readBinding(): [name: string, text: string][] {
  const directory = new URL("native/", import.meta.url);
  return [...Deno.readDirSync(directory)].map(({ name }) => name)
    .filter((name) => /^\w+\.(cc|h)$/.test(name)).sort()
    .map((name) => [name, Deno.readTextFileSync(new URL(name, directory))]);
}

/** Returns the absolute path of the built addon for a target triple, whether or not it exists. */
export function builtAddonPath(target: string = Deno.build.target): string {
  const hash = createHash("sha256").update(readPatch()).update(COMPILER_FLAGS.join(" "));
  hash.update(readBinding().join());
  const name = `classic-level-${hash.digest("hex").slice(0, 12)}-${target}.node`;
  return fileURLToPath(new URL(`../../../${ADDON_DIRECTORY}/${name}`, import.meta.url));
}

/** Describes the fallback in warnings. */
export const PUBLISHED_ADDON =
  "the published LevelDB addon, which is slower beyond memory and does not verify every read";

/** Tells how to get the built addon. */
export const ADDON_REMEDY =
  'install g++ and run "pegasus engine" ("deno task engine" in a checkout), or build the executable again';

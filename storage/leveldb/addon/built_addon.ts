// Identifies the addon that `deno task engine` builds. Its file name includes a hash of its sources and compiler flags, so a
// build of another version is never loaded. docs/internals/storage.md, "The two addons".

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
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

/** Whether PEGASUS_ENGINE_ADDON has a word: "published" selects that addon, and "any" lets a replica server run on it. */
export function hasAddonChoice(word: "published" | "any"): boolean {
  return (Deno.env.get("PEGASUS_ENGINE_ADDON") ?? "").split(",").includes(word);
}

/** The C++ compilers that a build tries, unless `CXX` names one. */
export const COMPILERS: readonly string[] = ["c++", "g++", "clang++"];

/** The remedy for executables and images, which cannot build their own engine. */
export const PACKAGE_REMEDY =
  "use a release, or build this executable again with g++ on a distribution no newer than this one";

/** Whether this installation has LevelDB's sources. */
export function hasEngineSources(): boolean {
  try {
    return !Deno.build.standalone &&
      existsSync(new URL("deps", import.meta.resolve("classic-level")));
  } catch {
    // A compiled executable may not resolve the package to a file.
    return false;
  }
}

/** Tells how this installation gets the built addon on this machine. @param program How the user runs this program, if known */
export function addonRemedy(program?: string): string {
  if (Deno.build.os !== "linux") return "use Linux or the container image";
  if (!hasEngineSources()) return PACKAGE_REMEDY;
  // Without this permission, the search would prompt on a terminal.
  const maySearch = Deno.permissions.querySync({ name: "read" }).state === "granted";
  const hasCompiler = Deno.env.has("CXX") || maySearch && (Deno.env.get("PATH") ?? "").split(":")
        .some((dir) => COMPILERS.some((name) => existsSync(`${dir}/${name}`)));
  const command = program === undefined
    ? '"pegasus engine" ("deno task engine" in a checkout)'
    : `"${program} engine"`;
  return `${hasCompiler ? "" : "install g++ and "}run ${command}`;
}

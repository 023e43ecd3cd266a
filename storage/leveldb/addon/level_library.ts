// Loads classic-level with the addon that `deno task engine` has built, or else with the published one and its workarounds.
// Each thread that imports this module loads its own copy of the addon. A copy is a separate instance of LevelDB with its own
// compaction thread, so a compaction in one shard or restore does not delay a checkpoint in another.
// docs/internals/storage.md, "Loading the addon".

import type * as Level from "classic-level";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { messageOf } from "../../../src/base/errors.ts";
import { builtAddonPath } from "./built_addon.ts";

const ENTRY = import.meta.resolve("classic-level");
const require = createRequire(ENTRY);

/** Makes the package use the addon in this file, by way of this thread's module cache. */
function install(path: string): void {
  const addon: unknown = require(path);
  const binding = require.resolve("./binding.js");
  require.cache[binding] = require.cache[require.resolve(path)];
  if (require(binding) !== addon) throw new Error("The package loaded another file");
}

/** Installs a new copy of an addon. @param prepare Runs after the copy is loaded, and before its file is deleted. */
function installCopy(original: string, prepare?: (copy: string) => void): void {
  const directory = Deno.makeTempDirSync({ prefix: "pegasus-addons-" });
  try {
    const copy = `${Deno.realPathSync(directory)}/classic-level.node`;
    // A compiled executable can read its embedded files, but not copy them.
    Deno.writeFileSync(copy, Deno.readFileSync(original), { createNew: true });
    install(copy);
    prepare?.(copy);
  } finally {
    Deno.removeSync(directory, { recursive: true });
  }
}

/** @returns Why the built addon is not used; `undefined` if it is. */
function loadBuilt(): string | undefined {
  if (Deno.env.get("PEGASUS_ENGINE_ADDON") === "published") {
    return "PEGASUS_ENGINE_ADDON selects the published addon";
  }
  try {
    const path = builtAddonPath();
    if (!existsSync(path)) return "The storage engine has not been built";
    try {
      installCopy(path);
    } catch {
      // Without a usable temporary directory, all threads share one instance.
      install(path);
    }
    return undefined;
  } catch (error) {
    return `The built storage engine cannot be loaded: ${messageOf(error)}`;
  }
}

/** Without a copy, the package loads its own file, which maps table files. @returns Why that happened. */
async function loadPublished(): Promise<string | undefined> {
  const { disableMapping } = await import("./published/memory_mapping.ts");
  try {
    const builds = require("node-gyp-build") as { path(directory: string): string };
    installCopy(builds.path(fileURLToPath(new URL(".", ENTRY))), disableMapping);
    return undefined;
  } catch (error) {
    return `${messageOf(error)}. TMPDIR must name a writable directory that is not mounted noexec`;
  }
}

/** Why this thread uses the published addon; `undefined` if it uses the built one. */
export const fallbackReason: string | undefined = loadBuilt();

/** Whether this thread uses the built addon. */
export const isBuiltAddon: boolean = fallbackReason === undefined;

/** Why LevelDB's memory mapping could not be turned off in this thread; `undefined` if it is off. */
export const mappingError: string | undefined = isBuiltAddon ? undefined : await loadPublished();

/** A LevelDB database. */
export const ClassicLevel = (require(fileURLToPath(ENTRY)) as typeof Level).ClassicLevel;
/** A LevelDB database. */
export type ClassicLevel<Key = string, Value = string> = Level.ClassicLevel<Key, Value>;

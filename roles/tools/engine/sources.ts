// Reads the C++ sources of the installed classic-level package, and applies the project's patch to them in memory.

import { createHash } from "node:crypto";
import { readdirSync } from "node:fs";
import { applyPatch, parsePatch } from "diff";

/** The texts of source files, by their paths within the package. */
export type Sources = ReadonlyMap<string, string>;

/** The line of the patch that names the sources for which it was written. */
const SOURCES_HASH = /^Sources: sha256 ([0-9a-f]{64})$/m;

/** Returns the C++ files of the package. */
export function readSources(packageDir: string): Sources {
  const names = readdirSync(`${packageDir}/deps`, { recursive: true, encoding: "utf8" });
  const paths = ["binding.cc", ...names.map((name) => `deps/${name}`)];
  return new Map(
    paths.filter((path) => /\.(cc|h)$/.test(path)).sort()
      .map((path) => [path, Deno.readTextFileSync(`${packageDir}/${path}`)]),
  );
}

/** @throws {Error} If the patch was written for other sources, or does not apply exactly. */
export function patchSources(sources: Sources, patch: string): Sources {
  const hash = createHash("sha256");
  for (const [path, text] of sources) hash.update(`${path}\0${text}\0`);
  const [found, expected] = [hash.digest("hex"), SOURCES_HASH.exec(patch)?.[1]];
  if (found !== expected) {
    throw new Error(
      `The sources of classic-level have the hash ${found}, but classic-level.patch was written ` +
        `for ${expected}; install the pinned package again, or review the patch for these sources`,
    );
  }
  const patched = new Map(sources);
  for (const change of patch.split(/^## .*\n[^]*?^(?=--- )/m).slice(1).flatMap(parsePatch)) {
    const path = change.oldFileName!;
    const text = applyPatch(patched.get(path) ?? "", change);
    if (text === false) throw new Error(`classic-level.patch does not apply to ${path}`);
    patched.set(path, text);
  }
  return patched;
}

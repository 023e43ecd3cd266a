// Finds the test files whose result can depend on the storage engine's addon.

import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { ROOT } from "./tiers.ts";

const ADDON = "storage/leveldb/addon/";
/** Every relative path of a module counts, so that workers and programs that a file starts are followed too. */
const MODULE = /["`](\.{0,2}\/?[\w./]+\.ts)["`]/g;

const referenced = new Map<string, string[]>();

function referencesOf(file: string): string[] {
  if (!referenced.has(file)) {
    const text = Deno.readTextFileSync(ROOT + file).replace(/^import type [^;]*;/gm, "");
    const paths = [...text.matchAll(MODULE)].map(([, path]) => join(dirname(file), path!));
    referenced.set(file, paths.filter((path) => existsSync(ROOT + path)));
  }
  return referenced.get(file)!;
}

/** Whether a file, given by its path from the root, loads the addon or starts a program that does. */
export function loadsEngine(file: string): boolean {
  const reached = new Set([file]);
  for (const one of reached) {
    if (one.startsWith(ADDON)) return true;
    for (const next of referencesOf(one)) reached.add(next);
  }
  return false;
}

// A copy of the project that contains only what the program needs at run time. Packages are built from it, because Deno 2.4
// ignores `--exclude` within node_modules.

import { basename } from "node:path";
import { ADDON_DIRECTORY } from "../../../storage/leveldb/addon/built_addon.ts";
import { markCommit, run } from "./steps.ts";
import { unusedIn } from "./targets.ts";
import { removeTestTools } from "./test_tools.js";

const PARTS = ["deno.json", "deno.lock", "package.json", "roles", "src", "storage", "node_modules"];

/**
 * Copies the project in `root`, whose packages must be installed, to the new directory `app`.
 *
 * @param addon The path of the built engine, if there is one.
 */
export async function stageProgram(
  root: string,
  app: string,
  target: string,
  addon: string | undefined,
): Promise<void> {
  Deno.mkdirSync(app, { recursive: true });
  // A part may be a symbolic link, through which the removals below would reach the original.
  await run(["cp", "-aH", ...PARTS.map((part) => `${root}/${part}`), app]);
  markCommit(app);
  if (addon !== undefined) {
    Deno.mkdirSync(`${app}/${ADDON_DIRECTORY}`, { recursive: true });
    Deno.copyFileSync(addon, `${app}/${ADDON_DIRECTORY}/${basename(addon)}`);
  }
  removeTestTools(app);
  for (const path of unusedIn(app, target)) Deno.removeSync(path, { recursive: true });
}

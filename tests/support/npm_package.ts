// The npm package of this checkout, built once for all tests of a run.

import { fileURLToPath } from "node:url";
import { buildPackage } from "../../roles/tools/package/npm.ts";
import { cached } from "./run_cache.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url)).replace(/\/$/, "");

/** Returns the path of the archive. */
export async function npmPackage(): Promise<string> {
  const dir = await cached("npm", async (dir) => {
    Deno.renameSync(await buildPackage(ROOT, `${dir}/dist`), `${dir}/package.tgz`);
  });
  return `${dir}/package.tgz`;
}

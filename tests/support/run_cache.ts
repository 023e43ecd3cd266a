// Results of expensive builds that several test files need. The runner provides one directory for a whole run.

import { existsSync } from "node:fs";

/** The environment variable that names the directory. */
export const CACHE_VARIABLE = "TEST_RUN_CACHE";

let root = Deno.env.get(CACHE_VARIABLE);

/** Without the runner, the cache lasts as long as the test file. */
function privateCache(): string {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-cache-" });
  globalThis.addEventListener("unload", () => Deno.removeSync(dir, { recursive: true }));
  return dir;
}

/** Returns the directory `name`, which `build` fills for the first caller. Callers must not change it. */
export async function cached(name: string, build: (dir: string) => Promise<void>): Promise<string> {
  const dir = `${Deno.realPathSync(root ??= privateCache())}/${name}`;
  using lock = Deno.openSync(`${dir}.lock`, { create: true, write: true });
  await lock.lock(true);
  if (!existsSync(`${dir}.done`)) {
    if (existsSync(dir)) Deno.removeSync(dir, { recursive: true });
    Deno.mkdirSync(dir);
    await build(dir);
    Deno.writeTextFileSync(`${dir}.done`, "");
  }
  return dir;
}

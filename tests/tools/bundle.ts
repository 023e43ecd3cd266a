// Bundles the program for the tiers that start thousands of processes. Deno spends more time on each of the 500 modules
// of a server than on running it, so a process starts from the bundle with about half the CPU time.

import { cpSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { ROOT } from "./tiers.ts";

const FOLDERS = ["roles", "src", "storage"];
/** The programs of processes and threads. Each becomes an entry point of the bundle. */
const ENTRY = /^roles\/(main|.*_worker)\.ts$/;

function sourcesIn(folder: string): string[] {
  return [...Deno.readDirSync(ROOT + folder)].flatMap(({ name, isDirectory }) => {
    if (isDirectory) return sourcesIn(`${folder}/${name}`);
    return /\.[jt]s$/.test(name) ? [`${folder}/${name}`] : [];
  });
}

/** Makes `import.meta.url` lead to the bundle where it names an entry point, and otherwise to the checkout. */
function relocated(path: string, out: string): string {
  const source = pathToFileURL(ROOT + path);
  // The bundle does not change when the checkout does.
  if (path === "storage/fs/program_files.ts") return Deno.readTextFileSync(source);
  const bundled = pathToFileURL(out + path.slice("roles".length));
  return Deno.readTextFileSync(source)
    .replace(/(main|_worker)\.ts", import\.meta\.url/g, (_, name) => `${name}.js", "${bundled}"`)
    .replaceAll("import.meta.url", () => `"${source}"`);
}

/**
 * Builds the bundle in the new directory `dir`, and returns the path of its main module.
 *
 * @throws {Error} If `deno bundle` fails.
 */
export async function bundle(dir: string): Promise<string> {
  const out = `${dir}/out`;
  const sources = FOLDERS.flatMap(sourcesIn);
  for (const path of sources) {
    Deno.mkdirSync(`${dir}/${path}`.replace(/\/[^/]*$/, ""), { recursive: true });
    Deno.writeTextFileSync(`${dir}/${path}`, relocated(path, out));
  }
  for (const name of ["deno.json", "deno.lock"]) cpSync(ROOT + name, `${dir}/${name}`);
  // That field describes the client library, and would let the bundler drop imports that servers need.
  const { sideEffects: _, ...manifest } = JSON.parse(Deno.readTextFileSync(`${ROOT}package.json`));
  Deno.writeTextFileSync(`${dir}/package.json`, JSON.stringify(manifest));
  Deno.symlinkSync(`${ROOT}node_modules`, `${dir}/node_modules`);
  // These packages locate their own files.
  const external = ["classic-level", "node-api-headers"].map((name) => `--external=${name}`);
  const flags = ["--quiet", "--code-splitting", ...external, `--outdir=${out}`];
  const { success, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["bundle", ...flags, ...sources.filter((path) => ENTRY.test(path))],
    cwd: dir,
  }).output();
  if (!success) throw new Error(new TextDecoder().decode(stderr));
  return `${out}/main.js`;
}

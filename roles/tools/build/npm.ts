// `deno task npm`: the client library as a package for Node.js, dist/npm/<name>-<version>.tgz. What it is stands in
// package.json, how it is compiled in npm_prepare.js, which npm runs. It is made of a copy, because npm must not touch
// the packages that Deno has installed. Page: docs/develop/client-typescript.md, "Node.js".

import { fileURLToPath } from "node:url";
import { markCommit } from "./commit_mark.ts";

/** What npm needs of the project. */
const PARTS = ["package.json", "LICENSE", "deno.json", "deno.lock", "src", "storage", "roles"];

/**
 * Builds the package of the project in `root`.
 *
 * @param dir Absolute path of the directory for the archive.
 * @returns Absolute path of the archive.
 * @throws {Error} If something does not compile, or a tool is missing.
 */
export async function buildPackage(root: string, dir: string): Promise<string> {
  const staging = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-npm-" }));
  try {
    const sources = PARTS.map((part) => `${root}/${part}`);
    await run(["cp", "-r", ...sources, staging], root);
    markCommit(staging);
    Deno.copyFileSync(`${root}/src/client/README.md`, `${staging}/README.md`);
    Deno.mkdirSync(dir, { recursive: true });
    const args = ["npm", "pack", "--silent", "--pack-destination", dir];
    return `${dir}/${(await run(args, staging)).trim().split("\n").at(-1)}`;
  } finally {
    Deno.removeSync(staging, { recursive: true });
  }
}

/** @returns What it printed. @throws {Error} If it failed, with what it said. */
async function run(words: readonly string[], cwd: string): Promise<string> {
  const [command, ...args] = words;
  const { code, stdout, stderr } = await new Deno.Command(command!, { args, cwd }).output();
  const decoder = new TextDecoder();
  if (code === 0) return decoder.decode(stdout);
  const said = `${decoder.decode(stdout)}${decoder.decode(stderr)}`.trim();
  throw new Error(`"${words.join(" ")}" failed:\n${said}`);
}

if (import.meta.main) {
  const root = fileURLToPath(new URL("../../..", import.meta.url)).replace(/\/$/, "");
  try {
    console.log(await buildPackage(root, `${Deno.cwd()}/dist/npm`));
  } catch (error) {
    console.error(error instanceof Error ? error.message : String(error));
    Deno.exit(1);
  }
}

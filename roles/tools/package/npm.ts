// `deno task npm`: the client library as a package for Node.js, dist/npm/<name>-<version>.tgz. What it is stands in
// package.json, how it is compiled in npm_prepare.js, which npm runs. It is made of a copy, because npm must not touch
// the packages that Deno has installed. Page: docs/develop/client-typescript.md, "Node.js".

import { resolve } from "node:path";
import { runCommand } from "../../process/command_line.ts";
import { markCommit, ROOT, run } from "./steps.ts";

/** What npm needs of the project. */
const PARTS = [
  "package.json",
  "LICENSE",
  "deno.json",
  "deno.lock",
  "src",
  "storage",
  "roles",
  ...["alerts.yaml", "grafana.json", "prometheus.yml"].map((name) => `docs/deploy/${name}`),
];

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
    await run(["cp", "-r", "--parents", ...PARTS, staging], { cwd: root });
    markCommit(staging);
    Deno.copyFileSync(`${root}/src/client/README.md`, `${staging}/README.md`);
    Deno.mkdirSync(dir, { recursive: true });
    const args = ["npm", "pack", "--loglevel=error", "--pack-destination", dir];
    return `${dir}/${(await run(args, { cwd: staging })).trim().split("\n").at(-1)}`;
  } finally {
    Deno.removeSync(staging, { recursive: true });
  }
}

if (import.meta.main) {
  const main = async () => console.log(await buildPackage(ROOT, resolve("dist/npm")));
  Deno.exit(await runCommand("Usage: deno task npm", {}, Deno.args, main));
}

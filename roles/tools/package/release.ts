// `deno task release`: everything of one version in dist/: an executable for each machine, the package for Node.js, what
// the image is made of, and SHA256SUMS, which `sha256sum -c` reads. Words after the task name the machines; without
// words, this one. Invariant: SHA256SUMS names exactly what this run made. Page: docs/start/install.md, "Install".

import { resolve } from "node:path";
import { runCommand, UsageError } from "../../process/command_line.ts";
import { VERSION } from "../../process/version.ts";
import { compile, isTarget } from "./compile.ts";
import { buildPackage } from "./npm.ts";
import { ROOT, run, sha256, withCommit } from "./steps.ts";
import { createDirectory, replaceFile, syncPath } from "../../../storage/fs/durable_file.ts";
import { buildAddon } from "../engine/build.ts";

/** What the Dockerfile copies, and the file itself. */
const IMAGE_PARTS = [
  ...["Dockerfile", ".dockerignore", "deno.json", "deno.lock", "package.json"],
  ...["src", "storage", "roles"],
];

/** An archive for `docker build - < FILE`. @returns Its name. */
async function packImage(root: string, dir: string): Promise<string> {
  const name = `pegasus-${VERSION}-image.tar.gz`;
  await withCommit(root, () => run(["tar", "czf", `${dir}/${name}`, "-C", root, ...IMAGE_PARTS]));
  return name;
}

/** Makes everything in `dir`, then writes the sums. @throws {Error} At the first that fails. */
async function release(root: string, targets: readonly string[], dir: string): Promise<string[]> {
  createDirectory(dir);
  const names: string[] = [];
  for (const target of targets) {
    const name = `pegasus-${VERSION}-${target}`;
    const addon = await buildAddon({ target, isPortable: true, report: console.error });
    await compile(root, target, `${dir}/${name}`, addon);
    names.push(name);
  }
  names.push((await buildPackage(root, dir)).slice(dir.length + 1), await packImage(root, dir));
  const sums = names.map((name) => `${sha256(Deno.readFileSync(`${dir}/${name}`))}  ${name}\n`);
  for (const name of names) syncPath(`${dir}/${name}`);
  replaceFile(`${dir}/SHA256SUMS`, sums.join(""));
  return sums;
}

const USAGE = "Usage: deno task release [target ...]\n\nTargets: see deno task compile --help";

async function main(_flags: unknown, words: readonly string[]): Promise<void> {
  const targets = words.length > 0 ? words : [Deno.build.target];
  const unknown = targets.filter((target) => !isTarget(target));
  if (unknown.length > 0) {
    throw new UsageError(
      `Cannot compile for "${unknown.join('", "')}"; see deno task compile --help`,
    );
  }
  console.log((await release(ROOT, targets, resolve("dist"))).join("").trimEnd());
}

if (import.meta.main) Deno.exit(await runCommand(USAGE, {}, Deno.args, main));

// `deno task release`: everything of one version in dist/: an executable for each machine, the package for Node.js, what
// the image is made of, and SHA256SUMS, which `sha256sum -c` reads. Words after the task name the machines; without
// words, this one. Invariant: SHA256SUMS names exactly what this run made. Page: docs/start/install.md, "Install".

import { fileURLToPath } from "node:url";
import { VERSION } from "../../process/version.ts";
import { withCommit } from "./commit_mark.ts";
import { compile, isTarget } from "./compile.ts";
import { buildPackage } from "./npm.ts";

/** What the Dockerfile copies, and the file itself. */
const IMAGE_PARTS = [
  ...["Dockerfile", ".dockerignore", "deno.json", "deno.lock", "package.json"],
  ...["src", "storage", "roles"],
];

/** An archive for `docker build - < FILE`. @returns Its name. */
async function packImage(root: string, dir: string): Promise<string> {
  const name = `pegasus-${VERSION}-image.tar.gz`;
  await withCommit(root, async () => {
    const args = ["czf", `${dir}/${name}`, "-C", root, ...IMAGE_PARTS];
    const { code, stderr } = await new Deno.Command("tar", { args }).output();
    if (code !== 0) throw new Error(`"tar" failed: ${new TextDecoder().decode(stderr).trim()}`);
  });
  return name;
}

/** Makes everything in `dir`, then writes the sums. @throws {Error} At the first that fails. */
export async function release(root: string, targets: readonly string[], dir: string) {
  Deno.mkdirSync(dir, { recursive: true });
  const names: string[] = [];
  for (const target of targets) {
    const name = `pegasus-${VERSION}-${target}`;
    await compile(root, target, `${dir}/${name}`);
    names.push(name);
  }
  names.push((await buildPackage(root, dir)).slice(dir.length + 1), await packImage(root, dir));
  const sums: string[] = [];
  for (const name of names) {
    const bytes = Deno.readFileSync(`${dir}/${name}`);
    const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));
    const sum = [...digest].map((byte) => byte.toString(16).padStart(2, "0")).join("");
    sums.push(`${sum}  ${name}\n`);
  }
  Deno.writeTextFileSync(`${dir}/SHA256SUMS`, sums.join(""));
  return sums;
}

if (import.meta.main) {
  const root = fileURLToPath(new URL("../../..", import.meta.url)).replace(/\/$/, "");
  if (Deno.args.includes("--help")) {
    console.log("Usage: deno task release [target ...]\n\nTargets: see deno task compile --help");
    Deno.exit(0);
  }
  const targets = Deno.args.length > 0 ? Deno.args : [Deno.build.target];
  const unknown = targets.filter((target) => !isTarget(target));
  if (unknown.length > 0) {
    console.error(`Cannot compile for "${unknown.join('", "')}"; see deno task compile --help`);
    Deno.exit(2);
  }
  try {
    console.log((await release(root, targets, `${Deno.cwd()}/dist`)).join("").trimEnd());
  } catch (error) {
    console.error(error instanceof Error ? error.message : String(error));
    Deno.exit(1);
  }
}

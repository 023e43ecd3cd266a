// The program as one self-extracting file, for the hosts of `pegasus init` and for where no runtime stub for
// `deno task compile` can be had. It is a shell script with an archive behind it: the Deno that made it, the
// sources and the packages. Invariant: an extracted directory appears under its name complete or not at
// all, and its name tells its content, so that starts at the same time and other versions do no harm; only the
// user who starts it can have put it there.

import { dirname } from "node:path";
import { buildAddonIfPossible } from "../engine/build.ts";
import { stageProgram } from "./staged_program.ts";
import { run, sha256 } from "./steps.ts";
import { createDirectory, publishFile } from "../../../storage/fs/durable_file.ts";

/** The script in front of the archive. @param key Names the content of the archive. */
export function launcher(key: string): string {
  const lines = [
    "#!/bin/sh",
    "set -eu",
    'self=$(readlink -f "$0")',
    ...Deno.readTextFileSync(new URL("cache.sh", import.meta.url)).split("\n"),
    'unpack() { tail -n +@FIRST@ "$self" | tar xzf - -C "$part"; }',
    `prepare_cache ${key} unpack`,
    'export PEGASUS_PACKAGE="$self" DENO_DIR="$dir/cache" DENO_NO_UPDATE_CHECK=1',
    'exec "$dir/deno" run --quiet --no-prompt --cached-only --allow-all "$dir/app/roles/main.ts" "$@"',
  ];
  return lines.join("\n").replace("@FIRST@", String(lines.length + 1)) + "\n";
}

/**
 * Packs the project in `root`, whose packages must be installed, with the running Deno.
 *
 * @param output Absolute path of the file to write.
 * @throws {Error} If a part is missing, or if the file does not start.
 */
export async function pack(root: string, output: string): Promise<void> {
  createDirectory(dirname(output));
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-package-" });
  try {
    const app = `${dir}/content/app`;
    await stageProgram(root, app, Deno.build.target, await buildAddonIfPossible());
    Deno.copyFileSync(Deno.execPath(), `${dir}/content/deno`);
    Deno.chmodSync(`${dir}/content/deno`, 0o755);
    await run(["tar", "czf", `${dir}/content.tar.gz`, "-C", `${dir}/content`, "deno", "app"]);
    const archive = Deno.readFileSync(`${dir}/content.tar.gz`);
    const part = `${output}.part`;
    Deno.writeTextFileSync(part, launcher(sha256(archive).slice(0, 16)));
    Deno.writeFileSync(part, archive, { append: true });
    Deno.chmodSync(part, 0o755);
    await run(["env", `PEGASUS_HOME=${dir}/try`, part, "--version"]);
    publishFile(part, output);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

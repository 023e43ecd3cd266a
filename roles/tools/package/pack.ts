// The program as one self-extracting file, for the hosts of `pegasus init` and for where no runtime stub for
// `deno task compile` can be had. It is a shell script with an archive behind it: the Deno that made it, the
// sources and the packages. Invariant: an extracted directory appears under its name complete or not at
// all, and its name tells its content, so that starts at the same time and other versions do no harm; only the
// user who starts it can have put it there.

import { basename, dirname } from "node:path";
import { ADDON_DIRECTORY } from "../../../storage/leveldb/addon/built_addon.ts";
import { buildAddonIfPossible } from "../engine/build.ts";
import { unusedIn } from "./targets.ts";
import { markCommit, run, sha256 } from "./steps.ts";

/** Parts of the project that the program consists of. */
const PARTS = ["deno.json", "deno.lock", "package.json", "roles", "src", "storage", "node_modules"];

/** The script in front of the archive. @param key Names the content of the archive. */
export function launcher(key: string): string {
  const lines = [
    "#!/bin/sh",
    "set -eu",
    'self=$(readlink -f "$0")',
    "base=${PEGASUS_HOME:-${XDG_CACHE_HOME:-${HOME:+$HOME/.cache}}}",
    'if [ -z "${PEGASUS_HOME:-}" ] && [ -n "$base" ]; then base=$base/pegasus; fi',
    'if [ -z "$base" ]; then',
    "  # A service without a home. Everybody may make names there: it must be ours, and no link.",
    "  base=${TMPDIR:-/tmp}/pegasus-$(id -u)",
    '  mkdir -m 700 "$base" 2>/dev/null || true',
    '  if [ -L "$base" ] || [ ! -d "$base" ] || [ ! -O "$base" ]; then',
    '    echo "Cannot unpack to $base: it belongs to another user. Set PEGASUS_HOME" >&2',
    "    exit 1",
    "  fi",
    "fi",
    `dir=$base/${key}`,
    'if [ ! -x "$dir/deno" ]; then',
    '  part=$dir.$$; mkdir -p "$part"',
    '  tail -n +@FIRST@ "$self" | tar xzf - -C "$part"',
    "  # The second one throws its copy away.",
    '  mv -T "$part" "$dir" 2>/dev/null || rm -rf "$part"',
    "fi",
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
  Deno.mkdirSync(dirname(output), { recursive: true });
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-package-" });
  try {
    const app = `${dir}/content/app`;
    Deno.mkdirSync(app, { recursive: true });
    await run(["cp", "-a", ...PARTS.map((part) => `${root}/${part}`), app]);
    markCommit(app);
    const addon = await buildAddonIfPossible();
    if (addon !== undefined) {
      Deno.mkdirSync(`${app}/${ADDON_DIRECTORY}`, { recursive: true });
      Deno.copyFileSync(addon, `${app}/${ADDON_DIRECTORY}/${basename(addon)}`);
    }
    for (const path of unusedIn(app, Deno.build.target)) {
      // Test tools stay: Deno checks that every package of the lock file is there.
      if (path.includes("/classic-level/")) Deno.removeSync(path, { recursive: true });
    }
    Deno.copyFileSync(Deno.execPath(), `${dir}/content/deno`);
    Deno.chmodSync(`${dir}/content/deno`, 0o755);
    await run(["tar", "czf", `${dir}/content.tar.gz`, "-C", `${dir}/content`, "deno", "app"]);
    const archive = Deno.readFileSync(`${dir}/content.tar.gz`);
    const part = `${output}.part`;
    Deno.writeTextFileSync(part, launcher(sha256(archive).slice(0, 16)));
    Deno.writeFileSync(part, archive, { append: true });
    Deno.chmodSync(part, 0o755);
    await run(["env", `PEGASUS_HOME=${dir}/try`, part, "--version"]);
    Deno.renameSync(part, output);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

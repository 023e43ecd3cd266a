// Where the built engine loads, and what the commands say where it does not.

import assert from "node:assert/strict";
import { basename } from "node:path";
import { missingVersions, RELEASE_BASELINE } from "../../../roles/tools/engine/symbol_versions.ts";
import { ROOT, run } from "../../../roles/tools/package/steps.ts";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { builtAddonPath } from "../../../storage/leveldb/addon/built_addon.ts";
import { builtAddon } from "../../support/addons.ts";
import { needs } from "../../support/requirements.ts";

const RHEL_9 = { GLIBC: "2.34", GLIBCXX: "3.4.29", CXXABI: "1.3.13", GCC: "7.0.0" };

function otherDistribution(): string | undefined {
  const isDebian12 = Deno.readTextFileSync("/etc/os-release").includes("bookworm");
  return isDebian12 ? undefined : "The engine's symbol versions are checked only on Debian 12.";
}

Deno.test("Symbol versions are compared as numbers", () => {
  const known = ["GLIBC_2.3.4", "GLIBC_2.28", "GLIBCXX_3.4.9", "GLIBCXX_TUNABLES", "GCC_3.0"];
  const newer = ["CXXABI_1.3.13", "GLIBCXX_3.4.26", "GLIBC_2.29", "GLIBC_ABI_DT_RELR"];
  const table = utf8(`\0${[...known, ...newer].join("\0")}\0`);
  assert.deepEqual(missingVersions(table, RELEASE_BASELINE), newer);
});

Deno.test(
  "An engine of Debian 12 needs no symbol that RHEL 9 lacks",
  needs(builtAddon, otherDistribution),
  () => {
    const library = Deno.readFileSync(builtAddonPath());
    assert.deepEqual(missingVersions(library, RHEL_9), []);
    assert.notDeepEqual(missingVersions(library, { ...RHEL_9, GLIBC: "2.1" }), []);
  },
);

Deno.test(
  "An engine that needs newer libraries is reported, and is not released",
  needs(builtAddon),
  async () => {
    const cwd = Deno.makeTempDirSync({ prefix: "pegasus-engine-" });
    const parts = [
      "deno.json",
      "deno.lock",
      "package.json",
      "roles",
      "src",
      "storage",
      "node_modules",
      "dist/engine",
    ];
    await run(["cp", "-a", "--parents", ...parts, cwd], { cwd: ROOT });
    const outcome = async (...words: string[]) => {
      const options = { args: ["run", "-q", "-A", ...words], cwd, env: { CXX: "/nonexistent" } };
      const { code, stderr } = await new Deno.Command(Deno.execPath(), options).output();
      return `${code} ${fromUtf8(stderr)}`;
    };
    assert.equal(await outcome("roles/main.ts", "version"), "0 ");
    await run([
      "sed",
      "-i",
      "s/GLIBC_2/GLIBC_9/g",
      `${cwd}/dist/engine/${basename(builtAddonPath())}`,
    ]);
    assert.match(await outcome("roles/main.ts", "version"), /^0 .*GLIBC_9.*run "pegasus engine"/s);
    assert.match(await outcome("roles/tools/package/release.ts"), /^1 .*sysroot_linux-\w+=2\.28/s);
    // Packages lack these sources.
    Deno.removeSync(`${cwd}/node_modules/classic-level/deps`, { recursive: true });
    assert.match(await outcome("roles/main.ts", "version"), /^0 .*GLIBC_9.*use a release/s);
    assert.match(await outcome("roles/main.ts", "engine"), /^1 .*use a release/s);
    Deno.removeSync(cwd, { recursive: true });
  },
);

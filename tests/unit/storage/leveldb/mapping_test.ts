// How threads load LevelDB. A mistake there aborts the process, so these tests start one.

import assert from "node:assert/strict";
import { builtAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";

const LINUX = { ignore: Deno.build.os !== "linux" };

/** What each of three threads saw, with TMPDIR set to `tmp` below a new directory. */
async function run(tmp: string, addon: string, program = "mapping_program.ts"): Promise<unknown> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_mapping_" });
  try {
    Deno.mkdirSync(`${dir}/tmp`);
    const args = ["run", "-A", "--no-check", `${import.meta.dirname}/${program}`, dir];
    const env = { TMPDIR: `${dir}/${tmp}`, PEGASUS_ENGINE_ADDON: addon };
    const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, env })
      .output();
    assert(success, new TextDecoder().decode(stderr));
    assert.deepEqual([...Deno.readDirSync(`${dir}/tmp`)], []);
    return JSON.parse(new TextDecoder().decode(stdout));
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test(
  "Each thread loads its own copy of the published addon, which maps no table file, and leaves no file behind",
  LINUX,
  async () => {
    const own = (libraries: number) => ({
      isFound: true,
      isMapped: false,
      libraries,
      isReported: false,
    });
    assert.deepEqual(await run("tmp", "published"), [own(1), own(2), own(3)]);
  },
);

Deno.test(
  "Threads share the built addon, which needs no temporary directory",
  needs(builtAddon),
  async () => {
    const shared = { isFound: true, isMapped: false, libraries: 1, isReported: false };
    for (const tmp of ["tmp", "missing"]) {
      assert.deepEqual(await run(tmp, "built"), [shared, shared, shared]);
    }
  },
);

Deno.test(
  "Without a temporary directory, threads share the published addon and report its mappings",
  LINUX,
  async () => {
    const shared = { isFound: true, isMapped: true, libraries: 1, isReported: true };
    assert.deepEqual(await run("missing", "published"), [shared, shared, shared]);
  },
);

Deno.test(
  "A thread that has used the built addon releases its file descriptors when it exits",
  needs(builtAddon),
  async () => {
    assert.deepEqual(await run("tmp", "built", "thread_exit_program.ts"), [true, true, true]);
  },
);

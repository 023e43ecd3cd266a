// Mapping can be turned off only before a process opens its first database, so this test starts a process.

import assert from "node:assert/strict";

Deno.test(
  "LevelDB maps no table file in the main thread, nor in threads with their own or a shared library",
  {
    ignore: Deno.build.os !== "linux",
  },
  async () => {
    const dir = Deno.makeTempDirSync({ prefix: "pegasus_mapping_" });
    const args = ["run", "-A", "--no-check", `${import.meta.dirname}/mapping_program.ts`, dir];
    const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
    Deno.removeSync(dir, { recursive: true });
    assert(success, new TextDecoder().decode(stderr));
    const unmapped = { isFound: true, isMapped: false };
    assert.deepEqual(JSON.parse(new TextDecoder().decode(stdout)), [unmapped, unmapped, unmapped]);
  },
);

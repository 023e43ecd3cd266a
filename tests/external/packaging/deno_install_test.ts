// The "deno install" line of the manual gives a command that works outside the checkout.

import assert from "node:assert/strict";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));

async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  // The installed script finds Deno on the PATH.
  const env = { PATH: `${dirname(Deno.execPath())}:${Deno.env.get("PATH")}` };
  const { code, stdout, stderr } = await new Deno.Command(command, { args, cwd, env }).output();
  assert.equal(code, 0, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout);
}

Deno.test("deno install gives a command that loads the servers and the shell", async () => {
  const page = Deno.readTextFileSync(`${ROOT}docs/start/install.md`);
  const flags = /^deno install (--global .*)$/m.exec(page)![1]!.split(" ");
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-install-" });
  try {
    await run(ROOT, Deno.execPath(), "install", "--root", dir, ...flags);
    for (const role of ["replica", "shell"]) {
      assert.match(await run(dir, `${dir}/bin/pegasus`, role, "--help"), /--meta/);
    }
    const adapter = await run(dir, `${dir}/bin/pegasus`, "spark", "adapter");
    assert.match(adapter, /^class PegasusDataSource/m);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

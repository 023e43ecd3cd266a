// `deno task chaos` starts detached servers and mounts small disks, so it has to remove them itself when it is interrupted.

import assert from "node:assert/strict";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { ROOT } from "../tools/tiers.ts";

Deno.test("An interrupted chaos run leaves no server running", needs("ps"), async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-interrupted-" });
  const hasServers = async () => {
    const { stdout } = await new Deno.Command("ps", { args: ["-eww", "-o", "args"] }).output();
    return new TextDecoder().decode(stdout).includes(dir);
  };
  const run = new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", `${ROOT}tests/chaos/main.ts`, "--faults", "kill"],
    env: { TMPDIR: dir },
    stdout: "null",
  }).spawn();
  await waitFor("a server to start", hasServers, { intervalMs: 200 });
  run.kill("SIGINT");
  assert.equal((await run.status).code, 130);
  await waitFor("the servers to exit", async () => !await hasServers(), { intervalMs: 200 });
  Deno.removeSync(dir, { recursive: true });
});

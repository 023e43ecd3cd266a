// What every server says when it starts.

import assert from "node:assert/strict";
import { runServer } from "../../../../roles/server/server_process.ts";

Deno.test("A server that strangers can reach says so, whatever its log level", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "server-process-" });
  try {
    const flags = ["--log-level=error", `--log-file=${dir}/log`, "--http=none"];
    const nowhere = () => Promise.reject(new Error("Cannot go on: this test has no server"));
    assert.equal(await runServer("meta", "", [...flags, "--listen=db1:34601"], nowhere), 1);
    const lines = Deno.readTextFileSync(`${dir}/log`).trim().split("\n");
    assert.match(lines[0]!, / WARN {2}security: Anyone who can reach db1:34601 can read, change/);
    assert.deepEqual(lines.filter((line) => / (INFO|DEBUG) /.test(line)), []);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

// What every server says when it starts.

import assert from "node:assert/strict";
import { runServer } from "../../../../roles/server/server_process.ts";

Deno.test("A server that strangers can reach says so, whatever its log level", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "server-process-" });
  try {
    const flags = ["--log-level=error", `--log-file=${dir}/log`, "--http=none"];
    const nowhere = () => Promise.reject(new Error("Cannot go on: this test has no server"));
    assert.equal(
      await runServer(
        "meta",
        "",
        [...flags, "--listen=192.0.2.1:34601", "--trusted-network"],
        nowhere,
      ),
      1,
    );
    const lines = Deno.readTextFileSync(`${dir}/log`).trim().split("\n");
    assert.match(lines[0]!, / WARN {2}security: Other machines can reach 192.0.2.1:34601 without/);
    assert.deepEqual(lines.filter((line) => / (INFO|DEBUG) /.test(line)), []);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("No role starts on a network address without authentication and TLS", async () => {
  const { error } = console;
  using _ = { [Symbol.dispose]: () => console.error = error };
  for (
    const [role, ...flags] of [
      ["meta", "--listen=192.0.2.1:1"],
      ["meta", "--listen=192.0.2.1:1", "--tls-cert=c", "--tls-key=k"],
      ["replica", "--listen=192.0.2.1:1", "--auth=required", "--cluster-secret-file=s"],
      ["replica", "--redis-listen=192.0.2.1:1"],
      ["proxy", "--http=192.0.2.1:1", "--clusters=west=127.0.0.1:1"],
      ["redis", "--listen=192.0.2.1:1"],
    ]
  ) {
    let said = "";
    console.error = (text) => said += text;
    assert.equal(await runServer(role, "", flags, () => assert.fail("started")), 2);
    assert.match(said, /reach 192\.0\.2\.1:1 .*--auth=required.*--trusted-network/s);
  }
});

// Servers that cannot load the users yet must not report a correct password as wrong
// (docs/operate/security/authentication.md, "Logins during startup").

import assert from "node:assert/strict";
import { Err, openCluster } from "../../src/client/mod.ts";
import { reserveAddress } from "../support/ports.ts";
import { ROOT } from "../support/previous_version.ts";
import { waitForSuccess } from "../support/wait.ts";

const ROLES = {
  meta: (dir, absent) => [`--data-dir=${dir}/data`, `--coordinator=zookeeper://${absent}/test`],
  proxy: (_dir, absent) => [`--clusters=west=${absent}`],
};

for (const [role, flagsOf] of Object.entries(ROLES)) {
  Deno.test(`a ${role} server that cannot load the users refuses logins with a temporary error`, async () => {
    const dir = Deno.makeTempDirSync({ prefix: "login-at-startup-" });
    Deno.writeTextFileSync(`${dir}/secret`, "8f1d0a4be20c47d1a97b\n", { mode: 0o600 });
    const [address, http] = [reserveAddress(), reserveAddress()];
    const server = new Deno.Command(Deno.execPath(), {
      args: [
        ...["run", "-A", `${ROOT}/roles/main.ts`, role, `--listen=${address}`, `--http=${http}`],
        ...["--auth=required", `--cluster-secret-file=${dir}/secret`],
        ...flagsOf(dir, reserveAddress()),
      ],
      stdout: "piped",
      stderr: "null",
    }).spawn();
    try {
      for await (const text of server.stdout.pipeThrough(new TextDecoderStream())) {
        if (text.includes("ready at")) break;
      }
      const auth = { user: "ada", password: "correct horse" };
      await using client = openCluster({ meta: [address], auth, timeoutMs: 300 });
      const expected = { code: Err.CONNECT_FAILED, message: /has not loaded the cluster's users/ };
      await waitForSuccess(
        "the refusal arrives within the timeout",
        () => assert.rejects(client.admin.listTables(), expected).then(() => true),
      );
      const headers = { authorization: `Basic ${btoa("ada:correct horse")}` };
      for (const path of role === "meta" ? ["/metrics"] : ["/metrics", "/tables/t/changes"]) {
        const response = await fetch(`http://${http}${path}`, { headers });
        assert.match(await response.text(), expected.message);
        assert.equal(response.status, 503);
      }
    } finally {
      server.kill("SIGTERM");
      await server.status;
      Deno.removeSync(dir, { recursive: true });
    }
  });
}

// While clocks disagree without a majority, the shell and the health checks of every role name the cause and the next step.
// docs/operate/clocks.md, "When no clock has a majority".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { reserveAddress } from "../support/ports.ts";
import { MAIN } from "../support/program.ts";
import { withProxy } from "../support/proxy.ts";
import { Front } from "../support/redis_front.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { withClocks, YEAR } from "../support/wrong_clocks.ts";

async function expectHealth(url: string, expected: RegExp, status = 200) {
  let text;
  await waitFor(() => `${expected} from ${url}, not ${text}`, async () => {
    const response = await fetch(url);
    text = await response.text();
    return response.status === status && expected.test(text);
  }, { timeoutMs: 40_000, intervalMs: 200 });
}

async function expectInShell(meta: string, cause: string) {
  const args = ["run", "-A", MAIN, "shell", "--meta", meta, "-e", "nodes; cluster_info; ls -d"];
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  for (const start of ["^", "write_problem.*", '"t" cannot be written: ']) {
    assert.match(fromUtf8(stdout) + fromUtf8(stderr), RegExp(start + cause, "m"));
  }
}

Deno.test("Every role reports a clock dispute until it ends", needs("faketime"), async () => {
  await withClocks({ replicas: 1 }, async ({ servers, clockOf, client }) => {
    await servers.createTable("t", 2, 1);
    await servers.killAll();
    clockOf("r1").set(YEAR);
    const http = reserveAddress();
    await using gateway = new Front(servers, [
      "--redis-tables=t",
      `--http=${http}`,
      "--log-level=error",
    ]);
    await Promise.all([gateway.start(), servers.start("m1"), servers.start("r1")]);
    await withProxy({ west: servers.metas }, [], async (proxy) => {
      const cause = `The clock of ${servers.addressOf("r1")} is 365 days ahead.*correct the wrong`;
      const [meta, replica] = ["m1", "r1"].map((name) => `http://${servers.httpOf(name)}`);
      const fronts = [proxy.http, `http://${http}`];
      for (const url of [meta, ...fronts]) {
        await expectHealth(`${url}/healthz`, RegExp(`2 partitions cannot be written: ${cause}`));
        await expectHealth(`${url}/readyz`, RegExp(cause));
      }
      await expectHealth(`${replica}/healthz`, /clocks.*disagree.*nodes.*correct/);
      await expectHealth(`${replica}/readyz`, /clocks.*disagree.*nodes.*correct/, 503);
      await expectInShell(servers.metas[0], cause);

      clockOf("r1").set(0);
      await client.table("t").set("h", "s", "v");
      for (const url of [meta, replica, ...fronts]) {
        await expectHealth(`${url}/healthz`, /^(?!.*warning)/s);
      }

      await servers.kill("m1");
      for (const url of fronts) {
        await expectHealth(`${url}/healthz`, /no meta leader responds.*cluster_info/i);
      }
    });
  });
});

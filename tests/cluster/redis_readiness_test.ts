// What a load balancer learns from the readiness check of a separate Redis gateway.

import { withCluster } from "../support/harness.ts";
import { reserveAddress } from "../support/ports.ts";
import { Front } from "../support/redis_front.ts";
import { waitFor } from "../support/wait.ts";

function becomes(http, status, hasWarning = false) {
  return waitFor(`/readyz does not return ${status}`, async () => {
    const response = await fetch(`http://${http}/readyz`);
    const text = await response.text();
    return response.status === status && text.includes("No meta leader") === hasWarning;
  });
}

Deno.test("A gateway is ready while it reaches a meta leader or a replica server", () =>
  withCluster({ replicas: 1 }, async (cluster) => {
    await cluster.createTable("t", 1, 1);
    const http = reserveAddress();
    await using _front = await new Front(cluster, ["--redis-tables=t", `--http=${http}`]).start();
    await becomes(http, 200);
    await cluster.kill("m1");
    await becomes(http, 200, true);
    await cluster.kill("r1");
    await becomes(http, 503);
    await cluster.start("m1");
    await becomes(http, 200);
  }));

Deno.test("A gateway that no user has logged in to is ready once its meta server listens", async () => {
  const [meta, http] = [reserveAddress(), reserveAddress()];
  const flags = ["--redis-tables=t", `--http=${http}`, "--auth=required"];
  await using _front = await new Front({ metas: [meta] }, flags).start();
  await becomes(http, 503);
  using _listener = Deno.listen({ hostname: "127.0.0.1", port: Number(meta.split(":")[1]) });
  await becomes(http, 200);
});

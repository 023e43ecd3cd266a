// A proxy that starts during a meta outage takes routes from the replica servers. docs/operate/meta-outages.md, "What works".

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { withCluster } from "../support/harness.ts";
import { OriginalTable } from "../support/original_client.ts";
import { withProxy } from "../support/proxy.ts";
import { waitForSuccess } from "../support/wait.ts";

Deno.test("A proxy that starts without a meta leader serves routes", async () => {
  await withCluster({ replicas: 1, settings: { thrift: true } }, async (cluster) => {
    await cluster.createTable("t", 2, 1);
    await using direct = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    await direct.table("t").incr("h", "n");
    await cluster.kill("m1");
    await withProxy(
      { west: cluster.metas },
      [`--servers=${cluster.addressOf("r1")}`],
      async (proxy) => {
        await using client = openCluster({ meta: [proxy.address], timeoutMs: 30_000 });
        assert.equal(await client.table("t").incr("h", "n"), 2n);
        const { details } = await client.admin.clusterInfo();
        assert.match(details.get("write_problem"), /^Cluster west: no meta leader responds/);
        const thrift = await waitForSuccess(
          "Thrift routes",
          () => OriginalTable.open(proxy.address, "t", 1),
        );
        await thrift.close();
        await cluster.start("m1");
        await waitForSuccess("the proxy finds the leader", () => proxy.ask("/readyz"));
        assert.equal(await client.table("t").incr("h", "n"), 3n);
      },
    );
  });
});

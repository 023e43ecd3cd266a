// A server without the built storage engine works beside the others, and says so wherever an operator looks.

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { builtAddon } from "../support/addons.ts";
import { withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";

Deno.test(
  "The log, a metric and cluster_info name a server on the published addon",
  needs(builtAddon),
  async () => {
    const through = (name) => name === "r2" ? ["env", "PEGASUS_ENGINE_ADDON=published"] : [];
    await withCluster({ replicas: 2, through }, async (cluster) => {
      await cluster.createTable("t", 2, 2);
      await using client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
      await client.table("t").set("h", "s", "v");
      const { details } = await client.admin.clusterInfo();
      assert.match(
        details.get("storage_engine"),
        new RegExp(`^not built on ${cluster.addressOf("r2")}; .*pegasus engine`),
      );
      assert.equal(details.has("warning"), false);
      for (const [name, value] of [["r1", 0], ["r2", 1]]) {
        const metrics = await (await fetch(`http://${cluster.httpOf(name)}/metrics`)).text();
        assert.match(metrics, new RegExp(`^pegasus_engine_published_addon\\S* ${value}$`, "m"));
        assert.equal(
          /WARN.*published LevelDB addon.*pegasus engine/.test(cluster.outputOf(name)),
          value === 1,
        );
      }
    });
  },
);

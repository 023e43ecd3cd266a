// A proxy that starts during a meta outage takes routes from the replica servers. docs/operate/meta-outages.md, "What works".

import assert from "node:assert/strict";
import { openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { withCluster } from "../support/harness.ts";
import { OriginalTable } from "../support/original_client.ts";
import { withProxy } from "../support/proxy.ts";
import { waitFor, waitForSuccess } from "../support/wait.ts";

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
        assert.match((await proxy.ask("/readyz")).warning, /no meta leader/);
        await cluster.start("m1");
        await waitFor(
          "the proxy finds the leader",
          async () => (await proxy.ask("/proxy/clusters"))[0].problem === "",
        );
        assert.equal(await client.table("t").incr("h", "n"), 3n);
      },
    );
  });
});

Deno.test("A proxy of two clusters that starts without a meta leader checks logins", async () => {
  const secret = Deno.makeTempFileSync();
  const auth = { user: CLUSTER_USER, password: "the secret of the cluster in this test" };
  Deno.writeTextFileSync(secret, auth.password, { mode: 0o600 });
  const settings = { "auth": "required", "cluster-secret-file": secret };
  await withCluster({ replicas: 1, settings, dial: clientDialSecurity(auth) }, async (cluster) => {
    await cluster.createTable("t", 2, 1);
    const open = (meta, auth) => openCluster({ meta, auth, timeoutMs: 30_000 });
    const app = { user: "app", password: "a long password" };
    await using root = open(cluster.metas, auth);
    await root.admin.users.create(app.user, { password: app.password });
    await root.admin.users.grant(app.user, ["read", "write"], "t");
    await using direct = open(cluster.metas, app);
    await direct.table("t").incr("h", "n");
    await cluster.kill("m1");
    const flags = [
      ...Object.entries(settings).map(([name, value]) => `--${name}=${value}`),
      `--cluster-servers=west=${cluster.addressOf("r1")}`,
    ];
    await withProxy({ east: cluster.metas, west: cluster.metas }, flags, async (proxy) => {
      await using client = open([proxy.address], app);
      assert.equal(await client.table("t").incr("h", "n"), 2n);
      await using mistyped = open([proxy.address], { ...app, password: "another password" });
      await assert.rejects(mistyped.admin.clusterInfo(), /UNAUTHENTICATED/);
    }, auth);
  }).finally(() => Deno.removeSync(secret));
});

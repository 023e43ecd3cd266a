// Real servers without a meta leader (docs/operate/meta-outages.md). tests/long/meta_outage_test.ts has the long outages.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { Err, openCluster } from "../../src/client/mod.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { withCluster } from "../support/harness.ts";
import { serveThroughOutage } from "../support/meta_outage.ts";
import { OriginalTable } from "../support/original_client.ts";
import { releasesMissing, ROOT, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

Deno.test("the library and the Redis gateways of a secured cluster serve while the meta server is down", async () => {
  await serveThroughOutage({
    holdMs: 1000,
    pauseMs: 100,
    // A busy machine must not cause a failover.
    settings: { "grace": "6s", "degraded-servers": "off" },
    begin: (cluster) => cluster.kill("m1"),
    end: (cluster) => cluster.start("m1"),
  });
});

Deno.test("a second failure stops only its own partitions, which are repaired when meta returns", async () => {
  const settings = { "grace": "4s", "shards": 2, "thrift": true, "degraded-servers": "off" };
  await withCluster({ replicas: 3, settings }, async (cluster) => {
    await cluster.createTable("t", 6, 2);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const table = client.table("t", { codec: "text" });
    const keys = Array.from({ length: 40 }, (_, i) => `k${i}`);
    await Promise.all(keys.map((key) => table.set(key, "s", "before")));
    const { partitions } = await client.admin.tableConfig("t");
    const configOf = (key: string) => partitions[partitionIndexOf(utf8(key), EMPTY, 6)]!;
    const lost = cluster.addressOf("r3");
    const ledByLost = keys.find((key) => configOf(key).primary === lost)!;
    const followedByLost = keys.find((key) => configOf(key).secondaries.includes(lost))!;
    const untouched = keys.filter((key) => !JSON.stringify(configOf(key)).includes(lost));
    assert.ok(untouched.length > 0);

    const thrift = await OriginalTable.open(cluster.metas[0]!, "t", 1);

    // A meta server that hangs, and is still the leader when it continues.
    Deno.kill(cluster.pidOf("m1"), "SIGSTOP");
    try {
      await waitFor(() => /No meta server leads/.test(cluster.outputOf("r3")));
      await cluster.kill("r3");
      const fails = (key: string, cause: RegExp) =>
        waitFor(
          `an error for ${key} that matches ${cause}`,
          () =>
            table.get(key, "s", { timeoutMs: 500 }).then(() => false, (error) =>
              cause.test(error.message)),
        );
      await fails(followedByLost, RegExp(`No meta server leads.*${lost}`));
      await fails(ledByLost, /no meta leader/);
      await Promise.all(untouched.map(async (key) => {
        await table.set(key, "s", "during");
        assert.equal(await table.get(key, "s"), "during");
      }));
      await waitFor("an Apache Pegasus client reads by its cached routes", async () => {
        const key = untouched[0]!;
        const { response } = await thrift.call("GET", key, encodeKey(utf8(key), utf8("s")));
        return response !== undefined && fromUtf8(response.value) === "during";
      });
    } finally {
      await thrift.close();
      Deno.kill(cluster.pidOf("m1"), "SIGCONT");
    }
    for (const key of keys) {
      assert.equal(await table.get(key, "s"), untouched.includes(key) ? "during" : "before");
    }
    await Promise.all(keys.map((key) => table.set(key, "s", "after")));
    const after = (await client.admin.tableConfig("t")).partitions;
    for (const [index, { primary }] of partitions.entries()) {
      if (primary !== lost) assert.equal(after[index]!.primary, primary);
    }
  });
});

Deno.test(
  "upgraded servers serve through the outage of an earlier meta server, beside an earlier replica server",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const meta = new Server("meta", "m1", dir);
      const replicas = [1, 2, 3].map((n) => new Server("replica", `r${n}`, dir));
      const [first, , earlier] = replicas as [Server, Server, Server];
      try {
        await meta.start(old, []);
        const flags = [`--meta=${meta.address}`];
        await Promise.all(replicas.map((one) => one.start(one === earlier ? old : ROOT, flags)));
        await using client = openCluster({ meta: [meta.address], timeoutMs: 30_000 });
        await waitFor(async () =>
          (await client.admin.listNodes()).filter((n) => n.alive).length === 3
        );
        await client.admin.createTable("t", { partitionCount: 6, replicaCount: 2 });
        const table = client.table("t", { codec: "text" });
        const keys = Array.from({ length: 40 }, (_, i) => `k${i}`);
        await Promise.all(keys.map((key) => table.set(key, "s", "before")));
        const partitions = await waitFor("every partition has its secondary", async () => {
          const { partitions } = await client.admin.tableConfig("t");
          return partitions.every(({ secondaries }) => secondaries.length === 1) && partitions;
        });
        const upgraded = keys.filter((key) =>
          !JSON.stringify(partitions[partitionIndexOf(utf8(key), EMPTY, 6)]).includes(
            earlier.address,
          )
        );
        assert.ok(upgraded.length > 0);

        await meta.kill();
        const logOf = (server: Server) => Deno.readTextFileSync(server.log);
        await waitFor(() => /No meta server leads[^]*state=disconnected/.test(logOf(first)));
        await Promise.all(upgraded.map(async (key) => {
          await table.set(key, "s", "during");
          assert.equal(await table.get(key, "s"), "during");
        }));
        await meta.start(ROOT, []);
        for (const key of keys) {
          assert.equal(await table.get(key, "s"), upgraded.includes(key) ? "during" : "before");
        }
        assert.doesNotMatch(logOf(earlier), /Dropped a message/);
      } finally {
        await Promise.all([meta, ...replicas].map((server) => server.kill()));
      }
    }),
);

Deno.test("a forced drop completes while a primary hangs, because the other servers are witnesses", async () => {
  await withCluster({ replicas: 3, settings: { "degraded-servers": "off" } }, async (cluster) => {
    await cluster.waitForNodes(3);
    await cluster.createTable("t", 1, 1);
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const { partitions: [{ primary }] } = await client.admin.tableConfig("t");
    const name = ["r1", "r2", "r3"].find((name) => cluster.addressOf(name) === primary)!;
    Deno.kill(cluster.pidOf(name), "SIGSTOP");
    try {
      await client.admin.dropTable("t", { force: true });
      await assert.rejects(client.admin.tableConfig("t"), { code: Err.APP_NOT_EXIST });
    } finally {
      await cluster.kill(name);
    }
  });
});

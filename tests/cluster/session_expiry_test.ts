// Clients that come and go leave no sessions behind, and the previous release refuses the writes of a session that this one has ended.

import assert from "node:assert/strict";
import { utf8 } from "../../src/base/bytes.ts";
import { partitionId } from "../../src/base/ids.ts";
import { openCluster } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { OWN_VERSION } from "../../src/schema/cluster_version.ts";
import { CloseSession, Incr, OpenSession } from "../../src/schema/messages/client_rpc.ts";
import { releasesMissing, ROOT, Server, withPrevious } from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

async function story(meta, replica, rpc, old) {
  const flags = [`--meta=${meta.address}`];
  const options = { meta: [meta.address], timeoutMs: 60_000 };
  await meta.start(ROOT, []);
  await replica.start(old, flags);
  await using client = openCluster(options);
  await waitFor(async () => (await client.admin.listNodes()).some(({ alive }) => alive));
  await client.admin.createTable("t", { partitionCount: 1, replicaCount: 1 });
  await client.table("t").set("n", "", "0");
  const partition = partitionId((await client.admin.tableConfig("t")).tableId, 0);
  const call = (declared, request) =>
    rpc.call(replica.address, declared, { partition, ...request }, 60_000);
  const open = async () => (await call(OpenSession, {})).decree;
  const write = { key: utf8("\0\x01n"), increment: 1n, expireTs: 0, answeredBelow: 0, follows: 0 };
  const incr = (session, sequence) =>
    call(Incr, { ...write, session, sequence }).then(() => "OK", (error) => error.codeName);
  const restart = async (program) => {
    await replica.start(program, flags);
    await waitFor("writes", () => open().then(() => true, () => false));
  };
  const [closed, kept] = [await open(), await open()];
  assert.deepEqual([await incr(closed, 1), await incr(kept, 1)], ["OK", "OK"]);

  await replica.stop();
  await restart(ROOT);
  await waitFor(async () => (await client.admin.tableConfig("t")).clusterVersion === OWN_VERSION);
  await call(CloseSession, { session: closed });
  // That session ends only in a batch with those that these clients close.
  for (let i = 0; i < 100; i++) {
    await using job = openCluster(options);
    await job.table("t").set("job", "", "done");
  }
  await waitFor("the end of the session", async () => await incr(closed, 1) === "SESSION_EXPIRED");

  // The previous release replays the end from the log, and this one then loads its checkpoint.
  await replica.kill();
  for (const program of [old, ROOT]) {
    await restart(program);
    const outcomes = [await incr(closed, 1), await incr(closed, 2), await incr(kept, 1)];
    assert.deepEqual(outcomes, ["SESSION_EXPIRED", "SESSION_EXPIRED", "OK"]);
    assert.equal(await client.table("t", { codec: "text" }).get("n", ""), "2");
    await replica.stop();
  }
}

Deno.test(
  "Closed sessions end, and stay ended after a crash and a rollback",
  needs("git", releasesMissing),
  () =>
    withPrevious(async (dir, old) => {
      const [meta, replica] = [new Server("meta", "m1", dir), new Server("replica", "r1", dir)];
      const rpc = new TcpRpcClient({ identity: { cluster: "upgrade", node: "", role: "client" } });
      try {
        await story(meta, replica, rpc, old);
      } finally {
        await rpc.close();
        for (const server of [replica, meta]) await server.stop().catch(() => server.kill());
      }
    }),
);

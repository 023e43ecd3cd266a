// The results of writes survive an upgrade from the last build without result rows, and a rollback to it.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import { partitionId } from "../../src/base/ids.ts";
import { openCluster } from "../../src/client/mod.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { CheckAndSet, OpenSession } from "../../src/schema/messages/client_rpc.ts";
import {
  RELEASES,
  releasesMissing,
  ROOT,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

async function story(meta, replica, rpc, old) {
  const flags = [`--meta=${meta.address}`];
  await meta.start(old, []);
  await replica.start(old, flags);
  await using client = openCluster({ meta: [meta.address], timeoutMs: 60_000 });
  await waitFor(async () => (await client.admin.listNodes()).some(({ alive }) => alive));
  await client.admin.createTable("t", { partitionCount: 1, replicaCount: 1 });
  await client.table("t").set("k", "", new Uint8Array(800_000));
  const { tableId } = (await client.admin.listTables()).tables.find(({ name }) => name === "t");
  const partition = partitionId(tableId, 0);
  const open = () => rpc.call(replica.address, OpenSession, { partition }, 60_000);
  const { decree: session } = await open();
  const restart = async (program) => {
    await replica.stop();
    await replica.start(program, flags);
    await waitFor("writes", () => open().then(() => true, () => false));
  };
  const swap = (sequence) => {
    const head = { partition, session, sequence, answeredBelow: 0, follows: 0, hashKey: utf8("k") };
    const check = {
      checkSortKey: EMPTY,
      checkType: 0,
      checkOperand: EMPTY,
      returnCheckValue: true,
    };
    const set = { setValue: new Uint8Array(800_000).fill(sequence), expireTs: 0 };
    return rpc.call(replica.address, CheckAndSet, { ...head, ...check, ...set }, 60_000)
      .then(({ result }) => crc32(result), (error) => error.codeName);
  };
  const swaps = (count) => Array.fromAsync({ length: count }, (_, i) => swap(i + 1));

  const before = await swaps(2);
  await restart(ROOT);
  const all = await swaps(7);
  assert.deepEqual(all.slice(0, 2), before);
  assert.equal(new Set(all.filter(Number.isInteger)).size, 7);
  await restart(old);
  assert.deepEqual(await swaps(3), [...before, "SESSION_EXPIRED"]);
  await restart(ROOT);
  assert.deepEqual(await swaps(7), all);
}

Deno.test(
  "Retries get their first results across an upgrade and a rollback",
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
    }, RELEASES[4]),
);

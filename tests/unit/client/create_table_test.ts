// When `createTable` returns. A new partition has only a primary at first, and refuses writes until a secondary joins.

import assert from "node:assert/strict";
import { Err } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import { virtualTest } from "../../support/virtual_time.ts";
import { FakeCluster } from "./fake_cluster.ts";

/** @param joinsAtMs When the first secondary of each partition joins. */
function open(joinsAtMs: number[]) {
  const fake = new FakeCluster();
  const startedAt = Date.now();
  const elapsedMs = () => Date.now() - startedAt;
  const join = () => {
    for (const [index, partition] of fake.table("new")?.partitions.entries() ?? []) {
      partition.secondaries = elapsedMs() >= joinsAtMs[index] ? ["n2:1"] : [];
    }
    return undefined;
  };
  fake.fault = join;
  const { admin } = new Cluster(fake, { meta: ["m1:1"] });
  /** @returns The duration of the call in whole seconds. */
  const create = async (options = {}) => {
    await admin.createTable("new", { partitionCount: joinsAtMs.length, ...options });
    return Math.floor(elapsedMs() / 1000);
  };
  return { fake, create, join, elapsedMs };
}

virtualTest("createTable waits until every partition has a majority", async () => {
  assert.equal(await open([0, 8000, 16_000, 24_000]).create(), 24);
});

virtualTest("createTable does not wait for secondaries that writes do not need", async () => {
  assert.equal(await open([Infinity]).create({ replicaCount: 2 }), 0);
});

virtualTest("createTable fails at its timeout if a partition accepts no writes", async () => {
  const { create, elapsedMs } = open([3000, Infinity]);
  await assert.rejects(create({ timeoutMs: 20_000 }), { code: Err.TIMEOUT, outcome: "unknown" });
  assert.equal(Math.floor(elapsedMs() / 1000), 20);
});

virtualTest("An abort ends createTable's wait for secondaries", async () => {
  const { create, elapsedMs } = open([Infinity]);
  const controller = new AbortController();
  setTimeout(() => controller.abort(), 1000);
  await assert.rejects(create({ signal: controller.signal }), { code: Err.OUTCOME_UNKNOWN });
  assert.ok(elapsedMs() < 2000);
});

// Operations of several steps that fail between them: no error says "not done" of what is half done.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import { FakeCluster, FakePartition } from "./fake_cluster.ts";
import { virtualTest } from "../../support/virtual_time.ts";

function open() {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  const cluster = new Cluster(fake, { meta: ["m1:1"] });
  return { fake, cluster, table: cluster.table("t") };
}

async function failure(promise: Promise<unknown>): Promise<StoreError> {
  const error = await promise.then(() => undefined, (e: unknown) => e);
  assert.ok(error instanceof StoreError, `Expected a StoreError, got ${error}`);
  return error;
}

virtualTest(
  "multiDelRange that fails after it removed rows has an unknown outcome and says how many",
  async () => {
    const { fake, table } = open();
    const rows = Array.from({ length: 250 }, (_, i) => ({ sortKey: `s${i}`, value: "v" }));
    await table.multiSet("h", rows);
    let chunks = 0;
    fake.fault = ({ name }) =>
      name === "multi_remove" && ++chunks > 2 ? { before: Err.ACL_DENY } : undefined;
    const partly = await failure(table.multiDelRange("h"));
    assert.deepEqual([partly.code, partly.outcome], [Err.OUTCOME_UNKNOWN, "unknown"]);
    assert.match(partly.message, /200 rows were removed, then: ACL_DENY: /);
    assert.equal((partly.cause as StoreError).code, Err.ACL_DENY);
    assert.equal(await table.sortKeyCount("h"), 50);

    const notAtAll = await failure(table.multiDelRange("h"));
    assert.deepEqual([notAtAll.code, notAtAll.outcome], [Err.ACL_DENY, "not done"]);
  },
);

virtualTest(
  "createTable and recallTable that cannot see whether the table is ready do not say that nothing was done",
  async () => {
    const { fake, cluster } = open();
    fake.fault = ({ name }) => name === "query_config" ? { before: Err.ACL_DENY } : undefined;
    const created = await failure(cluster.admin.createTable("new"));
    assert.deepEqual([created.code, created.outcome], [Err.OUTCOME_UNKNOWN, "unknown"]);
    assert.match(created.message, /Table "new" was created, then: ACL_DENY: /);
    const { tableId } = fake.table("new")!;

    await cluster.admin.dropTable("new");
    const recalled = await failure(cluster.admin.recallTable(tableId));
    assert.equal(recalled.outcome, "unknown");
    assert.match(recalled.message, /Table "new" was recalled, then: ACL_DENY: /);

    fake.fault = ({ name }) => name === "create_table" ? { before: Err.ACL_DENY } : undefined;
    assert.equal((await failure(cluster.admin.createTable("other"))).outcome, "not done");
  },
);

virtualTest(
  "A transaction without an answer has an unknown outcome, also when its table was split meanwhile",
  async () => {
    const { fake, cluster } = open();
    const changes = [{ incr: "s" }];
    let isSplit = false;
    fake.fault = ({ name }) => {
      if (name !== "transaction_commit") return undefined;
      const { partitions } = fake.tables.at(-1)!;
      if (!isSplit) partitions.push(...partitions.map(() => new FakePartition()));
      isSplit = true;
      return { before: Err.CONNECTION_LOST };
    };
    const { outcome } = await failure(cluster.write([{ table: "t", hashKey: "h", changes }]));
    assert.deepEqual([isSplit, outcome], [true, "unknown"]);
    await cluster.close();
  },
);

virtualTest(
  "A transaction without a response has an unknown outcome when its table was re-created meanwhile",
  async () => {
    const { fake, cluster } = open();
    let commits = 0;
    fake.fault = ({ name }) => {
      if (name !== "transaction_commit" || ++commits > 1) return undefined;
      fake.table("t")!.name = "former";
      fake.addTable("t", 4);
      return { before: Err.CONNECTION_LOST };
    };
    const write = cluster.write([{ table: "t", hashKey: "h", changes: [{ incr: "s" }] }]);
    assert.deepEqual([(await failure(write)).outcome, commits], ["unknown", 1]);
    await cluster.close();
  },
);

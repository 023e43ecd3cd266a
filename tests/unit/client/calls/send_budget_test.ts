// What a client sends to a partition that responds with BUSY.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { SendBudget } from "../../../../src/client/calls/send_budget.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { FakeCluster } from "../fake_cluster.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

function drain(budget: SendBudget, partition: number, now: number): number {
  let taken = 0;
  while (taken < 10_000 && budget.take(partition, now)) taken++;
  return taken;
}

virtualTest("SendBudget sends little more than succeeds, until the partition has recovered", () => {
  const budget = new SendBudget();
  budget.refused(1, 0);
  assert.ok(drain(budget, 1, 0) < 100);
  assert.equal(drain(budget, 2, 0), 10_000);
  for (let i = 0; i < 100; i++) budget.succeeded(1);
  assert.equal(drain(budget, 1, 0), 125);
  assert.equal(drain(budget, 1, 100), 2);
  assert.equal(drain(budget, 1, 5000), 10_000);
});

virtualTest(
  "Writes to a partition that stays BUSY fail as not done, after few retries",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t", 1);
    const cluster = new Cluster(fake, { meta: ["m1:1"], timeoutMs: 60_000 });
    const table = cluster.table("t");
    await table.set("h", "s", "v");
    let attempts = 0;
    fake.fault = ({ address }) => address === "n1:1" ? (attempts++, { before: Err.BUSY }) : {};
    const writes = Array.from(
      { length: 200 },
      (_, i) => table.set(`h${i}`, "s", "v", { timeoutMs: 1000 }).catch((error) => error),
    );
    for (const { code, outcome } of await Promise.all(writes)) {
      assert.deepEqual([code, outcome], [Err.BUSY, "not done"]);
    }
    assert.ok(attempts < 300, `${attempts} attempts`);
    fake.fault = () => ({});
    await table.set("h", "s", "w");
    await cluster.close();
  },
);

virtualTest(
  "Writes beyond the window wait in the client, in order, and fail as not done",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t", 1);
    const cluster = new Cluster(fake, { meta: ["m1:1"], timeoutMs: 60_000 });
    const table = cluster.table("t");
    const value = (i: number) => new Uint8Array(100_000).fill(i);
    await Promise.all(Array.from({ length: 60 }, (_, i) => table.set(`h${i % 20}`, "s", value(i))));
    assert.deepEqual(await table.get("h7", "s"), value(47));

    const other = new Cluster(fake, { meta: ["m1:1"], timeoutMs: 60_000 });
    await other.table("t").set("h", "s", "v");
    let sent = 0;
    fake.fault = ({ address }) => address === "n1:1" ? (sent++, { silent: true }) : {};
    const write = (i: number) => other.table("t").set(`h${i}`, "s", value(i), { timeoutMs: 300 });
    const writes = Array.from({ length: 20 }, (_, i) => write(i).catch((error) => error));
    const { code, outcome } = await writes.at(-1);
    assert.deepEqual([code, outcome], [Err.BUSY, "not done"]);
    assert.ok(sent < 10, `${sent} were sent`);
    await Promise.all([other.close(), cluster.close()]);
  },
);

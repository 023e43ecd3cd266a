// Lives of rows: what leaves as a moment, and what comes back as seconds.

import assert from "node:assert/strict";
import { Cluster } from "../../../src/client/cluster.ts";
import { toRawRow } from "../../../src/client/batch_set.ts";
import { EXPIRE_TS_MAX, secondsSince2016 } from "../../../src/schema/value_format.ts";
import { FakeCluster } from "./fake_cluster.ts";
import { virtualTest } from "../../support/virtual_time.ts";

virtualTest("A row with a TTL lives at least so long, and less than a second longer", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 1);
  const second = 1_800_000_000_000;
  let wall = second;
  const clock = { now: () => ({ mono: performance.now(), wall }) };
  const cluster = new Cluster(fake, { meta: ["m1:1"] }, clock);
  const table = cluster.table("t");
  const check = { sortKey: "none", type: "not_exist" } as const;
  for (const ms of [0, 1, 500, 999]) {
    wall = second + ms;
    const ends: number[] = [];
    const sent = () => fake.calls.at(-1)!.request;
    await table.set("h", "s", "v", { ttl: 1 });
    ends.push(sent().expireTs);
    await table.multiSet("h", [{ sortKey: "s", value: "v" }], { ttl: 1 });
    ends.push(sent().expireTs);
    await table.checkAndMutate("h", check, [{ put: "s", value: "v", ttl: 1 }]);
    ends.push(sent().mutations[0].expireTs);
    for (const expireTs of ends) {
      const lifeMs = (expireTs - secondsSince2016(second)) * 1000 - ms;
      assert.ok(lifeMs >= 1000 && lifeMs < 2000, `written at ${ms} ms it lives ${lifeMs} ms`);
    }
  }
  await cluster.close();
});

virtualTest(
  "A row that lives for ever can say so, whatever the table gives to others",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t", 1);
    const cluster = new Cluster(fake, { meta: ["m1:1"] });
    for (const [ttl, expireTs] of [[0, 0], [Infinity, EXPIRE_TS_MAX]] as const) {
      await cluster.table("t").set("h", "s", "v", { ttl });
      assert.equal(fake.calls.at(-1)!.request.expireTs, expireTs);
    }
    await cluster.close();
    // As a scan reported it: 0 is a row without an end, and a restored table may give ends.
    for (
      const [end, expireTs] of [[{}, 0], [{ expireTs: 7 }, 7], [{ expireTs: 0 }, EXPIRE_TS_MAX]]
    ) {
      const row = { hashKey: "h", sortKey: "s", value: "v", ...end as { expireTs?: number } };
      assert.equal(toRawRow(row, Date.now()).expireTs, expireTs);
    }
  },
);

virtualTest("ttl of a living row is never 0, which would mean for ever in a write", async () => {
  const fake = new FakeCluster();
  fake.addTable("t", 1);
  const cluster = new Cluster(fake, { meta: ["m1:1"] });
  for (const [seconds, expected] of [[101, 100], [2, 1], [1, 1], [-1, -1]]) {
    fake.fault = ({ name }) => name === "ttl" ? { answer: { exists: true, seconds } } : undefined;
    assert.equal(await cluster.table("t").ttl("h", "s"), expected);
  }
  await cluster.close();
});

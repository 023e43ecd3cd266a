// How long a client waits for one meta server before it asks the next, or gives up.

import assert from "node:assert/strict";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import { FakeCluster } from "./fake_cluster.ts";
import { virtualTest } from "../../support/virtual_time.ts";

const SLOW_MS = 2000;

/** A meta server that takes long for what is called `slow`: a client that waits for less hears nothing. */
function open(slow: string, meta = ["m1:1"]) {
  const fake = new FakeCluster();
  let mono = 1000;
  const pass = (ms: number) => mono += ms;
  fake.fault = ({ name, timeoutMs }) => {
    if (name !== slow) return undefined;
    pass(Math.min(timeoutMs, SLOW_MS));
    return timeoutMs < SLOW_MS ? { after: Err.TIMEOUT } : undefined;
  };
  const clock = { now: () => ({ mono, wall: 1e12 }) };
  return { fake, cluster: new Cluster(fake, { meta, timeoutMs: 5000 }, clock), pass };
}

virtualTest("A change that takes long is waited for until its deadline", async () => {
  const { fake, cluster } = open("create_table");
  assert.equal(await cluster.admin.createTable("t"), 1);
  assert.equal(fake.calls.filter(({ name }) => name === "create_table").length, 1);
});

virtualTest(
  "A change goes to the next meta server at once if the first one cannot be reached",
  async () => {
    const { fake, cluster } = open("", ["m1:1", "m2:1"]);
    fake.leader = "m2:1";
    fake.fault = ({ address }) => address === "m1:1" ? { before: Err.CONNECT_FAILED } : undefined;
    await cluster.admin.createTable("t");
    assert.deepEqual(fake.calls.slice(0, 2).map(({ address }) => address), ["m1:1", "m2:1"]);
  },
);

virtualTest("A question that takes long gets twice the time with every attempt", async () => {
  const { fake, cluster } = open("list_tables");
  assert.deepEqual((await cluster.admin.listTables()).tables, []);
  assert.deepEqual(fake.calls.map(({ timeoutMs }) => timeoutMs), [1500, 3000]);
});

virtualTest("An export of meta's state is not begun again while it runs", async () => {
  const { fake, cluster } = open("export_state");
  const { fault } = fake;
  fake.fault = (call) => ({ answer: { text: "state", of: "", parts: 1 }, ...fault(call) });
  assert.equal(await cluster.admin.exportState(), "state");
  assert.equal(fake.calls.length, 1);
});

virtualTest("A large export of meta's state comes in parts", async () => {
  const { fake, cluster } = open("");
  const texts = ["one ", "two ", "three"];
  let asked = 0;
  fake.fault = () => ({ answer: { text: texts[asked++], of: "export 1", parts: texts.length } });
  assert.equal(await cluster.admin.exportState(), texts.join(""));
  assert.equal(asked, 3);
});

virtualTest(
  "createTable looks for its table until its own deadline while meta is away",
  async () => {
    for (const timeoutMs of [60_000, 9000]) {
      const { fake, cluster, pass } = open("");
      let refusals = 0;
      fake.fault = ({ name }) => {
        if (name !== "query_config" || ++refusals > 3) return undefined;
        pass(4000);
        return { before: Err.CONNECT_FAILED };
      };
      const created = await cluster.admin.createTable("t", { timeoutMs }).catch((error) => error);
      if (timeoutMs === 60_000) assert.equal(created, 1);
      else assert.ok(created instanceof StoreError && created.outcome === "unknown");
    }
  },
);

virtualTest(
  "A question and a change that reach no meta server end with the time of an operation",
  async () => {
    for (const timeoutMs of [1500, 6000]) {
      const fake = new FakeCluster();
      let mono = 1000;
      fake.fault = () => {
        mono += 500;
        return { before: Err.CONNECT_FAILED };
      };
      const clock = { now: () => ({ mono, wall: 1e12 }) };
      const { admin } = new Cluster(fake, { meta: ["m1:1"], timeoutMs }, clock);
      for (const ask of [() => admin.listTables(), () => admin.users.drop("ada")]) {
        const begin = mono;
        await assert.rejects(ask(), { code: Err.CONNECT_FAILED });
        assert.equal(mono - begin, timeoutMs);
      }
    }
  },
);

// When a replica server reports that it has caught up.

import assert from "node:assert/strict";
import { CatchUp } from "../../../../../roles/replica/control/catch_up.ts";
import type { AskMeta } from "../../../../../roles/replica/services/maintenance/leaderless.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import type { ReplicaStatus } from "../../../../../src/schema/types.ts";

const PARTITION = partitionId(1, 0);

/** Server "a" in a cluster with one partition of three replicas. */
function server(members: string[], status: ReplicaStatus | undefined) {
  const state = { members, status, trouble: "", isMetaDown: false, isInOutage: false };
  const ask = (async (rpc: { name: string }) => {
    if (state.isMetaDown) throw new Error("timeout");
    const [primary, ...secondaries] = state.members;
    const health = [{ tableId: 1, unhealthy: state.members.length < 3 ? 1 : 0 }];
    return rpc.name === "list_tables"
      ? { tables: [{ tableId: 1, name: "t" }], health }
      : { partitions: [{ partition: PARTITION, primary, secondaries, maxReplicaCount: 3 }] };
  }) as AskMeta;
  const catchUp = new CatchUp({
    node: "a",
    ask,
    trouble: () => state.trouble,
    isInOutage: () => state.isInOutage,
    replicas: async () => state.status ? [{ partition: PARTITION, status: state.status }] : [],
  });
  const isReady = async () => {
    await catchUp.check();
    const reason = catchUp.readiness();
    await catchUp.check();
    return reason === "";
  };
  return { state, isReady };
}

Deno.test("A server is ready only when no partition waits for it", async () => {
  const cases: [string[], ReplicaStatus | undefined, boolean][] = [
    [["b", "c"], "inactive", false],
    [["b", "c"], "learner", false],
    [["b", "c"], undefined, false],
    [["b", "c", "a"], "inactive", false],
    [["b", "c", "a"], undefined, false],
    [["b", "c", "a"], "secondary", true],
    [["a", "b"], "primary", true],
    [["b", "c", "d"], "inactive", true],
    [["b", "c", "d"], undefined, true],
  ];
  for (const [members, status, expected] of cases) {
    assert.equal(await server(members, status).isReady(), expected, `${members} ${status}`);
  }
});

Deno.test("The failure of another server leaves a server ready, its own lost lease does not", async () => {
  const { state, isReady } = server(["b", "c", "d"], undefined);
  assert.ok(await isReady());
  state.members = ["b", "c"];
  assert.ok(await isReady());
  state.trouble = "no lease";
  assert.ok(!await isReady());
  state.trouble = "";
  assert.ok(!await isReady());
  Object.assign(state, { members: ["b", "c", "a"], status: "secondary" });
  assert.ok(await isReady());
});

Deno.test("A server that had caught up is ready during a meta outage, also after a gap in its lease", async () => {
  const { state, isReady } = server(["a", "b", "c"], "primary");
  assert.ok(await isReady());
  Object.assign(state, { isMetaDown: true, trouble: "no lease" });
  assert.ok(!await isReady());
  Object.assign(state, { isInOutage: true, trouble: "" });
  assert.ok(await isReady());
});

Deno.test("A server that cannot ask meta is not ready", async () => {
  const { state, isReady } = server(["a", "b", "c"], "primary");
  state.isMetaDown = true;
  assert.ok(!await isReady());
});

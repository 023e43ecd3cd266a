// The response to a change of access when a server does not confirm it.

import assert from "node:assert/strict";
import { accessChangeOf, whenEnforced } from "../../../../roles/meta/access_barrier.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { World } from "../../meta/world.ts";

/** Server r2 fails with `code`, and is declared dead at `deadAt` on a simulated clock. */
function respond(
  { code = Err.TIMEOUT, deadAt = Infinity, mayRevoke = true, heartbeatMs = 1000, real, candidates },
) {
  let mono = 0;
  const asked = new Set();
  const isAlive = (node) => node === "r1" || mono < deadAt;
  const detector = real ??
    { nodes: [{ node: "r1" }, { node: "r2" }], isAlive, voters: () => ["r1", "r2"] };
  const call = async (address) => {
    asked.add(address);
    if (address === "r2") throw new StoreError(code);
  };
  const host = {
    core: { reign: { detector }, metaServers: ["m1", "m2"] },
    coordinator: { candidates },
    client: { call },
    clock: { now: () => ({ mono }) },
    pause: async (ms) => void (mono += ms),
    self: "m1",
    backUp: async () => {},
    heartbeatMs,
  };
  return new Promise((resolve) => {
    const fail = (error, detail) => resolve({ error, detail, mono, asked: [...asked] });
    const call = { deadline: 5000, fail, reply: () => fail(Err.OK) };
    whenEnforced(host, { scope: "users", mayRevoke }, call).reply({});
  });
}

Deno.test("a revocation that a live server does not confirm is not acknowledged", async () => {
  const { error, detail, asked } = await respond({});
  assert.equal(error, Err.OUTCOME_UNKNOWN);
  assert.match(detail, /is stored, but r2 may not enforce it/);
  assert.deepEqual(asked, ["r1", "r2", "m2"]);
  assert.equal((await respond({ mayRevoke: false })).error, Err.OK);
});

Deno.test("a change of users reaches a standby that the leader has not listed yet", async () => {
  const askedWith = async (candidates) => (await respond({ mayRevoke: false, candidates })).asked;
  const joined = await askedWith(() => Promise.resolve(["m1", "m2", "m3"]));
  assert.deepEqual(joined, ["r1", "r2", "m2", "m3"]);
  const unreadable = await askedWith(() => Promise.reject(new Error("connection lost")));
  assert.deepEqual(unreadable, ["r1", "r2", "m2"]);
});

Deno.test("a revocation waits until a silent server is dead", async () => {
  const dead = await respond({ deadAt: 3000 });
  assert.deepEqual([dead.error, dead.mono], [Err.OK, 3000]);
});

Deno.test("table settings count as a revocation only if they are permissions", () => {
  const revokes = (set, keys, action) =>
    accessChangeOf({ name: "updateTableEnvs", body: { set: new Map(set), keys, action } })
      ?.mayRevoke;
  assert.equal(revokes([["replica_access_controller.read_users", "ada"]], []), true);
  assert.equal(revokes([], [], "clear"), true, "it removes redis.shared_with");
  assert.equal(revokes([], ["replica_access_controller"]), true);
  assert.equal(revokes([["default_ttl", "5"]], ["replica"]), undefined);
});

Deno.test("a revocation is not acknowledged while most servers may be serving without the leader", async () => {
  const w = new World(3);
  for (const node of w.nodes.values()) node.outage = { isActive: false, contactAt: 0 };
  w.run(2000);
  for (const [lost, expected] of [["n1:1", Err.OK], ["n2:1", Err.OUTCOME_UNKNOWN]]) {
    w.node(lost).up = false;
    w.run(10_000);
    assert.equal((await respond({ real: w.core.reign.detector })).error, expected);
  }
});

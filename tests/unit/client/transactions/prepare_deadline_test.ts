// A transaction with a deadline for its participants, as the gateway uses it for the writes of unrelated clients.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { partitionIndexOf } from "../../../../src/schema/key_format.ts";
import { failure, sleep, text, withSimulatedCluster } from "./simulated_cluster.ts";

const PREPARE_MS = 2000;
const SHORT_MS = 500;
const keyIn = (index, prefix) =>
  Array.from({ length: 50 }, (_, i) => `${prefix}${i}`)
    .find((key) => partitionIndexOf(utf8(key), EMPTY, 2) === index);
// The usual coordinator would be the partition of the key that sorts first.
const [LOW, HIGH] = [keyIn(0, "z"), keyIn(1, "a")];

function attempt(client, name, ...args) {
  const calls = [{ name, args: args.map(utf8) }];
  return client.table("a").structuresApart(calls, [], undefined, true, PREPARE_MS);
}

const mset = (client, value) => attempt(client, "mset", HIGH, value, LOW, value);
const valueOf = async (client, key) => text(await client.table("a").get(key, ""));

for (const command of ["MSET", "DEL"]) {
  Deno.test(`A silent participant fails ${command} early as not done, and leaves no lock`, () =>
    withSimulatedCluster(async ({ client, other, intercept }) => {
      await mset(client, "old");
      await sleep(50);
      const healed = Promise.withResolvers();
      intercept(({ partition }) => partition === partitionId(1, 1) ? healed.promise : undefined);
      const startedAt = performance.now();
      const error = await failure(
        command === "MSET" ? mset(client, "new") : attempt(client, "del", HIGH, LOW),
      );
      assert.equal(error.outcome, "not done");
      assert.equal(await valueOf(other, LOW), "old");
      assert.ok(performance.now() - startedAt < 1.2 * PREPARE_MS);
      healed.resolve();
      await sleep(5000);
      assert.deepEqual([await valueOf(other, LOW), await valueOf(other, HIGH)], ["old", "old"]);
    }));
}

Deno.test("The lowest partition coordinates, and may take longer than the participants", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    await mset(client, "old");
    await sleep(50);
    const commits = [];
    intercept(({ name, partition }) => {
      if (name !== "transaction_commit") return undefined;
      commits.push(partition);
      return sleep(1.5 * SHORT_MS);
    });
    const calls = [{ name: "mset", args: [HIGH, "new", LOW, "new"].map(utf8) }];
    await client.table("a").structuresApart(calls, [], undefined, true, SHORT_MS);
    assert.deepEqual([...new Set(commits)], [partitionId(1, 0)]);
    assert.deepEqual([await valueOf(other, LOW), await valueOf(other, HIGH)], ["new", "new"]);
  }));

Deno.test("The lock of a fast participant lasts until a slow one has responded", () =>
  withSimulatedCluster(async ({ client, other, intercept }) => {
    await other.admin.createTable("c", { partitionCount: 4, replicaCount: 2 });
    const args = Array.from({ length: 40 }, (_, i) => [`key ${i}`, "new"]).flat().map(utf8);
    const recovered = sleep(0.8 * PREPARE_MS);
    intercept(({ name, partition }) =>
      name === "transaction_lock" && partition === partitionId(3, 3) ? recovered : undefined
    );
    await client.table("c")
      .structuresApart([{ name: "mset", args }], [], undefined, true, PREPARE_MS);
    assert.equal(text(await other.table("c").get("key 0", "")), "new");
  }));

Deno.test("A shorter timeout takes precedence over the time that the participants get", () =>
  withSimulatedCluster(async ({ client, intercept }) => {
    await mset(client, "old");
    intercept(({ partition }) => partition === partitionId(1, 1) ? "lost" : undefined);
    const calls = [{ name: "del", args: [HIGH, LOW].map(utf8) }];
    const startedAt = performance.now();
    const options = { timeoutMs: SHORT_MS };
    await failure(client.table("a").structuresApart(calls, [], options, true, PREPARE_MS));
    assert.ok(performance.now() - startedAt < 2 * SHORT_MS);
  }));

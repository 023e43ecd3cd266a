// Following the log of a partition over real servers: what was committed comes once and in order, from memory and from
// disk, and a position that cannot be followed is refused.

import assert from "node:assert/strict";
import { LOG_BEGIN, type LogPosition } from "../../../../../src/schema/log_position.ts";
import type { Mutation } from "../../../../../src/schema/mutation.ts";
import {
  oldestPosition,
  positionOf,
  readChanges,
} from "../../../../../roles/replica/copies/changes.ts";
import {
  heldAs,
  holdLog,
  reachesBack,
  releaseLog,
} from "../../../../../roles/replica/copies/log_holds.ts";
import { type Cluster, P, withCluster } from "../group_fixture.ts";
import { waitFor } from "../../../../support/wait.ts";

const LIMITS = { bytesMax: 8000, mutationsMax: 7 };

function driverOf(cluster: Cluster, node: number) {
  return cluster.nodes[node]!.inbox.drivers.get(P)!;
}

async function write(cluster: Cluster, count: number, valueBytes = 2000): Promise<void> {
  for (let i = 0; i < count; i++) await cluster.put(0, `k${i}`, "x".repeat(valueBytes));
}

/** Everything behind a position, in small pieces. */
async function readAll(cluster: Cluster, node: number, from: LogPosition): Promise<Mutation[]> {
  const all: Mutation[] = [];
  for (let after = from;;) {
    const read = await readChanges(driverOf(cluster, node), after, LIMITS);
    if (read.kind !== "mutations") throw new Error(`It is ${read.kind} behind ${after.decree}`);
    if (read.mutations.length === 0) return all;
    all.push(...read.mutations);
    after = read.mutations.at(-1)!;
  }
}

async function kindAfter(cluster: Cluster, node: number, after: LogPosition): Promise<string> {
  return (await readChanges(driverOf(cluster, node), after, LIMITS)).kind;
}

Deno.test("readChanges() gives each committed mutation once, on every member and after a restart", () =>
  withCluster(2, async (cluster) => {
    await cluster.assign();
    await cluster.add(1);
    // One segment of the log, and more than memory keeps.
    await write(cluster, 60, 100);
    const { committed } = cluster.core(0)!;
    await waitFor("the secondary follows", () => cluster.core(1)!.committed === committed);
    const all = await readAll(cluster, 0, LOG_BEGIN);
    assert.deepEqual(all.map(({ decree }) => decree), all.map((_, i) => i + 1));
    assert.equal(all.length, committed);
    const half = all[30]!;
    assert.deepEqual(await readAll(cluster, 0, half), all.slice(31));
    await cluster.stop(1);
    await cluster.start(1);
    await cluster.add(1);
    await waitFor("it is back", () => cluster.core(1)?.committed === committed);
    const again = (await readAll(cluster, 1, half)).map(({ decree, body }) => ({ decree, body }));
    assert.deepEqual(again, all.slice(31).map(({ decree, body }) => ({ decree, body })));
    const newest = await positionOf(driverOf(cluster, 1), committed);
    assert.deepEqual(newest, { decree: committed, timestampUs: all.at(-1)!.timestampUs });
  }));

Deno.test("readChanges() refuses a mutation that the partition never had, and waits for one that is still to come", () =>
  withCluster(2, async (cluster) => {
    await cluster.assign();
    await cluster.add(1);
    await write(cluster, 3);
    const all = await readAll(cluster, 0, LOG_BEGIN);
    const { decree, timestampUs } = all[1]!;
    const other = { decree, timestampUs: timestampUs + 1 };
    assert.equal(await kindAfter(cluster, 0, other), "otherHistory");
    assert.equal(await kindAfter(cluster, 0, { decree: 0, timestampUs: 1 }), "otherHistory");
    const beyond = { decree: all.length + 1, timestampUs };
    assert.equal(await kindAfter(cluster, 0, beyond), "otherHistory", "who leads has all there is");
    assert.equal(await kindAfter(cluster, 1, beyond), "ahead");
  }));

Deno.test("A held log stays on all members, also over restarts, until it is released or too large", () =>
  withCluster(2, async (cluster) => {
    await cluster.assign();
    await cluster.add(1);
    await write(cluster, 5);
    const all = await readAll(cluster, 0, LOG_BEGIN);
    const [first, second] = [all[2]!, all[3]!];
    const hold = { name: "feed/a", from: first.decree + 1, bytesMax: 2 ** 30 };
    assert.equal(holdLog(driverOf(cluster, 0), hold), true);
    await waitFor(
      "the secondary hears",
      () => heldAs(driverOf(cluster, 1), "feed/a") !== undefined,
    );
    const writeMuch = async () => {
      await write(cluster, 200);
      for (const node of [0, 1]) {
        const driver = driverOf(cluster, node);
        const { applied } = driver.core;
        await waitFor("a checkpoint", () => {
          driver.deliver({ kind: "checkpointDue" });
          return driver.core.durable >= applied;
        });
      }
    };
    await writeMuch();
    await cluster.stop(1);
    await cluster.start(1);
    await cluster.add(1);
    await writeMuch();
    for (const node of [0, 1]) {
      assert.ok(reachesBack(driverOf(cluster, node), hold.from), `server ${node}`);
      assert.equal(await kindAfter(cluster, node, first), "mutations", `server ${node}`);
    }
    releaseLog(driverOf(cluster, 0), "feed/a");
    await waitFor(
      "the secondary hears",
      () => heldAs(driverOf(cluster, 1), "feed/a") === undefined,
    );
    await writeMuch();
    await waitFor(
      "gone",
      () => [0, 1].every((node) => driverOf(cluster, node).store.firstDecree > 100),
    );
    for (const node of [0, 1]) {
      const driver = driverOf(cluster, node);
      const read = await readChanges(driver, second, LIMITS);
      const oldest = await oldestPosition(driver);
      assert.deepEqual(read, { kind: "gone", oldest });
      // What the log begins with can be read from, and what was before it cannot.
      assert.equal(await kindAfter(cluster, node, oldest!), "mutations");
      assert.ok(oldest!.decree > second.decree);
    }
    assert.equal(holdLog(driverOf(cluster, 0), { ...hold, name: "feed/b" }), false, "too late");
    const bound = { name: "feed/c", from: driverOf(cluster, 0).core.committed + 1, bytesMax: 1 };
    assert.equal(holdLog(driverOf(cluster, 0), bound), true);
    releaseLog(driverOf(cluster, 0), "feed/b");
    await writeMuch();
    await waitFor("it is too large", () => !reachesBack(driverOf(cluster, 0), bound.from));
  }));

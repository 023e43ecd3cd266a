// The root of meta's state in ZooKeeper is deleted under running meta servers: the leader notices, although the
// tree is made anew at once with the same numbers, and recover brings the tables back. docs/internals/meta.md, "ZooKeeper",
// "Recovery".

import assert from "node:assert/strict";
import { openCluster } from "../../../src/client/mod.ts";
import type { CoordinatorError, LeadershipEvent } from "../../../src/coordination/coordinator.ts";
import { ZooKeeperCoordinator } from "../../../src/coordination/zookeeper.ts";
import { TestZooKeeper } from "../../support/zookeeper.ts";
import { withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

/** The second tree has a first candidate and a first reign as well: the old leader must not take them for its own. */
async function sameNumbersAgain(store: TestZooKeeper, attempt = 1): Promise<void> {
  const open = (name: string) => {
    const coordinator = new ZooKeeperCoordinator({
      address: `zookeeper://${store.address}/again${attempt}`,
      sessionMs: 3000,
    });
    const events: LeadershipEvent[] = [];
    coordinator.campaign(name, (event) => events.push(event));
    const has = (kind: LeadershipEvent["kind"]) =>
      waitFor(() => events.some((event) => event.kind === kind));
    const elections = () => events.filter(({ kind }) => kind === "elected").length;
    return { coordinator, has, elections };
  };
  const first = open("h:1");
  assert.ok(await first.has("elected"));
  await store.removeTree(`/again${attempt}`);
  const before = first.elections();
  const second = open("h:2");
  await waitFor(
    "a leader of the second tree",
    () => second.elections() > 0 || first.elections() > before,
  );
  // On a busy machine, the first one can notice the loss and win the second tree too.
  if (second.elections() === 0) {
    await Promise.all([first.coordinator.close(), second.coordinator.close()]);
    assert(attempt < 10, "The second candidate never wins");
    return await sameNumbersAgain(store, attempt + 1);
  }
  const value = new Uint8Array(1);
  const late = first.coordinator.multi([{ op: "create", path: "/x", value }], 1);
  // The outcome is unknown if the session ends while the write is in flight. The create below shows that it was not applied.
  await assert.rejects(
    late,
    ({ kind }: CoordinatorError) => ["notLeader", "unknown"].includes(kind),
  );
  assert.ok(await first.has("lost"), "Two lead");
  assert.deepEqual(await second.coordinator.multi([{ op: "create", path: "/x", value }], 1), [0]);
  await Promise.all([first.coordinator.close(), second.coordinator.close()]);
}

Deno.test(
  "A deleted root in ZooKeeper ends the reign, and is rebuilt from the replica servers",
  needs("zookeeper"),
  async () => {
    const store = await TestZooKeeper.start();
    await sameNumbersAgain(store);
    const options = {
      metas: 3,
      replicas: 2,
      coordinator: `zookeeper://${store.address}/pegasus/test`,
      settings: { "zookeeper-session": "3s" },
    };
    try {
      await withCluster(options, async (cluster) => {
        await cluster.createTable("t", 2, 2);
        const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
        const { admin } = client;
        await client.table("t").set("h", "s", "v");
        await store.removeTree("/pegasus/test");
        const isSeen = async () => {
          const { details } = await admin.clusterInfo();
          return (details.get("warning")?.match(/127\.0\.0\.1/g) ?? []).length === 2;
        };
        await waitFor("No warning", () => isSeen().catch(() => false));
        const { state, lines } = await admin.recover();
        assert.equal(state, "done", lines.join("\n"));
        await cluster.waitForTable("t", 2);
        const row = await client.table("t").get("h", "s");
        assert.equal(new TextDecoder().decode(row), "v");
        await client.close();
      });
    } finally {
      await store.destroy();
    }
  },
);

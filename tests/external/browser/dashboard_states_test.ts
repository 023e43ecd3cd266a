// The dashboard's page in states that pass too quickly in a small real cluster: servers that learn, a partition
// without a primary, a hot partition, a planned balance. The page is the real one; what it shows is made up.

import assert from "node:assert/strict";
import type { ServerNumbers } from "../../../roles/meta/watch/load_history.ts";
import { partitionId } from "../../../src/base/ids.ts";
import type { PartitionConfig } from "../../../src/schema/types.ts";
import { withBrowser } from "../../support/browser.ts";
import { serveDashboard } from "../../support/made_up_dashboard.ts";
import { needs } from "../../support/requirements.ts";

const NODES = ["10.0.0.1:34801", "10.0.0.2:34801", "10.0.0.3:34801"];

/** Partition `index` of table 1: the second server leads, the third learns. Partition 7 has no primary. */
function config(index: number): PartitionConfig {
  return {
    partition: partitionId(1, index),
    ballot: 5,
    primary: index === 7 ? "" : NODES[1]!,
    secondaries: index === 7 ? [] : [NODES[0]!],
    lastDrops: [],
    maxReplicaCount: 3,
    committedHint: 0,
    count: 0,
  };
}

const NUMBERS: ServerNumbers = {
  ...{
    engineBytes: 5e9,
    logBytes: 1e8,
    logFailed: false,
    diskFull: false,
    memoryBytes: 4e8,
    cpu: 0.4,
  },
  ...{ errorsPerSecond: 0, learning: [] },
};

const GIB = 2 ** 30;

function node(address: string, primaries: number, clockOffsetMs?: number) {
  return {
    ...{ node: address, alive: true, incarnation: 1, shardPorts: [1], httpPort: 0 },
    ...{ replicas: 7, primaries, beaconAgeMs: 300, clockOffsetMs },
    stats: {
      ...{ replicas: 7, primaries, draining: false },
      ...{ diskTotalBytes: 100 * GIB, diskFreeBytes: 60 * GIB, disks: [] },
    },
  };
}

const ANSWERS: Record<string, unknown> = {
  clusterInfo: {
    ...{ cluster: "states", metaServers: ["10.0.0.9:34601"], primaryMeta: "10.0.0.9:34601" },
    ...{ coordinator: "", level: "steady", details: new Map() },
  },
  listNodes: { nodes: [node(NODES[0]!, 0, -12), node(NODES[1]!, 7, 180_000), node(NODES[2]!, 0)] },
  listTables: { tables: [{ tableId: 1, name: "users", maxReplicaCount: 3 }], health: [] },
  queryConfig: { partitions: Array.from({ length: 8 }, (_, index) => config(index)) },
  balance: {
    ...{ running: false, waitsFor: "", moving: 0, started: 0 },
    next: [{ partition: partitionId(1, 0), kind: "movePrimary", from: NODES[1], to: NODES[0] }],
  },
  restore_status: {
    restores: [{ work: "restore", state: "working", target: "old", detail: "waits: S3 is down" }],
  },
};

Deno.test(
  "dashboard page shows who learns, what is hot, what would move, and what is not served",
  needs("chromium"),
  async () => {
    await using served = await serveDashboard(ANSWERS, {
      availability: { minute: 1, hour: 0.99989, day: 0.9999 },
      numbersOf: (address) => ({
        ...NUMBERS,
        learning: address === NODES[2] ? ["1.0", "1.1", "1.2", "1.3", "1.4", "1.5", "1.6"] : [],
      }),
      hotspots: () =>
        Promise.resolve([{
          ...{ app_name: "users", gpid: "1.3", partition_index: 3, kind: "read", rate: 9000 },
          ...{ score: 12, looks: 5, primary: NODES[1]! },
        }]),
    });
    await withBrowser(async (open) => {
      const { page: shown, problems, picture } = await open();
      await shown.goto(`http://${served.address}/dashboard`);
      await shown.getByText("1 critical problem").waitFor();
      await shown.getByText("1 move in the next round.").waitFor();
      await picture("states.png");
      const page = await shown.content();
      assert.match(page, /1 critical problem; 1 partition not fully served/);
      assert.match(page, /7 of 8 partitions being copied to another server/);
      assert.equal(page.match(/<td class="learner"/g)?.length, 7);
      assert.match(page, /class="[a-z]+ hot"[^>]*>3▲◆</);
      assert.match(page, /1 move in the next round\. <button[^>]*>Balance now…/);
      assert.match(page, /available 99.98 % \(last hour\)/, "never rounded up");
      assert.match(page, /1\.7[^<]*no primary/);
      assert.match(page, /10\.0\.0\.2:34801 is 3 minutes ahead of the cluster time/);
      assert.match(await shown.locator("#servers").innerText(), /-12 ms[^]*\+3 min/);
      assert.match(page, /Table old is being restored\. It is stalled: S3 is down/);
      assert.match(page, /users is hot[^<]*<button[^>]*>Find the hot key/);
      ANSWERS.balance = { running: true, waitsFor: "1.7 is unhealthy", moving: 0, next: [] };
      await shown.getByText("being rebalanced. It is stalled: 1.7 is unhealthy").waitFor();
      assert.deepEqual(problems, []);
    });
  },
);

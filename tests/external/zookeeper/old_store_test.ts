// What meta has stored is damaged, or comes back as it was earlier, under a cluster whose members changed since: no
// acknowledged row is lost by it. docs/internals/meta.md, "Embedded store".

import assert from "node:assert/strict";
import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { copyTree, TestZooKeeper } from "../../support/zookeeper.ts";
import { type TestCluster, withCluster } from "../../support/harness.ts";
import { needs } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

const ROWS = 200;
const WARNING = /(old|outdated) copy|another (metadata )?store/;

/** A table of one partition, from which a secondary was removed before half of the rows were written. */
class Story {
  readonly cluster: TestCluster;
  readonly client: Cluster;
  /** The former secondary. */
  removed = "";

  constructor(cluster: TestCluster) {
    this.cluster = cluster;
    this.client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
  }

  async tell(whenWhole: () => void | Promise<void>): Promise<void> {
    const { cluster } = this;
    await cluster.createTable("t", 1, 3);
    await this.#write(0);
    await whenWhole();
    const { secondaries } = await this.#config();
    this.removed = cluster.running().find((name) => cluster.addressOf(name) === secondaries[0])!;
    await cluster.kill(this.removed);
    const isRemoved = async () => (await this.#config()).secondaries.length === 1;
    await waitFor("A dead secondary stays a member", isRemoved);
    await this.#write(ROWS);
  }

  async #config() {
    return (await this.client.admin.tableConfig("t")).partitions[0]!;
  }

  async #write(from: number): Promise<void> {
    const table = this.client.table("t");
    await Promise.all(
      Array.from({ length: ROWS }, (_, i) => table.set(`row ${from + i}`, "s", "v")),
    );
  }

  /** The servers that know better are named, and nothing can be changed. */
  async expectWarning(servers: number): Promise<void> {
    const { admin } = this.client;
    const isSeen = async () => {
      const text = (await admin.clusterInfo()).details.get("warning") ?? "";
      return WARNING.test(text) && text.match(/127\.0\.0\.1/g)!.length === servers;
    };
    await waitFor("No warning", () => isSeen().catch(() => false));
    const short = openCluster({ meta: this.cluster.metas, timeoutMs: 500 });
    await assert.rejects(short.admin.createTable("new"), WARNING);
    await short.close();
  }

  async expectEveryRow(): Promise<void> {
    const table = this.client.table("t");
    for (let i = 0; i < 2 * ROWS; i++) {
      assert.ok(await table.get(`row ${i}`, "s") !== undefined, `Acknowledged row ${i} is gone`);
    }
  }
}

/** A server that left long ago is back before the others, with a store in which it is still a member. */
async function startRemovedFirst({ cluster, removed }: Story): Promise<void> {
  await cluster.start("m1");
  await cluster.start(removed);
  await cluster.waitForExactly(1);
  await cluster.startAll();
}

Deno.test("A flipped bit in the last change of meta's store costs no row", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    const story = new Story(cluster);
    await story.tell(() => {});
    await cluster.killAll();
    const log = `${pathsOf(cluster.dir, "m1").dataDir}/store.log`;
    const bytes = Deno.readFileSync(log);
    bytes[bytes.length - 12]! ^= 1;
    Deno.writeFileSync(log, bytes);
    await startRemovedFirst(story);
    await cluster.waitForTable("t", 3);
    await story.expectEveryRow();
    assert.match(cluster.outputOf("m1"), /corrupt or truncated: it is rebuilt from its copy/);
    await story.client.close();
  });
});

Deno.test("An old copy of meta's directory changes nothing, and recover brings every row back", async () => {
  await withCluster({ replicas: 3 }, async (cluster) => {
    const story = new Story(cluster);
    const { dataDir } = pathsOf(cluster.dir, "m1");
    const copy = `${cluster.dir}/copy`;
    await story.tell(() => copyTree(dataDir, copy));
    await cluster.killAll();
    Deno.removeSync(dataDir, { recursive: true });
    await copyTree(copy, dataDir);
    await startRemovedFirst(story);
    await story.expectWarning(2);
    await cluster.kill("m1");
    Deno.removeSync(dataDir, { recursive: true });
    await cluster.start("m1");
    await story.expectWarning(3);
    const { state, lines } = await story.client.admin.recover();
    assert.equal(state, "done", lines.join("\n"));
    await cluster.waitForTable("t", 3);
    await story.expectEveryRow();
    await story.client.close();
  });
});

Deno.test(
  "A ZooKeeper restored from an old copy changes nothing, until the newest one is back",
  needs("zookeeper"),
  async () => {
    const store = await TestZooKeeper.start();
    const coordinator = `zookeeper://${store.address}/pegasus/test`;
    try {
      await withCluster({ replicas: 3, coordinator }, async (cluster) => {
        const story = new Story(cluster);
        await story.tell(() => store.saveState("old"));
        await cluster.killAll();
        await store.saveState("newest");
        await store.restoreState("old");
        await startRemovedFirst(story);
        await story.expectWarning(2);
        await store.restoreState("newest");
        await cluster.waitForTable("t", 3);
        await story.expectEveryRow();
        await story.client.close();
      });
    } finally {
      await store.destroy();
    }
  },
);

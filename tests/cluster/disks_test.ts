// Servers with two data directories each, as processes: replicas are spread over them, one moves between them, one
// directory vanishes under its server and comes back, and every row stays readable all the time.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const ROWS = 40;
const PARTITIONS = 6;

interface Stored {
  readonly partition: string;
  readonly status: string;
  readonly disk: string;
}

/** A cluster with table "t", and what must be in it. */
class Story {
  readonly cluster: TestCluster;
  readonly client: Cluster;
  #value = "";

  constructor(cluster: TestCluster) {
    this.cluster = cluster;
    this.client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
  }

  async write(value: string): Promise<void> {
    const table = this.client.table("t");
    this.#value = value;
    await Promise.all(Array.from({ length: ROWS }, (_, i) => table.set(`key ${i}`, "s", value)));
  }

  /** Every row is what was written last. */
  async check(): Promise<void> {
    const table = this.client.table("t");
    for (let i = 0; i < ROWS; i++) {
      assert.equal(fromUtf8((await table.get(`key ${i}`, "s"))!), this.#value);
    }
  }

  /** What a server stores, by its own account. */
  async replicasOf(name: string): Promise<Stored[]> {
    const address = this.cluster.addressOf(name);
    const output = await this.client.admin.remoteCommand(address, "disk-replicas", []);
    return output.split("\n").filter((line) => line !== "").map((line) => JSON.parse(line));
  }

  /** State of a disk, as meta heard it. */
  async stateOf(name: string, tag: string): Promise<string | undefined> {
    const node = this.cluster.addressOf(name);
    const found = (await this.client.admin.listNodes()).find((info) => info.node === node);
    return found?.stats?.disks.find((disk) => disk.tag === tag)?.state;
  }

  path(name: string): string {
    return `${this.cluster.dir}/${name}`;
  }
}

async function moveOne(story: Story): Promise<void> {
  const { client: { admin }, cluster } = story;
  const node = cluster.addressOf("r1");
  const spread = await story.replicasOf("r1");
  assert.equal(spread.filter(({ disk }) => disk === "data2").length, PARTITIONS / 2);
  const { partition } = spread.find((r) => r.status === "secondary" && r.disk === "data1")!;
  assert.match(
    await admin.remoteCommand(node, "disk-migrate", [partition, "data2"]),
    /moves to data2/,
  );
  await story.write("second");
  await waitFor("the replica does not move", async () => {
    const moved = (await story.replicasOf("r1")).find((r) => r.partition === partition);
    return moved?.disk === "data2" && moved.status === "secondary";
  }, { intervalMs: 200 });
  await story.check();
}

async function loseOne(story: Story): Promise<void> {
  const { cluster } = story;
  Deno.renameSync(story.path("r1/disk2"), story.path("r1/away"));
  await story.write("third");
  await waitFor(
    "the missing directory is not noticed",
    async () => await story.stateOf("r1", "data2") === "bad",
    { intervalMs: 200 },
  );
  // Meta may still believe the configurations from before.
  await waitFor("what was lost is not learned again on the other disk", async () => {
    // What was given up with the disk has none until meta has said that others lead.
    const stored = await story.replicasOf("r1");
    return stored.length === PARTITIONS && stored.every(({ disk }) => disk === "data1");
  }, { intervalMs: 200 });
  await cluster.waitForTable("t", 3);
  await story.check();

  // It is back, with what it held: that is never used again.
  await cluster.kill("r1");
  Deno.renameSync(story.path("r1/away"), story.path("r1/disk2"));
  await cluster.start("r1");
  await cluster.waitForTable("t", 3);
  assert.equal(await story.stateOf("r1", "data2"), "good");
  const aside = [...Deno.readDirSync(story.path("r1/disk2/replicas"))].map(({ name }) => name);
  assert.ok(aside.length > 0 && aside.every((name) => /\.err\.\d+$/.test(name)), String(aside));
  await story.check();
}

/** The directory with the shared logs: the process ends, and goes on without it. */
async function loseLog(story: Story): Promise<void> {
  const { cluster } = story;
  Deno.renameSync(story.path("r2/data"), story.path("r2/away"));
  await story.write("fourth");
  await waitFor("it goes on without its shared log", () => !cluster.running().includes("r2"), {
    intervalMs: 100,
  });
  assert.match(
    cluster.outputOf("r2"),
    / ERROR .*shared logs.*r2\/data/,
  );
  await cluster.start("r2");
  await cluster.waitForTable("t", 3);
  const disks = new Set((await story.replicasOf("r2")).map((r) => r.disk));
  assert.deepEqual([...disks], ["data2"]);
  await story.check();
}

Deno.test("Servers spread replicas over disks, move them, and lose disks without losing a row", async () => {
  await withCluster({ replicas: 3, disks: 2 }, async (cluster) => {
    await cluster.createTable("t", PARTITIONS, 3);
    const story = new Story(cluster);
    try {
      await story.write("first");
      await moveOne(story);
      await loseOne(story);
      await loseLog(story);
    } finally {
      await story.client.close();
    }
  });
});

/** Segments of the shared log. */
function logOf(story: Story): string[] {
  return [...Deno.readDirSync(story.path("r1/data/shared.0"))].map(({ name }) => name);
}

/** What was on the disk a moment ago: its last writes did not reach it. */
async function copyDisk(story: Story, from: string, to: string): Promise<void> {
  await story.client.admin.remoteCommand(story.cluster.addressOf("r1"), "checkpoint", []);
  const { success } = await new Deno.Command("cp", {
    args: ["-a", story.path(from), story.path(to)],
  }).output();
  assert.ok(success);
}

Deno.test("The last copy comes back with its disk, and has what only the shared log had", async () => {
  await withCluster({ replicas: 1, disks: 2 }, async (cluster) => {
    await cluster.createTable("t", PARTITIONS, 1);
    const story = new Story(cluster);
    const lost = async () => {
      return (await story.replicasOf("r1")).filter(({ status }) => status === "error").length;
    };
    try {
      await story.write("first");
      await copyDisk(story, "r1/disk2", "r1/copy");
      await story.write("second");
      Deno.renameSync(story.path("r1/disk2"), story.path("r1/away"));
      await waitFor(
        "no other server has them, and their logs are not kept",
        () => /Kept the logs of abandoned replicas/.test(cluster.outputOf("r1")),
        { intervalMs: 200 },
      );
      assert.equal(await lost(), PARTITIONS / 2, "meta does not hear of them");
      const segments = logOf(story);
      assert.equal(segments.length, 1);
      await cluster.stop("r1");
      await cluster.start("r1");
      assert.equal(await lost(), PARTITIONS / 2, "they are forgotten while the disk is away");
      const [segment] = segments;
      await waitFor("the shared log is held up for them", () => !logOf(story).includes(segment!), {
        intervalMs: 100,
      });

      await cluster.kill("r1");
      Deno.renameSync(story.path("r1/copy"), story.path("r1/disk2"));
      await cluster.start("r1");
      await cluster.waitForTable("t", 1);
      await story.check();
      const kept = [...Deno.readDirSync(story.path("r1/data/replicas"))]
        .filter(({ name }) => name.includes("kept"));
      assert.deepEqual(kept, []);
    } finally {
      await story.client.close();
    }
  });
});

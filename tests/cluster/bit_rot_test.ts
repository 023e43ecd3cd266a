// Disks that change what they store, under servers that run: bytes of old tables are flipped while their databases
// are open. Clients must get every row as it was written, and the damaged replicas must be learned again.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { formatPartition } from "../../src/base/ids.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { pathsOf } from "../../roles/tools/onebox/processes.ts";
import { flipAfter } from "../support/corruptible_level.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";
import { isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";

const ROWS = 300;
const MARK = "this was written once and is read many times, row ";
const valueOf = (i: number) => `${MARK}${i} ${"x".repeat(400)}`;

/** A cluster with one partition of old rows, and a test that harms its members. */
class Story {
  readonly cluster: TestCluster;
  readonly client: Cluster;

  constructor(cluster: TestCluster) {
    this.cluster = cluster;
    this.client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
  }

  async write(): Promise<void> {
    const table = this.client.table("t");
    await Promise.all(
      Array.from({ length: ROWS }, (_, i) => table.set(`key ${i}`, "s", valueOf(i))),
    );
  }

  /** Every row is what was written. */
  async check(): Promise<void> {
    const table = this.client.table("t");
    for (let i = 0; i < ROWS; i++) {
      const value = await table.get(`key ${i}`, "s");
      assert.equal(value === undefined ? undefined : fromUtf8(value), valueOf(i));
    }
  }

  async member(role: "primary" | "secondary"): Promise<string> {
    const { partitions: [config] } = await this.client.admin.tableConfig("t");
    const address = role === "primary" ? config!.primary : config!.secondaries[0]!;
    return this.cluster.running().find((name) => this.cluster.addressOf(name) === address)!;
  }

  /** Flips a bit of every row that is in a table of the server. @returns How many. */
  async rot(name: string): Promise<number> {
    const dir = await this.#engineDir(name);
    let rows = 0;
    for (const entry of Deno.readDirSync(dir)) {
      if (!entry.name.endsWith(".ldb")) continue;
      const path = `${dir}/${entry.name}`;
      using file = Deno.openSync(path, { write: true });
      const text = new TextDecoder("latin1").decode(Deno.readFileSync(path));
      for (let at = text.indexOf(MARK); at >= 0; at = text.indexOf(MARK, at + 1)) {
        file.seekSync(at, Deno.SeekMode.Start);
        file.writeSync(new Uint8Array([text.charCodeAt(at) ^ 1]));
        rows++;
      }
    }
    return rows;
  }

  /** Turns the row with this sort key into a tombstone, if it is in an SST file that is guarded. */
  async hide(name: string, sortKey: string): Promise<boolean> {
    const dir = await this.#engineDir(name);
    return [...Deno.readDirSync(dir)].some((entry) =>
      entry.name.endsWith(isBuiltAddon ? ".ldb" : ".link") &&
      flipAfter(`${dir}/${entry.name}`, sortKey)
    );
  }

  /** Waits for the checkpoint and the compaction that follow a write. A bit that flips in a file after its compaction is harmless. */
  async filesSettled(name: string): Promise<void> {
    const dir = await this.#engineDir(name);
    let last = "";
    await waitFor("unchanged files", () => {
      const before = last;
      last = [...Deno.readDirSync(dir)].map((entry) => entry.name).sort().join();
      return last === before;
    }, { intervalMs: 2000 });
  }

  async #engineDir(name: string): Promise<string> {
    const { dataDir } = pathsOf(this.cluster.dir, name);
    const replica = `${dataDir}/replicas/${await this.#partition()}`;
    const data = [...Deno.readDirSync(replica)].find((entry) => entry.name.startsWith("data."))!;
    return `${replica}/${data.name}`;
  }

  async #partition(): Promise<string> {
    const { partitions: [config] } = await this.client.admin.tableConfig("t");
    return formatPartition(config!.partition);
  }

  condemned(name: string): number {
    return this.cluster.outputOf(name).split("Replica condemned").length - 1;
  }

  /** Damages the server's rows as soon as they are in tables. */
  async rotAll(name: string): Promise<void> {
    let rows = 0;
    const isDone = async () => (rows += await this.rot(name)) > ROWS / 2;
    await waitFor(() => `Only ${rows} rows of ${name} are in tables`, isDone, { intervalMs: 300 });
  }

  async learnedAgain(name: string): Promise<void> {
    const isSo = () => this.condemned(name) > 0;
    await waitFor(() => `${name} does not notice`, isSo, { intervalMs: 100 });
    await this.cluster.waitForTable("t", 3);
    assert.equal(this.condemned(name), 1, "once");
  }
}

/** Without a search: a read finds the damage, and the client gets its row from another member. */
async function foundByReads(story: Story): Promise<void> {
  const primary = await story.member("primary");
  await story.rotAll(primary);
  await story.check();
  await story.learnedAgain(primary);
  await story.check();
}

/** A compaction meets a row that corruption has turned into a tombstone, and the row comes back. */
async function foundAfterCompaction(story: Story): Promise<void> {
  const primary = await story.member("primary");
  const before = story.condemned(primary);
  const table = story.client.table("t");
  await table.set("victim", "a hidden row", "value");
  await story.filesSettled(primary);
  await waitFor("the row in a table", () => story.hide(primary, "a hidden row"));
  const now = String(Math.floor(Date.now() / 1000));
  await story.client.admin.updateEnvs("t", { set: { "manual_compact.once.trigger_time": now } });
  await waitFor(`${primary} to give way`, () => story.condemned(primary) > before);
  assert.match(
    story.cluster.outputOf(primary),
    isBuiltAddon
      ? /Cannot compact.*checksum mismatch|Cannot write.*checksum mismatch/
      : /\.ldb\.link: wrong checksum/,
  );
  await story.cluster.waitForTable("t", 3);
  assert.equal(fromUtf8(await table.get("victim", "a hidden row")), "value");
}

/** Without reads: a secondary finds the damage by itself. */
async function foundBySearch(story: Story): Promise<void> {
  const { cluster } = story;
  const secondary = await story.member("secondary");
  const config = `${cluster.dir}/pegasus.toml`;
  const settings = Deno.readTextFileSync(config);
  const changed = settings.replace(
    /^scrub-bytes-per-second.*$/m,
    'scrub-bytes-per-second = "8MiB"',
  );
  Deno.writeTextFileSync(config, changed);
  await cluster.stop(secondary);
  await cluster.start(secondary);
  await cluster.waitForTable("t", 3);
  const before = story.condemned(secondary);
  await story.rotAll(secondary);
  const isFound = () => story.condemned(secondary) > before;
  await waitFor(() => `${secondary} does not find it`, isFound, { intervalMs: 100 });
  await cluster.waitForTable("t", 3);
  await story.check();
}

Deno.test("Flipped bits under running servers never reach a client, and are healed", async () => {
  const settings = {
    "engine-compression": false,
    "checkpoint-interval": "500ms",
    "scrub-bytes-per-second": "0B",
    "scrub-interval": "300ms",
  };
  await withCluster({ replicas: 3, settings }, async (cluster) => {
    await cluster.createTable("t", 1, 3);
    const story = new Story(cluster);
    try {
      await story.write();
      await foundByReads(story);
      await foundAfterCompaction(story);
      await foundBySearch(story);
    } finally {
      await story.client.close();
    }
  });
});

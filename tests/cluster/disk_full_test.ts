// Servers whose disks fill up, or that may open no more files: writes are refused as not done before anything is lost,
// reads go on, and when there is room again everything goes on by itself. docs/internals/storage.md, "Full disks".

import assert from "node:assert/strict";
import { inParallel, sleep } from "../../src/base/async.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { openCluster, type Table } from "../../src/client/mod.ts";
import { fileBytes } from "../support/file_bytes.ts";
import { smallDiskMissing } from "../support/small_disk.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const MIB = 1024 * 1024;
const PRLIMIT = "/usr/bin/prlimit";

Deno.test(
  "A server whose disk is nearly full is excluded until it has room",
  needs(smallDiskMissing),
  nearlyFull,
);
Deno.test(
  "A cluster whose disks are full to the last byte loses nothing",
  needs(smallDiskMissing),
  full,
);
Deno.test(
  "A server starts on a disk that is full to the last byte, and goes on when there is room",
  needs(smallDiskMissing),
  startFull,
);

Deno.test(
  "The shared log gives way before it fills a disk, without waiting for the sync interval",
  needs(smallDiskMissing),
  sharedLogGivesWay,
);

Deno.test(
  "A cluster whose servers may open no more files loses nothing",
  needs("prlimit"),
  outOfFiles,
);

/** Small files, so that there is something to collect, and nothing ever condemned. */
async function withDisks(
  smallDisks: Readonly<Record<string, number>>,
  stopBytes: string,
  story: (cluster: TestCluster, writer: Writer) => Promise<void>,
): Promise<void> {
  const settings = {
    "write-stop-free-bytes": stopBytes,
    "data-dir-reserve-bytes": "0B",
    "shared-log-segment-bytes": "1MiB",
    "private-log-segment-bytes": "256KiB",
    "private-log-reserve-bytes": "256KiB",
    "engine-write-buffer-bytes": "256KiB",
    "checkpoint-interval": "1s",
    // Longer than disks are full here: beyond it a write that was under way costs the group its members.
    "prepare-timeout": "20s",
  };
  await withCluster({ smallDisks, settings }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 2000 });
    try {
      const writer = new Writer(client.table("t"));
      await writer.rows(200);
      await story(cluster, writer);
      await writer.rows(200);
      await cluster.waitForTable("t", 3);
      await writer.verify();
    } finally {
      await client.close();
    }
    for (const name of ["r1", "r2", "r3"]) {
      const losses = /.*(Replica condemned|(Replica|is) quarantined|Shared log failed).*/g;
      assert.deepEqual([name, ...cluster.outputOf(name).match(losses) ?? []], [name]);
    }
  });
}

/** Within one interval, the overwrites add up to the size of the disk. */
async function sharedLogGivesWay(): Promise<void> {
  const settings = { "private-log-sync-interval": "1m", "data-dir-reserve-bytes": "0B" };
  await withCluster({ replicas: 1, smallDisks: { r1: 128 }, settings }, async (cluster) => {
    await cluster.createTable("t", 4, 1);
    await using client = openCluster({ meta: cluster.metas });
    const value = crypto.getRandomValues(new Uint8Array(50_000));
    for (let i = 0; i < 2500; i++) {
      await client.table("t").set(`k${i % 20}`, "", value);
      if (i % 5 === 0) await sleep(20);
    }
    assert.doesNotMatch(cluster.outputOf("r1"), /Out of disk space/);
  });
}

/** Its groups refuse writes until it is excluded, and nothing ever fails. */
async function nearlyFull(): Promise<void> {
  await withDisks({ r1: 48 }, "2MiB", async (cluster, writer) => {
    const disk = cluster.smallDisks.get("r1")!;
    // The server creates its ballast when space gets short. During the last fill, that would leave no free byte.
    disk.fill(16 * MIB);
    await waitFor("the ballast", () => fileBytes(disk.path, /^ballast$/) === 2 * MIB);
    disk.fill(MIB);
    await writer.until(isRefused);
    assert.equal(await writer.readOne(), true, "reads go on");
    await using client = openCluster({ meta: cluster.metas });
    await waitFor(
      "the exclusion",
      async () =>
        (await client.admin.listNodes()).some(({ replicas, degradation }) =>
          replicas === 0 && degradation?.evidence === "its disk is full"
        ),
    );
    const fullDisks = async () =>
      (await client.admin.listNodes()).flatMap(({ stats }) => stats?.disks ?? [])
        .filter(({ isFull }) => isFull).length;
    await waitFor("the report of the full disk", async () => await fullDisks() === 1);
    await writer.rows(50);
    disk.free();
    await writer.until(isDone);
    await waitFor("the report of the freed disk", async () => await fullDisks() === 0);
    assert.doesNotMatch(cluster.outputOf("r1"), /No space/);
  });
}

/** Writes, flushes and manifests meet disks without a free byte, for longer than checkpoints take to come. */
async function full(): Promise<void> {
  const disksOf = (cluster: TestCluster) => [...cluster.smallDisks.values()];
  await shortOfRoom(
    { r1: 48, r2: 48, r3: 48 },
    (cluster) => disksOf(cluster).forEach((disk) => disk.fill()),
    (cluster) => disksOf(cluster).forEach((disk) => disk.free()),
  );
}

/** Writes go on while the room is taken and until some time later; when it is given back, everything goes on. */
async function shortOfRoom(
  smallDisks: Readonly<Record<string, number>>,
  take: (cluster: TestCluster) => void,
  giveBack: (cluster: TestCluster) => void,
): Promise<void> {
  await withDisks(smallDisks, "0B", async (cluster, writer) => {
    for (let round = 0; round < 2; round++) {
      let writing = true;
      const work = (async () => {
        // Few enough that it is not they who fill the disks.
        for (let i = 0; i < 40 && writing; i++) {
          await writer.burst(20);
          await new Promise((resolve) => setTimeout(resolve, 20));
        }
      })();
      take(cluster);
      await new Promise((resolve) => setTimeout(resolve, 1500));
      writing = false;
      await work;
      // A server notices the shortage only when a log needs more space or another file.
      await writer.until(isRefused, "v".repeat(4000));
      await writer.readOne().then(
        (isFound) => assert(isFound, "reads go on"),
        // The row may be in a table file that the server has not opened yet.
        (error) => assert.match(error.message, /because it has too many open files/),
      );
      giveBack(cluster);
      await writer.until(isDone);
      await writer.rows(200);
    }
  });
}

/** No server may open another file, as when clients have taken the last ones. */
async function outOfFiles(): Promise<void> {
  const limit = (cluster: TestCluster, files: number) => {
    for (const name of ["r1", "r2", "r3"]) {
      const args = [`--pid=${cluster.pidOf(name)}`, `--nofile=${files}:`];
      assert(new Deno.Command(PRLIMIT, { args }).outputSync().success);
    }
  };
  // What is open stays open.
  await shortOfRoom({}, (cluster) => limit(cluster, 8), (cluster) => limit(cluster, 1024));
}

/** After a crash, and after an end in order. */
async function startFull(): Promise<void> {
  await withDisks({ r1: 48 }, "0B", async (cluster, writer) => {
    const disk = cluster.smallDisks.get("r1")!;
    for (const end of [() => cluster.kill("r1"), () => cluster.stop("r1")]) {
      await end();
      disk.fill();
      await cluster.start("r1");
      disk.free();
      await cluster.waitForTable("t", 3);
      await writer.rows(50);
    }
  });
}

function isDone(error: unknown): boolean {
  return error === undefined;
}

/** For want of space, and certainly not done. */
function isRefused(error: unknown): boolean {
  return error instanceof StoreError && error.code === Err.DISK_INSUFFICIENT &&
    error.outcome === "not done";
}

/** Writes rows and remembers what was acknowledged. */
class Writer {
  readonly #table: Table;
  readonly #acknowledged: string[] = [];
  #next = 0;

  constructor(table: Table) {
    this.#table = table;
  }

  /** Writes rows; each must be done within a minute. */
  async rows(count: number): Promise<void> {
    await inParallel(Array.from({ length: count }), 20, () => waitFor(() => this.#one()));
  }

  /** Tries rows at once. */
  async burst(count: number): Promise<void> {
    await Promise.all(Array.from({ length: count }, () => this.#one()));
  }

  async #one(): Promise<boolean> {
    const key = `row ${this.#next++}`;
    try {
      await this.#table.set(key, "s", key.padEnd(2000));
      this.#acknowledged.push(key);
      return true;
    } catch (error) {
      if (error instanceof StoreError) return false;
      throw error;
    }
  }

  /** Waits until writes in every partition end as told. */
  async until(isSo: (error: unknown) => boolean, value = "v"): Promise<void> {
    const one = async (i: number) => {
      let last: unknown;
      const look = async () => {
        last = await this.#table.set(`probe ${i}`, "s", value, { timeoutMs: 500 })
          .then(() => undefined, (error: unknown) => error);
        return isSo(last);
      };
      await waitFor(() => `A write ends with ${last}`, look);
    };
    await Promise.all(Array.from({ length: 16 }, (_, i) => one(i)));
  }

  async readOne(): Promise<boolean> {
    const key = this.#acknowledged[0]!;
    return (await this.#table.get(key, "s")) !== undefined;
  }

  /** Every acknowledged row is there. */
  async verify(): Promise<void> {
    await inParallel(this.#acknowledged, 20, async (key) => {
      const value = await this.#table.get(key, "s", { timeoutMs: 20_000 });
      assert.equal(value && fromUtf8(value).trimEnd(), key);
    });
  }
}

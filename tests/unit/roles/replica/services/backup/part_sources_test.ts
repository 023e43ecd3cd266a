// A partition copied for a backup by a real server, with its thread, into a directory; what is stored is rebuilt and
// compared. Meta's orders come from the test.

import assert from "node:assert/strict";
import { defaultSettings } from "../../../../../support/default_settings.ts";
import { fromUtf8 } from "../../../../../../src/base/bytes.ts";
import type { BackupPart } from "../../../../../../src/schema/backup_records.ts";
import { BackupPartition } from "../../../../../../src/schema/messages/backup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../../../src/schema/messages/rpc.ts";
import { decodeKey } from "../../../../../../src/schema/key_format.ts";
import { DirectoryStore, MARK } from "../../../../../../storage/objects/directory_store.ts";
import { rebuildPart } from "../../../../../../storage/objects/part_reader.ts";
import { readRecord } from "../../../../../../storage/objects/record_text.ts";
import { type Cluster, P, withCluster } from "../../group_fixture.ts";
import { waitFor } from "../../../../../support/wait.ts";

type Order = RequestOf<typeof BackupPartition>;
type Report = ResponseOf<typeof BackupPartition>;

const LOG_BYTES_MAX = 128 * 1024 * 1024;

/** One server that leads the partition, and a store. */
class Story {
  readonly cluster: Cluster;
  readonly store: DirectoryStore;
  readonly storeDir: string;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
    this.storeDir = `${cluster.dir}/store`;
    this.store = new DirectoryStore(this.storeDir, "test");
  }

  order(change: Partial<Order>): Promise<Report> {
    const address = this.cluster.addresses[0]!;
    const order: Order = {
      backup: 1_797_818_400_123,
      partition: P,
      attempt: 1,
      store: "here",
      step: "copy",
      decree: 0,
      previous: "",
      count: 0,
      ...change,
    };
    return this.cluster.client.call(address, BackupPartition, order, 5000);
  }

  /** Asks as meta does, until there is a result. */
  async must(state: Report["state"], change: Partial<Order> = {}): Promise<Report> {
    const end = performance.now() + 30_000;
    for (;;) {
      const report = await this.order(change);
      if (report.state === state) return report;
      const isOver = report.state === "failed" || performance.now() > end;
      if (isOver) assert.fail(`Expected ${state}, got ${report.state}: ${report.detail}`);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }

  async write(from: number, count: number, value: string): Promise<void> {
    const text = value.padEnd(2000, "x");
    const writes = Array.from(
      { length: count },
      (_, i) => this.cluster.put(0, `k${from + i}`, text),
    );
    await Promise.all(writes);
  }

  get committed(): number {
    return this.cluster.core(0)!.committed;
  }

  async partOf({ object }: Report): Promise<BackupPart> {
    return readRecord(await this.store.get(object), object);
  }

  /** Rows of a part by hash key, without what pads them. */
  async rowsOf(report: Report): Promise<Map<string, string>> {
    const dir = `${this.cluster.dir}/rebuilt-${crypto.randomUUID()}`;
    Deno.mkdirSync(dir);
    const part = await rebuildPart({ store: this.store, ref: report, dir });
    const rows = new Map<string, string>();
    for await (const block of part.rows(0)) {
      for (const { key, value } of block) {
        rows.set(fromUtf8(decodeKey(key)!.hashKey), fromUtf8(value).replace(/x+$/, ""));
      }
    }
    await part.close();
    return rows;
  }
}

function withStory(story: (story: Story) => Promise<void>, settings = {}): Promise<void> {
  return withCluster(0, async (cluster) => {
    const own = new Story(cluster);
    Deno.mkdirSync(own.storeDir);
    Deno.writeTextFileSync(`${own.storeDir}/${MARK}`, "");
    const stores = `${cluster.dir}/stores.toml`;
    Deno.writeTextFileSync(stores, `[here]\nurl = "file://${own.storeDir}"\n`);
    cluster.settings = {
      backup: { ...defaultSettings().backup, stores },
      backupSource: {
        backupBytesPerSecond: 2 ** 30,
        backupLogBytesMax: LOG_BYTES_MAX,
        archiveIntervalMs: 100,
        ...settings,
      },
      engine: { ...defaultSettings().engine, writeBufferBytes: 64 * 1024, tableBytes: 64 * 1024 },
    };
    await cluster.start(0);
    await cluster.assign();
    await story(own);
  });
}

Deno.test("A part has the rows of the cut, written to before and after, and the next one stores what is new", () =>
  withStory(async (story) => {
    await story.write(0, 300, "old");
    const copied = await story.must("copied");
    assert.ok(copied.tablesDecree > 0 && copied.bytesNew === copied.bytesAll);
    await story.write(100, 50, "tail");
    const decree = story.committed;
    await story.write(0, 10, "late");
    const report = await story.must("finished", { step: "finish", decree, count: 1 });
    const tail = 50 * "k100tail".length;
    assert.ok(report.bytesAll >= copied.bytesAll + tail, "What was written since counts too");
    assert.equal(report.bytesDone, report.bytesAll);
    const rows = await story.rowsOf(report);
    assert.equal(rows.size, 300);
    assert.deepEqual([rows.get("k1"), rows.get("k120"), rows.get("k299")], ["old", "tail", "old"]);
    const part = await story.partOf(report);
    assert.deepEqual([part.decree, part.tablesDecree, part.count], [
      decree,
      copied.tablesDecree,
      1,
    ]);
    assert.deepEqual(await story.order({ step: "finish", decree, count: 1 }), report);
    await story.order({ step: "release" });

    const next = { backup: 1_797_818_500_000, previous: report.object };
    const second = await story.must("copied", next);
    assert.ok(
      second.bytesNew < second.bytesAll,
      `${second.bytesNew} of ${second.bytesAll} are new`,
    );
    const last = await story.must("finished", { ...next, step: "finish", decree: story.committed });
    assert.equal((await story.rowsOf(last)).get("k1"), "late");
    await story.order({ ...next, step: "release" });
    await waitFor(
      "release",
      () => [...Deno.readDirSync(`${story.cluster.dir}/r0/backup`)].length === 1,
    );
  }));

Deno.test("A copy goes on after a restart with its log, and once finished is of no other cut", () =>
  withStory(async (story) => {
    await story.write(0, 300, "old");
    const { tablesDecree } = await story.must("copied");
    await story.write(0, 300, "new");
    const decree = story.committed;
    await story.cluster.stop(0);
    await story.cluster.start(0);
    await story.cluster.assign();
    await story.cluster.reconnect(0);
    await story.write(0, 300, "late");
    const report = await story.must("finished", { step: "finish", decree });
    assert.equal(report.tablesDecree, tablesDecree);
    assert.deepEqual(new Set((await story.rowsOf(report)).values()), new Set(["new"]));

    // Its part is of one cut for ever, also after another restart.
    await story.cluster.stop(0);
    await story.cluster.start(0);
    await story.cluster.reconnect(0);
    const other = await story.order({ step: "finish", decree: decree + 1 });
    assert.deepEqual([other.state, other.object], ["failed", ""]);
    assert.equal(
      other.detail,
      `The copy was finished for mutation ${decree}, not for ${decree + 1}`,
    );
    const same = await story.order({ step: "finish", decree });
    assert.deepEqual([same.state, same.object], ["finished", report.object]);
  }));

Deno.test("A store that is away fails the attempt with its cause, and the next attempt goes on", () =>
  withStory(async (story) => {
    await story.write(0, 100, "old");
    const mark = `${story.storeDir}/${MARK}`;
    Deno.removeSync(mark);
    const { detail } = await story.must("failed");
    assert.ok(detail.includes(story.storeDir), detail);
    const folder = `${story.cluster.dir}/r0/backup/1797818400123/1.0`;
    const links = () => [...Deno.readDirSync(folder)].filter(({ name }) => name.endsWith(".ldb"));
    await waitFor("the deletion of the links", () => links().length === 0);
    Deno.writeTextFileSync(mark, "");
    await story.must("copied", { attempt: 2 });
    const decree = story.committed;
    const report = await story.must("finished", { attempt: 2, step: "finish", decree });
    assert.equal((await story.rowsOf(report)).size, 100);
  }));

Deno.test("A damaged table is not backed up, and its replica hears of it", () =>
  withStory(async (story) => {
    await story.write(0, 300, "old");
    const { inbox } = story.cluster.nodes[0]!;
    const { engine, core } = inbox.drivers.get(P)!;
    await engine!.flush();
    const [path] = engine!.tableFiles!();
    const bytes = Deno.readFileSync(path!);
    bytes[200]! ^= 1;
    Deno.writeFileSync(path!, bytes);
    await assert.rejects(story.must("copied"), /corrupt/);
    const { damage } = core as { readonly damage?: string };
    assert.match(damage ?? "", /corrupt/);
  }));

Deno.test("A long tail is stored in pieces, and all of them are restored", () =>
  withStory(async (story) => {
    await story.write(0, 10, "old");
    await story.must("copied");
    await story.write(0, 1, "first piece");
    for (let i = 0; i < 70; i++) await story.cluster.put(0, "large", "x".repeat(1_000_000));
    await story.write(1, 1, "last piece");
    const report = await story.must("finished", { step: "finish", decree: story.committed });
    const { earlierTails, requires } = await story.partOf(report);
    assert.deepEqual([earlierTails?.length, requires], [1, ["tail-pieces"]]);
    const rows = await story.rowsOf(report);
    assert.deepEqual(["k0", "k1", "k2"].map((key) => rows.get(key)), [
      "first piece",
      "last piece",
      "old",
    ]);
  }));

Deno.test("A tail counts toward the rate limit", () =>
  withStory(async (story) => {
    await story.write(0, 1, "old");
    await story.must("copied");
    await story.write(0, 1000, "tail");
    const startedAt = performance.now();
    await story.must("finished", { step: "finish", decree: story.committed });
    assert.ok(performance.now() - startedAt > 1000);
  }, { backupBytesPerSecond: 700_000 }));

Deno.test("By default, a backup keeps as much log as its replica is large", () =>
  withStory(async (story) => {
    await story.write(0, 1, "old");
    await story.must("copied");
    const driver = story.cluster.nodes[0]!.inbox.drivers.get(P)!;
    let keptBytes = 0;
    driver.store.retained.claim = (who, _purpose, _from, bytesMax) =>
      void (who.startsWith("backup") && (keptBytes = bytesMax));
    await waitFor("the limit of a small replica", () => keptBytes === 2 ** 30);
    Object.defineProperty(driver, "bytes", { get: () => 1e10, set() {} });
    await waitFor("the limit of a large replica", () => keptBytes === 1e10);
  }, { backupLogBytesMax: "auto" }));

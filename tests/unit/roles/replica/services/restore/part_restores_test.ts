// Parts rebuilt by a real server, in its thread: orders that are repeated, cancelled, and left alone.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { RestorePartition } from "../../../../../../src/schema/messages/backup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../../../src/schema/messages/rpc.ts";
import { DirectoryStore, MARK } from "../../../../../../storage/objects/directory_store.ts";
import {
  PartRestores,
  restoreIdleMs,
} from "../../../../../../roles/replica/services/restore/part_restores.ts";
import { mutationOf, storePart } from "../../../../storage/objects/part_fixture.ts";
import { withCluster } from "../../group_fixture.ts";
import { waitFor } from "../../../../../support/wait.ts";

type Order = RequestOf<typeof RestorePartition>;
type Report = ResponseOf<typeof RestorePartition>;

Deno.test("A server rebuilds parts for the leader that asks, answers repeated orders, and leaves nothing behind", async () => {
  const dir = Deno.makeTempDirSync();
  Deno.mkdirSync(`${dir}/store`);
  Deno.writeTextFileSync(`${dir}/store/${MARK}`, "");
  Deno.writeTextFileSync(`${dir}/stores.toml`, `[here]\nurl = "file://${dir}/store"\n`);
  const mutations = Array.from(
    { length: 40 },
    (_, i) => mutationOf(i + 1, [{ hashKey: `h${i % 10}`, value: `v${i}` }]),
  );
  const store = new DirectoryStore(`${dir}/store`, "east");
  const from = { partition: "3.0", count: 1, mutations, inTables: 30 };
  const { object, sha256 } = await storePart(store, dir, from);
  const backup = {
    stores: `${dir}/stores.toml`,
    bytesPerSecond: 1e9,
    logBytesMax: 0,
    archiveIntervalMs: 10_000,
  };
  await withCluster(1, async (cluster) => {
    const ask = (change: Partial<Order>): Promise<Report> => {
      const order: Order = {
        ...{ restore: 1, store: "here", cluster: "east", object, sha256, target: "", decree: 0 },
        ...{ untilUs: 0, hashKeys: [], ttl: "keep", shiftMs: 0, work: "rows", metas: [] },
        ...{ step: "start", createdAt: 0, decreeUs: 0, ends: [], ...change },
      };
      return cluster.client.call(cluster.addresses[0]!, RestorePartition, order, 5000);
    };
    const end = async (change: Partial<Order>) => {
      let report: Report | undefined;
      let isAsking = false;
      await waitFor("the end of a part", () => {
        if (!isAsking) {
          isAsking = true;
          void ask(change).then((answer) => {
            report = answer;
            isAsking = false;
          });
        }
        return report !== undefined && report.state !== "working";
      });
      return report!;
    };
    const checked = await end({});
    assert.deepEqual([checked.state, checked.detail, checked.rows], ["finished", "", 10]);
    assert.equal(checked.bytesDone, checked.bytesAll);
    const read = await end({ work: "read", hashKeys: [utf8("h3")] });
    assert.deepEqual(read.found.toArray().map(({ value }) => fromUtf8(value!)), ["v33"]);
    const lost = await end({ restore: 2, store: "there" });
    assert.match(lost.detail, /There is no repository "there".*has here/);
    assert.equal((await end({ restore: 2, store: "there" })).state, "failed");
    await ask({ restore: 3 });
    await ask({ restore: 3, step: "cancel" });
    assert.equal((await end({ restore: 3 })).state, "finished");
    const left = `${cluster.dir}/r0/restore`;
    const isEmpty = () => [...Deno.readDirSync(left)].length === 0;
    await waitFor("empty folder", isEmpty);
    // The thread has a database open, or has had one: a server that stops then ends in order.
    await ask({ restore: 4 });
    await cluster.stop(0);
    Deno.mkdirSync(`${left}/1`, { recursive: true });
    await cluster.start(0);
    await waitFor(
      "removal",
      () => ![...Deno.readDirSync(`${cluster.dir}/r0`)].some((e) => e.name === "restore"),
    );
  }, { backup });
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("Parts without progress fail and free their places, even if their thread never returns", () => {
  const time = { mono: 0, wall: 0 };
  const started = [];
  const restore = (_job, context) => new Promise(() => started.push(context));
  const restores = new PartRestores({
    ...{ clock: { now: () => time }, thread: { program: { restore } } },
    ...{ dataDirs: () => ["/disk"], roomOf: () => 1, discard: () => Promise.resolve() },
  });
  const after = (minutes) => {
    time.mono += minutes * 60_000;
    const ask = () => ["a", "b", "c"].map((object) => restores.take({ object }).state);
    ask();
    restores.tick();
    return ask();
  };
  after(0);
  after(10);
  started[1].progress({ rows: 1 });
  assert.deepEqual(after(10), ["failed", "working", "working"]);
  assert.deepEqual(started.map(({ signal }) => signal.aborted), [true, false, false]);
});

Deno.test("An idle restore thread exits early if the memory does not cover another thread", () => {
  assert.equal(restoreIdleMs(64 << 20), 60_000);
  assert.equal(restoreIdleMs(63 << 20), 1000);
  assert.equal(restoreIdleMs(-1), 1000);
});

// A server that learned from an image leads a table that others follow: another cluster, which is away, and a program. Both
// go on where they were. docs/internals/duplication.md, "Log for a new member".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster, type Table } from "../../src/client/mod.ts";
import { differingRows } from "../support/differing_rows.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 180_000;
const TABLE = "orders";

/** The log is given back as soon as it may be. */
const SETTINGS = {
  "private-log-segment-bytes": "64KiB",
  "private-log-reserve-bytes": "0B",
  "cache-bytes-max": "64KiB",
  "checkpoint-interval": "1s",
};

async function write(table: Table, name: string, count: number): Promise<void> {
  const value = "x".repeat(5000);
  for (let i = 0; i < count; i++) await table.set(`h${i % 20}`, `${name}${i}`, `${i}${value}`);
}

/** What a subscription hears, up to a row. */
async function hear(table: Table, last: string): Promise<Set<string>> {
  const heard = new Set<string>();
  for await (const change of table.changes({ name: "index", progressMs: 50 })) {
    if (change.kind === "put") heard.add(fromUtf8(change.sortKey));
    if (heard.has(last)) return heard;
  }
  throw new Error("The feed has ended");
}

Deno.test("A member that was added while another cluster was away leads, and nothing is compared or lost", () =>
  withCluster({ replicas: 3, later: 1, settings: SETTINGS }, async (first) => {
    await withCluster({ replicas: 1 }, async (second) => {
      await using west = openCluster({ meta: first.metas, timeoutMs: 60_000 });
      await using east = openCluster({ meta: second.metas, timeoutMs: 60_000 });
      await first.createTable(TABLE, 1, 2);
      const [ours, theirs] = [west.table(TABLE), east.table(TABLE)];
      await write(ours, "before", 200);
      await west.admin.regions.add("west", 1, [], true);
      await west.admin.regions.add("east", 2, second.metas);
      await west.admin.regions.share(TABLE, "east", { remoteReplicas: 1 });
      const follows = async () => {
        const [dup] = await west.admin.regions.status(TABLE);
        return dup!.streams.length === 1 &&
          dup!.streams.every(({ state, confirmed, committed }) =>
            state === "following" && confirmed >= committed
          );
      };
      await waitFor("it is copied", () => follows().catch(() => false), { timeoutMs: WAIT_MS });
      const begun = hear(ours, "first");
      const isHeard = begun.then(() => true);
      while (!await Promise.race([isHeard, ours.set("h", "first", "v").then(() => false)]));
      // The other cluster does not answer, and takes no changes.
      await second.killAll();
      await write(ours, "during", 200);
      await first.start("r3");
      await first.kill("r2");
      await first.waitForExactly(2);
      await first.waitForTable(TABLE, 2);
      const hasLog = () => first.outputOf("r3").includes("log that precedes the snapshot");
      await waitFor("the older log comes", () => Promise.resolve(hasLog()), { timeoutMs: WAIT_MS });
      // With most of its servers gone meta would wait for them.
      await first.start("r2");
      await first.waitForExactly(3);
      await first.kill("r1");
      await write(ours, "after", 20);
      const heard = await hear(ours, "after19");
      for (let i = 0; i < 200; i++) assert.ok(heard.has(`during${i}`), `change ${i} is missing`);
      await second.startAll();
      await waitFor("it follows again", () => follows().catch(() => false), { timeoutMs: WAIT_MS });
      assert.deepEqual(await differingRows(ours, theirs), []);
      const [dup] = await west.admin.regions.status(TABLE);
      assert.deepEqual(dup!.streams.map(({ comparedAt }) => comparedAt), [0], "rows were compared");
    });
  }));

// Every server and every disk is gone at once: what a policy with an archive had shown as restorable is there, and nothing
// of it is missing. docs/operate/point-in-time-recovery.md, "Recovery point objective".

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { makeStore } from "../support/backup_store.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const WAIT_MS = 120_000;
/** Pause between two writes, ms. */
const PAUSE_MS = 20;
const INTERVALS = { "archive-interval": "500ms", "restore-point-interval": "3s" };

/** Restores a table. @returns Its numbers, in order */
async function restored(client: Cluster, target: string, untilMs: number): Promise<number[]> {
  const options = { store: "here", table: "t", target, untilMs, lostCluster: true };
  const { restore } = await client.admin.restores.start(options);
  let told = "";
  const isOver = async () => {
    const { info } = (await client.admin.restores.status(restore))!;
    told = `${info.state} ${info.detail}`;
    return info.state !== "working";
  };
  await waitFor(() => `The restore ends: ${told}`, isOver, { timeoutMs: WAIT_MS });
  assert.equal(told, "done ");
  const numbers: number[] = [];
  for await (const { value } of client.table(target).fullScan()) {
    numbers.push(Number(fromUtf8(value)));
  }
  return numbers.sort((a, b) => a - b);
}

Deno.test("All servers vanish: what was shown as restorable is there, whole", async () => {
  const store = makeStore();
  const settings = { ...store.settings, ...INTERVALS };
  /** When each write was answered, by its number. */
  const answeredAt: number[] = [];
  let shownUntil = 0;
  await withCluster({ settings }, async (cluster) => {
    await cluster.createTable("t", 4, 3);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    const policy = { store: "here", tables: ["t"], archiveSeconds: 86_400 };
    await client.admin.backups.changePolicy("p", "add", policy);
    let isOver = false;
    const write = async () => {
      for (let i = 0; !isOver; i++) {
        await client.table("t").set(`h${i}`, "s", `${i}`);
        answeredAt[i] = Date.now();
        await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      }
    };
    const writing = write().catch(() => {});
    const until = async () => {
      const [told] = await client.admin.backups.policies(["p"], 1);
      return told!.moments[0]?.spans.at(-1)?.until ?? 0;
    };
    // The first backup, then at least two restore points.
    const moments = new Set<number>();
    const isShown = async () => {
      moments.add(shownUntil = await until());
      return moments.size > 4;
    };
    await waitFor("The table is shown as restorable, up to now", isShown, { timeoutMs: WAIT_MS });
    await Promise.all(["r1", "r2", "r3"].map((name) => cluster.kill(name)));
    isOver = true;
    await client.close();
    await writing;
  });
  await withCluster({ settings }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    for (const exact of [false, true]) {
      const numbers = await restored(client, exact ? "exact" : "common", exact ? 0 : shownUntil);
      const firstLost = numbers.findIndex((number, i) => number !== i);
      const whole = firstLost < 0 ? numbers.length : firstLost;
      const lost = (answeredAt.at(-1)! - answeredAt[whole - 1]!) / 1000;
      console.log(`${exact ? "exact" : "common moment"}: ${lost.toFixed(1)} s of writes are lost`);
      // By the clocks of the partitions' servers some have later rows than others.
      if (!exact) assert.equal(whole, numbers.length, "it is one moment");
      const shown = answeredAt.filter((at) => at < shownUntil).length;
      assert(whole >= shown, `${whole} rows of ${shown} that were shown`);
    }
    await client.close();
  });
  Deno.removeSync(store.dir, { recursive: true });
});

// A wrong clock leaves nothing behind in log archives, or in the versions that decide between regions. docs/operate/clocks.md.

import assert from "node:assert/strict";
import { sleep } from "../../src/base/async.ts";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { makeStore } from "../support/backup_store.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";
import { withClocks, YEAR } from "../support/wrong_clocks.ts";

const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`);
/** More than clocks may differ. */
const GAP_MS = 1100;

const write = (client, value) =>
  Promise.all(KEYS.map((key) => client.table("t").set(key, "s", value)));

async function valuesOf(client, table: string): Promise<string> {
  const rows = client.table(table, { codec: "text" });
  return [...new Set(await Promise.all(KEYS.map((key) => rows.get(key, "s"))))].join();
}

Deno.test("Restores and regions use the true time of writes", needs("faketime"), async () => {
  const store = makeStore();
  const intervals = { "archive-interval": "500ms", "restore-point-interval": "2s" };
  await withClocks({ settings: { ...store.settings, ...intervals } }, async (west) => {
    await withClocks({ replicas: 1 }, async (east) => {
      const { regions, backups, restores } = west.client.admin;
      await west.servers.createTable("t", 3, 3);
      await west.fill("t");
      await regions.add("west", 1, [], true);
      await regions.add("east", 2, east.servers.metas);
      await regions.share("t", "east", { peer: true, remoteReplicas: 1 });
      const policy = { store: "here", tables: ["t"], archiveSeconds: 86_400 };
      await backups.changePolicy("p", "add", policy);
      const restorableUntil = async () =>
        (await backups.policies(["p"], 1))[0].moments[0]?.spans.at(-1)?.until ?? 0;
      await waitFor("The first backup is made", async () => await restorableUntil() > 0);

      await west.step(["m1", "r1"], YEAR);
      await write(west.client, "west");
      await waitFor("East has them", async () => await valuesOf(east.client, "t") === "west");
      await sleep(GAP_MS);
      const untilMs = Date.now();
      await sleep(GAP_MS);
      await write(east.client, "east");
      await waitFor("The later wins", async () => await valuesOf(west.client, "t") === "east");
      const writtenAt = Date.now();
      await waitFor("It is archived", async () => await restorableUntil() > writtenAt);
      assert.ok(await restorableUntil() < Date.now() + GAP_MS);

      const options = { store: "here", table: "t", target: "then", untilMs, exact: true };
      const { restore } = await restores.start(options);
      const stateOf = async () => (await restores.status(restore))!.info.state;
      await waitFor("The restore ends", async () => await stateOf() !== "working");
      assert.equal(await stateOf(), "done");
      assert.equal(await valuesOf(west.client, "then"), "west");
      await west.check("then");
    });
  });
  Deno.removeSync(store.dir, { recursive: true });
});

/** Reads the named subscription until `isDone` accepts the deleted keys at a progress event. */
async function readDeletes(client, isDone: (keys: Set<string>) => boolean): Promise<Set<string>> {
  const keys = new Set<string>();
  const options = { name: "index", progressMs: 100, signal: AbortSignal.timeout(60_000) };
  for await (const change of client.table("t").changes(options)) {
    if (change.kind === "delete") keys.add(fromUtf8(change.hashKey));
    if (change.kind === "progress" && isDone(keys)) break;
  }
  return keys;
}

Deno.test("Tombstones and subscriptions survive a clock step", needs("faketime"), async () => {
  await withClocks({}, async (west) => {
    await withClocks({ replicas: 1 }, async (east) => {
      const { regions } = west.client.admin;
      await west.servers.createTable("t", 3, 3);
      await regions.add("west", 1, [], true);
      await regions.add("east", 2, east.servers.metas);
      await regions.share("t", "east", { peer: true, remoteReplicas: 1 });
      await write(west.client, "west");
      await waitFor("East has them", async () => await valuesOf(east.client, "t") === "west");
      await readDeletes(west.client, () => true);

      // East holds back writes that are older than the deletes, so only tombstones can reject them.
      const eastRegions = east.client.admin.regions;
      const [{ dup }] = await eastRegions.status("t");
      await eastRegions.change("t", dup, "pause");
      await waitFor("All streams pause", async () => {
        const [{ streams }] = await eastRegions.status("t");
        return streams.filter(({ state }) => state === "paused").length === 3;
      });
      await write(east.client, "outdated");
      await sleep(GAP_MS);
      const remove = (keys) => Promise.all(keys.map((key) => west.client.table("t").del(key, "s")));
      await remove(KEYS.slice(0, 10));
      await west.step(["m1", "r1"], YEAR);
      await remove(KEYS.slice(10));
      // A server that trusted its clock would remove the tombstones during this pause.
      await sleep(3000);

      await Promise.all(KEYS.map((key) => east.client.table("t").set(key, "marker", "v")));
      await eastRegions.change("t", dup, "start");
      for (const key of KEYS) {
        await waitFor("East's writes arrive", () => west.client.table("t").exist(key, "marker"));
      }
      assert.equal(await valuesOf(west.client, "t"), "");
      const deleted = await readDeletes(west.client, (keys) => keys.size === KEYS.length);
      assert.deepEqual(deleted, new Set(KEYS));
    });
  });
});

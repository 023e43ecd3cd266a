// The archive of a partition over real servers and a directory: it has every committed mutation, whichever led, and a hole is
// said to be one.

import assert from "node:assert/strict";
import { defaultSettings } from "../../../../../support/default_settings.ts";
import type { ArchiveHole } from "../../../../../../src/schema/backup_records.ts";
import { loggerOf } from "../../../../../../src/observe/logger.ts";
import { archivedIn } from "../../../../../../src/schema/log_hold.ts";
import { ARCHIVE_ENV } from "../../../../../../src/schema/table_envs.ts";
import type { Mutation } from "../../../../../../src/schema/mutation.ts";
import { DirectoryStore, MARK } from "../../../../../../storage/objects/directory_store.ts";
import { readBundleIndex, readSection } from "../../../../../../storage/objects/log_bundle.ts";
import { tableInfo } from "../../../../../support/table_info.ts";
import { type Cluster, withCluster } from "../../group_fixture.ts";
import { waitFor } from "../../../../../support/wait.ts";

/** Times that a store took nothing. */
let failures = 0;

/** Everything that the store has of the one partition. */
async function archived(cluster: Cluster) {
  const store = new DirectoryStore(`${cluster.dir}/store`, "test");
  const mutations = new Map<number, Mutation>();
  const holes: ArchiveHole[] = [];
  for await (const bundle of store.list("log/")) {
    const index = await readBundleIndex(store, bundle);
    holes.push(...index.holes);
    for (const section of index.sections) {
      for (const mutation of await readSection(store, bundle.name, section)) {
        const known = mutations.get(mutation.decree);
        if (known !== undefined) assert.deepEqual(mutation, known, "two contents of one decree");
        mutations.set(mutation.decree, mutation);
      }
    }
  }
  return { mutations, holes };
}

/** The first decree that is missing. */
async function end(cluster: Cluster): Promise<number> {
  const { mutations } = await archived(cluster);
  let decree = Math.min(...mutations.keys());
  while (mutations.has(decree)) decree++;
  return decree;
}

async function write(cluster: Cluster, node: number, count: number): Promise<void> {
  const value = "x".repeat(2000);
  for (let at = 0; at < count; at += 20) {
    await Promise.all(Array.from({ length: 20 }, (_, i) => cluster.put(node, `k${at + i}`, value)));
  }
}

/** @param logBytesMax What is written between two looks of the archiver has to fit, or it is a hole. */
function withArchive(
  servers: number,
  logBytesMax: number,
  story: (cluster: Cluster) => Promise<void>,
): Promise<void> {
  return withCluster(0, async (cluster) => {
    Deno.mkdirSync(`${cluster.dir}/store`);
    Deno.writeTextFileSync(`${cluster.dir}/store/${MARK}`, "");
    const stores = `${cluster.dir}/stores.toml`;
    Deno.writeTextFileSync(stores, `[here]\nurl = "file://${cluster.dir}/store"\n`);
    cluster.meta.table = tableInfo({ envs: new Map([[ARCHIVE_ENV, "here"]]) });
    const logger = loggerOf((_level, message) => {
      if (message.startsWith("Cannot archive")) failures++;
    });
    cluster.options = { logger };
    cluster.settings = {
      backup: { ...defaultSettings().backup, stores },
      backupSource: {
        backupBytesPerSecond: 2 ** 30,
        backupLogBytesMax: logBytesMax,
        archiveIntervalMs: 100,
      },
    };
    for (let i = 0; i < servers; i++) await cluster.start(i);
    await cluster.assign();
    for (let i = 1; i < servers; i++) await cluster.add(i);
    await story(cluster);
  });
}

/** Waits until the store has everything that a server has committed. */
async function untilArchived(cluster: Cluster, node: number): Promise<void> {
  const { committed } = cluster.core(node)!;
  await waitFor(
    "the archive follows",
    () => archivedIn(cluster.core(node)?.holds ?? []) >= committed,
  );
}

Deno.test("The archive has every committed mutation, also after others have led and started again", () =>
  withArchive(2, 2 ** 30, async (cluster) => {
    await write(cluster, 0, 200);
    await untilArchived(cluster, 0);
    // Nothing is put while nothing is written.
    await write(cluster, 0, 40);
    await cluster.stop(0);
    cluster.meta.drop(cluster.addresses[0]!);
    const next = cluster.addresses[1]!;
    await waitFor("new primary", () => {
      if (cluster.meta.config.primary === "") {
        cluster.meta.propose(next, "UPGRADE_TO_PRIMARY", next);
      }
      return cluster.core(1)?.readable === true;
    });
    await write(cluster, 1, 200);
    await untilArchived(cluster, 1);
    await cluster.stop(1);
    await cluster.start(1);
    await waitFor("leads again", () => cluster.core(1)?.readable === true);
    await write(cluster, 1, 20);
    await untilArchived(cluster, 1);
    assert.deepEqual((await archived(cluster)).holes, []);
    assert.equal(await end(cluster), cluster.core(1)!.committed + 1);
  }));

Deno.test("A store that is away costs the archive and no more than a bound of log, and leaves a hole that is named", () =>
  withArchive(1, 256 * 1024, async (cluster) => {
    await write(cluster, 0, 20);
    await untilArchived(cluster, 0);
    const last = archivedIn(cluster.core(0)!.holds!);
    Deno.renameSync(`${cluster.dir}/store`, `${cluster.dir}/away`);
    await write(cluster, 0, 1000);
    const driver = [...cluster.nodes[0]!.inbox.drivers.values()][0]!;
    await waitFor("the log is given back", () => {
      driver.deliver({ kind: "checkpointDue" });
      return driver.store.firstDecree > last + 1;
    });
    assert.ok(driver.store.logBytes >= 256 * 1024, "but not all of it");
    // What was read before that is forgotten as well.
    const before = failures;
    await waitFor("the store is asked again", () => failures >= before + 2);
    Deno.renameSync(`${cluster.dir}/away`, `${cluster.dir}/store`);
    await untilArchived(cluster, 0);
    const { mutations, holes } = await archived(cluster);
    const [hole] = holes;
    assert.deepEqual([holes.length, hole?.first], [1, last + 1]);
    assert.ok(!mutations.has(hole!.last) && mutations.has(hole!.last + 1));
    assert.ok(mutations.has(cluster.core(0)!.committed));
  }));

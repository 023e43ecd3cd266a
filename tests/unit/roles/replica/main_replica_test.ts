// Real replica servers in one process, on loopback and real directories, under a scripted meta that stores
// one partition's configuration (group_fixture.ts).

import assert from "node:assert/strict";
import { Cluster, keyOf, P, REPLICATION, withCluster } from "./group_fixture.ts";
import { Err, type StoreError } from "../../../../src/base/errors.ts";
import { type Files, FilesError } from "../../../../src/base/files.ts";
import { formatPartition } from "../../../../src/base/ids.ts";
import { defaultSettings } from "../../../support/default_settings.ts";
import { Get, Incr, incrResult, OpenSession } from "../../../../src/schema/messages/client_rpc.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { WAIT_MS, waitFor, waitForSuccess } from "../../../support/wait.ts";

Deno.test("Replica servers form a group, replicate, and fail over without losing a write", () =>
  withCluster(3, async (cluster) => {
    await cluster.assign();
    await cluster.add(1);
    await cluster.add(2);
    await Promise.all(Array.from({ length: 200 }, (_, i) => cluster.put(0, `k${i}`, `v${i}`)));
    assert.equal(await cluster.get(0, "k7"), "v7");
    await assert.rejects(cluster.get(1, "k7"), { code: Err.INVALID_STATE });

    await cluster.stop(0);
    cluster.meta.drop(cluster.addresses[0]!);
    const next = cluster.addresses[1]!;
    await waitFor("new primary", () => {
      if (cluster.meta.config.primary === "") {
        cluster.meta.propose(next, "UPGRADE_TO_PRIMARY", next);
      }
      return cluster.core(1)?.readable === true;
    });
    for (let i = 0; i < 200; i++) assert.equal(await cluster.get(1, `k${i}`), `v${i}`);
    await cluster.put(1, "after", "failover");
    assert.equal(await cluster.get(1, "after"), "failover");
    await cluster.start(0);
    await cluster.add(0);
    await waitFor("caught up", () => cluster.core(0)?.applied === cluster.core(1)?.committed);
  }));

Deno.test("Replica server recovers its writes and exactly-once window after a restart", () =>
  withCluster(1, async (cluster) => {
    await cluster.assign();
    const open = await cluster.client.call(
      cluster.addresses[0]!,
      OpenSession,
      { partition: P },
      WAIT_MS,
    );
    const incr = {
      partition: P,
      session: open.decree,
      sequence: 1,
      answeredBelow: 1,
      follows: 0,
      key: keyOf("n"),
      increment: 5n,
      expireTs: 0,
    };
    const first = await cluster.client.call(cluster.addresses[0]!, Incr, incr, WAIT_MS);
    for (let i = 0; i < 50; i++) await cluster.put(0, `k${i}`, "x".repeat(3000));
    await cluster.stop(0);
    await cluster.start(0);
    await waitFor("primary again", () => cluster.core(0)?.readable === true);
    await cluster.reconnect(0);
    assert.equal(await cluster.get(0, "k49"), "x".repeat(3000));
    const again = await cluster.client.call(cluster.addresses[0]!, Incr, incr, WAIT_MS);
    assert.equal(again.decree, first.decree);
    assert.equal(decode(incrResult, again.result!, "result").newValue, 5n);
    assert.equal(await cluster.get(0, "n"), "5");
  }));

Deno.test("Replica server learns from an image when cache and log do not reach back", () =>
  withCluster(2, async (cluster) => {
    await cluster.assign();
    // More decrees than the cache holds and than a checkpoint leaves in the log.
    for (let i = 0; i < 1100; i += 10) {
      const batch = Array.from({ length: 10 }, (_, j) => i + j);
      for (const n of batch) await cluster.put(0, `k${n}`, `v${n}`.padEnd(400, "."));
    }
    await waitFor("checkpoint", () => (cluster.core(0)?.durable ?? 0) >= 1000);
    await cluster.add(1);
    await waitFor("caught up", () => cluster.core(1)?.applied === cluster.core(0)?.committed);
    assert.equal(generationsStarted(cluster.dir, 1), 2, "An image starts a second generation");
    const stale = { partition: P, stale: true, key: keyOf("k3"), stalenessMaxMs: 0 };
    const read = await cluster.client.call(cluster.addresses[1]!, Get, stale, WAIT_MS);
    assert.equal(new TextDecoder().decode(read.value), "v3".padEnd(400, "."));
  }));

Deno.test("Replica server stops answering when its lease ends, and serves again with a new one", () =>
  withCluster(1, async (cluster) => {
    await cluster.assign();
    // The short lease can also expire because the machine is busy.
    await waitForSuccess("a write", () => cluster.put(0, "k", "v"));
    cluster.meta.silent = true;
    await waitFor("disconnected", () => cluster.nodes[0]?.control.state === "disconnected");
    await waitFor("inactive", () => cluster.core(0)?.status === "inactive");
    await assert.rejects(cluster.get(0, "k"), { code: Err.INVALID_STATE });
    await assert.rejects(cluster.put(0, "k", "w"), { code: Err.INVALID_STATE });
    cluster.meta.silent = false;
    await waitFor("primary again", () => cluster.core(0)?.readable === true);
    assert.equal(await waitForSuccess("a read", () => cluster.get(0, "k")), "v");
  }, { detector: { ...defaultSettings().detector, beaconIntervalMs: 100, leaseMs: 1500 } }));

Deno.test("Replica server refuses to lead a partition whose replica it does not have", () =>
  withCluster(1, async (cluster) => {
    const node = cluster.addresses[0]!;
    cluster.meta.config = { ...cluster.meta.config, ballot: 7, lastDrops: [node] };
    cluster.meta.propose(node, "ASSIGN_PRIMARY", node);
    // The answer to a later request proves that the proposal was handled.
    await assert.rejects(cluster.get(0, "k"), { code: Err.OBJECT_NOT_FOUND });
    assert.equal(cluster.meta.config.primary, "");
    assert.equal(cluster.core(0), undefined);
  }));

/** Generations the replica of a node has had; their numbers count up within one process (GenerationSource). */
function generationsStarted(dir: string, node: number): number {
  const path = `${dir}/r${node}/replicas/${formatPartition(P)}`;
  const numbers = [...Deno.readDirSync(path)].map(({ name }) => /^data\.(\d+)$/.exec(name)?.[1]);
  return Math.max(...numbers.map((number) => Number(number ?? 0) % 2 ** 20)) + 1;
}

/** The disk, whose syncs of shared logs fail as soon as `armed` says so. */
function failing(fault: { armed: boolean }): Files {
  const check = (path: string) => {
    if (fault.armed && path.includes("/shared.")) {
      throw new FilesError("io", `Cannot sync "${path}": injected`);
    }
  };
  return {
    ...diskFiles,
    open: (path, mode) => {
      const file = diskFiles.open(path, mode);
      return {
        write: (bytes, position) => file.write(bytes, position),
        read: (bytes, position) => file.read(bytes, position),
        size: () => file.size(),
        truncate: (size) => file.truncate(size),
        sync: () => Promise.resolve().then(() => check(path)).then(() => file.sync()),
        syncNow: () => {
          check(path);
          file.syncNow();
        },
        close: () => file.close(),
      };
    },
  };
}

Deno.test("Replica server whose log cannot be synced says so, and serves its rows again when the disk works", async () => {
  const cluster = new Cluster();
  await cluster.meta.start();
  const fault = { armed: false };
  try {
    await cluster.start(0, failing(fault));
    await cluster.assign();
    await cluster.put(0, "k", "v");
    assert.equal(cluster.meta.draining, false);
    fault.armed = true;
    const outcome = await cluster.put(0, "k", "w").then(() => 0, (error: StoreError) => error.code);
    assert.equal(outcome, Err.OUTCOME_UNKNOWN, "never OK, never not done");
    await waitFor("the replica is given up", () => cluster.nodes[0]!.inbox.drivers.size === 0);
    await waitFor("meta hears of it", () => cluster.meta.draining);
    assert.equal(cluster.nodes[0]!.control.state, "connected");
    assert.match(cluster.nodes[0]!.readiness(), /^A shared log failed/);
    const refused = await cluster.get(0, "k").then(() => 0, (error: StoreError) => error.code);
    assert.equal(refused, Err.OBJECT_NOT_FOUND);
    await waitFor("it has left its group", () => cluster.meta.config.primary === "");
    fault.armed = false;
    await waitFor("the replica is back", () => cluster.nodes[0]!.inbox.drivers.size === 1);
    await waitFor("meta hears of it", () => !cluster.meta.draining);
    assert.equal(cluster.nodes[0]!.readiness(), "");
    await cluster.assign();
    assert.equal(await cluster.get(0, "k"), "w");
  } finally {
    await cluster.close();
  }
});

/** The file number of the current LevelDB manifest on server `i`. */
function manifestOf({ dir }: Cluster, i: number): number {
  const replica = `${dir}/r${i}/replicas/${formatPartition(P)}`;
  const engine = [...Deno.readDirSync(replica)].find(({ name }) => name.startsWith("data."))!.name;
  const manifest = Deno.readTextFileSync(`${replica}/${engine}/CURRENT`).trim();
  return Number(manifest.slice("MANIFEST-".length));
}

Deno.test("Replica server opens a database anew whose notes are long, while it is written and read", async () => {
  const options = {
    // No setting, but the engine has it.
    engine: Object.assign(defaultSettings().engine, { manifestBytesMax: 1000 }),
    replication: {
      ...REPLICATION,
      checkpointIntervalMs: 50,
      checkpointDecrees: 10,
    },
  };
  await withCluster(2, async (cluster) => {
    await cluster.assign();
    await cluster.add(1);
    // The first row creates the database, whose manifest 1 is replaced while it opens.
    await cluster.put(0, "first", "v");
    await waitFor("two databases", () => {
      try {
        return [0, 1].every((i) => manifestOf(cluster, i) > 1);
      } catch {
        return false;
      }
    });
    const before = [0, 1].map((i) => manifestOf(cluster, i));
    const isNew = (i: number) => manifestOf(cluster, i) > before[i]!;
    let refused = 0;
    let written = 0;
    const end = performance.now() + 60_000;
    while (written < 300 || !isNew(0) || !isNew(1)) {
      assert.ok(performance.now() < end, `${written} rows, ${[0, 1].map(isNew)}`);
      const key = `k${written}`;
      await cluster.put(0, key, `v${written}`);
      // A client asks again when it hears that.
      const read = await cluster.get(0, key).catch((error: StoreError) => error.code);
      if (read === Err.INVALID_STATE) refused++;
      else assert.equal(read, `v${written}`);
      written++;
    }
    assert.ok(refused < written / 2, `${refused} of ${written} reads were refused`);
    assert.equal(cluster.meta.config.secondaries.length, 1, "no member left the group");
    await cluster.stop(0);
    await cluster.start(0);
    await waitFor("primary again", () => cluster.core(0)?.readable === true);
    await cluster.reconnect(0);
    for (let i = 0; i < written; i++) assert.equal(await cluster.get(0, `k${i}`), `v${i}`);
  }, options);
});

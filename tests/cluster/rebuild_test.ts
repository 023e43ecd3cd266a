// Replicas are rebuilt from one file snapshot while writes continue.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { openCluster } from "../../src/client/mod.ts";
import { DEFAULT_TIMINGS, withCluster } from "../support/harness.ts";
import { MAIN } from "../support/program.ts";
import { areLevel, rowsOf, SERVERS } from "../support/stored_rows.ts";
import { waitFor } from "../support/wait.ts";

/** Every checkpoint deletes the log that nobody holds, and a copy takes minutes until its rate is raised. */
const SETTINGS = {
  ...DEFAULT_TIMINGS,
  "private-log-segment-bytes": "64KiB",
  "private-log-reserve-bytes": "0B",
  "cache-bytes-max": "64KiB",
  "copy-bytes-per-second": "8KiB",
};

async function run(...args: string[]): Promise<string> {
  const command = new Deno.Command(Deno.execPath(), { args: ["run", "-A", ...args] });
  const { success, stdout, stderr } = await command.output();
  assert.ok(success, fromUtf8(stdout) + fromUtf8(stderr));
  return fromUtf8(stdout);
}

Deno.test("A throttled copy shows its progress, keeps its log, and follows a new rate", () =>
  withCluster({ settings: SETTINGS }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const { admin } = client;
    const onAll = (command: string, ...args: string[]): Promise<string[]> =>
      Promise.all(
        SERVERS.map((name) => admin.remoteCommand(cluster.addressOf(name), command, args)),
      );
    const write = async (prefix: string): Promise<void> => {
      for (let i = 1; i <= 60; i++) {
        const value = createHash("shake128", { outputLength: 50_000 }).update(prefix + i).digest();
        await client.table("t").set(prefix, `${i}`, value);
        if (i % 15 === 0) await onAll("checkpoint");
      }
    };
    await cluster.createTable("t", 1, 2);
    await write("before");
    await admin.setReplicaCount("t", 3);
    const { to } = await waitFor("the copy makes progress", async () => {
      const { copies = [] } = await admin.balance("status");
      return copies.find(({ bytesPerSecond }) => bytesPerSecond > 0);
    });
    const shown = await run(
      MAIN,
      "shell",
      `--meta=${cluster.metas[0]}`,
      "--json",
      "-e",
      "app t -d",
    );
    const { copies: [copy], waits: [wait] } = JSON.parse(shown);
    assert.equal(wait.waits_for, `${to} is receiving a copy`);
    assert.deepEqual([copy.learner, copy.phase], [to, "snapshot"]);
    assert.ok(copy.copied > 0 && copy.copied < copy.total, shown);
    await write("during");
    await onAll("config-set", "copy-bytes-per-second", "0B");
    await cluster.waitForTable("t", 3);
    await waitFor("the members have applied everything", () => areLevel(cluster, client));
    await cluster.stopAll();
    const logs = SERVERS.map((name) => cluster.outputOf(name)).join();
    assert.doesNotMatch(logs, /starts over|rows are copied/);
    const rows = await Promise.all(SERVERS.map((name) => rowsOf(cluster, name)));
    assert.equal(rows[0]!.size, 120);
    for (const other of rows.slice(1)) assert.deepEqual(other, rows[0]);
  }));

Deno.test("A slow disk move shows its progress, and its replica stays a member", () => {
  const settings = { ...DEFAULT_TIMINGS, "copy-bytes-per-second": "512KiB" };
  return withCluster({ replicas: 4, disks: 2, settings }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
    const { admin } = client;
    await cluster.createTable("t", 1, 3);
    for (let i = 0; i < 160; i++) {
      await client.table("t").set(
        "h",
        `${i}`,
        createHash("shake128", { outputLength: 50_000 }).update(`${i}`).digest(),
      );
    }
    for (const setting of [["proposal-give-up", "3s"], ["replica-assign-delay", "5s"]]) {
      await admin.remoteCommand(cluster.metas[0], "config-set", setting);
    }
    const secondaries = async () =>
      (await admin.tableConfig("t")).partitions[0].secondaries.toSorted();
    const before = await secondaries();
    const { partition, disk } = JSON.parse(
      await admin.remoteCommand(before[0], "disk-replicas", []),
    );
    const line = `disk_migrate ${partition} ${before[0]} ${disk === "data1" ? "data2" : "data1"}`;
    let isOver = false;
    const moved = run(MAIN, "shell", `--meta=${cluster.metas[0]}`, "-e", line).finally(() =>
      isOver = true
    );
    const seen = [];
    await waitFor("the move", async () => {
      seen.push(JSON.parse(await admin.remoteCommand(before[0], "disk-replicas", [])));
      await client.table("t").set("during", `${seen.length}`, "v");
      return isOver;
    }, { timeoutMs: 120_000, intervalMs: 200 });
    assert.match(await moved, /OK/);
    assert.ok(seen.some(({ copy, role }) => copy?.bytesDone > 0 && role === "secondary"));
    assert.deepEqual(await secondaries(), before);
    assert.doesNotMatch(cluster.outputOf("m1"), /Proposal had no effect/);
  });
});

Deno.test("A small model of bench:large passes its own checks", async () => {
  const steps = ["baseline", "rebuild", "reboot", "compare"];
  const flags =
    `--gigabytes 0.08 --rate 30 --seconds 1 --absence 1 --timeout 60 --json --replicas 4 --only ${steps},full-server`;
  const output = await run(
    new URL("../bench/large/main.ts", import.meta.url).pathname,
    ...flags.split(" "),
  );
  const results = output.split("\n").filter((line) => line.includes('"step"')).map((line) =>
    JSON.parse(line)
  );
  assert.deepEqual(results.map(({ step }) => step), [
    ...steps,
    ...["start", "idle", "requests", "crash"].map((name) => `full-${name}`),
  ]);
  assert.ok(results[1].requests > 0);
});

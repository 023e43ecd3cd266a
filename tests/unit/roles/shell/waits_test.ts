// Commands that start something and wait for its end: what they say if the end does not come.

import assert from "node:assert/strict";
import { Connections } from "../../../../roles/shell/connections.ts";
import { Progress } from "../../../../roles/shell/render.ts";
import { Runner } from "../../../../roles/shell/runner.ts";
import { Err } from "../../../../src/base/errors.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { RowBlock } from "../../../../src/schema/codec/row_block.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { memoryIo } from "./fake_shell.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

function openRunner(json = false) {
  const fake = new FakeCluster();
  fake.addTable("t", 4);
  const { io, printed } = memoryIo();
  const open = () => new Cluster(fake, { meta: ["m1:1"] });
  const runner = new Runner(io, new Connections(open, ["m1:1"], []), {
    tableName: undefined,
    timeoutMs: 1000,
    escapeAll: false,
    json,
    yes: false,
    stopAtMissing: false,
    isLeaving: false,
  });
  return { fake, runner, printed };
}

/** A balancer that never ends its first move, and Ctrl-C as soon as the shell asks how far it is. */
function interruptedBalancer(json = false) {
  const opened = openRunner(json);
  const state = { running: true, waitsFor: "", moving: 1, started: 1, next: [] };
  opened.fake.fault = ({ name, request }) => {
    if (name !== "balance" || request.action !== "status") return undefined;
    opened.runner.interrupt();
    return { answer: { ...state, remaining: 4, isMore: false, spaceLimits: [] } };
  };
  return opened;
}

virtualTest("a balance that is interrupted does not say that shares are equal", async () => {
  const { runner, printed } = interruptedBalancer();
  assert.equal(await runner.run("balance", false), 1);
  assert.match(
    printed.out,
    /\nInterrupted after 1 move; the balancer is still running.*--stop stops it\n$/,
  );
  assert.doesNotMatch(printed.out, /OK/);
  const asJson = interruptedBalancer(true);
  assert.equal(await asJson.runner.run("balance", false), 1);
  const { moves, done } = JSON.parse(asJson.printed.out);
  assert.deepEqual([moves, done], [1, false]);
});

virtualTest("balance counts only the moves that start after the command", async () => {
  const cases = [
    { title: "the earlier run continues", counts: [4, 5], moves: 2 },
    { title: "the earlier run has just ended", counts: [0], moves: 0 },
    { title: "the meta leader changes at once", counts: [1, 2], moves: 2 },
    { title: "the meta leader changes later", counts: [5, 1], moves: 3 },
  ];
  for (const { title, counts, moves } of cases) {
    const { fake, runner, printed } = openRunner(true);
    const state = { running: true, waitsFor: "", next: [], remaining: 0, isMore: false };
    fake.fault = ({ name, request }) => {
      if (name !== "balance") return undefined;
      const started = request.action === "status" ? counts.shift() : 3;
      return { answer: { ...state, started, moving: counts.length, spaceLimits: [] } };
    };
    assert.equal(await runner.run("balance", false), 0, title);
    assert.equal(JSON.parse(printed.out).moves, moves, title);
  }
});

virtualTest("a move that is interrupted does not say that it is made", async () => {
  const { runner, printed } = interruptedBalancer();
  assert.equal(await runner.run("balance -g 1.3 -p move_pri -f n1:1 -t n2:1", false), 1);
  assert.equal(printed.out, "Interrupted; 1.3 is still moving; app -d shows where it is\n");
});

virtualTest("a drain that is interrupted does not say that it cannot go on", async () => {
  const { runner, printed } = interruptedBalancer();
  assert.equal(await runner.run("drain n1:1", false), 1);
  assert.match(printed.out, /^n1:1 still has .*: interrupted, but the drain continues\n$/);
});

virtualTest("a compaction on a server that stops answering is not done", async () => {
  for (const query of ["", " --query"]) {
    const { fake, runner, printed } = openRunner(true);
    fake.fault = ({ address, name, request }) => {
      if (name !== "remote_command") return undefined;
      if (request.command === "compact") return { answer: { output: "" } };
      if (address === "n2:1") {
        return { before: Err.CONNECT_FAILED, detail: "No server is listening at this address" };
      }
      return { answer: { output: "shard 0: 1.0 finished 2 files\n" } };
    };
    assert.equal(await runner.run(`manual_compact t${query}`, false), 1, query);
    const [one, two] = JSON.parse(printed.out);
    assert.deepEqual(one, { node: "n1:1", gpid: "1.0", state: "finished", detail: "2 files" });
    assert.deepEqual([two.node, two.gpid, two.state], ["n2:1", "", "no answer"]);
    assert.match(two.detail, /No server is listening at this address/);
  }
});

virtualTest("a cause that lasts is told once, and again when another one has come between", () => {
  const told: string[] = [];
  let now = 0;
  const progress = new Progress(undefined, 1, () => now, (text) => told.push(text));
  const wait = (cause: string, ms: number) => {
    for (const end = now + ms; now < end; now += 100) progress.waitsFor(cause);
  };
  wait("a short one", 2900);
  wait("", 60_000);
  assert.deepEqual(told, []);
  for (const cause of ["the level", "a line", "the level"]) wait(cause, 20_000);
  assert.deepEqual(told, ["Waits: the level", "Waits: a line", "Waits: the level"]);
});

virtualTest("commands that wait say for what", async () => {
  const info = {
    ...{ backup: 1, policy: "", store: "local", state: "running", cut: "all", detail: "the level" },
    ...{ startedAt: 1, cutAt: 0, tables: [], bytesAll: 0, bytesNew: 0 },
  };
  const restore = {
    ...{ restore: 1, work: "restore", store: "local", backup: 1, at: 1, cut: "all", tables: ["t"] },
    ...{ target: "t", partitionCount: 4, state: "working", detail: "waits: the level", parts: 0 },
    ...{ partsDone: 0, rows: 0, bytesAll: 0, bytesDone: 0, startedAt: 1, endedAt: 0, former: "" },
    ...{ skipped: [], access: "", lacksSince: 0, partialTransactions: false },
    ...{ replicaCount: 3, reducedFrom: 0, group: 0 },
    ...{ cluster: "test", lostCluster: false, inconsistentBackup: false, missingTables: [] },
  };
  const split = { partitionCount: 4, splitTo: 8, done: 0, next: "1.0", waitsMs: 1, paused: true };
  const answers: Record<string, unknown> = {
    split_table: { ...split, uncleaned: 0, held: [], waitsFor: "an operator: it is paused" },
    start_restore: { info: restore },
    restore_status: { restores: [restore], found: new RowBlock() },
    start_backup: { backup: 1 },
    backup_status: { info, phase: "preparing", progress: 0, parts: [] },
  };
  const cases = {
    "partition_split start t --wait": "1.0 for an operator: it is paused",
    "restore_app t -b local": "the level",
    "backup_app t -b local": "the level",
  };
  await Promise.all(
    Object.entries(cases).map(async ([command, cause]) => {
      const { fake, runner, printed } = openRunner();
      fake.fault = ({ name }) => {
        if (printed.err.includes("Waits:")) runner.interrupt();
        return name in answers ? { answer: answers[name] } : undefined;
      };
      await runner.run(command, false);
      const waits = printed.err.replace(/^Restoring t of cluster "test" as of .*\n/, "");
      assert(waits.startsWith(`Waits: ${cause}\n`), `${command}: ${printed.err}`);
    }),
  );
});

virtualTest(
  "a meta server that is away for a while ends no waiting, and a table that is gone does",
  async () => {
    await Promise.all([false, true].map(async (gone) => {
      const { fake, runner, printed } = openRunner();
      const split = { partitionCount: 4, splitTo: 8, done: 0, next: "", waitsFor: "", waitsMs: 0 };
      const state = { ...split, paused: false, uncleaned: 0, held: [] };
      // Longer than the client itself looks for a leader.
      const backAt = performance.now() + 6000;
      fake.fault = ({ name, request }) => {
        if (name !== "split_table") return undefined;
        if (request.action === "start") return { answer: state };
        if (performance.now() < backAt) {
          return { before: Err.CONNECT_FAILED, detail: "No server is listening at this address" };
        }
        if (gone) return { before: Err.APP_NOT_EXIST, detail: "It was dropped" };
        return { answer: { ...state, partitionCount: 8, splitTo: 0 } };
      };
      assert.equal(await runner.run("partition_split start t --wait", false), gone ? 1 : 0);
      assert.match(
        printed.err,
        /^Waiting for a meta server; the operation continues\. .*No server is listening/,
      );
      assert.match(
        gone ? printed.err : printed.out,
        gone ? /It was dropped/ : /"t" has 8 partitions/,
      );
    }));
  },
);

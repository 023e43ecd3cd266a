// What drain says of a server that keeps its replicas.

import assert from "node:assert/strict";
import { Cluster } from "../../../../src/client/cluster.ts";
import { whyNotEmpty } from "../../../../roles/shell/commands/balance.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";
import { copyWatcher } from "../../../../roles/shell/commands/replica_copies.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

virtualTest(
  "a drain that gets nowhere says what is missing, and whether the server can be stopped",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t", 2);
    const cluster = new Cluster(fake, { meta: ["m1:1"] });
    const why = (dead: readonly string[], drained: readonly string[]) => {
      fake.fault = ({ name }) => {
        if (name !== "list_nodes") return undefined;
        const rest = { incarnation: 1, shardPorts: [1], httpPort: 1, replicas: 2, primaries: 0 };
        const nodes = ["n1:1", "n2:1", "n3:1", "n4:1"].map((node) => ({
          ...{ node, alive: !dead.includes(node), beaconAgeMs: 1, labels: new Map(), ...rest },
        }));
        return { answer: { nodes } };
      };
      return whyNotEmpty(cluster.admin, "n1:1", drained);
    };
    const safe = "It can be stopped safely: the other servers can serve every partition";
    assert.equal(
      await why(["n4:1"], ["n1:1"]),
      "another server is needed, because 3 replicas are required and only 2 other servers can hold " +
        `one. ${safe}`,
    );
    assert.equal(await why([], ["n1:1"]), `the other servers have no free space. ${safe}`);
    assert.match(
      await why(["n3:1"], ["n1:1", "n4:1"]),
      /1 other server can hold one\. Do not stop it: 2 partitions would become unwritable$/,
    );
    await cluster.close();
  },
);

virtualTest(
  "may_stop answers in words and by its status, and tells what a drain waits for",
  async () => {
    const fake = new FakeCluster();
    fake.addTable("t", 2);
    const ask = (dead: readonly string[], draining: boolean, ...flags: string[]) => {
      fake.closed = false;
      fake.fault = ({ name }) => {
        if (name === "balance") {
          const state = {
            running: true,
            moving: 0,
            started: 0,
            next: [],
            isMore: false,
            spaceLimits: [],
          };
          return { answer: { ...state, remaining: 2, waitsFor: "1.0 has 2 of 3 members" } };
        }
        if (name !== "list_nodes") return undefined;
        const rest = { incarnation: 1, shardPorts: [1], httpPort: 1, replicas: 2, primaries: 2 };
        const stats = {
          draining,
          disks: [],
          diskFreeBytes: 1,
          diskTotalBytes: 1,
          replicas: 2,
          primaries: 2,
        };
        const nodes = ["n1:1", "n2:1", "n3:1"].map((node) => ({
          ...{
            node,
            alive: !dead.includes(node),
            beaconAgeMs: 1,
            labels: new Map(),
            stats,
            ...rest,
          },
        }));
        return { answer: { nodes } };
      };
      return runOn(fake, ...flags, "-e", "may_stop n1:1");
    };
    const yes = "Yes, n1:1 can be stopped now: the other servers can serve its 2 partitions\n";
    assert.deepEqual(await ask([], false), [0, yes, ""]);
    const [status, out] = await ask(["n2:1"], true);
    assert.equal(status, 1);
    assert.match(out, /^No, do not stop n1:1: 2 partitions would become unwritable\nTables: t\n/);
    assert.match(out, /2 replicas left, 2 of them primaries; waits: 1\.0 has 2 of 3 members\n$/);
    assert.match((await ask(["n2:1", "n3:1"], false))[1], /and 2 of them unreadable/);
    assert.match(
      (await ask(["n1:1"], false))[1],
      /it is already.*\nEvery partition is available/,
    );
    const answer = JSON.parse((await ask(["n2:1"], false, "--json"))[1]);
    assert.deepEqual([answer.may_stop, answer.would_stop], [false, ["1.0", "1.1"]]);
    fake.fault = () => undefined;
    fake.closed = false;
    assert.match((await runOn(fake, "-e", "may_stop n9:1"))[2], /OBJECT_NOT_FOUND.*n9:1/);
  },
);

Deno.test("The progress line of a drain sums up the running copies, and is cleared after them", () => {
  const lines: string[] = [];
  const show = copyWatcher({ output: { progress: () => (line: string) => lines.push(line) } });
  const copy = { bytesDone: 100, bytesAll: 400, bytesPerSecond: 10 };
  for (const copies of [undefined, [copy, copy], undefined]) show(copies);
  assert.match(lines[0]!, /^Copying 2 replicas: 200 B of 800 B, 20 B\/s, about 30.* left$/);
  assert.deepEqual(lines.slice(1), [""]);
});

Deno.test("The time left of a drain includes the copies that have not begun", () => {
  const lines: string[] = [];
  const show = copyWatcher({ output: { progress: () => (line: string) => lines.push(line) } });
  show([{ bytesDone: 100, bytesAll: 200, bytesPerSecond: 10 }], { pendingBytes: 400 });
  assert.match(lines[0]!, /100 B of 200 B, then 400 B more, 10 B\/s, about 50.* left$/);
});

virtualTest(
  "balance and a single move fail if they have ended without doing their work",
  async () => {
    const state = {
      running: false,
      moving: 0,
      started: 0,
      next: [],
      isMore: false,
      spaceLimits: [],
    };
    for (
      const [command, remaining, status, text] of [
        ["balance", 0, 0, /OK, the cluster is balanced/],
        ["balance", 7, 1, /stopped after 0 moves, with 7 left/],
        ["balance -g 1.0 -p copy_sec -f n2:1 -t n4:1", 0, 1, /1\.0 has not moved/],
      ]
    ) {
      const fake = new FakeCluster();
      fake.addTable("t", 1);
      const answers = {
        balance: { ...state, remaining, waitsFor: "" },
        list_nodes: { nodes: [] },
        move_replica: {},
      };
      fake.fault = ({ name }) => answers[name] && { answer: answers[name] };
      const [code, out, err] = await runOn(fake, "--meta=m1:1", "-e", command);
      assert.equal(code, status, out + err);
      assert.match(out, text);
    }
  },
);

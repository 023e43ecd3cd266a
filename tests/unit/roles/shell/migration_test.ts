// The migration commands, between the Apache Pegasus stand-in and a fake of this cluster.

import assert from "node:assert/strict";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { latin, utf8 } from "../../../../src/base/bytes.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { readBody } from "../../../../src/schema/mutation_body.ts";
import { ThriftClient } from "../../../support/apache_pegasus/client.ts";
import { StandIn } from "../../../support/apache_pegasus/stand_in.ts";
import { waitFor } from "../../../support/wait.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { answerMeta } from "../../client/fake_meta.ts";
import { memoryIo } from "./fake_shell.ts";

const COPY = "import_cluster old notes.json t --no_dup --no_compare";
const streamsIn = (...states) =>
  states.map((state, index) => ({
    ...{ partition: partitionId(1, index), dup: 1, state, detail: "", confirmed: 1, committed: 1 },
    ...{ lagMs: 0, lagBytes: 0, keptBytes: 0, roundTripMs: 0, retries: 0, skipped: 0 },
    ...{ differing: 0, comparedAt: 0, roleDecree: 0, late: 0, outdated: 0 },
    ...{ conflicts: 0, conflictAt: 0, count: 2, isHoldPending: false },
  }));
const REVERSE = {
  ...{ dup: 1, table: "t", cluster: "old", remoteTable: "t", state: "paused", failMode: "slow" },
  ...{ role: "master", term: 257, masters: ["new"], problem: "", createdAt: 1, partitions: 2 },
  ...{ silentMs: 0, thrift: "both", unlinked: [], streams: streamsIn("paused", "paused") },
};

/** Both clusters have the table "t" with two partitions. */
class Clusters {
  readonly fake = new FakeCluster();
  /** The keys of the rows that were copied here. */
  readonly copied = new Set<string>();
  /** Is called when rows or a probe arrive here. */
  onRows = (): void => {};
  interrupt = (): void => {};
  notes = "";
  readonly there: ThriftClient;

  constructor(readonly old: StandIn) {
    this.there = new ThriftClient(old.meta);
    this.fake.addTable("t", 2);
    const self = { name: "new", id: 1, metas: [], self: true };
    const answers = {
      clusters: { clusters: [self, { name: "old", id: 2, metas: [old.meta], self: false }] },
      add_dup: { dup: 1, isOld: false, users: [], remotePartitions: 0, remoteReplicas: 0 },
      query_dup: { dups: [REVERSE] },
      control_dup: { detail: "" },
      take_writes: { won: 1, lost: 0 },
    };
    this.fake.fault = ({ name, request }) => {
      if (name === "take_writes") {
        readBody(request.rows, { put: (key) => this.copied.add(latin(key)) });
        this.onRows();
      }
      return { answer: answers[name] };
    };
  }

  static async start(rows = 0): Promise<Clusters> {
    const both = new Clusters(await StandIn.start());
    await both.there.createTable("t", 2);
    for (let i = 0; i < rows; i++) await both.there.write("t", `h${i}`, "s", "v");
    return both;
  }

  get partitions() {
    return this.old.tables.get("t")!.partitions;
  }

  async run(line: string) {
    const { io, printed } = memoryIo();
    Object.assign(io, {
      onInterrupt: (handler) => void (this.interrupt = handler),
      openFile: async () => ({ chunks: [utf8(this.notes)] }),
      createFile: async () => ({ write: (text) => this.notes = text, close() {} }),
    });
    this.fake.closed = false;
    const open = (options) => new Cluster(this.fake, options);
    const status = await runShell(["--meta=m1:1", "--json", "-e", line], { io, open });
    return { status, result: JSON.parse(printed.out), err: printed.err };
  }

  async [Symbol.asyncDispose]() {
    this.there.close();
    await this.old[Symbol.asyncDispose]();
  }
}

Deno.test("--partitions includes the children of partitions that split during the copy", async () => {
  await using both = await Clusters.start(200);
  const keys = new Set(both.partitions[0].rows.keys());
  both.onRows = () => {
    if (both.partitions.length > 2) return;
    both.old.split("t");
    // The open scan would still return the rows of both halves.
    both.partitions[0].failOver(1);
  };
  assert.equal((await both.run(`${COPY} --partitions 0`)).status, 0);
  assert.ok(both.partitions[2].rows.size > 0);
  assert.deepEqual(both.copied, keys);
});

Deno.test("--partitions keeps its meaning when a copy resumes after a split", async () => {
  await using both = await Clusters.start(400);
  const keys = new Set(both.partitions[0].rows.keys());
  for (let splits = 0; splits < 2; splits++) {
    both.onRows = () => both.interrupt();
    assert.equal((await both.run(`${COPY} --partitions 0`)).status, 130);
    both.old.split("t");
  }
  both.onRows = () => {};
  assert.equal((await both.run(`${COPY} --partitions 0`)).status, 0);
  assert.deepEqual(both.copied, keys);
});

Deno.test("import_cluster warns before it copies if the write size limits differ", async () => {
  await using both = await Clusters.start();
  for (const [limit, warns] of [[1 << 20, false], [2000, true], [4 << 20, true], [0, true]]) {
    both.old.maxAllowedWriteSize = limit;
    const { status, err } = await both.run(COPY);
    assert.deepEqual([status, err.includes("max_allowed_write_size")], [0, warns], err);
    if (warns && limit > 0) assert.ok(err.includes(`${limit}`), err);
  }
});

Deno.test("Ctrl-C in finish_cutover leaves the reverse duplication paused", async () => {
  await using both = await Clusters.start();
  await both.there.addDup("t", "new");
  // The probes never arrive, so the old cluster may still have writes in its log.
  both.onRows = () => both.interrupt();
  const { status, result } = await both.run("finish_cutover t old");
  assert.deepEqual([status, result.error?.code], [130, "FAILED"]);
  assert.ok(both.copied.size > 0, "it was not interrupted while it probed");
  assert.ok(!both.fake.takeNames().includes("control_dup"));
});

Deno.test("check_cutover gives up if a partition fails over during every comparison", async () => {
  await using both = await Clusters.start();
  await both.there.setEnv("t", "replica.deny_client_request", "reconfig*write");
  await waitFor(() => both.partitions.every(({ envs }) => envs.size === 1));
  assert.equal((await both.run("check_cutover t old")).result.safe, true);
  const answer = both.fake.fault;
  both.fake.fault = (call) => {
    if (call.name === "get_scanner") both.partitions[0].ballot++;
    return answer(call);
  };
  const { status, result } = await both.run("check_cutover t old");
  assert.deepEqual([status, result.safe, result.reason], [1, false, "accepts_writes"]);
});

Deno.test("check_cutover succeeds only when every primary has paused the reverse duplication", async () => {
  await using both = await Clusters.start();
  await both.there.setEnv("t", "replica.deny_client_request", "reconfig*write");
  await waitFor(() => both.partitions.every(({ envs }) => envs.size === 1));
  const answer = both.fake.fault;
  const controls = [];
  let reports = [];
  both.fake.fault = (call) => {
    if (call.name === "control_dup") controls.push(call.request.action);
    if (call.name !== "query_dup") return answer(call);
    const status = controls.length === 0
      ? { state: "running", streams: streamsIn("following", "following") }
      : { streams: reports.length > 1 ? reports.shift() : reports[0] };
    return { answer: { dups: [{ ...REVERSE, ...status }] } };
  };
  for (const lagging of [streamsIn("paused", "following"), streamsIn("paused")]) {
    reports = [lagging];
    const { status, result } = await both.run("check_cutover t old --wait_seconds 1");
    assert.deepEqual([status, result.safe, result.reason], [1, false, "reverse_running"]);
    assert.deepEqual(controls, ["pause"]);
  }
  reports = [...Array(3).fill(streamsIn("following", "paused")), REVERSE.streams];
  assert.equal((await both.run("check_cutover t old")).result.safe, true);
  assert.deepEqual([controls, reports.length], [["pause"], 1]);
});

Deno.test("import_cluster lowers the replica count only on request", async () => {
  await using both = await Clusters.start();
  const { fake, fake: { fault } } = both;
  const copyWith = async (states, flags = "") => {
    fake.tables.length = fake.calls.length = 0;
    fake.fault = (call) => {
      if (call.name !== "list_nodes") return fault(call);
      const { nodes } = answerMeta(fake, call);
      return { answer: { nodes: states.map((alive, i) => ({ ...nodes[i], alive })) } };
    };
    const { status, result, err } = await both.run(COPY + flags);
    const count = fake.calls.find(({ name }) => name === "create_table")?.request.maxReplicaCount;
    return { status, count, text: JSON.stringify(result) + err };
  };
  const outage = await copyWith([true, false, true]);
  assert.deepEqual([outage.status, outage.count], [1, undefined]);
  assert.match(outage.text, /servers are down: n2:1/);
  assert.equal((await copyWith([true, true, true])).count, 3);
  const small = await copyWith([true, true]);
  assert.deepEqual([small.status, small.count], [1, undefined]);
  assert.match(small.text, /--replica_count 2/);
  const lowered = await copyWith([true, true], " --replica_count 2");
  assert.deepEqual([lowered.status, lowered.count], [0, 2]);
});

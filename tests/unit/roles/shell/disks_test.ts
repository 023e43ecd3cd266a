// The shell's commands on data directories, against a fake server with two of them.

import assert from "node:assert/strict";
import * as fc from "fast-check";
import { evenOut } from "../../../../roles/shell/commands/disk_plan.ts";
import type { ShellIo } from "../../../../roles/shell/io.ts";
import { runShell } from "../../../../roles/shell/main_shell.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import type { CallDone } from "../../../../src/rpc/contract.ts";
import type { Rpc } from "../../../../src/schema/messages/rpc.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";

/** n1 has replicas of table 1 on data1; one that leaves its group is on the other disk at the next look. */
class DiskCluster extends FakeCluster {
  readonly replicas = [0, 1, 2, 3].map((index) => ({
    partition: `1.${index}`,
    status: index === 0 ? "primary" : "secondary",
    disk: "data1",
    bytes: 1024,
  }));
  readonly wanted = new Map<string, string>();
  disks = () => DISKS;

  override start<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    // deno-lint-ignore no-explicit-any
    const asked = request as any;
    if (rpc.name === "remote_command") {
      try {
        return done(Err.OK, { output: this.#run(asked) } as A, "");
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        return done(error.code, undefined, error.detail);
      }
    }
    super.start(address, rpc, request, timeoutMs, (code, answer, detail) => {
      // deno-lint-ignore no-explicit-any
      for (const node of (answer as any)?.nodes ?? []) node.stats = { disks: DISKS };
      done(code, answer, detail);
    });
  }

  #run({ command, args }: { command: string; args: string[] }): string {
    if (command === "disk-replicas") {
      return this.replicas.map((replica, i) => `shard ${i % 2}: ${JSON.stringify(replica)}`)
        .join("\n");
    }
    if (command === "disks") return this.disks().map((disk) => JSON.stringify(disk)).join("\n");
    if (command === "add-disk") {
      if (args[0] === "/old") {
        throw new StoreError(Err.INVALID_ARGUMENT, `"/old" contains a server's data`);
      }
      const disks = [{ tag: "data3", path: args[0] }];
      return JSON.stringify({ disks, setting: `/d1,/d2,${args[0]}`, shared: ["data3"] });
    }
    assert.equal(command, "disk-migrate");
    const replica = this.replicas.find((r) => r.partition === args[0]);
    if (replica === undefined) throw new StoreError(Err.OBJECT_NOT_FOUND, "There is no replica");
    this.wanted.set(args[0]!, args[1]!);
    replica.disk = args[1]!;
    return "shard 1: moving";
  }
}

const DISKS = [
  { tag: "data1", path: "/d1", state: "good", reason: "" },
  { tag: "data2", path: "/d2", state: "low", reason: "" },
  { tag: "data3", path: "/d3", state: "bad", reason: "it burns" },
].map((disk) => ({ ...disk, totalBytes: 1000, freeBytes: 400, replicas: 4, primaries: 1 }));

async function run(
  cluster: DiskCluster,
  command: string,
): Promise<[status: number, out: string, err: string]> {
  let [out, err] = ["", ""];
  cluster.closed = false;
  const io: ShellIo = {
    out: (text) => void (out += text),
    err: (text) => void (err += text),
    inputIsTerminal: false,
    errIsTerminal: false,
    useColour: false,
    readInput: () => Promise.resolve(EMPTY),
    openFile: () => Promise.reject(new Error("No files")),
    createFile: () => Promise.reject(new Error("No files")),
  };
  const open = (options: ConstructorParameters<typeof Cluster>[1]) => new Cluster(cluster, options);
  return [await runShell(["-e", command], { io, open }), out, err];
}

Deno.test("disk_capacity lists directories, and says why one is bad", async () => {
  const cluster = new DiskCluster();
  const [status, out, err] = await run(cluster, "disk_capacity -n n1:1");
  assert.equal(status, 1, "a script notices");
  assert.match(out, /n1:1 +data1 +good +400 B +1000 B +40 +4 +1 +\/d1/);
  assert.match(err, /n1:1 data3: it burns/);
  const rows = JSON.parse((await run(cluster, "disk_capacity -n n1:1 --json"))[1]);
  assert.deepEqual([rows.length, rows[1].state, rows[1].free], [3, "low", 400]);
  assert.match((await run(cluster, "disk_capacity -n no:1"))[2], /There is no server "no:1"/);
});

Deno.test("disk_replica and disk_migrate show and move replicas of a server", async () => {
  const cluster = new DiskCluster();
  assert.match((await run(cluster, "disk_replica -n n1:1"))[1], /n1:1 +data1 +1\.2 +secondary/);
  const [status, out] = await run(cluster, "disk_migrate 1.2 n1:1 data2");
  assert.deepEqual([status, out], [0, "OK, 1.2 is on data2\n"]);
  assert.match((await run(cluster, "disk_replica -n n1:1"))[1], /n1:1 +data2 +1\.2 +secondary/);
  assert.match((await run(cluster, "disk_migrate 9.9 n1:1 data2"))[2], /OBJECT_NOT_FOUND/);
  assert.match((await run(cluster, "disk_migrate x n1:1 data2"))[2], /not a partition/);
});

Deno.test("add_disk says what is used now", async () => {
  const cluster = new DiskCluster();
  const [status, out, err] = await run(cluster, "add_disk -n n1:1 -d /d3");
  const expected = "OK, n1:1 uses data3 (/d3)\n";
  assert.deepEqual([status, out], [0, expected]);
  assert.match(err, /data3 shares its disk with another data directory/);
  const answer = JSON.parse((await run(cluster, "add_disk n1:1 /d3 --json"))[1]);
  assert.deepEqual([answer.data_dir, answer.disks], ["/d1,/d2,/d3", [{
    tag: "data3",
    path: "/d3",
  }]]);
  assert.match((await run(cluster, "add_disk n1:1 /old"))[2], /"\/old" contains a server's data/);
  assert.match((await run(cluster, "add_disk n1:1"))[2], /<disks>, or --disk, is missing/);
});

Deno.test("evenOut() ends with equally many, as far as secondaries allow", () => {
  const replica = fc.record({
    status: fc.constantFrom("primary", "secondary"),
    disk: fc.constantFrom("a", "b", "c", "gone"),
  });
  fc.assert(fc.property(fc.array(replica, { maxLength: 30 }), (given) => {
    const replicas = given.map((r, i) => ({ ...r, partition: `1.${i}`, bytes: 0 }));
    const disks = ["a", "b", "c"].map((tag) => ({ tag, state: "good", freeBytes: 1e12 }));
    const disk = new Map<string, string>(replicas.map((r) => [r.partition, r.disk]));
    for (const { partition, from, to } of evenOut(disks, replicas)) {
      assert.equal(disk.get(partition), from);
      disk.set(partition, to);
    }
    const count = (tag: string) => [...disk.values()].filter((at) => at === tag).length;
    const least = Math.min(...["a", "b", "c"].map(count));
    for (const tag of ["a", "b", "c"]) {
      const stays = replicas.filter((r) => disk.get(r.partition) === tag && r.disk === tag);
      const hasMovable = stays.some(({ status }) => status === "secondary");
      assert.ok(count(tag) - least <= 1 || !hasMovable, `${tag} has ${count(tag)} of ${least}`);
    }
  }));
});

Deno.test("evenOut() moves bytes off the fullest disk, and only to a disk with space for them", () => {
  const plan = (disks, sizes) =>
    evenOut(
      Object.entries(disks).map(([tag, [state, free]]) => ({ tag, state, freeBytes: free * 1e9 })),
      Object.entries(sizes).flatMap(([disk, all]) =>
        all.map((size) => ({ partition: `${size}`, status: "secondary", disk, bytes: size * 1e9 }))
      ),
    ).map(({ partition, from, to }) => `${partition} ${from}>${to}`);
  assert.deepEqual(plan({ a: ["good", 79], b: ["good", 97] }, { a: [1, 10, 10], b: [1, 1, 1] }), [
    "10 a>b",
    "1 b>a",
  ]);
  assert.deepEqual(plan({ a: ["low", 0], b: ["good", 40] }, { a: [10, 10, 10, 10] }), [
    "10 a>b",
    "10 a>b",
  ]);
  assert.deepEqual(
    plan({ a: ["low", 0], b: ["good", 9], c: ["bad", 99], d: ["low", 99] }, { a: [10, 10] }),
    [],
  );
});

Deno.test("disk_migrate waits for as long as the server copies the replica", async () => {
  const now = performance.now;
  let skippedMs = 0;
  performance.now = () => now.call(performance) + skippedMs;
  try {
    for (const isCopying of [true, false]) {
      const cluster = new DiskCluster();
      const start = cluster.start.bind(cluster);
      let looks = 0;
      cluster.start = (address, rpc, request, timeoutMs, done) => {
        if (request.command !== "disk-replicas" || cluster.wanted.size === 0 || looks++ >= 2) {
          return start(address, rpc, request, timeoutMs, done);
        }
        const moving = { partition: "1.2", status: "learner", disk: "data1", bytes: 1 };
        done(Err.OK, { output: isCopying ? JSON.stringify(moving) : "" }, "");
        skippedMs += 61_000;
      };
      assert.equal((await run(cluster, "disk_migrate 1.2 n1:1 data2"))[0], isCopying ? 0 : 1);
    }
  } finally {
    performance.now = now;
  }
});

Deno.test("disk_balance uses the server's own disks, and prints OK only if it did its work", async () => {
  /** The old disk is low while it has all replicas. The meta leader does not know the new one. */
  const balance = async (replica, isLow, others = [{ tag: "new", state: "good" }]) => {
    const cluster = new DiskCluster();
    for (const one of cluster.replicas) Object.assign(one, replica);
    const isFull = () => isLow && cluster.replicas.every(({ disk }) => disk === "data1");
    cluster.disks = () =>
      [{ tag: "data1", state: isFull() ? "low" : "good" }, ...others]
        .map((disk) => ({ ...disk, freeBytes: disk.state === "low" ? 0 : 1e9 }));
    const start = cluster.start.bind(cluster);
    cluster.start = (address, rpc, request, timeoutMs, done) => {
      if (request.command !== "disk-migrate") return start(address, rpc, request, timeoutMs, done);
      cluster.replicas.find((one) => one.partition === request.args[0]).disk = request.args[1];
      done(Err.OK, { output: "" }, "");
    };
    return (await run(cluster, "disk_balance n1:1")).slice(0, 2).join(" ");
  };
  assert.match(await balance({ status: "secondary" }, false), /^0 OK, moved/);
  assert.match(await balance({ status: "inactive" }, true), /^0 OK, moved/);
  assert.match(await balance({ status: "primary", isOnly: true }, true), /^0 OK, moved/);
  assert.match(await balance({ status: "primary", isOnly: true }, false), /^1 Cannot even out/);
  assert.match(await balance({ status: "primary" }, true), /^1 Cannot even out.* primary/);
  assert.match(await balance({}, true, []), /^1 Cannot relieve data1/);
  assert.match(await balance({ isScarce: true }, false, []), /^1 Cannot relieve data1/);
  assert.match(await balance({}, false, []), /^0 OK, nothing to move/);
});

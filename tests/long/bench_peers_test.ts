// The other stores of a comparison: their protocols, and that the same operations do the same there. A store that is
// not installed is not tried, and the test says so.

import assert from "node:assert/strict";
import { compare } from "../../roles/tools/bench/compare.ts";
import { readBenchFlags, turnsOf, warmUpOf } from "../../roles/tools/bench/flags.ts";
import { startEtcd } from "../../roles/tools/bench/peers/etcd_servers.ts";
import { EtcdTarget } from "../../roles/tools/bench/peers/etcd_target.ts";
import {
  type Document,
  encodeDocument,
  readDocument,
  Uuid,
} from "../../roles/tools/bench/peers/bson.ts";
import { MongoClient, MongoError } from "../../roles/tools/bench/peers/mongo_client.ts";
import { startMongo } from "../../roles/tools/bench/peers/mongo_servers.ts";
import { MongoTarget } from "../../roles/tools/bench/peers/mongo_target.ts";
import { PeerGroup } from "../../roles/tools/bench/peers/processes.ts";
import { startKvrocks } from "../../roles/tools/bench/peers/kvrocks_server.ts";
import { startRedis } from "../../roles/tools/bench/peers/redis_servers.ts";
import { RedisTarget } from "../../roles/tools/bench/peers/redis_target.ts";
import { ReplyParser, RespClient } from "../../roles/tools/bench/peers/resp_client.ts";
import {
  ratiosOf,
  renderAgainst,
  renderReport,
  type Report,
} from "../../roles/tools/bench/report.ts";
import type { Target } from "../../roles/tools/bench/workload.ts";
import { needs } from "../support/requirements.ts";

Deno.test("ReplyParser reads every kind of reply, however the stream is cut", () => {
  const text = "+OK\r\n:42\r\n$5\r\nab\r\nc\r\n$-1\r\n*2\r\n$1\r\nx\r\n:7\r\n-ERR no\r\n*0\r\n";
  const bytes = new TextEncoder().encode(text);
  const expected = ["OK", 42, bytes.slice(14, 19), null, [bytes.slice(34, 35), 7], "ERR", []];
  for (let cut = 1; cut < bytes.length; cut++) {
    const parser = new ReplyParser();
    const replies: unknown[] = [];
    for (let at = 0; at < bytes.length; at += cut) {
      parser.push(bytes.slice(at, at + cut));
      for (let reply = parser.next(); reply !== undefined; reply = parser.next()) {
        replies.push(reply instanceof Error ? "ERR" : reply);
      }
    }
    assert.deepEqual(replies, expected, `cut every ${cut} bytes`);
  }
});

Deno.test("A command on a connection that Redis has closed fails at once", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const accepted = listener.accept();
  const client = await RespClient.connect(`127.0.0.1:${listener.addr.port}`);
  const outstanding = client.command("GET", "k");
  (await accepted).close();
  await assert.rejects(outstanding);
  await assert.rejects(client.command("GET", "k"));
  client.close();
});

/** What every store has to do, with three rows per hash key. */
async function tryOut(target: Target): Promise<void> {
  assert.equal(await target.multiSet(0), 3);
  assert.equal(await target.multiGet(2), 3);
  await target.set(3);
  assert.equal(await target.scan(3), 1);
  assert.equal(await target.scan(0), 3);
  assert.equal((await target.get(3) as Uint8Array).length, 50);
  assert.ok(!(await target.get(4)), "a row that was never written");
  await target.set(4);
  await Promise.all(Array.from({ length: 40 }, (_, i) => target.set(6 + i)));
  assert.equal(await target.scan(6), 3);
  await target.del(3);
  assert.equal(await target.scan(3), 1);
  const before = await target.get(6);
  // The same two records: one transaction after the other.
  await Promise.all(Array.from({ length: 10 }, () => target.transfer(6, 9)));
  assert.notDeepEqual(await target.get(6), before);
  assert.equal(await target.scan(9), 3);
}

const LAYOUT = { rowsPerHashKey: 3, valueBytes: 50 };

Deno.test(
  "Redis does what the store does, alone and with replicas that wait",
  needs("redis"),
  async () => {
    for (const setup of ["single", "replicated"] as const) {
      const servers = await startRedis(setup);
      const replicas = setup === "single" ? 0 : 2;
      const how = { replicas, isShared: setup === "single" };
      const target = await RedisTarget.open(servers.addresses, how, LAYOUT);
      try {
        await tryOut(target);
        assert.equal(await target.incr(1), 1);
        assert.match(servers.description, /^redis \d/);
        assert.ok(await target.serverCpuMs() > 0);
      } finally {
        await target.close();
        await servers.stop();
      }
    }
  },
);

Deno.test("kvrocks does what the store does, as one server", needs("kvrocks"), async () => {
  await assert.rejects(startKvrocks("replicated"), /--against-setup single/);
  const servers = await startKvrocks("single");
  const how = { replicas: 0, isShared: true };
  const target = await RedisTarget.open(servers.addresses, how, LAYOUT);
  try {
    await tryOut(target);
    assert.match(servers.description, /^kvrocks \d/);
  } finally {
    await target.close();
    await servers.stop();
  }
});

Deno.test("etcd does what the store does, over three members", needs("etcd"), async () => {
  const servers = await startEtcd("replicated");
  const target = new EtcdTarget(servers.addresses, LAYOUT);
  try {
    await tryOut(target);
    await assert.rejects(target.incr(), /has no increment/);
    assert.ok(await target.serverCpuMs() > 0);
  } finally {
    await target.close();
    await servers.stop();
  }
});

Deno.test("A document is the same after its way through BSON", () => {
  const document: Document = {
    ...{ text: "häuser", empty: "", int: -5, large: 2 ** 40, part: 0.5, long: -(2n ** 60n) },
    ...{ yes: true, no: false, none: null, bytes: new Uint8Array([0, 1, 255]) },
    ...{
      session: new Uuid(16).fill(7),
      list: ["a", 1, [], { b: "x".repeat(10_000) }],
      inner: { a: {} },
    },
  };
  const bytes = encodeDocument(document);
  assert.deepEqual(readDocument(bytes), document);
  assert.equal(new DataView(bytes.buffer).getInt32(0, true), bytes.length);
  // As the specification has it: {"hello": "world"}.
  const known = "\x16\0\0\0\x02hello\0\x06\0\0\0world\0\0";
  assert.equal(new TextDecoder().decode(encodeDocument({ hello: "world" })), known);
});

Deno.test("MongoDB does what the store does, over three members", needs("mongod"), async () => {
  const servers = await startMongo("replicated");
  const target = await MongoTarget.open(servers.addresses, LAYOUT);
  const client = await MongoClient.connect(servers.addresses[0]!);
  try {
    await tryOut(target);
    await target.incr(1);
    assert.match(servers.description, /^mongodb \d.*, 3 members, writes with w: 3, j: true$/);
    assert.ok(await target.serverCpuMs() > 0);
    const unknown = client.command({ noSuchCommand: 1, $db: "bench" });
    await assert.rejects(unknown, (error) => error instanceof MongoError && error.code === 59);
    // An answer of many chunks, and another behind it.
    const asked = Array.from({ length: 3 }, () => client.command({ hello: 1, $db: "admin" }));
    for (const { hosts } of await Promise.all(asked)) {
      assert.deepEqual(hosts, servers.addresses);
    }
  } finally {
    client.close();
    await target.close();
    await servers.stop();
  }
  await assert.rejects(MongoTarget.open(servers.addresses, LAYOUT));
});

Deno.test("A peer that is not installed is named with its package", async () => {
  const group = new PeerGroup("none");
  assert.throws(
    () => group.start("no-such-store", [], "no-such-package"),
    /apt-get install no-such-package/,
  );
  await group.stop();
});

Deno.test("readBenchFlags() knows workloads by YCSB's names and refuses what cannot be run", () => {
  const run = readBenchFlags(["--workload", "YCSB-A", "--against", "redis"]);
  assert.equal(run.kind === "run" && run.options.workload, "a");
  for (
    const [args, problem] of [
      [["--workload", "mixd"], /did you mean "mixed"/],
      [["--workload", "incr", "--against", "etcd"], /etcd: it has no increment/],
      [["--against-address", "h:1"], /requires --against/],
      [["--against", "mongo"], /"--against": expected/],
      [["--against", "pegasus"], /needs another table/],
      [["--against", "pegasus", "--against-table", "temp"], /needs another table/],
      [["--against", "pegasus", "--against-address", "127.0.0.1:34601"], /needs another table/],
      [["--against", "pegasus", "--against-address", "here"], /HOST:PORT.*got "here"/],
      [["--against", "redis", "--against-table", "t"], /"--against-table" needs/],
      [["--protocol", "thrift", "--workload", "transfer"], /over Thrift/],
      [["--against-records", "5"], /"--against-records" requires/],
      [["--memory", "100", "--skip-load"], /"--memory" cannot be combined with/],
      [["--compare", "a.json"], /"--compare": expected two files.*got "a.json"/],
      [["--compare", "a.json,"], /"--compare": expected two files/],
      [["--compare", "a.json,b.json,c.json"], /"--compare": expected two files/],
      [
        ["--compare", "a.json,b.json", "--out", "c.json"],
        /"--out" cannot be combined with --compare/,
      ],
      [
        ["--workload", "fill", "--warm-up", "50"],
        /"--warm-up": expected none or 0 with workload "fill"/,
      ],
    ] as const
  ) {
    const refused = readBenchFlags(args);
    assert.match(refused.kind === "invalid" ? refused.problems.join() : refused.kind, problem);
  }
});

Deno.test("warmUpOf() takes what is measured as the measure, unless told otherwise", () => {
  const of = (...args: string[]) => {
    const request = readBenchFlags(args);
    return request.kind === "run" ? warmUpOf(request.options, request.workload) : request;
  };
  assert.deepEqual(of("--operations", "700"), { operations: 700, durationMs: 0 });
  const long = ["--operations", "1000000", "--duration", "3s"];
  assert.deepEqual(of(...long), { operations: 50_000, durationMs: 3000 });
  assert.deepEqual(of(...long, "--warm-up", "90000"), { operations: 90_000, durationMs: 0 });
  assert.deepEqual(of("--warm-up", "0"), { operations: 0, durationMs: 0 });
  const inserts = of("--workload", "fill");
  assert.deepEqual(inserts, { operations: 0, durationMs: 0 }, "every record is inserted once");
});

Deno.test("turnsOf() shares out exactly the operations asked for", () => {
  const of = (...args: string[]) => {
    const request = readBenchFlags(args);
    return request.kind === "run" ? turnsOf(request.options) : request;
  };
  const against = ["--against", "redis", "--operations"];
  assert.deepEqual(of(...against, "10"), [2, 3, 2, 3]);
  assert.deepEqual(of(...against, "1", "--rounds", "100"), [1]);
  assert.deepEqual(of("--operations", "10"), [10], "no peer to take turns with");
});

Deno.test("To fill a table is to insert its records, unless told otherwise", () => {
  const of = (...args: string[]) => {
    const request = readBenchFlags(args);
    return request.kind === "run" ? request.options.operations : request;
  };
  assert.equal(of("--workload", "fill", "--records", "3000"), 3000);
  assert.equal(of("--workload", "fill", "--records", "3000", "--operations", "50"), 50);
  assert.equal(of("--workload", "set", "--records", "3000"), 100_000);
});

function report(throughput: number, p99: number): Report {
  const latency = { count: 1, mean: 1, p50: 10, p90: 1, p99, p999: 20, max: 1 };
  const counts = {
    operations: 1,
    errors: 0,
    errorSamples: [],
    misses: 0,
    clientCpu: 1,
    serverCpu: null,
  };
  const rest = { seconds: 1, rowsPerSecond: throughput, byOperation: {}, settings: {} };
  return {
    ...counts,
    ...rest,
    throughput,
    latency,
    target: "x",
    workload: "get",
    machine: {},
    settled: false,
    warmedUp: 0,
    interrupted: false,
    records: 1,
    at: "",
  };
}

Deno.test("A comparison divides ours by the peer's", () => {
  const [ours, theirs] = [report(300, 50), report(200, 100)];
  assert.deepEqual(ratiosOf(ours, theirs), { throughput: 1.5, p50: 1, p90: 1, p99: 0.5, p999: 1 });
  assert.match(renderAgainst(ours, theirs), /operations\/s +300 +200 +1\.50x/);
  assert.match(renderReport(ours), /: 300 operations\/s, 1 in 1\.00 s, 0 errors$/m);
  const empty = { ...ours, rowsPerSecond: 0, misses: 1 };
  assert.match(renderReport(empty), /300 operations\/s \(0 rows\/s\), .*, 1 reads found nothing$/m);
  assert.match(renderReport({ ...ours, warmedUp: 5 }), /, 0 errors, after 5 to warm up$/m);
});

Deno.test("A comparison with a peer that did nothing has no ratio, and says that it was interrupted", () => {
  const ours = { ...report(300, 50), interrupted: true };
  const latency = { count: 0, mean: 0, p50: 0, p90: 0, p99: 0, p999: 0, max: 0 };
  const theirs = { ...report(0, 0), operations: 0, latency, interrupted: true };
  const none = { throughput: null, p50: null, p90: null, p99: null, p999: null };
  assert.deepEqual(ratiosOf(ours, theirs), none);
  const text = renderAgainst(ours, theirs);
  assert.match(text, /^Workload get, in alternating rounds, interrupted;/);
  assert.match(text, /operations\/s +300 +- +-$/m);
  assert.match(text, /p99 us +50 +- +-$/m);
  assert.match(renderReport(ours), /, 0 errors, interrupted$/m);
});

Deno.test("compare() names the file that is no result, and says what is wrong with it", () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-compare-" });
  try {
    const good = `${dir}/good.json`;
    const bad = `${dir}/bad.json`;
    Deno.writeTextFileSync(good, JSON.stringify(report(300, 50)));
    assert.match(compare([good, good], false), /operations\/s +300 +300 +1\.00x/);
    assert.throws(
      () => compare([good, bad], false),
      /Cannot read the result ".*bad\.json": No such/,
    );
    for (
      const [text, problem] of [
        ["{", /bad\.json" is not a benchmark result.*JSON/],
        ["null", /bad\.json" is not a benchmark result.*expected a string as "target"/],
        ['{"target":"x","workload":"get","throughput":1,"errors":0}', /a number as "latency\.p50"/],
      ] as const
    ) {
      Deno.writeTextFileSync(bad, text);
      assert.throws(() => compare([good, bad], true), problem);
      assert.throws(() => compare([bad, good], false), problem);
    }
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});

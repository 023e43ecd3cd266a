// slow_requests of the shell, on a cluster whose servers have kept some.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import type { RequestTrace } from "../../../../src/schema/messages/load_rpc.ts";
import type { Rpc } from "../../../../src/schema/messages/rpc.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "./fake_shell.ts";

const DISK = "the disk of n2:1";

function put(key: string, ms: number, cause = DISK): RequestTrace {
  return {
    at: 1_700_000_000_000 + ms,
    operation: "put",
    partition: partitionId(1, 1),
    ms,
    error: 0,
    rows: 0,
    hashKey: utf8(key),
    sortKey: utf8("s"),
    client: "app:1",
    user: "",
    trace: "",
    isSlow: true,
    stages: [
      { name: "queue", from: 0, ms: 1, cause: "the event loop of n1:1, which was busy" },
      { name: "member", from: 1, ms: ms - 1, cause },
    ],
  };
}

/** n1 has kept two, n2 does not answer. */
class SlowCluster extends FakeCluster {
  readonly asked: unknown[] = [];

  constructor() {
    super();
    this.addTable("t", 2);
  }

  override call<Q, A>(address: string, rpc: Rpc<Q, A>, request: Q, timeoutMs: number): Promise<A> {
    if (rpc.name !== "slow_requests") return super.call(address, rpc, request, timeoutMs);
    this.asked.push(request);
    if (address !== "n1:1") return Promise.reject(new StoreError(Err.TIMEOUT, "Silent"));
    const requests = [put("bad\nkey", 141), put("k", 41)];
    return Promise.resolve({ requests, missed: 7 } as A);
  }
}

Deno.test("slow_requests names what each waited for, and what most of them did", async () => {
  const [status, out, err] = await runOn(new SlowCluster(), "-e", "slow_requests");
  assert.equal(status, 0, err);
  const [head, first, second, ...more] = out.trimEnd().split("\n");
  assert.match(head!, /time +took +operation +partition +key +reason/);
  assert.match(
    first!,
    /141 ms +put +t 1\.1 +"bad\\nkey" : "s" +waited 140 ms for the disk of n2:1$/,
  );
  assert.match(second!, / 41 ms .* waited 40 ms for the disk of n2:1$/);
  assert.deepEqual(more, []);
  assert.match(err, /n2:1: .*Silent/);
  assert.match(err, /2 waited for the disk of n2:1: 180 ms in total\n7 more /);
});

Deno.test("slow_requests tells all stages, programs get them as JSON, and flags reach the servers", async () => {
  const cluster = new SlowCluster();
  const line = "slow_requests t -n 5 --min_ms 30";
  const [, out] = await runOn(new SlowCluster(), "-e", `${line} --stages`);
  assert.match(
    out,
    /after +0 ms +1 ms for the event loop of n1:1.*\n +after +1 ms +140 ms for the disk/,
  );
  assert.match(out, /from app:1, recorded by n1:1/);
  const [, json] = await runOn(cluster, "--json", "-e", line);
  const [slowest] = JSON.parse(json);
  assert.deepEqual([slowest.ms, slowest.gpid, slowest.table, slowest.stages.length], [
    141,
    "1.1",
    "t",
    2,
  ]);
  assert.equal(slowest.reason, "waited 140 ms for the disk of n2:1");
  const asked = { countMax: 5, tableId: 1, msMin: 30, all: false, trace: "" };
  assert.deepEqual(cluster.asked.at(-1), asked);
  const [status, , err] = await runOn(new SlowCluster(), "-e", "slow_requests --trace abc");
  assert.equal(status, 2);
  assert.match(err, /--trace is "abc", expected 32 hexadecimal digits/);
});

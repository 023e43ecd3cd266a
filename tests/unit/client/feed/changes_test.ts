// The feed over servers that answer when they like: each change comes once, with a position of all partitions, wherever the
// feed began.

import assert from "node:assert/strict";
import { fromUtf8, toHex, utf8 } from "../../../../src/base/bytes.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import type { Change } from "../../../../src/client/mod.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { decodePosition } from "../../../../src/client/feed/position.ts";
import type { CallDone } from "../../../../src/rpc/contract.ts";
import { decode, encode } from "../../../../src/schema/codec/codec.ts";
import { encodeKey, partitionIndexOf } from "../../../../src/schema/key_format.ts";
import {
  type ChangedRows,
  changedRowsList,
  Changes,
  type ReachedPlace,
  Subscription,
} from "../../../../src/schema/messages/changes_rpc.ts";
import type { RequestOf, Rpc } from "../../../../src/schema/messages/rpc.ts";
import { NOT_BEGUN } from "../../../../src/schema/log_hold.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import { FakeCluster } from "../fake_cluster.ts";
import { waitFor } from "../../../support/wait.ts";
import { virtualTest } from "../../../support/virtual_time.ts";

type Asked = RequestOf<typeof Changes>["places"][number];

const TIME = { decree: 0, timestampUs: 0 };

/** Partitions 0 and 1, each with a server of its own, which keeps a question until it has something to tell. */
class Logs extends FakeCluster {
  readonly logs: ChangedRows[][] = [[], []];
  /** Calls that are held back by a server. */
  readonly waiting = new Set<() => void>();
  /** This server says nothing now. */
  mute = "";
  /** Names under which servers were told to keep a place. */
  readonly kept = new Set<string>();
  /** Where a subscription stands in each partition; absent = it is not known. */
  stands: readonly number[] | undefined;

  constructor() {
    super();
    const { partitions } = this.addTable("t", 2);
    partitions[1]!.primary = "n2:1";
  }

  write(name: string): void {
    const index = partitionIndexOf(utf8(name), utf8("s"), 2);
    const log = this.logs[index]!;
    const decree = log.length + 1;
    const timestampUs = 1000 * decree;
    const value = encodeValue(utf8("v"), 0, timestampUs, 0);
    const change = { at: 0, key: encodeKey(utf8(name), utf8("s")), value, old: undefined };
    log.push({ decree, timestampUs, changes: [change] });
    this.wake();
  }

  wake(): void {
    for (const again of [...this.waiting]) again();
  }

  override startEncoded<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Uint8Array,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    if (rpc.code === Subscription.code) {
      const { name, step, after, partition } = decode(Subscription.request, request, rpc.name);
      if (step === "set") this.kept.add(name);
      const decree = this.stands?.[partition - partitionId(1, 0)];
      const state = step === "look" && decree === undefined ? "unknown" : "here";
      const place = decree === undefined ? after : { decree, timestampUs: 1000 * decree };
      const response = { state, after: place, count: 2, id: 7 } as A;
      return queueMicrotask(() => done(0, response, ""));
    }
    if (rpc.code !== Changes.code) {
      return super.startEncoded(address, rpc, request, timeoutMs, done);
    }
    const { places, subscription } = decode(Changes.request, request, "changes");
    if (places.some(({ at }) => at === "behind")) this.kept.add(subscription);
    const serve = () => {
      const reached = address === this.mute ? undefined : this.#reach(places);
      if (reached === undefined) return;
      this.waiting.delete(serve);
      const response = encode(Changes.response, { places: reached });
      queueMicrotask(() => done(0, decode(rpc.response, response, rpc.name), ""));
    };
    this.waiting.add(serve);
    serve();
  }

  /** `undefined` while there is nothing new. */
  #reach(places: readonly Asked[]): ReachedPlace[] | undefined {
    const reached = places.map(({ partition, at, after }): ReachedPlace => {
      const log = this.logs[partition - partitionId(1, 0)]!;
      const { decree, timestampUs } = log.at(-1) ?? TIME;
      const next = at === "behind" ? log.slice(after.decree) : [];
      return {
        partition,
        state: "read",
        after: { decree, timestampUs },
        taken: 0,
        count: 2,
        isLeader: true,
        behind: 0,
        isFirst: false,
        changes: next.length === 0 ? new Uint8Array(0) : encode(changedRowsList, next),
      };
    });
    const isNews = places.some(({ at }) => at !== "behind") ||
      reached.some(({ changes }) => changes.length > 0);
    return isNews ? reached : undefined;
  }
}

/** A key of each partition. */
const [ZERO, ONE] = [0, 1].map((index) => {
  for (let i = 0;; i++) {
    if (partitionIndexOf(utf8(`k${i}`), utf8("s"), 2) === index) return `k${i}`;
  }
}) as [string, string];

async function* heard(
  logs: Logs,
  from: string,
  name?: string,
): AsyncGenerator<Exclude<Change, { kind: "progress" }>> {
  const cluster = new Cluster(logs, { meta: ["m1:1"] });
  try {
    const options = { from, progressMs: 20, ...(name === undefined ? {} : { name }) };
    for await (const change of cluster.table("t").changes(options)) {
      if (change.kind !== "progress") yield change;
    }
  } finally {
    await cluster.close();
  }
}

virtualTest(
  "changes() misses nothing that is written while some servers have not said where they are",
  async () => {
    const logs = new Logs();
    logs.mute = "n2:1";
    const feed = heard(logs, "now");
    const first = feed.next();
    const isAsked = () => logs.waiting.size > 0;
    await waitFor(isAsked);
    // The server of partition 0 has answered; what it may be asked next has an answer soon.
    await new Promise((next) => setTimeout(next, 20));
    logs.write(ZERO);
    await new Promise((next) => setTimeout(next, 20));
    logs.mute = "";
    logs.wake();
    logs.write(ZERO);
    const { value } = await first;
    assert.equal(value!.kind, "put");
    assert.equal(fromUtf8((value as { hashKey: Uint8Array }).hashKey), ZERO);
    await feed.return(undefined);
  },
);

virtualTest(
  "changes() from all rows tells each change once, with a position of all partitions",
  async () => {
    const logs = new Logs();
    const feed = heard(logs, "rows");
    assert.equal((await feed.next()).value!.kind, "ready");
    const names: string[] = [];
    for (const name of [ZERO, ONE, ZERO, ONE]) {
      const next = feed.next();
      logs.write(name);
      const change = (await next).value!;
      names.push(fromUtf8((change as { hashKey: Uint8Array }).hashKey));
      const { places } = decodePosition(change.position);
      assert.deepEqual(places.map(({ index }) => index).sort(), [0, 1]);
    }
    assert.deepEqual(names, [ZERO, ONE, ZERO, ONE]);
    await feed.return(undefined);
  },
);

virtualTest(
  "changes() from all rows is ready when it has told what changed while they were read",
  async () => {
    const logs = new Logs();
    const key = encodeKey(utf8(ZERO), utf8("s"));
    logs.table("t")!.partitions[0]!.rows.set(toHex(key), { key, value: utf8("v"), expireTs: 0 });
    const feed = heard(logs, "rows");
    const kinds = [(await feed.next()).value!.kind];
    logs.write(ZERO);
    logs.write(ONE);
    for (let i = 0; i < 3; i++) kinds.push((await feed.next()).value!.kind);
    assert.deepEqual(kinds, ["row", "put", "put", "ready"]);
    await feed.return(undefined);
  },
);

virtualTest(
  "changes() from all rows keeps no place under its name before all have come",
  async () => {
    const logs = new Logs();
    const key = encodeKey(utf8(ZERO), utf8("s"));
    logs.table("t")!.partitions[0]!.rows.set(toHex(key), { key, value: utf8("v"), expireTs: 0 });
    const feed = heard(logs, "rows", "index");
    assert.equal((await feed.next()).value!.kind, "row");
    // Who ends here begins anew.
    assert.deepEqual([...logs.kept], [`index${NOT_BEGUN}`]);
    assert.equal((await feed.next()).value!.kind, "ready");
    assert(logs.kept.has("index"));
    await feed.return(undefined);
  },
);

virtualTest("changes() ends by its signal, whatever it waits for", async () => {
  const logs = new Logs();
  const cluster = new Cluster(logs, { meta: ["m1:1"] });
  try {
    const end = new AbortController();
    const kinds: string[] = [];
    const follow = async () => {
      for await (const { kind } of cluster.table("t").changes({ signal: end.signal })) {
        kinds.push(kind);
        for (let i = 0; i < 3; i++) logs.write(ZERO);
        if (kind === "put") end.abort();
      }
    };
    await follow();
    assert.deepEqual(kinds, ["progress", "put"], "not even what has come already");
    // A server that says nothing: there is no place to begin.
    logs.mute = "n2:1";
    const late = new AbortController();
    const feed = cluster.table("t").changes({ signal: late.signal })[Symbol.asyncIterator]();
    const next = feed.next();
    await waitFor(() => logs.waiting.size !== 0);
    late.abort();
    assert.equal((await next).done, true);
  } finally {
    await cluster.close();
  }
});

virtualTest(
  "changes() of a subscription leaves the keys of a half to that half, also where its parent has forgotten how far it was",
  async () => {
    const logs = new Logs();
    const key = encodeKey(utf8(ONE), utf8("s"));
    const value = encodeValue(utf8("old"), 0, 1000, 0);
    // From before the split: the half has told a newer value, and its place is behind that.
    logs.logs[0]!.push({
      decree: 1,
      timestampUs: 1000,
      changes: [{ at: 0, key, value, old: undefined }],
    });
    logs.write(ONE);
    logs.stands = [0, 1];
    const feed = heard(logs, "now", "index");
    const first = feed.next();
    logs.write(ZERO);
    const change = (await first).value!;
    assert.equal(fromUtf8((change as { hashKey: Uint8Array }).hashKey), ZERO);
    await feed.return(undefined);
  },
);

virtualTest(
  "changes() that resumes in its initial scan delivers what changed since the first attempt",
  async () => {
    const logs = new Logs();
    const key = encodeKey(utf8(ZERO), utf8("s"));
    logs.table("t")!.partitions[0]!.rows.set(toHex(key), { key, value: utf8("v"), expireTs: 0 });
    await using cluster = new Cluster(logs, { meta: ["m1:1"] });
    const first = cluster.table("t").changes({ from: "rows", resumable: true })
      [Symbol.asyncIterator]();
    const { position } = (await first.next()).value!;
    logs.write(ZERO);
    logs.write(ONE);
    const kinds: string[] = [];
    for await (const change of heard(logs, position)) {
      kinds.push(change.kind);
      if (change.kind === "ready") break;
      assert.equal(change.position, position);
    }
    assert.deepEqual(kinds, ["row", "put", "put", "ready"]);
    await first.return(undefined);
  },
);

virtualTest(
  'changes() from "rows" starts with a row, and has resumable positions until ready',
  async () => {
    const logs = new Logs();
    const key = encodeKey(utf8(ZERO), utf8("s"));
    logs.table("t")!.partitions[0]!.rows.set(toHex(key), { key, value: utf8("v"), expireTs: 0 });
    await using cluster = new Cluster(logs, { meta: ["m1:1"] });
    const eventsOf = async (options) => {
      const events: string[] = [];
      for await (const { kind, position } of cluster.table("t").changes(options)) {
        if (kind === "row") logs.write(ZERO);
        const isRoutine = kind === "progress" && events.length > 0;
        if (!isRoutine) events.push(`${kind} ${position.replace(/\..+/, ".")}`);
        if (kind === "ready") break;
      }
      return events;
    };
    for (
      const options of [{ from: "rows" }, { from: "rows", name: "index" }, {
        from: "rows",
        resumable: true,
      }]
    ) {
      assert.deepEqual(await eventsOf(options), ["row rows.", "put rows.", "ready c1."]);
    }
  },
);

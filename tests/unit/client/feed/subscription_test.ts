// Where a subscription stood, after partitions have become more while its follower was away; and its end while they do.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import type { Prng } from "../../../../src/base/prng.ts";
import { indexOf } from "../../../../src/base/ids.ts";
import { Cluster } from "../../../../src/client/cluster.ts";
import { encodePosition, type FeedPlace } from "../../../../src/client/feed/position.ts";
import { placesOf } from "../../../../src/client/feed/subscription.ts";
import type { CallDone } from "../../../../src/rpc/contract.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { NOT_BEGUN } from "../../../../src/schema/log_hold.ts";
import { Changes, Subscription } from "../../../../src/schema/messages/changes_rpc.ts";
import type { Rpc } from "../../../../src/schema/messages/rpc.ts";
import { FakeCluster, FakePartition } from "../fake_cluster.ts";
import { virtualTest } from "../../../support/virtual_time.ts";
import { seeded } from "../../../support/seed.ts";

const COUNT = 16;

/** Partitions of a table that became more in any order. */
function somePlaces(chance: Prng): FeedPlace[] {
  const places = [{ index: 0, count: 1, decree: 1, timestampUs: 1, taken: 0 }];
  for (let i = 0; i < places.length; i++) {
    const place = places[i]!;
    while (place.count < COUNT && chance.chance(0.6)) {
      places.push({ ...place, index: place.index + place.count, count: place.count * 2 });
      place.count *= 2;
    }
  }
  return places;
}

function toldBy(places: readonly FeedPlace[]) {
  const known = new Map(places.map(({ index, decree, timestampUs }) => {
    return [index, { decree, timestampUs }];
  }));
  return Array.from({ length: COUNT }, (_, index) => {
    const after = known.get(index);
    const state = after === undefined ? "unknown" as const : "here" as const;
    return { index, state, count: COUNT, after: after ?? { decree: 0, timestampUs: 0 } };
  });
}

virtualTest("placesOf() finds the partitions that were followed, whatever became of them", () => {
  const chance = seeded("places");
  for (let i = 0; i < 500; i++) {
    const places = somePlaces(chance);
    const byIndex = (a: FeedPlace, b: FeedPlace) => a.index - b.index;
    assert.deepEqual(placesOf(toldBy(places), COUNT), places.toSorted(byIndex));
  }
});

virtualTest("placesOf() takes what one of the old partitions has forgotten for a loss", () => {
  const two = [0, 1].map((index) => ({ index, count: 2, decree: 5, timestampUs: 5, taken: 0 }));
  assert.equal(placesOf(toldBy(two.slice(1)), COUNT), undefined);
});

virtualTest("placesOf() finds halves that are born while the partitions are asked", () => {
  const after = { decree: 5, timestampUs: 5 };
  const places = (
    states: readonly ("here" | "unknown" | "unborn")[],
    counts: readonly number[],
  ) => {
    const told = states.map((state, index) => ({ index, state, count: counts[index]!, after }));
    return placesOf(told, 4)?.map(({ index, count }) => [index, count]);
  };
  // Partition 3 was asked before its birth, and its parent behind it; then the other way round.
  assert.deepEqual(places(["here", "here", "unknown", "unborn"], [4, 4, 4, 2]), [[0, 2], [1, 2]]);
  assert.deepEqual(places(["here", "here", "unknown", "unknown"], [4, 2, 4, 4]), [[0, 2], [1, 2]]);
  assert.deepEqual(places(["here", "unknown", "unknown", "unborn"], [4, 2, 4, 2]), [[0, 1]]);
  assert.equal(places(["here", "unknown", "here", "unborn"], [4, 2, 4, 2]), undefined);
});

/** Partition 1 is born, with the subscription of its parent, before the parent says that it has forgotten it. */
class Splitting extends FakeCluster {
  readonly names = [new Set(["index"]), new Set<string>()];
  #isBorn = false;
  #unborn = 0;
  #parent = () => {};

  override startEncoded<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Uint8Array,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    if (rpc.code !== Subscription.code) {
      return super.startEncoded(address, rpc, request, timeoutMs, done);
    }
    const { partition, name, step, after } = decode(Subscription.request, request, rpc.name);
    const index = indexOf(partition);
    const answer = (state: string, count: number) => {
      queueMicrotask(() => done(0, { state, after, count, id: 7 } as A, ""));
    };
    if (index === 1 && !this.#isBorn) {
      answer("unborn", 1);
      if (step === "end" && ++this.#unborn === 2) this.#parent();
      return;
    }
    const names = this.names[index]!;
    if (step === "look") return answer(names.has(name) ? "here" : "unknown", 1);
    if (!names.delete(name) || this.#isBorn) return answer("unknown", 2);
    this.#parent = () => {
      this.#isBorn = true;
      this.names[1]!.add(name + NOT_BEGUN);
      answer("unknown", 2);
    };
    if (this.#unborn === 2) this.#parent();
  }
}

virtualTest("forget() reaches a half that is born meanwhile", async () => {
  const servers = new Splitting();
  servers.addTable("t", 2);
  const cluster = new Cluster(servers, { meta: ["m1:1"] });
  try {
    await cluster.table("t").changes({ name: "index" }).forget();
    assert.deepEqual(servers.names.map((names) => [...names]), [[], []]);
  } finally {
    await cluster.close();
  }
});

/** Splits or replaces the table when partition 1 is asked for a step first, which it refuses; partition 0 has done it. */
class ChangedAt extends FakeCluster {
  readonly names = [new Set(["index"]), new Set(["index"])];
  readonly #step: string;
  readonly #isReplaced: boolean;
  #hasChanged = false;
  /** Changes are asked for. */
  onFollowed = (): void => {};

  constructor(step: string, isReplaced = false) {
    super();
    this.#step = step;
    this.#isReplaced = isReplaced;
    this.addTable("t", 2);
  }

  override startEncoded<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Uint8Array,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    if (rpc.code === Changes.code) return this.onFollowed();
    if (rpc.code !== Subscription.code) {
      return super.startEncoded(address, rpc, request, timeoutMs, done);
    }
    const { partition, name, step, after } = decode(Subscription.request, request, rpc.name);
    const index = indexOf(partition);
    if (step === this.#step && index === 1 && !this.#hasChanged) {
      this.#hasChanged = true;
      if (this.#isReplaced) this.#replace();
      else this.#split();
      return queueMicrotask(() => done(Err.INVALID_STATE, undefined, ""));
    }
    const names = this.names[index]!;
    const isHere = names.has(name);
    if (step === "end") names.delete(name);
    if (step === "set") names.add(name);
    const state = isHere && step === "look" ? "here" : "unknown";
    const answer = { state, after, count: this.names.length, id: isHere ? 7 : 0 } as A;
    queueMicrotask(() => done(0, answer, ""));
  }

  #replace(): void {
    this.table("t")!.status = "dropped";
    this.addTable("t", 2);
  }

  #split(): void {
    this.table("t")!.partitions.push(new FakePartition(), new FakePartition());
    // The half of the one that has taken the step already was born after it.
    const isThere = this.names[0]!.has("index");
    const inherited = (isKnown: boolean) => new Set(isKnown ? ["index?"] : []);
    this.names.push(inherited(isThere), inherited(this.names[1]!.size > 0));
  }
}

for (const step of ["look", "end"]) {
  virtualTest(
    `forget() ends a subscription everywhere when a split meets its "${step}"`,
    async () => {
      const servers = new ChangedAt(step);
      const cluster = new Cluster(servers, { meta: ["m1:1"] });
      try {
        await cluster.table("t").changes({ name: "index" }).forget();
        assert.deepEqual(servers.names.map((names) => [...names]), [[], [], [], []]);
      } finally {
        await cluster.close();
      }
    },
  );
}

virtualTest("A new subscription reaches the halves that are born while it registers", async () => {
  const servers = new ChangedAt("set");
  for (const names of servers.names) names.clear();
  const cluster = new Cluster(servers, { meta: ["m1:1"] });
  const end = new AbortController();
  servers.onFollowed = () => end.abort();
  const places = [{ index: 0, count: 1, decree: 0, timestampUs: 0, taken: 0 }];
  const from = encodePosition({ store: 0, tableId: servers.table("t")!.tableId, places });
  try {
    for await (const _ of cluster.table("t").changes({ name: "index", from, signal: end.signal }));
    assert.deepEqual(
      servers.names.map((names) => [...names]),
      [["index"], ["index?"], ["index?"], ["index?"]],
    );
  } finally {
    await cluster.close();
  }
});

virtualTest("A subscription comes back while its table is split", async () => {
  const servers = new ChangedAt("look");
  const cluster = new Cluster(servers, { meta: ["m1:1"] });
  const end = new AbortController();
  servers.onFollowed = () => end.abort();
  try {
    const feed = cluster.table("t").changes({ name: "index", signal: end.signal });
    for await (const _ of feed);
    assert.ok(end.signal.aborted);
  } finally {
    await cluster.close();
  }
});

virtualTest(
  "forget() does not say that nothing was done when one partition has ended the subscription",
  async () => {
    const servers = new ChangedAt("end", true);
    const cluster = new Cluster(servers, { meta: ["m1:1"] });
    try {
      const ended = cluster.table("t").changes({ name: "index" }).forget();
      await assert.rejects(ended, { code: Err.OUTCOME_UNKNOWN, outcome: "unknown" });
      assert.deepEqual(servers.names.map((names) => [...names]), [[], ["index"]]);
    } finally {
      await cluster.close();
    }
  },
);

/** Says where a subscription stands in each of two partitions, microseconds, and of which generation it is. */
class Standing extends FakeCluster {
  readonly placesUs = [0, 0];
  id = 0;
  /** Changes are asked for. */
  onFollowed = (): void => {};

  override startEncoded<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Uint8Array,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    if (rpc.code === Changes.code) return this.onFollowed();
    if (rpc.code !== Subscription.code) {
      return super.startEncoded(address, rpc, request, timeoutMs, done);
    }
    const { partition, step, after, id } = decode(Subscription.request, request, rpc.name);
    const index = indexOf(partition);
    if (step === "set") {
      this.placesUs[index] = after.timestampUs;
      this.id = id;
    }
    const place = { decree: 5, timestampUs: this.placesUs[index]! };
    const state = this.id === 0 ? "unknown" : "here";
    const answer = { state, after: place, count: 2, id: this.id } as A;
    queueMicrotask(() => done(0, answer, ""));
  }
}

virtualTest(
  "A subscription has lost its place where another table had the name since",
  async () => {
    const servers = new Standing();
    const table = servers.addTable("t", 2);
    const cluster = new Cluster(servers, { meta: ["m1:1"] });
    const follow = async (from = "now") => {
      const end = new AbortController();
      servers.onFollowed = () => end.abort();
      for await (
        const _ of cluster.table("t").changes({ name: "index", from, signal: end.signal })
      );
    };
    try {
      servers.id = 7;
      servers.placesUs.fill(1_000_000);
      await follow();
      servers.id = 7;
      table.otherNamedAt = 2000;
      await assert.rejects(follow(), { code: Err.POSITION_LOST });
      // It went on under the table's other name.
      servers.placesUs[1] = 3_000_000;
      await follow();
      // One that begins now stands behind a last change from before, if nothing has been written since.
      servers.id = 0;
      const places = [0, 1].map((index) => ({
        index,
        count: 2,
        decree: 5,
        timestampUs: 1,
        taken: 0,
      }));
      await follow(encodePosition({ store: 0, tableId: table.tableId, places }));
      assert.deepEqual(servers.placesUs, [1, 1]);
      await follow();
    } finally {
      await cluster.close();
    }
  },
);

/** Partition 1 hears of a decision a moment later than meta tells it. */
class HearingLate extends Standing {
  override readonly placesUs = [1, 1];
  override id = 7;
  /** The decision that a program has heard of, as each request names it. */
  readonly terms: number[] = [];

  override startEncoded<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Uint8Array,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    if (rpc.code === Subscription.code) {
      const { partition, term } = decode(Subscription.request, request, rpc.name);
      this.terms.push(term);
      if (indexOf(partition) === 1 && this.terms.length === 2) {
        return queueMicrotask(() => done(Err.TRY_AGAIN, undefined, ""));
      }
    }
    super.startEncoded(address, rpc, request, timeoutMs, done);
  }
}

virtualTest(
  "A follower waits for partitions that have not heard yet which cluster takes the writes",
  async () => {
    const servers = new HearingLate();
    servers.addTable("t", 2).term = 129;
    const cluster = new Cluster(servers, { meta: ["m1:1"] });
    const end = new AbortController();
    servers.onFollowed = () => end.abort();
    try {
      for await (const _ of cluster.table("t").changes({ name: "index", signal: end.signal }));
      assert.deepEqual(servers.terms, [129, 129, 129, 129, 129]);
    } finally {
      await cluster.close();
    }
  },
);

Deno.test("placesOf() follows a child that is at its first mutation from its parent's position", () => {
  const countsOf = (first: number[]) => {
    const told = [0, 1, 2, 3].map((index) => {
      const after = { decree: 1, timestampUs: 1 };
      return { index, state: "here", after, count: 4, isFirst: first.includes(index) };
    });
    return placesOf(told, 4).map(({ index, count }) => `${index}/${count}`).join(" ");
  };
  assert.equal(countsOf([2]), "0/2 1/4 3/4");
  assert.equal(countsOf([1, 2, 3]), "0/1");
  assert.equal(countsOf([1]), "0/4 1/4 2/4 3/4");
});

// A stream whose target refuses, says nonsense or nothing: it asks again, tells why, and goes on where it can.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { errorTable } from "../../support/error_table.ts";
import {
  DupStream,
  type StreamEffect,
  type StreamEvent,
  type StreamOptions,
  type TargetState,
} from "../../../src/duplication/stream.ts";
import { hasLost, isAnother } from "../../../src/duplication/target.ts";
import { toRange } from "../../../src/duplication/walk.ts";
import { encodeKey, partitionIndexOf } from "../../../src/schema/key_format.ts";
import type { Mutation } from "../../../src/schema/mutation.ts";
import { encodeBody } from "../../../src/schema/mutation_body.ts";
import { encodeTombstone, encodeValue } from "../../../src/schema/value_format.ts";

const WALL = 1_700_000_000_000;
const at = (decree: number) => ({ decree, timestampUs: 1000 * (WALL + decree) });

function stands(decree: number, rest: Partial<TargetState> = {}): TargetState {
  const position = at(decree);
  const none = { isComparing: false, compared: EMPTY, walk: 0, wantsTime: false, isNew: false };
  return { position, isKnown: true, ...none, ...rest };
}

/** A mutation that sets a row of its own number, where it was written first. */
function mutation(decree: number, cluster = 1): Mutation {
  const { timestampUs } = at(decree);
  const key = encodeKey(utf8("h"), utf8(String(decree)));
  const value = encodeValue(utf8("v"), 0, timestampUs, cluster);
  const body = encodeBody([], [{ key, value }]);
  return { ballot: 1, decree, lastCommitted: decree - 1, timestampUs, body };
}

/** Steps a stream by hand. */
class Bench {
  now = 0;
  readonly stream: DupStream;

  constructor(failMode: "slow" | "skip" = "slow", rest: Partial<StreamOptions> = {}) {
    const partition = { self: 1, index: 0, count: 1 };
    const options = { begin: "rows", failMode, sinceUs: 0, isRepeating: false } as const;
    this.stream = new DupStream({ ...partition, ...options, ...rest });
  }

  step(event: StreamEvent): StreamEffect[] {
    const out: StreamEffect[] = [];
    this.stream.step(event, this.now, WALL + this.now, out);
    return out;
  }

  /** Time passes until something is wanted. */
  wait(): StreamEffect[] {
    for (let i = 0; i < 2000; i++) {
      this.now += 20;
      const out = this.step({ kind: "tick" });
      if (out.length > 0) return out;
    }
    assert.fail("It does not try again");
  }

  /** Follows from a position on, with mutations behind it. @returns What it wants then */
  follow(from: number, mutations: readonly Mutation[]): StreamEffect[] {
    assert.equal(kinds(this.step({ kind: "committed", decree: mutations.at(-1)!.decree })), "ask");
    const committed = mutations.at(-1)!.decree;
    this.step({ kind: "stands", target: stands(from), committed });
    return this.step({ kind: "mutations", mutations });
  }
}

const kinds = (effects: readonly StreamEffect[]) => effects.map(({ kind }) => kind).join(" ");

Deno.test("stream: after every error there is, it asks again, and not faster and faster", () => {
  for (const { code, name } of errorTable()) {
    if (code === 0) continue;
    const bench = new Bench();
    assert.match(kinds(bench.follow(1, [mutation(2)])), /ship/);
    const pauses: number[] = [];
    for (let i = 0; i < 8; i++) {
      const before = bench.now;
      assert.equal(kinds(bench.step({ kind: "failed", error: code, detail: "x" })), "");
      assert.equal(kinds(bench.wait()), "ask", name);
      pauses.push(bench.now - before);
    }
    assert.ok(pauses.at(-1)! > pauses[0]! && Math.max(...pauses) <= 11_000, `${name}: ${pauses}`);
    assert.match(bench.stream.view(WALL).detail, new RegExp(name));
  }
});

Deno.test("stream: an idle target is asked now and then, and what was not for it is read once", () => {
  const bench = new Bench();
  const foreign = [mutation(2, 2), mutation(3, 2)];
  assert.equal(kinds(bench.follow(1, foreign)), "");
  for (const seconds of [10, 20]) {
    assert.equal(kinds(bench.wait()), "ask");
    assert.ok(bench.now >= 1000 * seconds, `${bench.now} ms`);
    assert.equal(kinds(bench.step({ kind: "stands", target: stands(1), committed: 3 })), "");
  }
});

Deno.test("stream: the lag of what is not confirmed grows", () => {
  const bench = new Bench();
  bench.follow(1, [mutation(2)]);
  const before = bench.stream.view(WALL + 1000).lagMs;
  bench.step({ kind: "failed", error: Err.TIMEOUT, detail: "" });
  assert.ok(bench.stream.view(WALL + 61_000).lagMs >= before + 59_000);
});

Deno.test("stream: a write that it has not heard of yet is missing there, too", () => {
  const bench = new Bench();
  bench.follow(1, [mutation(2)]);
  const { reached } = bench.stream.view(WALL);
  assert.equal(bench.stream.view(WALL, reached).lagMs, 0);
  assert.ok(bench.stream.view(WALL, reached + 1).lagMs > 0);
});

Deno.test("stream: with fail mode skip a refused mutation is left out and counted, and the next one arrives", () => {
  const bench = new Bench("skip");
  let wanted = bench.follow(1, [mutation(2), mutation(3)]);
  const refused = { kind: "failed", error: Err.INVALID_DATA, detail: "too strange" } as const;
  const sizes: number[] = [];
  for (let i = 0; i < 40; i++) {
    const ship = wanted.find((effect) => effect.kind === "ship");
    assert.ok(ship !== undefined, kinds(wanted));
    sizes.push(ship.rows.length);
    if (ship.rows.length === 0) break;
    bench.step(refused);
    bench.wait();
    wanted = bench.step({ kind: "stands", target: stands(1), committed: 5 });
    wanted = [
      ...wanted,
      ...bench.step({ kind: "mutations", mutations: [mutation(2), mutation(3)] }),
    ];
  }
  assert.equal(sizes[0], 2);
  assert.deepEqual(sizes.slice(-2), [1, 0], "one mutation at a time, and then without its rows");
  assert.ok(bench.now > 60_000);
  assert.equal(bench.stream.view(WALL).skipped, 1);
  const next = bench.step({ kind: "shipped", state: "taken", target: stands(2) });
  assert.equal(kinds(next), "read");
  const [ship] = bench.step({ kind: "mutations", mutations: [mutation(3)] })
    .filter((effect) => effect.kind === "ship");
  assert.equal(ship!.rows.length, 1);
});

Deno.test("stream: what other clusters wrote is passed over, wherever it stands", () => {
  const bench = new Bench();
  const mutations = [mutation(2), mutation(3, 2), { ...mutation(4), body: EMPTY }];
  const [ship] = bench.follow(1, mutations).filter((effect) => effect.kind === "ship");
  assert.deepEqual([ship!.rows.length, ship!.upTo.decree], [1, 4]);
  bench.step({ kind: "shipped", state: "taken", target: stands(4) });
  bench.step({ kind: "committed", decree: 5 });
  assert.equal(kinds(bench.step({ kind: "mutations", mutations: [mutation(5, 2)] })), "");
  assert.equal(bench.stream.view(WALL).reached, 5);
});

Deno.test("stream: much log that has nothing for the target is confirmed all the same, so that it can go", () => {
  const bench = new Bench();
  const large = (decree: number) => {
    const { timestampUs } = at(decree);
    const value = encodeValue(new Uint8Array(100_000), 0, timestampUs, 2);
    const body = encodeBody([], [{ key: encodeKey(utf8("h"), utf8("s")), value }]);
    return { ...mutation(decree), body };
  };
  assert.equal(kinds(bench.follow(1, [large(2), large(3)])), "");
  assert.equal(bench.stream.view(WALL).confirmed!.decree, 1);
  bench.step({ kind: "committed", decree: 4 });
  const [ship] = bench.step({ kind: "mutations", mutations: [large(4)] });
  assert.ok(ship?.kind === "ship");
  assert.deepEqual([ship.rows.length, ship.upTo.decree], [0, 4]);
  bench.step({ kind: "shipped", state: "taken", target: stands(4) });
  assert.equal(bench.stream.view(WALL).confirmed!.decree, 4);
});

Deno.test("stream: what another partition has since a split is not told from the log before it", () => {
  // That partition compares its rows: what came later from here could bring back what it has deleted.
  const index = 1 - partitionIndexOf(utf8("h"), EMPTY, 2);
  const bench = new Bench("slow", { kept: { index, count: 2, decree: 3 } });
  const mutations = [mutation(2), mutation(3), mutation(4)];
  const [ship] = bench.follow(1, mutations).filter((effect) => effect.kind === "ship");
  assert.deepEqual([ship!.after.decree, ship!.upTo.decree, ship!.rows.length], [1, 4, 1]);
});

Deno.test("stream: of several operations on one key in a mutation the last one is shipped", () => {
  const key = encodeKey(utf8("h"), utf8("s"));
  const { timestampUs } = at(2);
  const value = encodeValue(utf8("last"), 0, timestampUs, 1);
  const ops = [{ key, value: encodeTombstone(timestampUs, 1) }, { key, value }];
  const [ship] = new Bench().follow(1, [{ ...mutation(2), body: encodeBody([], ops) }])
    .filter((effect) => effect.kind === "ship");
  assert.deepEqual(ship!.rows.map((row) => row.value), [value]);
});

Deno.test("stream: after a batch that took too long to arrive the next ones are smaller", () => {
  const value = encodeValue(new Uint8Array(10_000), 0, at(2).timestampUs, 1);
  const large = Array.from({ length: 200 }, (_, i) => {
    const key = encodeKey(utf8("h"), utf8(String(i)));
    return { ...mutation(i + 2), body: encodeBody([], [{ key, value }]) };
  });
  const bench = new Bench();
  const sizeOf = (effects: readonly StreamEffect[]) =>
    effects.flatMap((effect) => effect.kind === "ship" ? [effect.rows.length] : [])[0]!;
  const first = sizeOf(bench.follow(1, large));
  assert.ok(first > 100, String(first));
  bench.step({ kind: "failed", error: Err.TIMEOUT, detail: "", ms: 10_000 });
  assert.equal(kinds(bench.wait()), "ask");
  bench.step({ kind: "stands", target: stands(1), committed: 201 });
  const next = sizeOf(bench.step({ kind: "mutations", mutations: large }));
  assert.ok(next > 0 && next <= first / 4, `${next} after ${first}`);
});

Deno.test("stream: log that is gone, or of another history, is made up for by comparing", () => {
  const bench = new Bench();
  const [read] = bench.follow(1, [mutation(2)]).filter((effect) => effect.kind === "ship");
  assert.ok(read !== undefined);
  bench.step({ kind: "shipped", state: "changed", target: stands(2) });
  const [begin] = bench.step({ kind: "newest", position: at(9) });
  assert.deepEqual(begin, { kind: "begin", at: at(9), isComparing: true, isLost: true });
  const walking = bench.step({
    kind: "stands",
    target: stands(9, { isComparing: true, walk: 1 }),
    committed: 9,
  });
  assert.equal(kinds(walking), "readRange");
  assert.equal(bench.stream.view(WALL).state, "comparing");
});

Deno.test("isAnother() takes a partition of which nothing was heard for the one that it always was", () => {
  const since = 1000;
  assert.equal(isAnother(since, undefined), false);
  assert.equal(
    isAnother(since, { timestampUs: 0, keepsUs: 0, sinceUs: 0 }),
    false,
    "its stream has just begun",
  );
  assert.equal(isAnother(since, { timestampUs: 2000, keepsUs: 0, sinceUs: 0 }), false);
  assert.equal(isAnother(since, { timestampUs: 500, keepsUs: 0, sinceUs: 0 }), true);
  assert.equal(hasLost(since, { timestampUs: 2000, keepsUs: 500, sinceUs: 0 }), true);
  // Clocks were set back: its time is an earlier one.
  const known = { timestampUs: 5000, keepsUs: 0, sinceUs: 4000 };
  assert.deepEqual([since, 4000].map((sinceUs) => isAnother(sinceUs, known)), [true, false]);
});

Deno.test("The first copy takes turns with writes that arrive during every round trip", () => {
  const bench = new Bench();
  const copying = (decree) => stands(decree, { isComparing: true, walk: 1 });
  const sent = [];
  const deliver = (event) => {
    for (const effect of bench.step(event)) {
      const { kind, after } = effect;
      if (kind === "read") deliver({ kind: "mutations", mutations: [mutation(after.decree + 1)] });
      else if (kind !== "readRange") sent.push(effect);
      else {
        const range = toRange([], {
          after,
          until: utf8(`${sent.length}`),
          nowSeconds: 0,
          seen: [],
        });
        deliver({ kind: "range", range });
      }
    }
  };
  deliver({ kind: "committed", decree: 1 });
  deliver({ kind: "stands", target: copying(1), committed: 1 });
  for (let decree = 2; decree < 7; decree++) {
    const { kind, upTo } = sent.at(-1);
    deliver({ kind: "committed", decree });
    if (kind === "ship") deliver({ kind: "shipped", state: "taken", target: copying(upTo.decree) });
    else deliver({ kind: "compared", isEqual: true, dropped: 0, target: copying(1) });
  }
  assert.equal(sent.map(({ kind }) => kind).join(), "ask,compare,ship,compare,ship,compare,ship");
});

Deno.test("stream: during a comparison the lag counts from the creation of the link, although the log is shipped", () => {
  const bench = new Bench("slow", { createdAt: WALL - 60_000 });
  bench.step({ kind: "committed", decree: 1 });
  bench.step({
    kind: "stands",
    target: { ...stands(1), isComparing: true, walk: 1 },
    committed: 1,
  });
  const { state, reached, lagMs } = bench.stream.view(WALL);
  assert.deepEqual([state, reached, lagMs], ["comparing", 1, 60_000]);
});

// The rank index of sets and hashes, and the draws that use it.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { utf8 } from "../../../../../src/base/bytes.ts";
import {
  decodeHead,
  isLeftOver,
  isRankRow,
  withoutNameIndex,
} from "../../../../../src/redis/evaluator/formats/heads.ts";
import { withMark } from "../../../../../src/redis/evaluator/formats/marks.ts";
import { ALL_FORMATS, BASIC_FORMATS } from "../../../../../src/schema/redis_formats.ts";
import { seeded } from "../../../../support/seed.ts";
import { LargeContext } from "../large_context.ts";
import { pagedResp } from "../paged_context.ts";
import {
  beginCall,
  resultCall,
} from "../../../../../src/redis/evaluator/commands/large_writes/edit_commands.ts";

const NAMES = Array.from({ length: 12_000 }, (_, i) => `${i < 10_000 ? "a" : "z"}${10_000 + i}`);
const DRAW = { set: "srandmember", hash: "hrandfield" };

function indexed(type, formats = ALL_FORMATS) {
  const context = new LargeContext(formats);
  if (type === "set") context.call("sadd", "k", NAMES);
  else context.call("hset", "k", NAMES.flatMap((name) => [name, "v"]));
  context.call(DRAW[type], "k", 50);
  context.settle();
  return context;
}

const headOf = (context) => context.key("k").head();

for (const type of ["set", "hash"]) {
  Deno.test(`The index of a ${type} stays exact under random writes`, () => {
    const [context, random] = [indexed(type), seeded(`name ranks ${type}`)];
    const { rankIndex } = headOf(context);
    assert.notEqual(rankIndex, undefined);
    const name = () =>
      random.chance(0.1) ? "" : `${random.pick([..."amz"])}${10_000 + random.below(900)}`;
    const some = () => Array.from({ length: random.pick([1, 1, 3, 300]) }, name);
    const writes = type === "set"
      ? [
        () => ["sadd", "k", ...some()],
        () => ["srem", "k", ...some()],
        () => ["spop", "k", random.below(5)],
        () => ["smove", ...random.pick([["k", "other"], ["other", "k"]]), name()],
      ]
      : [
        () => ["hset", "k", ...some().flatMap((one) => [one, "1"])],
        () => ["hdel", "k", ...some()],
        () => ["hincrby", "k", `n${name()}`, 1],
        () => ["hpexpire", "k", random.pick([0, 5, 500]), "fields", 1, name()],
        () => ["hpersist", "k", "fields", 1, name()],
      ];
    for (let i = 1; i <= 400; i++) {
      context.nowMs++;
      context.call(random.chance(0.02) ? ["pexpire", "k", 1e9] : random.pick(writes)());
      context.settle();
      assert.equal(headOf(context).rankIndex, rankIndex);
      if (i % 20 === 0) assert.equal(context.stored("k").repairableProblem, undefined);
    }
    context.call(DRAW[type], "k");
    assert.ok(context.cost.rows < 600, `${context.cost.rows} rows`);
  });

  Deno.test(`Earlier readers get the head of a ${type} without its index, which a write then orphans`, () => {
    const context = indexed(type);
    if (type === "hash") context.call("hexpire", "k", 100, "fields", 1, NAMES[0]);
    const [{ value }, ...rows] = context.rowsOf("k");
    const plain = withoutNameIndex(value);
    const { rankIndex: _, uncounted: __, ...expected } = headOf(context);
    assert.deepEqual([plain[2], decodeHead(plain, 0)], [type === "hash" ? 1 : 0, expected]);
    const mark = { id: 1n, timeMs: 2, edit: new Uint8Array() };
    assert.deepEqual(withoutNameIndex(withMark(value, mark)), withMark(plain, mark));
    assert.ok(rows.some(({ sortKey }) => isRankRow(sortKey)));
    for (const { sortKey } of rows) {
      assert.deepEqual([value, plain].map((head) => isLeftOver(sortKey, head)), [
        false,
        isRankRow(sortKey),
      ]);
    }
    assert.equal(headOf(indexed(type, BASIC_FORMATS)).rankIndex, undefined);
  });
}

Deno.test("Draws from an indexed hash skip its expired fields", () => {
  for (const live of [6000, 3]) {
    const context = indexed("hash");
    const expired = NAMES.slice(0, -live);
    context.call("hpexpire", "k", 5, "fields", expired.length, expired);
    context.nowMs += 5;
    for (const count of [1, 100, -100]) {
      const drawn = context.call("hrandfield", "k", count);
      assert.equal(drawn.length, count < 0 ? -count : Math.min(count, live));
      assert.ok(drawn.every((name) => name > expired.at(-1)));
    }
  }
});

Deno.test("A very large set is indexed before its first draw, so a follower cluster need not count it", () => {
  const context = new LargeContext();
  for (let at = 0; at < 260_000; at += 10_000) {
    assert.equal(context.requests.length, 0);
    context.call("sadd", "k", Array.from({ length: 10_000 }, (_, i) => 1e6 + at + i));
  }
  context.settle();
  assert.ok(context.call("srandmember", "k") >= 1e6);
  assert.ok(context.cost.rows < 600, `${context.cost.rows} rows`);
});

Deno.test("A paged draw of few members follows the index", () => {
  const context = indexed("hash");
  context.cost.rows = 0;
  const call = { name: "hrandfield", args: ["k", "10", "withvalues"].map(utf8) };
  const resp = Buffer.from(pagedResp(context, call, { pageRows: 500, loadRows: 500 })).toString();
  assert.equal(new Set(resp.match(/[az]\d{5}\r\n\$1\r\nv/g)).size, 10);
  assert.ok(context.cost.rows < 2000, `${context.cost.rows} rows`);
});

Deno.test("Draws from more members than one command may count are uniform", () => {
  const context = new LargeContext();
  const nameOf = (rank) => `${rank < 90_000 ? "a" : "z"}${1e6 + rank}`;
  for (let at = 0; at < 110_000; at += 10_000) {
    context.call("sadd", "k", Array.from({ length: 10_000 }, (_, i) => nameOf(at + i)));
  }
  context.call("srandmember", "k");
  context.settle();
  const assertUniform = (drawn, length) => {
    assert.equal(drawn.length, length);
    const counts = Array(10).fill(0);
    for (const name of drawn) counts[Math.floor((name.slice(1) - 1e6) / 11_000)]++;
    const chiSquared = counts.reduce((sum, n) => sum + (n - length / 10) ** 2 / (length / 10), 0);
    assert.ok(chiSquared < 45, String(counts));
  };
  assertUniform(Array.from({ length: 300 }, () => context.call("spop", "k")), 300);
  assertUniform(context.call("srandmember", "k", 256), 256);
  // The members of one large draw depend on each other, so each draw contributes one.
  const large = Array.from({ length: 100 }, () => context.call("srandmember", "k", 300));
  assert.ok(large.every((drawn) => new Set(drawn).size === 300));
  assertUniform(large.map(([first]) => first), 100);

  // An edit takes the first number of members by their ranks, and the second in one pass.
  for (const count of [300, 2000]) {
    const [key, id] = [utf8("k"), BigInt(count)];
    context.run(beginCall({ name: "spop", args: [key, utf8(String(count))] }, id));
    let rows = 0;
    while (context.call("edit step", "k", 1000) !== null) rows += context.cost.rows;
    assert.equal(rows > 100_000, count === 2000);
    const [, pages] = context.run(resultCall(key, id, 0)).items;
    const popped = Array.from(
      { length: pages.value },
      (_, i) => context.run(resultCall(key, id, i + 1)).items,
    );
    assertUniform(popped.flat().map(({ value }) => Buffer.from(value).toString()), count);
  }
  assert.equal(context.call("scard", "k"), 110_000 - 2600);
  assert.equal(context.stored("k").repairableProblem, undefined);
});

Deno.test("Without an index, a draw from a very large set does not depend on the names", () => {
  const context = new LargeContext(BASIC_FORMATS);
  const nameOf = (rank) => `${rank < 109_000 ? "a" : "z"}${1e6 + rank}`;
  for (let at = 0; at < 110_000; at += 10_000) {
    context.call("sadd", "k", Array.from({ length: 10_000 }, (_, i) => nameOf(at + i)));
  }
  const drawn = Array.from({ length: 12 }, () => context.call("spop", "k"));
  assert.ok(drawn.filter((name) => name.startsWith("z")).length < 4, String(drawn));
});

Deno.test("SPOP of a batch draws independently, and favors no member", () => {
  const context = indexed("set");
  const ranks = new Map(NAMES.toSorted().map((name, rank) => [name, rank]));
  let neighbors = 0;
  const counts = new Map(NAMES.map((name) => [name, 0]));
  const firsts = Array(10).fill(0);
  for (let i = 0; i < 200; i++) {
    const popped = context.call("spop", "k", 250);
    const drawn = new Set(popped.map((name) => ranks.get(name)));
    neighbors += [...drawn].filter((rank) => drawn.has(rank + 1)).length;
    assert.equal(context.call("sadd", "k", popped), 250);
    for (const name of popped) counts.set(name, counts.get(name) + 1);
    firsts[Math.floor(10 * NAMES.indexOf(popped[0]) / NAMES.length)]++;
  }
  const expected = 200 * 250 * 249 / NAMES.length;
  assert.ok(Math.abs(neighbors / expected - 1) < 0.2, `${neighbors} pairs of neighbors`);
  const chiSquared = (all, mean) => all.reduce((sum, n) => sum + (n - mean) ** 2 / mean, 0);
  assert.ok(chiSquared(firsts, 20) < 45, String(firsts));
  assert.ok(chiSquared([...counts.values()], 200 * 250 / NAMES.length) < 1.15 * NAMES.length);
});

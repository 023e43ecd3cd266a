// Chunked strings against a buffer, their costs, and their conversions.

import assert from "node:assert/strict";
import { isLeftOver, isPlainString } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { repairSteps } from "../../../../../src/redis/evaluator/key_rows/repair.ts";
import { KeyRewriter } from "../../../../../src/redis/evaluator/key_rows/rewrite.ts";
import { countOnes } from "../../../../../src/redis/evaluator/formats/chunks.ts";
import {
  ALL_FORMATS,
  BASIC_FORMATS,
  MULTI_MASTER_FORMATS,
} from "../../../../../src/schema/redis_formats.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import { redisLayoutOf } from "../../../../../src/schema/redis_layout.ts";
import { RedisCheck } from "../../../../../roles/replica/services/bulk_load/redis_check.ts";
import { StringModel } from "../../../../support/redis_large_keys.ts";
import { seeded } from "../../../../support/seed.ts";
import { rounds } from "../../../../support/soak.ts";
import { LargeContext } from "../large_context.ts";

const LAST_BIT = 2 ** 32 - 1;
const isPlain = (context, name = "s") => isPlainString(context.key(name).head());

Deno.test("countOnes() counts the bits of any part of a buffer", () => {
  const random = seeded("bits");
  const bytes = Uint8Array.from({ length: 40 }, (_, i) => i < 12 ? 0xff : random.below(256));
  for (let from = 0; from < 5; from++) {
    for (let to = from; to <= bytes.length; to++) {
      const part = bytes.subarray(from, to);
      const digits = Array.from(part, (byte) => byte.toString(2)).join("");
      assert.equal(countOnes(part), digits.replaceAll("0", "").length);
    }
  }
});

Deno.test("A string equals a buffer through every change of its encoding", () => {
  const random = seeded("string model");
  const context = new LargeContext();
  for (let round = 0; round < rounds(2); round++) {
    for (const { words, reply } of new StringModel("s", random).steps(100)) {
      context.use(
        random.chance(0.8) ? ALL_FORMATS : random.pick([BASIC_FORMATS, MULTI_MASTER_FORMATS]),
      );
      assert.deepEqual(context.call(words), reply, words.join(" ").slice(0, 80));
      if (random.chance(0.3)) context.settle();
      if (words[0] === "get") assert.equal(context.stored("s").problem, undefined);
    }
  }
});

Deno.test("Commands on whole strings give the same replies in both encodings", () => {
  const contexts = [new LargeContext(), new LargeContext(BASIC_FORMATS)];
  const both = (...words) =>
    assert.deepEqual(
      ...contexts.map((context) => context.call(...words)),
      String(words).slice(0, 80),
    );
  const random = seeded("whole strings");
  for (const name of ["a", "b"]) {
    const model = new StringModel(name, random);
    both(model.set(20_000).words);
    for (let i = 0; i < 12; i++) both(model.write().words);
    both("append", name, "!");
  }
  const value = contexts[1].call("get", "a");
  both("rpush", "list", "s");
  for (
    const line of [
      "bitop and s s b",
      "bitop or s s b none",
      "bitop xor s s b a",
      "bitop and s s none",
      "bitop not s s",
      "getset s 1",
      "getdel s",
      "getex s px 5000",
      "set s 1 get keepttl",
      "mget s b",
      "incr s",
      "incrbyfloat s 1",
      "pfadd s 1",
      "pfcount s",
      "dump s",
      "type s",
      "cas s $ 1",
      "cad s $",
      "lcs s none",
      "sort list by nosort get *",
      "rename s t",
      "bitpos s 0",
      "bitpos s 1 -9",
      "hget s f",
    ]
  ) {
    both("copy", "a", "s", "replace");
    assert.deepEqual(contexts.map((context) => isPlain(context)), [false, true]);
    both(line.split(" ").map((word) => word === "$" ? value : word));
    for (const name of ["get", "bitcount", "pttl"]) both(name, "s");
  }
});

Deno.test("After any partial access to a value of SET, partial commands touch only their chunks", () => {
  const lines = [
    "getbit s 4000000",
    "setbit s 4000000 1",
    "append s x",
    "getrange s 9000 9100",
    "setrange s 9000 abc",
    "strlen s",
    "bitfield s incrby u8 80000 1",
    "bitcount s 9000 9100",
    "bitcount s",
    "bitpos s 1 500000",
    "expire s 100",
  ].map((line) => line.split(" "));
  for (const words of lines) {
    const context = new LargeContext();
    context.call("set", "s", "a".repeat(600_000));
    context.call("get", "s");
    context.settle();
    assert.ok(isPlain(context));
    context.call(words);
    context.settle();
    context.call(words);
    assert.ok(context.cost.bytes < 25_000, `${words}: ${context.cost.bytes} bytes`);
  }
});

Deno.test("A sparse bitmap reaches the highest offset, and costs only its stored chunks", () => {
  const context = new LargeContext();
  for (
    const [reply, ...words] of [
      [0, "setbit", "s", LAST_BIT, 1],
      [0, "setbit", "s", 1e9, 1],
      [0, "setbit", "t", 1e9, 1],
      [2 ** 29, "strlen", "s"],
      [2, "bitcount", "s", 1, -1],
      [1e9, "bitpos", "s", 1],
      [-1, "bitpos", "s", 0, -1, -1, "bit"],
      [2 ** 29, "bitop", "xor", "u", "s", "t"],
      ["OK", "rename", "u", "v"],
      [LAST_BIT, "bitpos", "v", 1],
      ["\0\x01", "getrange", "v", -2, -1],
      [1, "setbit", "t", 1e9, 0],
    ]
  ) {
    assert.equal(context.call(words), reply, String(words));
    assert.ok(context.cost.bytes < 200 && context.cost.rows < 40, String(words));
  }
  assert.equal(context.rowsOf("t").length, 1);
  assert.match(context.call("append", "s", "x"), /maximum allowed size \(536870912 bytes\)$/);
  assert.match(context.call("getdel", "s"), /use GETRANGE/);
  assert.match(context.call("bitop", "not", "t", "s"), /would read more than/);
});

Deno.test("Strings stay plain in a table without compact encodings, and become so with several masters", () => {
  const context = new LargeContext({ ...ALL_FORMATS, mayReencode: false });
  context.call("setrange", "s", 300_000, "x");
  context.call("getbit", "s", 1);
  context.settle();
  assert.equal(context.rowsOf("s")[0].value.length, 300_001);
  assert.match(context.call("setbit", "s", 1e9, 1), /needs redis.encodings=compact/);
  context.use(ALL_FORMATS);
  context.call("append", "s", "y");
  context.call("setbit", "long", 1e9, 1);
  const orphans = (name) =>
    context.rowsOf(name).filter(({ sortKey }, _, [head]) => isLeftOver(sortKey, head.value)).length;
  assert.deepEqual([orphans("s"), orphans("long")], [0, 0]);
  context.use(MULTI_MASTER_FORMATS);
  context.call("append", "s", "z");
  context.call("setbit", "long", 7, 1);
  assert.deepEqual([isPlain(context), orphans("s"), orphans("long")], [true, 1, 1]);
  assert.deepEqual(
    [context.call("getrange", "s", -3, -1), context.call("bitcount", "long", 0, -1)],
    [
      "xyz",
      2,
    ],
  );
});

Deno.test("A TTL change that wins over another master's write does not depend on swept chunks", () => {
  const [west, east] = [new LargeContext(), new LargeContext()];
  for (const context of [west, east]) {
    context.call("setrange", "s", 20_000, "x");
    context.use(MULTI_MASTER_FORMATS);
  }
  east.call("append", "s", "y");
  west.call("expire", "s", 100);
  const [head, ...chunks] = east.rowsOf("s");
  const swept = chunks.filter(({ sortKey }) => isLeftOver(sortKey, head.value));
  west.apply("s", swept.map(({ sortKey }) => ({ sortKey })));
  assert.deepEqual([swept.length, west.call("getrange", "s", -1, -1), west.call("ttl", "s")], [
    1,
    "x",
    100,
  ]);
});

Deno.test("The row tools rewrite a chunked string, and find and repair a lost chunk", () => {
  const context = new LargeContext();
  for (const offset of [5, 1e6]) context.call("setbit", "s", offset, 1);
  context.call("pexpire", "s", 1000);
  const key = context.stored("s");
  assert.deepEqual([key.type, key.size, key.isSingleRow, key.stringValue[0]], [
    "string",
    125_001,
    false,
    4,
  ]);
  const rewriter = new KeyRewriter(key, {
    salt: 9n << 32n,
    ttl: { asOfMs: context.nowMs, shiftMs: 500 },
  });
  context.apply("t", [...Array.from(key.members, (row) => rewriter.member(row)), rewriter.head()]);
  assert.deepEqual([context.call("get", "t"), context.call("pttl", "t")], [
    context.call("get", "s"),
    1500,
  ]);
  context.rowsOf("s").pop();
  assert.match(context.stored("s").problem, /recorded as 2, but its chunks have 1/);
  context.apply("s", repairSteps(context.stored("s"), context.nowMs).flat());
  assert.deepEqual([context.call("bitcount", "s"), context.call("strlen", "s")], [1, 125_001]);
});

Deno.test("A bulk load accepts a chunked string only for a table with compact encodings", () => {
  const context = new LargeContext();
  context.call("setbit", "s", 1e6, 1);
  const load = (encodings) => {
    const layout = redisLayoutOf([["redis.types", "all"], ["redis.encodings", encodings]]);
    const check = new RedisCheck({ layout, isMerged: false, nowMs: context.nowMs });
    for (const { hashKey, sortKey, value } of context.rowsOf("s")) {
      check.add(encodeKey(hashKey, sortKey), encodeValue(value, 0, 1));
    }
    check.end();
  };
  load("compact");
  assert.throws(() => load("rows"), /redis.encodings=compact/);
});

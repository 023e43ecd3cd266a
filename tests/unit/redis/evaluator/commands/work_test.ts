// What commands on many keys cost: a key may be named any number of times, and its members are read each time.

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import type { CollectionHead } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { StructureKey } from "../../../../../src/redis/evaluator/types/structure_key.ts";
import { BASIC_FORMATS, MULTI_MASTER_FORMATS } from "../../../../../src/schema/redis_formats.ts";
import { MapContext } from "../map_context.ts";
import { respOf } from "../resp.ts";

const HINTS = [
  [MULTI_MASTER_FORMATS, /several clusters .* one master/],
  [BASIC_FORMATS, /upgrade .* redis.encodings=basic/],
];
const MEMBERS = Array.from({ length: 100 }, (_, i) => `m${i}`).join(" ");

for (
  const [make, command] of [
    [`sadd k ${MEMBERS}`, "sunion"],
    [`sadd k ${MEMBERS}`, "sinter"],
    [`setrange k 100000 x`, "bitop or to"],
    [`pfadd k ${MEMBERS}`, "pfcount"],
    ["xadd k 1-1 f v", "xread streams"],
  ] as const
) {
  Deno.test(`work: ${command} pays for every key that it is given`, () => {
    const context = new MapContext();
    let steps = 0;
    context.pay = (some: number) => void (steps += some);
    const run = (line: string) => {
      const [name, ...args] = line.split(" ");
      const reply = context.run({ name: name!, args: args.map(utf8) });
      assert.notEqual(reply.kind, "error", line);
    };
    run(make);
    const places = command === "xread streams" ? " 0".repeat(40) : "";
    const costOf = (keys: number) => {
      steps = 0;
      run(`${command}${" k".repeat(keys)}${places.slice(0, 2 * keys)}`);
      return steps;
    };
    const four = costOf(4);
    assert.ok(four > 0);
    assert.ok(costOf(40) > 8 * four);
  });
}

Deno.test("work: bitop takes as many keys as a request can name", () => {
  const context = new MapContext();
  const args = ["or", "to", ...Array.from({ length: 200_000 }, () => "k")].map(utf8);
  assert.equal(context.run({ name: "bitop", args }).kind, "integer");
});

Deno.test("work: what is more than a command goes over is refused before it is read", () => {
  const context = new MapContext();
  const run = (name: string, ...args: string[]) =>
    respOf(context.run({ name, args: args.map(utf8) }), 2).trim();
  const view = context.view.bind(context);
  let ranges = 0;
  context.view = (hashKey) => {
    const rows = view(hashKey);
    return { ...rows, range: (...args) => (ranges++, rows.range(...args)) };
  };
  // What the heads say is enough.
  const heads = new Map<string, CollectionHead["type"]>([["h", "hash"], ["s", "set"], [
    "z",
    "zset",
  ]]);
  for (const [name, type] of heads) {
    new StructureKey(context, utf8(name)).put({
      type,
      expireMs: 0,
      generation: 1n,
      members: 200_000,
    });
  }
  new StructureKey(context, utf8("l")).put({
    type: "list",
    expireMs: 0,
    generation: 1n,
    first: 1n,
    next: 200_001n,
  });
  for (
    const line of [
      "hgetall h",
      "hkeys h",
      "hvals h",
      "smembers s",
      "sunion s",
      "sinterstore t s",
      "sort s",
      "dump s",
      "rename s t",
      "zrange z 0 -1",
      "zrevrange z 0 -1",
      "zremrangebyrank z 0 110000",
      "lrange l 0 -1",
      "sort l",
      "rename l t",
    ]
  ) {
    const [name, ...args] = line.split(" ");
    assert.match(run(name!, ...args), /^-ERR the command would examine more than 100000/, line);
  }
  for (const [formats, hint] of HINTS) {
    context.rules = { ...context.rules, formats };
    assert.match(run("rename", "s", "t"), hint);
    assert.doesNotMatch(run("smembers", "s"), hint);
  }
  for (
    const line of ["zcount z -inf +inf", "zlexcount z - +", "zremrangebyrank z 0 -1"]
  ) {
    const [name, ...args] = line.split(" ");
    assert.equal(run(name!, ...args), ":200000", line);
  }
  assert.equal(run("exists", "z"), ":0");
  assert.equal(ranges, 0);
});

Deno.test("work: a page of a scan has as many members as were asked for, or fewer large ones", () => {
  const context = new MapContext();
  const run = (name: string, ...args: string[]) => {
    const reply = context.run({ name, args: args.map(utf8) });
    assert.ok(reply.kind === "array", name);
    const [cursor, items] = reply.items;
    assert.ok(cursor?.kind === "bytes" && items?.kind === "array");
    const parts = name === "sscan" ? 1 : 2;
    return { next: fromUtf8(cursor.value), count: items.items.length / parts };
  };
  const set = (key: string, count: number, bytes: number) => {
    for (let i = 0; i < count; i++) {
      context.run({ name: "hset", args: [utf8(key), utf8(`f${i + 100}`), new Uint8Array(bytes)] });
    }
  };
  set("small", 128, 64);
  assert.deepEqual(run("hscan", "small", "0", "count", "10"), { next: "0", count: 128 });
  set("many", 129, 1);
  assert.deepEqual(run("hscan", "many", "0", "count", "50"), { next: ">f149", count: 50 });
  set("long", 72, 65);
  assert.deepEqual(run("hscan", "long", "0", "count", "50"), { next: ">f149", count: 50 });
  assert.deepEqual(run("hscan", "long", ">f149", "count", "50"), { next: "0", count: 22 });
  const numbers = Array.from({ length: 512 }, (_, i) => utf8(`${i + 100}`));
  context.run({ name: "sadd", args: [utf8("numbers"), ...numbers] });
  assert.deepEqual(run("sscan", "numbers", "0", "count", "50"), { next: "0", count: 512 });
  context.run({ name: "sadd", args: [utf8("few"), ...numbers.slice(0, 127), utf8("a")] });
  assert.deepEqual(run("sscan", "few", "0", "count", "50"), { next: "0", count: 128 });
  context.run({ name: "sadd", args: [utf8("names"), ...numbers.slice(0, 128), utf8("a")] });
  assert.deepEqual(run("sscan", "names", "0", "count", "50"), { next: ">149", count: 50 });
  set("large", 300, 50_000);
  assert.deepEqual(run("hscan", "large", "0", "count", "10"), { next: ">f109", count: 10 });
  assert.deepEqual(run("hscan", "large", ">f109", "count", "10"), { next: ">f119", count: 10 });
  const { next, count } = run("hscan", "large", "0", "count", "1000");
  assert.ok(count > 10 && count < 300);
  assert.equal(next, `>f${99 + count}`);
  set("huge", 9, 1_000_000);
  assert.deepEqual(run("hscan", "huge", "0"), { next: ">f103", count: 4 });
  assert.deepEqual(run("hscan", "huge", ">f107"), { next: "0", count: 1 });
});

Deno.test("work: removing most ranks of a large sorted set writes and reads only what stays", () => {
  const context = new MapContext();
  const run = (name: string, ...args: string[]) =>
    respOf(context.run({ name, args: args.map(utf8) }), 2).trim().replaceAll("\r\n", " ");
  const members = Array.from({ length: 1500 }, (_, i) => [`${i}`, `m${i}`]);
  run("zadd", "z", ...members.flat());
  run("pexpireat", "z", "1900000000000");
  let [read, changed] = [0, 0];
  const view = context.view.bind(context);
  context.view = (hashKey) => {
    const rows = view(hashKey);
    return {
      ...rows,
      range: (...args) => {
        const found = rows.range(...args);
        read += found.length;
        return found;
      },
      put: (...args) => (changed++, rows.put(...args)),
      remove: (...args) => (changed++, rows.remove(...args)),
    };
  };
  assert.equal(run("zremrangebyrank", "z", "1", "-3"), ":1497");
  assert.deepEqual([read, changed], [3, 7]);
  assert.equal(run("zrange", "z", "0", "-1"), "*3 $2 m0 $5 m1498 $5 m1499");
  assert.equal(run("zscore", "z", "m1499"), "$4 1499");
  assert.equal(run("zscore", "z", "m7"), "$-1");
  assert.equal(run("zcard", "z"), ":3");
  assert.equal(run("pexpiretime", "z"), ":1900000000000");
  assert.equal(run("zremrangebyrank", "z", "5", "9"), ":0");
});

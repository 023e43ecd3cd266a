// Small hashes in their head row: the format, the conversions, and equivalence with a row per field.

import assert from "node:assert/strict";
import { EMPTY, toHex, utf8 } from "../../../../../src/base/bytes.ts";
import { Prng } from "../../../../../src/base/prng.ts";
import { decodeHead } from "../../../../../src/redis/evaluator/formats/heads.ts";
import {
  INLINE_BYTES_MAX,
  INLINE_FIELDS_MAX,
} from "../../../../../src/redis/evaluator/formats/inline_fields.ts";
import {
  ALL_FORMATS,
  BASIC_FORMATS,
  MULTI_MASTER_FORMATS,
} from "../../../../../src/schema/redis_formats.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../../src/schema/write_batch.ts";
import { withinReserve } from "../../../../../storage/rows/redis/full_disk.ts";
import { seeded } from "../../../../support/seed.ts";
import { MapContext } from "../map_context.ts";
import { spaceCostOf } from "../../../../../src/redis/evaluator/commands/command_table.ts";

const run = (context, name, ...args) =>
  context.run({ name, args: args.map((arg) => utf8(`${arg}`)) });
const rowsOf = (context) => context.rows.get(toHex(utf8("h")));
const pairs = (count) => Array.from({ length: count }, (_, i) => [`f${i}`, i]).flat();

function withFormats(formats, context = new MapContext()) {
  context.rules = { ...context.rules, formats };
  return context;
}

Deno.test("inline hashes: the head holds the fields in name order, and a truncated one is refused", () => {
  const context = withFormats(ALL_FORMATS);
  run(context, "hset", "h", "b", "", "a", "12");
  const { value } = rowsOf(context).get("");
  assert.equal(toHex(value), "ff6802" + "0".repeat(31) + "1" + "00010002613132" + "0001000062");
  for (const length of [3, 19, 21, value.length - 1]) {
    assert.match(decodeHead(value.subarray(0, length), 0), /wrong length/);
  }
});

Deno.test("inline hashes: growth, a field TTL and a closed gate convert to rows", () => {
  const cases = [
    [pairs(INLINE_FIELDS_MAX), ALL_FORMATS, ["hset", "h", "more", 1], INLINE_FIELDS_MAX + 2],
    [["f", "x".repeat(INLINE_BYTES_MAX - 5)], ALL_FORMATS, [
      "hset",
      "h",
      "f",
      "x".repeat(INLINE_BYTES_MAX - 4),
    ], 2],
    [pairs(2), ALL_FORMATS, ["hexpire", "h", 9, "fields", 1, "f0"], 5],
    [pairs(2), BASIC_FORMATS, ["hdel", "h", "f0"], 2],
    [pairs(2), MULTI_MASTER_FORMATS, ["expire", "h", 9], 3],
  ];
  for (const [fields, formats, words, rows] of cases) {
    const context = withFormats(ALL_FORMATS);
    run(context, "hset", "h", ...fields);
    assert.equal(rowsOf(context).size, 1);
    run(withFormats(formats, context), ...words);
    assert.equal(rowsOf(context).size, rows, words[0]);
  }
});

Deno.test("inline hashes: random commands get the same replies as with rows", () => {
  const random = seeded("inline hashes");
  const key = () => random.pick(["h", "other"]);
  const field = () => random.pick(["", "f", "f0", "f1", "f10", "\xff"]);
  const value = () => random.pick(["", "1", "7", "x".repeat(700)]);
  for (let round = 0; round < 50; round++) {
    const [plain, compact] = [new MapContext(), new MapContext()];
    for (let step = 0; step < 30; step++) {
      withFormats(random.chance(0.95) ? ALL_FORMATS : BASIC_FORMATS, compact);
      plain.nowMs = compact.nowMs += 100;
      const words = random.pick([
        ["hset", key(), field(), value(), field(), value(), field(), value()],
        ["hset", key(), ...pairs(random.pick([2, 3, INLINE_FIELDS_MAX - 1]))],
        ["hincrby", key(), field(), 1],
        ["hdel", key(), field(), field()],
        ["hpexpire", key(), random.pick([0, 250]), "fields", 2, field(), field()],
        [
          "hsetex",
          key(),
          ...random.pick([["keepttl"], ["px", 250]]),
          "fields",
          1,
          field(),
          value(),
        ],
        ["hmget", key(), field(), field()],
        ["hscan", key(), random.pick(["0", ">f0"]), "count", 2],
        ["hrandfield", key(), -3, "withvalues"],
        ["pexpire", key(), 450],
        ["rename", key(), key()],
        ["copy", key(), key(), "replace"],
        ["dump", key()],
      ]);
      for (const call of [words, ...["hgetall", "hlen", "pttl"].map((name) => [name, words[1]])]) {
        assert.deepEqual(run(compact, ...call), run(plain, ...call), call.join(" "));
      }
    }
  }
});

Deno.test("inline hashes: a full disk accepts EXPIRE and HDEL at any size, as it does with rows", () => {
  const context = withFormats(ALL_FORMATS);
  const onFullDisk = (name, ...args) => {
    const batch = new WriteBatch();
    return withinReserve({
      spaceCostOf,
      evaluate() {
        const reply = run(context, name, "h", ...args);
        batch.put(encodeKey(utf8("h"), EMPTY), encodeValue(rowsOf(context).get("").value, 0, 1));
        return reply;
      },
    }, batch)(context, { name, args: [] }).kind;
  };
  const long = "x".repeat(INLINE_BYTES_MAX - 10);
  run(context, "hset", "h", "a", "", "b", long);
  assert.equal(rowsOf(context).size, 1);
  assert.deepEqual([onFullDisk("expire", 9), onFullDisk("hdel", "a")], ["integer", "integer"]);
  run(context, "set", "h", long);
  assert.equal(onFullDisk("expire", 9), "error");
});

Deno.test("inline hashes: HSET of several fields stores the same rows as one HSET for each", () => {
  const random = new Prng("several fields");
  const draw = (below) => Math.floor(random.float() * below);
  for (let round = 0; round < 200; round++) {
    const [together, apart] = [withFormats(ALL_FORMATS), withFormats(ALL_FORMATS)];
    const [names, bytes] = [1 + draw(200), 1 + draw(150)];
    for (let step = 0; step < 6; step++) {
      const fields = Array.from(
        { length: 1 + draw(20) },
        () => [draw(names), "v".repeat(draw(bytes))],
      );
      const added = fields.filter((field) => Number(run(apart, "hset", "h", ...field).value) === 1);
      assert.equal(Number(run(together, "hset", "h", ...fields.flat()).value), added.length);
      assert.deepEqual(rowsOf(together), rowsOf(apart));
    }
  }
});

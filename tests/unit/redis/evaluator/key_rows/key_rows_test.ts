// Whole keys from the rows that the evaluator writes: names, grouping, auditing, rewriting and repair.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import fc from "fast-check";
import { EMPTY, fromHex, toHex } from "../../../../../src/base/bytes.ts";
import {
  SortedGrouper,
  UnsortedGrouper,
} from "../../../../../src/redis/evaluator/key_rows/grouping.ts";
import {
  hasMemberRows,
  headFromFile,
  isStaging,
  keyExpireTs,
  rowExpiryMs,
  stringRow,
  withExpiry,
} from "../../../../../src/redis/evaluator/formats/head_row.ts";
import {
  hashKeyIn,
  hashKeysNamed,
  isInternal,
  nameOf,
} from "../../../../../src/redis/evaluator/key_rows/names.ts";
import {
  isGuardRow,
  repaired,
  repairSteps,
} from "../../../../../src/redis/evaluator/key_rows/repair.ts";
import { KeyRewriter } from "../../../../../src/redis/evaluator/key_rows/rewrite.ts";
import * as hidden from "../../../../../src/redis/gateway/kept/hidden_keys.ts";
import { DEFAULT_LAYOUT, redisLayoutOf } from "../../../../../src/schema/redis_layout.ts";
import { randomWrites, REDIS_TYPES } from "../../../../support/redis_writes.ts";
import { seeded } from "../../../../support/seed.ts";
import { MapContext } from "../map_context.ts";
import { randomCommand } from "../random_commands.ts";
import {
  encodingProblem,
  toBasicEncoding,
} from "../../../../../src/redis/evaluator/key_rows/encodings.ts";
import { ALL_FORMATS } from "../../../../../src/schema/redis_formats.ts";
import { withMark } from "../../../../../src/redis/evaluator/formats/marks.ts";

const LAYOUT = redisLayoutOf([["redis.types", "all"]]);
const bytes = (text) => new Uint8Array(Buffer.from(String(text), "latin1"));
const KEY = bytes("$");
const run = (context, name, ...args) => context.run({ name, args: args.map(bytes) });
const dump = (context) => [run(context, "dump", "$"), run(context, "pexpiretime", "$")];
const numbers = (reply) => reply.items?.map(numbers) ?? Number(reply.value);

function rowsOf(context) {
  return [...context.rows].flatMap(([hashKey, rows]) =>
    [...rows.keys()].sort().map((sortKey) => {
      return { hashKey: fromHex(hashKey), sortKey: fromHex(sortKey), ...rows.get(sortKey) };
    })
  );
}

function keysOf(context) {
  const keys = [];
  const grouper = new SortedGrouper(LAYOUT, true, (key) => keys.push(key));
  for (const row of rowsOf(context)) grouper.add(row);
  grouper.end();
  return keys;
}

function apply(context, changes) {
  for (const { sortKey, value, expireTs } of changes) {
    if (value === undefined) context.view(KEY).remove(sortKey);
    else context.view(KEY).put(sortKey, value, expireTs);
  }
  return context;
}

function rewritten(key, options) {
  const rewriter = new KeyRewriter(key, options);
  return [...[...key.members].flatMap((row) => rewriter.member(row) ?? []), rewriter.head()];
}

/** Calls `check` with random keys of every type, and a function that changes the key further. */
function forKeys(name, check) {
  const random = seeded(name);
  for (let i = 0; i < 180; i++) {
    const context = new MapContext();
    if (i % 12 >= 6) context.rules = { ...context.rules, formats: ALL_FORMATS };
    const change = () => {
      for (const words of randomWrites(random, REDIS_TYPES[i % 6], context.nowMs)) {
        run(context, ...words);
      }
    };
    change();
    change();
    const [key] = keysOf(context);
    if (key !== undefined) check({ context, key, change, random });
  }
}

Deno.test("A name is found again from its hash key in every layout and database", () => {
  for (const key of ["", "a", "{t}a", "a}", "{}", "\xff", "\xff{\0\0"].map(bytes)) {
    for (const layout of [DEFAULT_LAYOUT, { isSlotted: true }]) {
      for (const database of [0, 1, 15]) {
        const hashKey = hashKeyIn(layout, { database, key });
        assert.deepEqual(nameOf(hashKey), { database, key });
        assert.ok(hashKeysNamed(layout, [key]).map(toHex).includes(toHex(hashKey)));
        assert.ok(!isInternal(nameOf(hashKey)));
      }
    }
  }
  for (const native of ["", "a{b}", "\xffa"]) assert.equal(nameOf(bytes(native)), undefined);
  for (const key of Object.values(hidden).filter((one) => one instanceof Uint8Array)) {
    assert.ok(isInternal(nameOf(key)));
  }
});

Deno.test("Commands never leave a key that the audit reports", () => {
  fc.assert(
    fc.property(fc.array(randomCommand, { minLength: 40, maxLength: 60 }), (lines) => {
      const context = new MapContext();
      for (const words of lines) run(context, ...words);
      for (const key of keysOf(context)) assert.equal(key.problem ?? key.expiryProblem, undefined);
    }),
    { numRuns: 40 },
  );
  forKeys("audit", ({ context, change }) => {
    context.nowMs += 5_000_000;
    change();
    for (const key of keysOf(context)) {
      assert.equal(key.problem ?? key.expiryProblem, undefined);
      assert.deepEqual(repairSteps(key, context.nowMs).flat().map(({ sortKey }) => sortKey), [
        EMPTY,
      ]);
    }
  });
});

Deno.test("A key that is rewritten over a later state of itself replaces that state", () => {
  forKeys("replace", ({ context, key, change }) => {
    const before = dump(context);
    change();
    assert.deepEqual(dump(apply(context, rewritten(key, { salt: 77n }))), before);
    assert.equal(keysOf(context)[0].problem, undefined);
  });
});

Deno.test("The rows of a key are grouped in any order, between those of other keys", () => {
  forKeys("order", ({ context, random }) => {
    const rows = rowsOf(context);
    const keys = [];
    const grouper = new UnsortedGrouper(LAYOUT, (unit) => unit.name && keys.push(unit));
    while (rows.length > 0) {
      grouper.add(rows.splice(random.below(rows.length), 1)[0]);
      grouper.add({ hashKey: bytes("native"), sortKey: KEY, value: KEY, expireTs: 0 });
    }
    assert.equal(keys.length, 1);
    assert.deepEqual(dump(apply(new MapContext(), rewritten(keys[0], {}))), dump(context));
  });
});

Deno.test("Any missing row is reported, and an interrupted repair ends like an uninterrupted one", () => {
  forKeys("missing", ({ context, key, random }) => {
    if (key.rows === 1) return;
    apply(context, [{ sortKey: random.pick([...key.members]).sortKey }]);
    const [broken] = keysOf(context);
    assert.notEqual(broken.problem, undefined);
    const whole = repaired(broken);
    assert.ok((whole?.size ?? 0) >= key.size - 1);
    const steps = repairSteps(broken, context.nowMs);
    assert.ok(!steps.slice(0, -1).flat().some(({ sortKey }) => isGuardRow(sortKey)));
    apply(context, steps.slice(0, random.below(steps.length)).flat());
    apply(context, repairSteps(keysOf(context)[0], context.nowMs).flat());
    assert.equal(keysOf(context)[0]?.problem, undefined);
    assert.deepEqual(
      dump(context),
      dump(apply(new MapContext(), whole ? rewritten(whole, {}) : [])),
    );
  });
});

Deno.test("After old rows were written over a key, a repair makes its size agree with its elements", () => {
  const reads = {
    hash: ["hlen", "hkeys"],
    set: ["scard", "smembers"],
    zset: ["zcard", "zrangebyscore", "-inf", "+inf"],
    stream: ["xlen", "xrange", "-", "+"],
  };
  const corrupted = new Set();
  forKeys("overlay", ({ context, key, change }) => {
    const old = rowsOf(context);
    change();
    const [mixed] = keysOf(apply(context, old));
    if (mixed.problem !== undefined) {
      corrupted.add(key.type);
      apply(context, repairSteps(mixed, context.nowMs).flat());
    }
    assert.equal(keysOf(context)[0].problem, undefined);
    if (!(key.type in reads)) return;
    const [size, all, ...args] = reads[key.type];
    assert.equal(numbers(run(context, size, "$")), run(context, all, "$", ...args).items.length);
  });
  // Chunked strings are corrupted and repaired too, but not with every seed.
  assert.deepEqual(corrupted.difference(new Set(["string"])), new Set(Object.keys(reads)));
});

Deno.test("A TTL change reaches the key and its fields, but not those that had expired", () => {
  const context = new MapContext();
  const { nowMs } = context;
  run(context, "hset", "$", "expired", 1, "expiring", 2, "lasting", 3);
  run(context, "hpexpire", "$", 10, "fields", 1, "expired");
  run(context, "hpexpire", "$", 30, "fields", 1, "expiring");
  run(context, "pexpire", "$", 50);
  for (const [shiftMs, expected] of [[9000, [30, [-2, 10, -1]]], [Infinity, [-1, [-2, -1, -1]]]]) {
    const ttl = { asOfMs: nowMs + 20, shiftMs };
    const later = apply(new MapContext(), rewritten(keysOf(context)[0], { ttl }));
    later.nowMs += 9020;
    const fields = run(later, "hpttl", "$", "fields", 3, "expired", "expiring", "lasting");
    assert.deepEqual([run(later, "pttl", "$"), fields].map(numbers), expected);
    assert.equal(keysOf(later)[0].problem, undefined);
  }
});

Deno.test("Both expiry times of a head change together, and a repair keeps the earlier one", () => {
  const context = new MapContext();
  run(context, "set", "$", "v", "px", 100_500);
  const [row] = rowsOf(context);
  const ttlOf = (head) => numbers(run(apply(context, [{ ...row, ...head }]), "pttl", "$"));
  assert.equal(ttlOf(withExpiry(row, row.expireTs + 100, false)), 201_000);
  assert.deepEqual(withExpiry(row, 0, false), stringRow(bytes("v")));
  assert.equal(withExpiry({ ...row, expireTs: 0 }, 5, false).value, row.value);
  assert.equal(ttlOf(headFromFile(row, context.nowMs, 0)), 100_500);
  assert.equal(ttlOf(headFromFile({ ...row, expireTs: 0 }, context.nowMs, 0)), -1);
  assert.equal(keyExpireTs(row, rowExpiryMs(row.expireTs) - 1), undefined);
  for (const [expireTs, ms] of [[0, 100_500], [row.expireTs - 50, 51_000]]) {
    const [key] = keysOf(apply(context, [{ ...row, expireTs }]));
    assert.match(key.expiryProblem, /two different/);
    assert.equal(ttlOf(repairSteps(key, context.nowMs)[0][0]), ms);
    assert.equal(keysOf(context)[0].expiryProblem, undefined);
  }
});

Deno.test("A staging head stays invisible, whatever expiry a tool gives its row", () => {
  const context = new MapContext();
  run(context, "sadd", "$", "a");
  const row = new KeyRewriter(keysOf(context)[0], {}).stagingHead(context.nowMs + 60_000);
  for (const head of [row, withExpiry(row, 0, true), headFromFile(row, context.nowMs, 0)]) {
    assert.ok(isStaging(head.value) && hasMemberRows(head.value));
    assert.equal(numbers(run(apply(context, [{ ...row, ...head }]), "exists", "$")), 0);
  }
});

Deno.test("A key is converted for a table without compact encodings", () => {
  for (const words of [["hset", "$", "a", 1, "b", 2], ["setbit", "$", 200_000, 1]]) {
    const context = new MapContext();
    context.rules = { ...context.rules, formats: ALL_FORMATS };
    run(context, ...words);
    run(context, "expire", "$", 100);
    const [key] = keysOf(context);
    assert.equal(encodingProblem(key, { formats: ALL_FORMATS }), undefined);
    assert.match(encodingProblem(key, LAYOUT), /encoding/);
    const copy = apply(new MapContext(), rewritten(toBasicEncoding(key, LAYOUT), { salt: 5n }));
    assert.equal(encodingProblem(keysOf(copy)[0], LAYOUT), undefined);
    assert.deepEqual(dump(copy), dump(context));
  }
});

Deno.test("An abandoned hold is found and removed before a rollback", () => {
  const context = new MapContext();
  run(context, "sadd", "$", "a");
  const { value } = keysOf(context)[0].row;
  context.view(KEY).put(EMPTY, withMark(value, { id: 1n, timeMs: 1, edit: EMPTY }), 0);
  assert.equal(encodingProblem(keysOf(context)[0], LAYOUT), undefined);
  assert.match(encodingProblem(keysOf(context)[0], DEFAULT_LAYOUT), /encoding/);
  run(context, "convert key", "$");
  assert.deepEqual(keysOf(context)[0].row.value, value);
});

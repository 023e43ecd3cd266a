// Whole keys from the rows that the evaluator writes: names, grouping, auditing, rewriting and repair.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import fc from "fast-check";
import { EMPTY, fromHex, toHex } from "../../../../src/base/bytes.ts";
import {
  SortedGrouper,
  UnsortedGrouper,
} from "../../../../src/redis/evaluator/key_rows/grouping.ts";
import {
  hasMemberRows,
  headFromFile,
  isStaging,
  keyExpireTs,
  rowExpiryMs,
  stringRow,
  withExpiry,
} from "../../../../src/redis/evaluator/key_rows/head_row.ts";
import {
  hashKeyIn,
  hashKeysNamed,
  isInternal,
  nameOf,
} from "../../../../src/redis/evaluator/key_rows/names.ts";
import {
  isGuardRow,
  repaired,
  repairSteps,
} from "../../../../src/redis/evaluator/key_rows/repair.ts";
import { KeyRewriter } from "../../../../src/redis/evaluator/key_rows/rewrite.ts";
import * as hidden from "../../../../src/redis/gateway/kept/hidden_keys.ts";
import { DEFAULT_LAYOUT, redisLayoutOf } from "../../../../src/schema/redis_layout.ts";
import { randomWrites, REDIS_TYPES } from "../../../support/redis_writes.ts";
import { seeded } from "../../../support/seed.ts";
import { MapScene } from "./map_scene.ts";
import { randomCommand } from "./random_commands.ts";
import {
  encodingProblem,
  toBasicEncoding,
} from "../../../../src/redis/evaluator/key_rows/encodings.ts";
import { ALL_FORMATS } from "../../../../src/schema/redis_formats.ts";
import { withMark } from "../../../../src/redis/evaluator/marks.ts";

const LAYOUT = redisLayoutOf([["redis.types", "all"]]);
const bytes = (text) => new Uint8Array(Buffer.from(String(text), "latin1"));
const KEY = bytes("$");
const run = (scene, name, ...args) => scene.run({ name, args: args.map(bytes) });
const dump = (scene) => [run(scene, "dump", "$"), run(scene, "pexpiretime", "$")];
const numbers = (reply) => reply.items?.map(numbers) ?? Number(reply.value);

function rowsOf(scene) {
  return [...scene.rows].flatMap(([hashKey, rows]) =>
    [...rows.keys()].sort().map((sortKey) => {
      return { hashKey: fromHex(hashKey), sortKey: fromHex(sortKey), ...rows.get(sortKey) };
    })
  );
}

function keysOf(scene) {
  const keys = [];
  const grouper = new SortedGrouper(LAYOUT, true, (key) => keys.push(key));
  for (const row of rowsOf(scene)) grouper.add(row);
  grouper.end();
  return keys;
}

function apply(scene, changes) {
  for (const { sortKey, value, expireTs } of changes) {
    if (value === undefined) scene.view(KEY).remove(sortKey);
    else scene.view(KEY).put(sortKey, value, expireTs);
  }
  return scene;
}

function rewritten(key, options) {
  const rewriter = new KeyRewriter(key, options);
  return [...[...key.members].flatMap((row) => rewriter.member(row) ?? []), rewriter.head()];
}

/** Calls `check` with random keys of every type, and a function that changes the key further. */
function forKeys(name, check) {
  const random = seeded(name);
  for (let i = 0; i < 180; i++) {
    const scene = new MapScene();
    if (i % 12 >= 6) scene.rules = { ...scene.rules, formats: ALL_FORMATS };
    const change = () => {
      for (const words of randomWrites(random, REDIS_TYPES[i % 6], scene.nowMs)) {
        run(scene, ...words);
      }
    };
    change();
    change();
    const [key] = keysOf(scene);
    if (key !== undefined) check({ scene, key, change, random });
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
      const scene = new MapScene();
      for (const words of lines) run(scene, ...words);
      for (const key of keysOf(scene)) assert.equal(key.problem ?? key.expiryProblem, undefined);
    }),
    { numRuns: 40 },
  );
  forKeys("audit", ({ scene, change }) => {
    scene.nowMs += 5_000_000;
    change();
    for (const key of keysOf(scene)) {
      assert.equal(key.problem ?? key.expiryProblem, undefined);
      assert.deepEqual(repairSteps(key, scene.nowMs).flat().map(({ sortKey }) => sortKey), [EMPTY]);
    }
  });
});

Deno.test("A key that is rewritten over a later state of itself replaces that state", () => {
  forKeys("replace", ({ scene, key, change }) => {
    const before = dump(scene);
    change();
    assert.deepEqual(dump(apply(scene, rewritten(key, { salt: 77n }))), before);
    assert.equal(keysOf(scene)[0].problem, undefined);
  });
});

Deno.test("The rows of a key are grouped in any order, between those of other keys", () => {
  forKeys("order", ({ scene, random }) => {
    const rows = rowsOf(scene);
    const keys = [];
    const grouper = new UnsortedGrouper(LAYOUT, (unit) => unit.name && keys.push(unit));
    while (rows.length > 0) {
      grouper.add(rows.splice(random.below(rows.length), 1)[0]);
      grouper.add({ hashKey: bytes("native"), sortKey: KEY, value: KEY, expireTs: 0 });
    }
    assert.equal(keys.length, 1);
    assert.deepEqual(dump(apply(new MapScene(), rewritten(keys[0], {}))), dump(scene));
  });
});

Deno.test("Any missing row is reported, and an interrupted repair ends like an uninterrupted one", () => {
  forKeys("missing", ({ scene, key, random }) => {
    if (key.rows === 1) return;
    apply(scene, [{ sortKey: random.pick([...key.members]).sortKey }]);
    const [broken] = keysOf(scene);
    assert.notEqual(broken.problem, undefined);
    const whole = repaired(broken);
    assert.ok((whole?.size ?? 0) >= key.size - 1);
    const steps = repairSteps(broken, scene.nowMs);
    assert.ok(!steps.slice(0, -1).flat().some(({ sortKey }) => isGuardRow(sortKey)));
    apply(scene, steps.slice(0, random.below(steps.length)).flat());
    apply(scene, repairSteps(keysOf(scene)[0], scene.nowMs).flat());
    assert.equal(keysOf(scene)[0]?.problem, undefined);
    assert.deepEqual(dump(scene), dump(apply(new MapScene(), whole ? rewritten(whole, {}) : [])));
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
  forKeys("overlay", ({ scene, key, change }) => {
    const old = rowsOf(scene);
    change();
    const [mixed] = keysOf(apply(scene, old));
    if (mixed.problem !== undefined) {
      corrupted.add(key.type);
      apply(scene, repairSteps(mixed, scene.nowMs).flat());
    }
    assert.equal(keysOf(scene)[0].problem, undefined);
    if (!(key.type in reads)) return;
    const [size, all, ...args] = reads[key.type];
    assert.equal(numbers(run(scene, size, "$")), run(scene, all, "$", ...args).items.length);
  });
  // Chunked strings are corrupted and repaired too, but not with every seed.
  assert.deepEqual(corrupted.difference(new Set(["string"])), new Set(Object.keys(reads)));
});

Deno.test("A TTL change reaches the key and its fields, but not those that had expired", () => {
  const scene = new MapScene();
  const { nowMs } = scene;
  run(scene, "hset", "$", "expired", 1, "expiring", 2, "lasting", 3);
  run(scene, "hpexpire", "$", 10, "fields", 1, "expired");
  run(scene, "hpexpire", "$", 30, "fields", 1, "expiring");
  run(scene, "pexpire", "$", 50);
  for (const [shiftMs, expected] of [[9000, [30, [-2, 10, -1]]], [Infinity, [-1, [-2, -1, -1]]]]) {
    const ttl = { asOfMs: nowMs + 20, shiftMs };
    const later = apply(new MapScene(), rewritten(keysOf(scene)[0], { ttl }));
    later.nowMs += 9020;
    const fields = run(later, "hpttl", "$", "fields", 3, "expired", "expiring", "lasting");
    assert.deepEqual([run(later, "pttl", "$"), fields].map(numbers), expected);
    assert.equal(keysOf(later)[0].problem, undefined);
  }
});

Deno.test("Both expiry times of a head change together, and a repair keeps the earlier one", () => {
  const scene = new MapScene();
  run(scene, "set", "$", "v", "px", 100_500);
  const [row] = rowsOf(scene);
  const ttlOf = (head) => numbers(run(apply(scene, [{ ...row, ...head }]), "pttl", "$"));
  assert.equal(ttlOf(withExpiry(row, row.expireTs + 100, false)), 201_000);
  assert.deepEqual(withExpiry(row, 0, false), stringRow(bytes("v")));
  assert.equal(withExpiry({ ...row, expireTs: 0 }, 5, false).value, row.value);
  assert.equal(ttlOf(headFromFile(row, scene.nowMs, 0)), 100_500);
  assert.equal(ttlOf(headFromFile({ ...row, expireTs: 0 }, scene.nowMs, 0)), -1);
  assert.equal(keyExpireTs(row, rowExpiryMs(row.expireTs) - 1), undefined);
  for (const [expireTs, ms] of [[0, 100_500], [row.expireTs - 50, 51_000]]) {
    const [key] = keysOf(apply(scene, [{ ...row, expireTs }]));
    assert.match(key.expiryProblem, /two different/);
    assert.equal(ttlOf(repairSteps(key, scene.nowMs)[0][0]), ms);
    assert.equal(keysOf(scene)[0].expiryProblem, undefined);
  }
});

Deno.test("A staging head stays invisible, whatever expiry a tool gives its row", () => {
  const scene = new MapScene();
  run(scene, "sadd", "$", "a");
  const row = new KeyRewriter(keysOf(scene)[0], {}).stagingHead(scene.nowMs + 60_000);
  for (const head of [row, withExpiry(row, 0, true), headFromFile(row, scene.nowMs, 0)]) {
    assert.ok(isStaging(head.value) && hasMemberRows(head.value));
    assert.equal(numbers(run(apply(scene, [{ ...row, ...head }]), "exists", "$")), 0);
  }
});

Deno.test("A key is converted for a table without compact encodings", () => {
  for (const words of [["hset", "$", "a", 1, "b", 2], ["setbit", "$", 200_000, 1]]) {
    const scene = new MapScene();
    scene.rules = { ...scene.rules, formats: ALL_FORMATS };
    run(scene, ...words);
    run(scene, "expire", "$", 100);
    const [key] = keysOf(scene);
    assert.equal(encodingProblem(key, { formats: ALL_FORMATS }), undefined);
    assert.match(encodingProblem(key, LAYOUT), /encoding/);
    const copy = apply(new MapScene(), rewritten(toBasicEncoding(key, LAYOUT), { salt: 5n }));
    assert.equal(encodingProblem(keysOf(copy)[0], LAYOUT), undefined);
    assert.deepEqual(dump(copy), dump(scene));
  }
});

Deno.test("An abandoned hold is found and removed before a rollback", () => {
  const scene = new MapScene();
  run(scene, "sadd", "$", "a");
  const { value } = keysOf(scene)[0].row;
  scene.view(KEY).put(EMPTY, withMark(value, { id: 1n, timeMs: 1, edit: EMPTY }), 0);
  assert.equal(encodingProblem(keysOf(scene)[0], LAYOUT), undefined);
  assert.match(encodingProblem(keysOf(scene)[0], DEFAULT_LAYOUT), /encoding/);
  run(scene, "convert key", "$");
  assert.deepEqual(keysOf(scene)[0].row.value, value);
});

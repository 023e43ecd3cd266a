// What rules make of single rows: the cases of the original, and those where it and this system differ.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import type { RowAction, RowOperation, RowRule } from "../../../../src/schema/row_rules.ts";
import {
  encodeValue,
  EPOCH_2016_SECONDS,
  EXPIRE_TS_MAX,
} from "../../../../src/schema/value_format.ts";
import { verdictOn } from "../../../../storage/rows/rule_verdict.ts";
import { memberKey } from "../../../../src/redis/evaluator/formats/heads.ts";
import { hashKeyIn } from "../../../../src/redis/evaluator/key_rows/names.ts";

/** Seconds since 2016. */
const NOW = 5000;

function verdict(
  operations: readonly RowOperation[],
  { hashKey = "hashkey", sortKey = "sortkey", expireTs = 0, nowMs = 0 } = {},
) {
  const key = encodeKey(utf8(hashKey), utf8(sortKey));
  const wallMs = (EPOCH_2016_SECONDS + NOW) * 1000 + nowMs;
  return verdictOn(operations, key, encodeValue(EMPTY, expireTs, 1), wallMs);
}

const remove = (...rules: RowRule[]): RowOperation => ({ action: { kind: "remove" }, rules });
const update = (
  kind: Exclude<RowAction["kind"], "remove">,
  seconds: number,
  ...rules: RowRule[]
) => ({
  action: { kind, seconds },
  rules,
});
const hashKey = (pattern: string, match: "anywhere" | "prefix" | "postfix" = "anywhere") => {
  return { on: "hashKey", pattern: utf8(pattern), match } as const;
};
const sortKey = { on: "sortKey", pattern: utf8("sortkey"), match: "anywhere" } as const;
const life = (min: number, max: number) => ({ on: "life", min, max }) as const;

Deno.test("A row is deleted if all rules of an operation match", () => {
  const operations = [remove(hashKey("hashkey"), sortKey, life(100, 2000))];
  const row = { expireTs: NOW + 1000 };
  assert.equal(verdict(operations, row), "remove");
  assert.equal(verdict(operations, { ...row, hashKey: "hash_key" }), undefined);
  assert.equal(verdict(operations, { ...row, sortKey: "sort_key" }), undefined);
  assert.equal(verdict(operations, { expireTs: NOW + 10_000 }), undefined);
});

Deno.test("Patterns match anywhere, at the beginning or at the end", () => {
  const matches = (match: "anywhere" | "prefix" | "postfix") =>
    ["ab", "xab", "abx", "xabx", "a"].filter((key) =>
      verdict([remove(hashKey("ab", match))], { hashKey: key }) === "remove"
    );
  assert.deepEqual(matches("anywhere"), ["ab", "xab", "abx", "xabx"]);
  assert.deepEqual(matches("prefix"), ["ab", "abx"]);
  assert.deepEqual(matches("postfix"), ["ab", "xab"]);
});

Deno.test("A range of life has both ends, and 0 to 0 means rows that never end", () => {
  const left = (min: number, max: number) =>
    [0, NOW + 1, NOW + 10, NOW + 20, NOW + 21].filter((expireTs) =>
      verdict([remove(life(min, max))], { expireTs }) === "remove"
    );
  assert.deepEqual(left(0, 0), [0]);
  assert.deepEqual(left(10, 20), [NOW + 10, NOW + 20]);
  assert.deepEqual(left(0, 10), [NOW + 1, NOW + 10]);
  assert.deepEqual(left(0, EXPIRE_TS_MAX), [NOW + 1, NOW + 10, NOW + 20, NOW + 21]);
});

Deno.test("An end is set from now, from the end there is, or as a moment", () => {
  const row = { expireTs: NOW + 300 };
  const all = hashKey("hashkey");
  assert.equal(verdict([update("fromNow", 1000, all)], row), NOW + 1000);
  assert.equal(verdict([update("fromNow", 1000, all)], { ...row, nowMs: 1 }), NOW + 1001);
  assert.equal(verdict([update("fromCurrent", 1000, all)], row), NOW + 1300);
  assert.equal(verdict([update("fromCurrent", 1000, all)], { expireTs: 0 }), undefined);
  assert.equal(verdict([update("at", 1000, all)], row), 1000);
  assert.equal(verdict([update("at", 1000, hashKey("hashkey111"))], row), undefined);
  assert.equal(verdict([update("at", NOW + 300, all)], row), undefined, "it has that end");
  assert.equal(verdict([update("fromNow", EXPIRE_TS_MAX, all)], row), EXPIRE_TS_MAX - 1);
});

Deno.test("The last new end counts, a deletion counts more, and all look at the end the row has", () => {
  const row = { expireTs: NOW + 300 };
  const ends = [update("fromNow", 10, life(0, 300)), update("fromCurrent", 10, life(0, 300))];
  assert.equal(verdict(ends, row), NOW + 310);
  assert.equal(verdict([...ends, remove(life(300, 300))], row), "remove");
});

Deno.test("Expired rows are left to the sweeps, whatever the rules say", () => {
  const operations = [update("fromNow", 1000, hashKey("hashkey"))];
  assert.equal(verdict(operations, { expireTs: NOW }), undefined);
  assert.equal(verdict(operations, { expireTs: NOW + 1 }), NOW + 1000);
});

Deno.test("A sort key pattern matches no row of a Redis key", () => {
  const on = (sort, redis?) =>
    verdictOn(
      [remove(sortKey)],
      encodeKey(utf8("h"), sort),
      encodeValue(EMPTY, 0, 1),
      (EPOCH_2016_SECONDS + NOW) * 1000,
      redis,
    );
  const field = memberKey(1n, "field", utf8("sortkey"));
  assert.equal(on(field), "remove");
  assert.deepEqual(
    [EMPTY, field, utf8("sortkey")].map((sort) => on(sort, { hasCollections: true })),
    [undefined, undefined, "remove"],
  );
});

Deno.test("A hash key pattern never matches the bytes that are stored around a Redis key's name", () => {
  for (const isSlotted of [false, true]) {
    const layout = { hasCollections: true, isSlotted };
    const databases = (rule, name = "user:1") =>
      [0, 3].filter((database) => {
        const key = encodeKey(hashKeyIn(layout, { database, key: utf8(name) }), EMPTY);
        const wallMs = (EPOCH_2016_SECONDS + NOW) * 1000;
        return verdictOn([remove(rule)], key, encodeValue(EMPTY, 0, 1), wallMs, layout);
      });
    for (
      const rule of [
        hashKey("db"),
        hashKey("{user"),
        hashKey("}", "postfix"),
        hashKey("\u00ff", "prefix"),
      ]
    ) {
      assert.deepEqual(databases(rule), []);
    }
    assert.deepEqual(databases(hashKey("ser")), [0, 3]);
    assert.deepEqual(databases(hashKey(":1", "postfix"), "{user}:1"), [0]);
    assert.deepEqual(databases(hashKey("user", "prefix")), [0]);
    assert.deepEqual(databases({ ...hashKey("user", "prefix"), allDatabases: true }), [0, 3]);
  }
});

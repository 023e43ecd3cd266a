// Writes of many rows or of large values store the same rows as small ones.

import assert from "node:assert/strict";
import { EMPTY, latin, utf8 } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { evaluate, spaceCostOf } from "../../../../src/redis/evaluator/commands/command_table.ts";
import { decodeReply } from "../../../../src/redis/evaluator/values/reply.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { encodeBody, readBody, readOld } from "../../../../src/schema/mutation_body.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import { StorageTranslator } from "../../../../storage/rows/translate.ts";
import { translateInto } from "../../../support/batch_ops.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { encodeNode } from "../../../../src/redis/evaluator/formats/rank_nodes.ts";

const NOW_US = 1.8e15;
const times = (count, make) => Array.from({ length: count }, (_, i) => make(i));

/** Translates a write on a partition in which every row has the value `stored`. */
function translate(op, settings = {}, stored = undefined) {
  const engine = { get: (key) => key[0] === 0xff ? undefined : stored, isCold: () => false };
  const translator = new StorageTranslator(engine, { isWhole: () => true });
  Object.assign(translator, { envs: { hasCollections: true } }, settings);
  const ops = [];
  const { result } = translateInto(translator, op, NOW_US, ops);
  const body = encodeBody([], ops);
  const rows = new Map();
  assert.ok(readBody(body, {
    put: (key, value) => rows.set(latin(key), latin(value)),
    remove: (key) => rows.delete(latin(key)),
  }));
  return { result, body, rows };
}

function run(lines, settings = {}, pipelined = undefined) {
  const commands = lines.map(([name, ...args]) => ({
    name,
    args: args.map((arg) => utf8(`${arg}`)),
  }));
  const keys = lines.map(() => encodeKey(utf8("a"), EMPTY));
  const op = { kind: "structure", keys, commands, watched: [], evaluate, spaceCostOf, draw: {} };
  const { result, rows } = translate({ ...op, pipelined }, settings);
  return { replies: result && decodeReply(result).items, rows };
}

const nameOf = (i) => `m${i}`.padEnd({ 97: 200, 98: 3000, 99: 2 ** 20 + 9 }[i] ?? 0, "x");
const scoreOf = (i) => (i - 900) / 4;
const pairs = (count, score) => times(count, (i) => [score(i), nameOf(i)]).flat();

Deno.test("A large ZUNIONSTORE stores the same rows as ZADD, and later commands see them", () => {
  const sources = [["zadd", "a", ...pairs(1200, scoreOf)], ["sadd", "b", ...times(700, nameOf)]];
  const sums = pairs(1200, (i) => 2 * scoreOf(i) + (i < 700 ? 3 : 0));
  for (const to of ["out", "a"]) {
    // Repeated range reads fill the range cache of the request.
    const reads = times(12, (i) => ["zrangebyscore", to, 10 * i, 10 * i + 5]);
    const [union, added] = [
      ["zunionstore", to, 2, "a", "b", "WEIGHTS", 2, 3],
      ["zadd", to, ...sums],
    ].map((write) =>
      run([
        ...sources,
        ...reads,
        ["del", write[0] === "zadd" ? to : "absent"],
        write,
        ["zscore", to, "m950"],
        ...reads,
      ], { defaultTtlSeconds: 100 })
    );
    assert.deepEqual(union.replies.slice(-14), added.replies.slice(-14));
    assert.equal(union.replies.at(-1).items.length, 11);
    assert.deepEqual(union.rows, added.rows);
  }
});

Deno.test("A large SUNIONSTORE stores the same rows as SADD", () => {
  const sources = times(3, (n) => ["sadd", `s${n}`, ...times(600, (i) => nameOf(300 * n + i))]);
  const union = run([...sources, ["sunionstore", "out", "s2", "absent", "s0", "s1"]]);
  assert.deepEqual(union, run([...sources, ["sadd", "out", ...times(1200, nameOf)]]));
});

Deno.test("A result that exceeds the size limit of a write stores nothing", () => {
  const add = ["sadd", "a", ...times(2000, (i) => i)];
  assert.equal(run([add, ["zunionstore", "k".repeat(10_000), 1, "a"]]).rows.size, 0);
});

Deno.test("Many rows and large rows keep their values, TTLs and old values", () => {
  const rows = times(3000, (i) => ({
    key: encodeKey(utf8("h"), utf8(`${i}`)),
    value: new Uint8Array(i % 100 === 0 ? 5000 : i % 200).fill(i),
    expireTs: i % 2 * 4e8,
  }));
  const expected = rows.map(({ key, value, expireTs }) =>
    [key, encodeValue(value, expireTs, NOW_US)].map(latin)
  );
  const old = encodeValue(utf8("old"), 0, 1);
  for (const keepsOld of [false, true]) {
    const written = translate({ kind: "put", rows }, { keepsOld }, old);
    assert.deepEqual([...written.rows], expected);
    assert.deepEqual(readOld(written.body), keepsOld ? rows.map(() => old) : []);
  }
});

Deno.test("A write stops reading old values when they exceed its size limit", () => {
  const old = encodeValue(new Uint8Array(2 ** 20), 0, 1);
  const changes = [{ kind: "remove", sortKey: EMPTY, value: EMPTY, expireTs: 0, increment: 0n }];
  const parts = times(1000, (i) => ({ hashKey: utf8(`${i}`), checks: [], reads: [], changes }));
  const name = { table: 1, hashKey: utf8("0"), session: 1, sequence: 1, mark: 1 };
  const outcomes = ["lock", "commit"].map((kind) => {
    let reads = 0;
    const get = (key) => key[0] === 0xff ? undefined : (reads++, old);
    const translator = new StorageTranslator({ get });
    Object.assign(translator, { keepsOld: true, effectBytesMax: 10 * 2 ** 20 });
    const op = { kind: "transaction", step: { kind, parts, name, parties: [], user: "" } };
    try {
      return [translateInto(translator, op, NOW_US, []).error, reads];
    } catch (error) {
      return [error.code, reads];
    }
  });
  assert.deepEqual(outcomes, [[Err.INVALID_DATA, 10], [Err.INVALID_DATA, 10]]);
});

Deno.test("A pipeline yields after a command that writes many rows", () => {
  const executed = (fields) => {
    const set = ["hset", "a", ...times(2 * fields, (i) => i)];
    return run([set, set], {}, 2).replies.length;
  };
  assert.deepEqual([executed(100), executed(6000)], [2, 1]);
});

Deno.test("A violated invariant fails the write, and the rows before it are not stored", () => {
  const leaf = (from, count = 1) => ({ from: utf8(from), id: undefined, count });
  const nodes = [
    [0, []],
    [0, [leaf(""), leaf("b"), leaf("a")]],
    [0, [leaf("", -1)]],
    [1, [leaf("")]],
  ];
  for (const [height, children] of nodes) {
    const broken = (context) => {
      evaluate(context, { name: "set", args: [utf8("a"), utf8("1")] });
      encodeNode(height, children);
    };
    const keys = [encodeKey(utf8("a"), EMPTY)];
    const commands = [{ name: "zadd", args: [] }];
    const op = { kind: "structure", keys, commands, watched: [], evaluate: broken, draw: {} };
    const engine = { get: () => undefined, isCold: () => false };
    const batch = new WriteBatch();
    assert.throws(
      () => new StorageTranslator(engine).translate(op, NOW_US, { batches: [] }, batch),
      { code: Err.EVALUATION_FAILED },
    );
    assert.equal(batch.count, 0);
  }
});

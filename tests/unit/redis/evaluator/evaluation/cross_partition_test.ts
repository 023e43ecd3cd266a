// Commands that a client evaluates on rows that it has read do the same as on the server that has all of them.

import assert from "node:assert/strict";
import fc from "fast-check";
import { toHex, utf8 } from "../../../../../src/base/bytes.ts";
import {
  evaluateFetched,
  FetchedRows,
} from "../../../../../src/redis/evaluator/evaluation/fetched_rows.ts";
import {
  foundRowsIn,
  storedRowsCall,
} from "../../../../../src/redis/evaluator/commands/stored_rows.ts";
import type { CommandCall } from "../../../../../src/redis/evaluator/values/arguments.ts";
import { memoryOf } from "../../../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../../../src/runtime/thread_memory.ts";
import { evaluate } from "../../../../../src/redis/evaluator/commands/command_table.ts";
import { encodeReply, type Reply } from "../../../../../src/redis/evaluator/values/reply.ts";
import { MapContext } from "../map_context.ts";
import { randomCommand } from "../random_commands.ts";

let generation = 1n << 63n;

/** Reads what the commands need, and stores what they change. */
function runApart(
  stored: MapContext,
  calls: readonly CommandCall[],
  roundsMax = 100,
): readonly Reply[] {
  const rows = new FetchedRows(memoryOf(threadMemory));
  for (let rounds = 0;; rounds++) {
    assert.ok(rounds < roundsMax, "the commands ask for rows again and again");
    const { rules, nowMs } = stored;
    generation += 1000n;
    const result = evaluateFetched(rows, calls, evaluate, { rules, nowMs, seed: "s", generation });
    const { replies, changed, wanted: missing = [] } = result;
    for (const [key, wanted] of missing) {
      const reply = evaluate(stored, storedRowsCall(key.hashKey, wanted));
      assert.ok(reply.kind === "bytes");
      rows.take(key, wanted, foundRowsIn(reply.value));
    }
    if (replies === undefined) continue;
    for (const [{ hashKey }, changes] of changed) {
      const view = stored.view(hashKey);
      for (const { sortKey, row } of changes) {
        if (row === undefined) view.remove(sortKey);
        else view.put(sortKey, row.value, row.expireTs);
      }
    }
    return replies;
  }
}

const callOf = ([name, ...args]: readonly string[]): CommandCall => {
  return { name: name!, args: args.map(utf8) };
};

/** As they travel: the same bytes may be of several classes. */
const plain = (replies: readonly Reply[]) => replies.map((reply) => toHex(encodeReply(reply)));

/** All that a client can find out of a key. */
const LOOKS = [
  "type",
  "pexpiretime",
  "get",
  "hgetall",
  "smembers",
  "zrange 0 -1 withscores",
  "lrange 0 -1",
  "xrange - +",
  "xinfo",
];

function contentOf(context: MapContext, key: string): Reply[] {
  return LOOKS.map((look) => {
    const [name, ...args] = look.split(" ");
    return context.run(callOf(name === "xinfo" ? ["xinfo", "groups", key] : [name!, key, ...args]));
  });
}

const key = fc.constantFrom("k1", "k2", "k3");
const severalKeys = fc.oneof(
  fc.tuple(fc.constantFrom("rename", "renamenx", "copy"), key, key),
  fc.tuple(
    fc.constantFrom("sunionstore", "sinterstore", "sdiffstore", "pfmerge"),
    key,
    key,
    key,
  ),
  fc.tuple(fc.constantFrom("zunionstore", "zinterstore"), key, fc.constant("2"), key, key),
  fc.tuple(fc.constantFrom("sunion", "sinter", "sdiff"), key, key),
  fc.tuple(fc.constant("sort"), key, fc.constant("alpha"), fc.constant("store"), key),
  fc.tuple(fc.constant("msetnx"), key, fc.constant("1"), key, fc.constant("2")),
);

Deno.test("cross-partition: random commands answer and store what they do on one server", () => {
  const transaction = fc.array(fc.oneof(randomCommand, severalKeys), {
    minLength: 1,
    maxLength: 4,
  });
  fc.assert(
    fc.property(fc.array(transaction, { minLength: 1, maxLength: 12 }), (transactions) => {
      const [here, there] = [new MapContext(), new MapContext()];
      for (const lines of transactions) {
        const calls = lines.map(callOf);
        assert.deepEqual(plain(runApart(there, calls)), plain(calls.map((call) => here.run(call))));
      }
      for (const name of ["k1", "k2", "k3", "lex", "stream"]) {
        assert.deepEqual(plain(contentOf(there, name)), plain(contentOf(here, name)));
      }
    }),
    { numRuns: 400 },
  );
});

Deno.test("cross-partition: a script changes the keys that it names, and reads ranges behind its own changes", () => {
  const context = new MapContext();
  const script = `for i = 1, 9 do redis.call('zadd', KEYS[1], i, 'm' .. i) end
    redis.call('zrem', KEYS[1], 'm2')
    redis.call('sadd', KEYS[2], unpack(redis.call('zrange', KEYS[1], 0, 2)))
    return redis.call('smembers', KEYS[2])`;
  const [first, second] = runApart(context, [
    callOf(["zadd", "z", "0", "m0"]),
    callOf(["eval", script, "2", "z", "s"]),
  ]);
  assert.deepEqual(first, { kind: "integer", value: 1 });
  const members = ["m0", "m1", "m3"].map((text): Reply => ({ kind: "bytes", value: utf8(text) }));
  assert.ok(second?.kind === "array");
  assert.deepEqual(plain(second.items), plain(members));
});

Deno.test("cross-partition: what is more than a transaction is refused by name", () => {
  const context = new MapContext();
  const refused = (...lines: string[][]) =>
    assert.throws(
      () => runApart(context, lines.map(callOf)),
      /may touch 100000 keys, write 24 MiB/,
    );
  const sets = (key) => Array.from({ length: 42 }, (_, i) => ["setrange", key(i), "600000", "x"]);
  refused(...sets((i) => `k${i}`));
  assert.deepEqual([...context.rows.keys()], []);
  // Only what is left of the changes counts.
  runApart(context, [...sets(() => "a"), ["set", "b", "1"]].map(callOf));
  assert.equal(context.rows.size, 2);
});

Deno.test("cross-partition: a script that pops one member at a time needs few rounds of reads", () => {
  const numbers = Array.from({ length: 150 }, (_, i) => String(i));
  const pops = [
    "redis.call('lpop', 'list')",
    "redis.call('rpop', 'list')",
    "redis.call('lmove', 'list', 'other', 'left', 'right')",
    "redis.call('zpopmin', 'zset')[1]",
    "redis.call('zpopmax', 'zset')[1]",
  ];
  for (const pop of pops) {
    const [here, there] = [new MapContext(), new MapContext()];
    for (const context of [here, there]) {
      context.run(callOf(["rpush", "list", ...numbers]));
      context.run(callOf(["zadd", "zset", ...numbers.flatMap((number) => [number, number])]));
    }
    const script = `local all = {}
      while true do
        local one = ${pop}
        if not one then return all end
        all[#all + 1] = one
      end`;
    const call = callOf(["eval", script, "3", "list", "zset", "other"]);
    const [popped] = runApart(there, [call], 15);
    assert.equal(popped.items.length, numbers.length, pop);
    assert.deepEqual(plain([popped]), plain([here.run(call)]), pop);
    for (const name of ["list", "zset", "other"]) {
      assert.deepEqual(plain(contentOf(there, name)), plain(contentOf(here, name)), pop);
    }
  }
});

Deno.test("A collection that one transaction creates and deletes leaves no rows", () => {
  const stored = new MapContext();
  const run = (...lines) => runApart(stored, lines.map((line) => callOf(line.split(" "))));
  const rowsOf = (key) => stored.rows.get(toHex(utf8(key)))?.size ?? 0;
  run("zadd a 1 x 2 y", "zadd b 1 y 2 z");
  const replies = run("zunionstore gone 2 a b", "zunionstore kept 2 gone a", "del gone");
  assert.deepEqual(replies.map(({ value }) => Number(value)), [3, 3, 1]);
  assert.deepEqual([rowsOf("gone"), rowsOf("kept")], [0, 1 + 2 * 3]);
});

// Field names and members of more than 1 MiB behave as short ones do.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { EMPTY_CONTEXT } from "../../../../../src/redis/evaluator/view/context.ts";
import { evaluate } from "../../../../../src/redis/evaluator/commands/command_table.ts";
import { restOf } from "../../../../../src/redis/evaluator/formats/heads.ts";

const MIB = 1024 * 1024;

/** One key. In commands and replies, "@" stands for `prefix`. */
function openKey(prefix) {
  let rows = [];
  let generation = 0n;
  const view = {
    get: (sortKey) => rows.find((row) => row.sortKey.equals(sortKey)),
    remove: (sortKey) => rows = rows.filter((row) => !row.sortKey.equals(sortKey)),
    put(sortKey, value, expireTs) {
      view.remove(sortKey).push({ sortKey: Buffer.from(sortKey), value, expireTs });
    },
    range: (from, to, reverse, count) =>
      rows.filter(({ sortKey }) => sortKey.compare(from) >= 0 && sortKey.compare(to) < 0)
        .sort((a, b) => (reverse ? -1 : 1) * a.sortKey.compare(b.sortKey)).slice(0, count),
  };
  const context = {
    ...EMPTY_CONTEXT,
    nowMs: 1.8e12,
    view: () => view,
    nextGeneration: () => ++generation,
  };
  const plain = (reply) => {
    if (reply.kind !== "bytes") return reply.items?.map(plain) ?? reply.value ?? reply.text;
    const text = Buffer.from(reply.value).toString("latin1");
    return text.startsWith(prefix) ? `@${text.slice(prefix.length)}` : text;
  };
  const run = (line, ...more) => {
    const [name, ...words] = line.split(" ").map((word) => word.replace("@", prefix));
    const args = ["key", ...words, ...more].map((word) =>
      new Uint8Array(Buffer.from(word, "latin1"))
    );
    return plain(evaluate(context, { name, args }));
  };
  return { run, context, view, rows: () => rows };
}

/** "@a" is the longest name that is stored whole, and the names that start with it share their stored prefix. */
const LONG = "x".repeat(MIB - 1);

const SCRIPTS = {
  "a set": "sadd @a3 @a1 @a @b1 @a2 z @a1; smembers; smismember @a2 @a4; srem @a2 @a4; scard; " +
    "sort alpha desc; spop 2; srem @a3 @a1 @a @b1 z",
  "a sorted set":
    "zadd 0 @a3 0 @a1 0 @a 0 @b1 0 @a2 0 @a4 0 z; zrange 0 -1; zrange 1 2; zrevrange 2 3; " +
    "zrank @a2; zrangebylex (@a1 [@a3; zrevrangebylex (@a4 [@a limit 0 2; zlexcount (@a +; " +
    "zincrby 2 @a1; zpopmax; zpopmin 2; zremrangebylex - (@a4; zadd 0 y; zrem @a4 @b1 z",
  "a hash": "hset @a2 2 @a1 1 @a3 3 @a 0; hincrby @a1 5; hpexpire 2500 fields 2 @a2 @a3; " +
    "hpersist fields 1 @a3; hpttl fields 2 @a1 @a2; hgetall; hget @a2; hset z 1; hlen; hdel @a1 @a3 @a z",
};

for (const [type, script] of Object.entries(SCRIPTS)) {
  Deno.test(`${type} with long names gives the same replies as with short ones, and leaves no rows`, () => {
    const [short, long] = [openKey("x"), openKey(LONG)];
    for (const line of script.split("; ")) {
      const expected = short.run(line);
      assert.doesNotMatch(String(expected), /^ERR/);
      assert.equal(String(long.run(line)).slice(0, 200), String(expected), line);
      assert.ok(long.rows().every(({ sortKey }) => sortKey.length <= MIB + 50));
      long.context.nowMs = short.context.nowMs += 1000;
    }
    assert.equal(long.rows().length, short.rows().length);
  });
}

Deno.test("a scan of long names has short cursors, and continues after a removed name", () => {
  for (const removes of [false, true]) {
    const { run } = openKey("x".repeat(2 * MIB));
    run("sadd @3 @1 @2 z");
    const found = [];
    for (let cursor = "0", members; cursor !== "0" || found.length === 0;) {
      [cursor, members] = run("sscan", cursor, "count", "1");
      assert.ok(cursor.length < MIB + 50 && found.push(...members) <= 4);
      if (removes && members.length > 0) run(`srem ${members[0]}`);
    }
    assert.deepEqual(found, ["@1", "@2", "@3", "z"]);
  }
});

Deno.test("long names that an earlier release stored whole can be read, updated and removed", () => {
  for (const suffix of ["a", "a1", "a".repeat(33)]) {
    const { run, rows } = openKey(LONG);
    run("zadd 1 x");
    for (const row of rows().filter(({ sortKey }) => sortKey.length > 0)) {
      row.sortKey = Buffer.concat([row.sortKey, Buffer.from(LONG.slice(1) + suffix)]);
    }
    assert.equal(Number(run(`zadd 2 @${suffix} 2 @az 3 z`)), 2);
    assert.deepEqual(run("zrange 0 -1"), [`@${suffix}`, "@az", "z"]);
    assert.equal(Number(run(`zrem @${suffix} @az`)), 2);
    assert.equal(rows().length, 3);
  }
});

Deno.test("a name that equals the shortened form of another one is a different member", () => {
  const { run, rows } = openKey(LONG);
  run("sadd @a1");
  const shortened = restOf(rows().find(({ sortKey }) => sortKey.length > MIB).sortKey);
  assert.equal(Number(run("sadd", shortened)), 1);
  assert.equal(Number(run("srem", shortened)), 1);
  assert.deepEqual(run("smembers"), ["@a1"]);
});

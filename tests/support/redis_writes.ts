// Random Redis writes that fill a key of a given type, and change it again when they are repeated.

import type { Prng } from "../../src/base/prng.ts";

export const REDIS_TYPES = ["string", "hash", "set", "zset", "list", "stream"] as const;

/** Commands without their key, for which "$" stands. Expiry times are one to two hours after `nowMs`. */
export function randomWrites(
  random: Prng,
  type: typeof REDIS_TYPES[number],
  nowMs: number,
): string[][] {
  const name = () => random.pick(["", "a", "b", "c", "d", "e", "\xff\x00", '=1,"\n']);
  const number = () => random.below(9) - 4;
  const time = () => nowMs + 3_600_000 + random.below(3_600_000);
  const group = () => random.pick(["g1", "g2"]);
  const id = () => `1-${random.below(8)}`;
  const choices = {
    string:
      () => [["set", "$", name() + number()], ["set", "$", "\xffh\x00"], ["append", "$", name()], [
        "setbit",
        "$",
        random.below(400_000),
        1,
      ]],
    hash: () => [
      ["hset", "$", name(), number(), name(), name()],
      ["hdel", "$", name()],
      ["hpexpireat", "$", time(), "fields", 3, name(), name(), name()],
      ["hpersist", "$", "fields", 1, name()],
    ],
    set: () => [["sadd", "$", name(), name()], ["srem", "$", name()]],
    zset: () => [["zadd", "$", number(), name(), number() / 3, name()], ["zrem", "$", name()]],
    list: () => [
      ["rpush", "$", name(), number()],
      ["lpush", "$", name()],
      ["ltrim", "$", 1, -1],
      ["lrem", "$", 1, name()],
    ],
    stream: () => [
      ["xadd", "$", "1-*", name(), number()],
      ["xgroup", "create", "$", group(), 0, "mkstream"],
      ["xreadgroup", "group", group(), name(), "count", 2, "streams", "$", ">"],
      ["xreadgroup", "group", group(), name(), "count", 1, "streams", "$", ">"],
      ["xclaim", "$", group(), name(), 0, id()],
      ["xack", "$", group(), id()],
      ["xdel", "$", id()],
    ],
  }[type];
  const count = 1 + random.below(type === "stream" ? 24 : 8);
  const writes = Array.from(
    { length: count },
    () => random.chance(0.3) ? choices()[0] : random.pick(choices()),
  );
  if (random.chance(0.1)) writes.unshift(["del", "$"]);
  if (random.chance(0.4)) writes.push(["pexpireat", "$", time()]);
  return writes.map((words) => words.map(String));
}

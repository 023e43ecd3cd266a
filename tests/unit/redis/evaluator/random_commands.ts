// Random commands on a few keys with a few members, so that they meet: all of them have one right answer, whatever the
// order in which a server keeps its members.

import fc from "fast-check";

const key = fc.constantFrom("k1", "k2", "k3");
const member = fc.constantFrom("a", "b", "c", "d", "ab", "");
const small = fc.integer({ min: -6, max: 6 }).map(String);
const amount = fc.oneof(
  small,
  fc.constantFrom("0.5", "-2.25", "1e3", "abc"),
);
const score = fc.oneof(small, fc.constantFrom("0.5", "inf", "-inf", "x", "(2", "(-1", "-0"));
const lex = fc.constantFrom("-", "+", "[a", "(a", "[b", "(c", "[ab", "b");
const end = fc.constantFrom("left", "right");
const values = (one: fc.Arbitrary<string>) => fc.array(one, { minLength: 1, maxLength: 4 });
const pairs = (a: fc.Arbitrary<string>, b: fc.Arbitrary<string>) =>
  fc.array(fc.tuple(a, b), { minLength: 1, maxLength: 4 }).map((all) => all.flat());
const some = (...words: string[]) => fc.subarray(words, { maxLength: 2 });

type Part = string | fc.Arbitrary<string | readonly string[]>;

function line(...parts: Part[]): fc.Arbitrary<string[]> {
  const all = parts.map((part) => typeof part === "string" ? fc.constant(part) : part);
  return fc.tuple(...all).map((words) => words.flat());
}

const strings = fc.oneof(
  line("set", key, amount, some("nx", "xx", "get", "keepttl")),
  line("set", key, amount, "ex", "1000"),
  line(fc.constantFrom("get", "getdel", "strlen", "incr", "decr", "type", "persist"), key),
  line(fc.constantFrom("incrby", "decrby", "append", "getset", "setnx"), key, amount),
  line("incrbyfloat", key, fc.constantFrom("0.5", "-3.25", "x")),
  line("setrange", key, fc.constantFrom("0", "3", "-1"), member),
  line("getrange", key, small, small),
  line(fc.constantFrom("del", "exists", "mget"), values(key)),
  line("expire", key, fc.constantFrom("1000", "2000", "0", "-1"), some("nx", "xx")),
);
const hashes = fc.oneof(
  line("hset", key, pairs(member, amount)),
  line(fc.constantFrom("hdel", "hmget"), key, values(member)),
  line(fc.constantFrom("hget", "hexists", "hstrlen"), key, member),
  line("hsetnx", key, member, amount),
  line("hincrby", key, member, small),
  line("hlen", key),
);
const sets = fc.oneof(
  line(fc.constantFrom("sadd", "srem", "smismember"), key, values(member)),
  line("smove", key, key, member),
  line("scard", key),
);
const sortedSets = fc.oneof(
  line("zadd", key, some("nx", "xx", "gt", "lt", "ch"), pairs(score, member)),
  line("zincrby", key, score, member),
  line(fc.constantFrom("zrem", "zmscore"), key, values(member)),
  line(fc.constantFrom("zrank", "zrevrank"), key, member),
  line(fc.constantFrom("zrange", "zrevrange"), key, small, small, "withscores"),
  line(fc.constantFrom("zcount", "zrangebyscore", "zremrangebyscore"), key, score, score),
  line("zrevrangebyscore", key, score, score, "withscores", "limit", small, small),
  line("zremrangebyrank", key, small, small),
  line(fc.constantFrom("zpopmin", "zpopmax"), key, fc.constantFrom("1", "2", "9")),
  line("zcard", key),
);
/** Of members with one score. */
const lexical = fc.oneof(
  line("zadd", "lex", values(member).map((all) => all.flatMap((one) => ["0", one]))),
  line(fc.constantFrom("zrangebylex", "zlexcount", "zremrangebylex"), "lex", lex, lex),
  line("zrange", "lex", lex, lex, "bylex", "rev", "limit", small, small),
);
const lists = fc.oneof(
  line(fc.constantFrom("lpush", "rpush", "lpushx", "rpushx"), key, values(member)),
  line(fc.constantFrom("lpop", "rpop"), key, fc.constantFrom("0", "1", "3")),
  line(fc.constantFrom("lrange", "ltrim"), key, small, small),
  line("lindex", key, small),
  line("lset", key, small, member),
  line("lrem", key, small, member),
  line("linsert", key, fc.constantFrom("before", "after"), member, member),
  line("lpos", key, member, "rank", fc.constantFrom("1", "-1", "2"), "count", "0"),
  line("lmove", key, key, end, end),
  line("llen", key),
);

const stream = fc.constantFrom("k1", "stream", "stream", "stream");
const entry = fc.constantFrom("1-1", "1-2", "2-0", "3-0", "5-0");
const group = fc.constantFrom("g", "h");
const reader = fc.constantFrom("a", "b");
const streams = fc.oneof(
  line("xadd", stream, entry, "f", member),
  line("xadd", stream, entry, "f", member),
  line("xdel", stream, values(entry)),
  line("xtrim", stream, fc.constantFrom("maxlen", "minid"), fc.constantFrom("0", "1", "2")),
  line("xrange", stream, "-", "+"),
  line("xgroup", "create", stream, group, fc.constantFrom("0", "$", "1-2"), "mkstream"),
  line("xgroup", "create", stream, group, "0", "mkstream"),
  line("xgroup", "destroy", stream, group),
  line("xgroup", "delconsumer", stream, group, reader),
  line("xreadgroup", "group", group, reader, "count", "2", "streams", stream, ">"),
  line("xreadgroup", "group", group, reader, "count", "2", "streams", stream, "0"),
  line("xack", stream, group, values(entry)),
  line("xclaim", stream, group, reader, "0", entry, some("force", "justid")),
  line("xautoclaim", stream, group, reader, "0", "0", "count", "2"),
  line("xpending", stream, group),
  line("xinfo", "groups", stream),
);

/** Each as its words. */
export const randomCommand: fc.Arbitrary<string[]> = fc.oneof(
  strings,
  hashes,
  sets,
  { arbitrary: sortedSets, weight: 2 },
  lexical,
  { arbitrary: lists, weight: 2 },
  { arbitrary: streams, weight: 3 },
);

// Redis commands on random keys, sent by `redis-benchmark` over its 50 connections.

import { Buffer } from "node:buffer";
import { Prng } from "../../../src/base/prng.ts";
import type { Case, Round, Setting, Store } from "./stores.ts";

type Words = (string | number)[];

/** Keys `NAME:000000000000` and so on, with the commands that create one. */
interface DataSet {
  readonly keys: number;
  create?(key: string, random: Prng): Words[];
}

const ANY = "__rand_int__";
const VALUE = "v".repeat(100);
const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));
const nameOf = (i: number): string => `name${String(i).padStart(5, "0")}`;

/** Text that compresses to no less than half. */
export function noise(random: Prng, length: number): string {
  const words = new Uint32Array(Math.ceil(length / 8));
  for (let i = 0; i < words.length; i++) words[i] = random.below(2 ** 32);
  return Buffer.from(words.buffer).toString("hex").slice(0, length);
}

function strings(keys: number, bytes: number): DataSet {
  return { keys, create: (key, random) => [["SET", key, noise(random, bytes)]] };
}

function collections(
  command: string,
  size: number,
  member: (i: number, random: Prng) => Words,
  keys = Math.min(5000, 100_000 / size),
): DataSet {
  return {
    keys,
    create: (key, random) => [[command, key, ...times(size, (i) => member(i, random)).flat()]],
  };
}

const DATA: Record<string, DataSet> = {
  string: strings(10_000, 100),
  string10k: strings(1000, 10_000),
  string200k: strings(100, 200_000),
  wide: collections("HSET", 100, (i, random) => [nameOf(i), noise(random, 1000)], 100),
  stream: {
    keys: 100,
    create: (key, random) => times(200, () => ["XADD", key, "*", "a", noise(random, 40)]),
  },
  places: collections("GEOADD", 2000, (i, at) => [13 + at.float(), 52 + at.float(), nameOf(i)], 20),
};
for (const size of [10, 100, 1000]) {
  DATA[`hash${size}`] = collections("HSET", size, (i, random) => [nameOf(i), noise(random, 40)]);
  DATA[`set${size}`] = collections("SADD", size, (i, random) => [nameOf(2 * i + random.below(2))]);
  DATA[`zset${size}`] = collections("ZADD", size, (i, random) => [random.below(1e6), nameOf(i)]);
  DATA[`list${size}`] = collections("RPUSH", size, (_, random) => [noise(random, 40)]);
}

async function run(program: string, args: Words, input?: ReadableStream<string>): Promise<string> {
  const stdin = input ? "piped" : "null";
  const options = { args: args.map(String), stdin, stdout: "piped", stderr: "piped" } as const;
  const child = new Deno.Command(program, options).spawn();
  const [{ success, stdout, stderr }] = await Promise.all([
    child.output(),
    input?.pipeThrough(new TextEncoderStream()).pipeTo(child.stdin),
  ]);
  if (success) return new TextDecoder().decode(stdout);
  throw new Error(`${program} failed: ${new TextDecoder().decode(stderr).slice(-300)}`);
}

/** Loads a data set unless the store has it. @returns The number of its keys. */
async function load(store: Store, name: string, scale: number): Promise<number> {
  const { keys = 100_000, create } = DATA[name] ?? {};
  const count = Math.ceil(keys * scale);
  if (create === undefined || store.loaded.has(name)) return count;
  store.loaded.add(name);
  const random = new Prng(name);
  function* commands(): Generator<string> {
    for (let i = 0; i < count; i++) {
      for (const words of create!(`${name}:${String(i).padStart(12, "0")}`, random)) {
        const parts = words.map((word) => `$${String(word).length}\r\n${word}\r\n`);
        yield `*${words.length}\r\n${parts.join("")}`;
      }
    }
  }
  const flags = ["-p", store.redisPort, "--pipe", "--pipe-timeout", 300];
  await run("redis-cli", flags, ReadableStream.from(commands()));
  return count;
}

/** Each round has as many requests as the one before would have sent in the wanted time. */
async function timed(store: Store, args: Words, { seconds }: Setting): Promise<Round> {
  let count = 400;
  const round: Round = async () => {
    const sent = count;
    const csv = await run("redis-benchmark", ["-p", store.redisPort, "-n", sent, "--csv", ...args]);
    const rate = Number(csv.trim().split('","').at(-7));
    count = Math.max(200, Math.ceil(Math.min(rate, 20 * sent / seconds) * seconds));
    return { rate, count: sent };
  };
  await round();
  await round();
  return round;
}

/** @param line The command, in which KEY is a random key of the data set. Names that {@link DATA} lacks start empty. */
function command(name: string, data: string, line: string, flags = ""): Case {
  const words = line.split(" ").map((word) => word === "KEY" ? `${data}:${ANY}` : word);
  return {
    name: `Redis ${name}`,
    async prepare(store, setting) {
      const keys = await load(store, data, setting.scale);
      return await timed(store, ["-r", keys, ...flags ? flags.split(" ") : [], ...words], setting);
    },
  };
}

const MIXED = ["string", "hash10", "hash100", "zset100", "list1000"];

const WHOLE_SCAN: Case = {
  name: "Redis SCAN of all keys, per key",
  async prepare(store, { scale }) {
    for (const name of MIXED) await load(store, name, scale);
    return async () => {
      const startedAt = performance.now();
      let [cursor, count] = ["0", 0];
      do {
        const page = await run("redis-cli", ["-p", store.redisPort, "SCAN", cursor, "COUNT", 1000]);
        const [next, ...keys] = page.trim().split("\n");
        [cursor, count] = [next, count + keys.length];
      } while (cursor !== "0");
      return { rate: 1000 * count / (performance.now() - startedAt), count };
    };
  },
};

const repeated = (count: number, text: string): string => times(count, () => text).join(" ");
const FIELDS = times(10, nameOf);
const COUNTER = "return(redis.call('incr',KEYS[1]))";

/** Reads come first, so that all stores have the same keys for the scans. */
export const REDIS_CASES: readonly Case[] = [
  command("GET", "string", "GET KEY"),
  command("GET, one client", "string", "GET KEY", "-c 1"),
  command("GET, pipelines of 16", "string", "GET KEY", "-P 16"),
  command("GET of 10 kB", "string10k", "GET KEY"),
  command("GET of 200 kB", "string200k", "GET KEY"),
  command("MGET of 10", "string", `MGET ${repeated(10, "KEY")}`),
  command("MGET of 100", "string", `MGET ${repeated(100, "KEY")}`),
  command("HGET", "hash100", `HGET KEY ${nameOf(7)}`),
  command("HMGET of 10", "hash100", `HMGET KEY ${FIELDS.join(" ")}`),
  ...[10, 100, 1000].map((size) => command(`HGETALL of ${size}`, `hash${size}`, "HGETALL KEY")),
  command("HGETALL of 100 kB", "wide", "HGETALL KEY"),
  ...[10, 1000].map((size) => command(`SMEMBERS of ${size}`, `set${size}`, "SMEMBERS KEY")),
  command("SINTER of 100", "set100", "SINTER KEY KEY"),
  command("ZREVRANGE of 10", "zset100", "ZREVRANGE KEY 0 9 WITHSCORES"),
  command("ZRANGE of 1000", "zset1000", "ZRANGE KEY 0 -1 WITHSCORES"),
  command("ZRANK in 1000", "zset1000", `ZRANK KEY ${nameOf(7)}`),
  ...[10, 1000].map((size) => command(`LRANGE of ${size}`, `list${size}`, "LRANGE KEY 0 -1")),
  command("XRANGE of 100", "stream", "XRANGE KEY - + COUNT 100"),
  command("GEOSEARCH", "places", "GEOSEARCH KEY FROMLONLAT 13.5 52.5 BYRADIUS 5 km ASC"),
  WHOLE_SCAN,
  command("SCAN, first 100 keys", "string", "SCAN 0 COUNT 100"),
  command("SET", "new", `SET KEY ${VALUE}`),
  command("SET, one client", "new", `SET KEY ${VALUE}`, "-c 1"),
  command("SET, pipelines of 16", "new", `SET KEY ${VALUE}`, "-P 16"),
  command("SET of 10 kB", "large", `SET KEY ${noise(new Prng("large"), 10_000)}`),
  command("MSET of 10", "new", `MSET ${repeated(10, `KEY ${VALUE}`)}`),
  command("DEL of 10", "new", `DEL ${repeated(10, "KEY")}`),
  command("EXPIRE", "string", "EXPIRE KEY 86400"),
  command("HSET of 10", "newhash", `HSET KEY ${FIELDS.join(" value ")} value`),
  command("SADD", "newset", `SADD KEY ${ANY}`),
  command("ZADD", "newzset", `ZADD KEY ${ANY} ${ANY}`),
  command("ZINTERSTORE of 100", "zset100", `ZINTERSTORE result:${ANY} 2 KEY KEY`),
  command("LPUSH", "newlist", `LPUSH KEY ${VALUE}`),
  command("XADD", "newstream", `XADD KEY * a ${VALUE}`),
  command("EVAL of a counter", "counter", `EVAL ${COUNTER} 1 KEY`),
];

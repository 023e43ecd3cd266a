// The data of a source, and a writer that keeps changing it with commands that must not be applied twice.

import { sleep } from "../../../src/base/async.ts";
import { Prng } from "../../../src/base/prng.ts";
import { IS_SOAK } from "../../support/soak.ts";
import { Client, SHARED_DATABASES } from "./support.ts";

const FILL = `
for i = 1, tonumber(ARGV[1]) do redis.call('hset', 'big:hash', 'f' .. i, i) end
for i = 1, tonumber(ARGV[2]) do
  redis.call('sadd', 'big:set', 'm' .. i)
  redis.call('zadd', 'big:zset', i / 7, 'm' .. i)
  redis.call('rpush', 'big:list', string.rep(i, 100))
end
for i = 1, 500 do
  redis.call('xadd', 'big:stream', i .. '-1', 'n', i)
  redis.call('set', 'string:' .. i, i, 'ex', 9000 + i)
  redis.call('pfadd', 'hll', i)
end
redis.call('setbit', 'big:bitmap', 4000000, 1)`;

/** Every type, in its compact and its large encoding, in database 0, and some keys in the others. */
export async function fill(
  source: Client,
  hashFields: number,
  members: number,
  hasFieldTtls: boolean,
) {
  await source.all([
    ["EVAL", FILL, 0, hashFields, members],
    ["SET", "", "empty key"],
    ["SET", "\xff\x00\r\n", "\xff\xfe\x00"],
    ...["HSET hash a 1 b 2", "SADD numbers 1 2 70000", "SADD set a b", "RPUSH list a 1 b"],
    ...["ZADD zset -inf a 0.1 b 1e300 c", "GEOADD geo 13.36 38.11 p", "PEXPIRE big:zset 9000000"],
    ...["XGROUP CREATE big:stream g 0", "XREADGROUP GROUP g c COUNT 20 STREAMS big:stream >"],
    // Pending entries that are no longer in the stream.
    ...[
      "XTRIM big:stream MAXLEN 495",
      "XDEL big:stream 9-1",
      "XGROUP CREATE no-entries g $ MKSTREAM",
    ],
    ...["SELECT 1", "SET hash other", "RPUSH queue a b", "EXPIRE queue 9000"],
    // These databases share the table of database 0, and have keys with the same names.
    ...SHARED_DATABASES.flatMap((
      db,
    ) => [`SELECT ${db}`, `SET hash ${db} EX 9000`, `SADD list ${db}`]),
    ["RPUSH", "big:list", ...Array.from({ length: 100 }, (_, i) => `${i}`.repeat(2000))],
    ...["XADD big:stream 1-1 n 1", "XGROUP CREATE big:stream g 0", "SELECT 0"],
  ]);
  if (!hasFieldTtls) return;
  const fields = Array.from({ length: 600 }, (_, i) => `f${i} ${i}`).join(" ");
  await source.all([
    ...[`HSET big:fields ${fields}`, "HEXPIRE big:fields 9000 FIELDS 2 f1 f2"],
    "HEXPIRE hash 9000 FIELDS 1 a",
  ]);
}

const COMMANDS = [
  ...[
    "INCR counter:#",
    "APPEND text:# x",
    "SET string:# new",
    "SET brief:# v PX 30",
    "DEL string:#",
  ],
  ...["MSET a:# 1 b:# 2", "INCRBYFLOAT float:# 0.1", "PFADD hll %", "SETBIT big:bitmap % 1"],
  ...["HINCRBY big:hash f# 1", "HDEL big:hash f%", "HSET small:# f% v", "EXPIRE small:# 9000"],
  ...["RPUSH big:list %", "LPOP big:list", "LMOVE big:list taken LEFT RIGHT", "LTRIM taken -5 -1"],
  ...[
    "ZINCRBY big:zset 0.1 m#",
    "ZPOPMIN big:zset",
    "PEXPIRE big:zset 9000000",
    "ZUNIONSTORE z:# 1 zset",
  ],
  ...["SPOP big:set", "SADD big:set %", "SMOVE big:set set m%", "SORT numbers STORE sorted:#"],
  ...["XADD big:stream MAXLEN ~ 600 * n %", "XREADGROUP GROUP g c# COUNT 2 STREAMS big:stream >"],
  ...["XAUTOCLAIM big:stream g d 0 0 COUNT 2", "COPY list copy:# DB 1 REPLACE", "MOVE a:# 1"],
  ...[
    "SELECT 1;INCR counter:#;SELECT 0",
    "SELECT 2;INCR counter:#;MOVE counter:1 15;SELECT 0",
    "MULTI;INCR tx:a;SELECT 15;INCR tx:a;RPUSH big:list %;SELECT 0;EXEC",
    "MULTI;INCR tx:a;INCR tx:b;EXEC",
    "SET from %;RENAME from to:#",
  ],
  ...[
    "EVAL return(redis.call('rpush','script',redis.call('incr','script:n'))) 0",
    "PUBLISH news %",
  ],
];
const FIELD_TTL_COMMANDS = [
  ...["HSETEX big:fields EX 9000 FIELDS 1 f% v", "HSETEX big:fields PX 20 FIELDS 1 brief# v"],
  ...[
    "HEXPIRE big:fields 9000 FIELDS 1 f#",
    "HPERSIST big:fields FIELDS 1 f#",
    "HGETDEL big:fields FIELDS 1 f%",
  ],
  ...["HINCRBY hash a 1", "MSETEX 2 c:# 1 d:# 2 EX 9000"],
];
const REDIS_8_COMMANDS = [
  ...[
    "XADD big:stream IDMP p # * n 1",
    "XADD big:stream ACKED MAXLEN 700 * n 2",
    "INCREX n:# EX 9000",
  ],
  ...[
    "XACKDEL big:stream g DELREF IDS 1 #-1",
    "XDELEX big:stream IDS 1 1#-1",
    "BITOP DIFF bits text:1 text:2",
  ],
];

/** Returns a function that draws commands. In a command, # is one of a few numbers and % one of many. */
export function randomWrites(program: string, seed: number) {
  const commands = [
    ...COMMANDS,
    ...program === "redis" ? [] : FIELD_TTL_COMMANDS,
    ...program === "redis8" ? REDIS_8_COMMANDS : [],
  ];
  const prng = new Prng(seed);
  const pick = (count: number) => Math.floor(prng.float() * count);
  return (length: number): string[] =>
    Array.from({ length }, () => commands[pick(commands.length)])
      .flatMap((line) =>
        line.replaceAll("#", `${pick(20)}`).replaceAll("%", `${pick(3000)}`).split(";")
      );
}

/** Writes until it is stopped. */
export async function startWriter(address: string, program: string, seed: number) {
  const client = await Client.open(address);
  const draw = randomWrites(program, seed);
  let isStopped = false;
  const writing = (async () => {
    using _ = client;
    while (!isStopped) {
      await client.all(draw(10));
      await sleep(IS_SOAK ? 40 : 250);
    }
  })();
  const stop = () => {
    isStopped = true;
    return writing;
  };
  return { stop, [Symbol.asyncDispose]: stop };
}

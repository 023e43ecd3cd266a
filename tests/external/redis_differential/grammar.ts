// The commands that the differential test generates. Each has one correct reply, up to the order that comparison.ts ignores.
//
// In a template, "a|b" is a choice, "a,b" a sequence within one alternative, "x?" optional, "x+" one to four repetitions, and "$x" a
// key of the type x or a value from VALUES.

import type { Prng } from "../../../src/base/prng.ts";

/** Keys of these types are also used with the commands of other types. */
export const MIXED_TYPES = ["string", "hash", "set", "zset", "list", "stream"] as const;
/** `lex` is a sorted set with equal scores. The bytes of a HyperLogLog and the scores of positions are not compared. */
export const KEY_TYPES = [...MIXED_TYPES, "lex", "hll", "geo"] as const;
export type KeyType = (typeof KEY_TYPES)[number];

/** 2100-01-01, in Unix seconds. Absolute expiry times lie after it and are compared exactly. */
export const FAR_FUTURE = 4_102_444_800;

/** The members of large collections. Most are invalid UTF-8, and differ only in their invalid bytes. */
export const numberedMember = (n: number) => String.fromCharCode(0x80 + (n >> 7), 0x80 + n % 128);

export const GROUPS = ["g", "\xff"];
// None starts with NUL, which SORT in Redis takes for the number 0.
const MEMBERS = [
  "",
  "a",
  "b",
  "ab",
  "1",
  "-7",
  "10",
  "\xff\x00",
  "a\x00",
  "\xff",
  "\xfe",
  "\xc3\xa9",
  "\r\n",
];
const oneOf = (...words: readonly string[]) => (random: Prng) => random.pick(words);
const between = (min: number, max: number) => (random: Prng) =>
  String(min + random.below(max - min + 1));
const mostly =
  (usual: (random: Prng) => string, rare: (random: Prng) => string) => (random: Prng) =>
    random.chance(0.85) ? usual(random) : rare(random);

const member = mostly(oneOf(...MEMBERS), (random) => numberedMember(random.below(3000)));
const int = mostly(between(-6, 6), oneOf("100", "-1000", "x", "", "1.5"));
// Binary fractions have the same decimal text in every floating-point format.
const score = mostly(between(-4, 4), oneOf("0.5", "-2.25", "1e3", "inf", "-inf", "700", "x"));

export const VALUES: Readonly<Record<string, (random: Prng) => string>> = {
  member,
  int,
  score,
  value: mostly(mostly(member, int), (random) => numberedMember(random.below(99)).repeat(150)),
  index: mostly(between(-5, 5), between(-3500, 3500)),
  count: mostly(between(0, 4), oneOf("-1", "130", "1200")),
  float: oneOf("0.5", "-3.25", "2", "x"),
  bound: (random) => (random.chance(0.3) ? "(" : "") + score(random),
  lexBound: mostly(
    (random) => random.pick(["[", "("]) + member(random),
    oneOf("-", "+", "-", "+", "a"),
  ),
  offset: mostly(between(0, 20), oneOf("-1", "300", "5000")),
  field: oneOf("u1", "u8", "i5", "i16", "u63", "i64"),
  seconds: oneOf("100000", "200000", "300000", "0", "-1"),
  millis: oneOf("100000000", "200000000", "0"),
  atSeconds: mostly((random) => String(FAR_FUTURE + random.below(5)), oneOf("1")),
  atMillis: mostly((random) => String(FAR_FUTURE * 1000 + random.below(5000)), oneOf("1")),
  id: mostly((random) => `${1 + random.below(12)}-${random.below(2)}`, between(0, 3000)),
  group: oneOf(...GROUPS),
  consumer: oneOf("c", "\xfe", "\xfd"),
  longitude: between(-20, 20),
  latitude: between(-20, 20),
};

export const TEMPLATES: readonly string[] = `
  del|unlink|exists|touch $any+
  type|persist|ttl|pttl|expiretime|pexpiretime $any
  rename|renamenx $any $any
  copy $any $any replace?
  expire $any $seconds nx|xx?
  pexpire $any $millis nx|xx?
  expireat $any $atSeconds nx|xx|gt|lt?
  pexpireat $any $atMillis nx|xx|gt|lt?
  sort|sort_ro $list|$set|$zset limit,$int,$count? desc?
  sort $list|$set|$zset alpha desc? store $list

  set $string $value nx|xx? get? keepttl|ex,$seconds|px,$millis|exat,$atSeconds|pxat,$atMillis?
  set|setnx|getset|append $string $value
  setex $string $seconds $value
  get|getdel|strlen|incr|decr $string
  getex $string persist|ex,$seconds|pxat,$atMillis?
  incrby|decrby $string $int
  incrbyfloat $string $float
  mset|msetnx $string,$value+
  mget $string+
  setrange $string $offset $member
  bitfield_ro $string get,$field,$offset+
  getrange|substr $string $index $index
  setbit $string $offset 0|1
  getbit $string $offset
  bitcount $string $index,$index|$index,$index,bit?
  bitpos $string 0|1 $index|$index,$index|$index,$index,bit?
  bitop and|or|xor $string $string+
  bitop not $string $string
  bitfield $string get,$field,$offset|set,$field,$offset,$int|incrby,$field,$offset,$int|overflow,sat|overflow,fail+

  hset|hset|hmset $hash $member,$value+
  hsetnx $hash $member $value
  hdel|hmget $hash $member+
  hget|hexists|hstrlen $hash $member
  hincrby $hash $member $int
  hincrbyfloat $hash $member $float
  hlen|hgetall|hkeys|hvals $hash
  hrandfield $hash 0|20000

  sadd $set $member+
  sadd|srem|smismember $set $member+
  sismember $set $member
  scard|smembers $set
  smove $set $set $member
  sinter|sunion|sdiff $set+
  sinterstore|sunionstore|sdiffstore $set $set+
  sintercard 2 $set $set limit,$count?
  spop|srandmember $set 0|20000

  zadd $zset $score,$member+
  zadd $zset nx|xx? gt|lt? ch? $score,$member+
  zadd $zset nx|xx|gt|lt? incr $score $member
  zincrby $zset $score $member
  zrem|zmscore $zset $member+
  zscore|zrank|zrevrank $zset $member
  zcard $zset
  zrandmember $zset 0|20000
  zrange|zrevrange $zset $index $index withscores?
  zrange $zset $bound $bound byscore rev? limit,$int,$count? withscores?
  zrangebyscore|zrevrangebyscore $zset $bound $bound withscores? limit,$int,$count?
  zcount|zremrangebyscore $zset $bound $bound
  zremrangebyrank $zset $index $index
  zrangestore $zset $zset $index,$index|$bound,$bound,byscore rev?
  zpopmin|zpopmax $zset $count?
  zmpop 2 $zset $zset min|max count,$count?
  zunion|zinter 2 $zset $zset|$set weights,$int,$int? aggregate,min|aggregate,max? withscores?
  zunionstore|zinterstore $zset 2 $zset $zset|$set weights,1,2? aggregate,min|aggregate,max?
  zdiff 2 $zset $zset withscores?
  zdiffstore $zset 2 $zset $zset
  zintercard 2 $zset $zset limit,$count?
  zadd $lex 0,$member+
  zlexcount|zremrangebylex $lex $lexBound $lexBound
  zrangebylex|zrevrangebylex $lex $lexBound $lexBound limit,$int,$count?

  lpush|rpush $list $value+
  lpush|rpush|lpushx|rpushx $list $member+
  lpop|rpop $list $count?
  lrange|lrange|ltrim $list $index $index
  lindex $list $index
  lset $list $index $value
  lrem $list $int $member
  linsert $list before|after $member $value
  lpos $list $member rank,$int? count,$count? maxlen,$count?
  lmove $list $list left|right left|right
  rpoplpush $list $list
  lmpop 2 $list $list left|right count,$count?
  llen $list

  xadd $stream nomkstream? maxlen,$count|minid,$id? $nextId $member,$value+
  xadd $stream $nextId $member,$value+
  xadd $stream $id $member $value
  xdel $stream $id+
  xtrim $stream maxlen,$count|minid,$id
  xlen $stream
  xrange $stream -|$id +|$id count,$count?
  xrevrange $stream +|$id -|$id count,$count?
  xread count,$count? streams $stream $stream $id $id
  xgroup create $stream $group 0|$id mkstream?
  xgroup create $stream $group 0 mkstream
  xreadgroup group $group $consumer count,3 streams $stream >
  xgroup setid $stream $group 0|$id
  xgroup createconsumer|delconsumer $stream $group $consumer
  xreadgroup group $group $consumer count,2|count,100 noack? streams $stream >|>|0
  xack $stream $group $id+
  xclaim $stream $group $consumer 0 $id+ force? justid?
  xautoclaim $stream $group $consumer 0 0|$id count,2? justid?
  xpending $stream $group

  pfadd $hll $member+
  pfcount $hll+
  pfmerge $hll $hll+
  geoadd $geo nx|xx? ch? $longitude,$latitude,$member+
  geodist $geo $member $member km?
  geohash|geopos $geo $member+
  geosearch $geo fromlonlat,$longitude,$latitude|frommember,$member byradius,1500,km|bybox,2000,900,km withdist? withhash?
`.split("\n").map((line) => line.trim()).filter((line) => line !== "");

// Turns a seed into steps: commands, pipelines, MULTI, WATCH, scripts, expiry and large collections. The steps depend only on the
// seed, never on a reply, so that a seed replays a failure.

import { Prng } from "../../../src/base/prng.ts";
import {
  KEY_TYPES,
  type KeyType,
  MIXED_TYPES,
  numberedMember,
  TEMPLATES,
  VALUES,
} from "./grammar.ts";
import {
  INLINE_BYTES_MAX,
  INLINE_FIELDS_MAX,
} from "../../../src/redis/evaluator/formats/inline_fields.ts";

export interface Command {
  readonly words: readonly string[];
  /** For EXEC and scripts: the commands whose replies make up the reply. */
  readonly inner?: readonly Command[];
}

/** Commands that one of two clients sends as a pipeline. */
export interface Batch {
  readonly client: 0 | 1;
  readonly commands: readonly Command[];
  /** The pause after the replies, in which short TTLs expire. */
  readonly pauseMs?: number;
}

export interface Step {
  readonly batches: readonly Batch[];
  /** All keys that the step names. */
  readonly keys: readonly string[];
  /** It builds large collections. */
  readonly isLarge?: boolean;
}

/** Runs the commands in ARGV, each preceded by its length. With `pcall` it never fails, which would roll it back only here. */
const RUN_COMMANDS = `local replies, at = {}, 1
while at <= #ARGV do
  local count = tonumber(ARGV[at])
  replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + count))
  at = at + count + 1
end
return replies`;

/** Writes that depend on what the script has read and written before. */
const MOVE_ELEMENTS = `if redis.call('type', KEYS[1]).ok ~= 'list' then return false end
local moved = 0
for i, value in ipairs(redis.call('lrange', KEYS[1], 0, ARGV[1])) do
  if type(redis.pcall('hset', KEYS[2], value, i)) == 'number' then
    moved = moved + #redis.call('lpop', KEYS[1])
  end
end
return {moved, redis.call('llen', KEYS[1]), redis.pcall('hlen', KEYS[2])}`;

const LARGE_TYPES = ["list", "hash", "set", "zset", "stream"] as const;
/** Every so many steps, the next type gets a large collection. */
const LARGE_EVERY = 20;
const EXPIRY_MS = 5;
const SUFFIXES = ["\xff", "\xfe", "\x00\r\n"];

const command = (...words: string[]): Command => ({ words });

export class Generator {
  readonly #random: Prng;
  /** Sets of keys that one step may combine. */
  readonly #groups: readonly Record<KeyType, string[]>[];
  #group: Record<KeyType, string[]>;
  #used = new Set<string>();
  #steps = 0;
  #lastId = 0;

  /**
   * @param prefix Starts every key.
   * @param isCluster The keys of a step share a hash slot. Otherwise only some keys share a hash tag.
   */
  constructor(seed: string, prefix: string, isCluster: boolean) {
    this.#random = new Prng(seed);
    this.#groups = (isCluster ? ["{a}", "{b}", "{\xff}"] : [""]).map((tag) => {
      const keysOf = (type: KeyType) =>
        SUFFIXES.map((suffix, i) => `${prefix}${tag || (i === 0 ? "" : "{t}")}${type}${suffix}`);
      return Object.fromEntries(KEY_TYPES.map((type) => [type, keysOf(type)])) as never;
    });
    this.#group = this.#groups[0]!;
  }

  /** All keys that steps may name. */
  get keys(): { readonly key: string; readonly type: KeyType }[] {
    return this.#groups.flatMap((group) =>
      KEY_TYPES.flatMap((type) => group[type].map((key) => ({ key, type })))
    );
  }

  next(): Step {
    this.#group = this.#random.pick(this.#groups);
    this.#used = new Set();
    const round = this.#steps++ / LARGE_EVERY;
    const batches = Number.isInteger(round)
      ? this.#large(LARGE_TYPES[round % LARGE_TYPES.length]!)
      : this.#ordinary();
    return { batches, keys: [...this.#used], isLarge: Number.isInteger(round) };
  }

  #ordinary(): Batch[] {
    if (this.#steps % LARGE_EVERY === 0) return this.#aroundInlineLimits();
    const kind = this.#random.below(100);
    if (kind < 20) return [{ client: 0, commands: this.#commands(1) }];
    if (kind < 50) return [{ client: 0, commands: this.#commands(12) }];
    if (kind < 67) return [{ client: 0, commands: this.#multi(this.#commands(8)) }];
    if (kind < 80) return this.#watched();
    if (kind < 93) return [{ client: 0, commands: [this.#script(this.#commands(6))] }];
    if (kind < 97) {
      const words = [this.#key("list"), this.#key("hash"), this.#random.pick(["2", "200"])];
      return [{ client: 0, commands: [command("eval", MOVE_ELEMENTS, "2", ...words)] }];
    }
    const key = this.#key("any");
    return [
      { client: 0, commands: [command("pexpire", key, String(EXPIRY_MS))], pauseMs: 5 * EXPIRY_MS },
      { client: 1, commands: [command("exists", key), this.#commandOn(key)] },
    ];
  }

  /** Fills a key with thousands of elements, copies and renames it to other partitions, and extends it in a transaction. */
  #large(type: (typeof LARGE_TYPES)[number]): Batch[] {
    const [first, second, third] = this.#group[type] as [string, string, string];
    for (const key of [first, second, third]) this.#used.add(key);
    const add = (key: string, from: number, count: number): Command[] => {
      const members = Array.from({ length: count }, (_, i) => numberedMember(from + i));
      if (type === "stream") {
        return members.map((one) => command("xadd", key, this.#id(), one, one));
      }
      const name = { list: "rpush", hash: "hset", set: "sadd", zset: "zadd" }[type];
      const isPaired = type === "hash" || type === "zset";
      const words = members.flatMap((one, i) => isPaired ? [String(from + i >> 1), one] : [one]);
      return [command(name, key, ...type === "hash" ? words.reverse() : words)];
    };
    const size = 1000 + this.#random.below(type === "stream" ? 200 : 2000);
    const additions = Array.from({ length: 300 }, (_, i) => i);
    return [
      [command("del", first, second, third)],
      add(first, 0, size),
      [command("rename", first, second), command("copy", second, first)],
      this.#multi([...add(third, 0, 1), ...additions.flatMap((i) => add(first, size + i, 1))]),
    ].map((commands) => ({ client: 0, commands }));
  }

  /** Takes a hash to each limit of the inline encoding, beyond it and back, and then empties it, so that it starts inline again. */
  #aroundInlineLimits(): Batch[] {
    const [key, copy] = this.#group.hash as [string, string];
    this.#used.add(key).add(copy);
    const names = Array.from({ length: INLINE_FIELDS_MAX }, (_, i) => numberedMember(i));
    const fillings = [names.flatMap((name) => [name, "1"]), ["", "x".repeat(INLINE_BYTES_MAX - 4)]];
    return fillings.map((pairs) => {
      const commands = [
        command("del", key),
        command("hset", key, ...pairs),
        command("hincrby", key, "beyond", "1"),
        command("hdel", key, "beyond"),
        command("hdel", key, "", ...names),
        command("hset", key, ...pairs),
      ].flatMap((
        one,
      ) => [
        one,
        command("copy", key, copy, "replace"),
        command("hgetall", copy),
        command("hlen", key),
      ]);
      return { client: 0, commands: this.#random.chance(0.5) ? commands : this.#multi(commands) };
    });
  }

  #multi(inner: readonly Command[]): Command[] {
    const ending = this.#random.below(inner.length > 100 ? 1 : 20);
    const queued = [command("multi"), ...inner];
    if (ending === 19) return [...queued, command("discard")];
    if (ending === 18) return [...queued, command("get"), command("exec")];
    return [...queued, { words: ["exec"], inner }];
  }

  /** Another client may or may not change a watched key before EXEC. */
  #watched(): Batch[] {
    const keys = [this.#key("any"), this.#key("any")];
    const others = [this.#commandOn(keys[0]!), this.#commandOn(keys[1]!)];
    const client = this.#random.chance(0.8) ? 1 : 0;
    // The compatibility page lists how these commands differ under WATCH.
    const commands = others.slice(this.#random.below(2)).filter(({ words }) =>
      words[0] !== "xgroup" && words[0] !== "pfcount" &&
      !(words[0] === "bitfield" && words.includes("fail"))
    );
    return [
      { client: 0, commands: [command("watch", ...keys)] },
      { client, commands },
      { client: 0, commands: this.#multi(this.#commands(4)) },
    ];
  }

  #script(inner: readonly Command[]): Command {
    // Outside a cluster, every other script declares only its first key.
    const keys = [...this.#used].slice(
      0,
      this.#groups.length === 1 && this.#steps % 2 === 0 ? 1 : undefined,
    );
    const args = inner.flatMap(({ words }) => [String(words.length), ...words]);
    return { words: ["eval", RUN_COMMANDS, String(keys.length), ...keys, ...args], inner };
  }

  #commands(max: number): Command[] {
    return Array.from({ length: 1 + this.#random.below(max) }, () => this.#command());
  }

  #commandOn(key: string): Command {
    for (;;) {
      const found = this.#command();
      if (found.words.includes(key)) return found;
    }
  }

  #command(): Command {
    const tokens = this.#random.pick(TEMPLATES).split(" ");
    return { words: tokens.flatMap((token) => this.#expand(token)) };
  }

  #expand(token: string): string[] {
    const random = this.#random;
    if (token.endsWith("?")) return random.chance(0.5) ? this.#expand(token.slice(0, -1)) : [];
    if (token.endsWith("+")) {
      const repeats = Array.from({ length: 1 + random.below(4) }, () => token.slice(0, -1));
      return repeats.flatMap((one) => this.#expand(one));
    }
    return random.pick(token.split("|")).split(",").map((word) => {
      if (!word.startsWith("$")) return word;
      const name = word.slice(1);
      return name === "nextId" ? this.#id() : VALUES[name]?.(random) ?? this.#key(name as KeyType);
    });
  }

  #key(wanted: KeyType | "any"): string {
    const isMixed = (MIXED_TYPES as readonly string[]).includes(wanted);
    const isAny = wanted === "any" || (isMixed && this.#random.chance(0.03));
    const key = this.#random.pick(this.#group[isAny ? this.#random.pick(MIXED_TYPES) : wanted]);
    this.#used.add(key);
    return key;
  }

  #id(): string {
    return `${++this.#lastId}-${this.#random.pick(["0", "1", "*"])}`;
  }
}

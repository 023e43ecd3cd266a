// Random commands that take a sorted set and a string across the thresholds of their encodings, with the replies that simple
// models give. The models share no code with the evaluator.

import { Buffer } from "node:buffer";

/** A command and its reply. */
const step = (words, reply) => ({ words: words.flat().map(String), reply });

/** A sorted array. */
export class SortedSetModel {
  members = [];
  #names = 0;

  /** @param scores The number of different scores. With one, ranges of names are tested too. */
  constructor(readonly key, readonly random, readonly scores = 3000) {}

  /** Adds new members, and gives other scores to some old ones. */
  add(count, updates = 0) {
    const { random, members } = this;
    const changed = Array.from({ length: members.length && updates }, () => random.pick(members));
    for (let i = 0; i < count; i++) {
      members.push({ name: `m${(this.#names++ * 7919) % 1_000_003}` });
      changed.push(members.at(-1));
    }
    // Half of the commands fill one part of the set.
    const spread = random.chance(0.5) ? this.scores : Math.ceil(this.scores / 100);
    const lowest = random.below(this.scores - spread + 1) - 10;
    const words = changed.flatMap((one) => [one.score = lowest + random.below(spread), one.name]);
    members.sort((a, b) => a.score - b.score || (a.name < b.name ? -1 : 1));
    return step(["zadd", this.key, words], count);
  }

  removeRanks(first, count) {
    const { length } = this.members.splice(first, count);
    return step(["zremrangebyrank", this.key, first, first + count - 1], length);
  }

  write() {
    const { random, members, key } = this;
    if (members.length < 50 || random.chance(0.55)) {
      return this.add(random.pick([1, 1, 20, 600]), 3);
    }
    const at = random.below(members.length - 1);
    const count = Math.min(random.pick([1, 30, 700]), members.length - 1 - at);
    if (random.chance(0.5)) return this.removeRanks(at, count);
    return step(["zrem", key, members.splice(at, count).map(({ name }) => name)], count);
  }

  read() {
    const { random, key } = this;
    const rev = random.pick(["", "rev"]);
    const all = rev ? this.members.toReversed() : this.members;
    const names = (some, from) => some.slice(from, from + 3).map(({ name }) => name);
    const at = random.below(all.length);
    const isLex = this.scores === 1 && random.chance(0.7);
    const valueOf = (one) => isLex ? one.name : one.score;
    const [min, max] = [0, 1].map((half) =>
      random.chance(0.3)
        ? undefined
        : valueOf(this.members[(random.below(all.length) + half * all.length) >> 1])
    );
    const within = all.filter((one) => !(valueOf(one) <= min) && !(valueOf(one) > max));
    const bounds = [
      min === undefined ? isLex ? "-" : "-inf" : `(${min}`,
      max === undefined ? isLex ? "+" : "+inf" : isLex ? `[${max}` : max,
    ];
    return random.pick([
      step([`z${rev}rank`, key, all[at].name], at),
      step([`z${rev}range`, key, at - random.pick([0, all.length]), at + 2], names(all, at)),
      step([isLex ? "zlexcount" : "zcount", key, bounds], within.length),
      step(
        [
          `z${rev}rangeby${isLex ? "lex" : "score"}`,
          key,
          rev ? bounds.toReversed() : bounds,
          "limit",
          at,
          3,
        ],
        names(within, at),
      ),
    ]);
  }

  /** Grows beyond the size that gets an index, shrinks below the size that keeps one, and does so again. */
  *steps(count) {
    for (let round = 0; round < 2; round++) {
      yield this.add(3500);
      for (let i = 0; i < count / 2; i++) {
        yield this.random.chance(0.3) ? this.write() : this.read();
      }
      while (this.members.length > 200) yield this.removeRanks(100, 900);
      yield this.read();
    }
  }
}

/** A buffer. Its bytes stay below 128 unless `isBinary`. */
export class StringModel {
  value = Buffer.alloc(0);

  constructor(readonly key, readonly random, readonly isBinary = true) {}

  #text(length) {
    return "".padEnd(
      length,
      this.random.pick(["\0", "ab\0", "xyz12", this.isBinary ? "\xff" : "~"]),
    );
  }

  /** Mostly next to a chunk boundary. */
  #offset(end) {
    const at = this.random.below(end);
    return this.random.chance(0.4)
      ? at
      : Math.min(end - 1, Math.max(0, at - at % 8192 + this.random.below(5) - 3));
  }

  #grow(length) {
    if (length > this.value.length) this.value = Buffer.concat([this.value], length);
  }

  #bit(at) {
    return (this.value[at >> 3] >> (7 - at % 8)) & 1;
  }

  set(length) {
    const text = this.#text(length);
    this.value = Buffer.from(text, "latin1");
    return step(["set", this.key, text], "OK");
  }

  write() {
    const { random, key } = this;
    const name = random.pick(["append", "setrange", "setbit", "bitfield"]);
    const at = name === "append"
      ? this.value.length
      : this.#offset(this.value.length + random.pick([1, 1, 30_000]));
    if (name === "setbit") {
      const [offset, bit] = [8 * at + 7 - random.below(this.isBinary ? 8 : 7), random.below(2)];
      this.#grow(at + 1);
      const old = this.#bit(offset);
      this.value[at] ^= (old ^ bit) << (7 - offset % 8);
      return step([name, key, offset, bit], old);
    }
    if (name === "bitfield") {
      const number = random.below(2 ** 31) & 0x7f7f7f7f;
      this.#grow(at + 4);
      const old = this.value.readUInt32BE(at);
      this.value.writeUInt32BE(number, at);
      return step([name, key, "set", "u32", 8 * at, number, "get", "u16", 8 * at + 16], [
        old,
        number & 0xffff,
      ]);
    }
    const text = this.#text(random.pick([1, 5, 18_000]));
    this.#grow(at + text.length);
    this.value.write(text, at, "latin1");
    return step([name, key, name === "append" ? [] : at, text], this.value.length);
  }

  read() {
    const { random, key, value } = this;
    const [first, last] = [0, 1].map(() => 8 * this.#offset(value.length) + random.below(8)).sort((
      a,
      b,
    ) => a - b);
    const ones = (from, to) => {
      let sum = 0;
      while (from <= to) sum += this.#bit(from++);
      return sum;
    };
    const find = (bit) => {
      let at = first;
      while (at <= last && this.#bit(at) !== bit) at++;
      return step(["bitpos", key, bit, first, last, "bit"], at > last ? -1 : at);
    };
    return random.pick([
      () => step(["strlen", key], value.length),
      () => step(["getbit", key, first], this.#bit(first)),
      () =>
        step(
          ["getrange", key, first >> 3, last >> 3],
          value.toString("latin1", first >> 3, (last >> 3) + 1),
        ),
      () => step(["bitcount", key, first, last, "bit"], ones(first, last)),
      () => step(["bitcount", key], ones(0, 8 * value.length - 1)),
      () => find(0),
      () => find(1),
    ])();
  }

  /** Becomes chunked by a write, a read and a TTL change, and plain again by SET. */
  *steps(count) {
    const { key } = this;
    for (const length of [16_383, 262_145, 262_146, 5]) {
      yield this.set(length);
      yield length === 262_146 ? step(["expire", key, 90_000], 1) : this.read();
      for (let i = 0; i < count / 4; i++) {
        yield this.random.chance(0.4) ? this.write() : this.read();
      }
      yield step(["get", key], this.value.toString("latin1"));
    }
  }
}

// One large command beside a client that reads and writes its keys, and a checker: all replies and the final values must be those of
// running the command as one ordinary write at some time between its call and its reply.

import assert from "node:assert/strict";
import { sleep } from "../../../src/base/async.ts";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { doubleText } from "../../../src/redis/evaluator/values/reply.ts";
import { MapContext } from "../../unit/redis/evaluator/map_context.ts";

/** The row budget of the gateways, far below the size of the keys. */
export const ROWS_MAX = 5;
const SIZE = 90;

const range = (map) => Array.from({ length: SIZE }, (_, i) => map(i));

/** For each type: how key A is filled, written and read. "#" is a new number. */
const TYPES = {
  zset: {
    fill: [`zadd A ${range((i) => `${i} m${100 + i}`).join(" ")}`],
    writes: ["zadd A 40.# m140.#"],
    reads: ["zcard A", "zscore A m110", "zscore A m180"],
    content: ["zrange A 0 -1 withscores", "zrangebylex A - +"],
  },
  set: {
    fill: [`sadd A ${range((i) => i).join(" ")}`],
    writes: ["sadd A 10#"],
    reads: ["scard A"],
    content: ["smembers A"],
  },
  list: {
    fill: [`rpush A ${range((i) => i % 7 === 3 ? "x" : i).join(" ")}`],
    writes: ["rpush A x", "lpush A n#"],
    reads: ["llen A", "lindex A 20", "lindex A -20"],
    content: ["lrange A 0 -1"],
  },
  stream: {
    fill: [
      ...range((i) => `xadd A ${i + 1} f v`),
      "xgroup create A g 0",
      "xreadgroup group g c count 80 streams A >",
    ],
    writes: ["xack A g #"],
    reads: ["xlen A"],
    content: ["xrange A - +", "xpending A g"],
  },
};

export const DRAFTS = [
  ["zset", "rename A B"],
  ["list", "copy A B replace"],
  ["stream", "rename A B"],
  ["set", "sunionstore B A B"],
  ["zset", "zunionstore A 2 A B weights 2 1"],
  ["zset", "zrangestore B A 5 -5"],
  ["list", "sort A alpha store B"],
];

export const EDITS = [
  ["zset", "zremrangebyscore A 5 85"],
  ["zset", "zremrangebyrank A 30 -4"],
  ["zset", "zpopmax A 70"],
  ["list", "lrem A 0 x"],
  ["list", "linsert A after 40 new"],
  ["list", "lmpop 2 none A right count 80"],
  ["stream", "xtrim A minid 70 delref"],
  ["stream", "xgroup delconsumer A g c"],
  ["zset", `zadd A ch ${range((i) => `${i % 9} m${140 + i}`).join(" ")}`],
  ["list", `lpush A ${range((i) => i).join(" ")}`],
  ["set", `srem A ${range((i) => i + 5).join(" ")}`],
];

/** A reply of the evaluator as a RESP2 client sees it. */
function seen(reply) {
  if (reply.kind === "error") return `-${reply.text}`;
  if (reply.kind === "bytes") return fromUtf8(reply.value);
  if (reply.kind === "double") return doubleText(reply.value);
  return reply.items?.map(seen) ?? reply.text ?? reply.value ?? null;
}

let trials = 0;

export class Trial {
  readonly keys = { A: `a${++trials}`, B: `b${trials}` };
  readonly #type;
  readonly #model = new MapContext();
  readonly #history = [];
  readonly #large;
  #numbers = 0;

  constructor([type, line], readonly draw) {
    this.#type = TYPES[type];
    this.#large = { words: this.#words(line), sentAt: Infinity, repliedAt: Infinity };
  }

  #words(line: string): string[] {
    return line.replaceAll("#", String(this.#numbers += Number(line.includes("#")))).split(" ").map(
      (word) => this.keys[word] ?? word,
    );
  }

  #apply(rows, [name, ...args]) {
    this.#model.rows = new Map(rows);
    return { reply: seen(this.#model.run({ name, args: args.map(utf8) })), rows: this.#model.rows };
  }

  /** Gives A its content and a TTL, and B an old value. */
  async fill(client): Promise<void> {
    const { fill } = this.#type;
    const old = fill[0].replace("A", "B").split(" ").slice(0, fill.length > 1 ? 5 : 4).join(" ");
    const commands = [...fill, old, "expireat A 4000000000"].map((line) => this.#words(line));
    assert.deepEqual(
      (await client.pipeline(commands)).filter((reply) => reply instanceof Error),
      [],
    );
    for (const words of commands) this.#apply(this.#model.rows, words);
    this.initial = this.#model.rows;
  }

  async #send(client, op) {
    op.sentAt = performance.now();
    const [reply] = await client.pipeline([op.words]);
    const error = reply instanceof Error ? reply.message : "";
    if (error.startsWith("UNKNOWN")) return op;
    op.repliedAt = performance.now();
    op.isSkipped = /^TRYAGAIN/.test(error);
    op.reply = error === "" ? reply : `-${error}`;
    return op;
  }

  /** @returns Whether the command has succeeded. */
  async runLarge(client): Promise<boolean> {
    const { reply, isSkipped } = await this.#send(client, this.#large);
    return reply !== undefined && !isSkipped;
  }

  /** Sends small commands, one at a time, until `during` has ended. */
  async beside(client, during: Promise<unknown>, hasWrites = true): Promise<void> {
    let isOver = false;
    during = during.finally(() => isOver = true);
    const { reads, writes } = this.#type;
    for (const startedAt = performance.now(); !isOver;) {
      const line = hasWrites && this.draw.chance(0.5)
        ? this.draw.pick(writes)
        : this.draw.pick(reads).replace("A", this.draw.pick(["A", "B"]));
      this.#history.push(
        await this.#send(client, { words: this.#words(line), repliedAt: Infinity }),
      );
      await sleep((performance.now() - startedAt) / 20);
    }
    await during;
  }

  /** Reads both keys completely, and fails unless some order explains everything. */
  async check(client): Promise<void> {
    const history = [...this.#history];
    for (const key of ["A", "B"]) {
      for (const line of [...this.#type.content, this.#type.reads[0], "expiretime A"]) {
        history.push(await this.#send(client, { words: this.#words(line.replace("A", key)) }));
        assert.equal(history.at(-1).isSkipped, false, history.at(-1).reply);
      }
    }
    const large = this.#large;
    const after = (state, op, isApplied = state.isApplied) => {
      const { reply, rows } = this.#apply(state.rows, op.words);
      const fits = op.reply === undefined || JSON.stringify(reply) === JSON.stringify(op.reply);
      return fits ? [{ rows, isApplied }] : [];
    };
    let states = [{ rows: this.initial, isApplied: large.isSkipped === true }];
    for (const op of history.filter(({ isSkipped }) => !isSkipped)) {
      if (large.sentAt <= op.repliedAt) {
        states.push(...states.flatMap((state) => state.isApplied ? [] : after(state, large, true)));
      }
      if (large.repliedAt <= op.sentAt) states = states.filter(({ isApplied }) => isApplied);
      states = states.flatMap((
        state,
      ) => [...after(state, op), ...op.reply === undefined ? [state] : []]);
      assert.ok(states.length > 0, `No order explains ${JSON.stringify({ op, large })}`);
    }
  }
}

// Entries of streams, and what the consumers of a group get of them: each entry once and for one consumer, whatever happens to
// servers meanwhile. A consumer whose read has no answer looks at what it has already, as after a restart.

import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import type { Table } from "../../../src/client/mod.ts";
import { hashKeyFor } from "../../../src/redis/evaluator/formats/heads.ts";
import type { Reply } from "../../../src/redis/evaluator/values/reply.ts";

const STREAM = "stream";
const GROUP = "group";
const CONSUMERS = ["a", "b", "c"];
const AT_ONCE = "3";
const RESTART_EVERY = 5;

/** Runs one operation and counts its outcome. */
type Attempt = (
  work: () => Promise<Reply>,
) => Promise<{ outcome: "ok"; value: Reply } | { outcome: "not done" | "unknown" }>;

/** Names and numbers of the entries that XREADGROUP gives. */
function entriesIn(reply: Reply): (readonly [id: string, number: string])[] {
  const given = reply.kind === "entries" ? reply.items[1] : undefined;
  const texts = (one: Reply): string[] =>
    one.kind === "bytes" ? [fromUtf8(one.value)] : "items" in one ? one.items.flatMap(texts) : [];
  if (given?.kind !== "array") return [];
  return given.items.map(texts).map(([id, , number]) => [id!, number!]);
}

/** See the file comment. */
export class Deliveries {
  /** Numbers whose XADD was acknowledged. */
  readonly #added: string[] = [];
  /** Who got which number. */
  readonly #owners = new Map<string, string>();
  readonly #table: Table;
  readonly #attempt: Attempt;
  readonly #violations: string[];
  #numbers = 0;
  #isMade = false;

  /** @param violations Takes what is wrong. */
  constructor(table: Table, attempt: Attempt, violations: string[]) {
    this.#table = table;
    this.#attempt = attempt;
    this.#violations = violations;
  }

  /** What its clients do, one step at a time. */
  loops(): (() => Promise<void>)[] {
    return [() => this.#add(), ...CONSUMERS.map((name) => this.#consumer(name))];
  }

  async #run(...words: string[]): Promise<Reply> {
    const [name, ...args] = words;
    const call = { name: name!, args: args.map(utf8) };
    const [reply] = (await this.#table.structure(hashKeyFor(utf8(STREAM)), [call]))!;
    return reply!;
  }

  async #add(): Promise<void> {
    if (!this.#isMade) {
      const make = () => this.#run("xgroup", "create", STREAM, GROUP, "0", "mkstream");
      this.#isMade = (await this.#attempt(make)).outcome === "ok";
      return;
    }
    const number = String(++this.#numbers);
    const answer = await this.#attempt(() => this.#run("xadd", STREAM, "*", "n", number));
    if (answer.outcome === "ok") this.#added.push(number);
  }

  #consumer(name: string): () => Promise<void> {
    let [isSure, batches] = [true, 0];
    return async () => {
      if (!this.#isMade) return;
      const answer = await this.#attempt(() => this.#read(name, isSure ? ">" : "0"));
      // What it was given then is among what it has.
      if (answer.outcome === "unknown") isSure = false;
      if (answer.outcome !== "ok") return;
      const entries = entriesIn(answer.value);
      // The consumer restarts before it has processed these entries.
      if (isSure && entries.length > 0 && ++batches % RESTART_EVERY === 0) {
        return void (isSure = false);
      }
      this.#note(name, entries, isSure);
      isSure ||= entries.length === 0;
      const ids = entries.map(([id]) => id);
      if (ids.length > 0) await this.#attempt(() => this.#run("xack", STREAM, GROUP, ...ids));
    };
  }

  #read(name: string, from: string): Promise<Reply> {
    const who = ["group", GROUP, name, "count", AT_ONCE];
    return this.#run("xreadgroup", ...who, "streams", STREAM, from);
  }

  #note(name: string, entries: readonly (readonly [string, string])[], isNew: boolean): void {
    for (const [, number] of entries) {
      const owner = this.#owners.get(number);
      if (owner !== undefined && (isNew || owner !== name)) {
        this.#violations.push(`V6: entry ${number} was given to "${owner}", then to "${name}"`);
      }
      this.#owners.set(number, name);
    }
  }

  /** V6, at the end: what no consumer has got is given now. */
  async judge(summary: string[]): Promise<void> {
    for (const name of CONSUMERS) {
      for (const from of ["0", ">"]) {
        for (;;) {
          const entries = entriesIn(await this.#read(name, from));
          if (entries.length === 0) break;
          this.#note(name, entries, from === ">");
          await this.#run("xack", STREAM, GROUP, ...entries.map(([id]) => id));
        }
      }
    }
    const lost = this.#added.filter((number) => !this.#owners.has(number));
    if (lost.length > 0) this.#violations.push(`V6: no consumer has got the entries ${lost}`);
    summary.push(`V6 entries: ${this.#added.length} added, ${this.#owners.size} given`);
  }
}

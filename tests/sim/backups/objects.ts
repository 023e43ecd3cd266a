// A store of backups in a simulated world: it is slow, fails for a while, does what it did not confirm, does things long
// after the caller gave up, and lists late what is new. Its clock is its own.

import type { Prng } from "../../../src/base/prng.ts";
import type { ListedName, ObjectOp, Trouble } from "../../../src/backup/io.ts";
import { between, heavyTail } from "../chance.ts";
import type { Timeline } from "./timeline.ts";

/** An object as it was declared; its record is not changed. */
interface Kept {
  readonly record: unknown;
  readonly sha256: string;
  readonly bytes: number;
  readonly modifiedAt: number;
  /** The same by the true time. */
  readonly storedAt: number;
}

/** What may go wrong. */
export interface ObjectFaults {
  /** Share of operations that fail. */
  failures: number;
  /** New objects may be missing in listings for so long, ms. */
  listLag: number;
  /** No answer comes before then, Unix ms. */
  downUntil: number;
}

const OWNER = { version: 1, requires: [] };
const UNREACHABLE: Trouble = { kind: "unreachable", detail: "the store does not answer" };

/** See the file comment. */
export class SimObjects {
  readonly faults: ObjectFaults = { failures: 0, listLag: 0, downUntil: -Infinity };
  readonly #time: Timeline;
  readonly #chance: Prng;
  readonly #aheadMs: () => number;
  readonly #objects = new Map<string, Kept>();
  /** Called after every change. */
  onChange: (name: string, change: "put" | "remove") => void = () => {};

  /** @param aheadMs By how much its clock is ahead now. */
  constructor(time: Timeline, chance: Prng, aheadMs: () => number = () => 0) {
    this.#time = time;
    this.#chance = chance;
    this.#aheadMs = aheadMs;
  }

  /** What is there, without asking. */
  peek(name: string): Kept | undefined {
    return this.#objects.get(name);
  }

  /** Whether a clock step has dated an object in the future. The sweep takes it that much later. */
  isPostdated(name: string): boolean {
    const { modifiedAt, storedAt } = this.#objects.get(name)!;
    return modifiedAt - storedAt > this.#aheadMs() + 1;
  }

  /** Names below a prefix, without asking. */
  names(prefix: string): string[] {
    return [...this.#objects.keys()].filter((name) => name.startsWith(prefix)).sort();
  }

  /** Does one operation, sooner or later. */
  run(what: ObjectOp, done: (result: unknown) => void, failed: (trouble: Trouble) => void): void {
    const chance = this.#chance;
    const pause = heavyTail(chance, 8, 20_000);
    const isDown = this.#time.now < this.faults.downUntil;
    if (!isDown && chance.float() >= this.faults.failures) {
      return this.#time.in(pause, () => this.#do(what, done, failed));
    }
    // It may happen all the same: now, or long after the caller has given up.
    if (chance.float() < 0.5) {
      this.#time.in(between(chance, 0, 590_000), () => this.#do(what, () => {}, () => {}));
    }
    this.#time.in(pause, () => failed(UNREACHABLE));
  }

  #do(what: ObjectOp, done: (result: unknown) => void, failed: (trouble: Trouble) => void): void {
    switch (what.op) {
      case "put": {
        const text = JSON.stringify(what.record);
        const declared = { sha256: hashOf(text), bytes: text.length };
        const storedAt = this.#time.now;
        const modifiedAt = storedAt + this.#aheadMs();
        this.#objects.set(what.name, { ...declared, record: what.record, modifiedAt, storedAt });
        this.onChange(what.name, "put");
        return done(declared);
      }
      case "index":
      case "get": {
        const kept = this.#objects.get(what.name);
        if (kept !== undefined) return done(kept.record);
        return failed({ kind: "absent", detail: `there is no "${what.name}"` });
      }
      case "claim":
        return this.#do({ op: "put", name: "store.json", record: OWNER }, done, failed);
      case "list":
        return done(this.#list(what));
      case "remove":
        for (const name of what.names) {
          if (this.#objects.delete(name)) this.onChange(name, "remove");
        }
        return done(undefined);
    }
  }

  #list({ prefix, after, max }: Extract<ObjectOp, { op: "list" }>): ListedName[] {
    const now = this.#time.now;
    return this.names(prefix).filter((name) => name > after).flatMap((name) => {
      const { modifiedAt, storedAt, bytes } = this.#objects.get(name)!;
      const isLate = now - storedAt < this.faults.listLag && this.#chance.float() < 0.5;
      return isLate ? [] : [{ name, bytes, modifiedAt }];
    }).slice(0, max);
  }
}

/** Tells texts apart. */
function hashOf(text: string): string {
  let hash = 0;
  for (let i = 0; i < text.length; i++) hash = (Math.imul(hash, 31) + text.charCodeAt(i)) | 0;
  return `${text.length}.${hash >>> 0}`;
}

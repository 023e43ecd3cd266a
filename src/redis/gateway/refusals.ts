// What users were refused lately for want of rights or a password, as ACL LOG tells it: of this front, since it began.

/** See the file comment. */
export interface RefusedUse {
  readonly reason: "command" | "key" | "channel" | "auth";
  readonly context: "toplevel" | "multi";
  /** What was not allowed: a command, a key or a channel. */
  readonly object: string;
  readonly user: string;
  /** The connection as CLIENT LIST shows it. */
  readonly client: string;
}

interface Entry extends RefusedUse {
  readonly id: number;
  count: number;
  /** Unix ms. */
  readonly at: number;
  lastAt: number;
}

const KEPT = 128;
/** The same again counts as one for so long, ms. */
const SAME_MS = 60_000;

export class Refusals {
  /** The newest first. */
  all: readonly Entry[] = [];
  #nextId = 0;

  saw(one: RefusedUse, now: number): void {
    const same = this.all.find((entry) =>
      now - entry.lastAt < SAME_MS && entry.reason === one.reason &&
      entry.context === one.context && entry.object === one.object && entry.user === one.user
    );
    if (same !== undefined) {
      same.count++;
      same.lastAt = now;
    }
    const entry = same ?? { ...one, id: this.#nextId++, count: 1, at: now, lastAt: now };
    this.all = [entry, ...this.all.filter((other) => other !== same)].slice(0, KEPT);
  }
}

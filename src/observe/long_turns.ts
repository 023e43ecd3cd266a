// What has held the event loop of this thread for long: all requests of that time waited. Work that can take long says
// when it began and ended; the longest one of each kind is a metric, and slow requests name the one they waited for.
// docs/operate/tracing.md, "Pauses".

/** A turn shorter than this is none that others notice, ms. */
const LONG_MS = 10;
/** The longest one of so long counts, ms. */
export const REMEMBERED_MS = 60_000;
/** A request is traced when it completes, so further long turns may follow the one that delayed it. */
const NEWEST_MAX = 32;

/** Work that held the thread without a pause. */
export interface LongTurn {
  /** When it ended, monotonic ms. */
  readonly endAt: number;
  readonly ms: number;
  /** What exactly, for people: "zremrangebyrank of 3.6". */
  readonly about: string;
}

/** See the file comment. */
export class LongTurns {
  /** By kind, as declared: a caller cannot make one up. */
  readonly #longest = new Map<string, LongTurn>();
  /** The newest turns of any kind, oldest first. The longest turn may have ended before a request arrived. */
  readonly #newest: LongTurn[] = [];

  /**
   * Some work is over for this turn.
   *
   * @param since Monotonic ms.
   * @param now Monotonic ms.
   * @param about What exactly. @default its kind
   */
  took(kind: string, since: number, now: number, about?: () => string): void {
    const ms = now - since;
    if (ms < LONG_MS) return;
    const turn = { endAt: now, ms, about: about?.() ?? kind };
    const known = this.#longest.get(kind);
    if (known === undefined || known.ms <= ms || now - known.endAt > REMEMBERED_MS) {
      this.#longest.set(kind, turn);
    }
    if (this.#newest.push(turn) > NEWEST_MAX) this.#newest.shift();
  }

  /** What a request waited for that was there at `since` and had its turn at `now`, if it held the thread for most of the time. */
  between(since: number, now: number): string | undefined {
    let culprit: LongTurn | undefined;
    for (const turn of [...this.#longest.values(), ...this.#newest]) {
      if (turn.endAt <= since || turn.endAt - turn.ms >= now) continue;
      if (culprit === undefined || turn.ms > culprit.ms) culprit = turn;
    }
    return culprit !== undefined && culprit.ms >= (now - since) / 2 ? culprit.about : undefined;
  }

  /** The longest turn of each kind in the last minute, ms. @param now Monotonic ms */
  *recent(now: number): Generator<readonly [string, number]> {
    for (const [kind, { endAt, ms }] of this.#longest) {
      if (now - endAt <= REMEMBERED_MS) yield [kind, ms];
      else this.#longest.delete(kind);
    }
  }
}

/** Those of this thread. */
export const longTurns = new LongTurns();

// Key spans of one database that are known to hold no row, although LevelDB would have to step over their tombstones one by
// one: the consumed front of a queue, or rows that have expired. A range that starts in such a span starts at its end instead.
// Invariant: no row is stored in a span, nor in any write on its way to the database. docs/internals/storage.md, "Reclamation".

import { compareBytes } from "../base/bytes.ts";

/** From `start` up to but excluding `end`. */
interface Span {
  readonly start: Uint8Array;
  end: Uint8Array;
}

/** Reports the first key that a range returned, `null` if it has none, or `undefined` if that is not known. */
export type FirstKey = (key: Uint8Array | null | undefined) => void;

const SPANS_MAX = 16;
/** Ranges that are observed at a time. */
const PROBES_MAX = 4;
/** One deleted key in this many is remembered. A span without such a key has few tombstones and is not worth keeping. */
const DELETES_PER_SAMPLE = 128;
const SAMPLES_MAX = 32;
/** LevelDB skips a block that it cannot read and says so only at the end of a range, so no span is trusted for long. */
const KEEP_MS = 5000;

/** See the file comment. */
export class EmptySpans {
  /** The most recently used one is last. */
  #spans: Span[] = [];
  /** Ranges whose first key is not known yet; puts shorten them too. */
  readonly #probes: Span[] = [];
  #samples: Uint8Array[] = [];
  #deletes = 0;
  #forgetAt = 0;

  /** @param now Monotonic ms. */
  tick(now: number): void {
    if (now < this.#forgetAt) return;
    this.#forgetAt = now + KEEP_MS;
    // The next range that passes one of them learns it again.
    this.#samples = [...this.#samples, ...this.#spans.map(({ start }) => start)].slice(
      -SAMPLES_MAX,
    );
    this.#spans = [];
  }

  /** A delete is on its way to the database. */
  deleting(key: Uint8Array): void {
    if (++this.#deletes % DELETES_PER_SAMPLE !== 0) return;
    if (this.#samples.push(new Uint8Array(key)) > SAMPLES_MAX) this.#samples.shift();
  }

  /** A put is on its way to the database. */
  putting(key: Uint8Array): void {
    for (const span of this.#spans) if (contains(span, key)) span.end = new Uint8Array(key);
    for (const span of this.#probes) if (contains(span, key)) span.end = new Uint8Array(key);
  }

  /** The first key from `start` on that may have a row. */
  skip(start: Uint8Array): Uint8Array {
    const at = this.#spans.findLastIndex((span) => contains(span, start));
    if (at < 0) return start;
    const [span] = this.#spans.splice(at, 1);
    this.#spans.push(span!);
    return span!.end;
  }

  /**
   * Observes a range that is created now, while no write is on its way.
   *
   * @returns What must be called once; `undefined` if the range is of no interest.
   */
  probe(start: Uint8Array, end: Uint8Array): FirstKey | undefined {
    if (this.#probes.length === PROBES_MAX) return undefined;
    const range = { start, end };
    if (!this.#samples.some((key) => contains(range, key))) return undefined;
    const probe: Span = { start: new Uint8Array(start), end: new Uint8Array(end) };
    this.#probes.push(probe);
    return (first) => {
      this.#probes.splice(this.#probes.indexOf(probe), 1);
      if (first === undefined) return;
      if (first !== null && contains(probe, first)) probe.end = new Uint8Array(first);
      const others = this.#samples.filter((key) => !contains(probe, key));
      if (others.length === this.#samples.length) return;
      this.#samples = others;
      this.#spans = [...this.#spans.filter(({ start }) => !contains(probe, start)), probe]
        .slice(-SPANS_MAX);
    };
  }
}

function contains({ start, end }: Span, key: Uint8Array): boolean {
  return compareBytes(key, end) < 0 && compareBytes(key, start) >= 0;
}

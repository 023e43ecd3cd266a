// Limits how far a trailing learner falls behind to what it can catch up in a given time. The limit follows the learner's
// measured throughput, so it holds for any number of partitions. Rules: docs/internals/replication.md, "Learning" (§11.10).

import type { Decree } from "../../base/ids.ts";
import { WriteWindow } from "../../base/write_window.ts";

/** Beyond this many marks, every other one is discarded, and positions between them are interpolated. */
const MARKS_MAX = 1024;
/** While the learner is beyond the limit, writes get this share of its throughput, so that it gains on them. */
const WRITE_SHARE = 1 / 2;

/** A decree, and the bytes that were committed up to it since the learner began to trail. */
interface Mark {
  readonly decree: Decree;
  readonly bytes: number;
}

/** Decides when a primary's writes wait for one trailing learner. All times are monotonic ms. */
export class LagLimit {
  readonly #lagMaxMs: number;
  readonly #throughput: WriteWindow;
  /** The first one is the learner's position, and the last one is the commit point. */
  #marks: Mark[];
  #allowedBytes = 0;
  #advancedAt = -Infinity;

  /**
   * @param lagMaxMs The time in which the learner should be able to catch up; 0 = writes never wait.
   * @param bytesMin A lag that is always allowed.
   */
  constructor(committed: Decree, lagMaxMs: number, bytesMin: number) {
    this.#lagMaxMs = lagMaxMs;
    this.#throughput = new WriteWindow(lagMaxMs, bytesMin);
    this.#marks = [{ decree: committed, bytes: 0 }];
  }

  /** The size of the committed mutations that the learner has not reported. */
  get lagBytes(): number {
    return this.#committedBytes - this.#marks[0]!.bytes;
  }

  get #committedBytes(): number {
    return this.#marks.at(-1)!.bytes;
  }

  /** Records a mutation that the primary has committed. */
  committed(decree: Decree, bytes: number): void {
    const mark = { decree, bytes: this.#committedBytes + bytes };
    if (this.#marks.length >= MARKS_MAX) this.#marks = this.#marks.filter((_, i) => i % 2 === 0);
    this.#marks.push(mark);
  }

  /** Records that the learner has logged everything up to `decree`. */
  reached(decree: Decree, now: number): void {
    const before = this.#marks[0]!;
    if (decree < before.decree || (decree === before.decree && this.lagBytes > 0)) return;
    this.#marks.splice(0, this.#marks.findLastIndex((mark) => mark.decree <= decree));
    const [low, high] = [this.#marks[0]!, this.#marks[1]];
    const bytesPerDecree = high ? (high.bytes - low.bytes) / (high.decree - low.decree) : 0;
    const bytes = low.bytes + (decree - low.decree) * bytesPerDecree;
    this.#marks[0] = { decree, bytes };
    this.#throughput.completed(bytes - before.bytes, now);
    // Writes that exceeded their allowance pay it back, unless the learner had stalled.
    const usedBytes = Math.min(
      this.#committedBytes,
      this.#isStalled(now) ? Infinity : this.#allowedBytes,
    );
    this.#allowedBytes = Math.max(
      bytes + this.#throughput.bytes(now),
      usedBytes + WRITE_SHARE * (bytes - before.bytes),
    );
    this.#advancedAt = now;
  }

  /** Whether new writes wait. They never wait for a learner that has stopped making progress. */
  isExceeded(now: number): boolean {
    return this.#committedBytes >= this.#allowedBytes && !this.#isStalled(now);
  }

  #isStalled(now: number): boolean {
    return now - this.#advancedAt >= this.#lagMaxMs;
  }
}

// A token bucket for rate limits. Pure: the caller passes the time.

/** Earns tokens at a fixed rate up to a capacity. The balance may be negative, for work whose cost is known only afterwards. */
export class TokenBucket {
  readonly perSecond: number;
  readonly #capacity: number;
  #tokens: number;
  #filledAt: number;

  /** @param nowMs Monotonic. */
  constructor(
    options: { readonly perSecond: number; readonly capacity: number; readonly tokens?: number },
    nowMs: number,
  ) {
    this.perSecond = options.perSecond;
    this.#capacity = options.capacity;
    this.#tokens = options.tokens ?? 0;
    this.#filledAt = nowMs;
  }

  /** The balance as of the last {@link refill}. */
  get tokens(): number {
    return this.#tokens;
  }

  /** Adds what was earned until `nowMs`, and returns the balance. */
  refill(nowMs: number): number {
    if (nowMs > this.#filledAt) {
      this.add((nowMs - this.#filledAt) * this.perSecond / 1000);
      this.#filledAt = nowMs;
    }
    return this.#tokens;
  }

  add(tokens: number): void {
    this.#tokens = Math.min(this.#capacity, this.#tokens + tokens);
  }

  take(tokens: number): void {
    this.#tokens -= tokens;
  }
}

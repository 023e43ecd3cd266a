// CLIENT PAUSE: for a while no client of the front is served, or none that writes. What they say meanwhile waits.

/** Which commands wait. */
export type Paused = "all" | "writes";

/** See the file comment. */
export class Pause {
  #paused: Paused | undefined;
  #until = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #waiting: (() => void)[] = [];

  /** What waits now; `undefined`: nothing. */
  get paused(): Paused | undefined {
    return this.#paused;
  }

  /** Begins, or goes on: never for less than was asked for before. @param ms From now on */
  begin(paused: Paused, ms: number): void {
    const until = performance.now() + ms;
    this.#until = Math.max(this.#until, until);
    if (this.#paused !== "all") this.#paused = paused;
    clearTimeout(this.#timer);
    const left = Math.min(this.#until - performance.now(), TIMER_MAX);
    this.#timer = setTimeout(() => this.end(), left);
  }

  /** Everything goes on. */
  end(): void {
    clearTimeout(this.#timer);
    this.#paused = undefined;
    this.#until = 0;
    for (const goOn of this.#waiting.splice(0)) goOn();
  }

  /** Settles when it ends. */
  over(): Promise<void> {
    return new Promise((goOn) => this.#waiting.push(goOn));
  }
}

/** A timer knows no more ms: 24 days. */
const TIMER_MAX = 2 ** 31 - 1;

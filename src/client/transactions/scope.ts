// The deadline and the abort signal of one call of transact, write or read. Invariant: an error says "not done" only if no commit
// is in flight, and after such an error none is sent.

import { realTime } from "../../base/real_time.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { withAppendedStack, withCurrentStack } from "../failures.ts";
import { checkOptions, type NamesOf } from "../option_names.ts";
import { toTimeoutMs } from "../options.ts";

/** Options of `transact`, `write` and `read`. */
export interface TransactionOptions {
  /** Deadline of the whole call, including the callback and all retries. @default the cluster's timeoutMs */
  readonly timeoutMs?: number;
  /** Aborts the call: with CANCELLED ("not done") before the commit is sent, and with OUTCOME_UNKNOWN afterwards. */
  readonly signal?: AbortSignal | undefined;
}

const OPTIONS: NamesOf<TransactionOptions> = { timeoutMs: true, signal: true };

/** The longest delay that a timer accepts. */
const TIMER_MS_MAX = 0x7fffffff;

/** A failure before the commit was sent. Its outcome is "not done" even if its code, such as TIMEOUT, proves nothing. */
class NotCommitted extends StoreError {
  constructor(code: number, message: string, options?: { readonly cause: unknown }) {
    super(code, message, { ...options, retryable: true });
  }

  override get outcome(): "not done" {
    return "not done";
  }
}

/** The error of a step that cannot have changed anything, such as a read. */
export function notCommitted(error: unknown): unknown {
  if (!(error instanceof StoreError) || error.outcome === "not done") return error;
  return new NotCommitted(error.code, error.detail, { cause: error });
}

/** See the file comment. */
export class Scope {
  /** Monotonic ms. */
  readonly deadline: number;
  /** Monotonic ms. */
  readonly startedAt: number;
  readonly #clock: { now(): number };
  readonly #timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly #waiters = new Set<(error: StoreError) => void>();
  #failure: StoreError | undefined;
  #isCommitting = false;

  /** @throws {StoreError} INVALID_ARGUMENT if an option is wrong */
  constructor(clock: { now(): number }, defaultTimeoutMs: number, options?: TransactionOptions) {
    checkOptions("A transaction", options, OPTIONS);
    const { timeoutMs = defaultTimeoutMs, signal } = options ?? {};
    if (signal !== undefined && typeof signal?.addEventListener !== "function") {
      throw new StoreError(Err.INVALID_ARGUMENT, 'The option "signal" must be an AbortSignal', {
        argument: "signal",
      });
    }
    this.#clock = clock;
    this.#timeoutMs = toTimeoutMs(timeoutMs);
    this.signal = signal;
    this.startedAt = clock.now();
    this.deadline = this.startedAt + timeoutMs;
  }

  /** Runs the whole call. After an abort it rejects at once, and `work` stops at its next {@link check}. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const { signal } = this;
    const abort = (): void => {
      const [code, text] = this.#isCommitting
        ? [Err.OUTCOME_UNKNOWN, "The transaction was aborted after its commit had been sent"]
        : [Err.CANCELLED, "The transaction was aborted"];
      this.#fail(new StoreError(code, text, { cause: signal!.reason }));
    };
    if (signal?.aborted === true) abort();
    signal?.addEventListener("abort", abort);
    try {
      return await this.#untilFailure(work);
    } catch (error) {
      // It was made in a timer or an abort listener.
      if (error === this.#failure) throw withCurrentStack(error);
      // A step that cannot be sent before the deadline reports CANCELLED, which would tell the caller not to retry.
      const isLate = error instanceof StoreError && error.code === Err.CANCELLED &&
        this.#clock.now() >= this.deadline;
      throw isLate
        ? new NotCommitted(Err.TIMEOUT, error.detail, { cause: error })
        : withAppendedStack(error);
    } finally {
      signal?.removeEventListener("abort", abort);
    }
  }

  /** Runs something that has no deadline of its own, such as the application's callback. */
  async limit<T>(work: () => Promise<T> | T): Promise<T> {
    const ms = Math.max(0, this.deadline - this.#clock.now());
    const timer = ms > TIMER_MS_MAX
      ? undefined
      : realTime.setTimeout(() => this.refuse(this.#late()), ms);
    try {
      return await this.#untilFailure(work);
    } finally {
      realTime.clearTimeout(timer);
    }
  }

  /** @throws {StoreError} If the call was aborted or refused, or its deadline has passed */
  check(): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#clock.now() >= this.deadline) throw this.#late();
  }

  /** Fails the call with an error that says "not done", unless its commit is already in flight. */
  refuse(error: StoreError): void {
    if (!this.#isCommitting) this.#fail(error);
  }

  /** Must be called immediately before a commit is sent. @throws {StoreError} If it must not be sent */
  readonly beginCommit = (): void => {
    this.check();
    this.#isCommitting = true;
  };

  /** The commit that was sent has certainly failed. */
  commitFailed(): void {
    this.#isCommitting = false;
  }

  #untilFailure<T>(work: () => Promise<T> | T): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      this.check();
      const result = Promise.resolve(work());
      this.#waiters.add(reject);
      result.then(resolve, reject).finally(() => this.#waiters.delete(reject));
      if (this.#failure !== undefined) reject(this.#failure);
    });
  }

  #fail(error: StoreError): void {
    this.#failure ??= error;
    for (const reject of this.#waiters) reject(this.#failure);
  }

  #late(): StoreError {
    const text = `The transaction did not reach its commit within ${this.#timeoutMs} ms`;
    return new NotCommitted(Err.TIMEOUT, `${text}, so nothing was written`);
  }
}

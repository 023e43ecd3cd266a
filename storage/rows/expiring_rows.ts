// Keeps reads linearizable around expiry. A write is evaluated when its mutation is formed, but reads see it only after it is
// applied. If a row that the write saw alive expires in between, a read would report the row as gone, and the write could then
// bring it back. Such a read waits until the mutation is applied. docs/internals/transactions.md, "Expiry".

import { hashOfGroup } from "../../src/schema/key_format.ts";
import { expireTsOf, isExpired } from "../../src/schema/value_format.ts";

/** A live row with a TTL that a write depends on. */
interface Dependency {
  /** Hash of the row's hash key. A collision only makes another read wait. */
  readonly group: number;
  /** Unix ms. */
  readonly expiresAtMs: number;
  /** Timestamp of the write's mutation. */
  readonly timestampUs: number;
}

const DEPENDENCY_BYTES = 96;

/** The rows with a TTL that unapplied writes depend on. There is one per replica, and only the primary fills it. */
export class ExpiringRows {
  /** No read has to wait before this time, in Unix ms. */
  earliestMs = Infinity;
  /** In the order of their mutations. */
  #dependencies: Dependency[] = [];
  /** Those of the write that is being evaluated. */
  readonly #observed: Dependency[] = [];

  constructor(readonly expiryMsOf: (key: Uint8Array, stored: Uint8Array) => number) {}

  /** Forgets everything, because the replica has just become primary. */
  reset(): void {
    this.#dependencies = [];
    this.earliestMs = Infinity;
  }

  /** Starts the evaluation of a write. @param appliedUs Timestamp of the last applied mutation. */
  begin(appliedUs: number): void {
    if (this.#observed.length > 0) this.#observed.length = 0;
    this.#trim(appliedUs);
  }

  /** Notes a row that the write has read. */
  observe(key: Uint8Array, stored: Uint8Array, timestampUs: number, nowSeconds: number): void {
    if (expireTsOf(stored) === 0 || isExpired(stored, nowSeconds)) return;
    const group = hashOfGroup(key);
    const expiresAtMs = this.expiryMsOf(key, stored);
    const last = this.#observed.at(-1);
    if (last?.group === group && last.expiresAtMs <= expiresAtMs) return;
    this.#observed.push({ group, expiresAtMs, timestampUs });
  }

  /** The memory that {@link commit} retains until the write is applied. */
  get observedBytes(): number {
    return DEPENDENCY_BYTES * this.#observed.length;
  }

  /** The write has effects, and they are part of a mutation. */
  commit(): void {
    for (const dependency of this.#observed) {
      this.#dependencies.push(dependency);
      this.earliestMs = Math.min(this.earliestMs, dependency.expiresAtMs);
    }
  }

  /** Whether a linearizable read has to wait. @param key A raw key of the hash key that is read; `undefined` = any. */
  blocks(key: Uint8Array | undefined, wallMs: number, appliedUs: number): boolean {
    this.#trim(appliedUs);
    if (wallMs < this.earliestMs) return false;
    if (key === undefined) return true;
    const group = hashOfGroup(key);
    return this.#dependencies.some((one) => one.group === group && one.expiresAtMs <= wallMs);
  }

  #trim(appliedUs: number): void {
    if (this.#dependencies.length === 0 || this.#dependencies[0]!.timestampUs > appliedUs) return;
    this.#dependencies = this.#dependencies.filter(({ timestampUs }) => timestampUs > appliedUs);
    this.earliestMs = this.#dependencies.reduce(
      (earliest, { expiresAtMs }) => Math.min(earliest, expiresAtMs),
      Infinity,
    );
  }
}

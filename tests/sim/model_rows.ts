// The rows that the committed history of a partition produces, with a hash by which the judge compares replicas with them.

import type { BodyOp } from "../../src/schema/mutation_body.ts";

export class ModelRows {
  readonly #rows = new Map<string, Uint8Array>();
  #hash = 0;

  /** An order-independent hash of all rows. */
  get contentHash(): number {
    return this.#hash >>> 0;
  }

  get rows(): ReadonlyMap<string, Uint8Array> {
    return this.#rows;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#rows.get(keyText(key));
  }

  write(ops: readonly BodyOp[]): void {
    for (const { key, value } of ops) this.#set(keyText(key), value);
  }

  /** Replaces all rows. */
  install(rows: Iterable<readonly [string, Uint8Array]>): void {
    const installed = [...rows];
    this.#rows.clear();
    this.#hash = 0;
    for (const [key, value] of installed) this.#set(key, value);
  }

  #set(key: string, value: Uint8Array | undefined): void {
    const old = this.#rows.get(key);
    if (old !== undefined) this.#hash ^= rowHash(key, old);
    this.#rows.delete(key);
    if (value === undefined) return;
    this.#rows.set(key, value);
    this.#hash ^= rowHash(key, value);
  }
}

/** A key as a text usable as a map key; one character per byte. */
export function keyText(key: Uint8Array): string {
  return String.fromCharCode.apply(null, key as unknown as number[]);
}

/** The inverse of {@link keyText}. */
export function keyBytes(text: string): Uint8Array {
  const key = new Uint8Array(text.length);
  for (let i = 0; i < key.length; i++) key[i] = text.charCodeAt(i);
  return key;
}

/** Hash of bytes, for comparing contents. */
export function bytesHash(bytes: Uint8Array, seed = 0x811c9dc5): number {
  let hash = seed;
  for (let i = 0; i < bytes.length; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193);
  hash ^= hash >>> 15;
  return Math.imul(hash, 0x2c1b3c6d) ^ (hash >>> 13);
}

/** Hash of one row. */
export function rowHash(key: string, value: Uint8Array): number {
  let hash = 0x9e3779b9;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return bytesHash(value, hash);
}

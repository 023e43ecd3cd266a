// Records that are stored as JSON, so that people can read them with the tools of the store. Invariant: an unknown field is
// an error, because it is of a newer version, and writing the record again would lose it.

import { fromUtf8, utf8 } from "../../base/bytes.ts";

/** Some fields of a record. */
export function pick<T, K extends keyof T>(value: T, keys: readonly K[]): Record<K, T[K]> {
  return Object.fromEntries(keys.map((key) => [key, value[key]])) as Record<K, T[K]>;
}

/** A plain value as it is stored. */
export function toJson(value: unknown): Uint8Array {
  return utf8(JSON.stringify(value));
}

/** The reverse of {@link toJson}. @throws {Error} If it is no object, or has fields that are not in `keys`. */
export function fromJson(
  value: Uint8Array,
  what: string,
  keys: readonly string[],
): Record<string, unknown> {
  let plain: unknown;
  try {
    plain = JSON.parse(fromUtf8(value));
  } catch (cause) {
    throw new Error(`The stored ${what} is not JSON`, { cause });
  }
  if (typeof plain !== "object" || plain === null) {
    throw new Error(`The stored ${what} is not an object`);
  }
  for (const key of Object.keys(plain)) {
    if (!keys.includes(key)) {
      throw new Error(
        `The stored ${what} has the unknown field "${key}": written by a newer version`,
      );
    }
  }
  return plain as Record<string, unknown>;
}

// Determines the hash keys of a filtered read, and divides them among the partitions that can have them.

import { concatBytes, EMPTY, toHex, utf8 } from "../../../src/base/bytes.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { hashKeyIn, hashKeysNamed } from "../../../src/redis/evaluator/key_rows/names.ts";
import { partitionIndexOf } from "../../../src/schema/key_format.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import type { Mapping } from "./mapping.ts";
import { hashKeysOf, type ReadOptions } from "./options.ts";

/**
 * The stored hash keys that the options select, or `undefined` for all.
 *
 * @param layout `undefined` unless it is a Redis table.
 * @throws {Error} If a key is not a value of the key column
 */
export function selectedKeys(
  options: ReadOptions,
  { isRaw, hashKey }: Mapping,
  layout: RedisLayout | undefined,
): readonly Uint8Array[] | undefined {
  const given = hashKeysOf(options);
  if (given === undefined || isRaw) return given && hashKeysNamed(layout, given);
  const { name, type } = hashKey!;
  const database = Number(options.database);
  return given.flatMap((key) => {
    try {
      // One value has several spellings, such as 1.5 and 1.50.
      return [key, type.toBytes(type.fromBytes(key))];
    } catch (error) {
      throw new Error(`A hash key in the options does not fit "${name}": ${messageOf(error)}`);
    }
  }).map((value) => {
    const key = concatBytes([utf8(options.keyPrefix), value]);
    return layout === undefined ? key : hashKeyIn(layout, { database, key });
  });
}

/** The distinct keys of each partition, in hexadecimal. Rows with the empty hash key are spread over all partitions. */
export function keysByPartition(hashKeys: readonly Uint8Array[], count: number): string[][] {
  const partitions = Array.from({ length: count }, () => new Set<string>());
  for (const key of hashKeys) {
    if (key.length > 0) partitions[partitionIndexOf(key, EMPTY, count)]!.add(toHex(key));
    else for (const keys of partitions) keys.add("");
  }
  return partitions.map((keys) => [...keys]);
}

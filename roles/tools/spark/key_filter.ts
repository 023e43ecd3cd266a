// Divides the hash keys of a filtered read among the partitions that can have them.

import { EMPTY, toHex } from "../../../src/base/bytes.ts";
import { partitionIndexOf } from "../../../src/schema/key_format.ts";

/** The distinct keys of each partition, in hexadecimal. Rows with the empty hash key are spread over all partitions. */
export function keysByPartition(hashKeys: readonly Uint8Array[], count: number): string[][] {
  const partitions = Array.from({ length: count }, () => new Set<string>());
  for (const key of hashKeys) {
    if (key.length > 0) partitions[partitionIndexOf(key, EMPTY, count)]!.add(toHex(key));
    else for (const keys of partitions) keys.add("");
  }
  return partitions.map((keys) => [...keys]);
}

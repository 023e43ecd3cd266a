// The rows that a simulated load brings: its number says everything about them, so that every server and the judge know
// the same.

import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { encodeValue } from "../../src/schema/value_format.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";

/** Hash keys of one load: those that clients use now, and some that they will use. */
const HASH_KEYS = 40;
const COUNT_MAX = 64;
const FIRST_MAX = 100_000;

/** Rows of one hash key. */
interface LoadedRows {
  readonly hashKey: string;
  readonly rows: [string, string][];
}

/** A load's number says everything about it, so that every server and the judge know the same rows. */
export function loadNumber(
  serial: number,
  partitions: number,
  index: number,
  first: number,
): number {
  return ((serial * COUNT_MAX + partitions) * COUNT_MAX + index) * FIRST_MAX + first;
}

/** The rows of a load as clients see them. */
export function contentOf(load: number): LoadedRows[] {
  const first = load % FIRST_MAX;
  const index = Math.floor(load / FIRST_MAX) % COUNT_MAX;
  const partitions = Math.floor(load / FIRST_MAX / COUNT_MAX) % COUNT_MAX;
  const serial = Math.floor(load / FIRST_MAX / COUNT_MAX / COUNT_MAX);
  const found: LoadedRows[] = [];
  for (let n = first; n < first + HASH_KEYS; n++) {
    // The others keep the rows of before: a loss of those is noticed.
    if ((n + serial) % 2 === 0) continue;
    const hashKey = `h${n}`;
    if (partitionIndexOf(utf8(hashKey), EMPTY, partitions) !== index) continue;
    // The counter goes on from here.
    found.push({ hashKey, rows: [["s0", `L${load}`], ["s1", `L${load}`], ["n", `${load}`]] });
  }
  return found;
}

/** What a load puts into the database. */
export function rowsOfLoad(load: number): BodyOp[] {
  return contentOf(load).flatMap(({ hashKey, rows }) =>
    rows.map(([sortKey, value]) => {
      const key = encodeKey(utf8(hashKey), utf8(sortKey));
      return { key, value: encodeValue(utf8(value), 0, 0) };
    })
  );
}

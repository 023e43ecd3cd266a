// What the two kinds of text files of a set say: rows that were made into tables outside of a cluster. Fields are only
// appended, and each has a meaning when it is absent. docs/internals/storage.md, "Sets".

import type { Versioned } from "./backup_records.ts";

/** Version of both records. */
export const BULK_VERSION = 1;

/** One LevelDB table. */
export interface BulkTable {
  /** Its file beside `part.json`: digits, then ".ldb". */
  readonly name: string;
  readonly bytes: number;
  /** At least one. */
  readonly rows: number;
  /** Of the whole file. */
  readonly crc32: number;
  /** Smallest and largest internal key, hex: the row's key, and 8 bytes with sequence and type. */
  readonly smallest: string;
  readonly largest: string;
}

/** `part.json`: the rows of one partition. */
export interface BulkPart extends Versioned {
  /** `id` of its set. */
  readonly set: string;
  readonly index: number;
  readonly rows: number;
  /** Of the tables. */
  readonly bytes: number;
  /** In the order of their keys, without overlaps; none if there are no rows. */
  readonly tables: readonly BulkTable[];
}

/** One part, as its set names it. */
export interface BulkPartRef {
  readonly rows: number;
  readonly bytes: number;
  /** Of `part.json`, hex. */
  readonly sha256: string;
}

/** `set.json`. Its existence is the set. */
export interface BulkSet extends Versioned {
  /** 16 random bytes, hex: no two sets have the same. */
  readonly id: string;
  /** Unix milliseconds by the clock of the machine that made it. */
  readonly madeAt: number;
  /** Version of the program that made it. */
  readonly writer: string;
  /** How values are stored: `DATA_VERSION` (value_format.ts), with a checksum behind each. */
  readonly dataVersion: number;
  /** By index: partition i of a table with as many partitions takes part i. */
  readonly parts: readonly BulkPartRef[];
  readonly rows: number;
  readonly bytes: number;
  /** Of all versions in all tables; 0 without rows. */
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** Rows that never end. */
  readonly endless: number;
  /** When the first and the last of the others end, Unix seconds; 0 = there are none. */
  readonly firstEnd: number;
  readonly lastEnd: number;
  /** The table it was made for; "" = not told. */
  readonly table: string;
  /** How many rows have ended after which moment, Unix seconds, in the order of time. Absent: only the last end is known. */
  readonly ends?: readonly (readonly [end: number, rows: number])[];
}

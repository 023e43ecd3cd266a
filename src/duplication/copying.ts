// How far the copy of a table of another cluster is: which partition is read next, and what is noted so that another process
// goes on. Pure: roles/cluster/original_copy.ts reads and stores. Invariants: a place is noted when all rows up to it are
// stored here; one table is copied with one version, older than whatever is written there while it is copied.
// docs/internals/duplication.md, "Apache Pegasus clusters".

import { EMPTY, fromHex, toHex } from "../base/bytes.ts";

/** One partition of the table as it is there. */
interface Part {
  /** Rows up to this key are here; empty = none. */
  after: Uint8Array;
  rows: number;
  isDone: boolean;
  isTaken: boolean;
}

/** What is said of the table there. */
export interface CopiedTable {
  readonly tableId: number;
  readonly partitionCount: number;
  /** Number of the table that takes the rows here. Notes of earlier versions lack it. */
  readonly hereId?: number;
}

/** The copy of one table as it is noted. */
export interface CopyNote extends CopiedTable {
  /** Time of the version that all rows get, microseconds. */
  readonly us: number;
  /** By partition. */
  readonly parts: readonly {
    readonly after: string;
    readonly rows: number;
    readonly done: boolean;
  }[];
}

/**
 * The clocks of the servers there may be so far behind, ms: what they write while rows are copied must be newer than these.
 */
export const CLOCK_SLACK_MS: number = 24 * 3600 * 1000;

/** See the file comment. */
export class Copying {
  readonly us: number;
  readonly #table: CopiedTable;
  readonly #parts: Part[];

  private constructor(us: number, table: CopiedTable, parts: Part[]) {
    this.us = us;
    this.#table = table;
    this.#parts = parts;
  }

  /** Goes on with what was noted, unless that went to a table that was dropped here since. @throws {Error} As resume */
  static from(table: CopiedTable, noted: CopyNote | undefined, wallMs: number): Copying {
    const isHere = noted !== undefined && (noted.hereId ?? table.hereId) === table.hereId;
    return isHere ? Copying.resume(table, noted) : Copying.begin(table, wallMs);
  }

  /** @param wallMs When the other cluster ships its writes already. */
  static begin(table: CopiedTable, wallMs: number): Copying {
    const us = Math.floor(wallMs - CLOCK_SLACK_MS) * 1000;
    return new Copying(us, table, Array.from({ length: table.partitionCount }, () => partFrom()));
  }

  /**
   * Goes on with what was noted.
   *
   * @throws {Error} If that is of another table, or none
   */
  static resume(table: CopiedTable, { us, tableId, parts }: CopyNote): Copying {
    const { partitionCount } = table;
    if (tableId !== table.tableId) {
      throw new Error(
        `The saved progress belongs to table ${tableId}, but this table has the id ` +
          `${table.tableId}`,
      );
    }
    const ratio = partitionCount / parts.length;
    if (!Number.isInteger(Math.log2(ratio)) || ratio < 1) {
      throw new Error(
        `The saved progress has ${parts.length} partitions, but the table has ${partitionCount}`,
      );
    }
    // It was split since. A new partition begins anew: rows of it may have been left out since it was one.
    const all = Array.from({ length: partitionCount }, (_, i) => {
      const noted = parts[i];
      if (noted === undefined) return partFrom();
      const key = fromHex(noted.after);
      if (key === undefined) throw new Error(`"${noted.after}" is not a valid key`);
      return partFrom(key, noted.rows, noted.done);
    });
    return new Copying(us, table, all);
  }

  get rows(): number {
    return this.#parts.reduce((sum, { rows }) => sum + rows, 0);
  }

  get partitionCount(): number {
    return this.#parts.length;
  }

  get doneCount(): number {
    return this.#parts.filter(({ isDone }) => isDone).length;
  }

  /**
   * The partition that is read next, which no other caller gets; `undefined`: there is none.
   *
   * @param isWanted Others are for another process.
   */
  take(isWanted: (index: number) => boolean): { index: number; after: Uint8Array } | undefined {
    const index = this.#parts.findIndex((part, i) => !part.isDone && !part.isTaken && isWanted(i));
    if (index < 0) return undefined;
    const part = this.#parts[index]!;
    part.isTaken = true;
    return { index, after: part.after };
  }

  /** Rows up to `last` are stored here. */
  stored(index: number, rows: number, last: Uint8Array | undefined, isLast: boolean): void {
    const part = this.#parts[index]!;
    part.rows += rows;
    part.after = last ?? part.after;
    part.isDone = isLast;
  }

  /** The reader of a partition has ended, and may not be through. */
  leave(index: number): void {
    this.#parts[index]!.isTaken = false;
  }

  get note(): CopyNote {
    const parts = this.#parts.map(({ after, rows, isDone }) => {
      return { after: toHex(after), rows, done: isDone };
    });
    const { tableId, hereId } = this.#table;
    const here = hereId === undefined ? {} : { hereId };
    return { tableId, partitionCount: parts.length, ...here, us: this.us, parts };
  }
}

function partFrom(after: Uint8Array = EMPTY, rows = 0, isDone = false): Part {
  return { after, rows, isDone, isTaken: false };
}

// The rows of a Redis key, as commands read them.

/** A row that a range read has returned. */
export interface Row {
  readonly sortKey: Uint8Array;
  /** The length of `sortKey`, if that is allocated only on demand. */
  readonly sortKeyBytes?: number;
  /** Returns `sortKey` from an offset on, if that is cheaper than a subarray of a subarray. */
  sortKeyFrom?(offset: number): Uint8Array;
  readonly value: Uint8Array;
}

/** The rows of a range, for a command that counts them and decodes few or none. An array of rows qualifies. */
export interface RankedRows {
  readonly length: number;
  slice(start: number, end?: number): readonly Row[];
}

/** A row that a point read has returned. */
export interface StoredRow {
  readonly value: Uint8Array;
  /** The expiry time in seconds since 2016, or 0 for none. */
  readonly expireTs: number;
}

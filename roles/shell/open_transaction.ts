// What a user has typed of a transaction since begin, and the writes that commit makes of it.

import { equalBytes } from "../../src/base/bytes.ts";
import type { TransactionWrite } from "../../src/client/mod.ts";

/** What was typed since begin, in this order. */
export interface OpenTransaction {
  readonly reads: RowRead[];
  readonly changes: RowChange[];
  /** One of its commands failed, so it can only be rolled back. */
  hasFailed?: true;
}

/** A place in a table. */
export interface Row {
  readonly table: string;
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
}

interface RowRead extends Row {
  readonly value: Uint8Array | undefined;
}

/** A change that waits for commit. */
export type RowChange =
  & Row
  & (
    | { readonly kind: "put"; readonly value: Uint8Array; readonly ttl?: number }
    | { readonly kind: "remove" }
    | { readonly kind: "incr"; readonly by: bigint; readonly ttl?: number }
  );

/** Whether both mean the same row. */
export function isSame(a: Row, b: Row): boolean {
  return a.table === b.table && equalBytes(a.hashKey, b.hashKey) &&
    equalBytes(a.sortKey, b.sortKey);
}

/** Each row that was read is a check, so that the changes belong to what the user has seen. */
export function writesOf({ reads, changes }: OpenTransaction): TransactionWrite[] {
  const checks = reads.map(({ table, hashKey, sortKey, value }): TransactionWrite => {
    const check = value === undefined
      ? { sortKey, type: "not_exist" as const }
      : { sortKey, type: "bytes_equal" as const, operand: value };
    return { table, hashKey, checks: [check] };
  });
  return [
    ...checks,
    ...changes.map((one): TransactionWrite => {
      const { table, hashKey, sortKey } = one;
      const life = one.kind === "remove" || one.ttl === undefined ? {} : { ttl: one.ttl };
      const change = one.kind === "put"
        ? { put: sortKey, value: one.value, ...life }
        : one.kind === "remove"
        ? { remove: sortKey }
        : { incr: sortKey, by: one.by, ...life };
      return { table, hashKey, changes: [change] };
    }),
  ];
}

// Encodes and decodes the Arrow batches that a task exchanges with Spark. Each batch is a complete IPC stream.

import {
  binary,
  columnFromArray,
  int32,
  int64,
  tableFromColumns,
  tableFromIPC,
  tableToIPC,
} from "@uwdata/flechette";

const TYPES = { binary: binary(), int32: int32(), int64: int64() } as const;

/** A decoded value. Text arrives as bytes, and a timestamp as Unix milliseconds with a fraction. */
export type ArrowValue = Uint8Array | number | bigint | null;

/** A decoded batch. */
export interface Batch {
  readonly rows: number;
  readonly columns: readonly ArrayLike<ArrowValue>[];
}

/** The binary values of the result are views of `bytes`. */
export function decodeBatch(bytes: Uint8Array): Batch {
  const table = tableFromIPC(bytes, { useBigInt: true });
  return { rows: table.numRows, columns: table.children.map((column) => column.toArray()) };
}

/** Encodes columns of equal length. */
export function encodeBatch(
  columns: Readonly<Record<string, readonly [type: keyof typeof TYPES, values: ArrowValue[]]>>,
): Uint8Array {
  const built = Object.entries(columns).map((
    [name, [type, values]],
  ) => [name, columnFromArray(values, TYPES[type])]);
  return tableToIPC(tableFromColumns(Object.fromEntries(built)), { format: "stream" })!;
}

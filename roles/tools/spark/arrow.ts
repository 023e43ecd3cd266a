// Encodes and decodes the Arrow batches that a task exchanges with Spark. Each batch is a complete IPC stream.

import {
  binary,
  bool,
  columnFromArray,
  type DataType,
  dateDay,
  decimal,
  field,
  float32,
  float64,
  int16,
  int32,
  int64,
  int8,
  list,
  map,
  struct,
  tableFromColumns,
  tableFromIPC,
  tableToIPC,
} from "@uwdata/flechette";

/**
 * The types that travel. Text travels as `binary` and a timestamp as `int64`, because the library would drop a byte order mark
 * and round microseconds. The adapter casts them.
 */
export const ARROW = {
  binary: binary(),
  bool: bool(),
  date: dateDay(),
  float32: float32(),
  float64: float64(),
  int8: int8(),
  int16: int16(),
  int32: int32(),
  int64: int64(),
  decimal: (precision: number, scale: number): ArrowType => decimal(precision, scale),
  list: (element: ArrowType): ArrowType => list(element),
  map: (key: ArrowType, value: ArrowType): ArrowType => map(key, value),
  struct: (fields: readonly (readonly [string, ArrowType])[]): ArrowType =>
    struct(fields.map(([name, type]) => field(name, type))),
} as const;

export type ArrowType = DataType;

/**
 * A value in a batch. Text is bytes, a date is Unix milliseconds, a timestamp is Unix microseconds, a decimal is its unscaled
 * integer, and a map is a list of pairs.
 */
export type ArrowValue =
  | Uint8Array
  | number
  | bigint
  | boolean
  | null
  | ArrayLike<ArrowValue>
  | { readonly [field: string]: ArrowValue };

/** A decoded batch. */
export interface Batch {
  readonly rows: number;
  readonly columns: readonly ArrayLike<ArrowValue>[];
}

const EXACT = { useBigInt: true, useBigIntTimestamp: true, useDecimalInt: true } as const;

/** The binary values of the result are views of `bytes`. */
export function decodeBatch(bytes: Uint8Array): Batch {
  const table = tableFromIPC(bytes, EXACT);
  return { rows: table.numRows, columns: table.children.map((column) => column.toArray()) };
}

/** Encodes columns of equal length. */
export function encodeBatch(
  columns: readonly (readonly [name: string, type: ArrowType, values: ArrowValue[]])[],
): Uint8Array {
  const table = tableFromColumns(
    columns.map(([name, type, values]) => [name, columnFromArray(values, type, EXACT)]),
  );
  return tableToIPC(table, { format: "stream" })!;
}

// Converts the values of each Spark SQL type to and from stored bytes and JSON. A scalar is stored as the text that `import`
// makes of the same Parquet column. Invariant: a value is read back as it was written, and its JSON passes the client's "json"
// codec without rounding. docs/develop/spark.md, "Types".

import { isUtf8 } from "node:buffer";
import { utf8 } from "../../../src/base/bytes.ts";
import { decodeText } from "../../../src/client/typed/codecs.ts";
import { fromBase64, jsonBytes, jsonText, toBase64 } from "../../rows/json_values.ts";
import { cellReader, type ParquetColumn, type ReadCell } from "../../rows/parquet_cells.ts";
import { ARROW, type ArrowType, type ArrowValue } from "./arrow.ts";
import { parseDate, parseDecimal, parseFloating, parseTimestamp } from "./text_values.ts";

/** A type in Spark's JSON notation, or a scalar type by its SQL name. */
export type SparkType =
  | string
  | { readonly type: "array"; readonly elementType: SparkType; readonly containsNull: boolean }
  | {
    readonly type: "map";
    readonly keyType: SparkType;
    readonly valueType: SparkType;
    readonly valueContainsNull: boolean;
  }
  | { readonly type: "struct"; readonly fields: readonly SparkField[] }
  | { readonly type: "udt" };

/** A column, or a field of a struct. */
export interface SparkField {
  readonly name: string;
  readonly type: SparkType;
  readonly nullable: boolean;
}

/** The conversions of one type. None of them takes null, and all throw a {@link Mismatch} for a value that does not fit. */
export interface ColumnType {
  /** The SQL name, without the types of the elements. */
  readonly name: string;
  readonly arrow: ArrowType;
  /** Whether values are exact scalars, so that equal values have equal bytes. */
  readonly isKey: boolean;
  toBytes(value: ArrowValue): Uint8Array;
  fromBytes(bytes: Uint8Array): ArrowValue;
  toJson(value: ArrowValue): string;
  /** @param json A part of the result of {@link parseExactJson}. */
  fromJson(json: unknown): ArrowValue;
}

/** A value does not fit its type. The message is a clause. */
export class Mismatch extends Error {}

/** A JSON number with more digits than a double keeps. */
class LongNumber {
  constructor(readonly text: string) {}
}

const SHOWN_BYTES_MAX = 100;
const DAY_MS = 86_400_000;

/** The beginning of a key or value, quoted for a message. */
export function showBytes(bytes: Uint8Array): string {
  const rest = bytes.length > SHOWN_BYTES_MAX ? "..." : "";
  return jsonText(jsonBytes(bytes.subarray(0, SHOWN_BYTES_MAX))) + rest;
}

function unexpected(found: unknown, expected: string): never {
  const shown = found instanceof Uint8Array || typeof found === "string"
    ? showBytes(typeof found === "string" ? utf8(found) : found)
    : Array.isArray(found)
    ? "an array"
    : numberText(found) ?? (typeof found === "object" && found !== null ? "an object" : found);
  throw new Mismatch(`expected ${expected}, but found ${shown}`);
}

function numberText(json: unknown): string | undefined {
  if (json instanceof LongNumber) return json.text;
  return typeof json === "number" ? String(json) : undefined;
}

function textOf(bytes: Uint8Array, expected: string): string {
  try {
    return decodeText(bytes);
  } catch {
    return unexpected(bytes, expected);
  }
}

/** Parses JSON, and keeps every digit of its numbers. @throws {Mismatch} */
export function parseExactJson(bytes: Uint8Array): unknown {
  const text = textOf(bytes, "JSON");
  const keepDigits = (_: string, value: unknown, context?: { readonly source: string }): unknown =>
    typeof value === "number" ? new LongNumber(context!.source) : value;
  try {
    return /[\d.]{16}/.test(text) ? JSON.parse(text, keepDigits) : JSON.parse(text);
  } catch {
    return unexpected(bytes, "JSON");
  }
}

/** @throws {Mismatch} Unless the value is a JSON object */
export function jsonObject(json: unknown): Readonly<Record<string, unknown>> {
  const isObject = typeof json === "object" && json !== null && !Array.isArray(json);
  if (!isObject || json instanceof LongNumber) unexpected(json, "a JSON object");
  return json as Record<string, unknown>;
}

/** Converts a JSON value that may be null or absent. @throws {Mismatch} */
export function fromNullable(type: ColumnType, isNullable: boolean, json: unknown): ArrowValue {
  if (json !== null && json !== undefined) return type.fromJson(json);
  return isNullable ? null : unexpected(null, `${type.name} NOT NULL`);
}

/** Returns the function that writes a JSON object, given the value of each field. */
export function objectWriter<Field extends { readonly name: string; readonly type: ColumnType }>(
  fields: readonly Field[],
): (valueOf: (field: Field) => ArrowValue) => string {
  const labels = fields.map(({ name }, i) => `${i === 0 ? "" : ","}${JSON.stringify(name)}:`);
  return (valueOf) =>
    fields.reduce((text, field, i) => text + labels[i] + jsonOf(field.type, valueOf(field)), "{") +
    "}";
}

function jsonOf(type: ColumnType, value: ArrowValue): string {
  return value === null ? "null" : type.toJson(value);
}

interface Scalar {
  readonly name: string;
  readonly arrow: ArrowType;
  readonly format: (value: never) => string;
  readonly parse: (text: string) => ArrowValue | undefined;
  /** Whether JSON has the value without quotes. */
  readonly isBare?: (value: never) => boolean;
  /** What a message says was expected, if not the name. */
  readonly expected?: string;
}

function scalar({ name, arrow, format, parse, isBare, expected = name }: Scalar): ColumnType {
  return {
    name,
    arrow,
    isKey: name !== "float" && name !== "double",
    toBytes: (value) => utf8(format(value as never)),
    fromBytes: (bytes) => parse(textOf(bytes, expected)) ?? unexpected(bytes, expected),
    toJson: (value) =>
      isBare?.(value as never) ? format(value as never) : `"${format(value as never)}"`,
    fromJson(json: unknown): ArrowValue {
      const isText = typeof json === "string" || typeof json === "boolean";
      return parse(isText ? String(json) : numberText(json) ?? "") ?? unexpected(json, expected);
    },
  };
}

function parquetText(column: ParquetColumn): (value: unknown) => string {
  return cellReader(column) as ReadCell as (value: unknown) => string;
}

function integer(name: string, arrow: ArrowType, bits: number): ColumnType {
  const parse = (text: string): ArrowValue | undefined => {
    const value = parseDecimal(text, 0);
    if (value === undefined || BigInt.asIntN(bits, value) !== value) return undefined;
    return bits === 64 ? value : Number(value);
  };
  const isBare = (value: number | bigint): boolean => Number.isSafeInteger(Number(value));
  return scalar({ name, arrow, format: String, parse, isBare });
}

function floating(name: "float" | "double", arrow: ArrowType): ColumnType {
  const format = parquetText({ type: name.toUpperCase() });
  const parse = (text: string): number | undefined =>
    parseFloating(text, name === "float" ? Math.fround : Number);
  return scalar({ name, arrow, format, parse, isBare: Number.isFinite });
}

function decimal(name: string, precision: number, scale: number): ColumnType {
  const limit = 10n ** BigInt(precision);
  return scalar({
    name,
    arrow: ARROW.decimal(precision, scale),
    format: parquetText({ type: "INT64", converted_type: "DECIMAL", scale }),
    parse(text: string): bigint | undefined {
      const value = parseDecimal(text, scale);
      return value !== undefined && -limit < value && value < limit ? value : undefined;
    },
  });
}

/** @throws {Mismatch} If the time is outside the range of a JavaScript date */
function checkYear(ms: number): void {
  if (Math.abs(ms) >= 8.64e15) throw new Mismatch("the year is not within 270,000 years of 1970");
}

function timestamp(name: string, hasZone: boolean): ColumnType {
  const logical_type = { type: "TIMESTAMP", unit: "MICROS", isAdjustedToUTC: hasZone };
  const text = parquetText({ type: "INT64", logical_type });
  return scalar({
    name,
    arrow: ARROW.int64,
    format: (us: bigint) => (checkYear(Number(us) / 1000), text(us)),
    parse: (text) => parseTimestamp(text, hasZone),
    expected: `a timestamp such as 2030-01-31T12:00:00${hasZone ? "Z" : ", without a time zone"}`,
  });
}

const dateText = parquetText({ type: "INT32", converted_type: "DATE" });
const BOOLEANS = new Map([["true", true], ["1", true], ["false", false], ["0", false]]);
const UTF8 = "UTF-8 text";

const SCALARS: ReadonlyMap<string, ColumnType> = new Map(([
  {
    name: "string",
    arrow: ARROW.binary,
    isKey: true,
    toBytes: (value) => isUtf8(value as Uint8Array) ? value as Uint8Array : unexpected(value, UTF8),
    fromBytes: (bytes) => isUtf8(bytes) ? bytes : unexpected(bytes, UTF8),
    toJson: (value) => JSON.stringify(textOf(value as Uint8Array, UTF8)),
    fromJson: (json) =>
      typeof json === "string" && json.isWellFormed() ? utf8(json) : unexpected(json, "string"),
  },
  {
    name: "binary",
    arrow: ARROW.binary,
    isKey: true,
    toBytes: (value) => value as Uint8Array,
    fromBytes: (bytes) => bytes,
    toJson: (value) => `"${toBase64(value as Uint8Array)}"`,
    fromJson: (json) =>
      (typeof json === "string" && fromBase64(json)) || unexpected(json, "base64"),
  },
  scalar({
    name: "boolean",
    arrow: ARROW.bool,
    format: String,
    parse: (text) => BOOLEANS.get(text.toLowerCase()),
    isBare: () => true,
  }),
  integer("tinyint", ARROW.int8, 8),
  integer("smallint", ARROW.int16, 16),
  integer("int", ARROW.int32, 32),
  integer("bigint", ARROW.int64, 64),
  floating("float", ARROW.float32),
  floating("double", ARROW.float64),
  scalar({
    name: "date",
    arrow: ARROW.date,
    format: (ms: number) => (checkYear(ms), dateText(ms / DAY_MS)),
    parse: parseDate,
  }),
  timestamp("timestamp", true),
  timestamp("timestamp_ntz", false),
] satisfies ColumnType[]).map((type) => [type.name, type]));

const SQL_NAMES = new Map([["byte", "tinyint"], ["short", "smallint"], ["integer", "int"], [
  "long",
  "bigint",
]]);

/** A type whose stored bytes are its JSON. */
function nested(type: Pick<ColumnType, "name" | "arrow" | "toJson" | "fromJson">): ColumnType {
  return {
    ...type,
    isKey: false,
    toBytes: (value) => utf8(type.toJson(value)),
    fromBytes: (bytes) => type.fromJson(parseExactJson(bytes)),
  };
}

function array(element: ColumnType, hasNulls: boolean): ColumnType {
  return nested({
    name: "array",
    arrow: ARROW.list(element.arrow),
    toJson: (value) =>
      `[${Array.from(value as ArrayLike<ArrowValue>, (one) => jsonOf(element, one)).join()}]`,
    fromJson: (json) =>
      Array.isArray(json)
        ? json.map((one) => fromNullable(element, hasNulls, one))
        : unexpected(json, "a JSON array"),
  });
}

function map(key: ColumnType, value: ColumnType, hasNulls: boolean): ColumnType {
  if (!key.isKey) throw new Error(`a map with ${key.name} keys`);
  const member = ([name, one]: ArrowValue[]): string => {
    const label = key.toJson(name!);
    return `${label.startsWith('"') ? label : `"${label}"`}:${jsonOf(value, one!)}`;
  };
  return nested({
    name: "map",
    arrow: ARROW.map(key.arrow, value.arrow),
    toJson: (pairs) => `{${(pairs as ArrowValue[][]).map(member).join()}}`,
    fromJson: (json) =>
      Object.entries(jsonObject(json)).map((
        [name, one],
      ) => [key.fromJson(name), fromNullable(value, hasNulls, one)]),
  });
}

function struct(given: readonly SparkField[]): ColumnType {
  const names = new Set(given.map(({ name }) => name));
  if (names.size === 0) throw new Error("a struct without fields");
  if (names.size < given.length) throw new Error("a struct with duplicate field names");
  // The Arrow library decodes a struct into an object.
  if (names.has("__proto__")) throw new Error("a struct with a field named __proto__");
  const fields = given.map((field) => ({ ...field, type: columnType(field.type) }));
  const write = objectWriter(fields);
  return nested({
    name: "struct",
    arrow: ARROW.struct(fields.map(({ name, type }) => [name, type.arrow])),
    toJson: (value) => write(({ name }) => (value as Record<string, ArrowValue>)[name]!),
    fromJson(json: unknown): ArrowValue {
      const object = jsonObject(json);
      return Object.fromEntries(fields.map(({ name, type, nullable }) => [
        name,
        fromNullable(type, nullable, Object.hasOwn(object, name) ? object[name] : null),
      ]));
    },
  });
}

/** @throws {Error} If the type cannot be stored. Its message is a noun phrase, such as "the type variant" */
export function columnType(type: SparkType): ColumnType {
  if (typeof type === "string") {
    const [, precision, scale] = /^decimal\((\d+),(\d+)\)$/.exec(type) ?? [];
    if (precision !== undefined) return decimal(type, Number(precision), Number(scale));
    const known = SCALARS.get(/^(var)?char\(/.test(type) ? "string" : SQL_NAMES.get(type) ?? type);
    if (known === undefined) throw new Error(`the type ${type}`);
    return known;
  }
  switch (type.type) {
    case "array":
      return array(columnType(type.elementType), type.containsNull);
    case "map":
      return map(columnType(type.keyType), columnType(type.valueType), type.valueContainsNull);
    case "struct":
      return struct(type.fields);
    default:
      throw new Error("a user-defined type");
  }
}

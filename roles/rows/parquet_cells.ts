// What a column of a Parquet file holds, as cells of rows: bytes as they are, everything else as text, exactly as a person
// would write it. The library's own conversions would lose digits of decimals and bytes that are no text.

import { counted } from "../../src/base/format.ts";
import { toHex } from "../../src/base/bytes.ts";
import type { Cell } from "./fields.ts";

/** What a file says of a column. */
export interface ParquetColumn {
  /** Absent: it has columns inside. */
  readonly type?: string | undefined;
  readonly repetition_type?: string | undefined;
  readonly converted_type?: string | undefined;
  readonly scale?: number | undefined;
  readonly logical_type?: {
    readonly type: string;
    readonly unit?: string;
    readonly isAdjustedToUTC?: boolean;
    readonly isSigned?: boolean;
  } | undefined;
}

/** Makes a cell of what the file has under one column of a row; nothing stays nothing. */
export type ReadCell = (raw: unknown) => Cell;

const DAY_MS = 86_400_000;
/** Timestamps per second, by their unit. */
const PER_SECOND: Readonly<Record<string, bigint>> = {
  MILLIS: 1_000n,
  MICROS: 1_000_000n,
  NANOS: 1_000_000_000n,
};

/** How the moments of a column count. */
export interface MomentColumn {
  readonly perSecond: bigint;
  /** Whether they are moments everywhere, and not what a clock on some wall showed. */
  readonly hasZone: boolean;
}

/** The column as moments; `undefined` = it holds something else. */
export function momentsOf(
  { type, converted_type: converted, logical_type: logical }: ParquetColumn,
): MomentColumn | undefined {
  if (type === "INT96") return { perSecond: PER_SECOND["NANOS"]!, hasZone: true };
  if (logical?.type === "TIMESTAMP") {
    const { unit = "", isAdjustedToUTC: hasZone = true } = logical;
    return { perSecond: PER_SECOND[unit]!, hasZone };
  }
  const unit = /^TIMESTAMP_(\w+)$/.exec(converted ?? "")?.[1];
  return unit === undefined ? undefined : { perSecond: PER_SECOND[unit]!, hasZone: true };
}

/** How cells of a column are read. @returns What is wrong with the column, if it has none. */
export function cellReader(element: ParquetColumn): ReadCell | string {
  const { type, converted_type: converted, logical_type: logical } = element;
  const whole = (read: (raw: never) => Cell): ReadCell => (raw) =>
    raw === undefined || raw === null ? undefined : read(raw as never);
  if (type === undefined || element.repetition_type === "REPEATED") {
    return "nested (an array, map or struct): serialize it as text or bytes first, for example " +
      "with to_json in Spark or DuckDB";
  }
  const moments = momentsOf(element);
  if (type === "INT96") return whole((raw: bigint) => momentText(checkedInt96(raw), moments!));
  if (moments !== undefined) return whole((raw: bigint) => momentText(raw, moments));
  if (converted === "DECIMAL" || logical?.type === "DECIMAL") {
    const scale = element.scale ?? 0;
    return whole((raw) => decimalText(wholeNumber(raw), scale));
  }
  if (converted === "DATE" || logical?.type === "DATE") {
    return whole((raw: number) => new Date(raw * DAY_MS).toISOString().split("T")[0]);
  }
  const unit = logical?.type === "TIME" ? logical.unit : /^TIME_(\w+)$/.exec(converted ?? "")?.[1];
  if (unit !== undefined) {
    return whole((raw: number | bigint) => timeText(BigInt(raw), PER_SECOND[unit]!));
  }
  if (converted === "INTERVAL" || logical?.type === "INTERVAL") return whole(intervalText);
  switch (type) {
    case "BYTE_ARRAY":
      return whole((raw: Uint8Array) => raw);
    case "FIXED_LEN_BYTE_ARRAY":
      if (logical?.type === "UUID") return whole(uuidText);
      return logical?.type === "FLOAT16" ? whole(halfText) : whole((raw: Uint8Array) => raw);
    case "FLOAT":
      return whole(floatText);
    case "INT32":
    case "INT64": {
      const bits = type === "INT32" ? 32 : 64;
      const isUnsigned = converted?.startsWith("UINT") === true ||
        (logical?.type === "INTEGER" && !logical.isSigned);
      return whole((raw: number | bigint) =>
        isUnsigned && raw < 0 ? String(BigInt.asUintN(bits, BigInt(raw))) : String(raw)
      );
    }
    default:
      return whole(String);
  }
}

const DAY_NANOS = 86_400_000_000_000n;
/** The library decodes every INT96 with a negative time of day into the 24 hours before this time, in the year -4128. */
const NEGATIVE_TIME_END = 2n ** 64n - 2_440_589n * DAY_NANOS;

/** Spark writes a negative day and time of day before the year -4713, and when it overflows after the year 287,000. */
function checkedInt96(nanos: bigint): bigint {
  const isNegativeTime = nanos > NEGATIVE_TIME_END - DAY_NANOS && nanos < NEGATIVE_TIME_END;
  if (!isNegativeTime && nanos >= -100_000_000n * DAY_NANOS) return nanos;
  throw new Error("A timestamp is outside the range of INT96: write the column as text");
}

/** Whole numbers up to here have all their digits. */
const EXACT_MAX: Readonly<Record<string, number>> = { DOUBLE: 2 ** 53, FLOAT: 2 ** 24 };

/** The same for keys: rows whose keys differ in digits that a column does not hold would become one. */
export function keyReader({ type = "" }: ParquetColumn, name: string, read: ReadCell): ReadCell {
  const most = EXACT_MAX[type];
  if (most === undefined) return read;
  return (raw) => {
    if (typeof raw !== "number" || Math.abs(raw) <= most) return read(raw);
    throw new Error(
      `Column "${name}" has ${read(raw)}, which lost its last digits as ${type}: write keys as ` +
        "INT64 or text",
    );
  };
}

/** A number that is stored as one, or as bytes, the highest first. */
function wholeNumber(raw: number | bigint | Uint8Array): bigint {
  if (!(raw instanceof Uint8Array)) return BigInt(raw);
  return raw.length === 0 ? 0n : BigInt.asIntN(8 * raw.length, BigInt(`0x${toHex(raw)}`));
}

function decimalText(value: bigint, scale: number): string {
  if (scale <= 0) return String(value * 10n ** BigInt(-scale));
  const digits = String(value < 0n ? -value : value).padStart(scale + 1, "0");
  return `${value < 0n ? "-" : ""}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

/** The shortest text that means the same 32 bits: 0.1, not 0.10000000149011612. */
function floatText(value: number): string {
  for (let digits = 6; digits < 9; digits++) {
    const short = Number(value.toPrecision(digits));
    if (Math.fround(short) === value) return String(short);
  }
  return String(value);
}

/** The same of 16 bits: the sign, 5 bits of exponent, 10 of the fraction. */
function halfText(bytes: Uint8Array): string {
  const bits = bytes[0]! | bytes[1]! << 8;
  const [exponent, fraction] = [(bits >> 10) & 31, bits & 1023];
  const sign = bits >> 15 === 0 ? 1 : -1;
  if (exponent === 31) return String(fraction === 0 ? sign * Infinity : NaN);
  // What differs from it by less than half of this is the same 16 bits.
  const step = 2 ** (Math.max(1, exponent) - 25);
  const value = sign * step * (exponent === 0 ? fraction : fraction + 1024);
  for (let digits = 1; digits < 5; digits++) {
    const short = Number(value.toPrecision(digits));
    if (Math.abs(short - value) < step / 2) return String(short);
  }
  return String(value);
}

/** As in 22:15:00.25. */
function timeText(units: bigint, perSecond: bigint): string {
  const [seconds, part] = [Number(units / perSecond), units % perSecond];
  const fields = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60, seconds % 60];
  return fields.map((field) => String(field).padStart(2, "0")).join(":") +
    fraction(part, perSecond);
}

/** As in "1 year 2 months 3 days 04:05:06", which PostgreSQL and DuckDB show and read. */
function intervalText(bytes: Uint8Array): string {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const [months, days, ms] = [0, 4, 8].map((at) => view.getUint32(at, true)) as [
    number,
    number,
    number,
  ];
  const counts = [["year", Math.floor(months / 12)], ["month", months % 12], [
    "day",
    days,
  ]] as const;
  const words = counts.flatMap(([name, count]) => count === 0 ? [] : [counted(count, name)]);
  if (ms > 0 || words.length === 0) words.push(timeText(BigInt(ms), 1000n));
  return words.join(" ");
}

/** ".25" of a second; "" = nothing. */
function fraction(part: bigint, perSecond: bigint): string {
  const digits = String(part).padStart(String(perSecond).length - 1, "0").replace(/0+$/, "");
  return digits === "" ? "" : `.${digits}`;
}

function uuidText(bytes: Uint8Array): string {
  return toHex(bytes).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

/** As in 2026-12-21T22:15:00.25Z; without the Z if the time zone is not known. */
function momentText(units: bigint, { perSecond, hasZone }: MomentColumn): string {
  const part = ((units % perSecond) + perSecond) % perSecond;
  const seconds = (units - part) / perSecond;
  const date = new Date(Number(seconds) * 1000);
  if (Number.isNaN(date.getTime())) return String(units);
  const text = date.toISOString().replace(/\.\d+Z$/, "");
  return `${text}${fraction(part, perSecond)}${hasZone ? "Z" : ""}`;
}

// Numbers as arguments and values have them, text by Redis' rules: integers of 64 bits without blanks, signs or zeros in
// front; decimals that are added as whole numbers of tiny units, so that 0.1 and 0.2 make 0.3.

import { fromUtf8 } from "../../../base/bytes.ts";
import { NOT_FLOAT, NOT_INTEGER } from "./arguments.ts";
import { Refusal } from "./reply.ts";

const INT64_MIN = -(2n ** 63n);
const INT64_MAX = 2n ** 63n - 1n;
/** "-9223372036854775808" */
const INT64_CHARS = 20;

/** So many digits are always an exact number. */
const EXACT_DIGITS = 15;

/** Decimals that a sum keeps. */
const DECIMALS = 17;
/** Beyond this no number of 80 bits can be. */
const EXPONENT_MAX = 4932;
const DECIMAL = /^([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d{1,5}))?$/;
const INFINITE = /^[+-]?inf(?:inity)?$/i;
const NUMBER_CHARS_MAX = 5000;

/** `undefined` if the text is no integer of 64 bits. */
export function readInt64(bytes: Uint8Array): bigint | undefined {
  if (bytes.length === 0 || bytes.length > INT64_CHARS) return undefined;
  const text = fromUtf8(bytes);
  if (!/^(0|-?[1-9]\d*)$/.test(text)) return undefined;
  const value = BigInt(text);
  return isInt64(value) ? value : undefined;
}

export function isInt64(value: bigint): boolean {
  return value >= INT64_MIN && value <= INT64_MAX;
}

/** @throws {Refusal} If the argument is none */
export function int64Arg(bytes: Uint8Array, problem = NOT_INTEGER): bigint {
  const value = readInt64(bytes);
  if (value === undefined) throw new Refusal(problem);
  return value;
}

/**
 * An integer for counts and places: what is beyond exact numbers is as good as endless.
 *
 * @throws {Refusal} If the argument is none
 */
export function intArg(bytes: Uint8Array, problem = NOT_INTEGER): number {
  // Redis takes no zeros in front.
  const small = bytes.length > 1 && bytes[0] === 0x30 ? undefined : readDigits(bytes);
  return small ?? Number(int64Arg(bytes, problem));
}

/** @throws {Refusal} If the argument is none, or below `min` */
export function countArg(bytes: Uint8Array, min: number, problem: string): number {
  const count = intArg(bytes, problem);
  if (count < min) throw new Refusal(problem);
  return count;
}

/** The optional count of a pop. @throws {Refusal} */
export function popCountArg(bytes: Uint8Array | undefined): number {
  if (bytes === undefined) return 1;
  return countArg(bytes, 0, "ERR value is out of range, must be positive");
}

/** A double, infinite ones included; `undefined` if the text is none. */
export function readDouble(bytes: Uint8Array): number | undefined {
  if (bytes.length > NUMBER_CHARS_MAX) return undefined;
  const whole = readDigits(bytes);
  if (whole !== undefined) return whole;
  const text = fromUtf8(bytes);
  if (INFINITE.test(text)) return text[0] === "-" ? -Infinity : Infinity;
  if (!isDecimal(text)) return undefined;
  const value = Number(text);
  return Number.isFinite(value) ? value : undefined;
}

/** Most scores and counts are whole numbers, which need no text; `undefined`: this is none, or a long one. */
function readDigits(bytes: Uint8Array): number | undefined {
  if (bytes.length === 0 || bytes.length > EXACT_DIGITS) return undefined;
  let value = 0;
  for (let i = 0; i < bytes.length; i++) {
    const digit = bytes[i]! - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    value = value * 10 + digit;
  }
  return value;
}

/** @throws {Refusal} If the argument is none */
export function doubleArg(bytes: Uint8Array, problem = NOT_FLOAT): number {
  const value = readDouble(bytes);
  if (value === undefined) throw new Refusal(problem);
  return value;
}

function isDecimal(text: string): boolean {
  const match = DECIMAL.exec(text);
  return match !== null && (match[2] ?? "") + (match[3] ?? "") !== "";
}

/**
 * The sum of two decimals as text, with 17 decimals at most.
 *
 * @throws {Refusal} If one is no number, or the sum would be infinite
 */
export function decimalSum(value: Uint8Array, increment: Uint8Array, problem = NOT_FLOAT): string {
  const parts = [value, increment].map((bytes) => {
    const text = bytes.length > NUMBER_CHARS_MAX ? "" : fromUtf8(bytes);
    if (INFINITE.test(text)) throw new Refusal("ERR increment would produce NaN or Infinity");
    if (!isDecimal(text)) throw new Refusal(problem);
    return unitsOf(text);
  });
  const [a, b] = parts as [Units, Units];
  // Both in units of the smaller one.
  const exponent = Math.min(a.exponent, b.exponent);
  const sum = a.units * 10n ** BigInt(a.exponent - exponent) +
    b.units * 10n ** BigInt(b.exponent - exponent);
  return decimalText(sum, exponent);
}

/** `units` times ten to the power of `exponent`. */
interface Units {
  readonly units: bigint;
  readonly exponent: number;
}

function unitsOf(text: string): Units {
  const [, sign, whole = "", decimals = "", power = "0"] = DECIMAL.exec(text)!;
  const units = BigInt(whole + decimals) * (sign === "-" ? -1n : 1n);
  const exponent = Number(power) - decimals.length;
  if (units === 0n) return { units, exponent: 0 };
  if (exponent + String(units).length > EXPONENT_MAX) {
    throw new Refusal("ERR increment would produce NaN or Infinity");
  }
  // Far below what a sum keeps.
  return exponent < -EXPONENT_MAX ? { units: 0n, exponent: 0 } : { units, exponent };
}

function decimalText(units: bigint, exponent: number): string {
  let kept = units < 0n ? -units : units;
  if (exponent > -DECIMALS) kept *= 10n ** BigInt(exponent + DECIMALS);
  else if (exponent < -DECIMALS) {
    const unit = 10n ** BigInt(-DECIMALS - exponent);
    const doubled = 2n * (kept % unit);
    kept /= unit;
    // In the middle the even one is taken, so that what was added can be taken away again.
    if (doubled > unit || (doubled === unit && kept % 2n === 1n)) kept++;
  }
  const digits = String(kept).padStart(DECIMALS + 1, "0");
  const whole = digits.slice(0, -DECIMALS);
  const decimals = digits.slice(-DECIMALS).replace(/0+$/, "");
  const text = decimals === "" ? whole : `${whole}.${decimals}`;
  return units < 0n && kept !== 0n ? `-${text}` : text;
}

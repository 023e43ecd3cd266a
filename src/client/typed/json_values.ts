// The "json" codec. It refuses a value that `JSON.stringify` would change, and a stored number that `JSON.parse` would.

import { toStorable, type ValueFormat } from "./storable.ts";

const JSON_FORMAT: ValueFormat = {
  name: "JSON",
  isScalar: (value) => typeof value === "string" || Number.isFinite(value),
  acceptsMap: false,
  toObject: Object.fromEntries,
};

/** @throws {TypeError} If JSON cannot represent the value. */
export function stringifyJson(value: unknown): string {
  return JSON.stringify(toStorable(value, JSON_FORMAT));
}

/** A number outside the exact range of a double has at least 16 digits in a row, or an exponent of three digits. */
const MAY_BE_INEXACT = /\d{16}|\d[eE]\+?\d{3}/;

/**
 * Parses JSON text. A fraction is rounded to the nearest double, as in every language.
 *
 * @throws {SyntaxError} If the text is not JSON.
 * @throws {RangeError} If it has an integer that would be rounded, or a number that would be infinite.
 */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!MAY_BE_INEXACT.test(text)) return value;
  let isInString = false;
  for (const [token] of text.matchAll(/\\.|"|-?\d[\d.eE+-]*/g)) {
    if (token === '"') isInString = !isInString;
    else if (!isInString && !isExact(token)) {
      throw new RangeError(
        `a JavaScript number cannot represent ${token.slice(0, 40)}; read it with the "text" codec`,
      );
    }
  }
  return value;
}

function isExact(literal: string): boolean {
  const number = Number(literal);
  if (!Number.isFinite(number)) return false;
  if (Number.isSafeInteger(number) || /[.eE]/.test(literal)) return true;
  // JSON.stringify writes 2 ** 60 as 1152921504606847000, which must be readable.
  return String(number) === literal || BigInt(number) === BigInt(literal);
}

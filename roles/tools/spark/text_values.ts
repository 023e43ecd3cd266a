// Parses the text forms of numbers and times that rows hold (roles/rows/parquet_cells.ts writes them). Every function returns
// `undefined` for text that is malformed or out of range.

const DECIMAL = /^([+-]?)(\d{0,400})(?:\.(\d{0,400}))?(?:e([+-]?\d{1,3}))?$/i;
const FLOAT = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const DATE = /^(?:[+-]\d{6}|\d{4})-\d\d-\d\d$/;
const TIMESTAMP =
  /^([+-]?[\d-]{10,12})[T ]([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d)(?:\.(\d{1,9}))?)? ?(Z|([+-])([01]\d):?([0-5]\d)?)?$/i;

/** Returns the number times 10 to the power of `scale`, if that is an integer. Nothing is rounded. */
export function parseDecimal(text: string, scale: number): bigint | undefined {
  const [, sign, whole = "", fraction = "", exponent = "0"] = DECIMAL.exec(text) ?? [];
  if (whole === "" && fraction === "") return undefined;
  const digits = BigInt(sign + whole + fraction);
  const shift = scale + Number(exponent) - fraction.length;
  if (shift === 0) return digits;
  const power = 10n ** BigInt(Math.abs(shift));
  if (shift > 0) return digits * power;
  return digits % power === 0n ? digits / power : undefined;
}

/** @param round Rounds a double to the precision of the column. */
export function parseFloating(text: string, round: (value: number) => number): number | undefined {
  if (FLOAT.test(text)) {
    const value = round(Number(text));
    return Number.isFinite(value) ? value : undefined;
  }
  if (/^[+-]?inf(inity)?$/i.test(text)) return text.startsWith("-") ? -Infinity : Infinity;
  return /^nan$/i.test(text) ? NaN : undefined;
}

/** Returns the Unix milliseconds of midnight in UTC. */
export function parseDate(text: string): number | undefined {
  const ms = DATE.test(text) ? Date.parse(`${text}T00:00:00Z`) : NaN;
  // Date.parse reads February 30 as a day in March.
  return new Date(ms).getUTCDate() === Number(text.slice(-2)) ? ms : undefined;
}

/** Returns Unix microseconds, without any finer digits. @param hasZone Whether the text must have an offset, or must have none */
export function parseTimestamp(text: string, hasZone: boolean): bigint | undefined {
  const [, date = "", hour, minute, second = 0, fraction = "", zone, sign, hours = 0, minutes = 0] =
    TIMESTAMP.exec(text) ?? [];
  const dayMs = parseDate(date);
  if (dayMs === undefined || hasZone !== (zone !== undefined)) return undefined;
  const offset = (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
  const seconds = dayMs / 1000 + (Number(hour) * 60 + Number(minute) - offset) * 60 +
    Number(second);
  return BigInt(seconds) * 1_000_000n + BigInt(fraction.padEnd(6, "0").slice(0, 6));
}

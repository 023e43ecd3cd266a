// Parses timestamps in the order of ISO 8601, as people type them and databases print them. The only importer of
// temporal-polyfill, which Deno 2.4 needs; it uses the runtime's Temporal where there is one.

import { Temporal } from "temporal-polyfill";

/** Temporal is stricter about spelling than people are, and would ignore a zone name in brackets. */
const SPELLING =
  /^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:(?:T| +)(\d\d?)(:\d\d(?::\d\d(?:[.,]\d{1,9})?)?))? *(?:(Z|UTC|GMT)|([+-]\d\d(?::?\d\d)?))?$/i;

/** A timestamp in the spelling of ISO 8601, which may not exist. */
export interface Timestamp {
  readonly dateTime: string;
  /** "Z" or an offset; absent for local time. */
  readonly zone: string | undefined;
}

/** A date alone is the start of that day. @returns `undefined` if the text does not look like a timestamp */
export function timestampOf(text: string): Timestamp | undefined {
  const match = SPELLING.exec(text);
  if (match === null) return undefined;
  const [, year, month, day, hour = "00", rest = ":00", utc, offset] = match;
  const dateTime = `${year}-${padded(month!)}-${padded(day!)}T${padded(hour)}${rest}`;
  return { dateTime, zone: utc === undefined ? offset : "Z" };
}

function padded(digits: string): string {
  return digits.padStart(2, "0");
}

/** Unix milliseconds; NaN if there is no such date, time or zone. Without a zone, the timestamp is read as UTC. */
export function instantOf({ dateTime, zone = "Z" }: Timestamp): number {
  try {
    return Temporal.Instant.from(dateTime + zone).epochMilliseconds;
  } catch {
    return NaN;
  }
}

// Timestamps as people type them. One rule: a value without a time zone is local time, and a date alone is the start of
// that day. A value that is ambiguous or impossible is refused, because a restore to the wrong time looks like a success.

import { instantOf, timestampOf } from "../process/timestamp_text.ts";
import { UsageProblem } from "./words.ts";

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const EXAMPLE = 'write it as "2026-12-21 22:15", or with a time zone as "2026-12-21T22:15Z"';

/** @param flag Names the value in errors. @returns Unix milliseconds, above 0. @throws {UsageProblem} */
export function parseTimestamp(flag: string, text: string): number {
  const refuse = (cause: string): never => {
    throw new UsageProblem(`${flag} is "${text}": ${cause}`);
  };
  const timestamp = timestampOf(text.trim());
  if (timestamp === undefined) {
    const isAmbiguous = /^\d\d?[-./]\d\d?[-./]\d/.test(text.trim());
    return refuse(`${isAmbiguous ? "day and month are ambiguous" : "not ISO 8601"}; ${EXAMPLE}`);
  }
  const read = instantOf(timestamp);
  if (Number.isNaN(read)) refuse("there is no such date, time or time zone");
  const [instant, other] = timestamp.zone === undefined ? localInstants(read) : [read];
  if (instant === undefined) return refuse("daylight saving time skips it here; add a time zone");
  if (other !== undefined) refuse("daylight saving time repeats it here; add a time zone");
  return instant > 0 ? instant : refuse("it is not after 1970");
}

/**
 * The instants at which local clocks show what UTC clocks show at `asUtc`: none, one or two. Temporal cannot be asked, because
 * it misreads values of TZ such as JST-9 and file paths.
 */
function localInstants(asUtc: number): number[] {
  const shiftAt = (ms: number): number => new Date(ms).getTimezoneOffset() * MINUTE_MS;
  const shifts = new Set([shiftAt(asUtc - DAY_MS), shiftAt(asUtc + DAY_MS)]);
  return [...shifts].filter((shift) => shiftAt(asUtc + shift) === shift).map((shift) =>
    asUtc + shift
  );
}

// Timestamps as people type them. One rule: a value without a time zone is local time, and a date alone is the start of
// that day. A value that is ambiguous or impossible is refused, because a restore to the wrong time looks like a success.

import { UsageProblem } from "./words.ts";

const ISO =
  /^(\d{4})[-/](\d\d?)[-/](\d\d?)(?:(?:T| +)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?)? *(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?$/i;
const MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const EXAMPLE = 'write it as "2026-12-21 22:15", or with a time zone as "2026-12-21T22:15Z"';
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/** @param flag Names the value in errors. @returns Unix milliseconds, above 0. @throws {UsageProblem} */
export function parseTimestamp(flag: string, text: string): number {
  const refuse = (cause: string): never => {
    throw new UsageProblem(`${flag} is "${text}": ${cause}`);
  };
  const match = ISO.exec(withNumericMonth(text.trim()));
  if (match === null) {
    const isAmbiguous = /^\d\d?[-./]\d\d?[-./]\d/.test(text.trim());
    return refuse(`${isAmbiguous ? "day and month are ambiguous" : "not a timestamp"}; ${EXAMPLE}`);
  }
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map((part) =>
    Number(part ?? 0)
  );
  const ms = Number((match[7] ?? "").padEnd(3, "0").slice(0, 3));
  const asUtc = Date.UTC(year!, month! - 1, day, hour, minute, second, ms);
  const date = new Date(asUtc);
  if (hour! > 23 || minute! > 59 || second! > 59) refuse("there is no such time of day");
  if (date.getUTCMonth() !== month! - 1 || date.getUTCDate() !== day) {
    refuse("there is no such date");
  }
  const zone = match[8];
  const [instant, other] = zone === undefined ? localInstants(asUtc) : [asUtc - offsetOf(zone)];
  if (instant === undefined) return refuse("daylight saving time skips it here; add a time zone");
  if (other !== undefined) refuse("daylight saving time repeats it here; add a time zone");
  if (Number.isNaN(instant)) refuse("there is no such time zone");
  return instant > 0 && year! >= 1970 ? instant : refuse("it is not after 1970");
}

/** Rewrites the output of `date` and HTTP dates, whose month names are unambiguous, in the order of ISO 8601. */
function withNumericMonth(text: string): string {
  const month = MONTHS.findIndex((name) => new RegExp(`\\b${name}`, "i").test(text));
  if (month < 0) return text;
  const [time = "", clock = "0:00", half] =
    /(\d\d?:\d\d(?::\d\d(?:\.\d+)?)?) *([ap]m\b)?/i.exec(text) ?? [];
  const rest = text.replace(time, " ");
  const [offset = ""] = /[+-]\d\d:?\d\d\b/.exec(rest) ?? [];
  const words = rest.replace(offset, " ").replace(/\(.*\)/, "").split(/[\s,.]+/);
  const others = words.filter((word) => /^[a-z]/i.test(word))
    .filter((word) =>
      !new RegExp(`^(${MONTHS[month]}|mon|tue|wed|thu|fri|sat|sun)`, "i").test(word)
    );
  const [year, day] = [/^\d{4}$/, /^\d\d?$/].map((form) => words.find((word) => form.test(word)));
  const hours = (hour: string): string => `${Number(hour) % 12 + (/p/i.test(half!) ? 12 : 0)}`;
  const clock24 = half === undefined ? clock : clock.replace(/^\d+/, hours);
  return `${year}-${month + 1}-${day} ${clock24} ${offset || others.join(" ")}`;
}

/** NaN if no time zone has this offset. */
function offsetOf(zone: string): number {
  const [, sign, hours = "0", minutes = "0"] = /^([+-])(\d\d):?(\d\d)?$/.exec(zone) ?? [];
  if (Number(hours) > 14 || Number(minutes) > 59) return NaN;
  return (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * MINUTE_MS;
}

/** The instants at which local clocks show what UTC clocks show at `asUtc`: none, one or two. */
function localInstants(asUtc: number): number[] {
  const shiftAt = (ms: number): number => new Date(ms).getTimezoneOffset() * MINUTE_MS;
  const shifts = new Set([shiftAt(asUtc - DAY_MS), shiftAt(asUtc + DAY_MS)]);
  return [...shifts].filter((shift) => shiftAt(asUtc + shift) === shift).map((shift) =>
    asUtc + shift
  );
}

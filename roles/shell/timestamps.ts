// Timestamps as people type them. One rule: a value without a time zone is local time, and a date alone is the start of
// that day. A value that is ambiguous or impossible is refused, because a restore to the wrong time looks like a success.

import { instantOf, timestampOf } from "../process/timestamp_text.ts";
import { UsageProblem } from "./words.ts";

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
  const instant = instantOf(timestamp);
  if (typeof instant === "string") return refuse(instant);
  return instant > 0 ? instant : refuse("it is not after 1970");
}

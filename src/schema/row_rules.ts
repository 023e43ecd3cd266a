// Rules for rows: the table variable `user_specified_compaction`, JSON that says which rows are deleted or get another
// end when the table is compacted. The form is the original's: every `params` is text that is JSON itself. Invariant:
// a rule that cannot be read refuses the whole text, because an operation without one of its rules concerns more rows
// than its author meant. Meaning: docs/operate/tables.md, "Compaction rules".

import { utf8 } from "../base/bytes.ts";
import { crc32 } from "../base/crc.ts";
import { EPOCH_2016_SECONDS, EXPIRE_TS_MAX } from "./value_format.ts";

const KEY_MATCHES = {
  SMT_MATCH_ANYWHERE: "anywhere",
  SMT_MATCH_PREFIX: "prefix",
  SMT_MATCH_POSTFIX: "postfix",
} as const;

const ENDS = {
  UTOT_FROM_NOW: "fromNow",
  UTOT_FROM_CURRENT: "fromCurrent",
  UTOT_TIMESTAMP: "at",
} as const;

/** One condition on a row. */
export type RowRule =
  | {
    readonly on: "hashKey" | "sortKey";
    readonly pattern: Uint8Array;
    readonly match: typeof KEY_MATCHES[keyof typeof KEY_MATCHES];
    /** The pattern applies to the names of Redis keys in every database, and not only in database 0. */
    readonly allDatabases?: true;
  }
  /** Seconds that the row has left, both included; 0 and 0 = rows without an end. */
  | { readonly on: "life"; readonly min: number; readonly max: number };

/** What happens to a row that all rules match. */
export type RowAction =
  | { readonly kind: "remove" }
  /** `seconds` are added to now, or to the end the row has, or are the end itself, since 2016. */
  | { readonly kind: typeof ENDS[keyof typeof ENDS]; readonly seconds: number };

/** An action and its conditions; there is at least one. */
export interface RowOperation {
  readonly action: RowAction;
  readonly rules: readonly RowRule[];
}

/** All operations of a table, in the order in which they are tried. */
export interface RowRules {
  readonly operations: readonly RowOperation[];
  /** Differs for different texts; 0 without operations. */
  readonly signature: number;
}

/** A table without rules. */
export const NO_ROW_RULES: RowRules = { operations: [], signature: 0 };

/** Names a place in the text and what is wrong there. */
class Flaw extends Error {}

/** Reads the variable. @returns What is wrong with it, as text, if it cannot be read */
export function readRowRules(text: string): RowRules | string {
  try {
    const operations = listAt(parsed(text, "the value"), "ops", "").map(operationAt);
    if (operations.length === 0) return NO_ROW_RULES;
    return { operations, signature: crc32(utf8(text)) || 1 };
  } catch (error) {
    if (error instanceof Flaw) return error.message;
    throw error;
  }
}

function operationAt(plain: unknown, index: number): RowOperation {
  const place = `ops[${index}]`;
  const type = choiceAt(plain, "type", place, { COT_DELETE: true, COT_UPDATE_TTL: false });
  const action: RowAction = type ? { kind: "remove" } : endAt(plain, place);
  const rules = listAt(plain, "rules", place).map((rule, i) =>
    ruleAt(rule, `${place}.rules[${i}]`)
  );
  if (rules.length === 0) {
    throw new Flaw(`${place}.rules is empty: expected at least one rule that selects rows`);
  }
  return { action, rules };
}

function endAt(operation: unknown, place: string): RowAction {
  const [params, inside] = paramsAt(operation, place);
  const kind = choiceAt(params, "type", inside, ENDS);
  const value = secondsAt(params, "value", inside);
  if (kind !== "at") return { kind, seconds: value };
  if (value <= EPOCH_2016_SECONDS) {
    throw new Flaw(`${inside}.value is ${value}: expected Unix seconds after 2016-01-01`);
  }
  return { kind, seconds: value - EPOCH_2016_SECONDS };
}

function ruleAt(plain: unknown, place: string): RowRule {
  const on = choiceAt(plain, "type", place, {
    FRT_HASHKEY_PATTERN: "hashKey",
    FRT_SORTKEY_PATTERN: "sortKey",
    FRT_TTL_RANGE: "life",
  });
  const [params, inside] = paramsAt(plain, place);
  if (on === "life") {
    const min = secondsAt(params, "start_ttl", inside);
    const max = secondsAt(params, "stop_ttl", inside);
    if (min <= max) return { on, min, max };
    throw new Flaw(`${inside}.start_ttl ${min} is above stop_ttl ${max}: no row could match`);
  }
  const pattern = textAt(params, "pattern", inside);
  if (pattern === "") throw new Flaw(`${inside}.pattern is empty: no row could match`);
  const match = choiceAt(params, "match_type", inside, KEY_MATCHES);
  const { all_databases: all = false } = params as { all_databases?: unknown };
  if (typeof all !== "boolean") throw flawAt(inside, "all_databases", all, "true or false");
  return { on, pattern: utf8(pattern), match, ...all && { allDatabases: true } };
}

/** The JSON inside of `params`, and how to name it. */
function paramsAt(plain: unknown, place: string): [params: unknown, place: string] {
  const inside = `${place}.params`;
  return [parsed(textAt(plain, "params", place), inside), inside];
}

function parsed(text: string, what: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new Flaw(`${what} is not JSON: ${(error as Error).message}`);
  }
}

function fieldAt(plain: unknown, name: string, place: string, expected: string): unknown {
  const where = place === "" ? "the value" : place;
  if (typeof plain !== "object" || plain === null || Array.isArray(plain)) {
    throw new Flaw(`${where} is not an object with the field "${name}"`);
  }
  if (!Object.hasOwn(plain, name)) {
    throw new Flaw(`${where} has no field "${name}": expected ${expected}`);
  }
  return (plain as Record<string, unknown>)[name];
}

function flawAt(place: string, name: string, value: unknown, expected: string): Flaw {
  const shown = JSON.stringify(value);
  const cut = shown.length > 64 ? `${shown.slice(0, 64)}...` : shown;
  return new Flaw(`${place === "" ? "" : `${place}.`}${name} is ${cut}: expected ${expected}`);
}

function listAt(plain: unknown, name: string, place: string): unknown[] {
  const value = fieldAt(plain, name, place, "a list");
  if (Array.isArray(value)) return value;
  throw flawAt(place, name, value, "a list");
}

function textAt(plain: unknown, name: string, place: string): string {
  const value = fieldAt(plain, name, place, "a text");
  if (typeof value === "string") return value;
  throw flawAt(place, name, value, name === "params" ? "a string that contains JSON" : "a text");
}

function secondsAt(plain: unknown, name: string, place: string): number {
  const expected = `seconds from 0 to ${EXPIRE_TS_MAX}`;
  const value = fieldAt(plain, name, place, expected);
  if (Number.isInteger(value) && value as number >= 0 && value as number <= EXPIRE_TS_MAX) {
    return value as number;
  }
  throw flawAt(place, name, value, expected);
}

function choiceAt<const T>(
  plain: unknown,
  name: string,
  place: string,
  choices: Readonly<Record<string, T>>,
): T {
  const names = Object.keys(choices);
  const expected = `${names.slice(0, -1).join(", ")} or ${names.at(-1)}`;
  const value = fieldAt(plain, name, place, expected);
  if (typeof value === "string" && Object.hasOwn(choices, value)) return choices[value]!;
  throw flawAt(place, name, value, expected);
}

// The command and the progress of an unfinished edit, as its mark stores them. docs/internals/redis-large-writes.md, "Edits".

import { decode } from "../../../schema/codec/codec.ts";
import {
  bool,
  bytes,
  list,
  type Of,
  optional,
  str,
  struct,
  u32,
  u53,
} from "../../../schema/codec/field.ts";
import type { Mark } from "./marks.ts";

export const EDIT_ARGUMENTS_MAX = 100;

/** The kinds of steps, named after their keyspace event. These names are stored, so they must not change. */
export type EditName =
  | `zremrangeby${"rank" | "score" | "lex"}`
  | `zpop${"min" | "max"}`
  | `${"s" | "l" | "r"}pop`
  | "lrem"
  | "linsert"
  | "xtrim"
  | "xgroup-delconsumer";

const storedProgress = struct({
  /** The elements that have been removed. */
  removed: u53,
  /** The elements that the current phase has passed. */
  passed: u53,
  /** The name at which the next step continues. */
  cursor: optional(bytes),
  /** The search in a list: whether it is over, the number of matches, and their lowest and highest index. */
  isSearched: bool,
  matches: u53,
  low: u53,
  high: u53,
});

export type Progress = {
  -readonly [Field in keyof Of<typeof storedProgress>]: Of<typeof storedProgress>[Field];
};

export const NO_PROGRESS: Readonly<Progress> = {
  removed: 0,
  passed: 0,
  cursor: undefined,
  isSearched: false,
  matches: 0,
  low: 0,
  high: 0,
};

const storedInput = struct({
  /** The number of input rows that are left. They are consumed from the highest number down to 0. */
  rows: u32,
  /** The elements of the current row that have been applied. */
  applied: u32,
  /** The integer reply so far, or the number of its items. */
  result: u53,
  /** The keyspace events so far. */
  events: list(str, 10),
});
export type InputProgress = Of<typeof storedInput>;

export const storedEdit = struct({
  /** An {@link EditName}, or with `input` the name of the command. */
  name: str,
  /** The arguments after the key, except those in input rows. */
  args: list(bytes, EDIT_ARGUMENTS_MAX),
  progress: storedProgress,
  /** The result pages that have been written. */
  pages: u32,
  input: optional(storedInput),
});
export type StoredEdit = Of<typeof storedEdit>;

export function editOf({ edit }: Mark): StoredEdit {
  return decode(storedEdit, edit, "an edit");
}

/** The number of input rows that a key must have; `undefined` if its mark is corrupt. */
export function inputRowsOf(mark: Mark | undefined): number | undefined {
  try {
    return (mark && editOf(mark).input?.rows) ?? 0;
  } catch {
    return undefined;
  }
}

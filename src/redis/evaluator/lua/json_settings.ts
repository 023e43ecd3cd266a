// The settings of the library "cjson". They last for one run of a script, because scripts run on different servers.

import type { Arguments } from "./arguments.ts";
import type { LuaValue, Run } from "./values.ts";
import { memoize } from "../../../base/memoize.ts";

const INTEGER_MAX = 2 ** 31 - 1;
/** Encoding and decoding are recursive, so no setting raises the depth above this. */
export const DEPTH_MAX = 1000;

const DEFAULTS = {
  encodeDepth: DEPTH_MAX,
  decodeDepth: DEPTH_MAX,
  precision: 14,
  /** What NaN and infinite numbers become: an error, their names, or null. */
  invalidNumbers: "off",
  /** Whether an excessively sparse array becomes an object instead of an error. */
  convertsSparse: "off",
  /** An array is excessively sparse if its last index exceeds both this multiple of its size (0 = never) and `sparseSafe`. */
  sparseRatio: 2,
  sparseSafe: 10,
};

type Settings = typeof DEFAULTS;
type NamesOf<T> = { [K in keyof Settings]: Settings[K] extends T ? K : never }[keyof Settings];

/** The settings that are in effect in a run. */
export const settingsOf: (run: Run) => Settings = memoize(() => ({ ...DEFAULTS }));

/** Sets a number if the argument is given. @returns The current value */
function integer(
  args: Arguments,
  index: number,
  name: NamesOf<number>,
  min: number,
  max = INTEGER_MAX,
): number {
  const value = args.integer(index, settingsOf(args.run)[name]);
  if (value < min || value > max) args.fail(0, `expected integer between ${min} and ${max}`);
  settingsOf(args.run)[name] = value;
  return value;
}

/** Sets a choice if the first argument is given. Booleans stand for "on" and "off". @returns The current value */
function choice(args: Arguments, name: NamesOf<string>, ...others: string[]): LuaValue {
  const [given] = args.all;
  const value = typeof given === "boolean"
    ? (given ? "on" : "off")
    : args.text(0, settingsOf(args.run)[name]);
  const isOther = others.includes(value);
  if (!isOther && value !== "on" && value !== "off") args.fail(0, `invalid option '${value}'`);
  settingsOf(args.run)[name] = value;
  return isOther ? value : value === "on";
}

/** The functions of the library that read and change its settings. */
export const SETTING_FUNCTIONS: Readonly<
  Record<string, (args: Arguments) => LuaValue | readonly LuaValue[]>
> = {
  decode_max_depth: (args) => integer(args, 0, "decodeDepth", 1),
  encode_invalid_numbers: (args) => choice(args, "invalidNumbers", "null"),
  // There is no buffer to be kept.
  encode_keep_buffer: () => [],
  encode_max_depth: (args) => integer(args, 0, "encodeDepth", 1),
  encode_number_precision: (args) => integer(args, 0, "precision", 1, 14),
  encode_sparse_array: (args) => [
    choice(args, "convertsSparse"),
    integer(args, 1, "sparseRatio", 0),
    integer(args, 2, "sparseSafe", 0),
  ],
};

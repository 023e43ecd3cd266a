// The arguments of a command, and the errors for invalid ones.

import { fromUtf8 } from "../../../base/bytes.ts";
import { Refusal } from "./reply.ts";

/** The arguments of a command, without its name. */
export type Args = readonly Uint8Array[];

/** A command as a client sent it. The name may be in any case. */
export interface CommandCall {
  readonly name: string;
  readonly args: Args;
  /** The row budget. A paged command that needs more rows has no effect, and replies with `NEEDS_PAGING` (row_budget.ts). */
  readonly rowsMax?: number | undefined;
}

export const SYNTAX_ERROR = "ERR syntax error";
export const NOT_INTEGER = "ERR value is not an integer or out of range";
export const NOT_FLOAT = "ERR value is not a valid float";
export const WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";

/** An error message quotes at most this many bytes of an argument. */
const ECHO_BYTES = 128;
const WORD_BYTES_MAX = 16;

/** Whether `count` arguments, excluding the name, satisfy an arity. */
export function fitsArity(arity: number, count: number): boolean {
  return arity >= 0 ? count + 1 === arity : count + 1 >= -arity;
}

export function arityError(name: string): string {
  return `ERR wrong number of arguments for '${name}' command`;
}

export function subcommandError(name: string, word: Uint8Array): string {
  const text = fromUtf8(word.subarray(0, ECHO_BYTES));
  return `ERR unknown subcommand '${text}'. Try ${name.toUpperCase()} HELP.`;
}

/** Returns an argument as an upper-case keyword, or "" if it is missing or too long to be one. */
export function wordOf(arg: Uint8Array | undefined): string {
  if (arg === undefined || arg.length > WORD_BYTES_MAX) return "";
  return fromUtf8(arg).toUpperCase();
}

/** Returns the value of the only option that a command has, or `undefined` if `args` is empty. @throws {Refusal} */
export function onlyOption(args: Args, word: string): Uint8Array | undefined {
  if (args.length === 0 || (args.length === 2 && wordOf(args[0]) === word)) return args[1];
  throw new Refusal(SYNTAX_ERROR);
}

/** Whether SET or ZADD may have the option GET or INCR, with which it returns a stored value. A value that looks like one counts. */
export function hasReadOption(args: Args): boolean {
  for (let i = 1; i < args.length; i++) {
    if (args[i]!.length <= 4 && /^(get|incr)$/i.test(fromUtf8(args[i]!))) return true;
  }
  return false;
}

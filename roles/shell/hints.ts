// Turns the words of a command into its arguments, or into an error that names the command line that the user probably means.

import { withTimeout } from "../../src/base/async.ts";
import { findCommand, needCommand } from "./commands/all.ts";
import { meantLine, redisAdvice, tableOption, typedOptions } from "./commands/habits.ts";
import type { Connections } from "./connections.ts";
import type { ShellState } from "./context.ts";
import { type Args, type Command, parseArgs } from "./declare.ts";
import { layoutOf } from "./redis/key_reader.ts";
import { parseLine, UsageProblem, type Word } from "./words.ts";

/** The values of a call. @throws {UsageProblem} With the line that users of other shells mean by these words */
export function argsOf(command: Command, words: readonly Word[]): Args {
  try {
    const args = parseArgs(command, words.slice(1));
    const option = redisSetOption(command, args, words);
    if (option === undefined) return args;
    throw new UsageProblem(
      `${option} is an option of Redis; if it is the value, quote it or put -- before the keys`,
    );
  } catch (error) {
    const meant = words.length > 1 ? meantLine(words) : undefined;
    if (!(error instanceof UsageProblem) || meant === undefined) throw error;
    // Without its options, such as --table, the line would do something else.
    const line = meant + typedOptions(words);
    throw isValid(line) ? new UsageProblem(`${error.message}; perhaps you mean: ${line}`) : error;
  }
}

function isValid(line: string): boolean {
  try {
    const words = parseLine(line)[0]!;
    const command = needCommand(words[0]!.text);
    return redisSetOption(command, parseArgs(command, words.slice(1)), words) === undefined;
  } catch {
    return false;
  }
}

/** `SET key value EX 60` would also be a valid command of this shell, which stores the value "EX". */
function redisSetOption({ name }: Command, args: Args, words: readonly Word[]): string | undefined {
  const [value] = args.all("value");
  if (name !== "set" || value?.quoted !== false) return undefined;
  if (words.some(({ text, quoted }) => text === "--" && !quoted)) return undefined;
  return /^([EP]X(AT)?|NX|XX|KEEPTTL)$/i.test(value.text) ? value.text : undefined;
}

/**
 * Refuses a command that would take the first line of a mistyped JSON value for the whole value. In a script, a line may end
 * with a bracket on purpose, so it is refused only if no command follows it.
 */
export function refuseCutJson(
  words: readonly Word[],
  next: readonly Word[] | undefined,
  isTyped: boolean,
): void {
  if (!words.some((word) => word.isCutJson)) return;
  if (!isTyped && (next === undefined || findCommand(next[0]!.text) !== undefined)) return;
  throw new UsageProblem("The value is not valid JSON; put it in quotes if it is meant as text");
}

/** In a Redis table, replaces the error of a Redis command, because the row commands would show or change stored bytes. */
export async function withRedisAdvice(
  error: unknown,
  words: readonly Word[],
  { tableName, timeoutMs }: ShellState,
  connections: Connections,
): Promise<unknown> {
  const table = tableOption(words) ?? tableName;
  const advice = redisAdvice(words);
  if (table === undefined || advice === undefined) return error;
  const layout = await withTimeout(layoutOf(connections.cluster, table), timeoutMs)
    .catch(() => undefined);
  return layout === undefined ? error : new UsageProblem(`"${table}" is a Redis table; ${advice}`);
}

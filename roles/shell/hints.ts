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
    const option = redisSetOption(words);
    if (option === undefined || words[0]!.text === "set") return args;
    throw new UsageProblem(`${option} is an option of Redis; quote it if it is the value`);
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
    parseArgs(needCommand(words[0]!.text), words.slice(1));
    return redisSetOption(words) === undefined;
  } catch {
    return false;
  }
}

/** `SET key value EX 60` is also a valid command of this shell, which stores the value "EX". */
function redisSetOption([name, , , value]: readonly Word[]): string | undefined {
  if (name?.text.toLowerCase() !== "set" || value?.quoted !== false) return undefined;
  return /^([EP]X(AT)?|NX|XX|KEEPTTL)$/i.test(value.text) ? value.text : undefined;
}

/** Describes what a valid command probably does against the user's intention. */
export function warningsOf(words: readonly Word[]): string[] {
  const warnings: string[] = [];
  if (words.some((word) => word.doubt === "escape")) {
    warnings.push(
      "backslash escapes are decoded in single quotes too. Write JSON without quotes around it, " +
        "and other text in double quotes, with \\\\ for a backslash",
    );
  }
  if (words.some((word) => word.doubt === "apostrophe")) {
    warnings.push(
      "a quote inside a word made everything up to the next one a single argument, including any commands. " +
        `Write an apostrophe as in "O'Brien" or O\\'Brien`,
    );
  }
  const option = redisSetOption(words);
  if (option !== undefined && option === option.toUpperCase()) {
    warnings.push(
      `${option} is stored as the value; it is not the option of Redis. See "help set"`,
    );
  }
  return warnings;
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
  if (!words.some((word) => word.doubt === "json")) return;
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

// The command line and the exit codes of the small commands and of the build tasks.

import { messageOf } from "../../src/base/errors.ts";
import type { AnySetting, Values } from "../../src/config/field.ts";
import { readFlags } from "../../src/config/flags.ts";
import { flagLines } from "../../src/config/help.ts";

/** The command was called wrongly: exit code 2. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** Hides the credentials of an argument that may be a URL, however it is mistyped. */
function withoutPassword(argument: string): string {
  return argument.replace(/^(\w+:\/\/)?.*@/s, "$1***@").replace(/(password=).*/is, "$1***");
}

/** @throws {UsageError} If there are arguments other than flags. */
export function refuseWords(words: readonly string[]): void {
  if (words.length === 0) return;
  throw new UsageError(
    words.map((word) => `Unexpected argument "${withoutPassword(word)}"; see --help`).join("\n"),
  );
}

/**
 * Parses the flags and runs `act`.
 *
 * @param fallback The value of a flag that was not given, if it is not the default.
 * @returns The exit code.
 */
export async function runCommand<Flags extends Readonly<Record<string, AnySetting>>>(
  usage: string,
  flags: Flags,
  args: readonly string[],
  act: (values: Values<Flags>, words: readonly string[]) => Promise<void>,
  fallback: (name: string) => string | undefined = () => undefined,
): Promise<number> {
  const fields = Object.entries<AnySetting>(flags);
  const { given, words, help, problems } = readFlags(new Map(fields), args);
  if (help) {
    console.log([usage, "", ...flagLines(fields)].join("\n").trimEnd());
    return 0;
  }
  try {
    if (problems.length > 0) throw new UsageError(problems.join("\n"));
    const values = fields.map(([name, field]) => {
      const text = given.get(name) ?? fallback(name);
      if (text === undefined) return [name, field.default];
      const parsed = field.parse(text);
      if (parsed.ok) return [name, parsed.value];
      throw new UsageError(
        `Invalid value for --${name}: got "${withoutPassword(text)}", expected ${parsed.expected}`,
      );
    });
    await act(Object.fromEntries(values), words);
    return 0;
  } catch (error) {
    console.error(messageOf(error));
    return error instanceof UsageError ? 2 : 1;
  }
}

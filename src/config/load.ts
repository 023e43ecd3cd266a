// Settings of one server: defaults, then the file named by --config, then the environment, then flags.
// What is not understood is
// refused with what was wrong, what was expected and what to do; nothing is ignored and nothing guessed.
// A file may serve several roles: keys of other roles are checked and left alone. Used by roles only;
// the only importer of the TOML library.

import { parse as parseToml, TomlError } from "smol-toml";
import { messageOf } from "../base/errors.ts";
import {
  type Environment,
  fromEnvironment,
  serverValue,
  unknownVariables,
  variableOf,
} from "./environment.ts";
import { type AnySetting, path } from "./field.ts";
import { readFlags } from "./flags.ts";
import type { ServerRole } from "./group.ts";
import { lookalikeHint } from "./lookalikes.ts";
import {
  checkTogether,
  type Declared,
  declaredSettings,
  type Settings,
  withAliases,
} from "./settings.ts";
import { suggestion } from "./suggest.ts";

/** How loading ended. */
export type Loaded =
  | { readonly kind: "settings"; readonly settings: Settings }
  | { readonly kind: "help" }
  | { readonly kind: "invalid"; readonly problems: readonly string[] };

/** The flag that names the file; it cannot be in the file. */
export const CONFIG_FLAG: AnySetting = path({
  default: "",
  doc: "TOML file with settings; flags and PEGASUS_* variables override it",
});

/**
 * Loads the settings of `role`.
 *
 * @param args Words after the role.
 * @param readFile Content of the file; throws if it cannot be read.
 */
export function loadSettings(
  role: ServerRole,
  args: readonly string[],
  readFile: (path: string) => string,
  environment: Environment = {},
): Loaded {
  const own = withAliases(declaredSettings(role));
  const fields = new Map<string, AnySetting>([
    ["config", CONFIG_FLAG],
    ...own.map(({ key, field }) => [key, field] as const),
  ]);
  const flags = readFlags(fields, args);
  if (flags.help) return { kind: "help" };
  const problems = [...flags.problems, ...environmentProblems(environment)];
  for (const word of flags.words) {
    problems.push(`Unexpected argument "${word}": ${role} takes only flags, see --help`);
  }
  const values = defaults();
  const file = flags.given.get("config") ?? fromEnvironment(environment, "config");
  if (file !== undefined) takeFile(file, own, readFile, values, problems);
  for (const declared of own) {
    const { key } = declared;
    const [flag, variable] = [flags.given.get(key), serverValue(environment, key)];
    if (flag !== undefined) take(declared, flag, `--${key}`, values, problems);
    else if (variable !== undefined) take(declared, variable, variableOf(key), values, problems);
  }
  const settings = values as unknown as Settings;
  if (problems.length === 0) problems.push(...checkTogether(settings, role));
  return problems.length > 0 ? { kind: "invalid", problems } : { kind: "settings", settings };
}

/** One message for each PEGASUS_* variable that nothing reads. */
export function environmentProblems(environment: Environment): string[] {
  return unknownVariables(environment, withAliases(declaredSettings()).map(({ key }) => key));
}

/** The tables and keys of a text in TOML. @throws {Error} With line and cause */
export function readToml(text: string): Readonly<Record<string, unknown>> {
  try {
    return parseToml(text);
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    const line = text.split("\n")[error.line - 1] ?? "";
    throw new Error(error.message.trim() + lookalikeHint(line), { cause: error });
  }
}

type Values = Record<string, Record<string, unknown>>;

function defaults(): Values {
  const values: Values = {};
  for (const { group, name, field } of declaredSettings()) {
    (values[group] ??= {})[name] = field.default;
  }
  return values;
}

function takeFile(
  path: string,
  own: readonly Declared[],
  readFile: (path: string) => string,
  values: Values,
  problems: string[],
): void {
  let table: Readonly<Record<string, unknown>>;
  try {
    table = readToml(readFile(path));
  } catch (error) {
    problems.push(`Cannot read the settings file "${path}": ${messageOf(error)}`);
    return;
  }
  const others = declaredSettings();
  for (const [key, value] of Object.entries(table)) {
    const where = `"${key}" in "${path}"`;
    const mine = own.find((declared) => declared.key === key);
    const declared = mine ?? others.find((other) => other.key === key);
    if (declared !== undefined) take(declared, value, where, mine ? values : {}, problems);
    else if (typeof value === "object" && value !== null && !Array.isArray(value)) {
      problems.push(`Unexpected table [${key}] in "${path}": settings must be at the top level`);
    } else {
      const hint = suggestion(key, others.map((other) => other.key));
      problems.push(
        `Unknown setting ${where}${hint || "; docs/reference/configuration.md lists all settings"}`,
      );
    }
  }
}

function take(
  { group, name, field }: Declared,
  input: unknown,
  where: string,
  values: Values,
  problems: string[],
): void {
  const parsed = isText(input) ? field.parse(input) : NO_TEXT;
  if (parsed.ok) (values[group] ??= {})[name] = parsed.value;
  else {
    const got = typeof input === "bigint" ? String(input) : JSON.stringify(input);
    problems.push(
      `Invalid value for ${where}: got ${got}, expected ${parsed.expected}; omit it for the ` +
        `default ${JSON.stringify(field.format(field.default))}`,
    );
  }
}

/** What stands for bytes that are no text would name another file than was meant. */
function isText(input: unknown): boolean {
  return [input].flat().every((value) => typeof value !== "string" || !value.includes("\ufffd"));
}

const NO_TEXT = { ok: false, expected: "UTF-8 text: save the file as UTF-8" } as const;

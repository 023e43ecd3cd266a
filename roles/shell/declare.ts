// How a command is declared: once, as data. Parsing, usage, help, completion and docs/reference/shell.md all read the same
// declaration (help.ts, complete.ts), so they cannot disagree.

import type { Context } from "./context.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { flagSuggestion } from "../../src/config/suggest.ts";
import { encodeSortKeys, SORT_KEY_ARGUMENTS } from "./sort_key_arguments.ts";
import { UsageProblem, type Word } from "./words.ts";

/** What a value may be; also what Tab offers. */
export type ValueType =
  | "bytes"
  | "text"
  | "int"
  | "table"
  | "node"
  | "cluster"
  | "env"
  | "file"
  | "command";

/** A value by position. */
export interface Positional {
  readonly name: string;
  readonly type: ValueType;
  readonly brief: string;
  readonly optional?: boolean;
  /** Takes everything that is left; only the last one. */
  readonly rest?: boolean;
  readonly choices?: readonly string[];
  /** The command that shows which values there are. */
  readonly shownBy?: string;
  /** See {@link Flag.content}. */
  readonly content?: Flag["content"];
  /** A file that is written: programs get it as the result instead. */
  readonly isResult?: boolean;
  /** The fields of the JSON objects that it accepts in place of text. */
  readonly objects?: Shape;
}

/** A value by name; `type` "bool" takes no value. */
export interface Flag {
  readonly name: string;
  /** One letter. */
  readonly short?: string;
  readonly type: ValueType | "bool";
  readonly brief: string;
  readonly choices?: readonly string[];
  /** For people: what holds if the flag is absent. */
  readonly default?: string;
  /** Of a file that is read: its content, which programs send instead (docs/reference/admin-api.md). */
  readonly content?: { readonly name: string; readonly brief: string };
}

/** Declares an argument. @param spelling As in a usage line: "<table>" is required, "[ttl]" is optional, "<keys...>" takes the rest. */
export function argument(
  spelling: string,
  type: ValueType,
  brief: string,
  more: Pick<Positional, "choices" | "shownBy" | "content" | "isResult" | "objects"> = {},
): Positional {
  const [, open, name, dots] = /^([<[])(\w+)(\.{3})?[>\]]$/.exec(spelling)!;
  return { name: name!, type, brief, optional: open === "[", rest: dots !== undefined, ...more };
}

/** Declares an option. @param spelling As in the help: "--dry_run", or "-d, --detailed" with a short name. */
export function option(
  spelling: string,
  type: Flag["type"],
  brief: string,
  more: Pick<Flag, "choices" | "default" | "content"> = {},
): Flag {
  const [, short, name] = /^(?:-(\w), )?--(\w+)$/.exec(spelling)!;
  return { name: name!, ...(short === undefined ? {} : { short }), type, brief, ...more };
}

/** What --json prints: a value, a list of what is in brackets, or names and values; "?" = or null. */
export type Shape =
  | `${"text" | "int" | "number" | "bool" | "bytes"}${"" | "?"}`
  | "any"
  | readonly [Shape]
  | { readonly [name: string]: Shape };

/** Sections of the help, in order. */
export const GROUPS = [
  "session",
  "cluster",
  "tables",
  "regions",
  "users",
  "stats",
  "data",
  "bulk",
  "offline",
] as const;

/** A command. */
export interface Command {
  readonly name: string;
  readonly aliases?: readonly string[];
  /** The command that does the same with a word more; the page names this one there. */
  readonly standsFor?: string;
  readonly group: (typeof GROUPS)[number];
  /** One line. */
  readonly brief: string;
  /** More, if needed: rules. */
  readonly details?: readonly string[];
  /** Whole lines that work, with a comment where one helps. */
  readonly examples?: readonly string[];
  readonly positionals?: readonly Positional[];
  readonly flags?: readonly Flag[];
  /** Options of the original that are not here, without their dashes, and what to do instead. */
  readonly others?: Readonly<Record<string, string>>;
  /** For programs; with some options there is more. @default anything */
  readonly result?: Shape;
  /** Changes data or the cluster: after some failures it is not known whether it did. */
  readonly changes?: boolean;
  /** It makes no sense to run it again and again. */
  readonly isOnce?: boolean;
  /** Looks at Ctrl-C itself and ends soon after, in good order. */
  readonly isLong?: boolean;
  /** Works on the current table or on --table. */
  readonly needsTable?: boolean;
  /** Reads or writes values of that table, which may be compressed. */
  readonly hasValues?: boolean;
  /** Shows or takes sort keys, although none of its arguments is one. */
  readonly hasSortKeys?: boolean;
  /** What a person is asked before it runs; `undefined` = nothing. Scripts say --yes instead. */
  confirm?(args: Args, context: Context): string | undefined | Promise<string | undefined>;
  run(context: Context, args: Args): Promise<void> | void;
}

/** Flag of every command that works on a table. */
const TABLE_FLAG = option("--table", "table", "Table to use", {
  default: "the table selected with use",
});

/** Flag of commands that ask before they run. */
const YES_FLAG = option("-y, --yes", "bool", "Skip the confirmation prompt; required in scripts");

/** Flags of every command; the runner obeys them (runner.ts). */
const RESULT_FLAGS: readonly Flag[] = [
  option("-o, --output", "file", "Write the result to this file"),
  option("-j, --json", "bool", "Print the result as JSON"),
];
const WATCH_FLAG = option(
  "-w, --watch",
  "int",
  "Repeat the command at this interval, in seconds, until Ctrl-C",
);
const ZSTD_FLAG = option(
  "--zstd",
  "bool",
  "Compress and decompress values with zstd, as the Apache Pegasus Java client does",
);
const ORDERED_FLAG = option(
  "--ordered",
  "bool",
  'Show and accept sort keys as JSON, for tables that are written with keys: "ordered"',
);
/** Groups in which a command that changes nothing can be watched. */
const WATCHED: readonly Command["group"][] = ["cluster", "tables", "stats", "data"];

/** Whether a command has the option --ordered. */
function takesOrderedKeys(command: Command): boolean {
  const { group, hasSortKeys, positionals = [], flags = [] } = command;
  const isKey = ({ name }: Positional | Flag): boolean => SORT_KEY_ARGUMENTS.has(name);
  return (group === "data" || group === "bulk") &&
    (hasSortKeys === true || positionals.some(isKey) || flags.some(isKey));
}

/** Applies the options that many commands share. */
export function applyOptions(context: Context, command: Command, args: Args): void {
  context.compression = args.has("zstd") ? "zstd" : "none";
  context.tableOverride = command.needsTable === true ? args.text("table") : undefined;
  if (takesOrderedKeys(command)) context.sortKeys = args.has("ordered") ? "ordered" : "suggest";
}

/** Flags that the command itself declares, or has because of what it is. */
export function ownFlags(command: Command): readonly Flag[] {
  const flags = [...command.flags ?? []];
  if (command.needsTable === true) flags.push(TABLE_FLAG);
  if (command.hasValues === true) flags.push(ZSTD_FLAG);
  if (takesOrderedKeys(command)) flags.push(ORDERED_FLAG);
  if (command.confirm !== undefined) flags.push(besides(flags, YES_FLAG));
  return flags;
}

/** The flag, without its short name if another flag has that. */
function besides(others: readonly Flag[], flag: Flag): Flag {
  if (others.every(({ short }) => short !== flag.short)) return flag;
  const { short: _, ...rest } = flag;
  return rest;
}

/** Flags that commands share; a short name that the command uses itself is not theirs. */
export function commonFlags(command: Command): readonly Flag[] {
  const own = ownFlags(command);
  const isWatched = command.changes !== true && command.isOnce !== true &&
    WATCHED.includes(command.group);
  const common = isWatched ? [...RESULT_FLAGS, WATCH_FLAG] : RESULT_FLAGS;
  return common.filter(({ name }) => own.every((flag) => flag.name !== name))
    .map((flag) => besides(own, flag));
}

/** All flags of a command. */
export function flagsOf(command: Command): readonly Flag[] {
  return [...ownFlags(command), ...commonFlags(command)];
}

/** The values of one call, by declared name. */
export class Args {
  readonly #values = new Map<string, Word[]>();

  add(name: string, word: Word): void {
    const held = this.#values.get(name);
    if (held === undefined) this.#values.set(name, [word]);
    else held.push(word);
  }

  /** Replaces the text of each value of a name. */
  map(name: string, change: (text: string) => string): void {
    const words = this.#values.get(name) ?? [];
    for (const [i, word] of words.entries()) {
      const text = change(word.text);
      words[i] = { ...word, text, bytes: utf8(text) };
    }
  }

  /** With --ordered, replaces each sort key by its stored form. @throws {UsageProblem} */
  encodeSortKeys(): void {
    if (!this.has("ordered")) return;
    const filter = this.text("sort_key_filter_type");
    if (this.has("sort_key_filter_pattern") && filter !== "prefix" && filter !== "exact") {
      throw new UsageProblem("With --ordered, --sort_key_filter_type must be prefix or exact");
    }
    for (const [name, words] of this.#values) this.#values.set(name, encodeSortKeys(name, words));
  }

  /** Sets a flag without a value. */
  set(name: string): void {
    this.add(name, { bytes: new Uint8Array(0), text: "true", quoted: false });
  }

  has(name: string): boolean {
    return this.#values.has(name);
  }

  /** The values of a rest or repeated name, as text. */
  texts(name: string): string[] {
    return this.all(name).map(({ text }) => text);
  }

  /** Values of a rest or repeated name. */
  all(name: string): readonly Word[] {
    return this.#values.get(name) ?? [];
  }

  text(name: string): string | undefined {
    return this.#values.get(name)?.at(-1)?.text;
  }

  bytes(name: string): Uint8Array | undefined {
    return this.#values.get(name)?.at(-1)?.bytes;
  }

  /** A mandatory value. */
  needText(name: string): string {
    return this.text(name)!;
  }

  /** A mandatory value. */
  needBytes(name: string): Uint8Array {
    return this.bytes(name)!;
  }

  int(name: string): number | undefined {
    const text = this.text(name);
    return text === undefined ? undefined : Number(text);
  }

  /** A flag whose value is true or false. */
  isTrue(name: string, otherwise: boolean): boolean {
    const text = this.text(name);
    return text === undefined ? otherwise : text === "true";
  }
}

/** Values of a command from the words behind its name. @throws {UsageProblem} */
export function parseArgs(command: Command, words: readonly Word[]): Args {
  const args = new Args();
  const flags = flagsOf(command);
  let onlyPositionals = false;
  let position = 0;
  for (let i = 0; i < words.length; i++) {
    const word = words[i]!;
    if (!onlyPositionals && !word.quoted && word.text === "--") {
      onlyPositionals = true;
      continue;
    }
    if (!onlyPositionals && looksLikeFlag(word)) {
      const equals = word.text.indexOf("=");
      const name = equals < 0 ? word.text : word.text.slice(0, equals);
      const flag = findFlag(flags, name);
      if (flag !== undefined) {
        const inline = equals < 0 ? undefined : word.bytes.subarray(equals + 1);
        i += takeFlag(args, flag, { name, inline, next: words[i + 1] });
        continue;
      }
      // Scripts may confirm every change, also one that asks no question.
      if (command.changes === true && (word.text === "--yes" || word.text === "-y")) continue;
      throw new UsageProblem(unknownFlag(command, name));
    }
    const positional = command.positionals?.[position];
    if (positional === undefined) throw new UsageProblem(unexpected(command, word));
    args.add(positional.name, checked(`<${positional.name}>`, positional, word));
    if (positional.rest !== true) position++;
  }
  needPositionals(command, args);
  args.encodeSortKeys();
  return args;
}

function unexpected({ name, needsTable, positionals = [] }: Command, { text }: Word): string {
  const mayBeTable = needsTable === true && positionals.length === 0;
  const where = mayBeTable ? `: ${name} works on the table selected with use or --table` : "";
  return `Unexpected "${text}"${where}`;
}

function shownText(command: string | undefined): string {
  return command === undefined ? "" : `: ${command} shows it`;
}

/** @throws {UsageProblem} If one is missing */
function needPositionals(command: Command, args: Args): void {
  const missing = command.positionals?.find((p) => p.optional !== true && !args.has(p.name));
  if (missing === undefined) return;
  const { name, choices, shownBy } = missing;
  const which = choices === undefined ? shownText(shownBy) : `: one of ${choices.join(", ")}`;
  throw new UsageProblem(`<${name}> is missing${which}`);
}

/** What a program gives for a value. */
export interface GivenValue {
  readonly declared: Positional | Flag;
  /** None = a flag without a value. */
  readonly words: readonly Word[];
}

/** Values that come by their names, as from programs. @throws {UsageProblem} */
export function namedArgs(command: Command, given: readonly GivenValue[]): Args {
  const args = new Args();
  for (const { declared, words } of given) {
    const { name, type } = declared;
    if (type === "bool") args.set(name);
    if (words.length > 1 && (!("rest" in declared) || declared.rest !== true)) {
      throw new UsageProblem(`"${name}" takes one value`);
    }
    for (const word of words) args.add(name, checked(`"${name}"`, declared, word));
  }
  needPositionals(command, args);
  args.encodeSortKeys();
  return args;
}

/** A value that is an argument, or a flag as in the original. @throws {UsageProblem} Without either, or with both */
export function eitherText(args: Args, positional: string, flag: string): string {
  const [value, other] = [args.text(positional), args.text(flag)];
  if (value !== undefined && other !== undefined) {
    throw new UsageProblem(`Choose one of <${positional}> and --${flag}`);
  }
  const given = value ?? other;
  if (given === undefined) throw new UsageProblem(`<${positional}>, or --${flag}, is missing`);
  return given;
}

/** Negative numbers and a lone "-" are values. */
function looksLikeFlag(word: Word): boolean {
  return !word.quoted && /^-[^\d]/.test(word.text);
}

/** The flag that a word with its dashes names. */
function findFlag(flags: readonly Flag[], name: string): Flag | undefined {
  const wanted = name.replaceAll("-", "_");
  return flags.find((f) =>
    wanted === `__${f.name}` || (f.short !== undefined && name === `-${f.short}`)
  );
}

function takeFlag(
  args: Args,
  flag: Flag,
  given: { name: string; inline: Uint8Array | undefined; next: Word | undefined },
): number {
  if (flag.type === "bool") {
    if (given.inline !== undefined) throw new UsageProblem(`${given.name} takes no value`);
    args.set(flag.name);
    return 0;
  }
  const word = given.inline === undefined
    ? given.next
    : { bytes: given.inline, text: new TextDecoder().decode(given.inline), quoted: true };
  if (word === undefined) throw new UsageProblem(`${given.name} needs a value`);
  args.add(flag.name, checked(given.name, flag, word));
  return given.inline === undefined ? 1 : 0;
}

/** The word as it is declared: choices may be typed in capitals or not. @throws {UsageProblem} */
function checked(
  name: string,
  declared: Pick<Positional, "choices" | "shownBy"> & { readonly type: string },
  word: Word,
): Word {
  if (declared.type === "int" && !/^-?\d{1,15}$/.test(word.text)) {
    const shown = shownText(declared.shownBy);
    throw new UsageProblem(`${name} is "${word.text}", expected a whole number${shown}`);
  }
  const { choices } = declared;
  if (choices === undefined || choices.includes(word.text)) return word;
  const meant = choices.find((choice) => choice.toLowerCase() === word.text.toLowerCase());
  if (meant !== undefined) return { ...word, text: meant, bytes: utf8(meant) };
  throw new UsageProblem(`${name} is "${word.text}", expected one of ${choices.join(", ")}`);
}

function unknownFlag(command: Command, name: string): string {
  const plain = name.replace(/^-+/, "").replaceAll("-", "_");
  const instead = command.others?.[plain];
  if (instead !== undefined) return `Option ${name} is not supported: ${instead}`;
  const known = flagsOf(command).map((flag) => `--${flag.name}`);
  return `Unknown option ${name}${flagSuggestion(name, known)}`;
}

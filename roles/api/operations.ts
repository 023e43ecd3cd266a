// The commands of the shell as operations for programs: which there are, what may be given, and how one runs without a
// terminal and without files. Invariants: whatever is declared as a command of a cluster is here, without a line for it;
// nothing of it reads or writes a file of this machine. docs/reference/admin-api.md, "Operations".

import { concatBytes, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import type { Cluster } from "../../src/client/mod.ts";
import { suggestion } from "../../src/config/suggest.ts";
import { type Json, jsonBytes } from "../rows/json_values.ts";
import { COMMANDS } from "../shell/commands/all.ts";
import { Connections } from "../shell/connections.ts";
import { Context, type Output, type ShellState } from "../shell/context.ts";
import {
  applyOptions,
  type Args,
  type Command,
  type Flag,
  type GivenValue,
  namedArgs,
  ownFlags,
  type Positional,
} from "../shell/declare.ts";
import type { CommandFiles } from "../shell/io.ts";
import { rowObjects } from "../shell/render.ts";
import { UsageProblem, type Word } from "../shell/words.ts";
import { wordOf } from "../shell/json_words.ts";
import { SORT_KEY_ARGUMENTS } from "../shell/sort_key_arguments.ts";
import { ROW_EDITING_COMMANDS } from "./row_editing.ts";

/** Groups of the commands of the shell that are for a cluster; the others are for the shell itself and for files. */
const GROUPS: ReadonlySet<Command["group"]> = new Set<Command["group"]>([
  ...["cluster", "tables", "regions", "users", "stats", "data", "bulk"] as const,
]);
/** These read and write another cluster without a login, so a server must not run them for its users. */
const SHELL_ONLY: ReadonlySet<string> = new Set(["check_cutover", "finish_cutover"]);
/** These return while the cluster is still working, and have no option to wait. */
const STARTING: ReadonlySet<string> = new Set(["set_replica_count", "restart_partition_split"]);
/** Larger results are for the shell, which writes them to a file as they come. */
const RESULT_BYTES_MAX = 16 * 1024 * 1024;
const TOO_LARGE =
  "The result is larger than 16 MiB: request less, or use the shell, which can write it to a file";
/** Stands for the file of a command that gets or gives its content. */
const INLINE: Word = { bytes: utf8("-"), text: "-", quoted: true };

/** Opens another cluster by its name; the caller closes it. @throws {StoreError} */
export type OpenOther = (name: string) => Cluster;

/** One argument of an operation. */
export interface Parameter {
  readonly name: string;
  readonly declared: Positional | Flag;
  readonly isRequired: boolean;
  /** At the prompt it is known by its place. */
  readonly isArgument: boolean;
}

/** See the file comment. */
export interface Operation {
  readonly command: Command;
  readonly parameters: readonly Parameter[];
}

/** What an operation says while it runs. */
export interface Listener {
  /** How far it is, in words. */
  progress(text: string): void;
  /** What the result does not tell although it matters. */
  note(text: string): void;
  /** The result has grown by this many bytes. It may throw to end the operation. */
  readonly grown?: ((bytes: number) => void) | undefined;
}

/** How an operation ended. */
export interface Outcome {
  readonly result: Json;
  /** False: it was done, and the answer is no, as with a check that failed. */
  readonly isOk: boolean;
  /** What the shell prints for people; "" for a read whose result is complete and positive. */
  readonly summary: string;
  /** "started": the work continues in the cluster. "interrupted": the task was cancelled while it ran. */
  readonly completion: "finished" | "started" | "interrupted";
}

const TABLE = { name: "table", isRequired: true, isArgument: true } as const;

/** The argument as programs give it; `undefined` if they cannot. */
function parameterOf(declared: Positional | Flag, isPositional: boolean): Parameter | undefined {
  const { type, name, content } = declared;
  const isRequired = isPositional && (declared as Positional).optional !== true;
  const rest = { declared, isRequired, isArgument: isPositional };
  if (content !== undefined) return { name: content.name, ...rest };
  return type === "file" ? undefined : { name, ...rest };
}

function operationOf(command: Command): Operation | undefined {
  if (!GROUPS.has(command.group) || SHELL_ONLY.has(command.name)) return undefined;
  const parameters: Parameter[] = [];
  for (const positional of command.positionals ?? []) {
    if (positional.isResult === true) continue;
    const parameter = parameterOf(positional, true);
    if (parameter !== undefined) parameters.push(parameter);
    else if (positional.optional !== true) return undefined;
  }
  for (const declared of ownFlags(command)) {
    // No table was chosen before.
    const isTable = command.needsTable === true && declared.name === "table";
    const parameter = parameterOf(declared, false);
    if (isTable) parameters.unshift({ ...TABLE, declared });
    else if (parameter !== undefined) parameters.push(parameter);
  }
  return { command, parameters };
}

/** All operations by name, in the order of the help. */
export const OPERATIONS: ReadonlyMap<string, Operation> = new Map(
  [...COMMANDS, ...ROW_EDITING_COMMANDS].flatMap((command) => {
    const operation = operationOf(command);
    return operation === undefined ? [] : [[command.name, operation] as const];
  }),
);

/** The operations that a proxy serves. It has a path of its own for change feeds. */
export const DATA_OPERATIONS: ReadonlyMap<string, Operation> = new Map(
  [...OPERATIONS].filter(([name, { command }]) => command.group === "data" && name !== "changes"),
);

/** Replaces the shell's spelling of options and arguments in a text by their names in the API. */
export function forPrograms(text: string, { parameters }: Operation): string {
  const plain = text.replace(/(^|\. )Ctrl-C(?! or )/g, "$1Cancelling").replaceAll(
    "Ctrl-C",
    "cancelling",
  )
    .replace(/^-\w, or (--\w+),/, "$1").replace(/^<(\w+)>/, "--$1");
  return plain.replace(/(^|[\s("'])--?(\w+)/g, (typed, before: string, word: string) => {
    const found = parameters.find(({ declared }) =>
      declared.name === word || (declared as Flag).short === word
    );
    return found === undefined ? typed : `${before}${found.name}`;
  });
}

/** Arguments, and the content of the file that is one of them. */
export interface Given {
  readonly args: Args;
  readonly content: Uint8Array | undefined;
}

/** Arguments from JSON by name. @throws {UsageProblem} */
export function readArguments(
  { command, parameters }: Operation,
  given: Readonly<Record<string, unknown>>,
): Given {
  let content: Uint8Array | undefined;
  const values: GivenValue[] = (command.positionals ?? []).filter(({ isResult }) =>
    isResult === true
  )
    .map((declared) => ({ declared, words: [INLINE] }));
  const isOrdered = !isNo("ordered", given["ordered"] ?? false);
  for (const [name, value] of Object.entries(given)) {
    const parameter = parameters.find((one) => one.name === name);
    if (parameter === undefined) throw unknownArgument(name, parameters);
    const { declared } = parameter;
    if (value === null || (declared.type === "bool" && isNo(name, value))) continue;
    if (declared.type === "bool") values.push({ declared, words: [] });
    else if (declared.content === undefined) {
      values.push({ declared, words: wordsOf(name, value, declared, isOrdered) });
    } else {
      content = wordOf(name, value).bytes;
      values.push({ declared, words: [INLINE] });
    }
  }
  const missing = parameters.find(({ declared, isRequired }) =>
    isRequired && values.every((value) => value.declared !== declared)
  );
  if (missing === undefined) return { args: namedArgs(command, values), content };
  const { name, declared: { brief, choices } } = missing;
  const expected = choices === undefined ? brief : `one of ${choices.join(", ")}`;
  throw new UsageProblem(`"${name}" is missing: ${expected}`);
}

function unknownArgument(name: string, parameters: readonly Parameter[]): UsageProblem {
  const names = parameters.map((one) => one.name);
  const expected = names.length === 0 ? "none" : names.join(", ");
  const hint = suggestion(name, names) || `: expected ${expected}`;
  return new UsageProblem(`Unknown argument "${name}"${hint}`);
}

/** @throws {UsageProblem} If it is neither yes nor no */
function isNo(name: string, given: unknown): boolean {
  const value = given instanceof Uint8Array ? fromUtf8(given) : given;
  if (value === true || value === "true" || value === "") return false;
  if (value === false || value === "false") return true;
  throw new UsageProblem(`"${name}" is ${JSON.stringify(value)}, expected true or false`);
}

function wordsOf(
  name: string,
  value: unknown,
  declared: Positional | Flag,
  isOrdered: boolean,
): Word[] {
  const { rest, objects } = declared as Positional;
  const hasSortKeys = SORT_KEY_ARGUMENTS.has(name);
  const mayBeNested = objects !== undefined || (isOrdered && hasSortKeys);
  if (!Array.isArray(value)) return [wordOf(name, value, mayBeNested)];
  if (rest === true) return value.map((one) => wordOf(name, one, mayBeNested));
  // A repeated query parameter is not a tuple.
  if (mayBeNested && !(value[0] instanceof Uint8Array)) return [wordOf(name, value, true)];
  if (declared.type === "bytes" && value.length !== 1) {
    const hint = hasSortKeys && !isOrdered ? "; an ordered key needs --ordered" : "";
    throw new UsageProblem(`"${name}" takes one value${hint}`);
  }
  const words = value.map((one) => wordOf(name, one));
  if (words.length === 1 || words.some(({ text }) => text.includes(","))) return words;
  // Lists are written with commas at the prompt.
  return [wordOf(name, words.map(({ text }) => text).join(","))];
}

/** What a command is run with. */
export interface RunOptions extends Given {
  readonly cluster: Cluster;
  readonly openOther: OpenOther;
  /** "host:port" of this meta server. */
  readonly meta: string;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly listener: Listener;
}

/** What a person is to be asked before the operation runs; `undefined` = nothing. */
export async function questionOf(
  { command }: Operation,
  options: RunOptions,
): Promise<string | undefined> {
  if (command.confirm === undefined || options.args.has("yes")) return undefined;
  return await command.confirm(
    options.args,
    contextOf(command, options, new Result(options.listener)),
  );
}

/** Runs an operation. @throws What the command throws, or an error if its result is too large */
export async function runOperation(
  { command }: Operation,
  options: RunOptions,
): Promise<Outcome> {
  const result = new Result(options.listener);
  const context = contextOf(command, options, result);
  await command.run(context, options.args);
  const isOk = !context.isNegative && !context.isMissing;
  return {
    result: result.collected,
    isOk,
    summary: command.changes === true || !isOk ? result.text : "",
    completion: options.signal.aborted
      ? "interrupted"
      : onlyStarts(command, options.args)
      ? "started"
      : "finished",
  };
}

function onlyStarts({ name, flags = [] }: Command, args: Args): boolean {
  if (args.has("wait") || args.has("dry_run")) return false;
  const action = args.text("action") ?? (flags.some((flag) => flag.name === "wait") && "start");
  return args.has("no_wait") || action === "start" || action === "restart" || STARTING.has(name);
}

/** Collects a command's result, and passes its notes and progress to the listener. */
class Result implements Output {
  readonly json = true;
  readonly #listener: Listener;
  readonly #items: Json[] = [];
  /** The content of the file that the command writes, if it writes one. */
  file: Uint8Array[] | undefined;
  /** The result as the shell prints it for people. */
  text = "";
  #value: Json = null;
  #size = 0;

  constructor(listener: Listener) {
    this.#listener = listener;
  }

  get collected(): Json {
    return this.file === undefined ? this.#value : jsonBytes(concatBytes(this.file));
  }

  value(value: Json, text: string): void {
    this.text = text;
    this.#reserve(utf8(JSON.stringify(value)).length);
    this.#value = value;
  }

  bytes(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    // The writer may reuse its buffer.
    (this.file ??= []).push(bytes.slice());
  }

  item(value: Json): void {
    this.#reserve(utf8(JSON.stringify(value)).length + 1);
    this.#items.push(value);
  }

  endItems(): void {
    this.#value = this.#items;
  }

  note(text: string): void {
    this.#listener.note(text);
  }

  progress(): (line: string) => void {
    return (line) => this.#listener.progress(line);
  }

  #reserve(bytes: number): void {
    this.#size += bytes;
    if (this.#size > RESULT_BYTES_MAX) throw new Error(TOO_LARGE);
    this.#listener.grown?.(bytes);
  }
}

/** The cluster of this meta server, and those that it knows by name. */
class NamedClusters extends Connections {
  readonly #openOther: OpenOther;

  constructor({ cluster, meta, openOther }: RunOptions) {
    super(() => cluster, [meta], []);
    this.#openOther = openOther;
  }

  override async openOther(name: string): Promise<Cluster> {
    return this.#openOther(name);
  }

  /** How to log in there is no affair of the caller. */
  override explain(error: unknown): unknown {
    return error;
  }
}

/** The context of an operation, whose reader gets values and also the messages that explain them. */
class OperationContext extends Context {
  /** The notes of a change or a long task explain its result. Those of other reads only repeat it. */
  reportsNotes = false;

  override note(text: string): void {
    if (this.reportsNotes) this.warn(text);
  }

  // The text of a table only repeats its values, so it is no summary.
  override answerTable(head: readonly string[], rows: readonly (readonly Json[])[]): void {
    this.answer(rowObjects(head, rows), "");
  }

  override answerPairs(pairs: readonly (readonly [string, Json])[]): void {
    this.answer(Object.fromEntries(pairs), "");
  }
}

function contextOf(command: Command, options: RunOptions, result: Result): Context {
  const { args, timeoutMs, signal } = options;
  const state: ShellState = {
    tableName: undefined,
    timeoutMs,
    escapeAll: false,
    json: true,
    yes: args.has("yes"),
    stopAtMissing: false,
    isLeaving: false,
  };
  const files = filesOf(options.content, result);
  const context = new OperationContext(files, result, state, new NamedClusters(options), signal);
  applyOptions(context, command, args);
  context.reportsNotes = command.changes === true || command.isLong === true;
  context.ask = () => Promise.reject(new UsageProblem("<mutations> is missing"));
  context.askSecret = () => Promise.reject(new UsageProblem("--password_file is missing"));
  return context;
}

/** The request's content is the only file to read, and the result is the only file to write. */
function filesOf(content: Uint8Array | undefined, result: Result): CommandFiles {
  const needContent = () => {
    if (content === undefined) throw new Error("The HTTP API cannot read files on the server");
    return content;
  };
  return {
    passwordOf: () => fromUtf8(needContent()),
    async openFile() {
      const bytes = needContent();
      return { size: bytes.length, chunks: ReadableStream.from([bytes]) };
    },
    async createFile() {
      result.file = [];
      return {
        write: async (text) => result.bytes(typeof text === "string" ? utf8(text) : text),
        close: async () => {},
        discard: async () => {},
      };
    },
  };
}

// FCALL: functions of libraries, as scripts that have a name. A call brings the text of its library: it is run from its
// beginning each time, which registers the functions, and then the one that is meant. So a call finds nothing that an
// earlier one left behind, and every server does the same. docs/develop/redis-compatibility.md, "Functions".

import { latin } from "../../../../base/bytes.ts";
import type { Args } from "../../values/arguments.ts";
import { type Command, commandsOf } from "../command.ts";
import { Refusal } from "../../values/reply.ts";
import type { CommandContext, Handler } from "../../view/context.ts";
import { type Arguments, library } from "../../lua/arguments.ts";
import { readScript } from "../../lua/parser.ts";
import type { EvaluationMemory, Library } from "../../view/evaluation_memory.ts";
import {
  LuaError,
  type LuaFunction,
  LuaTable,
  type LuaValue,
  Run,
  ScriptTooLong,
  textOf,
} from "../../lua/values.ts";
import {
  answerOf,
  checkScriptSize,
  compiledBytes,
  errorText,
  keysBehind,
  LIBRARIES,
  LOAD_CONSTANTS,
  readingScript,
  refuse,
  SCRIPT_FLAGS,
  type Scriptable,
  ScriptRun,
  writingScript,
} from "./scripts.ts";
import { Listings } from "./listings.ts";
import { oneLine } from "./script_values.ts";

/** A function as FUNCTION LIST shows it. */
export interface FunctionFacts {
  readonly name: string;
  /** "" = none. */
  readonly description: string;
  readonly flags: readonly string[];
}

interface Registered extends FunctionFacts {
  readonly callback: LuaFunction;
}

/** What a library may do while it registers its functions. */
const LOAD_STEPS = 100_000;
const NAME = /^\w+$/;
const BAD_NAME =
  "ERR Library names can only contain letters, numbers, or underscores(_) and must " +
  "be at least one character long";

/** A library that registers its functions. */
class LoadRun extends Run {
  override chunk = "user_function";
  readonly functions = new Map<string, Registered>();
}

/** One FCALL. */
class FunctionRun extends ScriptRun {
  override chunk = "user_function";
}

/** The options of redis.register_function with one argument. */
function optionsOf(table: LuaTable, run: Run): Map<string, LuaValue> {
  const options = new Map<string, LuaValue>();
  for (let one = table.next(undefined, run); one; one = table.next(one[0], run)) {
    const [name, value] = one;
    if (!/^(function_name|callback|description|flags)$/.test(textOf(name))) {
      refuse("unknown argument given to redis.register_function");
    }
    options.set(textOf(name), value);
  }
  return options;
}

function register({ run, all }: Arguments): LuaValue {
  const { functions } = run as LoadRun;
  const [first, second] = all;
  const isTable = all.length === 1 && first instanceof LuaTable;
  if (!isTable && all.length === 1) {
    refuse(
      "calling redis.register_function with a single argument is only applicable to Lua table " +
        "(representing named arguments).",
    );
  }
  if (!isTable && all.length !== 2) {
    refuse("wrong number of arguments to redis.register_function");
  }
  const options = isTable
    ? optionsOf(first, run)
    : new Map<string, LuaValue>([["function_name", first], ["callback", second]]);
  const name = options.get("function_name");
  const callback = options.get("callback");
  const description = options.get("description") ?? "";
  const flags = options.get("flags") ?? LuaTable.from([]);
  const argument = (option: string, place = "") =>
    `${isTable ? `${option} argument given` : `${place} argument`} to redis.register_function`;
  if (typeof name !== "string") {
    if (isTable && name === undefined) {
      refuse("redis.register_function must get a function name argument");
    }
    refuse(`${argument("function_name", "first")} must be a string`);
  }
  if (typeof callback !== "function") {
    if (isTable && callback === undefined) {
      refuse("redis.register_function must get a callback argument");
    }
    refuse(`${argument("callback", "second")} must be a function`);
  }
  if (typeof description !== "string") refuse(`${argument("description")} must be a string`);
  if (!(flags instanceof LuaTable)) {
    refuse("flags argument to redis.register_function must be a table representing function flags");
  }
  const known = flags.list.map(textOf);
  if (!known.every((flag) => SCRIPT_FLAGS.test(flag))) refuse("unknown flag given");
  if (!NAME.test(name)) throw new LuaError(LuaTable.of({ err: BAD_NAME }));
  if (functions.has(name)) refuse("Function already exists in the library");
  functions.set(name, { name, callback, description, flags: known });
  return undefined;
}

/** While functions are registered, nothing of the data is to be had. */
const LOADING: ReadonlyMap<string, LuaValue> = new Map([
  ...LIBRARIES,
  ["redis", library({ register_function: register, log: () => [] }, LOAD_CONSTANTS)],
]);

/** The name that stands in the first line. @throws {Refusal} */
function nameIn(head: string | undefined): string {
  if (head === undefined) throw new Refusal("ERR Missing library metadata");
  const [engine = "", ...words] = head.trim().split(/\s+/);
  if (engine.toLowerCase() !== "lua") {
    throw new Refusal(`ERR Engine '${oneLine(engine)}' not found`);
  }
  let name: string | undefined;
  for (const word of words) {
    if (!word.startsWith("name=")) {
      throw new Refusal(`ERR Invalid metadata value given: ${oneLine(word)}`);
    }
    if (name !== undefined) {
      throw new Refusal("ERR Invalid metadata value, name argument was given multiple times");
    }
    name = word.slice(5).replace(/^(["'])(.*)\1$/, "$2");
  }
  if (name === undefined) throw new Refusal("ERR Library name was not given");
  if (!NAME.test(name)) throw new Refusal(BAD_NAME);
  return name;
}

function libraryOf(text: Uint8Array, { libraries }: EvaluationMemory): Library {
  checkScriptSize(text);
  const code = latin(text);
  let found = libraries.get(code);
  if (found !== undefined) return found;
  const head = /^#!([^\n]*)/.exec(code)?.[1];
  const name = nameIn(head);
  try {
    // The first line goes, and is counted.
    found = { name, run: readScript(code.slice(head!.length + 2)) };
  } catch (error) {
    if (!(error instanceof LuaError)) throw error;
    const problem = oneLine(textOf(error.value)).replace(/^user_script/, "user_function");
    throw new Refusal(`ERR Error compiling function: ${problem}`);
  }
  libraries.set(code, found, compiledBytes(code));
  return found;
}

/** The functions that a library registers. @throws {Refusal} */
function registeredBy({ run: script }: Library, context: Pick<CommandContext, "memory" | "pay">) {
  const run = new LoadRun(LOADING, LOAD_STEPS, context.memory.scriptBytesMax);
  try {
    run.call(script, []);
  } catch (error) {
    if (error instanceof ScriptTooLong || error instanceof RangeError) {
      throw new Refusal("ERR Error registering functions: FUNCTION LOAD timeout");
    }
    if (!(error instanceof LuaError)) throw error;
    throw new Refusal(`ERR Error registering functions: ${errorText(error)}`);
  } finally {
    context.pay(LOAD_STEPS - run.stepsLeft);
  }
  return run.functions;
}

/** What a text is as a library. @throws {Refusal} If it is none */
export function readLibrary(
  text: Uint8Array,
  memory: EvaluationMemory,
): { readonly name: string; readonly functions: readonly FunctionFacts[] } {
  const found = libraryOf(text, memory);
  // A callback would keep the compiled library in memory after its eviction.
  const functions = [...registeredBy(found, { memory, pay: () => {} }).values()]
    .map(({ name, description, flags }) => ({ name, description, flags }));
  if (functions.length === 0) throw new Refusal("ERR No functions registered");
  return { name: found.name, functions };
}

/** Behind the names of the library and the function. @throws {Refusal} */
function keysOfCall(args: Args): Args {
  return keysBehind(args.slice(2), "ERR Bad number of keys provided");
}

/** The arguments are the library's text, the function's name, and what is behind that in FCALL. */
function callFunction(commands: Scriptable, mayWrite: boolean): Handler {
  return (context: CommandContext, args) => {
    const [text, name] = args;
    const keys = keysOfCall(args);
    const found = registeredBy(libraryOf(text!, context.memory), context).get(latin(name!));
    if (found === undefined) throw new Refusal("ERR Function not found");
    const isReading = found.flags.includes("no-writes");
    if (!mayWrite && !isReading) {
      throw new Refusal("ERR Can not execute a script with write flag using *_ro command.");
    }
    const listings = new Listings(args.slice(3 + keys.length));
    const writes = mayWrite && !isReading;
    const run = new FunctionRun(new Map(LIBRARIES), context, commands, writes, text!, listings);
    run.grantFor(args);
    const lists = [keys, listings.args]
      .map((values) => LuaTable.from(values.map(latin)));
    return answerOf(run, found.name, () => run.call(found.callback, lists)[0]);
  };
}

const command = commandsOf("scripting");

export function functionCommands(commands: Scriptable): readonly Command[] {
  return [
    command("fcall", -3, "write", callFunction(commands, true), writingScript(keysOfCall)),
    command("fcall_ro", -3, "read", callFunction(commands, false), readingScript(keysOfCall)),
  ];
}

// EVAL: Lua scripts that run commands on keys which live together. A script is one command like any other: what it does is
// done at one moment, and replicas get the rows that it wrote. Invariant: a script that fails has changed nothing, unless it
// says so itself with `redis.error_reply`, as programs written for Redis expect. docs/develop/redis-compatibility.md, "Scripts".

import { concatBytes, EMPTY, equalBytes, latin, utf8 } from "../../../../base/bytes.ts";
import { memoize } from "../../../../base/memoize.ts";
import { sha1 } from "../../../../base/sha1.ts";
import { type Args, type CommandCall, fitsArity } from "../../values/arguments.ts";
import { type Command, commandsOf, type WriteFacts } from "../command.ts";
import {
  array,
  bytes,
  integer,
  orRefusal,
  Refusal,
  refusal,
  type Reply,
  simple,
  textReply,
} from "../../values/reply.ts";
import { type CommandContext, deriveContext, type Handler } from "../../view/context.ts";
import { type Arguments, library, named } from "../../lua/arguments.ts";
import { BASICS, BITS, NUMBERS, TABLES } from "../../lua/basics.ts";
import { JSON_LIBRARY } from "../../lua/json.ts";
import { MSGPACK } from "../../lua/msgpack.ts";
import { readScript } from "../../lua/parser.ts";
import { STRINGS } from "../../lua/strings.ts";
import type { EvaluationMemory, Script } from "../../view/evaluation_memory.ts";
import { STRUCT } from "../../lua/struct.ts";
import {
  type Globals,
  LuaError,
  LuaTable,
  type LuaValue,
  Run,
  ScriptTooLarge,
  ScriptTooLong,
  textOf,
} from "../../lua/values.ts";
import { cursorReply } from "../../types/member_cursors.ts";
import { intArg } from "../../values/numbers.ts";
import { BLOCKING_POPS, keyFactStandIn, popStandIn } from "../stand_ins.ts";
import { Listings } from "./listings.ts";
import { copyDatabaseAt, KEYSPACE_CALLS, ScriptKeyspace } from "./script_keyspace.ts";
import {
  bytesOf,
  commandArg,
  oneLine,
  replyOf,
  resp3ValueOf,
  TEXT_PER_STEP,
  valueOf,
} from "./script_values.ts";
import { foundKeys, type KeySpec } from "../key_specs.ts";

/** The commands that a script may run. */
export interface Scriptable {
  readonly evaluate: (context: CommandContext, call: CommandCall) => Reply;
  /** By its name in lower case; `undefined`: there is none. */
  readonly find: (name: string) => Pick<Command, "access" | "arity"> | undefined;
  /** The keys that a call of a known command names. */
  readonly keysOf: (call: CommandCall) => Args;
}

/** The steps that every script may take, about 100 ms. It continues beyond them while its request has time. */
const STEPS_MAX = 1_000_000;
/**
 * A script gets more steps for each argument and distinct key, and for the largest value and the longest array that it reads, up to
 * this number in total.
 */
const GRANTED_STEPS_MAX = 8_000_000;
/** Enough to run a few commands for each argument, key or element of an array. */
const STEPS_PER_ITEM = 200;
const COUNTED_KEY_CHARS_MAX = 1024;
const BYTES_PER_GRANTED_STEP = 8;
/** Compiling takes up to 300 times as much memory. */
const SCRIPT_BYTES_MAX = 1024 * 1024;
/** A command costs more than an addition. */
const STEPS_PER_COMMAND = 20;
/** Calls of functions within each other that a command needs, and more. */
const CALLS_PER_COMMAND = 1000;
/** Commands that scripts may not call. Most are about connections or administration. */
const OTHERS: ReadonlySet<string> = new Set(
  ("eval eval_ro evalsha evalsha_ro script multi exec discard watch unwatch " +
    "subscribe psubscribe unsubscribe punsubscribe ssubscribe sunsubscribe " +
    "fcall fcall_ro function monitor slowlog latency module role waitaof " +
    "auth client hello quit reset acl config").split(" "),
);

/** Commands that may need a permission on another table than the script's. */
const BEYOND_TABLE: ReadonlySet<string> = new Set(
  ["publish", "spublish", "flushall", "select", "move", "copy", "swapdb"],
);

function time({ nowMs }: CommandContext): Reply {
  const parts = [Math.floor(nowMs / 1000), Math.floor(nowMs % 1000) * 1000];
  return array(parts.map((part) => textReply(String(part))));
}

type Builtin = Pick<Command, "access" | "arity" | "evaluate">;

/** Commands that a front answers by itself, and scripts ask for. */
const ANSWERS: ReadonlyMap<string, Builtin> = new Map<string, Builtin>([
  ["time", { access: "read", arity: 1, evaluate: time }],
  ["ping", {
    access: "read",
    arity: -1,
    evaluate: (_, [text]) => text ? bytes(text) : simple("PONG"),
  }],
  ["echo", { access: "read", arity: 2, evaluate: (_, [text]) => bytes(text) }],
  // With the right number of arguments it does not come to this.
  ["publish", { access: "write", arity: 3, evaluate: () => integer(0) }],
  ["spublish", { access: "write", arity: 3, evaluate: () => integer(0) }],
  // The script's writes are replicated only when it has ended.
  ["wait", { access: "read", arity: 3, evaluate: () => integer(0) }],
]);

/** Ends the text of a script whose commands are to be told with its answer; a server that does not know it sees a comment. */
const TOLD = utf8("\n--told");
/** What is told of them, at most. */
const TOLD_BYTES_MAX = 64 * 1024;

/** The text of a script or library, so that the answer tells of the commands; the same object each time. */
export const toldScript = memoize((text: Uint8Array) => concatBytes([text, TOLD]));

function isTold(text: Uint8Array): boolean {
  return text.length > TOLD.length && equalBytes(text.subarray(-TOLD.length), TOLD);
}

/** One EVAL. */
export class ScriptRun extends Run {
  readonly #commands: Scriptable;
  readonly #mayWrite: boolean;
  readonly #mayPublish: boolean;
  readonly #keyspace: ScriptKeyspace;
  /** Channels and messages in turn; those of SPUBLISH as one reply of the kind "pairs" each. */
  readonly published: Reply[] = [];
  /** Commands with their arguments, if they are to be told. */
  readonly calls: Reply[] = [];
  #toldBytes: number;
  /** The steps that it may take however long they last. */
  stepsMax: number = STEPS_MAX;
  /** The steps that it has got beyond those, because there was time. */
  extraSteps = 0;
  /** The first arguments of its commands, which are mostly keys. */
  #keys: Set<string> | undefined;
  /** The largest value that it has read. */
  #largestBytes = 0;
  /** The length of the longest array that it has read. */
  #mostItems = 0;
  readonly #context: CommandContext;
  /** The steps that the request has been charged. */
  #chargedSteps = 0;

  constructor(
    globals: Globals,
    context: CommandContext,
    commands: Scriptable,
    mayWrite: boolean,
    text: Uint8Array,
    listings: Listings,
  ) {
    super(globals, STEPS_MAX, context.memory.scriptBytesMax);
    this.#toldBytes = isTold(text) ? 0 : TOLD_BYTES_MAX;
    // The script pays for its commands.
    const paid = deriveContext(context, { pay: (steps) => this.pay(steps) });
    this.#keyspace = new ScriptKeyspace(paid, listings);
    this.#context = context;
    this.#commands = commands;
    this.#mayWrite = mayWrite;
    this.#mayPublish = context.mayPublish;
  }

  override extend(steps: number): boolean {
    const fits = this.stepsMax + this.extraSteps + steps <= this.#context.limits.scriptSteps;
    if (!fits || !this.#context.hasTime()) return false;
    this.extraSteps += steps;
    return true;
  }

  /** Charges the request for the steps so far. The extra ones are free, so that an endless loop aborts only its own command. */
  override onProgress(): void {
    const before = this.#chargedSteps;
    this.#chargedSteps = this.stepsMax - Math.max(0, this.stepsLeft - this.extraSteps);
    this.#context.pay(this.#chargedSteps - before);
  }

  #grant(steps: number): void {
    const granted = Math.min(Math.floor(steps), GRANTED_STEPS_MAX - this.stepsMax);
    this.stepsMax += granted;
    this.pay(-granted);
  }

  #grantForKey(key: LuaValue): void {
    if (typeof key !== "string" || key.length > COUNTED_KEY_CHARS_MAX) return;
    if (this.stepsMax === GRANTED_STEPS_MAX || (this.#keys ??= new Set()).has(key)) return;
    this.#keys.add(key);
    this.#grant(STEPS_PER_ITEM);
  }

  /** Allows for the work on its keys and arguments. */
  grantFor(args: Args): void {
    let bytes = 0;
    for (const { length } of args) bytes += length;
    this.#grant(args.length * STEPS_PER_ITEM + bytes / BYTES_PER_GRANTED_STEP);
  }

  override chance(): number {
    return this.#keyspace.context.chance();
  }

  /** It is sent when the script is done: how many clients hear it is not known here. */
  #publish(args: Args, isSharded: boolean): Reply {
    // Only a gateway can send the message.
    if (!this.#mayPublish) return refusal("ERR This Redis command is not allowed from script");
    if (!this.#mayWrite) {
      return refusal("ERR Write commands are not allowed from read-only scripts.");
    }
    const items = args.map(bytes);
    this.published.push(...isSharded ? [{ kind: "pairs", items } as const] : items);
    return integer(0);
  }

  #tell(words: Args): void {
    if (this.#toldBytes >= TOLD_BYTES_MAX) return;
    for (const { length } of words) this.#toldBytes += length;
    if (this.#toldBytes < TOLD_BYTES_MAX) this.calls.push(array(words.map(bytes)));
  }

  /** A reply as the script sees it. */
  toLua(reply: Reply): LuaValue {
    if (reply.kind === "bytes" && reply.value.length > this.#largestBytes) {
      this.#grant((reply.value.length - this.#largestBytes) / BYTES_PER_GRANTED_STEP);
      this.#largestBytes = reply.value.length;
    } else if ("items" in reply && reply.items.length > this.#mostItems) {
      this.#grant((reply.items.length - this.#mostItems) * STEPS_PER_ITEM);
      this.#mostItems = reply.items.length;
    }
    return this.isResp3 ? resp3ValueOf(reply, this) : valueOf(reply, this);
  }

  #find(name: string): Pick<Command, "access" | "arity"> | undefined {
    const command = ANSWERS.get(name) ?? this.#commands.find(name) ?? KEYSPACE_CALLS.get(name);
    if (command !== undefined) return command;
    const pop = BLOCKING_POPS.get(name);
    return pop && { access: "write", arity: pop.arity };
  }

  /**
   * Whether the script may run a command; `undefined` if there is none of that name. Its caller has every permission on the
   * table that the script may use, but only the gateway knows about those beyond the table.
   */
  mayRun(name: string): boolean | undefined {
    if (OTHERS.has(name) || BEYOND_TABLE.has(name)) {
      refuse(`redis.acl_check_cmd() cannot check the permission for '${name}'`);
    }
    const command = this.#find(name);
    return command && (this.#mayWrite || command.access === "read");
  }

  /** Runs a command. */
  ask(words: readonly LuaValue[]): Reply {
    if (words.length === 0) {
      return refusal("ERR Please specify at least one argument for this redis lib call");
    }
    this.pay(STEPS_PER_COMMAND);
    this.#grantForKey(words[1]);
    for (const word of words) {
      if (typeof word === "string") this.pay(word.length / TEXT_PER_STEP);
    }
    const given = words.map(commandArg);
    if (!given.every((one) => one !== undefined)) {
      return refusal("ERR Lua redis lib command arguments must be strings or integers");
    }
    this.#tell(given);
    const args = given.slice(1);
    const name = String(words[0]).toLowerCase();
    if (OTHERS.has(name)) return refusal("ERR This Redis command is not allowed from script");
    if ((name === "publish" || name === "spublish") && args.length === 2) {
      return this.#publish(args, name === "spublish");
    }
    const command = this.#find(name);
    if (command === undefined) return refusal("ERR Unknown Redis command called from script");
    const { access, arity } = command;
    if (!fitsArity(arity, args.length)) {
      return refusal("ERR Wrong number of args calling Redis command from script");
    }
    if (access === "write" && !this.#mayWrite) {
      return refusal("ERR Write commands are not allowed from read-only scripts.");
    }
    const own = ANSWERS.get(name);
    if (own !== undefined) return own.evaluate(this.#keyspace.context, args);
    this.need(CALLS_PER_COMMAND);
    const pop = BLOCKING_POPS.get(name);
    const standIn = pop !== undefined
      ? popStandIn(pop, args)
      : name === "object" || name === "memory"
      ? keyFactStandIn(name, args)
      : undefined;
    if (standIn !== undefined) {
      if ("kind" in standIn) return standIn;
      const reply = this.#evaluate(standIn, access);
      return standIn.shape?.(reply) ?? reply;
    }
    if (KEYSPACE_CALLS.has(name) || (name === "copy" && copyDatabaseAt(args) >= 0)) {
      return this.#keyspace.run(name, args);
    }
    return this.#evaluate({ name, args }, access);
  }

  /** Runs a data command in the selected database. */
  #evaluate(call: CommandCall, access: Command["access"]): Reply {
    const { context } = this.#keyspace;
    if (access === "write") this.#keyspace.willWrite(this.#commands.keysOf, call);
    return context.attempt(() => cursorReply(call.name, this.#commands.evaluate(context, call)));
  }
}

/** What a script, or a part of one, gives. @param name Of the script or function, for errors */
export function answerOf(run: ScriptRun, name: string, work: () => LuaValue): Reply {
  try {
    const reply = replyOf(work(), run);
    const more = [...run.published, ...run.calls];
    return more.length === 0 ? reply : { kind: "sending", items: [reply, ...more] };
  } catch (error) {
    if (error instanceof ScriptTooLarge) {
      throw new Refusal(
        `OOM the script was aborted at its memory limit (${error.limitBytes} bytes), and nothing was written`,
      );
    }
    if (error instanceof ScriptTooLong) {
      const steps = Math.round(run.stepsMax + run.extraSteps);
      throw new Refusal(`ERR the script was aborted after ${steps} steps, and nothing was written`);
    }
    if (error instanceof LuaError) {
      throw new Refusal(`${errorText(error)} script: ${name}, on @${run.chunk}:${run.line}.`);
    }
    // JavaScript's own limits, of calls within calls.
    if (error instanceof RangeError) {
      throw new Refusal(`ERR the script was aborted, and nothing was written: ${error.message}`);
    }
    throw error;
  } finally {
    run.onProgress();
  }
}

function onlyText({ all }: Arguments): string | undefined {
  return all.length === 1 && typeof all[0] === "string" ? all[0] : undefined;
}

/** Ends a script as a command that fails does. */
export function refuse(text: string): never {
  throw new LuaError(LuaTable.of({ err: `ERR ${text}` }));
}

const noText = () => LuaTable.of({ err: "ERR wrong number or type of arguments" });

/** The constants of the `redis` table that a library can also use while it is loaded. */
export const LOAD_CONSTANTS: Readonly<Record<string, LuaValue>> = {
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
  REDIS_VERSION: "7.2.0",
  REDIS_VERSION_NUM: 0x70200,
};

/** The flags that a script or function may declare. */
export const SCRIPT_FLAGS = /^(no-writes|allow-oom|allow-stale|no-cluster|allow-cross-slot-keys)$/;

const REDIS = library({
  acl_check_cmd: (args) => {
    if (args.all.length === 0) {
      refuse("Please specify at least one argument for this redis lib call");
    }
    return (args.run as ScriptRun).mayRun(args.text(0).toLowerCase()) ??
      refuse("Invalid command passed to redis.acl_check_cmd()");
  },
  call: ({ run, all }) => {
    const reply = (run as ScriptRun).ask(all);
    if (reply.kind === "error") throw new LuaError(valueOf(reply, run));
    return (run as ScriptRun).toLua(reply);
  },
  pcall: ({ run, all }) => (run as ScriptRun).toLua((run as ScriptRun).ask(all)),
  error_reply: (args) => {
    const text = onlyText(args);
    if (text === undefined) return noText();
    // The code of an error is its first word.
    const own = text.startsWith("-") ? text.slice(1) : text;
    return LuaTable.of({ err: own.includes(" ") ? own : `ERR ${own}` });
  },
  log: ({ all }) => {
    if (all.length < 2) refuse("redis.log() requires two arguments or more.");
    return [];
  },
  replicate_commands: () => true,
  set_repl: ({ all }) => {
    if (all.length !== 1) refuse("redis.set_repl() requires two arguments.");
    return [];
  },
  setresp: (args) => {
    if (args.all.length !== 1) refuse("redis.setresp() requires one argument.");
    const version = args.run.numberOf(args.all[0]);
    if (version !== 2 && version !== 3) refuse("RESP version must be 2 or 3.");
    args.run.isResp3 = version === 3;
    return [];
  },
  sha1hex: (args) => {
    if (args.all.length !== 1) refuse("wrong number of arguments");
    args.run.pay(args.text(0).length / TEXT_PER_STEP);
    return sha1(bytesOf(args.text(0)));
  },
  status_reply: (args) => {
    const text = onlyText(args);
    return text === undefined ? noText() : LuaTable.of({ ok: text });
  },
}, {
  ...LOAD_CONSTANTS,
  REPL_NONE: 0,
  REPL_AOF: 1,
  REPL_SLAVE: 2,
  REPL_REPLICA: 2,
  REPL_ALL: 3,
});

/** `_G`: a read-only view of the globals of whichever script indexes it. */
const GLOBALS = library({});
GLOBALS.metatable = library({
  __index: (args) => {
    const [name, { run }] = [args.text(1), args];
    return run.globals.get(name) ??
      run.fail(`Script attempted to access nonexistent global variable '${name}'`);
  },
});

/** Compiling a character takes about as long as this many steps. */
const STEPS_PER_COMPILED_CHAR = 4;

const LOAD_STRING = named("loadstring", (args) => {
  args.run.pay(args.text(0).length * STEPS_PER_COMPILED_CHAR);
  try {
    return readScript(args.text(0));
  } catch (error) {
    if (error instanceof LuaError) return [undefined, error.value];
    throw error;
  }
});

export const LIBRARIES: readonly (readonly [string, LuaValue])[] = [
  ...Object.entries(BASICS),
  ["_G", GLOBALS],
  ["loadstring", LOAD_STRING],
  ["bit", BITS],
  ["cjson", JSON_LIBRARY],
  ["cmsgpack", MSGPACK],
  ["math", NUMBERS],
  ["redis", REDIS],
  ["string", STRINGS],
  ["struct", STRUCT],
  ["table", TABLES],
  ["_VERSION", "Lua 5.1"],
];

/** The memory of compiled code for each word or sign of its text: 170 to 330 bytes were measured. */
const BYTES_PER_TOKEN = 250;

/** An estimate of the memory of a compiled script or library. */
export function compiledBytes(code: string): number {
  let tokens = 0;
  for (const token = /\w+|\S/g; token.test(code);) tokens++;
  return 2 * code.length + tokens * BYTES_PER_TOKEN;
}

/** Converting a text takes as long as a short script. Only the key is remembered, so that an evicted script is freed. */
const keyOf = memoize((text: Uint8Array) => latin(text));

/** The flags of a script's first line, given without its "#!". @throws {Refusal} */
function flagsIn(shebang: string): readonly string[] {
  const [engine, ...options] = shebang.trimEnd().split(/\s+/);
  if (engine !== "lua") {
    throw new Refusal(`ERR Unexpected engine in script shebang: #!${oneLine(shebang)}`);
  }
  return options.flatMap((option) => {
    if (!option.startsWith("flags=")) {
      throw new Refusal(`ERR Unknown lua shebang option: ${oneLine(option)}`);
    }
    const flags = option.slice("flags=".length).split(",").filter((flag) => flag !== "");
    const unknown = flags.find((flag) => !SCRIPT_FLAGS.test(flag));
    if (unknown === undefined) return flags;
    throw new Refusal(`ERR Unexpected flag in script shebang: ${oneLine(unknown)}`);
  });
}

/** @throws {Refusal} If a script or library is too long to be compiled */
export function checkScriptSize({ length }: Uint8Array): void {
  if (length <= SCRIPT_BYTES_MAX + TOLD.length) return;
  throw new Refusal(`ERR the script exceeds the size limit (${SCRIPT_BYTES_MAX} bytes)`);
}

function scriptOf(text: Uint8Array, { scripts }: EvaluationMemory): Script {
  checkScriptSize(text);
  const name = keyOf(text);
  let script = scripts.get(name);
  if (script !== undefined) return script;
  const head = /^#!([^\n]*)/.exec(name)?.[1];
  const flags = head === undefined ? [] : flagsIn(head);
  try {
    // The first line goes, and is counted.
    const run = readScript(head === undefined ? name : name.slice(head.length + 2));
    const own = isTold(text) ? text.subarray(0, -TOLD.length) : text;
    script = { run, sha: sha1(own), isReading: flags.includes("no-writes") };
  } catch (error) {
    if (!(error instanceof LuaError)) throw error;
    throw new Refusal(`ERR Error compiling script (new function): ${oneLine(textOf(error.value))}`);
  }
  scripts.set(name, script, compiledBytes(name));
  return script;
}

/** What is wrong with the text of a script. */
export function scriptProblem(text: Uint8Array, memory: EvaluationMemory): Reply | undefined {
  return orRefusal(() => void scriptOf(text, memory));
}

/** What a client is told of a script that failed. */
export function errorText({ value }: LuaError): string {
  const own = value instanceof LuaTable ? value.get("err") : undefined;
  return oneLine(typeof own === "string" ? own : `ERR ${textOf(value)}`);
}

const LIBRARY_NAMED: ReadonlyMap<string, LuaValue> = new Map(LIBRARIES);

function globalsWith(keys: LuaTable, args: LuaTable): Globals {
  const get = (name: string) =>
    name === "KEYS" ? keys : name === "ARGV" ? args : LIBRARY_NAMED.get(name);
  return { get, has: (name) => name === "KEYS" || name === "ARGV" || LIBRARY_NAMED.has(name) };
}

function evalScript(commands: Scriptable, mayWrite: boolean): Handler {
  return (context, [text, ...args]) => {
    const keys = keysBehind(args);
    const script = scriptOf(text!, context.memory);
    const list = (values: Args) => LuaTable.from(values.map(latin));
    const listings = new Listings(args.slice(1 + keys.length));
    const globals = globalsWith(list(keys), list(listings.args));
    const writes = mayWrite && !script.isReading;
    const run = new ScriptRun(globals, context, commands, writes, text!, listings);
    run.grantFor(args);
    return answerOf(run, script.sha, () => run.call(script.run, [])[0]);
  };
}

/** The keys of a script or a function, which follow their number. @param problem If that is no integer @throws {Refusal} */
export function keysBehind([count = EMPTY, ...args]: Args, problem?: string): Args {
  const keys = intArg(count, problem);
  if (keys < 0) throw new Refusal("ERR Number of keys can't be negative");
  if (keys > args.length) {
    throw new Refusal("ERR Number of keys can't be greater than number of args");
  }
  return args.slice(0, keys);
}

const command = commandsOf("scripting");

export function readingScript(findKeys: (args: Args) => Args): { keys: KeySpec; large: "none" } {
  return { keys: { ...foundKeys(findKeys, "RO access"), computesKeys: () => true }, large: "none" };
}

/** A script can store anything, so a full disk refuses it. */
export function writingScript(findKeys: (args: Args) => Args): WriteFacts {
  const keys: KeySpec = { ...readingScript(findKeys).keys, uses: ["RW access update"] };
  return { keys, events: "own", space: "stores", reads: true, replays: false, large: "none" };
}

export function scriptCommands(commands: Scriptable): readonly Command[] {
  const findKeys = (args: Args): Args => keysBehind(args.slice(1));
  return [
    command("eval", -3, "write", evalScript(commands, true), writingScript(findKeys)),
    command("eval_ro", -3, "read", evalScript(commands, false), readingScript(findKeys)),
  ];
}

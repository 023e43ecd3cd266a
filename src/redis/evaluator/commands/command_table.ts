// The table of all data commands, and the facts about a call that follow from its declaration (command.ts). Gateways route by this
// table, and servers evaluate by it.

import { fromUtf8 } from "../../../base/bytes.ts";
import { ALGEBRA_COMMANDS } from "./algebra.ts";
import { CONVERT_KEY } from "./basic_encodings.ts";
import { STORED_ROWS } from "./stored_rows.ts";
import { BIT_FIELD_COMMANDS } from "./strings/bit_fields.ts";
import { BIT_COMMANDS } from "./strings/bits.ts";
import { arityError, type CommandCall, fitsArity } from "../values/arguments.ts";
import { type Command, eventsOf, factOf } from "./command.ts";
import { type CommandContext, EMPTY_CONTEXT } from "../view/context.ts";
import { Refusal, type Reply, replyBytesOf } from "../values/reply.ts";
import { BASE_LIMITS, TooLarge, TooManyRows } from "../values/limits.ts";
import { contextIn } from "../view/database_context.ts";
import { splitName, storedName } from "../values/databases.ts";
import { DUMP_COMMANDS } from "./dump/dump.ts";
import { recordsEvents, withEvents } from "../view/event_recorder.ts";
import { RESTORE_ROWS } from "./dump/staged_restore.ts";
import { FIELD_TTL_COMMANDS } from "./field_ttls.ts";
import { functionCommands } from "./scripts/functions.ts";
import { GEO_COMMANDS } from "./geo/geo.ts";
import { HASH_COMMANDS } from "./hashes.ts";
import { KEY_COMMANDS } from "./keys.ts";
import { LIST_COMMANDS } from "./lists.ts";
import { type Scriptable, scriptCommands } from "./scripts/scripts.ts";
import { SET_COMMANDS } from "./sets.ts";
import { SORTED_SET_COMMANDS } from "./sorted_sets.ts";
import { SORT_COMMANDS } from "./sort.ts";
import { STREAM_INFO } from "./streams/info.ts";
import { PENDING_COMMANDS } from "./streams/pending.ts";
import { STREAM_READS } from "./streams/reads.ts";
import { REFERENCE_COMMANDS } from "./streams/references.ts";
import { STREAM_COMMANDS } from "./streams/streams.ts";
import { COMMON_TEXT_COMMANDS } from "./strings/common_text.ts";
import { HYPERLOGLOG_COMMANDS } from "./strings/hyperloglog.ts";
import { STRING_COMMANDS } from "./strings/strings.ts";
import { NEEDS_PAGING, withRowBudget } from "../view/row_budget.ts";
import { DRAFT_COMMANDS } from "./large_writes/draft_commands.ts";
import { editCommands } from "./large_writes/edit_commands.ts";
import { SPACE_COSTS, type SpaceCost } from "../values/disk_space.ts";

export { reorganize } from "../types/reorganize.ts";

const SCRIPTABLE: Scriptable = {
  evaluate,
  find: (name) => COMMANDS.get(name),
  keysOf: ({ name, args }) => keysNamedBy(COMMANDS.get(name)!, args),
};

/** By name, in lower case. */
export const COMMANDS: ReadonlyMap<string, Command> = new Map(
  [
    STRING_COMMANDS,
    KEY_COMMANDS,
    HASH_COMMANDS,
    FIELD_TTL_COMMANDS,
    SET_COMMANDS,
    SORTED_SET_COMMANDS,
    LIST_COMMANDS,
    ALGEBRA_COMMANDS,
    GEO_COMMANDS,
    BIT_COMMANDS,
    BIT_FIELD_COMMANDS,
    COMMON_TEXT_COMMANDS,
    HYPERLOGLOG_COMMANDS,
    SORT_COMMANDS,
    DUMP_COMMANDS,
    STREAM_COMMANDS,
    STREAM_READS,
    PENDING_COMMANDS,
    REFERENCE_COMMANDS,
    STREAM_INFO,
    scriptCommands(SCRIPTABLE),
    functionCommands(SCRIPTABLE),
  ].flat().map((one) => [one.name, one]),
);

/** Commands that only gateways and the client library send. Redis clients and scripts cannot name them. */
const INTERNAL: ReadonlyMap<string, Command> = new Map(
  [
    STORED_ROWS,
    CONVERT_KEY,
    RESTORE_ROWS,
    ...DRAFT_COMMANDS,
    ...editCommands({ ...SCRIPTABLE, commands: COMMANDS }),
  ]
    .map((one) => [one.name, one]),
);

function named(name: string): Command | undefined {
  return COMMANDS.get(name) ?? INTERNAL.get(name) ?? COMMANDS.get(name.toLowerCase());
}

/** The declaration of a command in any database. */
function declarationOf(name: string): Command | undefined {
  return named(name) ?? named(splitName(name)?.name ?? "");
}

/** A command of a database without a table of its own. Its keys are the stored names. */
function inDatabase(fullName: string): Command | undefined {
  const { name = "", database = 0 } = splitName(fullName) ?? {};
  const plain = named(name);
  if (plain?.name !== name) return undefined;
  return {
    ...plain,
    database,
    findKeys: (args) => keysOf(plain, args).map((key) => storedName(database, key)),
    evaluate: (context, args) => evaluate(contextIn(database, context), { name, args }),
  };
}

/** The command that a call names, or the error it is answered with. */
export function commandOf({ name, args }: CommandCall): Command | string {
  const known = named(name) ?? inDatabase(name);
  if (known === undefined) return unknownCommand(name, args);
  return fitsArity(known.arity, args.length) ? known : arityError(known.name);
}

const SHOWN_CHARS = 128;

/** What Redis says to a name that it does not know. */
export function unknownCommand(name: string, args: readonly Uint8Array[]): string {
  let shown = "";
  for (const arg of args) {
    if (shown.length >= SHOWN_CHARS) break;
    shown += `'${fromUtf8(arg.subarray(0, SHOWN_CHARS - shown.length))}' `;
  }
  const text = `ERR unknown command '${
    name.slice(0, SHOWN_CHARS)
  }', with args beginning with: ${shown}`;
  // An error is one line.
  return text.replace(/[\r\n]/g, " ");
}

/** The keys of a call of a command. */
export function keysOf(
  command: Pick<Command, "keys" | "findKeys">,
  args: readonly Uint8Array[],
): readonly Uint8Array[] {
  if (command.findKeys !== undefined) return command.findKeys(args);
  const { first, last, step } = command.keys;
  const end = last < 0 ? args.length + last : last - 1;
  const keys: Uint8Array[] = [];
  for (let i = first - 1; i <= end; i += step) keys.push(args[i]!);
  return keys;
}

/** The keys of a command; none if its arguments do not say where they are: the server says what is wrong with it. */
export function keysNamedBy(
  command: Pick<Command, "keys" | "findKeys">,
  args: readonly Uint8Array[],
): readonly Uint8Array[] {
  if (command.findKeys === undefined && command.keys.first === 0) return [];
  try {
    return keysOf(command, args);
  } catch (error) {
    if (error instanceof Refusal) return [];
    throw error;
  }
}

/** The stored names of the keys of a call; none if the call is invalid. */
export function keysOfCall(call: CommandCall): readonly Uint8Array[] {
  const command = commandOf(call);
  return typeof command === "string" ? [] : keysNamedBy(command, call.args);
}

/** Whether a call may change something. */
export function isWriteCall(call: CommandCall): boolean {
  return declarationOf(call.name)?.access === "write";
}

/** Whether a call is on a collection, and therefore cannot be evaluated without the head of its key. */
export function needsHead({ name }: CommandCall): boolean {
  const group = declarationOf(name)?.group;
  return group === "hash" || group === "set" || group === "sorted_set" || group === "list";
}

/** What a call may store. An unknown command stores nothing, because it only gets an error. */
export function spaceCostOf({ name, args }: CommandCall): SpaceCost {
  return SPACE_COSTS[factOf(declarationOf(name)?.space ?? "removes", args)];
}

/** Whether a call needs the permission `read`. */
export function needsRead({ name, args }: CommandCall): boolean {
  return factOf(declarationOf(name)?.reads ?? true, args);
}

/**
 * Evaluates one call. With an error as the answer, what was pushed into views has to be forgotten.
 *
 * @throws What a view throws to have rows read first.
 */
export function evaluate(context: CommandContext, call: CommandCall): Reply {
  const command = commandOf(call);
  if (typeof command === "string") return { kind: "error", text: command };
  if (call.rowsMax !== undefined && command.isPaged) {
    const { name, args, rowsMax } = call;
    const reply = evaluate(withRowBudget(context, rowsMax), { name, args });
    return replyBytesOf(reply) > BASE_LIMITS.replyBytes ? NEEDS_PAGING : reply;
  }
  try {
    const isRecorded = command.access === "write" && recordsEvents(context.rules) &&
      command.events !== "own" && command.database === undefined;
    if (!isRecorded) return command.evaluate(context, call.args);
    const run = (recording: CommandContext) => command.evaluate(recording, call.args);
    return withEvents(context, run, (change) => eventsOf(command, call.args, change));
  } catch (error) {
    if (error instanceof TooManyRows && context.mode.kind === "budgeted") return NEEDS_PAGING;
    if (!(error instanceof Refusal)) throw error;
    const isLargeWrite = error instanceof TooLarge && command.isPaged && command.access === "write";
    return { kind: "error", text: error.message + (isLargeWrite ? largeWriteHint(context) : "") };
  }
}

/** Why a table has no large writes, and the remedy; empty if it has them. */
function largeWriteHint({ rules: { formats } }: CommandContext): string {
  if (formats?.mayExtend !== false) return "";
  return formats.isMultiMaster
    ? ", which is the limit while several clusters write to the table: use smaller ranges or counts, or a table with one master"
    : ", which is the limit during an upgrade and with redis.encodings=basic: use smaller ranges or counts, or finish the upgrade and change that setting";
}

/** The error that a call gets wherever there is nothing: its arguments are wrong. */
export function argumentProblem(call: CommandCall): Reply | undefined {
  const reply = evaluate(EMPTY_CONTEXT, call);
  return reply.kind === "error" ? reply : undefined;
}

// Commands on data structures (docs/internals/redis-format.md), which the primary evaluates. Their names and arguments are Redis';
// answers are replies of src/redis/evaluator/values/reply.ts, an array with one for each command. Added after version 1.

import { DATA_RIGHTS } from "../access.ts";
import {
  bool,
  bytes,
  choice,
  list,
  optional,
  str,
  struct,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { LIST_MAX, readHead, readTail, writeHead, writeResponse, writeTail } from "./client_rpc.ts";
import { defineRpc, type RequestOf } from "./rpc.ts";

const commands = list(struct({ name: str, args: list(bytes, LIST_MAX) }), LIST_MAX);

/** Raw keys of the heads of everything that the commands may touch; all of them are of the partition. */
const keys = list(bytes, LIST_MAX);

/**
 * The commands are independent, and `keys` starts with one key of each. The server may stop before any command, even the first,
 * and returns the replies of those that it has executed.
 */
const isPipeline = withDefault(bool, false);

/** A pipeline counts as one operation for each command. */
function operations(
  request: { readonly isPipeline: boolean; readonly commands: readonly unknown[] },
): number {
  return request.isPipeline ? request.commands.length : 1;
}

/** The approximate encoded size of a message without its lists and byte strings, and of an element without its bytes. */
const FIELDS_BYTES = 16;
const ELEMENT_BYTES = 2;

/** The approximate encoded size of a request; `undefined` if one of its lists is too long. */
function requestBytes(
  { keys, commands }: {
    readonly keys: readonly Uint8Array[];
    readonly commands: readonly { readonly name: string; readonly args: readonly Uint8Array[] }[];
  },
): number | undefined {
  if (keys.length > LIST_MAX || commands.length > LIST_MAX) return undefined;
  let size = FIELDS_BYTES;
  for (const key of keys) size += ELEMENT_BYTES + key.length;
  for (const { name, args } of commands) {
    if (args.length > LIST_MAX) return undefined;
    size += ELEMENT_BYTES + name.length;
    for (const arg of args) size += ELEMENT_BYTES + arg.length;
  }
  return size;
}

/**
 * If a script or SORT needs a key that it does not declare and that may be in another partition, nothing is done and the result
 * is "nil", and the client runs the commands as a transaction. Otherwise that key gets an error.
 */
const mayLeave = optional(bool);

/** The row budget of each command (src/redis/evaluator/view/row_budget.ts). A pipeline stops before one that exceeds it. */
const rowsMax = optional(u32);

/** The client retries after KEY_BUSY, so a command may wait for a rank index instead of counting members. */
const waitsForIndex = optional(bool);

/** The permissions that a write needs on its table. @param needsRead Answers from the declaration of a command */
export function structureRights(
  { commands, watched }: Pick<RequestOf<typeof Structure>, "commands" | "watched">,
  needsRead: (call: RequestOf<typeof Structure>["commands"][number]) => boolean,
): number {
  const isBlind = commands.length > 0 && watched.length === 0 && !commands.some(needsRead);
  return isBlind ? DATA_RIGHTS.write : Structure.rights;
}

/**
 * All commands in one mutation. The result is "nilArray", and nothing was done, if a watched key is not as it was; it is one
 * error if the write was done before and its answers are forgotten.
 */
export const Structure = defineRpc({
  code: 109,
  name: "structure",
  access: "read and write",
  also: "Redis commands that return only numbers need only `write`",
  request: {
    ...writeHead,
    keys,
    commands,
    /** `version` as {@link StructureRead} gave it. */
    watched: list(struct({ key: bytes, version: u53 }), LIST_MAX),
    follows: writeTail.follows,
    /** Scripts may publish: the client sends what their answers begin with (`sending` of src/redis/evaluator/values/reply.ts). */
    mayPublish: withDefault(bool, false),
    /** What commands name in place of texts (src/redis/evaluator/commands/scripts/texts.ts). */
    scripts: withDefault(list(struct({ name: str, text: bytes }), LIST_MAX), []),
    revision: writeTail.revision,
    isPipeline,
    mayLeave,
    rowsMax,
    waitsForIndex,
  },
  response: writeResponse,
  operations,
  inProcess: {
    // Requests with watched keys or script texts are rare, and take the codec.
    requestBytes: (request) =>
      request.watched.length + request.scripts.length > 0 ? undefined : requestBytes(request),
    responseBytes: ({ result }) => FIELDS_BYTES + (result?.length ?? 0),
  },
  direct: { request: "generated", response: "generated" },
});

/**
 * Answers when one of the keys is there, or after a while: a client that pops from an empty list asks, and then tries again.
 */
export const StructureWait = defineRpc({
  code: 129,
  name: "structure_wait",
  access: "read",
  request: {
    ...readHead,
    keys,
    ...readTail,
    /** Of each key, as {@link StructureRead} gives it: one that is still this is not meant. 0, or none = any is. */
    versions: withDefault(list(u53, LIST_MAX), []),
    /** Answers when a write that makes one is on its way: what the client sends then comes behind it. */
    isSoon: withDefault(bool, false),
    /** Read from these keys as soon as one is there: the next write may take away what the client waits for. */
    commands: withDefault(commands, []),
  },
  response: {
    isThere: bool,
    /** As of {@link StructureRead}; absent without commands. */
    replies: optional(bytes),
  },
});

/** The optional features of {@link StructureRead}, all turned off. */
export const PLAIN_READ = {
  tracksAbsence: false,
  isPipeline: false,
  mayLeave: false,
  wantsAges: false,
  existenceOnly: undefined,
  holdMs: undefined,
  rowsMax: undefined,
  waitsForIndex: undefined,
} as const;

/** Commands that change nothing, all at one moment. */
export const StructureRead = defineRpc({
  code: 128,
  name: "structure_read",
  access: "read",
  also: "`write` is enough to learn whether a Redis key exists, and its version",
  request: {
    ...readHead,
    keys,
    commands,
    ...readTail,
    /** Absent keys get a version that changes when they are created. */
    tracksAbsence: withDefault(bool, false),
    isPipeline,
    mayLeave,
    /** Asks for `agesUs`. */
    wantsAges: optional(bool),
    /**
     * The commands see every key that exists as an empty string, and the request needs this permission.
     */
    existenceOnly: optional(choice("read", "write")),
    /** Delays new writes to the keys for this long, so that the reader can validate them. */
    holdMs: optional(u32),
    rowsMax,
    waitsForIndex,
  },
  response: {
    replies: bytes,
    /** Of each key: when its head was written, microseconds; 0 = there is none. Empty for a pipeline. */
    versions: list(u53, LIST_MAX),
    /** For each reply, how long the keys that its command read have been unchanged. */
    agesUs: optional(list(u32, LIST_MAX)),
    /** With `tracksAbsence`, for each key that was last written by a reorganization, its version before that; 0 for the others. */
    formerVersions: optional(list(u53, LIST_MAX)),
  },
  operations,
  inProcess: {
    requestBytes,
    responseBytes: ({ replies, versions, agesUs }) =>
      FIELDS_BYTES + replies.length + 8 * versions.length + 4 * (agesUs?.length ?? 0),
  },
  direct: { request: "generated", response: "generated" },
});

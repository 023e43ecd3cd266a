// Commands on data structures (docs/internals/redis-format.md), which the primary evaluates. Their names and arguments are Redis';
// answers are replies of src/redis/evaluator/reply.ts, an array with one for each command. Added after version 1.

import { fromUtf8 } from "../../base/bytes.ts";
import { DATA_RIGHTS } from "../access.ts";
import { bool, bytes, list, optional, str, struct, u53, withDefault } from "../codec/field.ts";
import { LIST_MAX, readHead, readTail, writeHead, writeResponse, writeTail } from "./client_rpc.ts";
import { defineRpc, type RequestOf } from "./rpc.ts";

const commands = list(struct({ name: str, args: list(bytes, LIST_MAX) }), LIST_MAX);

/** Raw keys of the heads of everything that the commands may touch; all of them are of the partition. */
const keys = list(bytes, LIST_MAX);

/**
 * The commands are independent, and `keys` starts with one key of each. The server may stop before any command, even the first,
 * and returns the replies of those that it has executed. Earlier servers ignore this and execute all.
 */
const isPipeline = withDefault(bool, false);

/** A pipeline counts as one operation for each command. */
function operations(
  request: { readonly isPipeline: boolean; readonly commands: readonly unknown[] },
): number {
  return request.isPipeline ? request.commands.length : 1;
}

/**
 * If a script or SORT needs a key that it does not declare and that may be in another partition, nothing is done and the result
 * is "nil", and the client runs the commands as a transaction. Otherwise, and on earlier servers, that key gets an error.
 */
const mayLeave = optional(bool);

/** Commands whose answers have numbers of keys and members, and no value: they need no right to read. */
const COUNTING: ReadonlySet<string> = new Set([
  ...["set", "setex", "psetex", "mset", "del", "unlink"],
  ...["expire", "pexpire", "expireat", "pexpireat", "persist"],
  ...["hset", "hmset", "hdel", "sadd", "srem", "zadd", "zrem", "lpush", "rpush", "ltrim"],
  ...["xadd", "xdel", "xtrim", "pfadd"],
]);
/** Options with which they answer with what was stored. */
const TELLING = /^(get|incr)$/i;

/** What the commands of a write take on the table. */
export function structureRights(
  { commands, watched }: Pick<RequestOf<typeof Structure>, "commands" | "watched">,
): number {
  const isBlind = commands.length > 0 && watched.length === 0 &&
    commands.every(({ name, args }) => {
      // A suffix names the database (src/redis/evaluator/databases.ts).
      const command = (name.includes("@") ? name.slice(0, name.indexOf("@")) : name).toLowerCase();
      if (!COUNTING.has(command)) return false;
      // Values may be such words, too: they then need the right to read.
      return (command !== "set" && command !== "zadd") ||
        !args.slice(1).some((arg) => arg.length <= 4 && TELLING.test(fromUtf8(arg)));
    });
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
    /** Scripts may publish: the client sends what their answers begin with (`sending` of src/redis/evaluator/reply.ts). */
    mayPublish: withDefault(bool, false),
    /** What commands name in place of texts (src/redis/evaluator/scripts/texts.ts). */
    scripts: withDefault(list(struct({ name: str, text: bytes }), LIST_MAX), []),
    revision: writeTail.revision,
    isPipeline,
    mayLeave,
  },
  response: writeResponse,
  operations,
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
    /** As of {@link StructureRead}; absent without commands, and from an earlier version. */
    replies: optional(bytes),
  },
});

/** Commands that change nothing, all at one moment. */
export const StructureRead = defineRpc({
  code: 128,
  name: "structure_read",
  access: "read",
  request: {
    ...readHead,
    keys,
    commands,
    ...readTail,
    /** Absent keys get a version that changes when they are created. Earlier servers ignore this and report 0. */
    tracksAbsence: withDefault(bool, false),
    isPipeline,
    mayLeave,
  },
  response: {
    replies: bytes,
    /** Of each key: when its head was written, microseconds; 0 = there is none. Empty for a pipeline. */
    versions: list(u53, LIST_MAX),
  },
  operations,
  direct: { request: "generated", response: "generated" },
});

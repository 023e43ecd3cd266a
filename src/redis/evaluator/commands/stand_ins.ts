// Data commands that stand in for commands of the gateway inside MULTI and in scripts, where nothing blocks and every command must
// see the ones before it: the blocking pops, OBJECT and MEMORY USAGE.

import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { type Args, type CommandCall, wordOf } from "../values/arguments.ts";
import { integer, NIL, refusal, type Reply, textReply } from "../values/reply.ts";

/** A data command that is run instead of another command. */
export interface StandIn extends CommandCall {
  /** Turns its reply into that of the other command. */
  readonly shape?: (reply: Reply) => Reply;
}

/** A command that waits until it can take an element. */
export interface BlockingPop {
  readonly arity: number;
  /** The index of its timeout among the arguments; -1 is the last one. */
  readonly timeoutAt: 0 | -1;
  /** The command that does not wait. @param args Without the timeout */
  readonly take: (args: Args) => StandIn;
}

const BAD_TIMEOUT = refusal("ERR timeout is not a float or out of range");
const NEGATIVE_TIMEOUT = refusal("ERR timeout is negative");

/** The timeout of a blocking pop in ms, or an error reply. 0 means no timeout. */
export function timeoutOf(arg: Uint8Array): number | Reply {
  const text = fromUtf8(arg);
  const seconds = /^[-+]?(\d+\.?\d*|\.\d+)(e[-+]?\d+)?$/i.test(text) ? Number(text) : NaN;
  if (Number.isNaN(seconds) || seconds * 1000 > Number.MAX_SAFE_INTEGER) return BAD_TIMEOUT;
  return seconds < 0 ? NEGATIVE_TIMEOUT : Math.ceil(seconds * 1000);
}

/** A key and what was taken from it, in one array. */
function flat(reply: Reply): Reply {
  if (!("items" in reply)) return reply;
  const items = reply.items.flatMap((item) => "items" in item ? item.items : [item]);
  return { kind: "array", items: items.flatMap((item) => "items" in item ? item.items : [item]) };
}

function popping(name: string, end: string): BlockingPop {
  const take = (keys: Args): StandIn => {
    return { name, args: [utf8(String(keys.length)), ...keys, utf8(end)], shape: flat };
  };
  return { arity: -3, timeoutAt: -1, take };
}

function renamed(name: string, arity: number, timeoutAt: 0 | -1): BlockingPop {
  return { arity, timeoutAt, take: (args) => ({ name, args }) };
}

/** By name, in lower case. */
export const BLOCKING_POPS: ReadonlyMap<string, BlockingPop> = new Map([
  ["blpop", popping("lmpop", "LEFT")],
  ["brpop", popping("lmpop", "RIGHT")],
  ["bzpopmin", popping("zmpop", "MIN")],
  ["bzpopmax", popping("zmpop", "MAX")],
  ["blmove", renamed("lmove", 6, -1)],
  ["brpoplpush", renamed("rpoplpush", 4, -1)],
  ["blmpop", renamed("lmpop", -5, 0)],
  ["bzmpop", renamed("zmpop", -5, 0)],
]);

/** The stand-in of a blocking pop, or the error reply for its timeout. */
export function popStandIn({ timeoutAt, take }: BlockingPop, args: Args): StandIn | Reply {
  const timeout = timeoutOf(args.at(timeoutAt)!);
  return typeof timeout === "number" ? take(args.toSpliced(timeoutAt, 1)) : timeout;
}

/** The encodings that Redis uses for large values. Here, all values of a type are stored alike. */
const ENCODINGS: Readonly<Record<string, string>> = {
  string: "raw",
  hash: "hashtable",
  set: "hashtable",
  zset: "skiplist",
  list: "quicklist",
  stream: "stream",
};

const NOT_COUNTED = refusal(
  "ERR An LFU maxmemory policy is not selected, access frequency not tracked.",
);

const NOT_TIMED = refusal("ERR Reads are not recorded, idle time not tracked.");

function encodingOf(type: Reply): Reply {
  if (type.kind !== "simple") return type;
  const name = ENCODINGS[type.text];
  return name === undefined ? NIL : textReply(name);
}

/** The stand-in of OBJECT or MEMORY; `undefined` if the subcommand has none, or its arguments are wrong. */
export function keyFactStandIn(name: string, [word, key, ...rest]: Args): StandIn | undefined {
  const isSampled = name === "memory" && rest.length === 2 && wordOf(rest[0]) === "SAMPLES" &&
    /^(0|[1-9]\d{0,14})$/.test(fromUtf8(rest[1]!));
  if (key === undefined || (rest.length > 0 && !isSampled)) return undefined;
  const args = [key];
  const ifPresent = (reply: Reply) => (exists: Reply) =>
    exists.kind !== "integer" ? exists : Number(exists.value) === 0 ? NIL : reply;
  switch (`${name} ${wordOf(word)}`) {
    case "object ENCODING":
      return { name: "type", args, shape: encodingOf };
    case "object REFCOUNT":
      // Values are never shared between keys.
      return { name: "exists", args, shape: ifPresent(integer(1)) };
    case "object FREQ":
      // Reads are not counted, as in a Redis without eviction.
      return { name: "exists", args, shape: ifPresent(NOT_COUNTED) };
    case "object IDLETIME":
      return { name: "exists", args, shape: ifPresent(NOT_TIMED) };
    case "memory USAGE": {
      const shape = (dump: Reply) =>
        dump.kind === "bytes" ? integer(key.length + dump.value.length) : dump;
      return { name: "dump", args, shape };
    }
    default:
      return undefined;
  }
}

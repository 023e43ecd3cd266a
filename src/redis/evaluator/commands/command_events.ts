// The keyspace events of each write command, with the names that Redis 7.0 gives them.

import { equalBytes } from "../../../base/bytes.ts";
import { type Args, wordOf } from "../values/arguments.ts";
import { isClock } from "../values/expiry.ts";
import type { KeyChange } from "../view/event_recorder.ts";

/** Commands whose event has another name than their own. */
const ALIASES: ReadonlyMap<string, string> = new Map(
  Object.entries({
    set: "setnx getset mset msetnx cas bitop",
    incrby: "incr decr decrby",
    setbit: "bitfield",
    pfadd: "pfmerge",
    expire: "pexpire expireat pexpireat",
    copy_to: "copy",
    lpush: "lpushx",
    rpush: "rpushx",
    sortstore: "sort",
    hset: "hmset hsetnx",
    hdel: "hgetdel",
    zadd: "geoadd",
    zincr: "zincrby",
    georadiusstore: "georadius georadiusbymember",
  }).flatMap(([event, names]) => names.split(" ").map((name) => [name, event] as const)),
);

/** Events that remove members. If none is left, `del` follows them; any other command that removes a key has only `del`. */
const REMOVAL = /^([lr]pop|lrem|ltrim|hdel|srem|spop|zrem.*|zpopm..)$/;

/** The word after the keys of LMPOP and ZMPOP. */
function sideOf(args: Args): string {
  return wordOf(args[1 + Number(wordOf(args[0]))]);
}

function moveEvents(args: Args, key: Uint8Array, pop: string, push: string): readonly string[] {
  return [...equalBytes(key, args[1]!) ? [push] : [], ...equalBytes(key, args[0]!) ? [pop] : []];
}

function ownEvents(name: string, args: Args, change: KeyChange): readonly string[] {
  const { key, after } = change;
  const letterOf = (side: Uint8Array | undefined) => wordOf(side) === "LEFT" ? "l" : "r";
  switch (name) {
    case "set":
      return args.slice(2).some((arg) => isClock(wordOf(arg))) ? ["set", "expire"] : ["set"];
    case "setex":
    case "psetex":
      return ["set", "expire"];
    case "msetex": {
      const options = args.slice(1 + 2 * Number(wordOf(args[0])));
      return options.some((arg) => isClock(wordOf(arg))) ? ["set", "expire"] : ["set"];
    }
    case "hexpire":
    case "hpexpire":
    case "hexpireat":
    case "hpexpireat":
    case "hgetex":
    case "hsetex":
      return fieldTtlEvents(name, args, change);
    case "getex":
      return [after?.expireMs === 0 ? "persist" : "expire"];
    case "rename":
    case "renamenx":
      return [after === undefined ? "rename_from" : "rename_to"];
    case "restore rows":
      return ["restore"];
    case "convert key":
      return [];
    case "lmove":
      return moveEvents(args, key, `${letterOf(args[2])}pop`, `${letterOf(args[3])}push`);
    case "rpoplpush":
      return moveEvents(args, key, "rpop", "lpush");
    case "smove":
      return moveEvents(args, key, "srem", "sadd");
    case "lmpop":
      return [sideOf(args) === "LEFT" ? "lpop" : "rpop"];
    case "zmpop":
      return [sideOf(args) === "MIN" ? "zpopmin" : "zpopmax"];
    case "zadd":
      return [hasIncrOption(args) ? "zincr" : "zadd"];
    default:
      return name.startsWith("x") ? streamEvents(name, args, change) : [ALIASES.get(name) ?? name];
  }
}

function fieldTtlEvents(name: string, args: Args, change: KeyChange): readonly string[] {
  const at = args.findIndex((arg, i) => i > 0 && wordOf(arg) === "FIELDS");
  const count = Number(wordOf(args[at + 1])) * (name === "hsetex" ? 2 : 1);
  const options = [...args.slice(1, at), ...args.slice(at + 2 + count)].map(wordOf);
  if (options.includes("PERSIST")) return ["hpersist"];
  const set = name === "hsetex" ? ["hset"] : [];
  if (name === "hsetex" && !options.some(isClock)) return set;
  return [...set, change.hasNewFieldTtl ? "hexpire" : "hdel"];
}

/** A member may be named INCR too, but it follows a score. */
function hasIncrOption([, ...args]: Args): boolean {
  return wordOf(args.find((arg) => !/^(NX|XX|GT|LT|CH)$/.test(wordOf(arg)))) === "INCR";
}

function streamEvents(name: string, args: Args, change: KeyChange): readonly string[] {
  const [before, after] = [change.before, change.after]
    .map((head) => head?.type === "stream" ? head.length : 0) as [number, number];
  if (change.hasNewConsumer) return ["xgroup-createconsumer"];
  if (name === "xgroup") {
    const word = wordOf(args[0]).toLowerCase();
    return word === "createconsumer" ? [] : [`xgroup-${word}`];
  }
  if (name === "xadd") return after > before ? ["xadd"] : ["xadd", "xtrim"];
  if (name === "xdelex" || name === "xackdel") return after < before ? ["xdel"] : [];
  return name === "xsetid" || after < before ? [name] : [];
}

/** The events of a key that a command has written to, without `new`. */
export function eventsOf(name: string, args: Args, change: KeyChange): readonly string[] {
  const events = ownEvents(name, args, change);
  if (change.after !== undefined || events[0] === "rename_from") return events;
  return [...events.filter((event) => REMOVAL.test(event)), "del"];
}

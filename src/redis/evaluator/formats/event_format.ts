// Keyspace events: their classes, and the rows that carry their names through the change feed. An event row belongs to the key that
// changed and has expired when it is written, so no read finds it and the sweeper deletes it. docs/internals/redis-format.md.

import { fromUtf8, utf8 } from "../../../base/bytes.ts";

/** The classes that the flag "A" stands for, in the order in which Redis prints them. */
const ALL_CLASSES = "g$lshzxetd";

// deno-fmt-ignore
const EVENTS_BY_CLASS = {
  g: ["del", "expire", "persist", "rename_from", "rename_to", "move_from", "move_to", "copy_to", "restore"],
  $: ["set", "setrange", "incrby", "incrbyfloat", "append", "setbit", "pfadd"],
  l: ["lpush", "rpush", "lpop", "rpop", "linsert", "lset", "lrem", "ltrim", "sortstore"],
  s: ["sadd", "srem", "spop", "sinterstore", "sunionstore", "sdiffstore"],
  h: ["hset", "hincrby", "hincrbyfloat", "hdel", "hexpire", "hpersist"],
  z: ["zadd", "zincr", "zrem", "zremrangebyscore", "zremrangebyrank", "zremrangebylex", "zpopmin", "zpopmax",
    "zinterstore", "zunionstore", "zdiffstore", "zrangestore", "georadiusstore", "geosearchstore"],
  t: ["xadd", "xtrim", "xdel", "xsetid", "xgroup-create", "xgroup-createconsumer",
    "xgroup-delconsumer", "xgroup-destroy", "xgroup-setid"],
  x: ["expired"],
  n: ["new"],
} as const;

/** A command can declare only an event that has a class. */
export type EventName = (typeof EVENTS_BY_CLASS)[keyof typeof EVENTS_BY_CLASS][number];

/** Events that remove members. They precede the `del` of a key that has become empty, whereas other events are dropped then. */
export function isRemoval(event: string): boolean {
  return /^([lr]pop|lrem|ltrim|hdel|srem|spop|zrem.*|zpopm..)$/.test(event);
}

const CLASSES: ReadonlyMap<string, string> = new Map(
  Object.entries(EVENTS_BY_CLASS).flatMap(([flag, names]) => names.map((name) => [name, flag])),
);

/** Whether the flags enable the class of an event. */
export function isEnabled(flags: string, event: string): boolean {
  const flag = CLASSES.get(event);
  return flag !== undefined && (flags.includes(flag) || (flag !== "n" && flags.includes("A")));
}

/** The flags as CONFIG GET prints them. */
export function normalizedFlags(flags: string): string {
  const among = (letters: string) => [...letters].filter((one) => flags.includes(one)).join("");
  const isAll = flags.includes("A") || among(ALL_CLASSES) === ALL_CLASSES;
  return (isAll ? "A" : among(ALL_CLASSES)) + among("nKE");
}

/** The expiry time of event rows, in seconds since 2016. */
export const EVENT_EXPIRE_TS = 1;

/** The change feed has only the last write to a row in a mutation, so the event rows of one mutation need different numbers. */
export function eventSortKey(number: number): Uint8Array {
  return Uint8Array.of(0xff, 0x45, number >> 8, number);
}

export function isEventRow(sortKey: Uint8Array): boolean {
  return sortKey.length === 4 && sortKey[0] === 0xff && sortKey[1] === 0x45;
}

/** What one command did to one key. */
export interface RecordedEvents {
  readonly events: readonly string[];
  /** The command also wrote or removed the head, after this row. */
  readonly changesHead: boolean;
}

export function encodeEvents({ events, changesHead }: RecordedEvents): Uint8Array {
  return utf8([changesHead ? "1" : "0", ...events].join(" "));
}

export function decodeEvents(value: Uint8Array): RecordedEvents {
  const [first, ...events] = fromUtf8(value).split(" ");
  return { events, changesHead: first === "1" };
}

// Commands on keys of any type: whether they are there, when they end.

import { equalBytes, fromUtf8 } from "../../base/bytes.ts";
import {
  ALL_KEYS,
  type Args,
  checkRows,
  type Command,
  commandsOf,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  TWO_KEYS,
  wordOf,
} from "./command.ts";
import { withEvents } from "./events/recorder.ts";
import { CLOCKS, momentOf } from "./expiry.ts";
import { type Head, isInline, isPlainString, restOf, withoutRankIndex } from "./heads.ts";
import { int64Arg } from "./numbers.ts";
import { integer, OK, type Reply } from "./reply.ts";
import { NOT_ENABLED, StructureKey } from "./structure_key.ts";
import { copyGroups } from "./streams/groups.ts";
import { putExpiry, StringValue } from "./strings/string_value.ts";

export function removeKeys(scene: Scene, names: Args): Reply {
  let count = 0;
  for (const name of names) {
    const key = new StructureKey(scene, name);
    if (key.head() === undefined) continue;
    key.remove();
    count++;
  }
  return integer(count);
}

/** A key that is named twice counts twice. */
function exists(scene: Scene, names: Args): Reply {
  return integer(names.filter((name) => new StructureKey(scene, name).head() !== undefined).length);
}

function type(scene: Scene, [name]: Args): Reply {
  return { kind: "simple", text: new StructureKey(scene, name!).head()?.type ?? "none" };
}

type Conditions = Readonly<Record<"nx" | "xx" | "gt" | "lt", boolean>>;

function conditionsOf(args: readonly Uint8Array[]): Conditions {
  const found = { nx: false, xx: false, gt: false, lt: false };
  for (const arg of args) {
    const name = wordOf(arg).toLowerCase();
    if (!Object.hasOwn(found, name)) {
      throw new Refusal(`ERR Unsupported option ${fromUtf8(arg)}`);
    }
    found[name as keyof Conditions] = true;
  }
  if (found.nx && (found.xx || found.gt || found.lt)) {
    throw new Refusal("ERR NX and XX, GT or LT options at the same time are not compatible");
  }
  if (found.gt && found.lt) {
    throw new Refusal("ERR GT and LT options at the same time are not compatible");
  }
  return found;
}

function expire(name: string, clock: (typeof CLOCKS)[string]): Command["evaluate"] {
  return (scene, [target, time, ...options]) => {
    const value = int64Arg(time!);
    const { nx, xx, gt, lt } = conditionsOf(options);
    const end = momentOf(scene, clock, value, name);
    const key = new StructureKey(scene, target!);
    const head = key.head();
    if (head === undefined) return integer(0);
    const { expireMs } = head;
    // A key without an end lives longer than any other.
    const isRefused = (nx && expireMs !== 0) || (xx && expireMs === 0) ||
      (gt && (expireMs === 0 || end <= expireMs)) || (lt && expireMs !== 0 && end >= expireMs);
    if (isRefused) return integer(0);
    if (end <= scene.nowMs) key.remove();
    else putExpiry(key, head, end);
    return integer(1);
  };
}

/** What is left of a key's life, or when it ends. */
function lifeOf(answer: (expireMs: number, nowMs: number) => number): Command["evaluate"] {
  return (scene, [name]): Reply => {
    const head = new StructureKey(scene, name!).head();
    if (head === undefined) return integer(-2);
    const time = head.expireMs === 0 ? -1 : answer(head.expireMs, scene.nowMs);
    // The latest expiry times round up to 2^63, which a reply cannot hold.
    return integer(time < 2 ** 63 ? time : 2n ** 63n - 1n);
  };
}

function persist(scene: Scene, [name]: readonly Uint8Array[]): Reply {
  const key = new StructureKey(scene, name!);
  const head = key.head();
  if (head === undefined || head.expireMs === 0) return integer(0);
  putExpiry(key, head, 0);
  return integer(1);
}

/** Which rows members have. */
const MEMBER_KINDS = {
  string: [],
  hash: ["field"],
  set: ["member"],
  zset: ["member", "score"],
  list: ["element"],
  stream: ["entry"],
} as const;

function sizeOf(head: Head): number {
  if ("members" in head) return head.members;
  if ("length" in head) return head.length;
  return head.type === "list" ? Number(head.next - head.first) : 0;
}

/** Writes a key anew under another name: the name is a part of every row. */
function copyTo(scene: Scene, from: StructureKey, head: Head, to: StructureKey): void {
  if (isPlainString(head)) return to.put(head);
  if (head.type === "string") return new StringValue(from, head).saveAs(to);
  checkRows(sizeOf(head));
  const generation = scene.nextGeneration();
  if (isInline(head)) return to.put({ ...head, generation });
  const ttlKinds = "fieldTtls" in head ? ["expiry", "deadline"] as const : [];
  for (const kind of [...MEMBER_KINDS[head.type], ...ttlKinds]) {
    for (const { sortKey, value } of from.members(head.generation, kind)) {
      to.putMember(generation, kind, restOf(sortKey), value);
    }
  }
  const groups = head.type === "stream" ? { groups: copyGroups(scene, from, head, to) } : {};
  to.put({ ...withoutRankIndex(head), generation, ...groups });
}

function rename(mayReplace: boolean): Command["evaluate"] {
  return (scene, [from, to]) => {
    const source = new StructureKey(scene, from!);
    const head = source.head();
    if (head === undefined) throw new Refusal("ERR no such key");
    const target = new StructureKey(scene, to!);
    if (!mayReplace && target.head() !== undefined) return integer(0);
    if (!equalBytes(from!, to!)) {
      copyTo(scene, source, head, target);
      source.remove();
    }
    return mayReplace ? OK : integer(1);
  };
}

function copy(scene: Scene, [from, to, ...options]: Args): Reply {
  let replaces = false;
  for (const [i, option] of options.entries()) {
    const [word, database] = [wordOf(option), options[i + 1]];
    if (word === "DB" && database !== undefined) {
      int64Arg(database);
      throw new Refusal("ERR COPY to another table cannot be combined with other commands");
    }
    if (word !== "REPLACE") throw new Refusal(SYNTAX_ERROR);
    replaces = true;
  }
  if (equalBytes(from!, to!)) {
    throw new Refusal("ERR source and destination objects are the same");
  }
  return transferRows(scene, scene, { from: from!, to: to!, replaces, removes: false });
}

/** A key that goes to another table. */
export interface KeyTransfer {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  /** It takes the place of a key that is there. */
  readonly replaces: boolean;
  /** It goes from here. */
  readonly removes: boolean;
}

/** MOVE, and COPY to another database. @param there The other table */
export function transferKey(here: Scene, there: Scene, transfer: KeyTransfer): Reply {
  const from = (target: Scene) =>
    withEvents(here, (source) => transferRows(source, target, transfer), () => ["move_from"]);
  return withEvents(there, from, () => [transfer.removes ? "move_to" : "copy_to"]);
}

/** Exchanges the values that a key has in two databases. */
export function swapKey(first: Scene, second: Scene, name: Uint8Array): void {
  const swap = (scenes: readonly Scene[]): Reply => {
    const keys = scenes.map((scene) => new StructureKey(scene, name));
    // Members stay readable under their old generation after the head has been replaced.
    for (const [i, head] of keys.map((key) => key.head()).entries()) {
      const [there, target] = [scenes[1 - i]!, keys[1 - i]!];
      if (head === undefined) target.remove();
      else if (head.type !== "string" && !there.rules.hasCollections) {
        throw new Refusal(NOT_ENABLED);
      } else copyTo(there, keys[i]!, head, target);
    }
    return OK;
  };
  withEvents(first, (a) => withEvents(second, (b) => swap([a, b]), () => []), () => []);
}

function transferRows(
  here: Scene,
  there: Scene,
  { from, to, replaces, removes }: KeyTransfer,
): Reply {
  const source = new StructureKey(here, from);
  const target = new StructureKey(there, to);
  const head = source.head();
  if (head === undefined || (!replaces && target.head() !== undefined)) return integer(0);
  const needsCollections = head.type !== "string" && there !== here;
  if (needsCollections && !there.rules.hasCollections) throw new Refusal(NOT_ENABLED);
  copyTo(there, source, head, target);
  if (removes) source.remove();
  return integer(1);
}

const SUMMED = { ...ALL_KEYS, joining: "sum" } as const;

const command = commandsOf("generic");

export const KEY_COMMANDS: readonly Command[] = [
  command("del", -2, "write", removeKeys, SUMMED),
  command("unlink", -2, "write fast", removeKeys, SUMMED),
  command("exists", -2, "read fast", exists, SUMMED),
  command("touch", -2, "read fast", exists, SUMMED),
  command("rename", 3, "write", rename(true), TWO_KEYS),
  command("renamenx", 3, "write fast", rename(false), TWO_KEYS),
  command("copy", -3, "write denyoom", copy, TWO_KEYS),
  command("type", 2, "read fast", type),
  command("expire", -3, "write fast", expire("expire", CLOCKS.EX!)),
  command("pexpire", -3, "write fast", expire("pexpire", CLOCKS.PX!)),
  command("expireat", -3, "write fast", expire("expireat", CLOCKS.EXAT!)),
  command("pexpireat", -3, "write fast", expire("pexpireat", CLOCKS.PXAT!)),
  command("ttl", 2, "read fast", lifeOf((end, now) => Math.floor((end - now + 500) / 1000))),
  command("pttl", 2, "read fast", lifeOf((end, now) => Math.floor(end - now))),
  command("expiretime", 2, "read fast", lifeOf((end) => Math.floor((end + 500) / 1000))),
  command("pexpiretime", 2, "read fast", lifeOf((end) => end)),
  command("persist", 2, "write fast", persist),
];

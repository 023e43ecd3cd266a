// Commands on keys of any type: whether they are there, when they end.

import { EMPTY, equalBytes, fromUtf8 } from "../../../base/bytes.ts";
import {
  BOUNDED,
  type Command,
  commandsOf,
  type Events,
  METADATA,
  type WriteFacts,
} from "./command.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../values/arguments.ts";
import { integer, OK, Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext, Handler } from "../view/context.ts";
import { withEvents } from "../view/event_recorder.ts";
import { CLOCKS, momentOf } from "../values/expiry.ts";
import {
  type GroupName,
  type Head,
  isInline,
  isPlainString,
  type MemberKind,
  positionBytes,
  restOf,
  withoutRankIndex,
} from "../formats/heads.ts";
import { int64Arg } from "../values/numbers.ts";
import { NOT_ENABLED, StructureKey } from "../types/structure_key.ts";
import { putExpiry, StringValue, stringValue } from "../types/string_value.ts";
import { computedReply, expectRows, finish, loaded, mapWork, type Work } from "../view/paging.ts";
import { memberPages, type PagedRange } from "../types/member_pages.ts";
import { allKeys, firstKey, type KeySpec, type KeyUse, twoKeys } from "./key_specs.ts";

export function removeKeys(context: CommandContext, names: Args): Reply {
  let count = 0;
  for (const name of names) {
    const key = new StructureKey(context, name);
    if (key.head() === undefined) continue;
    key.remove();
    count++;
  }
  return integer(count);
}

/** A key that is named twice counts twice. */
function exists(context: CommandContext, names: Args): Reply {
  return integer(
    names.filter((name) => new StructureKey(context, name).head() !== undefined).length,
  );
}

function type(context: CommandContext, [name]: Args): Reply {
  return { kind: "simple", text: new StructureKey(context, name!).head()?.type ?? "none" };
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

function expire(name: string, clock: (typeof CLOCKS)[string]): Handler {
  return (context, [target, time, ...options]) => {
    const value = int64Arg(time!);
    const { nx, xx, gt, lt } = conditionsOf(options);
    const end = momentOf(context, clock, value, name);
    const key = new StructureKey(context, target!);
    const head = key.head();
    if (head === undefined) return integer(0);
    const { expireMs } = head;
    // A key without an end lives longer than any other.
    const isRefused = (nx && expireMs !== 0) || (xx && expireMs === 0) ||
      (gt && (expireMs === 0 || end <= expireMs)) || (lt && expireMs !== 0 && end >= expireMs);
    if (isRefused) return integer(0);
    if (end <= context.nowMs) key.remove();
    else putExpiry(key, head, end);
    return integer(1);
  };
}

/** What is left of a key's life, or when it ends. */
function lifeOf(answer: (expireMs: number, nowMs: number) => number): Handler {
  return (context, [name]): Reply => {
    const head = new StructureKey(context, name!).head();
    if (head === undefined) return integer(-2);
    const time = head.expireMs === 0 ? -1 : answer(head.expireMs, context.nowMs);
    // The latest expiry times round up to 2^63, which a reply cannot hold.
    return integer(time < 2 ** 63 ? time : 2n ** 63n - 1n);
  };
}

function persist(context: CommandContext, [name]: readonly Uint8Array[]): Reply {
  const key = new StructureKey(context, name!);
  const head = key.head();
  if (head === undefined || head.expireMs === 0) return integer(0);
  putExpiry(key, head, 0);
  return integer(1);
}

/** Which rows members have. */
const MEMBER_KINDS = {
  string: ["chunk"],
  hash: ["field"],
  set: ["member"],
  zset: ["member", "score"],
  list: ["element"],
  stream: ["entry"],
} as const;

function sizeOf(head: Head): number {
  if ("members" in head) return head.members;
  if (head.type === "stream") return head.length;
  return head.type === "list" ? Number(head.next - head.first) : 0;
}

/** Writes a key again under another name, which is a part of every row. */
function* copyTo(from: StructureKey, head: Head, to: StructureKey): Work<void> {
  if (isPlainString(head)) return to.put(head);
  if (head.type === "string" && from.context.mode.kind !== "paged") {
    return new StringValue(from, head).saveAs(to);
  }
  if (
    head.type === "string" && to.context !== from.context && !to.context.rules.formats?.mayReencode
  ) {
    to.checkLength(head.length);
    return to.putString(
      (yield* loaded(from.context, () => stringValue(from, head)))!,
      head.expireMs,
    );
  }
  if (isInline(head)) return to.put({ ...head, generation: to.context.nextGeneration() });
  expectRows(from.context, sizeOf(head));
  const copyRows = function* (
    old: bigint,
    kinds: readonly MemberKind[],
    range?: PagedRange,
    generation: bigint = to.context.nextGeneration(),
  ): Work<bigint> {
    for (const kind of kinds) {
      for (const rows of memberPages(from.context, from, old, kind, range)) {
        for (const { sortKey, value } of rows) {
          to.putMember(generation, kind, restOf(sortKey), value);
        }
        yield [];
      }
    }
    return generation;
  };
  const ttlKinds = "fieldTtls" in head ? ["expiry", "deadline"] as const : [];
  // A list may have trimmed elements that have not been swept yet.
  const range = head.type === "list"
    ? { from: positionBytes(head.first), to: positionBytes(head.next) }
    : {};
  const generation = yield* copyRows(
    head.generation,
    [...MEMBER_KINDS[head.type], ...ttlKinds],
    range,
  );
  // Only in a snapshot can no leaf be split while the nodes are read.
  const keepsIndex = [from, to].every(({ context }) =>
    context.mode.kind === "paged" && context.rules.formats?.mayExtend
  );
  if (head.type === "zset" && head.rankIndex !== undefined && keepsIndex) {
    const nodes = { from: positionBytes(head.rankIndex), to: positionBytes(head.rankIndex + 1n) };
    yield* copyRows(head.generation, ["rank"], nodes, generation);
    return to.put({ ...head, generation });
  }
  if (head.type !== "stream") return to.put({ ...withoutRankIndex(head), generation });
  const groups: GroupName[] = [];
  for (const { name, life } of head.groups) {
    // A transaction checks the version of a group only if its row was read by itself.
    yield* loaded(from.context, () => from.getMember(life, "group", EMPTY));
    groups.push({ name, life: yield* copyRows(life, ["group", "consumer", "pending", "owned"]) });
  }
  to.put({ ...head, generation, groups });
}

function rename(mayReplace: boolean): Handler {
  return (context, [from, to]) => {
    if (new StructureKey(context, from!).head() === undefined) throw new Refusal("ERR no such key");
    if (equalBytes(from!, to!)) return mayReplace ? OK : integer(0);
    const work = transferWork(context, context, {
      from: from!,
      to: to!,
      replaces: mayReplace,
      removes: true,
    });
    return computedReply(context, mapWork(work, (reply) => mayReplace ? OK : reply));
  };
}

function copy(context: CommandContext, [from, to, ...options]: Args): Reply {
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
  return transferRows(context, context, { from: from!, to: to!, replaces, removes: false });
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
export function transferKey(
  here: CommandContext,
  there: CommandContext,
  transfer: KeyTransfer,
): Reply {
  const from = (target: CommandContext) =>
    withEvents(here, (source) => transferRows(source, target, transfer), () => ["move_from"]);
  return withEvents(there, from, () => [transfer.removes ? "move_to" : "copy_to"]);
}

/** Exchanges the values that a key has in two databases. */
export function swapKey(first: CommandContext, second: CommandContext, name: Uint8Array): void {
  const swap = (contexts: readonly CommandContext[]): Reply => {
    const keys = contexts.map((context) => new StructureKey(context, name));
    // Members stay readable under their old generation after the head has been replaced.
    for (const [i, head] of keys.map((key) => key.head()).entries()) {
      const [there, target] = [contexts[1 - i]!, keys[1 - i]!];
      if (head === undefined) target.remove();
      else if (head.type !== "string" && !there.rules.hasCollections) {
        throw new Refusal(NOT_ENABLED);
      } else finish(copyTo(keys[i]!, head, target));
    }
    return OK;
  };
  withEvents(first, (a) => withEvents(second, (b) => swap([a, b]), () => []), () => []);
}

function transferRows(here: CommandContext, there: CommandContext, transfer: KeyTransfer): Reply {
  return computedReply(here, transferWork(here, there, transfer));
}

function* transferWork(
  here: CommandContext,
  there: CommandContext,
  { from, to, replaces, removes }: KeyTransfer,
): Work<Reply> {
  const source = new StructureKey(here, from);
  const target = new StructureKey(there, to);
  const head = yield* loaded(here, () => source.head());
  if (
    head === undefined || (!replaces && (yield* loaded(there, () => target.head())) !== undefined)
  ) return integer(0);
  const needsCollections = head.type !== "string" && there !== here;
  if (needsCollections && !there.rules.hasCollections) throw new Refusal(NOT_ENABLED);
  yield* copyTo(source, head, target);
  if (removes) source.remove();
  return integer(1);
}

const summed = (use: KeyUse): KeySpec => ({ ...allKeys(use), joining: "sum" });
const renameEvents: Events = (_, { after }) => [after === undefined ? "rename_from" : "rename_to"];
const EXPIRES: WriteFacts = {
  keys: firstKey("RW update"),
  events: "expire",
  space: "sets TTL",
  reads: false,
  replays: false,
  large: "none",
};

const command = commandsOf("generic");

// deno-fmt-ignore
export const KEY_COMMANDS: readonly Command[] = [
  command("del", -2, "write", removeKeys, { keys: summed("RM delete"), events: "del", space: "frees", reads: false, replays: false, large: "none" }),
  command("unlink", -2, "write fast", removeKeys, { keys: summed("RM delete"), events: "del", space: "frees", reads: false, replays: false, large: "none" }),
  command("exists", -2, "read fast", exists, { keys: summed("RO"), large: "none" }),
  command("touch", -2, "read fast", exists, { keys: summed("RO"), large: "none" }),
  command("rename", 3, "write", rename(true), { keys: twoKeys("RW access delete", "OW update"), events: renameEvents, space: "stores", reads: true, replays: false, large: "draft", fills: 1 }),
  command("renamenx", 3, "write fast", rename(false), { keys: twoKeys("RW access delete", "OW insert"), events: renameEvents, space: "stores", reads: true, replays: false, large: "draft", fills: 1 }),
  command("copy", -3, "write denyoom", copy, { keys: twoKeys("RO access", "OW update"), events: "copy_to", space: "stores", reads: true, replays: false, large: "draft", fills: 1 }),
  command("type", 2, "read fast", type, METADATA),
  command("expire", -3, "write fast", expire("expire", CLOCKS.EX!), EXPIRES),
  command("pexpire", -3, "write fast", expire("pexpire", CLOCKS.PX!), EXPIRES),
  command("expireat", -3, "write fast", expire("expireat", CLOCKS.EXAT!), EXPIRES),
  command("pexpireat", -3, "write fast", expire("pexpireat", CLOCKS.PXAT!), { ...EXPIRES, replays: true }),
  command("ttl", 2, "read fast", lifeOf((end, now) => Math.floor((end - now + 500) / 1000)), BOUNDED),
  command("pttl", 2, "read fast", lifeOf((end, now) => Math.floor(end - now)), BOUNDED),
  command("expiretime", 2, "read fast", lifeOf((end) => Math.floor((end + 500) / 1000)), BOUNDED),
  command("pexpiretime", 2, "read fast", lifeOf((end) => end), BOUNDED),
  command("persist", 2, "write fast", persist, { keys: firstKey("RW update"), events: "persist", space: "stores", reads: false, replays: true, large: "none" }),
];

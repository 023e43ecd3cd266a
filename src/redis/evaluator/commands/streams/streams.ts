// Commands on streams: entries that are added at the end, read in their order, and cut off at the start.

import { EMPTY } from "../../../../base/bytes.ts";
import { type Args, arityError, onlyOption, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { checkRows } from "../../values/limits.ts";
import { type Command, commandsOf, type Events, METADATA, PAGED } from "../command.ts";
import {
  array,
  bytes,
  integer,
  NIL,
  NIL_ARRAY,
  OK,
  Refusal,
  type Reply,
} from "../../values/reply.ts";
import type { Row } from "../../formats/rows.ts";
import { type CommandContext, type Handler, limitsOf } from "../../view/context.ts";
import { entryNameBytes, type StreamHead } from "../../formats/heads.ts";
import { countArg, intArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { StreamNode } from "../../types/stream_nodes.ts";
import { policyOf, type ReferencePolicy, trimReferenced } from "./references.ts";
import {
  decodeFields,
  encodeFields,
  endOfRange,
  entryReply,
  NAME_MAX,
  nameArg,
  nameText,
  newName,
  rowName,
} from "../../types/stream_entries.ts";
import { expectRows, listReply, mapPages, type Pages } from "../../view/paging.ts";
import { memberPages } from "../../types/member_pages.ts";
import { ifShortened, lengthOf } from "./events.ts";
import { type EditForm, elements, hasType } from "../large_forms.ts";
import { firstKey } from "../key_specs.ts";

/** A stream that loses fewer entries keeps its life, and one that would keep more, or more bytes. */
const REWRITTEN_MIN = 1000;
const REWRITTEN_BYTES_MAX = 256 * 1024;

/** So many rows are read first, and then as many again, until they have so many bytes: a command may read 64 MiB. */
const FIRST_PAGE = 16;
const CUT_BYTES = 4 * 1024 * 1024;
/** Entries that a cut takes at most which need not be exact. */
const LOOSE_MAX = 10_000;

/** What is cut off at the start of a stream. */
interface Cut {
  readonly by: "MAXLEN" | "MINID";
  /** How many may stay, or the lowest name that stays. */
  readonly limit: bigint;
  readonly isExact: boolean;
  /** Entries at most; `undefined`: it was not said. */
  readonly most: number | undefined;
}

/** The arguments of XTRIM. */
interface Trim extends Cut {
  readonly policy: ReferencePolicy;
}

/** Whether a trim may examine more entries than an approximate one does by default. */
function isUnbounded({ isExact, most = 0, policy }: Trim): boolean {
  return isExact || most > LOOSE_MAX || policy === "ACKED";
}

/** @returns The cut, and how many arguments it has; `undefined`: there is none. */
function cutOf(args: Args): readonly [Cut, number] | undefined {
  const by = wordOf(args[0]);
  if (by !== "MAXLEN" && by !== "MINID") return undefined;
  const sign = wordOf(args[1]);
  let at = sign === "=" || sign === "~" ? 2 : 1;
  const value = args[at++];
  if (value === undefined) throw new Refusal(SYNTAX_ERROR);
  const limit = by === "MINID"
    ? nameArg(value)
    : BigInt(countArg(value, 0, "ERR The MAXLEN argument must be >= 0."));
  let most: number | undefined;
  if (wordOf(args[at]) === "LIMIT" && args[at + 1] !== undefined) {
    if (sign !== "~") {
      throw new Refusal("ERR syntax error, LIMIT cannot be used without the special ~ option");
    }
    const given = countArg(args[at + 1]!, 0, "ERR The LIMIT argument must be >= 0.");
    most = given === 0 ? Infinity : given;
    at += 2;
  }
  return [{ by, limit, isExact: sign !== "~", most }, at];
}

/**
 * The oldest entries, for a cut that need not be exact: whole nodes, as a Redis has them.
 *
 * @param most Entries that may go.
 * @param limit The lowest name that stays.
 */
function oldestNodes(
  { memory: { streamNodes } }: CommandContext,
  key: StructureKey,
  { generation, added }: StreamHead,
  most: number,
  limit: bigint,
): readonly Row[] {
  const rows: Row[] = [];
  let node = new StreamNode();
  let [bytes, from, whole] = [0, 0n, 0];
  for (let page = FIRST_PAGE;; page = rows.length) {
    const more = key.members(generation, "entry", { from: entryNameBytes(from), count: page });
    for (const row of more) {
      const entry = { name: rowName(row), fields: decodeFields(row.value) };
      if (!node.add(entry)) {
        const mayGo = rows.length <= most && rowName(rows.at(-1)!) < limit;
        if (!mayGo && whole === 0) {
          streamNodes.set(generation, { size: rows.length, added, isFull: true }, 0);
        }
        if (mayGo) whole = rows.length;
        if (!mayGo || bytes >= CUT_BYTES) return rows.slice(0, whole);
        node = new StreamNode();
        node.add(entry);
      }
      bytes += row.value.length;
      rows.push(row);
    }
    if (more.length < page) {
      // The newest node may still fill.
      if (whole === 0) streamNodes.set(generation, { size: rows.length, added, isFull: false }, 0);
      return rows.slice(0, whole);
    }
    from = rowName(rows.at(-1)!) + 1n;
  }
}

/**
 * Writes the newest entries into a new life of the stream: the many others are not even read, and the sweeper finds them.
 *
 * @returns `undefined`: those that stay are too many for that
 */
function rewritten(
  context: CommandContext,
  key: StructureKey,
  head: StreamHead,
  length: number,
): StreamHead | undefined {
  if (length > REWRITTEN_MIN) return undefined;
  const range = { from: EMPTY, count: length, reverse: true };
  const rows = key.members(head.generation, "entry", range);
  if (rows.reduce((sum, { value }) => sum + value.length, 0) > REWRITTEN_BYTES_MAX) {
    return undefined;
  }
  const generation = context.nextGeneration();
  for (const row of rows) {
    key.putMember(generation, "entry", entryNameBytes(rowName(row)), row.value);
  }
  return { ...head, generation, length };
}

/** Removes entries at the start. @returns The stream without them */
function cut(
  context: CommandContext,
  key: StructureKey,
  head: StreamHead,
  { by, limit, isExact, most, policy }: Trim,
): StreamHead {
  const { generation, length } = head;
  const excess = by === "MAXLEN" ? Math.max(0, length - Number(limit)) : length;
  if (policy !== "KEEPREF" && head.groups.length > 0) {
    const count = Math.min(excess, most ?? (isExact ? Infinity : LOOSE_MAX));
    return trimReferenced(context, key, head, policy, count, by === "MINID" ? limit : undefined);
  }
  const isAll = by === "MAXLEN" ? limit === 0n : limit > head.last;
  // It has another life: nothing is read, however many they are.
  if (isAll && length > 0 && length <= (most ?? Infinity)) {
    return { ...head, generation: context.nextGeneration(), length: 0 };
  }
  if (excess === 0) return head;
  if (by === "MAXLEN" && excess >= REWRITTEN_MIN && excess <= (most ?? Infinity)) {
    const shorter = rewritten(context, key, head, length - excess);
    if (shorter !== undefined) return shorter;
  }
  const rows = isExact
    ? oldest(key, head, Math.min(excess, most ?? Infinity), by === "MINID" ? limit : undefined)
    : loosely(
      context,
      key,
      head,
      Math.min(excess, most ?? LOOSE_MAX),
      by === "MINID" ? limit : undefined,
    );
  for (const row of rows) key.removeMember(generation, "entry", entryNameBytes(rowName(row)));
  return { ...head, length: length - rows.length };
}

/** @param limit The lowest name that stays; absent: `count` says it. */
function oldest(
  key: StructureKey,
  { generation }: StreamHead,
  count: number,
  limit?: bigint,
): readonly Row[] {
  if (limit === undefined) checkRows(count, limitsOf(key.context));
  const to = limit === undefined ? {} : { to: entryNameBytes(limit) };
  return key.members(generation, "entry", { ...to, count });
}

/** The same for a cut that need not be exact. */
function loosely(
  context: CommandContext,
  key: StructureKey,
  head: StreamHead,
  count: number,
  limit?: bigint,
): readonly Row[] {
  const known = context.memory.streamNodes.get(head.generation);
  // What was found out later is of another stream.
  const { size = 1, isFull = false } = known === undefined || known.added > head.added ? {} : known;
  const isShort = count < size ||
    (limit !== undefined && oldest(key, head, size, limit).length < size);
  if (isShort) return [];
  // A capped stream grows by one entry at a time, so it exceeds its cap by exactly the node that was measured.
  const node = isFull && count === size ? oldest(key, head, size, limit) : undefined;
  context.memory.streamNodes.delete(head.generation);
  return node ?? oldestNodes(context, key, head, count, limit ?? NAME_MAX + 1n);
}

/** Parses the arguments of XADD after the key. `entry` has the ID and the fields. @throws {Refusal} */
function additionOf(args: Args): { makes: boolean; trim: Trim | undefined; entry: Args } {
  let [at, makes] = [0, true];
  let cutting: Cut | undefined;
  let policy: ReferencePolicy | undefined;
  for (;;) {
    const found = cutOf(args.slice(at));
    if (found !== undefined) {
      if (cutting !== undefined) {
        throw new Refusal(
          "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
        );
      }
      cutting = found[0];
      at += found[1];
    } else if (wordOf(args[at]) === "NOMKSTREAM") {
      makes = false;
      at++;
    } else if (policy === undefined && (policy = policyOf(args[at])) !== undefined) at++;
    else break;
  }
  const trim = cutting && { ...cutting, policy: policy ?? "KEEPREF" };
  return { makes, trim, entry: args.slice(at) };
}

function add(context: CommandContext, [name, ...args]: Args): Reply {
  const { makes, trim, entry: [id, ...fields] } = additionOf(args);
  if (id === undefined || fields.length === 0 || fields.length % 2 !== 0) {
    throw new Refusal(arityError("xadd"));
  }
  const key = new StructureKey(context, name!);
  if (!makes && key.of("stream") === undefined) return NIL;
  const head = key.streamToFill();
  const last = newName(id, context.nowMs, head.last);
  key.putMember(head.generation, "entry", entryNameBytes(last), encodeFields(fields));
  const longer = { ...head, last, length: head.length + 1, added: head.added + 1n };
  key.put(trim === undefined ? longer : cut(context, key, longer, trim));
  return bytes(nameText(last));
}

/** Parses the arguments of XTRIM after the key. @throws {Refusal} */
export function trimOf(args: Args): Trim {
  const first = policyOf(args[0]);
  const found = cutOf(first === undefined ? args : args.slice(1));
  const policy = first ?? (found && policyOf(args[found[1]]));
  if (found === undefined || found[1] + (policy === undefined ? 0 : 1) !== args.length) {
    throw new Refusal(SYNTAX_ERROR);
  }
  return { ...found[0], policy: policy ?? "KEEPREF" };
}

function trim(context: CommandContext, [name, ...args]: Args): Reply {
  const asked = trimOf(args);
  const key = new StructureKey(context, name!);
  const head = key.of("stream");
  if (head === undefined) return integer(0);
  const shorter = cut(context, key, head, asked);
  if (shorter.length < head.length) key.put(shorter);
  return integer(head.length - shorter.length);
}

function remove(context: CommandContext, [name, ...ids]: Args): Reply {
  const names = ids.map((id) => nameArg(id));
  const key = new StructureKey(context, name!);
  const head = key.of("stream");
  if (head === undefined) return integer(0);
  let { length, deleted } = head;
  for (const one of names) {
    const place = entryNameBytes(one);
    if (key.getMember(head.generation, "entry", place) === undefined) continue;
    key.removeMember(head.generation, "entry", place);
    length--;
    if (one > deleted) deleted = one;
  }
  if (length < head.length) key.put({ ...head, length, deleted });
  return integer(head.length - length);
}

/** Entries between two names, both included. */
export function entryPages(
  context: CommandContext,
  key: StructureKey,
  { generation, length }: StreamHead,
  from: bigint,
  to: bigint,
  count = Infinity,
  reverse = false,
): Pages<Row> {
  if (from > to) return [];
  if (from <= 1n && to === NAME_MAX) expectRows(context, Math.min(count, length));
  const end = to === NAME_MAX ? undefined : entryNameBytes(to + 1n);
  return memberPages(context, key, generation, "entry", {
    from: entryNameBytes(from),
    to: end,
    count,
    reverse,
  });
}

/** The same as a reply. */
export function entriesReply(...args: Parameters<typeof entryPages>): Reply {
  const [context, , { length }, from, to, count = Infinity] = args;
  const known = from <= 1n && to === NAME_MAX ? Math.min(count, length) : undefined;
  return listReply(context, "array", () => mapPages(entryPages(...args), entryReply), known);
}

/** The oldest entry, or the newest one. */
export function endEntry(
  key: StructureKey,
  { generation }: StreamHead,
  reverse = false,
): Row | undefined {
  return key.members(generation, "entry", { count: 1, reverse })[0];
}

function range(reverse: boolean): Handler {
  return (context, [name, one, other, ...options]) => {
    const [from, to] = reverse ? [other!, one!] : [one!, other!];
    const [start, end] = [endOfRange(from, true), endOfRange(to, false)];
    const count = onlyOption(options, "COUNT");
    const wanted = count === undefined ? Infinity : Math.max(0, intArg(count));
    const key = new StructureKey(context, name!);
    const head = key.of("stream");
    if (wanted === 0 && head !== undefined) return NIL_ARRAY;
    return head === undefined
      ? array([])
      : entriesReply(context, key, head, start, end, wanted, reverse);
  };
}

/** XSETID: what tools say that copy a stream entry by entry. */
function setLast(context: CommandContext, [name, id, ...args]: Args): Reply {
  const last = nameArg(id!);
  let [added, deleted] = [undefined, undefined] as [bigint | undefined, bigint | undefined];
  for (let i = 0; i < args.length; i += 2) {
    const [word, value] = [wordOf(args[i]), args[i + 1]];
    if (word === "ENTRIESADDED" && value !== undefined) {
      added = BigInt(countArg(value, 0, "ERR entries_added must be positive"));
    } else if (word === "MAXDELETEDID" && value !== undefined) deleted = nameArg(value);
    else throw new Refusal(SYNTAX_ERROR);
  }
  if ((added === undefined) !== (deleted === undefined)) throw new Refusal(SYNTAX_ERROR);
  if (deleted !== undefined && last < deleted) {
    throw new Refusal(
      "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
    );
  }
  const key = new StructureKey(context, name!);
  const head = key.of("stream");
  if (head === undefined) throw new Refusal("ERR no such key");
  const top = endEntry(key, head, true);
  if (top !== undefined && last < rowName(top)) {
    throw new Refusal("ERR The ID specified in XSETID is smaller than the target stream top item");
  }
  if (added !== undefined && added < BigInt(head.length)) {
    throw new Refusal(
      "ERR The entries_added specified in XSETID is smaller than the target stream length",
    );
  }
  key.put({ ...head, last, added: added ?? head.added, deleted: deleted || head.deleted });
  return OK;
}

function length(context: CommandContext, [name]: Args): Reply {
  return integer(new StructureKey(context, name!).of("stream")?.length ?? 0);
}

const addEvents: Events = (_, { before, after }) =>
  lengthOf(after) > lengthOf(before) ? ["xadd"] : ["xadd", "xtrim"];

const startTrim: EditForm["start"] = (context, [key, ...args]) => {
  const needsSteps = isUnbounded(trimOf(args)) && hasType(context, key!, "stream");
  return needsSteps ? { key: key!, name: "xtrim", args } : undefined;
};

/** The entry is added at once, and only the trim takes steps. */
const startAddition: EditForm["start"] = (context, [key, ...args], run) => {
  const { trim, entry } = additionOf(args);
  if (trim === undefined || !isUnbounded(trim) || !hasType(context, key!, "stream")) {
    return undefined;
  }
  const trimArgs = args.slice(0, -entry.length).filter((arg) => wordOf(arg) !== "NOMKSTREAM");
  return { key: key!, name: "xtrim", args: trimArgs, reply: run([key!, ...entry]) };
};

const command = commandsOf("stream");

// deno-fmt-ignore
export const STREAM_COMMANDS: readonly Command[] = [
  command("xadd", -5, "write denyoom fast", add, { keys: firstKey("RW update"), events: addEvents, space: "stores", reads: false, replays: true, large: { route: "edit", start: startAddition } }),
  command("xdel", -3, "write fast", remove, { keys: firstKey("RW delete"), events: ifShortened("xdel"), space: "removes", reads: false, replays: true, large: elements(1) }),
  command("xsetid", -3, "write denyoom fast", setLast, { keys: firstKey("RW update"), events: "xsetid", space: "stores", reads: true, replays: true, large: "none" }),
  command("xtrim", -4, "write", trim, { keys: firstKey("RW delete"), events: ifShortened("xtrim"), space: "frees", reads: false, replays: true, large: { route: "edit", start: startTrim } }),
  command("xlen", 2, "read fast", length, METADATA),
  command("xrange", -4, "read", range(false), PAGED),
  command("xrevrange", -4, "read", range(true), PAGED),
];

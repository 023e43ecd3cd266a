// Commands on lists. Elements have positions without a gap, so both ends and every index are single rows; what changes in
// the middle moves the shorter side.

import { getBigU64BE } from "../../../base/integers.ts";
import { EMPTY, equalBytes, utf8 } from "../../../base/bytes.ts";
import {
  type Args,
  arityError,
  type CommandCall,
  SYNTAX_ERROR,
  wordOf,
} from "../values/arguments.ts";
import { checkRows } from "../values/limits.ts";
import { BOUNDED, type Command, commandsOf, type Events, METADATA, PAGED } from "./command.ts";
import { array, bytes, integer, NIL, NIL_ARRAY, OK, Refusal, type Reply } from "../values/reply.ts";
import { type CommandContext, type Handler, limitsOf, rowBudgetOf } from "../view/context.ts";
import { moveEvents, popsFirst } from "./first_pops.ts";
import { type ListHead, positionBytes, restOf } from "../formats/heads.ts";
import { countArg, intArg, popCountArg } from "../values/numbers.ts";
import { StructureKey } from "../types/structure_key.ts";
import {
  collect,
  expectRows,
  firstReply,
  listReply,
  loaded,
  mapPages,
  type Pages,
  slicePages,
} from "../view/paging.ts";
import { memberPages } from "../types/member_pages.ts";
import { rowsReply } from "../types/row_lists.ts";
import type { Row } from "../formats/rows.ts";
import { SKIPPED_PER_ROW } from "../view/row_budget.ts";
import { edit, elements } from "./large_forms.ts";
import { firstKey, twoKeys } from "./key_specs.ts";

type End = "LEFT" | "RIGHT";

/** So few elements are read one by one, more as a range; rows that are cut off beyond it are the sweeper's. */
const SINGLES_MAX = 64;
const REMOVED_MAX = 1000;
/** So many are looked through first. */
const FIRST_PAGE = 250;

/** A list that is being read and changed. */
export class List {
  constructor(readonly key: StructureKey, public head: ListHead) {}

  get length(): number {
    return Number(this.head.next - this.head.first);
  }

  /** Elements `from` up to `to`, exclusive. */
  read(from: number, to: number): Uint8Array[] {
    const { generation, first } = this.head;
    if (to - from > SINGLES_MAX) {
      checkRows(to - from, limitsOf(this.key.context));
      const rows = this.key.members(generation, "element", this.#rangeOf(from, to));
      return rows.map(({ value }) => value);
    }
    const elements = [];
    for (let at = first + BigInt(from), end = first + BigInt(to); at < end; at++) {
      elements.push(this.key.getMember(generation, "element", positionBytes(at))!);
    }
    return elements;
  }

  /** As {@link read}, for any number of elements. */
  pages(context: CommandContext, from: number, to: number, reverse = false): Pages<Uint8Array> {
    return mapPages(this.rowPages(context, from, to, reverse), ({ value }) => value);
  }

  /** The same as rows, of which only the values count. */
  rowPages(context: CommandContext, from: number, to: number, reverse = false): Pages<Row> {
    expectRows(context, to - from);
    if (context.mode.kind !== "paged" && !reverse && to - from <= SINGLES_MAX) {
      return [this.read(from, to).map((value) => ({ sortKey: EMPTY, value }))];
    }
    const range = { ...this.#rangeOf(from, to), reverse };
    return memberPages(context, this.key, this.head.generation, "element", range);
  }

  #rangeOf(from: number, to: number): { readonly from: Uint8Array; readonly to: Uint8Array } {
    const { first } = this.head;
    return { from: positionBytes(first + BigInt(from)), to: positionBytes(first + BigInt(to)) };
  }

  /** Places of the elements `from` up to `to`, exclusive, that equal one. */
  #equalIn(from: number, to: number, element: Uint8Array): number[] {
    if (to - from <= SINGLES_MAX) {
      return this.read(from, to).flatMap((one, i) => equalBytes(one, element) ? [from + i] : []);
    }
    const { generation, first } = this.head;
    const range = { ...this.#rangeOf(from, to), having: element };
    return this.key.members(generation, "element", range)
      .filter(({ value }) => equalBytes(value, element))
      .map(({ sortKey }) => Number(getBigU64BE(restOf(sortKey), 0) - first));
  }

  /**
   * Places of the elements that equal one, from an end on: no more is read than it takes to find so many.
   *
   * @param looked So many elements are compared.
   */
  *placesOf(
    context: CommandContext,
    element: Uint8Array,
    end: End,
    count: number,
    looked = this.length,
  ): Pages<number> {
    // A search that may exceed the budget anyway gives up early, because its rows would be loaded in vain.
    const discount = looked > SKIPPED_PER_ROW * rowBudgetOf(context) ? 1 : SKIPPED_PER_ROW;
    for (let at = 0, page = FIRST_PAGE, size = 0; at < looked && count > 0; at += size, page *= 4) {
      const equal = yield* loaded(context, (pageRows) => {
        size = Math.min(page, pageRows, looked - at);
        expectRows(context, count === Infinity ? looked : at + size, discount);
        const from = end === "LEFT" ? at : this.length - at - size;
        return this.#equalIn(from, from + size, element);
      });
      yield (end === "LEFT" ? equal : equal.reverse()).slice(0, count);
      count -= equal.length;
    }
  }

  /** Elements from `index` on get these values; they may lie before the first one, or behind the last one. */
  write(index: number, elements: Args): void {
    let position = this.head.first + BigInt(index);
    for (const element of elements) {
      this.key.putMember(this.head.generation, "element", positionBytes(position++), element);
    }
  }

  /** The list begins and ends elsewhere from now on, counted from where it began. */
  resize(from: number, to: number): void {
    const { head, length } = this;
    const rows = [[0, Math.min(from, length)], [Math.max(to, 0), length]] as const;
    const isRest = to > from;
    for (const [start, end] of rows) {
      if (!isRest || end - start > REMOVED_MAX) continue;
      for (let i = start; i < end; i++) {
        this.key.removeMember(head.generation, "element", positionBytes(head.first + BigInt(i)));
      }
    }
    const first = head.first + BigInt(from);
    this.head = { ...head, first, next: head.first + BigInt(Math.max(from, to)) };
    this.key.put(this.head);
  }

  /** Replaces the elements `from` up to `to`, exclusive, by others, and moves those on the shorter side of them. */
  splice(from: number, to: number, elements: Args): void {
    const { length } = this;
    const grown = elements.length - (to - from);
    if (from < length - to) {
      const moved = grown === 0 ? [] : this.read(0, from);
      this.write(-grown, [...moved, ...elements]);
      this.resize(-grown, length);
    } else {
      const moved = grown === 0 ? [] : this.read(to, length);
      this.write(from, [...elements, ...moved]);
      this.resize(0, length + grown);
    }
  }
}

export function listOf(context: CommandContext, name: Uint8Array): List | undefined {
  const key = new StructureKey(context, name);
  const head = key.of("list");
  return head && new List(key, head);
}

export function put(list: List, end: End, elements: Args): number {
  const { length } = list;
  if (end === "LEFT") {
    list.write(-elements.length, elements.toReversed());
    list.resize(-elements.length, length);
  } else {
    list.write(length, elements);
    list.resize(0, length + elements.length);
  }
  return list.length;
}

/** Makes a key that is not there a list. @param expireMs When it ends, if not as new keys do */
export function makeList(key: StructureKey, elements: Args, expireMs?: number): void {
  const head = key.listToFill();
  put(new List(key, { ...head, expireMs: expireMs ?? head.expireMs }), "RIGHT", elements);
}

/** All elements of a list. */
export function elementPages(
  context: CommandContext,
  key: StructureKey,
  head: ListHead,
  reverse = false,
): Pages<Uint8Array> {
  const list = new List(key, head);
  return list.pages(context, 0, list.length, reverse);
}

function push(end: End, mayCreate: boolean): Handler {
  return (context, [name, ...elements]) => {
    const key = new StructureKey(context, name!);
    const head = mayCreate ? key.listToFill() : key.of("list");
    return integer(head === undefined ? 0 : put(new List(key, head), end, elements));
  };
}

/** Takes elements off an end, the outermost first. */
export function take(list: List, end: End, count: number): Uint8Array[] {
  const { length } = list;
  const taken = Math.min(count, length);
  const elements = end === "LEFT"
    ? list.read(0, taken)
    : list.read(length - taken, length).reverse();
  if (taken === 0) return elements;
  if (end === "LEFT") list.resize(taken, length);
  else list.resize(0, length - taken);
  return elements;
}

function pop(end: End): Handler {
  return (context, [name, count, ...rest]) => {
    if (rest.length > 0) throw new Refusal(arityError(end === "LEFT" ? "lpop" : "rpop"));
    const wanted = popCountArg(count);
    const list = listOf(context, name!);
    if (list === undefined) return count === undefined ? NIL : NIL_ARRAY;
    const elements = take(list, end, wanted);
    return count === undefined ? bytes(elements[0]) : array(elements.map(bytes));
  };
}

/** An index from the beginning; outside of the list if there is no such element. */
function indexIn(list: List, index: number): number {
  return index < 0 ? list.length + index : index;
}

function getAt(context: CommandContext, [name, index]: Args): Reply {
  const list = listOf(context, name!);
  const at = intArg(index!);
  if (list === undefined) return NIL;
  const place = indexIn(list, at);
  return place < 0 || place >= list.length ? NIL : bytes(list.read(place, place + 1)[0]);
}

function setAt(context: CommandContext, [name, index, element]: Args): Reply {
  const list = listOf(context, name!);
  if (list === undefined) throw new Refusal("ERR no such key");
  const place = indexIn(list, intArg(index!));
  if (place < 0 || place >= list.length) throw new Refusal("ERR index out of range");
  list.write(place, [element!]);
  list.key.put(list.head);
  return OK;
}

/** Both ends as a range without the last element. */
function rangeIn(list: List, start: number, stop: number): [from: number, to: number] {
  const from = Math.max(0, indexIn(list, start));
  return [from, Math.max(from, Math.min(list.length, indexIn(list, stop) + 1))];
}

function getRange(context: CommandContext, [name, start, stop]: Args): Reply {
  const [first, last] = [intArg(start!), intArg(stop!)];
  const list = listOf(context, name!);
  if (list === undefined) return array([]);
  const [from, to] = rangeIn(list, first, last);
  return rowsReply(context, "array", () => list.rowPages(context, from, to), ["value"], to - from);
}

function trim(context: CommandContext, [name, start, stop]: Args): Reply {
  const [first, last] = [intArg(start!), intArg(stop!)];
  const list = listOf(context, name!);
  if (list === undefined) return OK;
  const [from, to] = rangeIn(list, first, last);
  // As in Redis, it counts as a write for WATCH even if it removes nothing.
  if (from >= to) list.key.remove();
  else list.resize(from, to);
  return OK;
}

/** Removes equal elements: so many from the beginning, from the end if negative, all if 0. */
function remove(context: CommandContext, [name, count, element]: Args): Reply {
  const wanted = intArg(count!);
  const list = listOf(context, name!);
  if (list === undefined) return integer(0);
  const end = wanted < 0 ? "RIGHT" : "LEFT";
  const places = [...collect(list.placesOf(context, element!, end, Math.abs(wanted) || Infinity))];
  if (places.length === 0) return integer(0);
  if (wanted < 0) places.reverse();
  const [from, to] = [places[0]!, places.at(-1)! + 1];
  const removed = new Set(places);
  list.splice(from, to, list.read(from, to).filter((_, i) => !removed.has(from + i)));
  return integer(places.length);
}

function insert(context: CommandContext, [name, where, pivot, element]: Args): Reply {
  const word = wordOf(where);
  if (word !== "BEFORE" && word !== "AFTER") throw new Refusal(SYNTAX_ERROR);
  const list = listOf(context, name!);
  if (list === undefined) return integer(0);
  const [found] = collect(list.placesOf(context, pivot!, "LEFT", 1));
  if (found === undefined) return integer(-1);
  const at = word === "BEFORE" ? found : found + 1;
  list.splice(at, at, [element!]);
  return integer(list.length);
}

const RANK_ZERO =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  "or use negative to start from the end of the list";

function positions(context: CommandContext, [name, element, ...args]: Args): Reply {
  let [rank, length] = [1, 0];
  let count: number | undefined;
  for (let i = 0; i < args.length; i += 2) {
    const [word, value] = [wordOf(args[i]), args[i + 1]];
    if (value === undefined) throw new Refusal(SYNTAX_ERROR);
    if (word === "RANK") {
      rank = intArg(value);
      if (rank === 0) throw new Refusal(RANK_ZERO);
    } else if (word === "COUNT") count = countArg(value, 0, "ERR COUNT can't be negative");
    else if (word === "MAXLEN") length = countArg(value, 0, "ERR MAXLEN can't be negative");
    else throw new Refusal(SYNTAX_ERROR);
  }
  const list = listOf(context, name!);
  if (list === undefined) return count === undefined ? NIL : array([]);
  const looked = length === 0 ? list.length : Math.min(length, list.length);
  const passed = Math.abs(rank) - 1;
  const most = passed + (count === undefined ? 1 : count || Infinity);
  const end = rank > 0 ? "LEFT" : "RIGHT";
  const found = (): Pages<Reply> =>
    mapPages(slicePages(list.placesOf(context, element!, end, most, looked), passed), integer);
  return count === undefined ? firstReply(context, found()) : listReply(context, "array", found);
}

function endOf(arg: Uint8Array | undefined): End {
  const word = wordOf(arg);
  if (word !== "LEFT" && word !== "RIGHT") throw new Refusal(SYNTAX_ERROR);
  return word;
}

/** LMOVE, or RPOPLPUSH, which names no ends. */
function move(context: CommandContext, [from, to, ...words]: Args): Reply {
  const [fromEnd = "RIGHT", toEnd = "LEFT"] = words.map(endOf);
  const source = listOf(context, from!);
  if (source === undefined) return NIL;
  const target = new StructureKey(context, to!);
  // Rotating a list of one element deletes and recreates it, which must not change its TTL.
  const expireMs = target.of("list")?.expireMs ?? target.newExpiry();
  const [element] = take(source, fromEnd, 1);
  put(new List(target, { ...target.listToFill(), expireMs }), toEnd, [element!]);
  return bytes(element);
}

/** RPOPLPUSH names no ends. */
const listMoveEvents: Events = (args, change) => {
  const [from = "RIGHT", to = "LEFT"] = args.slice(2).map(wordOf);
  return moveEvents(from === "LEFT" ? "lpop" : "rpop", to === "LEFT" ? "lpush" : "rpush")(
    args,
    change,
  );
};

/** Looks for the element of LREM or LINSERT. @param missing The reply of the command if the list lacks it */
function searchFor(
  [key, , element]: Args,
  rank: 1 | -1,
  missing: number,
): { call: CommandCall; reply: Reply } {
  const args = [key!, element!, utf8("RANK"), utf8(String(rank))];
  return { call: { name: "lpos", args }, reply: integer(missing) };
}

const PUSHED = elements(1, { repliesWithLast: true });
const POPS = { pops: { kind: "array" } } as const;
const REMOVED = { search: (args: Args) => searchFor(args, intArg(args[1]!) < 0 ? -1 : 1, 0) };
const PIVOT = { search: (args: Args) => searchFor(args, 1, -1) };

const command = commandsOf("list");

// deno-fmt-ignore
export const LIST_COMMANDS: readonly Command[] = [
  command("lpush", -3, "write denyoom fast", push("LEFT", true), { keys: firstKey("RW insert"), events: "lpush", space: "stores", reads: false, replays: true, large: PUSHED, fills: 0 }),
  command("rpush", -3, "write denyoom fast", push("RIGHT", true), { keys: firstKey("RW insert"), events: "rpush", space: "stores", reads: false, replays: true, large: PUSHED, fills: 0 }),
  command("lpushx", -3, "write denyoom fast", push("LEFT", false), { keys: firstKey("RW insert"), events: "lpush", space: "stores", reads: true, replays: true, large: PUSHED, fills: 0 }),
  command("rpushx", -3, "write denyoom fast", push("RIGHT", false), { keys: firstKey("RW insert"), events: "rpush", space: "stores", reads: true, replays: true, large: PUSHED, fills: 0 }),
  command("lpop", -2, "write fast", pop("LEFT"), { keys: firstKey("RW access delete"), events: "lpop", space: "removes", reads: true, replays: true, large: edit("list", "lpop", POPS) }),
  command("rpop", -2, "write fast", pop("RIGHT"), { keys: firstKey("RW access delete"), events: "rpop", space: "removes", reads: true, replays: true, large: edit("list", "rpop", POPS) }),
  command("lset", 4, "write denyoom", setAt, { keys: firstKey("RW update"), events: "lset", space: "stores", reads: true, replays: true, large: "none" }),
  command("ltrim", 4, "write", trim, { keys: firstKey("RW delete"), events: "ltrim", space: "removes", reads: false, replays: true, large: "none" }),
  command("lrem", 4, "write", remove, { keys: firstKey("RW delete"), events: "lrem", space: "removes", reads: true, replays: true, large: edit("list", "lrem", REMOVED) }),
  command("linsert", 5, "write denyoom", insert, { keys: firstKey("RW insert"), events: "linsert", space: "stores", reads: true, replays: true, large: edit("list", "linsert", PIVOT) }),
  command("llen", 2, "read fast", (context, [name]) => integer(listOf(context, name!)?.length ?? 0), METADATA),
  command("lindex", 3, "read", getAt, BOUNDED),
  command("lrange", 4, "read", getRange, PAGED),
  command("lpos", -3, "read", positions, PAGED),
  command("lmove", 5, "write denyoom", move, { keys: twoKeys("RW access delete", "RW insert"), events: listMoveEvents, space: "stores", reads: true, replays: false, large: "none", fills: 1 }),
  command("rpoplpush", 3, "write denyoom", move, { keys: twoKeys("RW access delete", "RW insert"), events: listMoveEvents, space: "stores", reads: true, replays: false, large: "none", fills: 1 }),
  popsFirst(command, "lmpop", "list", { LEFT: "lpop", RIGHT: "rpop" }, (context, name, end, count) => {
    const list = listOf(context, name);
    return list && array(take(list, end, count).map(bytes));
  }),
];

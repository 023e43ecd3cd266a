// One bounded step of each kind of edit, through the interface of the key's type. Invariant: after every step the rows agree with
// the head, and the progress names no generation. docs/internals/redis-large-writes.md, "Edits".

import { EMPTY, equalBytes } from "../../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { bytes, orRefusal, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { behind, entryNameBytes, entryNameFrom, restOf, scoreIndex } from "../../formats/heads.ts";
import { type List, listOf, put, take } from "../lists.ts";
import { INLINE_NAME_BYTES } from "../../types/long_names.ts";
import { Collection } from "../../types/members.ts";
import { intArg, popCountArg } from "../../values/numbers.ts";
import { popMembers } from "../sets.ts";
import {
  atPlaces,
  byLex,
  byRank,
  byScore,
  fromEnd,
  ofMemberRow,
  ofScoreRow,
  placesOf,
  readRange,
  type Scored,
  type SortedRange,
} from "../../types/sorted_ranges.ts";
import { pairOf, removeScored } from "../sorted_sets.ts";
import { NAME_MAX } from "../../types/stream_entries.ts";
import { Group } from "../../types/stream_groups.ts";
import { trimPage } from "../streams/references.ts";
import { trimOf } from "../streams/streams.ts";
import { StructureKey } from "../../types/structure_key.ts";
import type { EditName, Progress } from "../../formats/stored_edit.ts";
import { draw, randomFor, ROWS_PER_DRAW } from "../../types/random_members.ts";
import { TooManyRows } from "../../values/limits.ts";
import type { Row } from "../../formats/rows.ts";
import { TREE_SHAPE } from "../../types/rank_index.ts";

/** A step that changes nothing examines this many times more elements. */
const SEARCH_FACTOR = 5;

export interface Step {
  readonly context: CommandContext;
  /** It exists, and has the type of the command. */
  readonly key: Uint8Array;
  readonly args: Args;
  /** The step updates it. */
  readonly progress: Progress;
  /** The number of elements that the step may change. */
  readonly size: number;
}

export interface Outcome {
  /** The next items of the reply. */
  readonly items?: readonly Reply[];
  /** Set by the last step: the integer reply, or the number of popped elements. */
  readonly result?: number | undefined;
}

function removeRange(
  { context, key, progress, size }: Step,
  range: SortedRange,
): Outcome & { readonly members: readonly Scored[] } {
  const set = new Collection(context, key, "zset");
  let { reverse } = range;
  let [offset, wanted] = [0, range.count];
  if (range.by === "rank") {
    const total = set.size + progress.removed;
    const [first, last] = placesOf(total, range);
    // Ranks are counted from the nearer end.
    if (total - 1 - last < first) reverse = !reverse;
    [offset, wanted] = [Math.min(first, total - 1 - last), last - first + 1];
  }
  if (wanted <= 0) return { members: [], result: 0 };
  if (progress.passed === 0 && offset > 0 && set.head!.rankIndex !== undefined) {
    // An index that is still being built may refuse, and then the members are counted.
    const found = orRefusal(() => readRange(set, { ...atPlaces(offset, offset), reverse }));
    if (!("kind" in found) && found[0] !== undefined) {
      const first = scoreIndex(found[0].score, found[0].member);
      [progress.passed, progress.cursor] = [offset, reverse ? behind(first) : first];
    }
  }
  const isSkipping = progress.passed < offset;
  const count = isSkipping
    ? Math.min(SEARCH_FACTOR * size, offset - progress.passed)
    : Math.min(size, wanted - progress.removed);
  const { cursor } = progress;
  const bounds = reverse ? { to: cursor } : { from: cursor ?? range.from, to: range.to };
  const kind = range.by === "lex" ? "member" : "score";
  const rows = set.key.members(set.head!.generation, kind, { ...bounds, reverse, count });
  const members = isSkipping ? [] : rows.map(kind === "member" ? ofMemberRow : ofScoreRow);
  const isEmptied = members.length === set.size;
  removeScored(set, members);
  progress.passed += rows.length;
  progress.removed += members.length;
  if (isEmptied || rows.length < count || progress.removed === wanted) {
    return { members, result: progress.removed };
  }
  const last = restOf(rows.at(-1)!.sortKey);
  // Passing removed rows only saves time, and a long name would not fit into the write a second time.
  if (isSkipping || last.length <= INLINE_NAME_BYTES) {
    progress.cursor = reverse ? last : behind(last);
  }
  return { members };
}

function removesBy(by: (min: Uint8Array, max: Uint8Array) => SortedRange): (step: Step) => Outcome {
  return (step) => removeRange(step, by(step.args[0]!, step.args[1]!));
}

function popsScored(reverse: boolean): (step: Step) => Outcome {
  return (step) => {
    const count = popCountArg(step.args[0]);
    if (count === 0) return { result: 0 };
    const { members, result } = removeRange(step, fromEnd(count, reverse));
    return { items: members.flatMap(pairOf), result };
  };
}

function pops(
  pop: (context: CommandContext, key: Uint8Array, count: number) => readonly Reply[],
): (step: Step) => Outcome {
  return ({ context, key, args, progress, size }) => {
    const wanted = popCountArg(args[0]);
    const items = pop(context, key, Math.min(size, wanted - progress.removed));
    progress.removed += items.length;
    const isOver = progress.removed === wanted || items.length === 0 ||
      new StructureKey(context, key).head() === undefined;
    return { items, result: isOver ? progress.removed : undefined };
  };
}

/** Takes few members of an indexed set by their ranks. Otherwise it passes over the set once, and decides on each member in turn. */
function popRandom({ context, key, args, progress, size }: Step): Outcome {
  const set = new Collection(context, key, "set");
  const { generation, members, rankIndex } = set.head!;
  // The members before the cursor have been passed over, and stay.
  let unseen = members - progress.passed;
  let left = Math.min(popCountArg(args[0]) - progress.removed, unseen);
  let rows: readonly Row[] | undefined;
  if (rankIndex !== undefined && progress.passed === 0 && left * TREE_SHAPE.leafRows < members) {
    try {
      rows = draw(set, Math.min(left, Math.ceil(SEARCH_FACTOR * size / ROWS_PER_DRAW)));
      left -= rows.length;
    } catch (error) {
      // A leaf is too large to be counted.
      if (!(error instanceof TooManyRows)) throw error;
    }
  }
  if (rows === undefined) {
    const random = randomFor(context);
    const page = set.key.members(generation, "member", { from: progress.cursor, count: size });
    rows = page.filter(({ sortKey }) => {
      const isDrawn = random.below(unseen--) < left;
      if (isDrawn) left--;
      else progress.passed++;
      const name = restOf(sortKey);
      // A long name that is a part of the reply would not fit into the write a second time.
      if (!isDrawn || name.length <= INLINE_NAME_BYTES) progress.cursor = behind(name);
      return isDrawn;
    });
    if (page.length === 0) left = 0;
  }
  progress.removed += rows.length;
  return { items: popMembers(set, rows), result: left > 0 ? undefined : progress.removed };
}

/** The next elements of a walk from the gap before `start` to an end of the list, in the order of the list. */
function walk(
  list: List,
  { progress }: Step,
  start: number,
  isLeftward: boolean,
  size: number,
): { from: number; elements: Uint8Array[]; isAtEnd: boolean } {
  const left = (isLeftward ? start : list.length - start) - progress.passed;
  const count = Math.min(size, left);
  const from = isLeftward ? left - count : start + progress.passed;
  progress.passed += count;
  return { from, elements: [...list.read(from, from + count)], isAtEnd: count === left };
}

/** Looks for `wanted` equal elements. @returns Whether the list has none. */
function search(
  list: List,
  step: Step,
  element: Uint8Array,
  wanted: number,
  isLeftward: boolean,
): boolean {
  const { progress, size } = step;
  const page = walk(list, step, isLeftward ? list.length : 0, isLeftward, SEARCH_FACTOR * size);
  const indexes = page.elements.flatMap((one, i) => equalBytes(one, element) ? page.from + i : []);
  if (isLeftward) indexes.reverse();
  for (const index of indexes.slice(0, wanted - progress.matches)) {
    progress.low = progress.matches++ === 0 ? index : Math.min(progress.low, index);
    progress.high = Math.max(progress.high, index);
  }
  progress.isSearched = page.isAtEnd || progress.matches === wanted;
  if (progress.isSearched) progress.passed = 0;
  return page.isAtEnd && progress.matches === 0;
}

/** Finds the matches, and then closes their gaps from the shorter side. The list keeps its length until the last step. */
function removeElements(step: Step): Outcome {
  const { context, key, args: [count, element], progress, size } = step;
  const list = listOf(context, key)!;
  if (!progress.isSearched) {
    const wanted = intArg(count!);
    return search(list, step, element!, Math.abs(wanted) || Infinity, wanted < 0)
      ? { result: 0 }
      : {};
  }
  const { low, high, matches } = progress;
  const isLeftward = low < list.length - 1 - high;
  const { from, elements, isAtEnd } = walk(
    list,
    step,
    isLeftward ? high + 1 : low,
    isLeftward,
    size,
  );
  const kept = elements.filter((one, i) =>
    from + i < low || from + i > high || !equalBytes(one, element!)
  );
  const before = progress.removed;
  progress.removed += elements.length - kept.length;
  list.write(isLeftward ? from + progress.removed : from - before, kept);
  if (!isAtEnd) return {};
  if (isLeftward) list.resize(matches, list.length);
  else list.resize(0, list.length - matches);
  return { result: matches };
}

/** Finds the pivot, and then shifts the shorter side outward. */
function insertElement(step: Step): Outcome {
  const { context, key, args: [where, pivot, element], progress, size } = step;
  const side = ["BEFORE", "AFTER"].indexOf(wordOf(where));
  if (side < 0) throw new Refusal(SYNTAX_ERROR);
  const list = listOf(context, key)!;
  if (!progress.isSearched) return search(list, step, pivot!, 1, false) ? { result: -1 } : {};
  const at = progress.low + side;
  const { passed } = progress;
  // The list grows when its outermost element moves. From then on it has a gap, which moves inward.
  const length = list.length - Math.sign(passed);
  const isLeftward = at < length - at;
  const count = Math.min(size, (isLeftward ? at : length - at) - passed);
  if (passed === 0) {
    const outermost = isLeftward ? 0 : length - 1;
    const added = count === 0 ? [element!] : list.read(outermost, outermost + 1);
    put(list, isLeftward ? "LEFT" : "RIGHT", added);
  } else if (count === 0) list.write(at, [element!]);
  else {
    const from = isLeftward ? passed + 1 : length - passed - count;
    list.write(isLeftward ? from - 1 : from + 1, list.read(from, from + count));
  }
  progress.passed += passed === 0 ? 1 : count;
  return count === 0 ? { result: list.length } : {};
}

function nextId({ progress: { cursor = EMPTY } }: Step): bigint {
  return cursor.length === 0 ? 0n : entryNameFrom(cursor);
}

function trimStream(step: Step): Outcome {
  const { context, progress } = step;
  const { by, limit, most = Infinity, policy } = trimOf(step.args);
  const key = new StructureKey(context, step.key);
  const head = key.of("stream")!;
  const excess = by === "MAXLEN" ? Math.max(0, head.length - Number(limit)) : head.length;
  const { removed, next } = trimPage(context, key, head, policy, {
    from: nextId(step),
    limit: by === "MINID" ? limit : undefined,
    count: Math.ceil(step.size / (policy === "KEEPREF" ? 1 : 1 + head.groups.length)),
    most: Math.min(excess, most - progress.removed),
  });
  key.put({ ...head, length: head.length - removed });
  progress.removed += removed;
  if (next === undefined) return { result: progress.removed };
  progress.cursor = entryNameBytes(next);
  return {};
}

function removeConsumer(step: Step): Outcome {
  const { context, key, args: [name, consumer], progress, size } = step;
  const group = Group.find(context, key, name!)!;
  const ids = group.owned(consumer!, nextId(step), NAME_MAX, size);
  for (const id of ids) group.acknowledge(id);
  progress.removed += ids.length;
  const isOver = ids.length < size;
  if (isOver) group.dismiss(consumer!);
  else progress.cursor = entryNameBytes(ids.at(-1)!);
  group.save();
  return isOver ? { result: progress.removed } : {};
}

export const EDIT_STEPS: Readonly<Record<EditName, (step: Step) => Outcome>> = {
  zremrangebyrank: removesBy(byRank),
  zremrangebyscore: removesBy(byScore),
  zremrangebylex: removesBy(byLex),
  zpopmin: popsScored(false),
  zpopmax: popsScored(true),
  spop: popRandom,
  lpop: pops((context, key, count) => take(listOf(context, key)!, "LEFT", count).map(bytes)),
  rpop: pops((context, key, count) => take(listOf(context, key)!, "RIGHT", count).map(bytes)),
  lrem: removeElements,
  linsert: insertElement,
  xtrim: trimStream,
  "xgroup-delconsumer": removeConsumer,
};

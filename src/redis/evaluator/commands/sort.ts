// SORT: the elements of a list, set or sorted set in another order, or a part of them. Other keys are read where all keys live
// together; elsewhere that is refused as in a Redis cluster, because their names are not known before.

import { concatBytes, EMPTY, equalBytes, fromUtf8, utf8 } from "../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR, wordOf, WRONG_TYPE } from "../values/arguments.ts";
import { type Command, commandsOf } from "./command.ts";
import { bytes, Refusal, type Reply } from "../values/reply.ts";
import type { CommandContext, Handler } from "../view/context.ts";
import { type CollectionHead, type ListHead, restOf } from "../formats/heads.ts";
import { elementPages } from "./lists.ts";
import { Collection } from "../types/members.ts";
import { intArg, readDouble } from "../values/numbers.ts";
import { ofScoreRow } from "../types/sorted_ranges.ts";
import {
  computedReply,
  expectRows,
  held,
  joinPages,
  listReply,
  loaded,
  mapPages,
  mapWork,
  type Pages,
  slicePages,
  type Work,
} from "../view/paging.ts";
import { StructureKey } from "../types/structure_key.ts";
import { memberPages } from "../types/member_pages.ts";
import { type Sortable, type Sorted, sorted, sortedPages } from "../types/sorting.ts";
import { storePages } from "../types/store_result.ts";
import { stringValue } from "../types/string_value.ts";
import { firstKey, type KeySpec } from "./key_specs.ts";

const PATTERN = 0x2a;
const ITSELF = utf8("#");
const [DASH, ARROW_HEAD] = utf8("->");

/** Other keys that one command reads: some 10 us each, in which its shard does nothing else. */
const LOOKED_UP_MAX = 30_000;

/** The options of SORT, with their defaults. */
class Options {
  isDescending = false;
  isText = false;
  /** False: the order in which they are kept is good. */
  isSorted = true;
  start = 0;
  /** Below 0: all. */
  count = -1;
  /** A pattern of keys that say where an element belongs; absent: it does itself. */
  by: Uint8Array | undefined;
  /** What is answered for each element; empty: itself. */
  readonly gets: Uint8Array[] = [];
  target: Uint8Array | undefined;
}

/**
 * @param mayStore Of SORT, not of SORT_RO.
 * @param mayLook Whether other keys live here, too.
 */
function optionsOf(args: Args, mayStore: boolean, mayLook: boolean): Options {
  const options = new Options();
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    const left = args.length - 1 - i;
    if (word === "ASC" || word === "DESC") options.isDescending = word === "DESC";
    else if (word === "ALPHA") options.isText = true;
    else if (word === "LIMIT" && left >= 2) {
      options.start = Math.max(0, intArg(args[++i]!));
      options.count = intArg(args[++i]!);
    } else if (word === "STORE" && left >= 1 && mayStore) options.target = args[++i]!;
    else if (word === "BY" && left >= 1) {
      const pattern = args[++i]!;
      options.isSorted = pattern.includes(PATTERN);
      options.by = options.isSorted ? pattern : undefined;
      if (options.isSorted && !mayLook) refuseOthers("BY");
    } else if (word === "GET" && left >= 1) {
      const pattern = args[++i]!;
      if (!mayLook && !equalBytes(pattern, ITSELF)) refuseOthers("GET");
      options.gets.push(pattern);
    } else throw new Refusal(SYNTAX_ERROR);
  }
  return options;
}

function refuseOthers(option: string): never {
  throw new Refusal(`ERR ${option} option of SORT denied in Cluster mode.`);
}

/** In the order in which they are stored. */
function elementsOf(
  context: CommandContext,
  key: StructureKey,
  head: CollectionHead | ListHead,
  reverse: boolean,
): Pages<Uint8Array> {
  if (head.type === "list") return elementPages(context, key, head, reverse);
  expectRows(context, head.members);
  const isSet = head.type === "set";
  const rows = memberPages(context, key, head.generation, isSet ? "member" : "score", { reverse });
  return mapPages(rows, (row) => isSet ? restOf(row.sortKey) : ofScoreRow(row).member);
}

function needFew(context: CommandContext, others: number): void {
  if (context.mode.kind !== "atomic") return expectRows(context, others);
  if (others <= LOOKED_UP_MAX) return;
  throw new Refusal(`ERR SORT would read more than ${LOOKED_UP_MAX} other keys`);
}

/** What a pattern names for an element: a string, or behind "->" the field of a hash. */
function lookUp(
  context: CommandContext,
  pattern: Uint8Array,
  element: Uint8Array,
): Uint8Array | undefined {
  if (equalBytes(pattern, ITSELF)) return element;
  const star = pattern.indexOf(PATTERN);
  if (star < 0) return undefined;
  const arrow = pattern.findIndex((byte, i) =>
    i > star && byte === DASH && pattern[i + 1] === ARROW_HEAD && i + 2 < pattern.length
  );
  const rest = pattern.subarray(star + 1, arrow < 0 ? undefined : arrow);
  const name = concatBytes([pattern.subarray(0, star), element, rest]);
  const key = new StructureKey(context, name);
  const head = key.head();
  if (arrow < 0) return head?.type === "string" ? stringValue(key, head) : undefined;
  if (head?.type !== "hash") return undefined;
  return new Collection(context, name, "hash").get(pattern.subarray(arrow + 2));
}

/** An element with what it is sorted by. As text, an element without a weight comes first. */
function weighed(context: CommandContext, { by, isText }: Options, member: Uint8Array): Sortable {
  const weight = by === undefined ? member : lookUp(context, by, member);
  if (isText) return { score: weight === undefined ? 0 : 1, text: weight ?? EMPTY, member };
  const isNothing = weight === undefined || weight.length === 0;
  const score = isNothing ? 0 : readDouble(utf8(fromUtf8(weight).trimStart()));
  if (score !== undefined) return { score, text: member, member };
  throw new Refusal("ERR One or more scores can't be converted into double");
}

/** The elements that LIMIT selects, in their new order. */
function* chosen(context: CommandContext, key: StructureKey, options: Options): Work<Sorted> {
  const head = yield* loaded(context, () => key.head());
  if (head === undefined) return { length: 0, pages: () => [] };
  if (head.type !== "list" && head.type !== "set" && head.type !== "zset") {
    throw new Refusal(WRONG_TYPE);
  }
  const { isDescending, start: offset, by, gets } = options;
  const count = options.count < 0 ? Infinity : options.count;
  const size = head.type === "list" ? Number(head.next - head.first) : head.members;
  const length = Math.max(0, Math.min(count, size - offset));
  if (by !== undefined) needFew(context, size);
  needFew(context, length * gets.filter((pattern) => !equalBytes(pattern, ITSELF)).length);
  if (options.isSorted) {
    const weigh = (page: Args): Sortable[] => page.map((one) => weighed(context, options, one));
    const input = () => joinPages(context, elementsOf(context, key, head, false), weigh);
    return yield* sorted(context, input, { isDescending, offset, count });
  }
  // A set is stored in byte order, which is the order that Redis gives it for STORE.
  const reverse = isDescending && head.type !== "set";
  const elements = () => slicePages(elementsOf(context, key, head, reverse), offset, count);
  return { length, pages: () => mapPages(elements(), (member) => ({ score: 0, member })) };
}

function sort(mayStore: boolean): Handler {
  return (context, [name, ...args]): Reply => {
    const options = optionsOf(args, mayStore, context.isWhole);
    const { gets, target } = options;
    const work = chosen(context, new StructureKey(context, name!), options);
    const valuesOf = ({ member }: Sortable): (Uint8Array | undefined)[] =>
      gets.map((pattern) => held(context, lookUp(context, pattern, member)));
    const shown = (pages: Pages<Sortable>): Pages<Uint8Array | undefined> =>
      gets.length === 0
        ? mapPages(pages, ({ member }) => member)
        : joinPages(context, pages, (page) => page.flatMap(valuesOf));
    if (target !== undefined) {
      const stored = mapPages(shown(sortedPages(work)), (member = EMPTY) => ({ score: 0, member }));
      return storePages(context, target, "list", stored);
    }
    const reply = ({ length, pages }: Sorted): Reply =>
      listReply(
        context,
        "array",
        () => mapPages(shown(pages()), bytes),
        length * (gets.length || 1),
      );
    return computedReply(context, mapWork(work, reply));
  };
}

/** The key, and the one behind the last STORE. */
function keysOfSort([name, ...args]: Args): Args {
  const { target } = optionsOf(args, true, true);
  return target === undefined ? [name!] : [name!, target];
}

const computesKeys = (args: Args): boolean =>
  args.some((arg, i) => i > 0 && /^(BY|GET)$/.test(wordOf(arg)));
const SORT_KEYS: KeySpec = {
  ...firstKey("RO access", "OW update"),
  findKeys: keysOfSort,
  computesKeys,
};

const command = commandsOf("generic");

// deno-fmt-ignore
export const SORT_COMMANDS: readonly Command[] = [
  command("sort", -2, "write denyoom", sort(true), { keys: SORT_KEYS, events: "sortstore", space: "stores", reads: true, replays: false, large: "draft", isDangerous: true }),
  command("sort_ro", -2, "read", sort(false), { keys: { ...firstKey("RO access"), findKeys: ([name]) => [name!], computesKeys }, large: "snapshot", isDangerous: true }),
];

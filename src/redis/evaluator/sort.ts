// SORT: the elements of a list, set or sorted set in another order, or a part of them. Other keys are read where all keys live
// together; elsewhere that is refused as in a Redis cluster, because their names are not known before.

import { concatBytes, EMPTY, equalBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import {
  type Args,
  type Command,
  commandsOf,
  Refusal,
  type Scene,
  SYNTAX_ERROR,
  wordOf,
  WRONG_TYPE,
} from "./command.ts";
import { type CollectionHead, type ListHead, restOf } from "./heads.ts";
import { elementPages } from "./lists.ts";
import { Collection } from "./members.ts";
import { intArg, readDouble } from "./numbers.ts";
import { bytes, type Reply } from "./reply.ts";
import { ofScoreRow } from "./sorted_ranges.ts";
import { held, StructureKey } from "./structure_key.ts";
import {
  computedReply,
  expectRows,
  joinPages,
  listReply,
  loaded,
  mapPages,
  mapWork,
  memberPages,
  PAGED,
  type Pages,
  slicePages,
  type Work,
} from "./paging.ts";
import { type Sortable, type Sorted, sorted, sortedPages } from "./sorting.ts";
import { storePages } from "./store_result.ts";
import { stringValue } from "./strings/string_value.ts";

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
  scene: Scene,
  key: StructureKey,
  head: CollectionHead | ListHead,
  reverse: boolean,
): Pages<Uint8Array> {
  if (head.type === "list") return elementPages(scene, key, head, reverse);
  expectRows(scene, head.members);
  const isSet = head.type === "set";
  const rows = memberPages(scene, key, head.generation, isSet ? "member" : "score", { reverse });
  return mapPages(rows, (row) => isSet ? restOf(row.sortKey) : ofScoreRow(row).member);
}

function needFew(scene: Scene, others: number): void {
  if ((scene.pager ?? scene.rowsMax) !== undefined) return expectRows(scene, others);
  if (others <= LOOKED_UP_MAX) return;
  throw new Refusal(`ERR SORT would read more than ${LOOKED_UP_MAX} other keys`);
}

/** What a pattern names for an element: a string, or behind "->" the field of a hash. */
function lookUp(scene: Scene, pattern: Uint8Array, element: Uint8Array): Uint8Array | undefined {
  if (equalBytes(pattern, ITSELF)) return element;
  const star = pattern.indexOf(PATTERN);
  if (star < 0) return undefined;
  const arrow = pattern.findIndex((byte, i) =>
    i > star && byte === DASH && pattern[i + 1] === ARROW_HEAD && i + 2 < pattern.length
  );
  const rest = pattern.subarray(star + 1, arrow < 0 ? undefined : arrow);
  const name = concatBytes([pattern.subarray(0, star), element, rest]);
  const key = new StructureKey(scene, name);
  const head = key.head();
  if (arrow < 0) return head?.type === "string" ? stringValue(key, head) : undefined;
  if (head?.type !== "hash") return undefined;
  return new Collection(scene, name, "hash").get(pattern.subarray(arrow + 2));
}

/** An element with what it is sorted by. As text, an element without a weight comes first. */
function weighed(scene: Scene, { by, isText }: Options, member: Uint8Array): Sortable {
  const weight = by === undefined ? member : lookUp(scene, by, member);
  if (isText) return { score: weight === undefined ? 0 : 1, text: weight ?? EMPTY, member };
  const isNothing = weight === undefined || weight.length === 0;
  const score = isNothing ? 0 : readDouble(utf8(fromUtf8(weight).trimStart()));
  if (score !== undefined) return { score, text: member, member };
  throw new Refusal("ERR One or more scores can't be converted into double");
}

/** The elements that LIMIT selects, in their new order. */
function* chosen(scene: Scene, key: StructureKey, options: Options): Work<Sorted> {
  const head = yield* loaded(scene, () => key.head());
  if (head === undefined) return { length: 0, pages: () => [] };
  if (head.type !== "list" && head.type !== "set" && head.type !== "zset") {
    throw new Refusal(WRONG_TYPE);
  }
  const { isDescending, start: offset, by, gets } = options;
  const count = options.count < 0 ? Infinity : options.count;
  const size = head.type === "list" ? Number(head.next - head.first) : head.members;
  const length = Math.max(0, Math.min(count, size - offset));
  if (by !== undefined) needFew(scene, size);
  needFew(scene, length * gets.filter((pattern) => !equalBytes(pattern, ITSELF)).length);
  if (options.isSorted) {
    const weigh = (page: Args): Sortable[] => page.map((one) => weighed(scene, options, one));
    const input = () => joinPages(scene, elementsOf(scene, key, head, false), weigh);
    return yield* sorted(scene, input, { isDescending, offset, count });
  }
  // A set is stored in byte order, which is the order that Redis gives it for STORE.
  const reverse = isDescending && head.type !== "set";
  const elements = () => slicePages(elementsOf(scene, key, head, reverse), offset, count);
  return { length, pages: () => mapPages(elements(), (member) => ({ score: 0, member })) };
}

function sort(mayStore: boolean): Command["evaluate"] {
  return (scene, [name, ...args]): Reply => {
    const options = optionsOf(args, mayStore, scene.isWhole);
    const { gets, target } = options;
    const work = chosen(scene, new StructureKey(scene, name!), options);
    const valuesOf = ({ member }: Sortable): (Uint8Array | undefined)[] =>
      gets.map((pattern) => held(scene, lookUp(scene, pattern, member)));
    const shown = (pages: Pages<Sortable>): Pages<Uint8Array | undefined> =>
      gets.length === 0
        ? mapPages(pages, ({ member }) => member)
        : joinPages(scene, pages, (page) => page.flatMap(valuesOf));
    if (target !== undefined) {
      const stored = mapPages(shown(sortedPages(work)), (member = EMPTY) => ({ score: 0, member }));
      return storePages(scene, target, "list", stored);
    }
    const reply = ({ length, pages }: Sorted): Reply =>
      listReply(scene, "array", () => mapPages(shown(pages()), bytes), length * (gets.length || 1));
    return computedReply(scene, mapWork(work, reply));
  };
}

/** The key, and the one behind the last STORE. */
function keysOfSort([name, ...args]: Args): Args {
  const { target } = optionsOf(args, true, true);
  return target === undefined ? [name!] : [name!, target];
}

const command = commandsOf("generic");

export const SORT_COMMANDS: readonly Command[] = [
  command("sort", -2, "write denyoom", sort(true), { ...PAGED, findKeys: keysOfSort }),
  command("sort_ro", -2, "read", sort(false), { ...PAGED, findKeys: ([name]) => [name!] }),
];

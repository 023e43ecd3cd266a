// SORT: the elements of a list, set or sorted set in another order, or a part of them. Other keys are read where all keys live
// together; elsewhere that is refused as in a Redis cluster, because their names are not known before.

import { compareBytes, concatBytes, EMPTY, equalBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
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
import { restOf } from "./heads.ts";
import { allElements, makeList } from "./lists.ts";
import { Collection } from "./members.ts";
import { intArg, readDouble } from "./numbers.ts";
import { array, bytes, integer, type Reply } from "./reply.ts";
import { ofScoreRow } from "./sorted_ranges.ts";
import { held, StructureKey } from "./structure_key.ts";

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

/** In the order in which they are kept. */
function elementsOf(scene: Scene, name: Uint8Array): { elements: Uint8Array[]; isSet: boolean } {
  const key = new StructureKey(scene, name);
  const head = key.head();
  switch (head?.type) {
    case undefined:
      return { elements: [], isSet: false };
    case "list":
      return { elements: allElements(key, head), isSet: false };
    case "set":
      return {
        elements: key.allMembers(head, "member").map(({ sortKey }) => restOf(sortKey)),
        isSet: true,
      };
    case "zset": {
      const elements = key.allMembers(head, "score").map((row) => ofScoreRow(row).member);
      return { elements, isSet: false };
    }
    default:
      throw new Refusal(WRONG_TYPE);
  }
}

function needFew(others: number): void {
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
  const head = new StructureKey(scene, name).head();
  if (arrow < 0) return head?.type === "string" ? head.value : undefined;
  if (head?.type !== "hash") return undefined;
  return new Collection(scene, name, "hash").get(pattern.subarray(arrow + 2));
}

/** An element, and what it is sorted by. */
type Weighed = readonly [element: Uint8Array, weight: Uint8Array | undefined];

function byNumber(elements: readonly Weighed[], sign: number): Uint8Array[] {
  const numbered = elements.map(([element, weight]) => {
    const isNothing = weight === undefined || weight.length === 0;
    const number = isNothing ? 0 : readDouble(utf8(fromUtf8(weight).trimStart()));
    if (number !== undefined) return { element, number };
    throw new Refusal("ERR One or more scores can't be converted into double");
  });
  numbered.sort((a, b) =>
    sign *
    (a.number === b.number ? compareBytes(a.element, b.element) : a.number < b.number ? -1 : 1)
  );
  return numbered.map(({ element }) => element);
}

/** What has no weight comes first. */
function byText(elements: readonly Weighed[], sign: number): Uint8Array[] {
  const order = (a: Uint8Array | undefined, b: Uint8Array | undefined) =>
    a === undefined || b === undefined
      ? Number(b === undefined) - Number(a === undefined)
      : compareBytes(a, b);
  return elements.toSorted(([, a], [, b]) => sign * order(a, b)).map(([element]) => element);
}

function sort(mayStore: boolean): Command["evaluate"] {
  return (scene, [name, ...args]): Reply => {
    const options = optionsOf(args, mayStore, scene.isWhole);
    const { isDescending, start, count, by, gets, target } = options;
    const { elements, isSet } = elementsOf(scene, name!);
    // What is stored has the same order on every server.
    const isText = options.isText || (!options.isSorted && isSet && target !== undefined);
    if (by !== undefined) needFew(elements.length);
    let ordered: readonly Uint8Array[] = elements;
    if (options.isSorted || (isSet && target !== undefined)) {
      const weighed = elements.map((element): Weighed => [
        element,
        by === undefined ? element : lookUp(scene, by, element),
      ]);
      const sign = isDescending && options.isSorted ? -1 : 1;
      ordered = isText ? byText(weighed, sign) : byNumber(weighed, sign);
    } else if (isDescending && !isSet) ordered = elements.toReversed();
    const chosen = ordered.slice(start, count < 0 ? undefined : start + count);
    needFew(chosen.length * gets.filter((pattern) => !equalBytes(pattern, ITSELF)).length);
    const shown = gets.length === 0
      ? chosen
      : chosen.flatMap((one) => gets.map((pattern) => held(scene, lookUp(scene, pattern, one))));
    if (target === undefined) return array(shown.map(bytes));
    const key = new StructureKey(scene, target);
    key.remove();
    if (shown.length > 0) makeList(key, shown.map((one) => one ?? EMPTY));
    return integer(shown.length);
  };
}

/** The key, and the one behind the last STORE. */
function keysOfSort([name, ...args]: Args): Args {
  const { target } = optionsOf(args, true, true);
  return target === undefined ? [name!] : [name!, target];
}

const command = commandsOf("generic");

export const SORT_COMMANDS: readonly Command[] = [
  command("sort", -2, "write denyoom", sort(true), { findKeys: keysOfSort }),
  command("sort_ro", -2, "read", sort(false), { findKeys: ([name]) => [name!] }),
];

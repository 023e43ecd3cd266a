// What hashes, sets and sorted sets have in common: going through members page by page, and drawing some by chance. Both
// read what names a member, a row each.

import { compareBytes, concatBytes, EMPTY, fromUtf8, utf8 } from "../../base/bytes.ts";
import { Refusal, type Row, type Scene, SYNTAX_ERROR, TOGETHER_MAX, wordOf } from "./command.ts";
import { globOf } from "./glob.ts";
import { type CollectionHead, type MemberKind, restOf } from "./heads.ts";
import { intArg } from "./numbers.ts";
import { array, bytes, type Reply } from "./reply.ts";
import { behind, type StructureKey } from "./structure_key.ts";

/**
 * Up to so many members with short names and values are given at once, whatever COUNT says, and more of a set that has only
 * whole numbers: as a Redis 7.2 does. Programs that show pages rely on COUNT for all others.
 */
const AT_ONCE_MAX = 128;
const NUMBERS_AT_ONCE_MAX = 512;
const SHORT_BYTES_MAX = 64;
const WHOLE_NUMBER = /^(0|-?[1-9]\d{0,17})$/;
/** A page ends sooner if it has so many bytes, half of what an answer may have. */
const PAGE_BYTES_MAX = TOGETHER_MAX.answerBytes / 2;
const PAGE_DEFAULT = 10;
const PAGE_MAX = 10_000;
/** In front of the name of a member in the place where a scan goes on. */
const PLACE_MARK = 0x3e;
const MARK = new Uint8Array([PLACE_MARK]);
const START = utf8("0");

/** The options behind the place of a scan. */
interface ScanOptions {
  readonly count: number;
  readonly fits: (name: Uint8Array) => boolean;
}

function scanOptionsOf(args: readonly Uint8Array[]): ScanOptions {
  let count = PAGE_DEFAULT;
  let fits: ScanOptions["fits"] = () => true;
  for (let i = 0; i < args.length; i += 2) {
    const [word, value] = [wordOf(args[i]), args[i + 1]];
    if (value === undefined || (word !== "MATCH" && word !== "COUNT")) {
      throw new Refusal(SYNTAX_ERROR);
    }
    if (word === "MATCH") fits = globOf(value);
    else if ((count = intArg(value)) < 1) throw new Refusal(SYNTAX_ERROR);
  }
  return { count: Math.min(count, PAGE_MAX), fits };
}

function isAtOnce({ type, members }: CollectionHead, rows: readonly Row[]): boolean {
  const isShort = ({ sortKey, value }: Row) =>
    Math.max(restOf(sortKey).length, value.length) <= SHORT_BYTES_MAX;
  if (members <= AT_ONCE_MAX && rows.every(isShort)) return true;
  return type === "set" &&
    rows.every(({ sortKey }) => WHOLE_NUMBER.test(fromUtf8(restOf(sortKey))));
}

/**
 * HSCAN and its like. The place is "0" at the beginning and when all is said, and else ">" and the member that was looked at
 * last: fronts and scripts keep it behind a number.
 *
 * @param head `undefined`: there is nothing.
 * @param itemsOf What a row is in the answer.
 */
export function scanMembers(
  key: StructureKey,
  head: CollectionHead | undefined,
  [place, ...options]: readonly Uint8Array[],
  itemsOf: (row: Row) => readonly Reply[],
): Reply {
  const { count, fits } = scanOptionsOf(options);
  const isStart = place![0] !== PLACE_MARK;
  if (isStart && !/^\d{1,20}$/.test(fromUtf8(place!))) {
    throw new Refusal("ERR invalid cursor");
  }
  if (head === undefined) return array([bytes(START), array([])]);
  const read = (from: Uint8Array, count: number, bytesMax: number) =>
    key.membersWithin(head.generation, kindOf(head), { from, count }, bytesMax);
  const isSmall = isStart && head.members <= NUMBERS_AT_ONCE_MAX &&
    (head.type === "set" || head.members <= AT_ONCE_MAX);
  let page = isSmall ? read(EMPTY, head.members + 1, PAGE_BYTES_MAX) : undefined;
  if (page === undefined || !isAtOnce(head, page.rows)) {
    page = read(isStart ? EMPTY : behind(place!.subarray(1)), count, PAGE_BYTES_MAX);
  }
  const { rows, goesOn } = page;
  const next = goesOn ? concatBytes([MARK, restOf(rows.at(-1)!.sortKey)]) : START;
  const found = rows.filter(({ sortKey }) => fits(restOf(sortKey)));
  return array([bytes(next), array(found.flatMap(itemsOf))]);
}

const SCANS: ReadonlySet<string> = new Set(["hscan", "sscan", "zscan"]);

/** Clients and scripts read a cursor as a number: numbers for the places where scans go on. */
export interface PlaceNumbers {
  numberOf(place: Uint8Array): string;
  /** `undefined`: not known; the scan begins again. */
  placeBehind(cursor: string): Uint8Array | undefined;
}

/** The arguments of a command, with the place for its number. */
export function placeArgs(
  name: string,
  args: readonly Uint8Array[],
  numbers: PlaceNumbers,
): readonly Uint8Array[] {
  if (!SCANS.has(name)) return args;
  const [key, cursor, ...options] = args;
  const place = numbers.placeBehind(fromUtf8(cursor!));
  return place === undefined ? args : [key!, place, ...options];
}

/** The answer to a command, with a number for the place. */
export function cursorReply(name: string, reply: Reply, numbers: PlaceNumbers): Reply {
  if (!SCANS.has(name) || reply.kind !== "array") return reply;
  const [place, members] = reply.items;
  if (place?.kind !== "bytes" || place.value[0] !== PLACE_MARK) return reply;
  return array([bytes(utf8(numbers.numberOf(place.value))), members!]);
}

/** Up to so many members are read to draw from all of them; of more, neighbours of a point by chance are. */
const DRAWN_FROM_MAX = 10_000;
const NEIGHBOURS = 256;
/** So much of two names tells which bytes such names have. */
const ALPHABET_BYTES = 64;

function kindOf({ type }: CollectionHead): MemberKind {
  return type === "hash" ? "field" : "member";
}

/** Members to draw from. */
function candidates(
  scene: Scene,
  key: StructureKey,
  head: CollectionHead,
  count: number,
): readonly Row[] {
  const { generation, members } = head;
  const kind = kindOf(head);
  if (members <= DRAWN_FROM_MAX || count >= members) return key.members(generation, kind);
  const [first] = key.members(generation, kind, { count: 1 });
  const [last] = key.members(generation, kind, { count: 1, reverse: true });
  const from = between(scene, restOf(first!.sortKey), restOf(last!.sortKey));
  const wanted = Math.max(NEIGHBOURS, count);
  const rows = key.members(generation, kind, { from, count: wanted });
  if (rows.length === wanted) return rows;
  return [...rows, ...key.members(generation, kind, { count: wanted - rows.length })];
}

/** A name between two others, of bytes such as theirs. */
function between(scene: Scene, low: Uint8Array, high: Uint8Array): Uint8Array {
  let same = 0;
  while (same < low.length && low[same] === high[same]) same++;
  const end = same + ALPHABET_BYTES;
  const tails = [...low.subarray(same, end), ...high.subarray(same, end)];
  const [least, most] = [Math.min(...tails), Math.max(...tails)];
  const length = Math.min(Math.max(low.length, high.length), same + 8);
  const name = new Uint8Array(length);
  name.set(low.subarray(0, same));
  for (let i = same; i < length; i++) {
    const [from, to] = i === same ? [low[i] ?? 0, high[i]!] : [least, most];
    name[i] = from + Math.floor(scene.chance() * (to - from + 1));
  }
  return compareBytes(name, low) < 0 ? low : name;
}

/** So many different members, in no order that means anything. */
export function drawDifferent(
  scene: Scene,
  key: StructureKey,
  head: CollectionHead,
  count: number,
): readonly Row[] {
  const all = candidates(scene, key, head, count);
  if (count >= all.length) return all;
  if (count === 1) return [all[Math.floor(scene.chance() * all.length)]!];
  const rows = [...all];
  for (let i = 0; i < count; i++) {
    const other = i + Math.floor(scene.chance() * (rows.length - i));
    [rows[i], rows[other]] = [rows[other]!, rows[i]!];
  }
  return rows.slice(0, count);
}

/** Most members that are drawn with repetitions: each is a part of the answer. */
const REPEATED_MAX = 100_000;

/**
 * HRANDFIELD and its like.
 *
 * @param itemsOf What a row is in the answer.
 */
export function randomMembers(
  scene: Scene,
  key: StructureKey,
  head: CollectionHead | undefined,
  count: Uint8Array | undefined,
  itemsOf: (row: Row) => readonly Reply[],
): readonly Reply[] {
  const wanted = count === undefined ? 1 : intArg(count);
  if (head === undefined || wanted === 0) return [];
  if (wanted > 0) return drawDifferent(scene, key, head, wanted).flatMap(itemsOf);
  if (wanted < -REPEATED_MAX) throw new Refusal("ERR value is out of range");
  const rows = candidates(scene, key, head, -wanted);
  return Array.from({ length: -wanted }).flatMap(() =>
    itemsOf(rows[Math.floor(scene.chance() * rows.length)]!)
  );
}

// XREAD and XREADGROUP: entries behind a place, of a stream alone or as a group of consumers shares them.

import { fromUtf8 } from "../../../../base/bytes.ts";
import { type Args, SYNTAX_ERROR, wordOf } from "../../values/arguments.ts";
import { type Command, commandsOf } from "../command.ts";
import { array, bytes, isNothing, NIL_ARRAY, Refusal, type Reply } from "../../values/reply.ts";
import type { CommandContext } from "../../view/context.ts";
import { entryNameBytes, type StreamHead } from "../../formats/heads.ts";
import { intArg } from "../../values/numbers.ts";
import { StructureKey } from "../../types/structure_key.ts";
import { entryReply, NAME_MAX, nameArg, namedReply, rowName } from "../../types/stream_entries.ts";
import { Group, UNKNOWN } from "../../types/stream_groups.ts";
import { endEntry, entriesReply, entryPages } from "./streams.ts";
import { collect } from "../../view/paging.ts";
import { foundKeys, type KeySpec } from "../key_specs.ts";
import { consumerEvents } from "./events.ts";

/** New entries that a consumer gets at a time, whatever COUNT says: it asks again for the others. */
const GIVEN_MAX = 10_000;
/** Their bytes, and those of the rows that say so. */
const GIVEN_BYTES_MAX = 4 * 1024 * 1024;
const ROWS_BYTES_MAX = 2 * 1024 * 1024;
/** Of the two rows of a pending entry, without the names of key and consumer. */
const ROW_BYTES = 100;

const MEANINGLESS =
  "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the " +
  "history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID " +
  "would just return an empty result set.";
const NOT_NEW =
  "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> " +
  "<consumer> option.";

/** What XREAD or XREADGROUP reads, and from where on. */
export interface Reading {
  /** `undefined`: it does not wait; 0 = for ever. */
  readonly block: Uint8Array | undefined;
  readonly count: number;
  readonly keys: Args;
  /** Behind which entry each is read. */
  readonly places: Args;
  /** Of XREADGROUP. */
  readonly group?: {
    readonly name: Uint8Array;
    readonly consumer: Uint8Array;
    /** What it gets is not pending. */
    readonly isAcknowledged: boolean;
  };
}

/** What a consumer has not got yet. */
export function isNew(place: Uint8Array): boolean {
  return wordOf(place) === ">";
}

/** @param isGrouped It is XREADGROUP. @throws {Refusal} */
export function readingOf(args: Args, isGrouped = false): Reading {
  let block: Uint8Array | undefined;
  let [count, isAcknowledged] = [Infinity, false];
  let member: { readonly name: Uint8Array; readonly consumer: Uint8Array } | undefined;
  for (let i = 0; i < args.length; i++) {
    const word = wordOf(args[i]);
    const [value, other] = [args[i + 1], args[i + 2]];
    if (word === "STREAMS" && value !== undefined) {
      const reading = { block, count, ...streamsOf(args.slice(i + 1)) };
      if (!isGrouped) return reading;
      if (member === undefined) throw new Refusal("ERR Missing GROUP option for XREADGROUP");
      return { ...reading, group: { ...member, isAcknowledged } };
    } else if (word === "BLOCK" && value !== undefined) {
      block = value;
      i++;
    } else if (word === "COUNT" && value !== undefined) {
      count = intArg(value) <= 0 ? Infinity : intArg(value);
      i++;
    } else if (word === "GROUP" && other !== undefined) {
      if (!isGrouped) throw onlyOfGroups(word);
      member = { name: value!, consumer: other };
      i += 2;
    } else if (word === "NOACK") {
      if (!isGrouped) throw onlyOfGroups(word);
      isAcknowledged = true;
    } else break;
  }
  throw new Refusal(SYNTAX_ERROR);
}

function onlyOfGroups(word: string): Refusal {
  return new Refusal(
    `ERR The ${word} option is only supported by XREADGROUP. You called XREAD instead.`,
  );
}

function streamsOf(names: Args): Pick<Reading, "keys" | "places"> {
  if (names.length % 2 !== 0) {
    throw new Refusal(
      "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
    );
  }
  const half = names.length / 2;
  return { keys: names.slice(0, half), places: names.slice(half) };
}

function read(context: CommandContext, args: Args): Reply {
  const { count, keys, places } = readingOf(args);
  const items = keys.flatMap((name, i) => {
    const place = places[i]!;
    if (isNew(place)) throw new Refusal(NOT_NEW);
    // What is last now has no followers.
    const after = wordOf(place) === "$" ? NAME_MAX : nameArg(place);
    const key = new StructureKey(context, name);
    const head = key.of("stream");
    if (head === undefined || after >= head.last) return [];
    const entries = entriesReply(context, key, head, after + 1n, NAME_MAX, count);
    const isEmpty = context.mode.kind !== "paged"
      ? isNothing(entries)
      : collect(entryPages(context, key, head, after + 1n, NAME_MAX, 1)).length === 0;
    return isEmpty ? [] : [bytes(name), entries];
  });
  return items.length === 0 ? NIL_ARRAY : { kind: "entries", items };
}

/** The name of the oldest entry; 0 = there is none. */
function firstOf(key: StructureKey, head: StreamHead): bigint {
  const row = endEntry(key, head);
  return row === undefined ? 0n : rowName(row);
}

/** Whether an entry was deleted among others, and not before a name. */
function hasGaps(key: StructureKey, head: StreamHead, from: bigint): boolean {
  const { length, deleted } = head;
  return length > 0 && deleted > 0n && from <= deleted && firstOf(key, head) <= deleted;
}

/** Entries that were ever added up to a name; {@link UNKNOWN} if deleted ones may lie between. */
function addedUpTo(key: StructureKey, head: StreamHead, name: bigint): number {
  const { length, last, deleted } = head;
  const added = Number(head.added);
  if (added === 0) return 0;
  if (name === last || (length === 0 && name < last)) return added;
  if (name > last) return UNKNOWN;
  const first = firstOf(key, head);
  if (deleted > 0n && deleted >= first) return UNKNOWN;
  return name < first ? added - length : name === first ? added - length + 1 : UNKNOWN;
}

/** Entries that a group has not been given; `undefined` if deleted ones may be among them. */
export function lagOf({ key, head, state }: Group): number | undefined {
  const { length, deleted } = head;
  if (length === 0) return 0;
  const first = firstOf(key, head);
  // Nothing of what is there was given: XGROUP CREATE may have said another number of entries.
  if (state.last < first && deleted < first) return length;
  const isKnown = state.read !== UNKNOWN && !hasGaps(key, head, state.last);
  const read = isKnown ? state.read : addedUpTo(key, head, state.last);
  return read === UNKNOWN ? undefined : Math.max(0, Number(head.added) - read);
}

/** What the group has given to no consumer. */
function giveNew(
  context: CommandContext,
  group: Group,
  { count, group: asked }: Reading,
): readonly Reply[] {
  const { key, head } = group;
  const { consumer, isAcknowledged } = asked!;
  const rowBytes = ROW_BYTES + 2 * (key.nameBytes + consumer.length);
  const most = Math.min(count, GIVEN_MAX, Math.floor(ROWS_BYTES_MAX / rowBytes));
  const { last } = group.state;
  const rows = head.length === 0 || head.last <= last ? [] : key.membersWithin(
    head.generation,
    "entry",
    { from: entryNameBytes(last + 1n), count: most },
    GIVEN_BYTES_MAX,
  ).rows;
  group.see(consumer, rows.length > 0);
  let { read } = group.state;
  // Only a group that has got one of the present entries has counted them.
  let isCounting = read !== UNKNOWN && rows.length > 0 && last >= firstOf(key, head);
  for (const row of rows) {
    const id = rowName(row);
    read = isCounting && !hasGaps(key, head, id) ? read + 1 : addedUpTo(key, head, id);
    isCounting = read !== UNKNOWN;
    if (!isAcknowledged) group.deliver(id, { consumer, atMs: context.nowMs, times: 1 });
  }
  if (rows.length > 0) group.state = { ...group.state, last: rowName(rows.at(-1)!), read };
  return rows.map(entryReply);
}

/** What a consumer has got and not acknowledged, after an ID. A shorter reply would mean that there is no more, so it is never cut. */
function giveAgain(
  context: CommandContext,
  group: Group,
  { count, group: asked }: Reading,
  after: bigint,
): readonly Reply[] {
  const { consumer } = asked!;
  const { key, head } = group;
  group.see(consumer, false);
  if (after === NAME_MAX) return [];
  const entries: Reply[] = [];
  for (const id of group.owned(consumer, after + 1n, NAME_MAX, count)) {
    const fields = key.getMember(head.generation, "entry", entryNameBytes(id));
    entries.push(namedReply(id, fields));
    if (fields === undefined) continue;
    const { times } = group.delivery(id)!;
    group.deliver(id, { consumer, atMs: context.nowMs, times: times + 1 });
  }
  return entries;
}

function readAsGroup(context: CommandContext, args: Args): Reply {
  const reading = readingOf(args, true);
  const { keys, places, group: asked } = reading;
  const find = (name: Uint8Array): Group => {
    const group = Group.find(context, name, asked!.name);
    if (group !== undefined) return group;
    throw new Refusal(
      `NOGROUP No such key '${fromUtf8(name)}' or consumer group '${fromUtf8(asked!.name)}' in ` +
        "XREADGROUP with GROUP option",
    );
  };
  const after = places.map((place, i) => {
    find(keys[i]!);
    if (wordOf(place) === "$") throw new Refusal(MEANINGLESS);
    return isNew(place) ? undefined : nameArg(place);
  });
  const items = keys.flatMap((name, i) => {
    const group = find(name);
    const place = after[i];
    const entries = place === undefined
      ? giveNew(context, group, reading)
      : giveAgain(context, group, reading, place);
    group.save();
    const isShown = place !== undefined || entries.length > 0;
    return isShown ? [bytes(name), array(entries)] : [];
  });
  return items.length === 0 ? NIL_ARRAY : { kind: "entries", items };
}

/** The arguments say where the keys are. */
function keysOfRead(isGrouped: boolean): KeySpec {
  return foundKeys((args) => readingOf(args, isGrouped).keys, "RO access");
}

const command = commandsOf("stream");

// deno-fmt-ignore
export const STREAM_READS: readonly Command[] = [
  command("xread", -4, "read", read, { keys: keysOfRead(false), large: "snapshot" }),
  command("xreadgroup", -7, "write", readAsGroup, { keys: keysOfRead(true), events: consumerEvents, space: "stores", reads: true, replays: false, large: "none" }),
];

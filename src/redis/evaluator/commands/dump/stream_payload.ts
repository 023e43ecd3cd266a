// Streams in Redis's dump format. The versions of Redis 5.0 to 8.8 are read, and that of Redis 7.0 is written. Entries are stored in
// nodes: each is a listpack whose IDs are differences to the node's ID, and whose entries may omit the node's field names.

import { compareBytes, concatBytes, EMPTY, latin } from "../../../../base/bytes.ts";
import { entryNameBytes, entryNameFrom } from "../../formats/heads.ts";
import { nameOf } from "../../types/stream_entries.ts";
import { type Consumer, type Delivery, UNKNOWN } from "../../types/stream_groups.ts";
import type { PackedEntry } from "../../types/stream_nodes.ts";
import type { DumpReader } from "./dump_reader.ts";
import { lengthBytes, listpackBytes, stringBytes } from "./dump_writer.ts";
import { readListpack } from "./packed_lists.ts";

export interface GroupContent {
  readonly name: Uint8Array;
  readonly last: bigint;
  readonly read: number;
  readonly consumers: readonly Omit<Consumer, "pending">[];
  /** In ascending order of IDs. */
  readonly pending: readonly (readonly [id: bigint, delivery: Delivery])[];
}

/** What follows the entries of a stream. */
export interface StreamTail {
  readonly type: "stream";
  /** The number of entries. */
  readonly length: number;
  /** It had records of idempotent producers (XADD IDMP), which are not kept. */
  readonly hadProducers: boolean;
  readonly last: bigint;
  readonly deleted: bigint;
  readonly added: bigint;
  /** In ascending order of names. */
  readonly groups: readonly GroupContent[];
}

export interface StreamContent extends Omit<StreamTail, "length" | "hadProducers"> {
  readonly entries: readonly PackedEntry[];
}

/** Consecutive entries of a stream. */
export interface StreamEntries {
  readonly type: "entries";
  readonly entries: readonly PackedEntry[];
}

/** The version of the stream format by the type byte of a payload. */
export const STREAM_VERSIONS: ReadonlyMap<number, number> = new Map([[15, 1], [19, 2], [21, 3], [
  26,
  4,
], [27, 5]]);

/** The flags of an entry. */
const DELETED = 1;
const SAME_FIELDS = 2;

function readId(reader: DumpReader): bigint {
  return nameOf(reader.bigCount(), reader.bigCount());
}

function readTime(reader: DumpReader): number {
  return Math.max(0, Number(reader.int(8)));
}

/** The entries of the next node that are not deleted. @param after The ID of the entry before them */
function readNode(reader: DumpReader, after: bigint): PackedEntry[] {
  const entries: PackedEntry[] = [];
  const key = reader.string();
  if (key.length !== 16) reader.fail();
  const base = entryNameFrom(key);
  const items = reader.packed(readListpack);
  if (items.length === 0) return entries;
  let at = 0;
  const take = (count: number) =>
    count < 0 || at + count > items.length ? reader.fail() : items.slice(at, at += count);
  const integer = () => {
    const text = latin(take(1)[0]!);
    return /^-?\d{1,19}$/.test(text) ? BigInt(text) : reader.fail();
  };
  // The numbers of live and of deleted entries.
  take(2);
  const names = take(Number(integer()));
  take(1);
  while (at < items.length) {
    const flags = Number(integer());
    const ms = BigInt.asUintN(64, (base >> 64n) + integer());
    const name = nameOf(ms, BigInt.asUintN(64, base + integer()));
    const fields = (flags & SAME_FIELDS) === 0
      ? take(2 * Number(integer()))
      : take(names.length).flatMap((value, i) => [names[i]!, value]);
    // The number of items of this entry, for reading backwards.
    take(1);
    if ((flags & DELETED) !== 0) continue;
    if (name <= (entries.at(-1)?.name ?? after)) reader.fail();
    entries.push({ name, fields });
  }
  return entries;
}

function readGroup(reader: DumpReader, version: number): GroupContent {
  const name = reader.string();
  const last = readId(reader);
  const read = version < 2 ? UNKNOWN : Number(BigInt.asIntN(64, reader.bigCount()));
  const unowned = new Map<bigint, Omit<Delivery, "consumer">>();
  for (let left = reader.few(reader.count()); left > 0; left--) {
    const id = entryNameFrom(reader.bytes(16));
    const atMs = readTime(reader);
    unowned.set(id, { atMs, times: Math.min(Number(reader.bigCount()), Number.MAX_SAFE_INTEGER) });
  }
  const consumers = new Map<string, Omit<Consumer, "pending">>();
  const pending: [bigint, Delivery][] = [];
  const readOwned = (consumer: Uint8Array): number => {
    const count = reader.count();
    for (let left = count; left > 0; left--) {
      const id = entryNameFrom(reader.bytes(16));
      pending.push([id, { ...unowned.get(id) ?? reader.fail(), consumer }]);
      unowned.delete(id);
    }
    return count;
  };
  for (let left = reader.few(reader.count()); left > 0; left--) {
    const consumer = reader.string();
    const seenMs = readTime(reader);
    const activeMs = version < 3 ? seenMs : readTime(reader);
    if (consumers.has(latin(consumer))) reader.fail();
    consumers.set(latin(consumer), { name: consumer, seenMs, activeMs });
    readOwned(consumer);
  }
  // Entries that XNACK has released have no owner. They go to the consumer with the empty name, from which they can be claimed.
  if (version >= 5 && readOwned(EMPTY) > 0 && !consumers.has("")) {
    consumers.set("", { name: EMPTY, seenMs: 0, activeMs: 0 });
  }
  if (unowned.size > 0) reader.fail();
  pending.sort(([a], [b]) => a < b ? -1 : 1);
  return { name, last, read, consumers: [...consumers.values()], pending };
}

/** Skips the state of idempotent producers. @returns Whether there are any */
function skipProducers(reader: DumpReader): boolean {
  // The two settings of XCFGSET, in the form of an ID.
  readId(reader);
  const producers = reader.count();
  for (let left = producers; left > 0; left--) {
    reader.string();
    for (let records = reader.count(); records > 0; records--) {
      reader.string();
      readId(reader);
    }
  }
  // Two counters.
  readId(reader);
  return producers > 0;
}

/** Yields the entries node by node, and then the rest. @throws {Refusal} If the data is not a valid stream */
export function* readStream(
  reader: DumpReader,
  version: number,
): Generator<StreamEntries | StreamTail> {
  let top = 0n;
  for (let left = reader.count(); left > 0; left--) {
    const entries = readNode(reader, top);
    top = entries.at(-1)?.name ?? top;
    yield { type: "entries", entries };
  }
  const length = reader.count();
  const last = readId(reader);
  if (last < top) reader.fail();
  // The ID of the first entry.
  if (version >= 2) readId(reader);
  const deleted = version < 2 ? 0n : readId(reader);
  const added = version < 2 ? BigInt(length) : reader.bigCount();
  const groups = Array.from(
    { length: reader.few(reader.count()) },
    () => readGroup(reader, version),
  )
    .sort((a, b) => compareBytes(a.name, b.name) || reader.fail());
  const hadProducers = version >= 4 && skipProducers(reader);
  yield { type: "stream", length, last, deleted, added, groups, hadProducers };
}

export function idBytes(id: bigint): Uint8Array {
  return concatBytes([lengthBytes(id >> 64n), lengthBytes(BigInt.asUintN(64, id))]);
}

export function nodeParts(entries: readonly PackedEntry[]): Uint8Array[] {
  const namesOf = ({ fields }: PackedEntry) => fields.filter((_, i) => i % 2 === 0);
  const { name: base } = entries[0]!;
  const names = namesOf(entries[0]!);
  const items = entries.flatMap((entry) => {
    const { name, fields } = entry;
    const own = namesOf(entry);
    const isSame = own.length === names.length &&
      own.every((one, i) => compareBytes(one, names[i]!) === 0);
    const body = isSame ? fields.filter((_, i) => i % 2 === 1) : [own.length, ...fields];
    const offsets = [(name >> 64n) - (base >> 64n), name - base].map((n) => BigInt.asIntN(64, n));
    return [isSame ? SAME_FIELDS : 0, ...offsets, ...body, body.length + 3];
  });
  const listpack = listpackBytes([entries.length, 0, names.length, ...names, 0, ...items]);
  return [stringBytes(entryNameBytes(base)), stringBytes(listpack)];
}

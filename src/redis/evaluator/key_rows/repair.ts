// Makes the rows of a Redis key consistent. The elements are the truth: counts, indexes and summaries are derived from them
// again, and no readable element is removed. docs/operate/redis-tables.md, "Checking and repairing".

import { compareBytes, EMPTY, equalBytes, latin } from "../../../base/bytes.ts";
import {
  type ChunkedHead,
  type CollectionHead,
  entryNameFrom,
  generationOf,
  isPlainString,
  kindOf,
  type ListHead,
  memberKey,
  type MemberKind,
  positionBytes,
  restOf,
  type StreamHead,
  timeFrom,
  withoutRankIndex,
} from "../formats/heads.ts";
import { tailKeyOf } from "../types/long_names.ts";
import {
  type Consumer,
  decodeConsumer,
  decodeDelivery,
  decodeState,
  encodeConsumer,
  encodeState,
  NEW,
} from "../types/stream_groups.ts";
import { type Collection, ELEMENT_KINDS, indexKeyOf, isIndex, isWellFormed } from "./audit.ts";
import { headRow } from "../formats/head_row.ts";
import { type KeyRow, StoredKey } from "./stored_key.ts";
import { countOnes, endOf, segmentOf } from "../formats/chunks.ts";
import { inputRowsOf } from "../formats/stored_edit.ts";

/** A row to write, or the sort key of a row to delete. */
export type RowChange = KeyRow | { readonly sortKey: Uint8Array; readonly value?: undefined };

/** A head with its rows, except the index rows. */
type Contents = readonly [head: Collection, rows: readonly KeyRow[]];

/** The consistent form of a key whose members were kept; `undefined` if it has no element left. */
export function repaired(key: StoredKey): StoredKey | undefined {
  const { hashKey, name } = key;
  if (key.head === undefined) return key;
  if (isPlainString(key.head)) return new StoredKey(hashKey, name, headRow(key.head, key.row));
  const usable = usableRows(key.head, key);
  const [head, input] = repairEdit(key.head, usable);
  const hasFields: boolean = "inline" in head;
  const [next, rows]: Contents = hasFields
    ? [head, []]
    : head.type === "list"
    ? repairList(head, usable)
    : head.type === "stream"
    ? repairStream(head, usable)
    : head.type === "string"
    ? repairString(head, usable)
    : repairMembers(withoutRankIndex(head), usable);
  if (rows.length === 0 && !hasFields && next.type !== "stream" && next.type !== "string") {
    return undefined;
  }
  const result = new StoredKey(hashKey, name, headRow(next, key.row));
  for (const row of [...rows, ...input]) {
    result.add({ ...row, expireTs: 0 });
    const sortKey = indexKeyOf(next, row);
    if (sortKey !== undefined) result.add({ sortKey, value: EMPTY, expireTs: 0 });
  }
  return result;
}

/** The rows in key order. Of a row that a file has twice, the later one counts. */
function usableRows(head: Collection, key: StoredKey): KeyRow[] {
  const rows: KeyRow[] = [];
  for (const row of key.members) {
    if (isWellFormed(head, row) && !isIndex(kindOf(row.sortKey))) rows.push(row);
  }
  return rows.sort(bySortKey)
    .filter((row, i) => i === rows.length - 1 || bySortKey(row, rows[i + 1]!) !== 0);
}

function bySortKey(a: KeyRow, b: KeyRow): number {
  return compareBytes(a.sortKey, b.sortKey);
}

function ofKind(rows: readonly KeyRow[], kind: MemberKind): KeyRow[] {
  return rows.filter(({ sortKey }) => kindOf(sortKey) === kind);
}

/** An edit that has lost a part of its input cannot continue, so it ends where it is. */
function repairEdit(head: Collection, rows: readonly KeyRow[]): Contents {
  const { unfinished, ...plain } = head;
  const input = ofKind(rows, "input");
  return input.length === inputRowsOf(unfinished) ? [head, input] : [plain, []];
}

function repairString(head: ChunkedHead, rows: readonly KeyRow[]): Contents {
  const chunks = ofKind(rows, "chunk");
  const segments = chunks.map(segmentOf);
  const length = segments.reduce((most, segment) => Math.max(most, endOf(segment)), head.length);
  const ones = segments.reduce((sum, { bytes }) => sum + countOnes(bytes), 0);
  return [{ ...head, length, ones }, chunks];
}

function repairList(head: ListHead, rows: readonly KeyRow[]): Contents {
  const elements = ofKind(rows, "element").map((row, i) => {
    const position = positionBytes(head.first + BigInt(i));
    return { ...row, sortKey: memberKey(head.generation, "element", position) };
  });
  return [{ ...head, next: head.first + BigInt(elements.length) }, elements];
}

function repairMembers({ fieldTtls, ...head }: CollectionHead, rows: readonly KeyRow[]): Contents {
  const allTails = ofKind(rows, "tail");
  const tails: KeyRow[] = [];
  const members = ofKind(rows, ELEMENT_KINDS[head.type]).filter(({ sortKey }) => {
    const tailKey = tailKeyOf(head.generation, sortKey);
    const tail = tailKey && allTails.find((row) => equalBytes(row.sortKey, tailKey));
    if (tail !== undefined) tails.push(tail);
    return tailKey === undefined || tail !== undefined;
  });
  // Commands ignore the TTL rows of a hash whose head declares none, so those must not take effect through a repair.
  const names = new Set(fieldTtls && members.map(({ sortKey }) => latin(restOf(sortKey))));
  const ttls = ofKind(rows, "expiry").filter(({ sortKey }) => names.has(latin(restOf(sortKey))));
  const times = ttls.map(({ value }) => timeFrom(value)).sort((a, b) => a - b);
  const summary = { count: times.length, firstMs: times[0]!, lastMs: times.at(-1)! };
  return [
    { ...head, members: members.length, ...ttls.length > 0 && { fieldTtls: summary } },
    [...members, ...tails, ...ttls],
  ];
}

function repairStream(head: StreamHead, rows: readonly KeyRow[]): Contents {
  const byGeneration = Map.groupBy(rows, ({ sortKey }) => generationOf(sortKey));
  const entries = ofKind(byGeneration.get(head.generation) ?? [], "entry");
  const newer = entries.map(idOf).filter((id) => id > head.last);
  const added = larger(head.added + BigInt(newer.length), BigInt(entries.length));
  const groups = head.groups.flatMap(({ life }) => repairGroup(life, byGeneration.get(life) ?? []));
  return [
    { ...head, length: entries.length, last: newer.at(-1) ?? head.last, added },
    [...entries, ...groups],
  ];
}

function repairGroup(generation: bigint, rows: readonly KeyRow[]): KeyRow[] {
  const consumers = new Map<string, Consumer>();
  for (const { sortKey, value } of ofKind(rows, "consumer")) {
    const name = restOf(sortKey);
    consumers.set(latin(name), { ...decodeConsumer(name, value), pending: 0 });
  }
  const pending = ofKind(rows, "pending");
  for (const { value } of pending) {
    const { consumer: name, atMs } = decodeDelivery(value);
    const known = consumers.get(latin(name)) ?? { name, seenMs: atMs, activeMs: atMs, pending: 0 };
    consumers.set(latin(name), { ...known, pending: known.pending + 1 });
  }
  const [stored] = ofKind(rows, "group");
  const old = stored === undefined ? NEW : decodeState(stored.value);
  const top = pending.map(idOf).reduce(larger, old.top);
  const state = { ...old, top, pending: pending.length, consumers: consumers.size };
  const row = (kind: MemberKind, rest: Uint8Array, value: Uint8Array): KeyRow => {
    return { sortKey: memberKey(generation, kind, rest), value, expireTs: 0 };
  };
  return [
    row("group", EMPTY, encodeState(state)),
    ...consumers.values().map((one) => row("consumer", one.name, encodeConsumer(one))),
    ...pending,
  ];
}

function idOf({ sortKey }: KeyRow): bigint {
  return entryNameFrom(restOf(sortKey));
}

function larger(a: bigint, b: bigint): bigint {
  return a > b ? a : b;
}

/** Whether a row guards a repair. Every command that changes a key writes at least one such row. */
export function isGuardRow(sortKey: Uint8Array): boolean {
  return sortKey.length === 0 || kindOf(sortKey) === "group" || kindOf(sortKey) === "consumer";
}

/**
 * The changes that repair a key in place. Each step must be atomic. A repair that stops between two steps has lost nothing and
 * can start again, and only the last step writes guard rows.
 */
export function repairSteps(key: StoredKey, nowMs: number): RowChange[][] {
  const after = key.existsAt(nowMs) ? repaired(key) : undefined;
  if (after === undefined) return [[{ sortKey: EMPTY }]];
  const last: RowChange[] = [{ sortKey: EMPTY, ...after.row }];
  if (key.head?.type === "list") return [...listSteps(key.head, key, after), last];
  const steps: RowChange[][] = [];
  const change = (one: RowChange): void =>
    void (isGuardRow(one.sortKey) ? last.push(one) : steps.push([one]));
  const old = [...key.members].sort(bySortKey);
  let at = 0;
  for (const row of [...after.members].sort(bySortKey)) {
    while (at < old.length && bySortKey(old[at]!, row) < 0) change({ sortKey: old[at++]!.sortKey });
    const same = at < old.length && bySortKey(old[at]!, row) === 0 ? old[at++] : undefined;
    if (same?.expireTs !== 0 || !equalBytes(same.value, row.value)) change(row);
  }
  for (const { sortKey } of old.slice(at)) change({ sortKey });
  return [...steps, last];
}

/** Closes the gaps of a list by moving its elements toward the front, one per step. */
function* listSteps(head: ListHead, key: StoredKey, after: StoredKey): Generator<RowChange[]> {
  for (const row of key.members) if (!isWellFormed(head, row)) yield [{ sortKey: row.sortKey }];
  const old = ofKind(usableRows(head, key), "element").values();
  for (const row of after.members) {
    if (kindOf(row.sortKey) === "input") {
      yield [row];
      continue;
    }
    const { sortKey, expireTs } = old.next().value!;
    if (!equalBytes(sortKey, row.sortKey)) yield [{ sortKey }, row];
    else if (expireTs !== 0) yield [row];
  }
}

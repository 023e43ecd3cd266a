// Finds the operations on a row or a hash key in the body of a mutation. The index has two levels, so that a lookup beside a large
// write to one collection does not index every member of that collection.

import { hashBytes, startsWithBytes } from "../../base/bytes.ts";
import { OpCursor } from "../../schema/body_ops.ts";
import { opsOf } from "../../schema/mutation_body.ts";

/** Scanning so many bytes is as fast as using an index. */
const SCAN_BYTES = 1024;
const SEED = 0x811c9dc5 | 0;

/** The operations whose hash keys have the same hash. */
interface Group {
  /** The start and end offsets of each run of consecutive operations. */
  readonly runs: number[];
  count: number;
  /** The offset of the last operation for each hash of a key. It is built by the first lookup. */
  newest: Map<number, number> | undefined;
}

/** A group with no more operations than this is scanned. */
const SCAN_OPS = 8;

const indexes = new WeakMap<Uint8Array, Map<number, Group>>();

/** The replica's own rows have no valid length prefix, so all of their key counts. */
function groupHash(bytes: Uint8Array, at: number, length: number): number {
  const prefix = length < 2 ? length : 2 + ((bytes[at]! << 8) | bytes[at + 1]!);
  return hashBytes(bytes, at, Math.min(length, prefix), SEED);
}

function buildIndex(body: Uint8Array): Map<number, Group> {
  const groups = new Map<number, Group>();
  const op = opsOf(body);
  let group: Group | undefined;
  for (let start = op.at, lastHash = 0; op.next(); start = op.at) {
    const hash = groupHash(body, op.keyAt, op.keyLength);
    if (group !== undefined && hash === lastHash) group.runs[group.runs.length - 1] = op.at;
    else if ((group = groups.get(hash)) !== undefined) group.runs.push(start, op.at);
    else groups.set(hash, group = { runs: [start, op.at], count: 0, newest: undefined });
    group.count++;
    lastHash = hash;
  }
  return groups;
}

function groupOf(body: Uint8Array, key: Uint8Array): Group | undefined {
  let groups = indexes.get(body);
  if (groups === undefined) indexes.set(body, groups = buildIndex(body));
  return groups.get(groupHash(key, 0, key.length));
}

/** Visits in order the operations on the hash key of a raw key, and possibly others. */
export function visitHashKey(
  body: Uint8Array,
  key: Uint8Array,
  visit: (op: OpCursor, start: number) => void,
): void {
  const runs = groupOf(body, key)?.runs ?? [];
  for (let i = 0; i < runs.length; i += 2) {
    const op = new OpCursor(body, runs[i]!);
    for (let start = op.at; start < runs[i + 1]! && op.next(); start = op.at) visit(op, start);
  }
}

function hasKey(op: OpCursor, key: Uint8Array): boolean {
  return op.keyLength === key.length && startsWithBytes(op.bytes, key, op.keyAt);
}

function indexRows(body: Uint8Array, key: Uint8Array): Map<number, number> {
  const newest = new Map<number, number>();
  visitHashKey(
    body,
    key,
    (op, at) => newest.set(hashBytes(body, op.keyAt, op.keyLength, SEED), at),
  );
  return newest;
}

/** The value that a body gives a row: null if it deletes the row, and undefined if it does not change it. */
export function newestIn(body: Uint8Array, key: Uint8Array): Uint8Array | null | undefined {
  let value: Uint8Array | null | undefined;
  if (body.length <= SCAN_BYTES) {
    for (const op = opsOf(body); op.next();) if (hasKey(op, key)) value = op.value() ?? null;
    return value;
  }
  const group = groupOf(body, key);
  if (group === undefined) return undefined;
  if (group.count > SCAN_OPS) {
    const at = (group.newest ??= indexRows(body, key)).get(hashBytes(key, 0, key.length, SEED));
    if (at === undefined) return undefined;
    const op = new OpCursor(body, at);
    // Otherwise two keys have the same hash.
    if (op.next() && hasKey(op, key)) return op.value() ?? null;
  }
  visitHashKey(body, key, (op) => {
    if (hasKey(op, key)) value = op.value() ?? null;
  });
  return value;
}

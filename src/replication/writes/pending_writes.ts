// What a conditional write must see beside the engine: the newest version of a row among the mutations that are not
// applied yet. Rules: docs/internals/replication.md, "Write path" (§5.2). A mutation of many rows is looked through once, for the
// hashes of its keys: beside an import with 30 000 small rows in flight a counter costs 10 us, and 3 ms if it looks at
// each of them.

import { compareBytes, hashBytes, successor } from "../../base/bytes.ts";
import { hashOfGroup } from "../../schema/key_format.ts";
import { readPlaces, REMOVED } from "../../schema/mutation_body.ts";
import type { PendingView } from "../io.ts";
import type { ReplicaState } from "../state.ts";

/** In bodies that are shorter a key is found as soon as its hash would be. */
const SCAN_BYTES = 1024;
const SEED = 0x811c9dc5;

interface BodyIndex {
  /** Four numbers per operation, from {@link readPlaces}. */
  readonly places: Int32Array;
  /** For each hash of a key, the offset of its last operation in `places`. */
  readonly newest: Map<number, number>;
}

/** A large body is indexed at its first lookup. */
const indexes = new WeakMap<Uint8Array, BodyIndex>();

/** The writes in flight as seen by an operation that must know a row's newest value. */
export class PendingWrites implements PendingView {
  constructor(readonly s: ReplicaState) {}

  get appliedUs(): number {
    return this.s.appliedUs;
  }

  get wallMs(): number {
    return this.s.wall;
  }

  lookup(key: Uint8Array): Uint8Array | null | undefined {
    const { list, applied } = this.s;
    const hash = hashBytes(key, 0, key.length, SEED);
    for (let decree = list.maxPrepared; decree > applied; decree--) {
      const { body } = list.get(decree)!.mutation;
      const found = newestIn(body, key, hash);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /** Whether an unapplied mutation stores a value under the key, even if a later one deletes it. */
  hasPut(key: Uint8Array): boolean {
    let found = false;
    this.within(key, successor(key), (_, value) => found ||= value !== null);
    return found;
  }

  within(
    from: Uint8Array,
    to: Uint8Array,
    take: (key: Uint8Array, value: Uint8Array | null) => void,
  ): void {
    const { list, applied } = this.s;
    for (let decree = list.maxPrepared; decree > applied; decree--) {
      const { body } = list.get(decree)!.mutation;
      const places = groupsOf(body).get(hashOfGroup(from)) ?? [];
      for (let i = places.length - 4; i >= 0; i -= 4) {
        const [keyAt, keyLength] = [places[i]!, places[i + 1]!];
        const key = body.subarray(keyAt, keyAt + keyLength);
        if (compareBytes(key, from) < 0 || compareBytes(key, to) >= 0) continue;
        const [valueAt, length] = [places[i + 2]!, places[i + 3]!];
        take(key, length === REMOVED ? null : body.subarray(valueAt, valueAt + length));
      }
    }
  }
}

/** Places of the operations in a body, by the hash of their hash keys; for as long as the body is there. */
const groups = new WeakMap<Uint8Array, Map<number, number[]>>();

function groupsOf(body: Uint8Array): Map<number, number[]> {
  let known = groups.get(body);
  if (known !== undefined) return known;
  groups.set(body, known = new Map());
  const places = placesOf(body);
  for (let i = 0; i < places.length; i += 4) {
    const group = hashOfGroup(body, places[i]!);
    let own = known.get(group);
    if (own === undefined) known.set(group, own = []);
    own.push(places[i]!, places[i + 1]!, places[i + 2]!, places[i + 3]!);
  }
  return known;
}

function indexOf(body: Uint8Array): BodyIndex {
  let index = indexes.get(body);
  if (index !== undefined) return index;
  const places = placesOf(body);
  indexes.set(body, index = { places: new Int32Array(places), newest: new Map() });
  for (let i = 0; i < places.length; i += 4) {
    index.newest.set(hashBytes(body, places[i]!, places[i + 1]!, SEED), i);
  }
  return index;
}

function placesOf(body: Uint8Array): number[] {
  const places: number[] = [];
  readPlaces(body, places);
  return places;
}

/** The value that a body gives a row: null if it deletes the row, and undefined if it does not change it. */
function newestIn(body: Uint8Array, key: Uint8Array, hash: number): Uint8Array | null | undefined {
  const index = body.length > SCAN_BYTES ? indexOf(body) : undefined;
  const places = index?.places ?? placesOf(body);
  // With an index, the search ends at its first operation unless two keys have the same hash.
  const start = index === undefined ? places.length - 4 : index.newest.get(hash) ?? -1;
  for (let i = start; i >= 0; i -= 4) {
    if (!isAt(body, places[i]!, places[i + 1]!, key)) continue;
    const [valueAt, length] = [places[i + 2]!, places[i + 3]!];
    return length === REMOVED ? null : body.subarray(valueAt, valueAt + length);
  }
  return undefined;
}

function isAt(body: Uint8Array, at: number, length: number, key: Uint8Array): boolean {
  if (length !== key.length) return false;
  for (let i = 0; i < length; i++) if (body[at + i] !== key[i]) return false;
  return true;
}

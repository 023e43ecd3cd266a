// A committed mutation as followers see it: which rows it changed, each once. Decoded once, for all followers.
// Invariants: rows of a replica's own are never among them; of several operations on a row only the last one is, so that
// a row has one version in a mutation.

import { latin } from "../../../../src/base/bytes.ts";
import { hashKeyOf } from "../../../../src/schema/key_format.ts";
import { ingestIn } from "../../../../src/schema/ingest_body.ts";
import type { FeedFilter } from "../../../../src/schema/messages/changes_rpc.ts";
import type { LogPosition } from "../../../../src/schema/log_position.ts";
import type { Mutation } from "../../../../src/schema/mutation.ts";
import { readBody, readOld } from "../../../../src/schema/mutation_body.ts";

/** See changes_rpc.ts; the bytes are views into the mutation. */
export interface FeedChange {
  readonly at: number;
  readonly key: Uint8Array;
  readonly hashKey: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly old: Uint8Array | undefined;
}

/** See the file comment. */
export interface FeedMutation extends LogPosition {
  readonly changes: readonly FeedChange[];
  /** Tables from outside are taken in here: what they bring is in no log. */
  readonly isLoad: boolean;
  /** Of the whole mutation. */
  readonly bytes: number;
}

/** Takes a mutation apart. */
export function feedMutation({ decree, timestampUs, body }: Mutation): FeedMutation {
  const bytes = body.length;
  if (ingestIn(body) !== undefined) {
    return { decree, timestampUs, changes: [], isLoad: true, bytes };
  }
  const all: FeedChange[] = [];
  const old = readOld(body);
  let at = 0;
  const add = (key: Uint8Array, value: Uint8Array | undefined) => {
    const hashKey = hashKeyOf(key);
    if (hashKey !== undefined) all.push({ at, key, hashKey, value, old: old[at] });
    at++;
  };
  readBody(body, { put: add, remove: (key) => add(key, undefined) });
  return { decree, timestampUs, changes: lastOfEach(all), isLoad: false, bytes };
}

function lastOfEach(changes: readonly FeedChange[]): readonly FeedChange[] {
  if (changes.length < 2) return changes;
  const last = new Map<string, FeedChange>();
  for (const change of changes) last.set(latin(change.key), change);
  return last.size === changes.length
    ? changes
    : changes.filter((change) => last.get(latin(change.key)) === change);
}

/** Whether a hash key passes. */
export function passes({ kind, key }: FeedFilter, hashKey: Uint8Array): boolean {
  if (kind === "all") return true;
  if (kind === "hashKey" ? hashKey.length !== key.length : hashKey.length < key.length) {
    return false;
  }
  for (let i = 0; i < key.length; i++) if (hashKey[i] !== key[i]) return false;
  return true;
}

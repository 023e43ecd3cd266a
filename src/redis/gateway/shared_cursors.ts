// Shares the cursors of SCAN between gateways: the primary of a cursor's partition remembers its last key.
// docs/internals/redis-gateway.md, "Scan cursors".

import { utf8 } from "../../base/bytes.ts";
import { StoreError } from "../../base/errors.ts";
import { memoize } from "../../base/memoize.ts";
import { SharedState } from "../../schema/redis_shared_state.ts";
import type { Reply } from "../evaluator/values/reply.ts";
import type { Client } from "./client.ts";
import { mayCollide, type ScanPlace } from "./cursors.ts";
import type { Keyspace, Parts } from "./host.ts";

/** The search for a key of a partition tries this many names for each partition of the table. */
const NAMES_PER_PARTITION = 64;
/** A cursor is drawn again if another gateway has issued it. */
const DRAWS_MAX = 8;

const routingKeys = memoize((_: Parts) => new Map<number, Uint8Array>());

/** Requests are routed by key, so this returns a name that belongs to a partition. All gateways find the same one. */
function routingKey(parts: Parts, partition: number): Uint8Array {
  const known = routingKeys(parts);
  for (let i = 0; !known.has(partition); i++) {
    const key = utf8(`\u00ff\u0000cursors${i}`);
    const isLast = i === NAMES_PER_PARTITION * parts.count;
    if (isLast || parts.of(key) === partition) known.set(partition, key);
  }
  return known.get(partition)!;
}

/** @returns `undefined` if the table has no such partition. */
async function askPrimary(
  keyspace: Keyspace,
  partition: number,
  name: string,
  cursors: readonly string[],
  ...rest: Uint8Array[]
): Promise<Reply | undefined> {
  const table = keyspace.base ?? keyspace;
  const parts = await table.parts();
  if (partition >= parts.count) return undefined;
  const args = [...cursors.map((cursor) => utf8(`${keyspace.number ?? 0} ${cursor}`)), ...rest];
  return (await table.run(routingKey(parts, partition), [{ name, args }]))?.[0];
}

/** Returns the place of a cursor from any gateway, or `undefined` if no scan can have it. @throws {StoreError} */
export async function resolveCursor(
  { keyspace, host: { cursors }, lastScanCursor }: Client,
  cursor: string,
): Promise<ScanPlace | undefined> {
  const own = cursors.placeOf(cursor);
  if (own === undefined || cursor === "0" || cursor === lastScanCursor) return own;
  if (own.after !== undefined && !mayCollide(own.partition)) return own;
  const { partition } = own;
  const reply = await askPrimary(keyspace, partition, SharedState.FIND_CURSOR, [cursor]);
  return reply?.kind === "bytes" ? { partition, after: reply.value } : own;
}

/** Returns the cursor of a place, once every gateway can resolve it. @param previous The cursor with which the scan reached it */
export async function issueCursor(
  client: Client,
  place: ScanPlace,
  previous: string,
): Promise<string> {
  const { keyspace, host: { cursors } } = client;
  const { partition, after } = place;
  for (let draws = 1;; draws++) {
    const cursor = cursors.of(place, previous);
    const reply = after &&
      await askPrimary(keyspace, partition, SharedState.ADVANCE_CURSOR, [previous, cursor], after)
        .catch((error) => {
          // The page has been read, and at worst another gateway repeats the partition.
          if (!(error instanceof StoreError)) throw error;
          return undefined;
        });
    const isTaken = reply?.kind === "integer" && Number(reply.value) === 0;
    if (!isTaken) return client.lastScanCursor = cursor;
    cursors.forget(cursor);
    // The start of the partition is always safe.
    if (draws === DRAWS_MAX) return cursors.of({ partition, after: undefined });
  }
}

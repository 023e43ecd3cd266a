// Which Redis key a row belongs to. Together with the other files of this directory, this is all that the row tools know about
// the storage of Redis keys. docs/internals/redis-gateway.md, "Row tools".

import { equalBytes, startsWithBytes, utf8 } from "../../../base/bytes.ts";
import { HASH_KEY_BYTES_MAX, type RowKey } from "../../../schema/key_format.ts";
import type { RedisLayout } from "../../../schema/redis_layout.ts";
import { databaseOfName, DATABASES, keyOfName, storedName } from "../values/databases.ts";
import { generationOf, hashKeyFor, keyFrom } from "../formats/heads.ts";
import type { Filter } from "../../../schema/types.ts";
import type { KeyPlacement } from "../../../schema/redis_colocation.ts";
import { colocatedName } from "../values/colocated_keys.ts";

/** A key as the application names it. The keys of a database that has its own table are in database 0 of that table. */
export interface KeyName {
  readonly database: number;
  readonly key: Uint8Array;
}

const INTERNAL_PREFIX = utf8("\u00ff\u0000");

/** The name of a hash key of any layout; `undefined` if no Redis key is stored under such a hash key. */
export function nameOf(hashKey: Uint8Array): KeyName | undefined {
  const stored = keyFrom(hashKey);
  const name = { database: databaseOfName(stored), key: keyOfName(stored) };
  const isStoredAs = (isSlotted: boolean): boolean =>
    equalBytes(hashKeyIn({ isSlotted }, name), hashKey);
  return isStoredAs(false) || isStoredAs(true) || colocatedName(hashKey) ? name : undefined;
}

/** The hash key under which a table stores a key. */
export function hashKeyIn(
  layout: KeyPlacement,
  { database, key }: KeyName,
): Uint8Array {
  return hashKeyFor(storedName(database, key), layout);
}

/** The hash keys that a user's names select: the names themselves and, in a Redis table, those keys of every database. */
export function hashKeysNamed(
  layout: RedisLayout | undefined,
  keys: readonly Uint8Array[],
): readonly Uint8Array[] {
  if (layout === undefined) return keys;
  return keys.flatMap((key) => {
    const all = Array.from(
      { length: DATABASES },
      (_, database) => hashKeyIn(layout, { database, key }),
    );
    return [key, ...all.filter(({ length }) => length <= HASH_KEY_BYTES_MAX)];
  });
}

/** A hash key filter that passes at least the keys whose names contain `pattern`. */
export function containingName(pattern: Uint8Array): Filter & { readonly type: "anywhere" } {
  return { type: "anywhere", pattern };
}

/** A hash key filter for the keys that a tag places, as it does almost all keys of other databases than 0. */
export const TAGGED_NAMES: Filter & { readonly type: "prefix" } = {
  type: "prefix",
  pattern: hashKeyFor(utf8("{tag}")).slice(0, 2),
};

/** Whether the gateways keep their own data under a name: ACL users, function libraries or Pub/Sub messages. */
export function isInternal({ database, key }: KeyName): boolean {
  return database === 0 && startsWithBytes(key, INTERNAL_PREFIX);
}

/** The name of the key whose first row this is; `undefined` for any other row. Every key has exactly one such row. */
export function headName({ hashKey, sortKey }: RowKey): KeyName | undefined {
  return sortKey.length === 0 ? nameOf(hashKey) : undefined;
}

/** Whether a row of a table has no meaning without a head row. */
export function isMemberRow(layout: RedisLayout, { hashKey, sortKey }: RowKey): boolean {
  return layout.hasCollections && hashKey.length > 0 && generationOf(sortKey) !== undefined;
}

// Builds strings and hashes from their contents, and reads the fields of a hash, for tools that do not run Redis commands.

import { EMPTY } from "../../../base/bytes.ts";
import type { RedisLayout } from "../../../schema/redis_layout.ts";
import { isInline, kindOf, memberKey, restOf, timeFrom } from "../formats/heads.ts";
import {
  INLINE_FIELDS_MAX,
  type InlineField,
  inlineFields,
  withInlineField,
} from "../formats/inline_fields.ts";
import { headRow } from "../formats/head_row.ts";
import { hashKeyIn, type KeyName } from "./names.ts";
import { StoredKey } from "./stored_key.ts";

/** A {@link KeyRewriter} with a salt replaces it before the key is stored. */
const GENERATION = 1n;

/**
 * A key that is placed and encoded for a table.
 *
 * @param contents The value of a string, or the fields of a hash: at least one, with distinct names of at most 1 MiB.
 * @param expireMs Unix ms; 0 = never.
 */
export function newKey(
  layout: RedisLayout,
  name: KeyName,
  contents: Uint8Array | readonly InlineField[],
  expireMs: number,
): StoredKey {
  const hashKey = hashKeyIn(layout, name);
  const none = { value: new Uint8Array(0), expireTs: 0 };
  if (contents instanceof Uint8Array) {
    const head = { type: "string", value: contents, expireMs } as const;
    return new StoredKey(hashKey, name, headRow(head, none, layout.hasPlainExpiry));
  }
  const members = contents.length;
  let inline = layout.formats?.mayReencode && members <= INLINE_FIELDS_MAX ? EMPTY : undefined;
  for (const field of contents) inline &&= withInlineField(inline, field.name, field.value);
  const head = { type: "hash", generation: GENERATION, members, expireMs } as const;
  const key = new StoredKey(hashKey, name, headRow(inline ? { ...head, inline } : head, none));
  for (const { name, value } of inline ? [] : contents) {
    key.add({ sortKey: memberKey(GENERATION, "field", name), value, expireTs: 0 });
  }
  return key;
}

/**
 * What HMGET returns for some fields of a consistent hash whose members were kept in key order.
 *
 * @param indexOf The position of a field in the result; `undefined` if it is not wanted.
 */
export function fieldValues(
  { head, members }: StoredKey,
  nowMs: number,
  indexOf: (name: Uint8Array) => number | undefined,
): (Uint8Array | undefined)[] {
  const values: (Uint8Array | undefined)[] = [];
  const set = (name: Uint8Array, value: Uint8Array | undefined): void => {
    const index = indexOf(name);
    if (index !== undefined) values[index] = value;
  };
  for (const { name, value } of head && isInline(head) ? inlineFields(head.inline) : []) {
    set(name, value);
  }
  // The expiry rows of a hash sort after its fields.
  for (const { sortKey, value } of members) {
    const kind = kindOf(sortKey);
    if (kind === "field") set(restOf(sortKey), value);
    else if (kind === "expiry" && timeFrom(value) <= nowMs) set(restOf(sortKey), undefined);
  }
  return values;
}

// Keys in an encoding that a table does not allow. docs/internals/redis-format.md, "Format gate".

import type { RedisLayout } from "../../../schema/redis_layout.ts";
import { inlineRows, isInline, isPlainString, rankIndexOf } from "../formats/heads.ts";
import { markOf } from "../formats/marks.ts";
import { headRow } from "../formats/head_row.ts";
import { StoredKey } from "./stored_key.ts";

/** Whether a table must not take a key's rows as they are, because other protocols expect the basic encoding there. */
export function needsBasicEncoding({ head }: StoredKey, { formats }: RedisLayout): boolean {
  if (head === undefined || formats?.mayReencode) return false;
  return head.type === "string" ? !isPlainString(head) : isInline(head);
}

/** Why a key of a table needs to be converted, as a clause; `undefined` if it does not. */
export function encodingProblem(key: StoredKey, layout: RedisLayout): string | undefined {
  const hasIndex = rankIndexOf(key.head) !== undefined;
  // An interrupted large write leaves its mark until the key is written again.
  const isExtended = hasIndex || markOf(key.row.value) !== undefined;
  const isAllowed = (!isExtended || layout.formats?.mayExtend) && !needsBasicEncoding(key, layout);
  return isAllowed ? undefined : "it has an encoding that the table no longer allows";
}

/** Converts an inline hash, or a chunked string whose members were kept; `undefined` if the string is too long for one row. */
export function toBasicEncoding(key: StoredKey, layout: RedisLayout): StoredKey | undefined {
  const { hashKey, head, name, row, expireMs, stringValue: value } = key;
  if (value !== undefined) {
    const plain = headRow({ type: "string", expireMs, value }, row, layout.hasPlainExpiry);
    return new StoredKey(hashKey, name, plain);
  }
  if (head === undefined || !isInline(head)) return undefined;
  const { inline: _, ...inRows } = head;
  const expanded = new StoredKey(hashKey, name, headRow(inRows, row));
  for (const field of [...inlineRows(head), ...key.members]) {
    expanded.add({ ...field, expireTs: 0 });
  }
  return expanded;
}

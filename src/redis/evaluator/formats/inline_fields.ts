// The fields of a small hash, packed into its head in the order of their names. Each has a u16 name length, a u16 value length,
// the name and the value. docs/internals/redis-format.md, "Inline hashes".

import { slab } from "../../../base/byte_slab.ts";
import { compareBytes } from "../../../base/bytes.ts";
import { putU32BE } from "../../../base/integers.ts";

/** Every write stores all fields again, and every lookup searches them. */
export const INLINE_BYTES_MAX = 2048;
export const INLINE_FIELDS_MAX = 64;

const LENGTHS_BYTES = 4;

export interface InlineField {
  readonly name: Uint8Array;
  readonly value: Uint8Array;
}

function valueAt(packed: Uint8Array, at: number): number {
  return at + LENGTHS_BYTES + (packed[at]! << 8 | packed[at + 1]!);
}

function endOf(packed: Uint8Array, at: number): number {
  return valueAt(packed, at) + (packed[at + 2]! << 8 | packed[at + 3]!);
}

/** The offset of a field. If there is none, the bitwise complement of the offset where it belongs. */
function search(packed: Uint8Array, name: Uint8Array): number {
  for (let at = 0; at < packed.length; at = endOf(packed, at)) {
    const start = at + LENGTHS_BYTES;
    const length = valueAt(packed, at) - start;
    const common = Math.min(length, name.length);
    let i = 0;
    while (i < common && packed[start + i] === name[i]) i++;
    const order = i < common ? packed[start + i]! - name[i]! : length - name.length;
    if (order >= 0) return order === 0 ? at : ~at;
  }
  return ~packed.length;
}

/** The number of fields; `undefined` if the last one is truncated. */
export function inlineCount(packed: Uint8Array): number | undefined {
  let [at, count] = [0, 0];
  for (; at < packed.length; count++) at = endOf(packed, at);
  return at === packed.length ? count : undefined;
}

export function inlineValue(packed: Uint8Array, name: Uint8Array): Uint8Array | undefined {
  const at = search(packed, name);
  return at < 0 ? undefined : packed.subarray(valueAt(packed, at), endOf(packed, at));
}

export function inlineFields(packed: Uint8Array): InlineField[] {
  const fields: InlineField[] = [];
  for (let at = 0; at < packed.length; at = endOf(packed, at)) {
    const middle = valueAt(packed, at);
    fields.push({
      name: packed.subarray(at + LENGTHS_BYTES, middle),
      value: packed.subarray(middle, endOf(packed, at)),
    });
  }
  return fields;
}

/** A copy in which a field is set, or removed if `value` is `undefined`. The result is `undefined` if it would be too large. */
export function withInlineField(
  packed: Uint8Array,
  name: Uint8Array,
  value: Uint8Array | undefined,
): Uint8Array | undefined {
  const found = search(packed, name);
  const start = found < 0 ? ~found : found;
  const end = found < 0 ? start : endOf(packed, start);
  const added = value === undefined ? 0 : LENGTHS_BYTES + name.length + value.length;
  const length = packed.length - (end - start) + added;
  if (length > INLINE_BYTES_MAX) return undefined;
  const next = slab.take(length);
  next.set(packed.subarray(0, start));
  next.set(packed.subarray(end), start + added);
  if (value === undefined) return next;
  putU32BE(next, start, name.length << 16 | value.length);
  next.set(name, start + LENGTHS_BYTES);
  next.set(value, start + LENGTHS_BYTES + name.length);
  return next;
}

/**
 * A copy in which several fields are set, and the number of new ones.
 *
 * @param pairs Names and values in turn.
 * @returns `undefined` if a name is repeated, or if setting the fields one by one might exceed the size limit at some step.
 */
export function withInlineFields(
  packed: Uint8Array,
  pairs: readonly Uint8Array[],
): { readonly packed: Uint8Array; readonly added: number } | undefined {
  const changes: (InlineField & { readonly start: number; readonly end: number })[] = [];
  let [length, peak, added] = [packed.length, packed.length, 0];
  for (let i = 0; i < pairs.length; i += 2) {
    const [name, value] = [pairs[i]!, pairs[i + 1]!];
    const found = search(packed, name);
    const start = found < 0 ? ~found : found;
    const end = found < 0 ? start : endOf(packed, start);
    length += LENGTHS_BYTES + name.length + value.length - (end - start);
    peak = Math.max(peak, length);
    if (found < 0) added++;
    let at = changes.length;
    for (; at > 0; at--) {
      const order = compareBytes(changes[at - 1]!.name, name);
      if (order === 0) return undefined;
      if (order < 0) break;
      changes[at] = changes[at - 1]!;
    }
    changes[at] = { name, value, start, end };
  }
  if (peak > INLINE_BYTES_MAX) return undefined;
  const next = slab.take(length);
  let [from, to] = [0, 0];
  for (const { name, value, start, end } of changes) {
    while (from < start) next[to++] = packed[from++]!;
    putU32BE(next, to, name.length << 16 | value.length);
    next.set(name, to += LENGTHS_BYTES);
    next.set(value, to += name.length);
    to += value.length;
    from = end;
  }
  while (from < packed.length) next[to++] = packed[from++]!;
  return { packed: next, added };
}

// The keys of one slot, where keys are placed by slots. Rows are in the order of the length of their hash keys, so a slot is
// one short range for each length: what lies between is passed over. docs/internals/redis-format.md, "Keys".

import { compareBytes } from "../../src/base/bytes.ts";
import type { Table, TableRow } from "../../src/client/mod.ts";
import { slottedHashKey } from "../../src/schema/key_format.ts";
import { partitionOfSlot } from "../../src/schema/key_slots.ts";

/** Rows read at a time. */
const PAGE = 100;
/** Bytes in front of every key, which end with its slot; the shortest hash key has no others. */
const HEAD_BYTES = slottedHashKey(new Uint8Array(0)).length;
/** Behind all rows of a key: sort keys of members begin with `ff` and a generation, which is never so high. */
export const BEHIND_MEMBERS = new Uint8Array(9).fill(0xff);

/**
 * What every hash key of a slot begins with: that of the empty key, which has slot 0, with another slot.
 */
function headOf(slot: number): Uint8Array {
  const head = slottedHashKey(new Uint8Array(0));
  new DataView(head.buffer).setUint16(HEAD_BYTES - 2, slot);
  return head;
}

/** A scan goes on behind this row. */
interface Place {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
}

/** The last place before the hash keys of so many bytes that begin with `head`. */
function before(head: Uint8Array, length: number): Place {
  const hashKey = new Uint8Array(length).fill(0xff);
  hashKey.set(head);
  for (let i = HEAD_BYTES - 1; hashKey[i]!-- === 0; i--);
  return { hashKey, sortKey: BEHIND_MEMBERS };
}

/** First rows of the keys of a slot. */
export async function* slotHeads(
  table: Table,
  slot: number,
  partitionCount: number,
): AsyncGenerator<TableRow> {
  const partitions = [partitionOfSlot(slot, partitionCount)];
  const head = headOf(slot);
  const how = { partitions, batchSize: PAGE, noValue: true, returnExpireTs: true, stored: true };
  let next: Place | undefined = before(head, HEAD_BYTES);
  while (next !== undefined) {
    const rows: AsyncIterable<TableRow> = table.fullScan({ ...how, after: next });
    next = undefined;
    for await (const row of rows) {
      const { hashKey, sortKey } = row;
      const order = compareBytes(hashKey.subarray(0, HEAD_BYTES), head);
      if (order === 0 && sortKey.length === 0) yield row;
      else if (order === 0) next = { hashKey: hashKey.slice(), sortKey: BEHIND_MEMBERS };
      else next = before(head, Math.max(HEAD_BYTES, hashKey.length + (order > 0 ? 1 : 0)));
      if (next !== undefined) break;
    }
  }
}

// The row of open transactions is joined from entries that were encoded earlier, and must keep its format.

import assert from "node:assert/strict";
import { encode, joinLists } from "../../../../src/schema/codec/codec.ts";
import {
  openLock,
  openRecord,
  openTransactions,
} from "../../../../src/schema/messages/transaction_records.ts";

Deno.test("Joined lists have the bytes of the struct that holds them", () => {
  const [lock, record] = [openLock, openRecord].map((field) => field.examples("entry")[0]);
  for (const [lockCount, recordCount] of [[0, 1], [1, 0], [15, 16], [16, 15], [1000, 256]]) {
    const [locks, records] = [Array(lockCount).fill(lock), Array(recordCount).fill(record)];
    const joined = joinLists([
      locks.map((one) => encode(openLock, one)),
      records.map((one) => encode(openRecord, one)),
    ]);
    assert.deepEqual(joined, encode(openTransactions, { locks, records }));
  }
});

// The layout in which older replicas, backups and archives hold open transactions: one row that lists all of them.

import { equalBytes } from "../../src/base/bytes.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import { openTransactions } from "../../src/schema/messages/transaction_records.ts";
import {
  hashKeyOfLockRow,
  isLockRow,
  OPEN_KEY,
  readTransactions,
} from "../../storage/rows/transaction_rows.ts";

/** Applies a mutation as if its primary had written the list instead of slots. Returns the operations that it would have logged. */
export function applyWithList(engine, translator, ops) {
  const isEntry = ({ key }) => isLockRow(key) && hashKeyOfLockRow(key) === undefined;
  const isSlot = (key) => !equalBytes(key, OPEN_KEY);
  const removal = (key) => ({ key, value: undefined });
  const slotsBefore = readTransactions(engine).keys.filter(isSlot);
  engine.writeNow(ops);
  if (!ops.some(isEntry)) return ops;
  const { keys, locks, records } = readTransactions(engine);
  const isEmpty = locks.length + records.length === 0;
  const value = isEmpty ? undefined : encode(openTransactions, { locks, records });
  engine.writeNow([...keys.filter(isSlot).map(removal), { key: OPEN_KEY, value }]);
  translator.reign();
  return [
    ...ops.filter((op) => !isEntry(op)),
    { key: OPEN_KEY, value },
    ...slotsBefore.map(removal),
  ];
}

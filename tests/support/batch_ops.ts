// Shows the operations of a write batch as objects that tests can keep and compare.

import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

/** Copies the operations from position `first` on. */
export function opsIn(batch: WriteBatch, first = 0): BodyOp[] {
  return Array.from({ length: batch.count - first }, (_, i) => {
    const [op, old] = [batch.at(first + i), batch.oldValues[first + i]];
    return { key: op.key().slice(), value: op.value()?.slice(), ...old && { old } };
  });
}

/** Translates a write as the next one of a mutation that has `ops`, with nothing in flight, and updates `ops`. */
export function translateInto(translator, op, timestampUs: number, ops: BodyOp[]) {
  const batch = WriteBatch.from(ops);
  for (const { old } of ops) batch.oldValues.push(old);
  const translation = translator.translate(op, timestampUs, { batches: [] }, batch);
  translator.complete(batch, timestampUs);
  Object.assign(ops, opsIn(batch));
  return translation;
}

// Completes the transactions of earlier gateways and client libraries, to which an inline hash is presented as rows.
// docs/internals/redis-format.md, "Format gate".

import { EMPTY, latin } from "../../../src/base/bytes.ts";
import { inlineRows, isInline } from "../../../src/redis/evaluator/formats/heads.ts";
import { storedHead } from "../../../src/redis/evaluator/formats/head_row.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import type { TransactionPart } from "../../../src/schema/messages/transaction_records.ts";
import { EXPIRE_TS_MAX } from "../../../src/schema/value_format.ts";
import type { WriteContext } from "../write_context.ts";

/** Adds the unchanged fields of an inline hash that the part turns into a hash of rows with the same generation. */
export function withInlineFields(part: TransactionPart, rows: WriteContext): TransactionPart {
  const change = part.changes.findLast(({ sortKey }) => sortKey.length === 0);
  const after = change?.kind === "put" ? storedHead(change) : undefined;
  if (after?.type !== "hash" || isInline(after)) return part;
  const row = rows.live(encodeKey(part.hashKey, EMPTY));
  const before = row && storedHead({ value: row.userData, expireTs: row.expireTs });
  if (before === undefined || !isInline(before) || before.generation !== after.generation) {
    return part;
  }
  const changed = new Set(part.changes.map(({ sortKey }) => latin(sortKey)));
  const fields = inlineRows(before).filter(({ sortKey }) => !changed.has(latin(sortKey)))
    .map(({ sortKey, value }) => ({
      kind: "put" as const,
      sortKey,
      value,
      expireTs: EXPIRE_TS_MAX,
      increment: 0n,
    }));
  return { ...part, changes: [...part.changes, ...fields] };
}

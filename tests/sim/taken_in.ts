// What becomes of a partition's rows when it takes in tables from outside, as the judge computes it: with `replace` the others
// go, but those of a table in several clusters stay until the log has deleted them. docs/internals/duplication.md, "Bulk-loaded rows".

import { EMPTY } from "../../src/base/bytes.ts";
import type { Ingest } from "../../src/schema/ingest_body.ts";
import { timestampUsOf } from "../../src/schema/value_format.ts";
import { encodeRoleRow, readAhead, readRoleRow, ROLE_KEY } from "../../storage/rows/dup_rows.ts";
import { keyBytes, type ModelRows } from "./model_rows.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";

/** See the file comment. @param timestampUs Of the mutation */
export function takenIn(
  before: ModelRows,
  rows: readonly BodyOp[],
  { replace }: Ingest,
  timestampUs: number,
): BodyOp[] {
  const own = readRoleRow(before);
  if (own === undefined) {
    const gone = replace ? [...before.rows.keys()] : [];
    return [...gone.map((key) => ({ key: keyBytes(key), value: undefined })), ...rows];
  }
  const role = encodeRoleRow({
    ...own,
    loads: [...own.loads, rows[0]?.value === undefined ? 0 : timestampUsOf(rows[0].value)],
    adopted: EMPTY,
    takenUs: Math.max(timestampUs, readAhead(before)),
    clearsUs: replace ? timestampUs : own.clearsUs,
  });
  return [...rows, { key: ROLE_KEY, value: role }];
}

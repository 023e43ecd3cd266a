// Whether two tables hold the same rows, by reading all of them: what servers say about it is not asked.

import { equalBytes, toHex } from "../../src/base/bytes.ts";
import type { Table, TableRow } from "../../src/client/mod.ts";

/** A difference counts if it is there after so many looks. */
const LOOKS = 4;
const LOOK_MS = 2000;

/** Names of rows that two tables do not have alike, although nothing is written any more. */
export async function differingRows(here: Table, there: Table): Promise<string[]> {
  for (let look = 1;; look++) {
    const [ours, theirs] = await Promise.all([rowsOf(here), rowsOf(there)]);
    const names = new Set([...ours.keys(), ...theirs.keys()]);
    const differing = [...names].filter((name) => {
      const [own, other] = [ours.get(name), theirs.get(name)];
      return own === undefined || other === undefined || !equalBytes(own, other);
    });
    if (differing.length === 0 || look === LOOKS) return differing;
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
  }
}

async function rowsOf(table: Table): Promise<Map<string, Uint8Array>> {
  const rows = new Map<string, Uint8Array>();
  const name = ({ hashKey, sortKey }: TableRow) => `${toHex(hashKey)} ${toHex(sortKey)}`;
  for await (const row of table.fullScan()) rows.set(name(row), row.value);
  return rows;
}

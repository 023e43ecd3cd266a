// Sets of rows that operators load into tables of a simulated cluster: the number of the load says which rows they have, so that
// nothing but the record of the set is in the store.

import { createHash } from "node:crypto";
import { concatBytes, EMPTY, toHex, utf8 } from "../../../src/base/bytes.ts";
import { indexOf, parsePartition, type PartitionId } from "../../../src/base/ids.ts";
import { encodeKey, partitionIndexOf } from "../../../src/schema/key_format.ts";
import { encodeValue } from "../../../src/schema/value_format.ts";
import { TAG_BYTES } from "../../../storage/leveldb/level_manifest.ts";
import { bulkSetText, readBulkSet, SET_FILE } from "../../../storage/objects/bulk_set.ts";
import { type ObjectStore, StoreProblem } from "../../../storage/objects/object_store.ts";
import type { FetchPart } from "../../../roles/replica/services/bulk_load/part_fetch.ts";
import type { BodyOp } from "../../../src/schema/mutation_body.ts";

const ROWS = 12;

/** Hash keys of a load, in all partitions. */
export function keysOfLoad(load: number): string[] {
  return Array.from({ length: ROWS }, (_, i) => `load ${load} ${i}`);
}

/** Puts a set into a store: one part, which fits every table. */
export async function putSet(store: ObjectStore, folder: string, madeAt: number): Promise<void> {
  const text = bulkSetText({
    id: folder.padStart(32, "0"),
    madeAt,
    writer: "simulated",
    parts: [{ rows: ROWS, bytes: ROWS, sha256: "0".repeat(64) }],
    firstSequence: 1,
    lastSequence: ROWS,
    endless: ROWS,
    firstEnd: 0,
    lastEnd: 0,
    table: "",
  });
  const sha256 = createHash("sha256").update(text).digest("hex");
  for (;;) {
    try {
      return await store.put(`${folder}/${SET_FILE}`, text, sha256);
    } catch (error) {
      if (!(error instanceof StoreProblem)) throw error;
    }
  }
}

/** What servers of a cluster have copied. */
export class LoadedParts {
  readonly #rows = new Map<string, BodyOp[]>();

  /** What a partition takes in with a load. */
  rowsOf(partition: PartitionId, load: number): BodyOp[] {
    return this.#rows.get(`${partition} ${load}`) ?? [];
  }

  /** A member has rebuilt the rows of a restored partition. */
  restored(dir: string, rows: BodyOp[]): void {
    this.#rows.set(`${parsePartition(dir.split("/").at(-2)!)} 1`, rows);
  }

  /** Fetches parts as the thread of a server does. */
  fetchFrom(store: ObjectStore): FetchPart {
    return async ({ folder, index, count, to }, { signal }) => {
      const { madeAt } = await readBulkSet((name) => store.get(`${folder}/${name}`));
      signal.throwIfAborted();
      const [place, part] = to.split("/").slice(-2) as [string, string];
      const load = Number(part.split(".")[1]);
      const partition = parsePartition(place)!;
      if (indexOf(partition) !== index) throw new Error(`Part ${index} is made ready in ${to}`);
      const own = keysOfLoad(load).map(utf8)
        .filter((hashKey) => partitionIndexOf(hashKey, EMPTY, count) === index);
      const rows = own.map((hashKey) => ({
        key: encodeKey(hashKey, EMPTY),
        value: encodeValue(hashKey, 0, 1000 * madeAt),
      }));
      this.#rows.set(`${partition} ${load}`, rows);
      const smallest = rows[0] && toHex(concatBytes([rows[0].key, new Uint8Array(TAG_BYTES)]));
      const table = { name: "000001.ldb", bytes: 1, crc32: 0, rows: rows.length };
      const tables = smallest === undefined ? [] : [{ ...table, smallest, largest: smallest }];
      return { tables, rows: rows.length, firstSequence: 0, lastSequence: 0 };
    };
  }
}

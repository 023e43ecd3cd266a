// Collects the row reads that a transaction starts together into one request per partition. docs/internals/transactions.md.

import { inMicrotask } from "../../base/real_time.ts";
import { EMPTY } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { partitionIndexOf } from "../../schema/key_format.ts";
import type { SameTable } from "../calls/call.ts";
import type { StaleHead } from "../options.ts";
import { BATCH_READ, READ, type ReadRows, type TableKey } from "./steps.ts";
import type { Partition, Transactor } from "./transactor.ts";

/** Hash keys in one request, which a server evaluates without a pause. */
export const BATCH_KEYS_MAX = 2000;

/** Rows of one hash key, with the server and the table that they came from. */
export interface RowsResponse {
  readonly result: ReadRows;
  readonly server: string;
  readonly within: SameTable;
}

/** Rows of one hash key to read. */
export interface RowsQuery extends TableKey {
  readonly sortKeys: Uint8Array[];
  readonly since: number;
}

interface Waiting {
  readonly query: RowsQuery;
  readonly resolve: (response: RowsResponse | Promise<RowsResponse>) => void;
}

interface Batch extends Partition {
  readonly head: StaleHead;
  readonly reads: Waiting[];
}

/** See the file comment. */
export class RowBatches {
  readonly #transactor: Transactor;
  readonly #deadline: number;
  readonly #open = new Map<string, Batch>();

  constructor(transactor: Transactor, deadline: number) {
    this.#transactor = transactor;
    this.#deadline = deadline;
  }

  /** @throws {StoreError} */
  async read(query: RowsQuery, head: StaleHead): Promise<RowsResponse> {
    const { table, hashKey } = query;
    const map = table.resolver.map ?? await table.resolver.load(this.#deadline);
    const index = partitionIndexOf(hashKey, EMPTY, map.partitionCount);
    const id = `${head.stale} ${index} ${table.name}`;
    let batch = this.#open.get(id);
    if (batch === undefined || batch.map !== map || batch.reads.length >= BATCH_KEYS_MAX) {
      const fresh = batch = { table, map, index, head, reads: [] };
      this.#open.set(id, fresh);
      inMicrotask(() => {
        if (this.#open.get(id) === fresh) this.#open.delete(id);
        this.#send(fresh);
      });
    }
    return await new Promise((resolve) => batch.reads.push({ query, resolve }));
  }

  #readAlone(query: RowsQuery, head: StaleHead): Promise<RowsResponse> {
    const { hashKey, sortKeys, since } = query;
    const request = { partition: 0, ...head, hashKey, sortKeys, since };
    return this.#transactor.askPrimary(query, READ, request, this.#deadline);
  }

  #send(batch: Batch): void {
    const { head, reads, map: { moves, tableId } } = batch;
    if (reads.length === 1) return reads[0]!.resolve(this.#readAlone(reads[0]!.query, head));
    const request = { partition: 0, ...head, queries: reads.map(({ query }) => query) };
    this.#transactor.askPartition(batch, BATCH_READ, request, this.#deadline).then(
      ({ result: results, server }) => {
        const within = { moves, tableId };
        results.forEach((result, i) => reads[i]!.resolve({ result, server, within }));
        if (results.length < reads.length) {
          this.#send({ ...batch, reads: reads.slice(results.length) });
        }
      },
      (error) => {
        const isDivided = error instanceof StoreError &&
          error.code === Err.PARENT_PARTITION_MISUSED;
        for (const { query, resolve } of reads) {
          resolve(isDivided ? this.#readAlone(query, head) : Promise.reject(error));
        }
      },
    );
  }
}

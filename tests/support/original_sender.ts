// A cluster of Apache Pegasus as the sender of its duplication: writes of clients in batches, sent to the partition of the last
// one, side by side and again until they are taken. Written from the description of the protocol.
// docs/internals/duplication.md, "Apache Pegasus clusters".

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import { Type } from "../../src/thrift/binary.ts";
import {
  bool,
  errorName,
  i32,
  i64,
  type Kind,
  list,
  type Of,
  optional,
  struct,
  text,
} from "../../src/thrift/fields.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { type Answer, blob, OriginalTable, requestKind, written } from "./original_client.ts";

const i8: Kind<number> = {
  type: Type.I8,
  absent: () => 0,
  read: (from) => from.u8(),
  write: (to, value) => to.u8(value),
};

const ENTRY = struct({
  timestamp: [1, i64],
  task_code: [2, errorName],
  raw_message: [3, blob],
  cluster_id: [4, i8],
  verify_timetag: [5, optional(bool)],
});
export type DuplicateEntry = Of<typeof ENTRY>;
export const DUPLICATE_REQUEST = struct({ entries: [1, list(ENTRY)] });
export const DUPLICATE_RESPONSE = struct({ error: [1, i32], error_hint: [2, text] });

/** Its process ends at this status. */
const INVALID_ARGUMENT = 4;
const PAUSE_MS = 100;

/** A write of a client there. */
export interface SourceWrite {
  readonly us: number;
  readonly hashKey: string;
  /** Rows of the hash key; without a value they are deleted. */
  readonly rows: readonly { readonly sortKey: string; readonly value: string | undefined }[];
}

/** A write as its client sent it: one row alone, or several of one kind. */
function entryOf({ us, hashKey, rows }: SourceWrite, cluster_id: number): DuplicateEntry {
  const isRemoval = rows[0]!.value === undefined;
  const hash_key = utf8(hashKey);
  const sort_keys = rows.map(({ sortKey }) => utf8(sortKey));
  const key = encodeKey(hash_key, sort_keys[0]!);
  const value = utf8(rows[0]!.value ?? "");
  const [name, request] = rows.length === 1
    ? isRemoval ? ["REMOVE", key] as const : ["PUT", { key, value, expire_ts_seconds: 0 }] as const
    : isRemoval
    ? ["MULTI_REMOVE", { hash_key, sort_keys }] as const
    : ["MULTI_PUT", {
      hash_key,
      kvs: rows.map((row) => ({
        key: utf8(row.sortKey),
        value: utf8(row.value!),
        expire_ts_seconds: undefined,
      })),
      expire_ts_seconds: 0,
    }] as const;
  const kind = requestKind(name);
  const raw_message = written((to) => {
    to.field(kind.type, 0);
    kind.write(to, request);
    to.stop();
  });
  const task_code = `RPC_RRDB_RRDB_${name}`;
  return { timestamp: us, task_code, raw_message, cluster_id, verify_timetag: undefined };
}

/** See the file comment. */
export class OriginalSender {
  readonly #meta: string;
  readonly #table: string;
  readonly #cluster: number;
  #routes: Promise<OriginalTable> | undefined;
  /** Answers that were failures. */
  refusals = 0;

  /** @param cluster Its id. */
  constructor(meta: string, table: string, cluster: number) {
    this.#meta = meta;
    this.#table = table;
    this.#cluster = cluster;
  }

  /** Sends a batch once. */
  async once(
    writes: readonly SourceWrite[],
  ): Promise<Answer<Of<typeof DUPLICATE_RESPONSE>>> {
    const table = await (this.#routes ??= OriginalTable.open(this.#meta, this.#table, "RDSN"));
    const last = utf8(writes.at(-1)!.hashKey);
    const partitionIndex = partitionIndexOf(last, EMPTY, table.partitionCount);
    const head = { tableId: table.tableId, partitionIndex };
    const entries = writes.map((write) => entryOf(write, this.#cluster));
    return await table.clientOf(partitionIndex)
      .ask("RPC_RRDB_RRDB_DUPLICATE", head, DUPLICATE_REQUEST, { entries }, DUPLICATE_RESPONSE);
  }

  /** Sends a batch until it is taken. */
  async send(writes: readonly SourceWrite[], deadline: number): Promise<void> {
    for (;;) {
      let problem: unknown;
      const routes = this.#routes;
      try {
        const { frame, response } = await this.once(writes);
        if (frame === "ERR_OK" && response.error === 0) return;
        assert.notEqual(response?.error, INVALID_ARGUMENT, "The sender's process ends");
        problem = `${frame} ${response?.error_hint}`;
      } catch (error) {
        if (error instanceof assert.AssertionError && error.operator === "notStrictEqual") {
          throw error;
        }
        problem = error;
      }
      this.refusals++;
      assert.ok(Date.now() < deadline, `A batch is not taken: ${problem}`);
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      // All of its calls share them.
      if (this.#routes === routes) {
        this.#routes = undefined;
        routes?.then((table) => table.close(), () => {});
      }
    }
  }

  async close(): Promise<void> {
    await (await this.#routes)?.close();
  }
}

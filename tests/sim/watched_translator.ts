// The production translator with a witness looking over its shoulder, so that the order of all client writes is
// known.

import type { PendingView, Translation, WriteTranslator } from "../../src/replication/io.ts";
import type { WriteOp } from "../../storage/rows/write_op.ts";
import { ingestIn } from "../../src/schema/ingest_body.ts";
import { type BodyOp, readBody } from "../../src/schema/mutation_body.ts";

import { Err, type ErrorCode } from "../../src/base/errors.ts";
import { toHex } from "../../src/base/bytes.ts";
import { Violation } from "./env.ts";
import { rowsOfLoad } from "./load_rows.ts";
import type { TranslatedWrite } from "./watch_partition.ts";
import { opsIn } from "../support/batch_ops.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

/** See the file comment. */
export class WatchedTranslator implements WriteTranslator {
  readonly #inner: WriteTranslator;
  readonly #onTranslated: (timestampUs: number, write: TranslatedWrite) => void;

  constructor(
    inner: WriteTranslator,
    onTranslated: (timestampUs: number, write: TranslatedWrite) => void,
  ) {
    this.#inner = inner;
    this.#onTranslated = onTranslated;
  }

  get traits() {
    return this.#inner.traits;
  }

  reign(): void {
    this.#inner.reign?.();
  }

  storedResult(key: Uint8Array): Uint8Array | ErrorCode {
    const result = this.#inner.storedResult(key);
    if (result !== Err.SESSION_EXPIRED) return result;
    throw new Violation("S9", "The result row of a retried write is missing", { key: toHex(key) });
  }

  get isSettled(): boolean {
    return this.#inner.isSettled !== false;
  }

  get isDivisible(): boolean {
    return this.#inner.isDivisible !== false;
  }

  get needsDrain(): boolean {
    return this.#inner.needsDrain === true;
  }

  translate(
    op: WriteOp,
    timestampUs: number,
    pending: PendingView,
    batch: WriteBatch,
  ): Translation {
    const first = batch.count;
    const translation = this.#inner.translate(op, timestampUs, pending, batch);
    this.#onTranslated(timestampUs, { op, translation, ops: opsIn(batch, first) });
    return translation;
  }

  complete(batch: WriteBatch, timestampUs: number): void {
    this.#inner.complete?.(batch, timestampUs);
  }
}

/** The physical operations of a mutation's body. */
export function bodyOps(body: Uint8Array): BodyOp[] {
  const ingest = ingestIn(body);
  if (ingest !== undefined) return rowsOfLoad(ingest.load);
  const ops: BodyOp[] = [];
  readBody(body, {
    put: (key, value) => ops.push({ key, value }),
    remove: (key) => ops.push({ key, value: undefined }),
  });
  return ops;
}

// The operations of one batch, left in the bodies of its mutations. The bodies must not change while the operations are read.

import { OpCursor } from "../../src/schema/body_ops.ts";
import { opsOf } from "../../src/schema/mutation_body.ts";
import type { BatchOp } from "./engine.ts";

/** A batch that consumers can read through cursors, without an object for each operation. */
export class PackedOps implements Iterable<BatchOp> {
  readonly #bodies: Uint8Array[] = [];
  /** The offset of the first operation in each body. */
  readonly #starts: number[] = [];
  /** The number of operations. */
  count = 0;
  /** The total size of the bodies. */
  bytes = 0;

  /** Adds the operations of a body. @returns False if the body is corrupt; the batch must not be used then. */
  addBody(body: Uint8Array): boolean {
    const cursor = opsOf(body);
    if (cursor.isComplete) return true;
    this.#bodies.push(body);
    this.#starts.push(cursor.at);
    this.bytes += body.length;
    while (cursor.next()) this.count++;
    return cursor.isComplete;
  }

  /** A new cursor for each body that has operations. */
  cursors(): OpCursor[] {
    return this.#bodies.map((body, i) => new OpCursor(body, this.#starts[i]!));
  }

  *[Symbol.iterator](): Iterator<BatchOp> {
    for (const cursor of this.cursors()) while (cursor.next()) yield batchOpAt(cursor);
  }
}

/** The current operation of a cursor. Its key and value are views. */
export function batchOpAt(cursor: OpCursor): BatchOp {
  const key = cursor.key();
  const value = cursor.value();
  return value === undefined ? { type: "del", key } : { type: "put", key, value };
}

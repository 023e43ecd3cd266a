// What a partition has stored of the clusters that it has heard: a row for each of their partitions.

import { decode } from "../../../../src/schema/codec/codec.ts";
import type { DupSource } from "../../../../src/schema/messages/dup_rpc.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import { FROM_ROWS, type FromRow, fromRow, sourceOf } from "../../../../storage/rows/dup_rows.ts";

const SOURCES_MAX = 100_000;

/** A partition of another cluster, and how far it was heard. */
export interface HeardSource {
  readonly source: DupSource;
  readonly from: FromRow;
}

/** See the file comment. @throws {EngineError} */
export async function heardSources(engine: Engine): Promise<HeardSource[]> {
  const iterator = engine.range(FROM_ROWS);
  const entries = await iterator.next(SOURCES_MAX).finally(() => iterator.close());
  return entries.flatMap(([key, value]) => {
    const from = decode(fromRow, new Uint8Array(value), "from");
    const source = sourceOf(new Uint8Array(key), from);
    return source === undefined ? [] : [{ source, from }];
  });
}

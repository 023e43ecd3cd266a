// Converts between Redis keys and the records of a DataFrame: a hash has the layout "columns", and a string has one of the
// others. docs/develop/spark.md, "Redis tables".

import { EMPTY } from "../../../src/base/bytes.ts";
import { fieldValues, newKey } from "../../../src/redis/evaluator/key_rows/contents.ts";
import { rowExpiryMs } from "../../../src/redis/evaluator/formats/head_row.ts";
import { isInternal, type KeyName } from "../../../src/redis/evaluator/key_rows/names.ts";
import { type FullRow, StoredKey } from "../../../src/redis/evaluator/key_rows/stored_key.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { groupUnits, type KeyRereader } from "../../shell/redis/key_reader.ts";
import type { InputRecord } from "./input_rows.ts";
import type { Mapping } from "./mapping.ts";
import type { BatchBuilder, StoredRecord } from "./output_rows.ts";

/** Where the keys of a DataFrame are. */
export interface Keyspace {
  readonly layout: RedisLayout;
  readonly database: number;
}

/** @throws {Error} If the name is reserved */
export function refuseInternal(name: KeyName): void {
  if (isInternal(name)) throw new Error("The key name is reserved for the gateways");
}

/** @param expireTs Seconds since 2016; 0 means no expiry. @throws {Error} If the name is reserved */
export function redisKeyOf(
  { layout, database }: Keyspace,
  mapping: Mapping,
  { hashKey: key, cells }: InputRecord,
  expireTs: number,
): StoredKey {
  refuseInternal({ database, key });
  const contents = mapping.layout === "columns"
    ? cells.flatMap(({ sortKey: name, value }) => value === undefined ? [] : [{ name, value }])
    : cells[0]!.value!;
  return newKey(layout, { database, key }, contents, rowExpiryMs(expireTs));
}

/**
 * Yields the batches for the keys in blocks of rows. Rows that are not a part of a Redis key are left out.
 *
 * @param now The time at which keys and fields must not have expired, in Unix milliseconds.
 */
export async function* keyBatches(
  builder: BatchBuilder,
  { layout, database }: Keyspace,
  blocks: AsyncIterable<readonly FullRow[]>,
  now: () => number,
  reread?: KeyRereader,
): AsyncGenerator<Uint8Array, void> {
  for await (const units of groupUnits(blocks, layout, true, reread)) {
    const nowMs = now();
    for (const unit of units) {
      if (!(unit instanceof StoredKey) || unit.name.database !== database) continue;
      const { name, expireMs } = unit;
      if (isInternal(name) || !unit.existsAt(nowMs) || !builder.selects(name.key)) continue;
      const values = valuesOf(builder, unit, nowMs);
      const batch = builder.add({
        key: name.key,
        sortKey: EMPTY,
        values,
        expireMs,
        timestampUs: 0,
      });
      if (batch !== undefined) yield batch;
    }
  }
  const last = builder.flush();
  if (last !== undefined) yield last;
}

function valuesOf(builder: BatchBuilder, key: StoredKey, nowMs: number): StoredRecord["values"] {
  const { layout, data } = builder.mapping;
  const type = layout === "columns" ? "hash" : "string";
  if (key.type !== type) {
    return `it is a Redis ${key.type}, but layout="${layout}" reads a ${type}`;
  }
  if (key.problem !== undefined) return `${key.problem}, which check_redis_keys can repair`;
  if (type === "hash") return fieldValues(key, nowMs, (name) => builder.dataIndexOf(name));
  const value = data.length === 0 && layout === "value" ? EMPTY : key.stringValue;
  return value === undefined ? "it is a string of more than 16 MiB" : [value];
}

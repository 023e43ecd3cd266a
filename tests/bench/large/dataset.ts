// The rows of `bench:large`, and a database of them that later runs reuse. Loading 8 GB through a cluster takes an hour, so
// the rows are written in key order without a server, and the replicas get hard links to the files.

import { createHash } from "node:crypto";
import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import type { PartitionId } from "../../../src/base/ids.ts";
import { encodeKey, ownsKey } from "../../../src/schema/key_format.ts";
import { encodeValue } from "../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../src/schema/write_batch.ts";
import { META_KEY_PREFIX } from "../../../storage/engine/engine.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { freezeLevel } from "../../../storage/leveldb/frozen_tables.ts";
import { openLevelEngine } from "../../../storage/leveldb/level_engine.ts";
import { ReplicaDir } from "../../../storage/replicas/replica_dir.ts";
import { readAppliedTimestamp } from "../../../storage/rows/apply.ts";

/** Far more distinct values than fit into a block, so that compression finds no repeated row. */
const VALUES = 4099;
const BATCH_BYTES = 1024 * 1024;
const KEY_DIGITS = 10;

function text(seed: string, length: number): string {
  return createHash("shake128", { outputLength: length }).update(seed).digest("base64url").slice(
    0,
    length,
  );
}

/** The kinds of row: each makes the value with a given number. */
export const SHAPES: Readonly<Record<string, (n: number) => string>> = {
  json(n) {
    const items = [0, 1, 2, 3].map((i) => ({
      sku: text(`${n} ${i}`, 24),
      quantity: i + 1,
      currency: "EUR",
    }));
    const order = { id: n, status: "shipped", items, token: "" };
    return JSON.stringify({ ...order, token: text(`${n}`, 1000 - JSON.stringify(order).length) });
  },
  small: (n) => text(`${n}`, 100),
};

/** The hash key of a row. Its sort key is empty. */
export function hashKeyOf(index: number): string {
  return `k${String(index).padStart(KEY_DIGITS, "0")}`;
}

/** A database of generated rows whose values can be recomputed. */
export class Dataset {
  readonly path: string;
  readonly bytes: number;
  /** 0 until it is loaded. */
  rows = 0;
  readonly #values: Uint8Array[];

  /** @param index With `count`, the partition whose keys it has. */
  constructor(dir: string, shape: string, bytes: number, readonly index = 0, readonly count = 1) {
    this.path = `${dir}/${shape}-${bytes}${count === 1 ? "" : `-${index}-of-${count}`}`;
    this.bytes = bytes;
    this.#values = Array.from({ length: VALUES }, (_, n) => utf8(SHAPES[shape]!(n)));
    if (diskFiles.exists(`${this.path}/rows`)) {
      this.rows = Number(Deno.readTextFileSync(`${this.path}/rows`));
    }
  }

  get firstRow(): number {
    let row = 0;
    while (!ownsKey(encodeKey(utf8(hashKeyOf(row)), EMPTY), this.index, this.count)) row++;
    return row;
  }

  /** The value of a row after it was overwritten `version` times. */
  valueOf(index: number, version: number): Uint8Array {
    return this.#values[(index + version) % VALUES]!;
  }

  /** Writes rows until their SST files have the wanted size. */
  async load(signal: AbortSignal, progress: (bytes: number) => void): Promise<void> {
    diskFiles.remove(this.path);
    const stored = this.#values.map((value) => encodeValue(value, 0, Date.now() * 1000));
    const batchRows = Math.ceil(BATCH_BYTES / stored[0]!.length);
    const key = encodeKey(utf8(hashKeyOf(0)), EMPTY).slice();
    const engine = await openLevelEngine(this.path);
    try {
      for (let bytes = 0, next = 0; bytes < this.bytes; progress(bytes)) {
        signal.throwIfAborted();
        for (let i = 0; i < 16; i++) {
          const batch = new WriteBatch();
          for (; batch.count < batchRows; next++) {
            if (this.count === 1 || ownsKey(key, this.index, this.count)) {
              batch.put(key, stored[next % VALUES]!);
              this.rows++;
            }
            for (let at = key.length - 1; ++key[at]! > 0x39; at--) key[at] = 0x30;
          }
          await engine.write(batch);
          batch.release();
        }
        bytes = await engine.approximateSize(EMPTY, META_KEY_PREFIX);
      }
      await engine.flush();
    } finally {
      await engine.close();
    }
    Deno.writeTextFileSync(`${this.path}/rows`, String(this.rows));
  }

  /** Gives the rows to an empty replica of a stopped server, as if it had received them in a snapshot. */
  async plant(dataDir: string, partition: PartitionId): Promise<void> {
    const dir = ReplicaDir.open(diskFiles, dataDir, partition);
    const empty = await openLevelEngine(dir.enginePath, { createIfMissing: false });
    const base = { decree: dir.manifest.durable, timestampUs: readAppliedTimestamp(empty) };
    const iterator = empty.range({ gte: META_KEY_PREFIX });
    const internal = WriteBatch.from(
      (await iterator.next(1000)).map(([key, value]) => ({ key, value })),
    );
    await iterator.close();
    await empty.close();
    diskFiles.remove(dir.enginePath);
    diskFiles.makeDir(dir.enginePath);
    await freezeLevel(this.path, dir.enginePath);
    const engine = await openLevelEngine(dir.enginePath, { isInUse: true });
    await engine.write(internal);
    await engine.flush();
    await engine.close();
    await dir.update({ base });
  }
}

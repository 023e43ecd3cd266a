// Counts the Redis keys of a table: exactly for DBSIZE, and from a recent count for INFO.

import { withTimeout } from "../../src/base/async.ts";
import type { Table } from "../../src/client/mod.ts";
import type { TableSize } from "../../src/redis/gateway/host.ts";
import { EPOCH_2016_SECONDS } from "../../src/schema/value_format.ts";
import { databaseOfName, DATABASES } from "../../src/redis/evaluator/values/databases.ts";
import { keyFrom } from "../../src/redis/evaluator/formats/heads.ts";
import type { KeyListing } from "./key_listing.ts";

/** INFO reuses a count for at least this long. */
const COUNT_MS = 1000;
/** INFO has keys counted anew after so many times as long as that takes: a hundredth of a server's time at most. */
const COUNT_SHARE = 100;

export class KeyCounts {
  /** By database within the table. */
  #counted: readonly TableSize[] | undefined;
  #counting: Promise<readonly TableSize[]> | undefined;
  /** The last count took so long, ms. */
  #countMs = 0;
  /** When it ended, in monotonic ms. */
  #countedAt = -Infinity;

  constructor(
    private readonly rows: Table,
    private readonly listing: KeyListing,
    private readonly partitions: () => Promise<number[]>,
  ) {}

  /** Discards the last count. */
  forget(): void {
    this.#counted = undefined;
    this.#countedAt = -Infinity;
  }

  async count(database: number): Promise<number> {
    // A count that is already running may have passed a key that the caller has written since.
    await Promise.allSettled([this.#counting]);
    return (await this.#countAnew())[database]!.keys;
  }

  async size(waitMs: number, database: number): Promise<TableSize | undefined> {
    const age = performance.now() - this.#countedAt;
    if (age > Math.max(COUNT_MS, COUNT_SHARE * this.#countMs)) {
      await withTimeout(this.#countAnew().catch(() => undefined), waitMs);
    }
    return this.#counted?.[database];
  }

  #countAnew(): Promise<readonly TableSize[]> {
    return this.#counting ??= this.#count().finally(() => this.#counting = undefined);
  }

  /** One pass counts all databases of the table. */
  async #count(): Promise<readonly TableSize[]> {
    const startedAt = performance.now();
    const sums = Array.from({ length: DATABASES }, () => ({ keys: 0, expires: 0, ttlSeconds: 0 }));
    const count = async (partition: number) => {
      for await (const { heads } of this.listing.heads({ partition, after: undefined })) {
        for (const { hashKey, expireTs = 0 } of heads) {
          const sum = sums[databaseOfName(keyFrom(hashKey))]!;
          sum.keys++;
          if (expireTs === 0) continue;
          sum.expires++;
          sum.ttlSeconds += Math.max(0, expireTs + EPOCH_2016_SECONDS - this.rows.now() / 1000);
        }
      }
    };
    await Promise.all((await this.partitions()).map(count));
    this.#countedAt = performance.now();
    this.#countMs = this.#countedAt - startedAt;
    const at = this.rows.now();
    return this.#counted = sums.map(({ keys, expires, ttlSeconds }) => {
      return { keys, expires, ttlMs: Math.round(1000 * ttlSeconds / Math.max(1, expires)), at };
    });
  }
}

// Lists the Redis keys of a table for SCAN, and for the commands that count or delete all keys.

import { EMPTY, toHex } from "../../src/base/bytes.ts";
import { RecentMap } from "../../src/base/recent_map.ts";
import { Err, type Table, type TableRow } from "../../src/client/mod.ts";
import { isHidden } from "../../src/redis/gateway/kept/hidden_keys.ts";
import type { ScanPlace } from "../../src/redis/gateway/cursors.ts";
import type { FoundKey, Keyspace, ScannedKeys } from "../../src/redis/gateway/host.ts";
import type { RouteMap } from "../../src/client/routes/route_map.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { EPOCH_2016_SECONDS } from "../../src/schema/value_format.ts";
import { databaseOfName } from "../../src/redis/evaluator/values/databases.ts";
import { hashKeyFor, isRedisHashKey, keyFrom } from "../../src/redis/evaluator/formats/heads.ts";
import { BEHIND_MEMBERS } from "./slot_keys.ts";
import type { KeyPlacement } from "../../src/schema/redis_colocation.ts";
import { hasCode } from "../../src/base/errors.ts";

/** Keys read from a server at a time: more than a client asks for wait here for its next SCAN. */
export const PAGE = 1000;
/** How long they wait since they were read, ms, as rights may be taken away (docs/SECURITY.md); and their bytes at most. */
const AHEAD_MS = 1000;
/** A key of a few bytes takes about so many. */
const KEY_COST = 200;

/** Keys that were read and not given yet. */
interface Ahead {
  readonly keys: readonly FoundKey[];
  /** There may be more behind them. */
  readonly goesOn: boolean;
  readonly until: number;
}

/**
 * Whether a row is the head of a key that Redis clients see. A native row is not one if they would look for its name under another
 * hash key. A scan resumes from the name of its last key, so it would otherwise continue at that other hash key.
 *
 * @param database Its database within the table; `undefined` = any
 */
export function isShown(
  { hashKey, sortKey }: TableRow,
  database: number | undefined,
  placement: KeyPlacement,
): boolean {
  if (sortKey.length > 0) return false;
  const name = keyFrom(hashKey);
  return !isHidden(name) && (database === undefined || databaseOfName(name) === database) &&
    isRedisHashKey(hashKey, placement);
}

/** Names keys that were read from a place on. */
function aheadOf(
  { partition, after, visit }: ScanPlace,
  withType: boolean,
  database: number,
): string {
  return `${visit?.id} ${database} ${partition} ${withType} ${toHex(after!)}`;
}

/** Behind a load balancer, the next call may reach another gateway. A scan therefore reads ahead only as much as it has used here. */
function readSize({ visit }: ScanPlace, count: number): number {
  if (visit === undefined) return PAGE;
  return Math.min(PAGE, Math.max(count, 2 * visit.keys));
}

export class KeyListing {
  /** By {@link aheadOf}. */
  readonly #ahead = new RecentMap<string, Ahead>(threadMemory.caches.scannedKeys);

  constructor(
    private readonly rows: Table,
    private readonly routes: () => RouteMap | Promise<RouteMap>,
    private readonly run: Keyspace["run"],
  ) {}

  /** Discards the keys that were read ahead. */
  forget(): void {
    this.#ahead.clear();
  }

  async scan(
    place: ScanPlace,
    count: number,
    withType: boolean,
    database: number,
  ): Promise<ScannedKeys> {
    const found = this.#takeAhead(place, withType, database) ??
      await this.#read(place, withType, database, readSize(place, count), count);
    if (found === undefined) return { keys: undefined, next: undefined };
    const keys = found.keys.slice(0, count);
    const rest = found.keys.slice(count);
    const next = rest.length > 0 || found.goesOn ? keys.at(-1)?.key.slice() : undefined;
    if (rest.length > 0) {
      const bytes = rest.reduce((sum, { key }) => sum + key.length + KEY_COST, 0);
      const name = aheadOf({ ...place, after: next }, withType, database);
      this.#ahead.set(name, { ...found, keys: rest }, bytes);
    }
    return { keys, next };
  }

  #takeAhead(place: ScanPlace, withType: boolean, database: number): Ahead | undefined {
    if (place.after === undefined) return undefined;
    const name = aheadOf(place, withType, database);
    const found = this.#ahead.get(name);
    this.#ahead.delete(name);
    return found !== undefined && found.until > performance.now() ? found : undefined;
  }

  /** Reads batches of `size` rows until it has `count` keys; `undefined` = there is no such partition. */
  async #read(
    place: ScanPlace,
    withType: boolean,
    database: number,
    size: number,
    count: number,
  ): Promise<Ahead | undefined> {
    const until = performance.now() + AHEAD_MS;
    // Queries to meta are paced, so only two pages make one: the table may have been replaced before a scan, or split before its end.
    const isFirst = place.partition === 0 && place.after === undefined;
    if (isFirst || place.partition >= (await this.routes()).partitionCount) {
      await this.rows.loadRoutes(true);
    }
    const keys: FoundKey[] = [];
    try {
      for await (const { heads } of this.heads(place, database, size, false)) {
        const found = await this.found(heads, withType);
        if (keys.push(...found) >= Math.min(count, PAGE)) return { keys, goesOn: true, until };
        if (found.length > 0 || size === PAGE) continue;
        // Many keys of other databases may follow.
        if (keys.length > 0) return { keys, goesOn: true, until };
        return await this.#read(place, withType, database, PAGE, count);
      }
    } catch (error) {
      if (hasCode(error, Err.INVALID_ARGUMENT)) return undefined;
      throw error;
    }
    return { keys, goesOn: false, until };
  }

  /** Yields the head rows of keys from a place to the end of its partition. The server skips their members. */
  async *heads(
    { partition, after }: ScanPlace,
    database?: number,
    batchSize = PAGE,
    readsAhead = true,
  ): AsyncGenerator<{ readonly heads: readonly TableRow[] }> {
    const routes = await this.routes();
    const hashKey = after && hashKeyFor(after, routes);
    const scan = this.rows.scanKnownPartitions({
      partitions: [partition],
      batchSize,
      noValue: true,
      stored: true,
      returnExpireTs: true,
      sortKeyFilter: { type: "exact", pattern: EMPTY },
      ...(hashKey === undefined ? {} : { after: { hashKey, sortKey: BEHIND_MEMBERS } }),
    });
    for await (const rows of scan.readBatches(readsAhead)) {
      yield { heads: rows.filter((row) => isShown(row, database, routes)) };
    }
  }

  /** The keys of some heads. Only a type, or an expiry within the current second, needs a request. */
  async found(heads: readonly TableRow[], withType: boolean): Promise<FoundKey[]> {
    const now = this.rows.now();
    const keys = heads.map(({ hashKey, expireTs = 0 }) => {
      const key = keyFrom(hashKey);
      const endsNow = expireTs !== 0 && (expireTs + EPOCH_2016_SECONDS - 1) * 1000 <= now;
      return withType || endsNow ? this.#lookUp(key, withType) : { key, type: "" };
    });
    const found = keys.some((key) => key instanceof Promise) ? await Promise.all(keys) : keys;
    return (found as (FoundKey | undefined)[]).filter((key) => key !== undefined);
  }

  /** `undefined` if the key has expired, which rows know by whole seconds only. */
  async #lookUp(key: Uint8Array, withType: boolean): Promise<FoundKey | undefined> {
    const [type] = (await this.run(key, [{ name: "type", args: [key] }]))!;
    // What cannot be read is shown, so that a user looks at it.
    if (type?.kind !== "simple") return { key, type: "" };
    return type.text === "none" ? undefined : { key, type: withType ? type.text : "" };
  }
}

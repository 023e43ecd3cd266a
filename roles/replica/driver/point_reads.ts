// Reads of rows by their keys: few of them at once, between two bytes of the socket; many in pieces between which
// others are served, from a snapshot, so that the answer is of one moment all the same. Invariant: no bound of the
// answer is exceeded, and what is missing in it lies behind its last row. docs/reference/data-operations.md, "Reads".

import { latin } from "../../../src/base/bytes.ts";
import { hashKeyOf, isHeadKey } from "../../../src/schema/key_format.ts";
import { expireTsOf, isExpired } from "../../../src/schema/value_format.ts";
import type { Engine, EngineSnapshot, ReplicaEngine } from "../../../storage/engine/engine.ts";
import { checkMiss, wholeValue } from "../../../storage/rows/redis/native_reads.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { type Caller, nextSlice } from "./long_work.ts";
import type { Scheduler } from "../../../src/runtime/scheduler.ts";

/** More keys than this are looked up in pieces: 256 warm rows take 0.6 ms. */
export const POINTS_AT_ONCE = 256;

/** The replica that is read, and its caller. */
export interface PointsScope {
  readonly engine: ReplicaEngine;
  /** Seconds since 2016. */
  readonly nowSeconds: number;
  /** Monotonic ms. */
  readonly now: () => number;
  readonly caller?: Caller | undefined;
  readonly scheduler?: Scheduler | undefined;
  readonly redis?: RedisLayout | undefined;
}

/** What is to be read, and what takes it. */
export interface PointsRequest {
  readonly count: number;
  readonly keyAt: (i: number) => Uint8Array;
  readonly rowsMax: number;
  readonly bytesMax: number;
  /** Takes a living row by the number of its key; returns its bytes. */
  readonly add: (i: number, value: Uint8Array, expireTs: number) => number;
}

/**
 * Looks keys up, in order, until a bound is reached.
 *
 * @returns False if a living row was left out because of a bound.
 * @throws {EngineError}
 */
export function readPoints(scope: PointsScope, request: PointsRequest): boolean | Promise<boolean> {
  if (request.count > POINTS_AT_ONCE) return readInPieces(scope, request);
  const walk = new Walk(scope, request, scope.engine);
  walk.go(Infinity);
  return walk.complete;
}

async function readInPieces(scope: PointsScope, request: PointsRequest): Promise<boolean> {
  const snapshot = await snapshotOf(scope.engine);
  try {
    const walk = new Walk(scope, request, snapshot);
    while (!walk.go(await nextSlice(scope)));
    return walk.complete;
  } finally {
    snapshot.close();
  }
}

function snapshotOf(engine: ReplicaEngine): Promise<EngineSnapshot> {
  return new Promise((resolve, reject) =>
    engine.exclusive(() => {
      try {
        resolve(engine.snapshot());
      } catch (error) {
        reject(error);
      }
    })
  );
}

/** One request on its way through its keys. */
class Walk {
  complete = true;
  readonly #scope: PointsScope;
  readonly #request: PointsRequest;
  readonly #source: Pick<Engine, "get">;
  #at = 0;
  #rows = 0;
  #bytes = 0;
  #withSortKeys: ReadonlySet<string> | undefined;

  constructor(scope: PointsScope, request: PointsRequest, source: Pick<Engine, "get">) {
    this.#scope = scope;
    this.#request = request;
    this.#source = source;
  }

  /** Goes on until `end`, monotonic ms: a look at the clock costs 40 ns, a row 2 us. @returns Whether it has come to its end. */
  go(end: number): boolean {
    const { count, keyAt, rowsMax, bytesMax, add } = this.#request;
    const { nowSeconds, now, redis } = this.#scope;
    while (this.#at < count) {
      const i = this.#at++;
      const key = keyAt(i);
      const stored = this.#source.get(key);
      if (stored !== undefined && !isExpired(stored, nowSeconds)) {
        this.complete = this.#rows < rowsMax && this.#bytes < bytesMax;
        if (!this.complete) return true;
        this.#bytes += add(i, wholeValue(redis, this.#source, key, stored), expireTsOf(stored));
        this.#rows++;
      } else checkMiss(redis, key, (head) => this.#namesSortKeys(head));
      if (end !== Infinity && now() > end) return this.#at >= count;
    }
    return true;
  }

  /** Whether the request names a nonempty sort key under the hash key of `head`. */
  #namesSortKeys(head: Uint8Array): boolean {
    const { count, keyAt } = this.#request;
    this.#withSortKeys ??= new Set(
      Array.from({ length: count }, (_, i) => keyAt(i))
        .filter((key) => !isHeadKey(key)).map((key) => latin(hashKeyOf(key)!)),
    );
    return this.#withSortKeys.has(latin(hashKeyOf(head)!));
  }
}

// Snapshots of the partitions that a large Redis command reads. Invariant: the named keys had the values in these snapshots at one
// time between the call and its result. docs/internals/redis-gateway.md.

import { realTime } from "../../base/real_time.ts";
import { sleep } from "../../base/async.ts";
import { compareBytes, EMPTY } from "../../base/bytes.ts";
import { adviceOf, Err, StoreError } from "../../base/errors.ts";
import { partitionId } from "../../base/ids.ts";
import type { Row } from "../../redis/evaluator/formats/rows.ts";
import type { StructureRules } from "../../redis/evaluator/view/context.ts";
import { hashKeyFor, isRedisHashKey } from "../../redis/evaluator/formats/heads.ts";
import type {
  RangeLookup,
  RowLookup,
  SnapshotPager,
} from "../../redis/evaluator/evaluation/snapshot_pager.ts";
import { encodeKey, partitionIndexOf } from "../../schema/key_format.ts";
import { slab } from "../../base/byte_slab.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import {
  SNAPSHOT_LEASE_MS,
  SnapshotOpen,
  SnapshotRead,
} from "../../schema/messages/snapshot_rpc.ts";
import { isSameVersion } from "../../schema/messages/transaction_records.ts";
import { BytesPacker, unpackBytes } from "../../schema/packed_bytes.ts";
import { expireTsOf, userDataOf } from "../../schema/value_format.ts";
import type { TableState } from "../calls/call.ts";
import { spec } from "../calls/call_specs.ts";
import type { Executor } from "../calls/execute.ts";
import type { RouteMap } from "../routes/route_map.ts";
import { loadRoutes, type Transactor } from "../transactions/transactor.ts";
import { fetchRows, nextHoldMs } from "./row_fetch.ts";
import { headKey } from "./structures.ts";
import { OWN_VERSION } from "../../schema/cluster_version.ts";

const OPEN = spec({ rpc: SnapshotOpen, result: (response) => response });
const RETRY_MS = 50;
const LOOKUP_BYTES = 512 * 1024;
const HEADS_PER_PAGE = 2048;
/** Above the raw keys of all rows. */
const END = Uint8Array.of(0xff, 0xff);

type Query = Partial<Pick<RequestOf<typeof SnapshotRead>, "keys" | "range" | "releases">>;

export interface SnapshotClient {
  readonly table: TableState;
  readonly transactor: Transactor;
  readonly executor: Executor;
  /** For opening the snapshot, and for each page. */
  readonly timeoutMs: number;
}

/** The snapshot of one partition, which stays on its server. */
interface Part {
  readonly server: string;
  readonly partition: number;
  readonly id: string;
}

/** Holds the partition snapshots of one command. It must be closed. */
export class TableSnapshot {
  rules!: StructureRules;
  nowMs: number = Infinity;
  readonly #client: SnapshotClient;
  readonly #map: RouteMap;
  /** By the index of the partition. */
  readonly #parts = new Map<number, Part>();
  readonly #renewals = realTime.setInterval(() => this.#notify({}), SNAPSHOT_LEASE_MS / 4);

  private constructor(client: SnapshotClient, map: RouteMap) {
    this.#client = client;
    this.#map = map;
  }

  /**
   * @param keys Stored names of Redis keys.
   * @param covers Selects the partitions whose other keys are read too.
   * @throws {StoreError}
   */
  static async open(
    client: SnapshotClient,
    keys: readonly Uint8Array[],
    covers: (index: number) => boolean,
  ): Promise<TableSnapshot> {
    const { table, transactor, timeoutMs } = client;
    const deadline = transactor.now() + timeoutMs;
    let holdMs: number | undefined;
    for (let tries = 1, isSplit = false;; tries++) {
      const snapshot = new TableSnapshot(client, await loadRoutes(table, deadline, isSplit));
      try {
        if (await snapshot.#take(keys, covers, deadline, holdMs)) return snapshot;
        snapshot.close();
        holdMs = nextHoldMs(holdMs);
      } catch (error) {
        snapshot.close();
        isSplit = error instanceof StoreError && error.code === Err.PARENT_PARTITION_MISUSED;
        if (!isSplit) throw error;
      }
      await transactor.rest(tries, deadline);
    }
  }

  /** @returns False if a key has changed while the snapshots of several partitions were taken. */
  async #take(
    keys: readonly Uint8Array[],
    covers: (index: number) => boolean,
    deadline: number,
    holdMs: number | undefined,
  ): Promise<boolean> {
    const [{ table, transactor }, map] = [this.#client, this.#map];
    const hashKeys = keys.map((key) => hashKeyFor(key, map));
    const named = this.#byPartition(hashKeys.map((hashKey) => ({ hashKey })));
    const before = await this.#versions(
      named.size > 1 ? hashKeys : [hashKeys[0] ?? hashKeyFor(EMPTY, map)],
      deadline,
      holdMs,
    );
    const open = async (index: number): Promise<void> => {
      const heads = covers(index) ? [] : named.get(index)!.map(({ hashKey }) => headKey(hashKey));
      const request = { partition: 0, partitionCount: map.partitionCount, keys: heads };
      const { result, server } = await transactor.askPartition(
        { table, map, index },
        OPEN,
        request,
        deadline,
      );
      this.#parts.set(index, { server, partition: partitionId(map.tableId, index), id: result.id });
      this.nowMs = Math.min(this.nowMs, result.nowMs);
    };
    const [first, ...others] = [...map.routes.keys()].filter((index) =>
      covers(index) || named.has(index)
    );
    // A partition has few snapshots. Readers queue at their first one, or each would keep some and wait for the others.
    if (first !== undefined) await open(first);
    const results = await Promise.allSettled(others.map(open));
    for (const result of results) if (result.status === "rejected") throw result.reason;
    if (named.size <= 1) return true;
    const after = await this.#versions(hashKeys, deadline, undefined);
    return before.every((version, i) => isSameVersion(version, after[i]!));
  }

  /** Every write to a key changes the version of its head. The responses also have the table's rules. */
  async #versions(
    hashKeys: readonly Uint8Array[],
    deadline: number,
    holdMs: number | undefined,
  ): Promise<number[]> {
    const { table, transactor } = this.#client;
    const mode = { stale: false, existenceOnly: undefined, holdMs };
    const same = {
      table,
      mode,
      wanted: { single: [], ranges: [] },
      others: [],
      tracksAbsence: hashKeys.length > 1,
    };
    const versions: number[] = [];
    const queries = hashKeys.map((hashKey, i) => ({ ...same, hashKey, i }));
    await fetchRows(transactor, queries, {
      deadline: () => deadline,
      onPage: ({ i }, { rules }, [version]) => {
        versions[i] = version!;
        this.rules = rules;
        return false;
      },
    });
    return versions;
  }

  #indexOf(hashKey: Uint8Array): number {
    return partitionIndexOf(hashKey, EMPTY, this.#map.partitionCount);
  }

  #byPartition<T extends { readonly hashKey: Uint8Array }>(all: readonly T[]): Map<number, T[]> {
    const groups = new Map<number, T[]>();
    for (const one of all) {
      const index = this.#indexOf(one.hashKey);
      if (groups.get(index)?.push(one) === undefined) groups.set(index, [one]);
    }
    return groups;
  }

  /** Loads the rows that an evaluation is waiting for. @throws {StoreError} */
  async load(pager: SnapshotPager): Promise<void> {
    const { rows, range } = pager.takeMissing();
    await Promise.all(
      Array.from(this.#byPartition(rows), ([index, some]) => this.#loadRows(pager, index, some)),
    );
    if (range !== undefined) await this.#loadRange(pager, range);
  }

  async #loadRows(
    pager: SnapshotPager,
    index: number,
    lookups: readonly RowLookup[],
  ): Promise<void> {
    const sorted = lookups.map((lookup) => ({
      lookup,
      key: encodeKey(lookup.hashKey, lookup.sortKey, slab),
    }))
      .sort((a, b) => compareBytes(a.key, b.key));
    const keys = new BytesPacker();
    for (const { key } of sorted) if (keys.end < LOOKUP_BYTES) keys.add(key);
    const { items } = await this.#read(index, { keys: keys.take() });
    const rows = items.map((stored) =>
      stored.length === 0 ? undefined : { value: userDataOf(stored), expireTs: expireTsOf(stored) }
    );
    pager.takeRows(sorted.map(({ lookup }) => lookup), rows);
  }

  async #loadRange(pager: SnapshotPager, lookup: RangeLookup): Promise<void> {
    const { hashKey, reverse, count } = lookup;
    const range = {
      from: encodeKey(hashKey, lookup.from),
      to: encodeKey(hashKey, lookup.to),
      reverse,
      count,
      headsOnly: false,
    };
    for (;;) {
      const { items, next } = await this.#read(this.#indexOf(hashKey), { range });
      const rows: Row[] = [];
      for (let i = 0; i < items.length; i += 2) {
        rows.push({ sortKey: items[i]!, value: items[i + 1]! });
      }
      if (rows.length > 0 || next === undefined) {
        return pager.takeRange(lookup, rows, next === undefined);
      }
      range[reverse ? "to" : "from"] = next;
    }
  }

  /** The hash keys of all Redis keys in the partitions. @throws {StoreError} */
  async *heads(): AsyncGenerator<readonly Uint8Array[]> {
    for (const index of [...this.#parts.keys()].sort((a, b) => a - b)) {
      for (let from: Uint8Array | undefined = new Uint8Array(2); from !== undefined;) {
        const range: Query["range"] = {
          from,
          to: END,
          reverse: false,
          count: HEADS_PER_PAGE,
          headsOnly: true,
        };
        const { items, next } = await this.#read(index, { range });
        // After a split, a partition keeps the rows of its other half for a while.
        yield items.filter((hashKey) =>
          this.#indexOf(hashKey) === index && isRedisHashKey(hashKey, this.#map)
        );
        from = next;
      }
    }
  }

  async #read(
    index: number,
    query: Query,
  ): Promise<{ items: Uint8Array[]; next: Uint8Array | undefined }> {
    const { transactor, timeoutMs } = this.#client;
    for (const startedAt = transactor.now();; await sleep(RETRY_MS)) {
      const part = this.#parts.get(index);
      if (part === undefined) break;
      try {
        const { rows, next } = await this.#send(part, query);
        if (rows === undefined) break;
        return { items: unpackBytes(new Uint8Array(rows)), next: next && new Uint8Array(next) };
      } catch (error) {
        const mayPass = error instanceof StoreError && adviceOf(error.code) !== "never";
        // A slow server still has the snapshot, and starting again would lose all the work so far.
        const isSlow = mayPass && (error.code === Err.TIMEOUT || error.code === Err.BUSY);
        const retryMs = Math.max(timeoutMs, isSlow ? SNAPSHOT_LEASE_MS : 0);
        if (!mayPass || transactor.now() - startedAt >= retryMs) throw error;
      }
    }
    throw new StoreError(
      Err.INVALID_STATE,
      "The server no longer has the snapshot of this large read",
    );
  }

  #send({ server, partition, id }: Part, query: Query): Promise<ResponseOf<typeof SnapshotRead>> {
    const { executor, timeoutMs } = this.#client;
    const request = {
      partition,
      id,
      keys: EMPTY,
      range: undefined,
      releases: false,
      version: OWN_VERSION,
      ...query,
    };
    return executor.once(server, SnapshotRead, request, timeoutMs);
  }

  #notify(query: Query): void {
    // A snapshot that misses its release expires, and the next page reports one that has missed its renewals.
    for (const part of this.#parts.values()) this.#send(part, query).catch(() => {});
  }

  close(): void {
    realTime.clearInterval(this.#renewals);
    this.#notify({ releases: true });
    this.#parts.clear();
  }
}

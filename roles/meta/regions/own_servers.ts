// What meta asks the primaries of a table about duplications: to have a role in their logs, and how their streams stand.
// Invariant: a partition without an answer counts as one that has nothing.

import { EMPTY } from "../../../src/base/bytes.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../src/schema/key_format.ts";
import { ClearScanner, COUNT_KEPT, GetScanner } from "../../../src/schema/messages/client_rpc.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import { adviceOf, Err, errorName, StoreError } from "../../../src/base/errors.ts";
import { indexOf, type PartitionId, partitionId, type TableId } from "../../../src/base/ids.ts";
import { areWhole, type Place } from "../../../src/duplication/heard.ts";
import type { ClusterView } from "../../../src/meta/cluster_view.ts";
import type { DupRole } from "../../../src/schema/dup_records.ts";
import {
  CompareRows,
  DupStatus,
  type StreamStatus,
  TakeRole,
} from "../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import { leadersOf } from "../cluster_view.ts";

/** A server that answers is given so much longer than it was told to wait, ms. */
const SLACK_MS = 1000;
const STATUS_MS = 2000;
/** The other cluster is asked meanwhile. */
const COMPARE_MS = 30_000;

const ALL = { type: "none" as const, pattern: EMPTY };
/** A scan that is asked for one row. */
const FIRST_ROW = {
  stale: false,
  stalenessMaxMs: 0,
  startKey: USER_KEYS_START,
  startInclusive: true,
  stopKey: USER_KEYS_END,
  stopInclusive: false,
  batchSize: 1,
  noValue: true,
  hashKeyFilter: ALL,
  sortKeyFilter: ALL,
  countOnly: false,
  returnExpireTs: false,
  count: COUNT_KEPT,
  returnWriteTs: false,
  returnVersion: false,
  returnPlace: false,
  stored: true,
};

/** A partition that has a role in its log. */
export interface Holder extends Place {
  /** Of the mutation that brought the role, or a later one. */
  readonly decree: number;
}

/** Which partitions have a role in their logs. */
export type Spread = ReadonlyMap<PartitionId, Holder>;

/** See the file comment. */
export class OwnServers {
  readonly #view: ClusterView;
  readonly #client: RpcClient;

  constructor(view: ClusterView, client: RpcClient) {
    this.#view = view;
    this.#client = client;
  }

  /** Has the role in the logs of all partitions, or of as many as there are after `waitMs`. */
  async spread(table: TableId, role: DupRole, waitMs: number): Promise<Spread> {
    const found = new Map<PartitionId, Holder>();
    const text = JSON.stringify(role);
    const asked = [...leadersOf(this.#view, table)].map(async ([address, partitions]) => {
      const request = { partitions, role: text, waitMs };
      try {
        const { taken } = await this.#client.call(address, TakeRole, request, waitMs + SLACK_MS);
        for (const { partition, term, decree, count, problem } of taken) {
          if (term < role.term || problem !== "") continue;
          found.set(partition, { index: indexOf(partition), count, decree });
        }
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
      }
    });
    await Promise.all(asked);
    return found;
  }

  /** Whether every partition is among those, also those that have become two since. */
  isWhole(table: TableId, spread: Spread): boolean {
    return this.#view.partitions(table).every(({ partition }) => spread.has(partition)) &&
      areWhole([...spread.values()]);
  }

  /** Every stream of a table. */
  async streams(table: TableId): Promise<StreamStatus[]> {
    const asked = [...leadersOf(this.#view, table).keys()].map((address) =>
      this.#client.call(address, DupStatus, { table }, STATUS_MS).then(
        ({ streams }) => streams,
        () => [],
      )
    );
    return (await Promise.all(asked)).flat();
  }

  /** The streams that have stopped because of a clone, on the servers of these tables. Each shard is asked once. */
  async stopped(tables: readonly TableId[]): Promise<StreamStatus[]> {
    const addresses = new Set(tables.flatMap((table) => [...leadersOf(this.#view, table).keys()]));
    const asked = [...addresses].map((address) =>
      this.#client.call(address, DupStatus, { table: 0 }, STATUS_MS).catch(() => undefined)
    );
    return (await Promise.all(asked)).flatMap((response) => response?.streams ?? [])
      .filter(({ state }) => state === "broken");
  }

  /** The indexes of the partitions whose first copy or comparison is unfinished, and of those that do not report it. */
  async lacking(table: TableId): Promise<{ incomplete: number[]; unknown: number[] }> {
    const asked = [...leadersOf(this.#view, table).keys()].map((address) =>
      this.#client.call(address, DupStatus, { table }, STATUS_MS).catch(() => undefined)
    );
    const responses = (await Promise.all(asked)).filter((one) => one !== undefined);
    const complete = new Set(responses.flatMap((one) => one.complete));
    const incomplete = new Set(responses.flatMap((one) => one.incomplete));
    const indexesOf = (passes: (partition: number) => boolean): number[] =>
      this.#view.partitions(table).flatMap(({ partition }, index) =>
        passes(partition) ? [index] : []
      );
    return {
      incomplete: indexesOf((one) => incomplete.has(one)),
      unknown: indexesOf((one) => !incomplete.has(one) && !complete.has(one)),
    };
  }

  /** Whether every partition keeps its log for a duplication. */
  async isShipping(table: TableId, dup: number): Promise<boolean> {
    const streams = await this.streams(table);
    const held = streams.filter((one) => one.dup === dup && !one.isHoldPending);
    const has = new Set(held.map((one) => one.partition));
    return this.#view.partitions(table).every(({ partition }) => has.has(partition));
  }

  /** Asks the primary of a partition about its rows. @throws {StoreError} */
  async compare(
    table: TableId,
    index: number,
    request: Omit<RequestOf<typeof CompareRows>, "partition">,
  ): Promise<ResponseOf<typeof CompareRows>> {
    const partition = partitionId(table, index);
    const address = [...leadersOf(this.#view, table)].find(([, led]) => led.includes(partition))
      ?.[0];
    if (address === undefined) {
      throw new StoreError(Err.INVALID_STATE, `Partition ${index} has no primary now; try again`);
    }
    try {
      return await this.#client.call(address, CompareRows, { partition, ...request }, COMPARE_MS);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      const { code, detail } = error;
      if (adviceOf(code) === "never") throw error;
      // It is not the meta server that has this trouble.
      throw new StoreError(Err.INVALID_STATE, `Server ${address}: ${errorName(code)}: ${detail}`);
    }
  }

  /** Whether a table has any row. @throws {StoreError} If a partition does not answer */
  async hasRows(table: TableId): Promise<boolean> {
    const found = await Promise.all(
      [...leadersOf(this.#view, table)].flatMap(([address, partitions]) =>
        partitions.map(async (partition) => {
          const request = { ...FIRST_ROW, partition };
          const { context, rows } = await this.#client.call(
            address,
            GetScanner,
            request,
            STATUS_MS,
          );
          const left = { partition, context };
          if (context !== 0) {
            await this.#client.call(address, ClearScanner, left, STATUS_MS).catch(() => {});
          }
          return rows.count > 0;
        })
      ),
    );
    const isWhole = found.length === this.#view.partitions(table).length;
    if (found.includes(true) || isWhole) return found.includes(true);
    throw new StoreError(Err.INVALID_STATE, "A partition has no primary now; try again");
  }
}

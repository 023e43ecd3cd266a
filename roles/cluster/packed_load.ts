// What a shard has told of its load, as numbers, until it tells it again: to compare the two.

import { type PartitionId, type TableId, tableOf } from "../../src/base/ids.ts";
import type { ReplicaLoad } from "../../src/schema/messages/load_rpc.ts";
import type { ResponseOf } from "../../src/schema/messages/rpc.ts";

/** One answer. */
export type LoadAnswer = ResponseOf<typeof ReplicaLoad>;

/** What is counted of a partition beside its requests. */
export const AMOUNTS = ["readUnits", "writeUnits", "readBytes", "writeBytes", "errors"] as const;

/** Before the amounts of a partition: its number, and whether it is led there. */
const AMOUNTS_AT = 2;
const REQUESTS_AT = AMOUNTS_AT + AMOUNTS.length;
/** A latency begins with its table, so many times, and the number of its operation. */
const OPERATIONS_MAX = 2 ** 16;

/** See the file comment. */
export class PackedLoad {
  /** As in {@link LoadAnswer}. */
  at = 0;
  incarnation = 0;
  cpuMs = 0;
  work: LoadAnswer["work"];
  readonly #partitions = new NumberRows();
  readonly #latencies = new NumberRows();
  /** Operations that have latencies. */
  readonly #names: string[] = [];

  constructor(answer: LoadAnswer) {
    this.renew(answer);
  }

  /** A newer answer takes the place of the last one. */
  renew({ at, incarnation, cpuMs, work, ...answer }: LoadAnswer): void {
    Object.assign(this, { at, incarnation, cpuMs, work });
    const { partitions, operations, latencies, bounds } = answer;
    const rows = this.#partitions.renew(partitions.length, REQUESTS_AT + operations.length);
    let next = 0;
    for (const load of partitions) {
      rows[next++] = load.partition;
      rows[next++] = Number(load.status === "primary");
      for (const amount of AMOUNTS) rows[next++] = load[amount];
      for (let slot = 0; slot < operations.length; slot++) rows[next++] = load.requests[slot] ?? 0;
    }
    const counted = this.#latencies.renew(latencies.length, bounds.length + 2);
    next = 0;
    for (const { tableId, operation, counts } of latencies) {
      if (!this.#names.includes(operation)) this.#names.push(operation);
      counted[next++] = this.#latencyOf(tableId, operation);
      for (let bound = 0; bound <= bounds.length; bound++) counted[next++] = counts[bound] ?? 0;
    }
  }

  /** Where a partition stands, see {@link NumberRows.find}. */
  find(partition: PartitionId, guess: number): number {
    return this.#partitions.find(partition, guess);
  }

  /** One of {@link AMOUNTS}, by its index. */
  amount(place: number, index: number): number {
    return this.#partitions.at(place, AMOUNTS_AT + index);
  }

  /** Requests of one operation, by its slot. */
  requests(place: number, slot: number): number {
    return this.#partitions.at(place, REQUESTS_AT + slot);
  }

  /** How many requests of an operation took how long; `undefined`: there were none. @param guess As for {@link find} */
  counts(tableId: TableId, operation: string, guess: number): Float64Array | undefined {
    const place = this.#latencies.find(this.#latencyOf(tableId, operation), guess);
    return place === -1 ? undefined : this.#latencies.rest(place, 1);
  }

  /** Tables that had a replica there. */
  tables(): Set<TableId> {
    const tables = new Set<TableId>();
    for (let i = 0; i < this.#partitions.length; i++) {
      tables.add(tableOf(this.#partitions.at(i, 0)));
    }
    return tables;
  }

  /** Partitions that are led there. */
  *led(): Generator<PartitionId> {
    for (let i = 0; i < this.#partitions.length; i++) {
      if (this.#partitions.at(i, 1) === 1) yield this.#partitions.at(i, 0);
    }
  }

  #latencyOf(tableId: TableId, operation: string): number {
    return tableId * OPERATIONS_MAX + this.#names.indexOf(operation);
  }
}

/**
 * Rows of numbers in one array that is used again, found by their first number: a thousand servers tell of 300,000 replicas and
 * 400,000 latencies, and that many objects, new in every round, are 500 MB which only full collections give back.
 */
class NumberRows {
  #numbers = new Float64Array(0);
  #width = 1;
  #length = 0;
  /** Where each row stands, by its first number: made when rows are looked for in another order than theirs. */
  #places: Map<number, number> | undefined;

  /** How many rows there are. */
  get length(): number {
    return this.#length;
  }

  /** Forgets all rows. @returns The array for new ones, one after the other. */
  renew(length: number, width: number): Float64Array {
    const size = length * width;
    if (this.#numbers.length < size) this.#numbers = new Float64Array(size);
    this.#length = length;
    this.#width = width;
    this.#places = undefined;
    return this.#numbers;
  }

  at(row: number, column: number): number {
    return this.#numbers[row * this.#width + column]!;
  }

  /** What stands in a row from a column on. */
  rest(row: number, column: number): Float64Array {
    return this.#numbers.subarray(row * this.#width + column, (row + 1) * this.#width);
  }

  /**
   * The row that begins with this number; -1: there is none.
   *
   * @param guess Where it stands if nothing has changed its place.
   */
  find(first: number, guess: number): number {
    if (guess < this.#length && this.at(guess, 0) === first) return guess;
    if (this.#places === undefined) {
      this.#places = new Map();
      for (let row = 0; row < this.#length; row++) this.#places.set(this.at(row, 0), row);
    }
    return this.#places.get(first) ?? -1;
  }
}

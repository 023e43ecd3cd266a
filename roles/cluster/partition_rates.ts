// What happened per second in each partition, summed over all servers that answered for it: as numbers in arrays, because
// there may be a million partitions.

import { isWriteOperation } from "../../src/schema/messages/registry.ts";
import {
  indexOf,
  type PartitionId,
  partitionId,
  type TableId,
  tableOf,
} from "../../src/base/ids.ts";
import { type LoadPair, noRates, type Rates, secondsBetween } from "./load_rates.ts";
import { AMOUNTS } from "./packed_load.ts";

/** A number for each partition of a table, by index; those that are missing at the end are 0. */
type Column = Float64Array;

/** Those of one table. */
class Columns {
  /** 1 = a server has answered for the partition. */
  known: Column = NOTHING;
  /** By operation; only those that happened. */
  readonly operations = new Map<string, Column>();
  /** In the order of {@link AMOUNTS}. */
  readonly amounts: Column[] = AMOUNTS.map(() => NOTHING);

  addRequests(operation: string, index: number, rate: number): void {
    const column = this.operations.get(operation) ?? NOTHING;
    const sum = added(column, index, rate);
    if (sum !== column) this.operations.set(operation, sum);
  }
}

const NOTHING: Column = new Float64Array(0);
/** Partitions for which a column has room at least. */
const ROOM_MIN = 16;

/** See the file comment. */
export class PartitionRates {
  readonly #tables = new Map<TableId, Columns>();

  /** Between the two answers of each shard. */
  static of(pairs: Iterable<LoadPair>): PartitionRates {
    const rates = new PartitionRates();
    for (const pair of pairs) rates.add(pair);
    return rates;
  }

  /** Of which a server has told something. */
  get tables(): Iterable<TableId> {
    return this.#tables.keys();
  }

  /** Adds what one shard tells. A replica that was not there before counts from zero, as its server does. */
  add(pair: LoadPair): void {
    const seconds = secondsBetween(pair);
    if (seconds === 0) return;
    const before = pair.before!;
    const { partitions, operations } = pair.after;
    for (let guess = 0; guess < partitions.length; guess++) {
      const load = partitions[guess]!;
      const table = this.#tableOf(load.partition);
      const index = indexOf(load.partition);
      const place = before.find(load.partition, guess);
      if (table.known[index] !== 1) table.known = added(table.known, index, 1);
      for (let slot = 0; slot < operations.length; slot++) {
        const past = place < 0 ? 0 : before.requests(place, slot);
        const grown = (load.requests[slot] ?? 0) - past;
        if (grown > 0 && operations[slot] !== "") {
          table.addRequests(operations[slot]!, index, grown / seconds);
        }
      }
      for (let i = 0; i < AMOUNTS.length; i++) {
        const grown = load[AMOUNTS[i]!] - (place < 0 ? 0 : before.amount(place, i));
        if (grown > 0) table.amounts[i] = added(table.amounts[i]!, index, grown / seconds);
      }
    }
  }

  /** Of one partition; `undefined`: no server has answered for it. */
  get(partition: PartitionId): Rates | undefined {
    const table = this.#tables.get(tableOf(partition));
    const index = indexOf(partition);
    if (table?.known[index] !== 1) return undefined;
    return ratesOf(table, (column) => column[index] ?? 0);
  }

  /** Of all partitions of a table that a server has answered for. */
  *ofTable(tableId: TableId): Generator<[PartitionId, Rates]> {
    for (const index of this.#tables.get(tableId)?.known.keys() ?? []) {
      const partition = partitionId(tableId, index);
      const rates = this.get(partition);
      if (rates !== undefined) yield [partition, rates];
    }
  }

  /** Of a table as a whole. */
  sumOf(tableId: TableId): Rates {
    const table = this.#tables.get(tableId);
    return table === undefined ? noRates() : ratesOf(table, sumOf);
  }

  /** Reads or writes of each partition of a table, by index; NaN: no server has answered for it. */
  requestsOf(tableId: TableId, kind: "read" | "write"): Float64Array {
    const { known, operations } = this.#tables.get(tableId) ?? new Columns();
    const rates = new Float64Array(known.length);
    for (const [operation, column] of operations) {
      if (isWriteOperation(operation) !== (kind === "write")) continue;
      for (let i = 0; i < column.length; i++) rates[i]! += column[i]!;
    }
    return rates.map((rate, i) => known[i] === 1 ? rate : NaN);
  }

  #tableOf(partition: PartitionId): Columns {
    const tableId = tableOf(partition);
    let table = this.#tables.get(tableId);
    if (table === undefined) this.#tables.set(tableId, table = new Columns());
    return table;
  }
}

function ratesOf({ operations, amounts }: Columns, value: (column: Column) => number): Rates {
  const rates = noRates();
  for (const [operation, column] of operations) {
    const rate = value(column);
    if (rate > 0) rates.operations.set(operation, rate);
  }
  for (const [i, amount] of AMOUNTS.entries()) rates[amount] = value(amounts[i]!);
  return rates;
}

function sumOf(column: Column): number {
  let sum = 0;
  for (let i = 0; i < column.length; i++) sum += column[i]!;
  return sum;
}

/** The column with more in one place: another one if it had no room for it. */
function added(column: Column, index: number, more: number): Column {
  let grown = column;
  if (index >= column.length) {
    grown = new Float64Array(Math.max(ROOM_MIN, 2 * column.length, index + 1));
    grown.set(column);
  }
  grown[index]! += more;
  return grown;
}

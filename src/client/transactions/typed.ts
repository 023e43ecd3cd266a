// Typed tables inside transactions: `tx.table(users)` applies the codec of `users` to the transaction's reads and writes.

import { invalidArgument, typeName } from "../failures.ts";
import type { Data } from "../options.ts";
import type {
  RawTransaction,
  TransactionRange,
  TransactionSetOptions,
  TransactionTable,
} from "./workspace.ts";
import { TypedTable } from "../typed/typed_table.ts";
import type { Entry, KeyBound, KeyInput } from "../typed/types.ts";

/** One run of the callback of `cluster.transact`. */
export interface Transaction {
  /**
   * Returns a table as part of this transaction. A typed table keeps its codec and its compression. A table that is given by
   * name takes and returns values as they are stored.
   */
  table<Value, Sort, Hash>(
    table: TypedTable<Value, Sort, Hash>,
  ): TypedTransactionTable<Value, Sort, Hash>;
  table(name: string): TransactionTable;
}

/** A range for `getRange`. */
export interface TypedTransactionRange<Sort = string>
  extends Omit<TransactionRange, "start" | "stop"> {
  /** @default the first sort key */
  readonly start?: KeyBound<Sort>;
  /** @default after the last sort key */
  readonly stop?: KeyBound<Sort>;
}

/** A typed table inside a transaction. Reads include the transaction's own writes, which others see only after the commit. */
export interface TypedTransactionTable<Value, Sort = string, Hash = string> {
  /** Returns the value of a row, or `undefined` if the row does not exist. */
  get(hashKey: KeyInput<Hash>, sortKey: KeyInput<Sort>): Promise<Value | undefined>;
  /** Returns the rows of a range of sort keys. A concurrent insert into the range is a conflict, so there are no phantoms. */
  getRange(
    hashKey: KeyInput<Hash>,
    range?: TypedTransactionRange<Sort>,
  ): Promise<Omit<Entry<Value, Sort>, "expiresAt">[]>;
  /** Returns the remaining TTL in seconds, -1 if the row has no TTL, or `undefined` if the row does not exist. */
  ttl(hashKey: KeyInput<Hash>, sortKey: KeyInput<Sort>): Promise<number | undefined>;
  /** Writes a row, and replaces its TTL unless `keepTtl` is set. */
  set(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    value: Value,
    options?: TransactionSetOptions,
  ): void;
  /** Deletes a row. */
  del(hashKey: KeyInput<Hash>, sortKey: KeyInput<Sort>): void;
  /** Adds to an integer, as `table.incr` does. It does not read the row, so it causes no conflict. */
  incr(
    hashKey: KeyInput<Hash>,
    sortKey: KeyInput<Sort>,
    by?: bigint | number,
    options?: { readonly ttl?: number },
  ): void;
}

/** Lets a transaction accept the typed tables of the cluster with these meta addresses. */
export function withTypedTables(raw: RawTransaction, meta: readonly string[]): Transaction {
  const table = (which: string | TypedTable<unknown>) =>
    typeof which === "string" ? raw.table(which) : typedInTransaction(which, raw, meta);
  return { table: table as Transaction["table"] };
}

/**
 * Applies a table's codec and compression to the same table inside a transaction.
 *
 * @throws {StoreError} INVALID_ARGUMENT if it is not a typed table of this cluster
 */
function typedInTransaction<Value, Sort, Hash>(
  table: TypedTable<Value, Sort, Hash>,
  transaction: RawTransaction,
  meta: readonly string[],
): TypedTransactionTable<Value, Sort, Hash> {
  if (!(table instanceof TypedTable)) {
    throw invalidArgument(
      "table",
      `must be a name or a table with a codec, got ${typeName(table)}`,
    );
  }
  if (table.meta.length > 0 && !table.meta.some((address) => meta.includes(address))) {
    throw invalidArgument(
      "table",
      `"${table.name}" belongs to the cluster at ${
        table.meta.join(",")
      }, but the transaction runs in the cluster at ${meta.join(",")}`,
    );
  }
  const { codec, zstd } = table;
  const raw = transaction.table(table.name);
  return {
    async get(hashKey, sortKey) {
      const row = { hashKey: hashKey as Data, sortKey: codec.encodeSortKey(sortKey) };
      const stored = await raw.get(row.hashKey, row.sortKey);
      return stored && codec.decodeValue(zstd?.unpack(stored) ?? stored, row);
    },
    async getRange(hashKey, range = {}) {
      const rows = await raw.getRange(hashKey as Data, codec.encodeRange<TransactionRange>(range));
      return (zstd?.unpackRows(rows) ?? rows).map((row) => codec.decodeEntry(hashKey as Data, row));
    },
    async ttl(hashKey, sortKey) {
      return await raw.ttl(hashKey as Data, codec.encodeSortKey(sortKey));
    },
    set(hashKey, sortKey, value, options) {
      const encoded = codec.encodeValue(value);
      raw.set(
        hashKey as Data,
        codec.encodeSortKey(sortKey),
        zstd?.pack(encoded) ?? encoded,
        options,
      );
    },
    del: (hashKey, sortKey) => raw.del(hashKey as Data, codec.encodeSortKey(sortKey)),
    incr(hashKey, sortKey, by, options) {
      codec.needDecimalText("incr");
      if (zstd !== undefined) {
        throw invalidArgument("compression", 'is "zstd", but incr works on numbers stored as text');
      }
      raw.incr(hashKey as Data, codec.encodeSortKey(sortKey), by, options);
    },
  };
}

// One cluster as seen by an application: hands out tables and the administration, owns what they share.
// It works with any RpcClient; mod.ts gives it the real one.

import { sleep } from "../base/async.ts";
import { type Clock, systemClock } from "../base/clock.ts";
import { Err, StoreError } from "../base/errors.ts";
import type { RpcClient } from "../rpc/contract.ts";
import { Admin } from "./admin.ts";
import { TableState } from "./calls/call.ts";
import { Executor } from "./calls/execute.ts";
import { type TraceOptions, Tracing } from "./calls/tracing.ts";
import { invalidArgument } from "./failures.ts";
import type { KnownServers } from "./routes/known_servers.ts";
import { MetaClient } from "./routes/meta_client.ts";
import { checkOptions, type NamesOf } from "./option_names.ts";
import { type ClientLog, toHedgeMs, toTimeoutMs } from "./options.ts";
import type { RedisSupport } from "./redis/support.ts";
import { Resolver } from "./routes/resolver.ts";
import { Table } from "./table.ts";
import type { ApartCommands } from "./redis/cross_partition.ts";
import type { TransactionRows, TransactionWrite } from "./transactions/steps.ts";
import * as transactions from "./transactions/transaction.ts";
import { Transactor } from "./transactions/transactor.ts";
import type { Codec, CodecName } from "./typed/codecs.ts";
import type { OrderedKey } from "./typed/ordered_keys.ts";
import { type KeyFormat, RowCodec } from "./typed/row_codec.ts";
import { TypedTable } from "./typed/typed_table.ts";
import { ZstdValues } from "./zstd_values.ts";
import type { TransactionPart } from "../schema/messages/transaction_records.ts";

const TIMEOUT_MS = 5000;
const DRAIN_POLL_MS = 5;

/** Options of a cluster other than its security settings. */
export interface ClusterOptions {
  /** Addresses of meta servers as "host:port". One is enough to find the leader. */
  readonly meta: readonly string[];
  /**
   * Addresses of replica servers as "host:port", which provide routes while no meta server leads. Only a client that starts
   * during such an outage needs them, because it learns others from its routes. @default none
   */
  readonly servers?: readonly string[];
  /** Timeout of a call in milliseconds, including retries. @default 5000 */
  readonly timeoutMs?: number;
  /** Applies each write at most once, however often the client retries it. @default true */
  readonly exactlyOnce?: boolean;
  /** Receives the client's log messages as `(level, message, details)`. @default none */
  readonly log?: ClientLog;
  /** Reports slow calls and what they waited for. @default off */
  readonly trace?: TraceOptions;
}

export const CLUSTER_OPTIONS: NamesOf<ClusterOptions> = {
  meta: true,
  servers: true,
  timeoutMs: true,
  exactlyOnce: true,
  log: true,
  trace: true,
};

/** Options of `close`. */
export interface CloseOptions {
  /**
   * How long to wait for pending reads, writes and transactions, in milliseconds. Calls are still accepted meanwhile. Scans,
   * change feeds and administration are not awaited. @default 0
   */
  readonly graceMs?: number | undefined;
}

const CLOSE_OPTIONS: NamesOf<CloseOptions> = { graceMs: true };

/** Options of one table. */
export interface TableOptions {
  /** Timeout of a call in milliseconds. @default the cluster's */
  readonly timeoutMs?: number;
  /** Applies each write at most once. @default the cluster's */
  readonly exactlyOnce?: boolean;
  /**
   * Also sends a read to a secondary if it has no response after this many milliseconds, so the
   * result may be stale. 0 disables hedging. @default 0
   */
  readonly hedgeAfterMs?: number;
  /**
   * "zstd" compresses each value, as the Java client of Apache Pegasus does. Uncompressed values
   * remain readable. It requires Node.js 22.15 or Deno 2.7. @default "none"
   */
  readonly compression?: "none" | "zstd";
}

/** Options of a table with a codec. */
export interface TypedTableOptions<ValueCodec = CodecName | Codec<unknown>> extends TableOptions {
  /** How values are stored: "json", "text", "msgpack", or an object with `encode` and `decode`. */
  readonly codec: ValueCodec;
  /**
   * "text": keys are strings. "bytes": keys are returned as bytes. "ordered": hash keys are strings, and sort keys are numbers,
   * dates, tuples and the like, which sort by value.
   *
   * @default "text"
   */
  readonly keys?: KeyFormat;
}

type TextValues = TypedTableOptions<"text">;
type Values<Value> = TypedTableOptions<"json" | "msgpack" | Codec<Value>>;
type TextKeys = { readonly keys?: "text" };
type OrderedKeys = { readonly keys: "ordered" };
type ByteKeys = { readonly keys: "bytes" };

const TABLE_OPTIONS: NamesOf<TypedTableOptions> = {
  codec: true,
  keys: true,
  timeoutMs: true,
  exactlyOnce: true,
  hedgeAfterMs: true,
  compression: true,
};

/**
 * A connection to a cluster, as `openCluster` returns it. Its sockets keep the process alive until
 * it is closed.
 */
export class Cluster {
  /** Administers tables, servers, users, backups and replication. */
  readonly admin: Admin;
  readonly #rpc: RpcClient;
  readonly #options: ClusterOptions;
  readonly #clock: Clock;
  readonly #log: ClientLog;
  readonly #meta: MetaClient;
  readonly #executor: Executor;
  readonly #tables = new Map<string, TableState>();
  readonly #transactor: Transactor;
  readonly #apart: (redis: RedisSupport) => ApartCommands;
  #closed = false;

  /**
   * @throws {StoreError} INVALID_ARGUMENT if an option is wrong
   *
   * @internal
   */
  constructor(rpc: RpcClient, options: ClusterOptions, clock: Clock = systemClock) {
    const timeoutMs = toTimeoutMs(options.timeoutMs ?? TIMEOUT_MS);
    this.#rpc = rpc;
    this.#options = options;
    this.#clock = clock;
    this.#log = harmless(options.log ?? (() => {}));
    this.#meta = new MetaClient(rpc, options.meta, clock, this.#log, options.servers);
    const tracing = new Tracing(options.trace, clock, this.#log);
    this.#executor = new Executor(rpc, clock, this.#log, tracing);
    this.#transactor = new Transactor(this.#executor);
    let apart: ApartCommands | undefined;
    this.#apart = (redis) => apart ??= new redis.ApartCommands(this.#transactor);
    // Changes of the cluster may take longer than operations on rows; finding a server may not.
    const patience = { timeoutMs: Math.max(timeoutMs, TIMEOUT_MS), findMs: timeoutMs };
    this.admin = new Admin(this.#meta, rpc, clock, patience);
  }

  /**
   * The replica servers that this client has heard of.
   *
   * @internal
   */
  get servers(): KnownServers {
    return this.#meta.servers;
  }

  /**
   * Returns a table by name. With a `codec` it is a `TypedTable`; without one it is a `Table`, which returns bytes. Nothing
   * is sent, so a missing table is reported by its first call.
   *
   * @throws {StoreError} INVALID_ARGUMENT if an option is invalid.
   */
  table<Value extends string = string>(
    name: string,
    options: TextValues & TextKeys,
  ): TypedTable<Value>;
  table<Value = unknown>(name: string, options: Values<Value> & TextKeys): TypedTable<Value>;
  table<Value extends string = string, Sort extends OrderedKey = OrderedKey>(
    name: string,
    options: TextValues & OrderedKeys,
  ): TypedTable<Value, Sort>;
  table<Value = unknown, Sort extends OrderedKey = OrderedKey>(
    name: string,
    options: Values<Value> & OrderedKeys,
  ): TypedTable<Value, Sort>;
  table<Value extends string = string>(
    name: string,
    options: TextValues & ByteKeys,
  ): TypedTable<Value, Uint8Array, Uint8Array>;
  table<Value = unknown>(
    name: string,
    options: Values<Value> & ByteKeys,
  ): TypedTable<Value, Uint8Array, Uint8Array>;
  table(name: string, options?: TableOptions & { readonly codec?: undefined }): Table;
  table(
    name: string,
    options: Partial<TypedTableOptions<CodecName | Codec<unknown> | undefined>> = {},
  ): unknown {
    if (this.#closed) throw new StoreError(Err.CLOSED, "The cluster is closed");
    checkOptions("table", options, TABLE_OPTIONS);
    const timeoutMs = toTimeoutMs(options.timeoutMs ?? this.#options.timeoutMs ?? TIMEOUT_MS);
    const state = this.#state(name);
    const defaults = {
      timeoutMs,
      exactlyOnce: options.exactlyOnce ?? this.#options.exactlyOnce ?? true,
      hedgeAfterMs: toHedgeMs(options.hedgeAfterMs ?? 0),
    };
    const zstd = toZstd(options.compression ?? "none");
    const table = new Table(this, this.#executor, this.#apart, state, defaults, zstd);
    const { codec, keys } = options;
    if (codec !== undefined) {
      return new TypedTable(
        table,
        new RowCodec(name, codec, keys ?? "text"),
        zstd,
        this.#options.meta,
      );
    }
    if (keys !== undefined) throw invalidArgument("keys", 'requires the option "codec"');
    return table;
  }

  #state(name: string): TableState {
    let state = this.#tables.get(name);
    if (state === undefined) {
      state = new TableState(name, new Resolver(name, this.#meta, this.#clock, this.#log));
      this.#tables.set(name, state);
    }
    return state;
  }

  /**
   * Runs a function as a serializable transaction over any hash keys and tables, and returns its
   * result. After a conflict the function runs again, so it should have no other side effects.
   *
   * @throws {StoreError} If the transaction could not commit before its deadline. An exception of
   * the function is passed on, and nothing is written.
   */
  transact<T>(
    act: (transaction: transactions.Transaction) => Promise<T> | T,
    options?: transactions.TransactionOptions,
  ): Promise<T> {
    return this.#executor.track(transactions.transact(this.#transactions(), act, options));
  }

  /**
   * Changes rows of up to 100,000 hash keys in any tables atomically, if all checks hold. It takes
   * values as they are stored; use `transact` for typed tables.
   *
   * @throws {StoreError} CONFLICT if a check fails. Nothing is written then.
   */
  async write(
    writes: readonly TransactionWrite[],
    options?: transactions.TransactionOptions,
  ): Promise<void> {
    await this.#executor.track(transactions.write(this.#transactions(), writes, options));
  }

  /**
   * {@link write} for one hash key, with exact expiry times and version checks.
   *
   * @returns False if a check did not hold.
   * @internal
   */
  async writePart(table: string, part: TransactionPart, timeoutMs: number): Promise<boolean> {
    const home = this.#transactions();
    return await transactions.writePart(home, { table: home.table(table), part }, timeoutMs);
  }

  /**
   * Reads rows of several hash keys and tables from one snapshot. It returns values as they are
   * stored; use `transact` for typed tables.
   *
   * @returns For each hash key, one value per sort key.
   */
  async read(
    rows: readonly TransactionRows[],
    options?: transactions.TransactionOptions,
  ): Promise<(Uint8Array | undefined)[][]> {
    return await this.#executor.track(transactions.read(this.#transactions(), rows, options));
  }

  #transactions(): transactions.TransactionHome {
    if (this.#closed) throw new StoreError(Err.CLOSED, "The cluster is closed");
    const timeoutMs = toTimeoutMs(this.#options.timeoutMs ?? TIMEOUT_MS);
    return {
      transactor: this.#transactor,
      timeoutMs,
      meta: this.#options.meta,
      table: (name) => this.#state(name),
    };
  }

  /**
   * Closes all connections. Calls that are still pending after `graceMs` fail, and their `outcome` states whether they may have
   * been applied. `await using` calls it at the end of the block.
   */
  async close(options: CloseOptions = {}): Promise<void> {
    const deadline = this.#executor.now() + graceOf(options);
    // Polling from a timer also sees a call that follows an awaited one.
    while (!this.#closed && this.#executor.now() < deadline) {
      await sleep(DRAIN_POLL_MS);
      if (!this.#executor.isBusy) break;
    }
    if (this.#closed) return;
    this.#closed = true;
    this.#meta.close();
    this.#executor.close();
    for (const table of this.#tables.values()) this.#executor.closeSessions(table);
    await this.#rpc.close();
  }

  /** `await using cluster = openCluster(...)` closes it at the end of the block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** A bound `close` may be an event listener or a test hook, so an argument without `graceMs` is ignored. */
function graceOf(options: CloseOptions | undefined): number {
  if (options?.graceMs === undefined) return 0;
  checkOptions("close", options, CLOSE_OPTIONS);
  const { graceMs } = options;
  if (typeof graceMs === "number" && graceMs >= 0) return graceMs;
  throw invalidArgument("graceMs", `is ${graceMs}, expected a number of milliseconds from 0`);
}

/** @throws {StoreError} INVALID_ARGUMENT if it is another form, or one that this runtime does not have */
function toZstd(compression: string): ZstdValues | undefined {
  if (compression === "none") return undefined;
  if (compression === "zstd") return new ZstdValues();
  throw invalidArgument("compression", `is "${compression}", expected "none" or "zstd"`);
}

/** A log that throws must not end what it was told about: operations would wait for ever. */
function harmless(log: ClientLog): ClientLog {
  return (level, message, details) => {
    try {
      log(level, message, details);
    } catch {
      // There is no caller to tell.
    }
  };
}

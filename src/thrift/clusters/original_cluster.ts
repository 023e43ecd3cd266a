// A cluster that speaks the protocol of Apache Pegasus, as a client of it: its tables, where their partitions are, and their
// rows; and writes of this cluster for it. Whatever is asked may be repeated. docs/internals/duplication.md, "Clusters of Apache
// Pegasus".

import { Err, StoreError } from "../../base/errors.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../schema/key_format.ts";
import { APP_INFO } from "../admin/tables.ts";
import { unpacked } from "../addresses.ts";
import { Status } from "../errors.ts";
import {
  bool,
  errorName,
  hostPort,
  i32,
  i64,
  type Kind,
  list,
  map,
  type Of,
  optional,
  struct,
  text,
} from "../fields.ts";
import { CONFIG_FIELDS } from "../routing.ts";
import { SHIP, writeOf } from "./shipping.ts";
import { blob, type Conversation, META, OriginalLink, refusalOf } from "./link.ts";

const LIST_TABLES = {
  name: "RPC_CM_LIST_APPS",
  request: struct({ status: [1, i32] }),
  response: struct({ err: [1, errorName], tables: [2, list(APP_INFO)] }),
};
const AVAILABLE = 1;

const ROUTES = {
  name: "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX",
  request: struct({ table: [1, text], indices: [2, list(i32)] }),
  response: struct({
    err: [1, errorName],
    tableId: [2, i32],
    partitionCount: [3, i32],
    isStateful: [4, bool],
    partitions: [
      5,
      list(struct({
        ...CONFIG_FIELDS,
        // Newer servers tell names, too.
        hostPrimary: [9, optional(hostPort)],
        hostSecondaries: [10, list(hostPort)],
        hostLastDrops: [11, list(hostPort)],
      })),
    ],
  }),
};

const DUPLICATIONS = {
  name: "RPC_CM_QUERY_DUPLICATION",
  request: struct({ table: [1, text] }),
  response: struct({
    err: [1, errorName],
    tableId: [3, i32],
    entries: [
      4,
      list(struct({
        id: [1, i32],
        status: [2, i32],
        cluster: [3, text],
        createdAt: [4, i64],
        confirmed: [5, map(i32, i64)],
        failMode: [7, optional(i32)],
        table: [8, optional(text)],
      })),
    ],
  }),
};
/** The status of a duplication that ships the log, and of one that has ended. */
const SHIPS_LOG = 3;
const REMOVED = 5;

const KEY_VALUE = struct({ key: [1, blob], value: [2, blob], expireTs: [3, optional(i32)] });
/** Contexts are no numbers that must be safe. */
const context: Kind<bigint> = {
  ...i64,
  absent: () => -1n,
  read: (from) => from.i64(),
  write: (to, value) => to.i64(value),
};
const BATCH = struct({ error: [1, i32], rows: [2, list(KEY_VALUE)], context: [3, context] });
const OPEN_SCAN = {
  name: "RPC_RRDB_RRDB_GET_SCANNER",
  request: struct({
    startKey: [1, blob],
    stopKey: [2, blob],
    startInclusive: [3, bool],
    stopInclusive: [4, bool],
    batchSize: [5, i32],
    noValue: [6, bool],
    hashKeyFilter: [7, i32],
    hashKeyPattern: [8, blob],
    sortKeyFilter: [9, i32],
    sortKeyPattern: [10, blob],
    /** Rows that belong to another partition since a split are left out. */
    validates: [11, bool],
    returnExpireTs: [12, bool],
    fullScan: [13, bool],
  }),
  response: BATCH,
};
const SCAN = {
  name: "RPC_RRDB_RRDB_SCAN",
  request: struct({ context: [1, context] }),
  response: BATCH,
};

export type OriginalTableInfo = Of<typeof APP_INFO>;

/** A row as it is there. */
export interface OriginalRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Seconds since 2016; 0 = never. */
  readonly expireTs: number;
}

/** Rows of a partition in the order of their keys, behind those of before. */
export interface RowBatch {
  readonly rows: readonly OriginalRow[];
  /** Names where the scan goes on; absent: it begins anew behind these rows. */
  readonly next?: bigint;
  /** They were the last ones. */
  readonly isLast: boolean;
}

interface Routes {
  readonly tableId: number;
  readonly partitionCount: number;
  /** "host:port" by partition; "" = it is served by none. */
  readonly primaries: readonly string[];
}

const CALL_MS = 10_000;
const CONNECT_MS = 3000;
const PAUSE_MS = 200;
/** Meta servers are asked in turn so often. */
const ROUNDS = 5;
/** The original takes 1 MiB at a time, unless told otherwise. */
const SHIP_BYTES = 128 * 1024;
const NO_ADDRESS = 0n;

/** See the file comment. */
export class OriginalCluster {
  readonly #metas: readonly string[];
  readonly #links = new Map<string, Promise<OriginalLink>>();
  readonly #routes = new Map<string, Promise<Routes>>();
  #leader: string;

  readonly #check: (address: string) => void;

  /** @param metas "host:port" of its meta servers. @param check Throws if an address must not be dialed. */
  constructor(metas: readonly string[], check: (address: string) => void = () => {}) {
    this.#metas = metas;
    this.#check = check;
    this.#leader = metas[0]!;
  }

  /** Tables that are served. @throws {StoreError} */
  async tables(): Promise<readonly OriginalTableInfo[]> {
    return (await this.#askMeta(LIST_TABLES, { status: AVAILABLE })).tables;
  }

  /**
   * How many partitions ship their log to the cluster that is called `name` there.
   *
   * @returns `undefined`: it does not tell.
   */
  async shipping(table: string, name: string): Promise<number | undefined> {
    try {
      const { entries } = await this.#askMeta(DUPLICATIONS, { table });
      const found = entries.find(({ cluster, status }) => cluster === name && status === SHIPS_LOG);
      return found === undefined ? 0 : found.confirmed.size;
    } catch (error) {
      if (error instanceof StoreError && error.code === Err.HANDLER_NOT_FOUND) return undefined;
      throw error;
    }
  }

  /**
   * Whether the table has a duplication to the cluster that is called `name` there. One that is
   * paused or still copies rows counts: it keeps the log, too. @throws {StoreError}
   */
  async hasDuplication(table: string, name: string): Promise<boolean> {
    const { entries } = await this.#askMeta(DUPLICATIONS, { table });
    return entries.some(({ cluster, status }) => cluster === name && status !== REMOVED);
  }

  /** Rows of a partition behind a key; empty = from the first one on. @throws {StoreError} */
  async scan(
    table: string,
    index: number,
    after: Uint8Array,
    batchSize: number,
  ): Promise<RowBatch> {
    const isFirst = after.length === 0;
    return await this.#read(table, index, OPEN_SCAN, {
      ...OPEN_SCAN.request.absent(),
      startKey: isFirst ? USER_KEYS_START : after,
      stopKey: USER_KEYS_END,
      startInclusive: isFirst,
      batchSize,
      validates: true,
      returnExpireTs: true,
      fullScan: true,
    });
  }

  /** One row; `undefined`: there is none. @throws {StoreError} */
  async row(table: string, index: number, key: Uint8Array): Promise<OriginalRow | undefined> {
    const range = { startKey: key, stopKey: key, startInclusive: true, stopInclusive: true };
    const request = { ...OPEN_SCAN.request.absent(), ...range, batchSize: 1, returnExpireTs: true };
    return (await this.#read(table, index, OPEN_SCAN, request)).rows[0];
  }

  /** What follows in a scan; each place can be used once. @throws {StoreError} SCAN_CONTEXT_LOST: begin again behind the last row */
  async next(table: string, index: number, place: bigint): Promise<RowBatch> {
    return await this.#read(table, index, SCAN, { context: place });
  }

  /** How many partitions a table has. @throws {StoreError} */
  async partitionCount(table: string): Promise<number> {
    this.#routes.delete(table);
    return (await this.#routesOf(table)).partitionCount;
  }

  /**
   * Ships rows to a partition, as the duplication of Apache Pegasus does.
   *
   * @param self Id of this cluster.
   * @throws {StoreError} Some may have been taken then: sending them again is harmless
   */
  async ship(
    table: string,
    index: number,
    rows: readonly { readonly key: Uint8Array; readonly value: Uint8Array }[],
    self: number,
  ): Promise<void> {
    for (let at = 0; at < rows.length;) {
      const entries = [writeOf(rows[at++]!, self)];
      let bytes = entries[0]!.raw.length;
      for (; at < rows.length; at++) {
        const entry = writeOf(rows[at]!, self);
        bytes += entry.raw.length;
        if (bytes > SHIP_BYTES) break;
        entries.push(entry);
      }
      const { error, hint } = await this.#call(table, index, SHIP, { entries });
      if (error === Status.OK) continue;
      const why = hint === "" ? `storage status ${error}` : hint;
      throw new StoreError(Err.TRY_AGAIN, `The other cluster refuses writes: ${why}`);
    }
  }

  async close(): Promise<void> {
    const links = [...this.#links.values()];
    this.#links.clear();
    for (const link of links) await link.then((one) => one.close(), () => {});
  }

  async #read<Q>(
    table: string,
    index: number,
    conversation: Conversation<Q, Of<typeof BATCH>>,
    request: Q,
  ): Promise<RowBatch> {
    return batchOf(await this.#call(table, index, conversation, request));
  }

  async #call<Q, A>(
    table: string,
    index: number,
    conversation: Conversation<Q, A>,
    request: Q,
  ): Promise<A> {
    const routes = await this.#routesOf(table);
    const primary = routes.primaries[index] ?? "";
    try {
      if (primary === "") throw refusalOf("ERR_INVALID_STATE", `No server leads ${table}.${index}`);
      const link = await this.#linkTo(primary);
      const to = { tableId: routes.tableId, index, hash: BigInt(index) };
      return await link.call(conversation, to, request, CALL_MS);
    } catch (error) {
      // It may have moved.
      this.#routes.delete(table);
      throw error;
    }
  }

  #routesOf(table: string): Promise<Routes> {
    let routes = this.#routes.get(table);
    if (routes === undefined) {
      routes = this.#askMeta(ROUTES, { table, indices: [] }).then((answer) => {
        const { tableId, partitionCount, partitions } = answer;
        const primaries = Array<string>(partitionCount).fill("");
        for (const { pid, ballot, primary } of partitions) {
          // Below 0: the half of a split that does not exist yet.
          if (primary !== NO_ADDRESS && ballot >= 0) primaries[pid.index] = unpacked(primary);
        }
        return { tableId, partitionCount, primaries };
      });
      routes.catch(() => this.#routes.delete(table));
      this.#routes.set(table, routes);
    }
    return routes;
  }

  /** @throws {StoreError} What the leader refuses, or that no meta server leads */
  async #askMeta<Q, A extends { readonly err: string }>(
    conversation: Conversation<Q, A>,
    request: Q,
  ): Promise<A> {
    let last: StoreError | undefined;
    for (let tries = 0; tries < ROUNDS * this.#metas.length; tries++) {
      const address = this.#leader;
      try {
        const answer = await (await this.#linkTo(address))
          .call(conversation, META, request, CALL_MS);
        if (answer.err === "ERR_OK") return answer;
        last = refusalOf(answer.err, `${address} refuses ${conversation.name}`);
        const isFinal = last.code !== Err.INVALID_STATE;
        if (isFinal) throw last;
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        if (
          [Err.ACL_DENY, Err.APP_NOT_EXIST, Err.HANDLER_NOT_FOUND].includes(error.code as never)
        ) {
          throw error;
        }
        last = error;
      }
      const next = (this.#metas.indexOf(address) + 1) % this.#metas.length;
      this.#leader = this.#metas[next]!;
      if (next === 0) await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
    throw last!;
  }

  /** The connection to a server, opened again if it has ended. */
  async #linkTo(address: string): Promise<OriginalLink> {
    const known = this.#links.get(address);
    const link = await known?.catch(() => undefined);
    if (link?.isOpen === true) return link;
    // Another caller may have opened it meanwhile.
    const now = this.#links.get(address);
    if (now !== undefined && now !== known) return await now;
    this.#check(address);
    const opened = OriginalLink.connect(address, CONNECT_MS);
    opened.catch(() => {});
    this.#links.set(address, opened);
    return await opened;
  }
}

/** @throws {StoreError} */
function batchOf({ error, rows, context }: Of<typeof BATCH>): RowBatch {
  if (error === Status.NOT_FOUND) throw new StoreError(Err.SCAN_CONTEXT_LOST);
  // A limit stopped it: the rows are valid, and the scan goes on behind them.
  if (error !== Status.OK && error !== Status.INCOMPLETE) {
    throw new StoreError(Err.INVALID_STATE, `A scan ends with the storage status ${error}`);
  }
  const all = rows.map(({ key, value, expireTs = 0 }) => ({
    key,
    value,
    expireTs: expireTs >>> 0,
  }));
  if (context >= 0n) return { rows: all, next: context, isLast: false };
  return { rows: all, isLast: error === Status.OK };
}

// A client of an Apache Pegasus cluster: its version, tables, duplications and rows, and the writes that are shipped to it.
// Every request is safe to retry. docs/internals/duplication.md, "Apache Pegasus clusters".

import { sleep } from "../../base/async.ts";
import { EMPTY } from "../../base/bytes.ts";
import { crc64 } from "../../base/crc.ts";
import { adviceOf, Err, StoreError } from "../../base/errors.ts";
import { decodeKey, USER_KEYS_END, USER_KEYS_START } from "../../schema/key_format.ts";
import type { APP_INFO } from "../admin/tables.ts";
import { unpacked } from "../addresses.ts";
import { Status } from "../errors.ts";
import type { Of } from "../fields.ts";
import { type Conversation, META, OriginalLink, RemoteError } from "./link.ts";
import {
  AVAILABLE,
  type BATCH,
  COMMAND,
  DUPLICATIONS,
  LIST_MECHANISMS,
  LIST_TABLES,
  MECHANISMS_LISTED,
  NEGOTIATE,
  OPEN_SCAN,
  REMOVE,
  ROUTES,
  SCAN,
  SHIP,
  type ShippedRow,
  writeOf,
} from "./requests.ts";

export type OriginalTableInfo = Of<typeof APP_INFO>;

/** A release of Apache Pegasus. */
export interface OriginalVersion {
  readonly major: number;
  readonly minor: number;
}

/** Whether a server is older than 2.`minor`. One that reports no Apache Pegasus version is not. */
export function isBefore(version: OriginalVersion | undefined, minor: number): boolean {
  return version !== undefined && (version.major - 2 || version.minor - minor) < 0;
}

/** A duplication of a table in the Apache Pegasus cluster. */
export interface OriginalDuplication {
  readonly id: number;
  /** The name of its target cluster. */
  readonly cluster: string;
  /** The name of its target table. */
  readonly table: string;
  /** "checkpoint" means that it is trying to transfer RocksDB files. */
  readonly state: "starting" | "checkpoint" | "shipping" | "paused";
  /** The number of partitions whose position would survive a failover. It is reported from 2.6 on. */
  readonly confirmedCount: number | undefined;
}

/** Duplication states by number. Version 2.4 renumbered them, and the first number past a list means removed. */
const STATES = ["starting", "checkpoint", "checkpoint", "shipping", "paused"] as const;
const STATES_BEFORE_2_4 = ["starting", "shipping", "paused"] as const;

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
  readonly ballots: readonly number[];
}

const CALL_MS = 10_000;
const CONNECT_MS = 3000;
const PAUSE_MS = 200;
/** Meta servers are asked in turn so often. */
const ROUNDS = 5;
/** Well below the default max_allowed_write_size of 1 MiB. */
const SHIP_BYTES = 128 * 1024;
/** Any other context is valid. They are random, so half of all replicas return negative ones. */
const SCAN_COMPLETED = -1n;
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
   * Returns the oldest version among the meta leader and the reachable primaries of a table, or
   * `undefined` if none of them reports an Apache Pegasus version. @throws {StoreError}
   */
  async version(table: string): Promise<OriginalVersion | undefined> {
    const { primaries } = await this.#freshRoutes(table);
    const servers = [...new Set([this.#leader, ...primaries])].filter((one) => one !== "");
    const found = await Promise.all(servers.map((address) => this.#versionOf(address)));
    return found.filter((one) => one !== undefined)
      .sort((a, b) => a.major - b.major || a.minor - b.minor)[0];
  }

  async #versionOf(address: string): Promise<OriginalVersion | undefined> {
    const info = await this.#tryServer(address, COMMAND, { command: "server-info", args: [] });
    // It is a sentence up to 2.5, and JSON later.
    const match = /(?:Pegasus Server |"version":\s*")(\d+)\.(\d+)/.exec(info ?? "");
    return match === null ? undefined : { major: Number(match[1]), minor: Number(match[2]) };
  }

  /**
   * Returns the distinct values of max_allowed_write_size among the reachable primaries of a table, in
   * bytes. A server without a limit counts as `Infinity`. @throws {StoreError}
   */
  async writeSizeLimits(table: string): Promise<number[]> {
    const servers = new Set((await this.#freshRoutes(table)).primaries.filter((one) => one !== ""));
    const limits = await Promise.all([...servers].map(async (address) => {
      // With an argument, this command would write a file on the server.
      const ini = await this.#tryServer(address, COMMAND, { command: "config-dump", args: [] });
      const [, bytes] = /^max_allowed_write_size = (0x[\da-f]+|\d+)\s*$/im.exec(ini ?? "") ?? [];
      return bytes === undefined ? [] : [Number(bytes) || Infinity];
    }));
    return [...new Set(limits.flat())];
  }

  /** Whether a meta server offers a Kerberos login. If it requires one, it disconnects at any other request. */
  async offersLogin(): Promise<boolean> {
    const request = { status: LIST_MECHANISMS, message: EMPTY };
    const responses = await Promise.all(
      this.#metas.map((address) => this.#tryServer(address, NEGOTIATE, request)),
    );
    return responses.some((response) => response?.status === MECHANISMS_LISTED);
  }

  /** Returns `undefined` if the server is unreachable or refuses the request. */
  async #tryServer<Q, A>(
    address: string,
    conversation: Conversation<Q, A>,
    request: Q,
  ): Promise<A | undefined> {
    try {
      return await (await this.#linkTo(address)).call(conversation, META, request, CALL_MS);
    } catch (error) {
      if (error instanceof StoreError) return undefined;
      throw error;
    }
  }

  /** Returns the duplications of a table, without removed ones. @throws {StoreError} */
  async duplications(table: string): Promise<OriginalDuplication[]> {
    const { entries } = await this.#askMeta(DUPLICATIONS, { table });
    if (entries.length === 0) return [];
    const states = isBefore(await this.#versionOf(this.#leader), 4) ? STATES_BEFORE_2_4 : STATES;
    return entries.flatMap(({ id, cluster, status, table: target, partitions }) => {
      const state = states[status];
      const confirmedCount = partitions &&
        [...partitions.values()].filter(({ confirmed }) => confirmed >= 0).length;
      return state === undefined
        ? []
        : { id, cluster, table: target || table, state, confirmedCount };
    });
  }

  /** Deletes a row, as a client does. @throws {StoreError} */
  async remove(table: string, key: Uint8Array, timeoutMs = CALL_MS): Promise<void> {
    const { hashKey, sortKey } = decodeKey(key)!;
    // A primary aborts its process if a put or delete has any other hash than that of its key.
    const hash = crc64(hashKey.length > 0 ? hashKey : sortKey);
    const { error } = await this.#call(table, hash, REMOVE, key, timeoutMs);
    if (error === Status.OK) return;
    throw new StoreError(Err.TRY_AGAIN, `A delete failed with storage status ${error}`);
  }

  /** Returns the ballot of each partition, which changes with its members. @throws {StoreError} */
  async ballots(table: string): Promise<readonly number[]> {
    return (await this.#freshRoutes(table)).ballots;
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
    return (await this.#freshRoutes(table)).partitionCount;
  }

  /**
   * Ships rows to a partition, as the duplication of Apache Pegasus does.
   *
   * @param self The ID of this cluster.
   * @param onTooLarge Is called for a row above the servers' size limit. Unless it throws, the row is left out.
   * @throws {StoreError} Some rows may have been applied. Sending them again is harmless.
   */
  async ship(
    table: string,
    index: number,
    rows: readonly ShippedRow[],
    self: number,
    onTooLarge: (row: ShippedRow) => Promise<void>,
  ): Promise<void> {
    let bytesMax = SHIP_BYTES;
    for (let at = 0; at < rows.length;) {
      const entries = [writeOf(rows[at]!, self)];
      let bytes = entries[0]!.raw.length;
      while (at + entries.length < rows.length) {
        const entry = writeOf(rows[at + entries.length]!, self);
        if (bytes + entry.raw.length > bytesMax) break;
        bytes += entry.raw.length;
        entries.push(entry);
      }
      if (await this.#shipEntries(table, index, entries)) at += entries.length;
      else if (entries.length > 1) bytesMax = bytes / 2;
      else await onTooLarge(rows[at++]!);
    }
  }

  /** Returns false if the request is above the servers' size limit. */
  async #shipEntries(
    table: string,
    index: number,
    entries: Of<typeof SHIP.request>["entries"],
  ): Promise<boolean> {
    let response: Of<typeof SHIP.response>;
    try {
      response = await this.#call(table, index, SHIP, { entries });
    } catch (error) {
      if (error instanceof RemoteError && error.code === Err.INVALID_DATA) return false;
      throw error;
    }
    const { error, hint } = response;
    if (error === Status.OK) return true;
    const refusal = `Apache Pegasus refuses the writes: ${hint || `storage status ${error}`}`;
    if (error !== Status.INVALID_ARGUMENT) throw new StoreError(Err.TRY_AGAIN, refusal);
    // The configuration is at fault and not the rows, so the code is none that fail mode "skip" acts on.
    throw new StoreError(
      Err.OPERATION_DISABLED,
      `${refusal}. It must run 2.4 or later, and its [duplication-group] must give this cluster ` +
        `the ID ${entries[0]!.cluster}`,
    );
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

  /** @param place The index of a partition, or the hash of a key. */
  async #call<Q, A>(
    table: string,
    place: number | bigint,
    conversation: Conversation<Q, A>,
    request: Q,
    timeoutMs = CALL_MS,
  ): Promise<A> {
    const routes = await this.#routesOf(table);
    const index = typeof place === "number" ? place : Number(place % BigInt(routes.partitionCount));
    const primary = routes.primaries[index] ?? "";
    try {
      if (primary === "") {
        throw new StoreError(Err.INVALID_STATE, `${table}.${index} has no primary`);
      }
      const link = await this.#linkTo(primary);
      const to = { tableId: routes.tableId, index, hash: BigInt(place) };
      return await link.call(conversation, to, request, timeoutMs);
    } catch (error) {
      // It may have moved.
      this.#routes.delete(table);
      throw error;
    }
  }

  #freshRoutes(table: string): Promise<Routes> {
    this.#routes.delete(table);
    return this.#routesOf(table);
  }

  #routesOf(table: string): Promise<Routes> {
    let routes = this.#routes.get(table);
    if (routes === undefined) {
      routes = this.#askMeta(ROUTES, { table, indices: [] }).then((answer) => {
        const { tableId, partitionCount, partitions } = answer;
        const primaries = Array<string>(partitionCount).fill("");
        const ballots = Array<number>(partitionCount).fill(-1);
        for (const { pid, ballot, primary } of partitions) {
          // Below 0: the half of a split that does not exist yet.
          if (primary !== NO_ADDRESS && ballot >= 0) primaries[pid.index] = unpacked(primary);
          ballots[pid.index] = ballot;
        }
        return { tableId, partitionCount, primaries, ballots };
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
        // From a replica server, the same error only means that the partition has moved.
        const code = answer.err === "ERR_OBJECT_NOT_FOUND" ? Err.APP_NOT_EXIST : undefined;
        throw new RemoteError(answer.err, `${address} refused ${conversation.name}`, code);
      } catch (error) {
        if (!(error instanceof StoreError) || adviceOf(error.code) === "never") throw error;
        last = error;
      }
      const next = (this.#metas.indexOf(address) + 1) % this.#metas.length;
      this.#leader = this.#metas[next]!;
      if (next === 0) await sleep(PAUSE_MS);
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
    throw new StoreError(Err.INVALID_STATE, `A scan failed with storage status ${error}`);
  }
  const all = rows.map(({ key, value, expireTs }) => {
    if (expireTs !== undefined) return { key, value, expireTs: expireTs >>> 0 };
    throw new StoreError(
      Err.OPERATION_DISABLED,
      "A server of the source cluster does not return expiry times, so TTLs would be lost. " +
        "Upgrade all of its servers to Apache Pegasus 2.3 or later",
    );
  });
  // An incomplete response leaves the context at 0, which may be another client's.
  if (error === Status.INCOMPLETE) return { rows: all, isLast: false };
  return context === SCAN_COMPLETED
    ? { rows: all, isLast: true }
    : { rows: all, next: context, isLast: false };
}

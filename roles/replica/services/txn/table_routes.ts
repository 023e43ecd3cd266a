// Where the hash keys of open transactions are served: servers know tables by their numbers, meta tells routes by names.
// Invariant: a table counts as gone only if meta says that it was dropped, or knows one that was made later; a failure or an old
// answer proves nothing.

import { type Clock, monoOf } from "../../../../src/base/clock.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { adviceOf, Err, StoreError } from "../../../../src/base/errors.ts";
import { formatPartition, type PartitionId, type TableId } from "../../../../src/base/ids.ts";
import { MetaClient } from "../../../../src/client/routes/meta_client.ts";
import { Resolver } from "../../../../src/client/routes/resolver.ts";
import type { Route } from "../../../../src/client/routes/route_map.ts";
import type { RpcClient } from "../../../../src/rpc/contract.ts";
import { partitionIndexOf } from "../../../../src/schema/key_format.ts";
import { ListTables } from "../../../../src/schema/messages/meta_rpc.ts";
import type { TransactionParty } from "../../../../src/schema/messages/transaction_records.ts";

/** A question to meta has so long, ms. */
const ASK_MS = 2000;
const SILENT = () => {};

export type Gone = "dropped" | "removed";

/** A partition that no server leads. */
export class WithoutPrimary extends StoreError {
  constructor(readonly partition: PartitionId) {
    super(Err.INVALID_STATE, `Partition ${formatPartition(partition)} has no primary`);
  }
}

/** See the file comment. */
export class TableRoutes {
  readonly #clock: Clock;
  readonly #meta: MetaClient;
  readonly #own: string;
  readonly #tables = new Map<TableId, Resolver>();
  /** The running lookups of table names, which all transactions share. */
  readonly #opening = new Map<TableId, Promise<Resolver | Gone>>();

  /** @param own The address of this shard, which provides routes during a meta outage. */
  constructor(client: RpcClient, metas: readonly string[], clock: Clock, own: string) {
    this.#clock = clock;
    this.#own = own;
    this.#meta = new MetaClient(client, metas, clock, SILENT, [own]);
  }

  /** The result of {@link find} if it needs no request. */
  known({ table, hashKey }: TransactionParty): Route | undefined {
    const resolver = this.#tables.get(table);
    const map = resolver?.map;
    if (map?.tableId !== table || !resolver!.isCurrent(monoOf(this.#clock))) return undefined;
    const route = map.routes[partitionIndexOf(hashKey, EMPTY, map.partitionCount)]!;
    return route.primary === "" ? undefined : route;
  }

  /**
   * Who serves a hash key now. A "dropped" table may be recalled, and a "removed" one is gone for good.
   *
   * @throws {StoreError} If that is not known
   */
  async find({ table, hashKey }: TransactionParty): Promise<Route | Gone> {
    const known = this.#tables.get(table) ?? await this.#open(table);
    if (typeof known === "string") return known;
    const map = await known.load(this.#clock.now().mono + ASK_MS).catch((error) => {
      // It may have another name by now.
      this.#tables.delete(table);
      throw error;
    });
    if (map.tableId !== table) {
      this.#tables.delete(table);
      throw new StoreError(Err.INVALID_STATE, "The table has been renamed");
    }
    const route = map.routes[partitionIndexOf(hashKey, EMPTY, map.partitionCount)]!;
    if (route.primary !== "") return route;
    known.refresh(SILENT);
    throw new WithoutPrimary(route.partition);
  }

  /** A request that went by a route has failed. */
  failed(table: TableId, error: unknown): void {
    if (!(error instanceof StoreError)) return;
    const advice = adviceOf(error.code);
    if (advice === "refreshRoute" || advice === "unknownOutcome") {
      this.#tables.get(table)?.refresh(SILENT);
    }
  }

  #open(table: TableId): Promise<Resolver | Gone> {
    const opening = this.#opening.get(table) ??
      this.#lookUp(table).finally(() => this.#opening.delete(table));
    this.#opening.set(table, opening);
    return opening;
  }

  async #lookUp(table: TableId): Promise<Resolver | Gone> {
    const served = await this.#meta.servers.find({ table: "", tableId: table }, [this.#own]);
    if (served !== undefined) return this.#add(table, served.name);
    const how = { timeoutMs: ASK_MS, isRead: true };
    const { tables } = await this.#meta.call(ListTables, { status: undefined }, how);
    const found = tables.find(({ tableId }) => tableId === table);
    if (found?.status === "dropped" || found?.status === "dropping") return "dropped";
    if (found === undefined && tables.some(({ tableId }) => tableId > table)) return "removed";
    if (found?.status !== "available") {
      throw new StoreError(Err.INVALID_STATE, "The table is not available");
    }
    return this.#add(table, found.name);
  }

  #add(table: TableId, name: string): Resolver {
    const resolver = new Resolver(name, this.#meta, this.#clock, SILENT);
    this.#tables.set(table, resolver);
    return resolver;
  }

  close(): void {
    this.#meta.close();
  }
}

// What a onebox asks its cluster: is everybody there, and does a table serve? Used after a start and by
// `status`; tests use the same waits.

import { systemClock } from "../../../src/base/clock.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { MetaClient } from "../../../src/client/routes/meta_client.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import type { DialSecurity } from "../../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { ServerInfo } from "../../../src/schema/messages/client_rpc.ts";
import {
  ClusterInfo,
  CreateTable,
  ListNodes,
  ListTables,
  QueryConfig,
  RemoteCommand,
} from "../../../src/schema/messages/meta_rpc.ts";
import type { PartitionConfig } from "../../../src/schema/types.ts";
import { waitFor } from "./processes.ts";

/** One look at the cluster. */
export interface ClusterView {
  readonly nodesAlive: number;
  readonly nodesKnown: number;
  readonly tables: readonly {
    readonly name: string;
    readonly partitionCount: number;
    readonly healthy: number;
  }[];
}

const CALL_MS = 2000;

/** Questions to the meta servers of one cluster. Close it always. */
export class Probe {
  readonly #rpc: RpcClient;
  readonly #meta: MetaClient;
  readonly #metas: readonly string[];

  /**
   * @param metas Addresses of the meta servers.
   * @param dial How they are talked to. @default plain TCP, without a user
   */
  constructor(cluster: string, metas: readonly string[], dial?: DialSecurity) {
    const identity = { cluster, node: "", role: "onebox" };
    this.#rpc = new TcpRpcClient({ identity, ...(dial === undefined ? {} : { dial }) });
    this.#metas = metas;
    this.#meta = new MetaClient(this.#rpc, metas, systemClock, () => {});
  }

  /** Servers and tables as meta sees them. @throws {StoreError} If no meta server answers. */
  async look(): Promise<ClusterView> {
    const options = { timeoutMs: CALL_MS, isRead: true };
    const { nodes } = await this.#meta.call(ListNodes, {}, options);
    const { tables, health } = await this.#meta.call(ListTables, { status: "available" }, options);
    return {
      nodesAlive: nodes.filter(({ alive }) => alive).length,
      nodesKnown: nodes.length,
      tables: tables.map(({ tableId, name, partitionCount }) => ({
        name,
        partitionCount,
        healthy: health.find((entry) => entry.tableId === tableId)?.healthy ?? 0,
      })),
    };
  }

  /** Port at which a server answers HTTP; 0 = it does not. @throws {StoreError} If it does not answer. */
  async httpPort(address: string): Promise<number> {
    return (await this.#rpc.call(address, ServerInfo, {}, CALL_MS)).httpPort;
  }

  /** What keeps meta from serving until an operator acts; "" = nothing. @throws {StoreError} If no meta server answers. */
  async warning(): Promise<string> {
    const options = { timeoutMs: CALL_MS, isRead: true };
    const { details } = await this.#meta.call(ClusterInfo, {}, options);
    if (!details.has("warning")) return "";
    // Quarantined replicas are worth a warning too, but a server that reports them has been admitted.
    const { nodes } = await this.#meta.call(ListNodes, {}, options);
    const isAhead = nodes.some(({ stats }) => stats?.disks.some(({ ahead }) => ahead.length > 0));
    return isAhead ? "" : details.get("warning")!;
  }

  /** Whether a replica server uses the published LevelDB addon. */
  async usesPublishedAddon(): Promise<boolean> {
    const { details } = await this.#meta.call(ClusterInfo, {}, {
      timeoutMs: CALL_MS,
      isRead: true,
    });
    return details.has("storage_engine");
  }

  /** How many members the partitions of a table can have, given that excluded and drained servers get none. */
  async attainableMembers(table: string): Promise<number> {
    const options = { timeoutMs: CALL_MS * 5, isRead: true };
    const { nodes } = await this.#meta.call(ListNodes, {}, options);
    const { tables } = await this.#meta.call(ListTables, { status: undefined }, options);
    const usable = nodes.filter(({ alive, degradation, stats }) =>
      alive && degradation?.state !== "excluded" && stats?.draining !== true
    );
    const info = tables.find(({ name, status }) => name === table && status !== "dropped");
    return Math.min(usable.length, info?.maxReplicaCount ?? Infinity);
  }

  /** Waits until `count` replica servers are alive. @returns False after `timeoutMs`. */
  waitForNodes(count: number, timeoutMs: number): Promise<boolean> {
    return waitFor(() => tolerant(async () => (await this.look()).nodesAlive >= count), timeoutMs);
  }

  /** Creates a table unless it exists. @returns Whether it is new. @throws {StoreError} If meta refuses. */
  async createTable(
    name: string,
    partitionCount: number,
    replicas: number,
    envs: ReadonlyMap<string, string> = new Map(),
  ): Promise<boolean> {
    try {
      await this.#meta.call(CreateTable, {
        name,
        partitionCount,
        maxReplicaCount: replicas,
        envs: new Map(envs),
        successIfExists: false,
      }, { timeoutMs: CALL_MS * 5 });
      return true;
    } catch (error) {
      // Perhaps with other options: a user made it to their own liking.
      if (!(error instanceof StoreError) || error.code !== Err.APP_EXIST) throw error;
      return false;
    }
  }

  /** Stores a backup repository, unless the servers use a repository file. @throws {Error} If no meta server leads in time. */
  async storeRepository(name: string, url: string): Promise<void> {
    const request = { command: "store-repository", args: [name, `url=${url}`] };
    // Servers that still run from an earlier start may have a repository file, which is the one reason for a refusal.
    const isRefusal = (error: unknown) =>
      error instanceof StoreError && error.code === Err.INVALID_ARGUMENT;
    const ask = (meta: string) =>
      this.#rpc.call(meta, RemoteCommand, request, CALL_MS * 5).then(() => true, isRefusal);
    const askAll = async () => (await Promise.all(this.#metas.map(ask))).includes(true);
    if (!(await waitFor(askAll, CALL_MS * 15))) {
      throw new Error(`Cannot add the backup repository "${name}"`);
    }
  }

  /**
   * Waits until every partition of a table has a primary and at least `members` members.
   *
   * @param isGivenUp Asked all the time: whether to wait no longer. @default never
   * @returns False after `timeoutMs`, or if it was given up.
   */
  async waitForTable(
    name: string,
    members: number,
    timeoutMs: number,
    isGivenUp = () => false,
  ): Promise<boolean> {
    const isWhole = async () => {
      const partitions = await this.configs(name);
      return partitions.length > 0 &&
        partitions.every(({ primary, secondaries }) =>
          primary !== "" && 1 + secondaries.length >= members
        );
    };
    const isOver = async () => isGivenUp() || await tolerant(isWhole);
    return await waitFor(isOver, timeoutMs) && !isGivenUp();
  }

  /** Configurations of a table's partitions. @throws {StoreError} If no meta server tells. */
  async configs(table: string): Promise<readonly PartitionConfig[]> {
    const options = { timeoutMs: CALL_MS, isRead: true };
    return (await this.#meta.call(QueryConfig, { table, indices: [], known: undefined }, options))
      .partitions;
  }

  async close(): Promise<void> {
    this.#meta.close();
    await this.#rpc.close();
  }
}

/** False while the cluster cannot be asked; a waiting loop asks again. */
async function tolerant(question: () => Promise<boolean>): Promise<boolean> {
  try {
    return await question();
  } catch (error) {
    if (error instanceof StoreError) return false;
    throw error;
  }
}

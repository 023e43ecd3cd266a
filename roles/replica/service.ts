// What a feature does in one shard, and what it finds there. services.ts lists the features of a shard; the shard starts and
// closes them, passes time and questions on, and knows none of them by name. docs/ARCHITECTURE.md, "Extension points".

import type { Clock } from "../../src/base/clock.ts";
import type { NodeId, PartitionId } from "../../src/base/ids.ts";
import type { Logger } from "../../src/observe/logger.ts";
import type { Metrics } from "../../src/observe/metrics.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import type { TlsBook } from "../../src/rpc/identity/tls_book.ts";
import type { TcpRpcServer } from "../../src/rpc/rpc_server.ts";
import type { GatewayLoad } from "../../src/schema/messages/load_rpc.ts";
import { pacedPass } from "./shard/replica_pass.ts";
import { despiteReadErrors } from "./unreadable_rows.ts";
import type { RemoteCommands } from "../server/remote_commands.ts";
import type { RequestMetrics } from "../server/request_metrics.ts";
import type { LeaseGate, ShardCommand } from "./link/control_link.ts";
import type { ShardPlan } from "./link/shard_link.ts";
import type { Admission } from "./requests/admission.ts";
import type { ShardReplicas } from "./shard/shard_replicas.ts";
import type { ShardTables } from "./shard/shard_tables.ts";
import type { Replica } from "./replica.ts";
import type { RequestTraces } from "./requests/request_traces.ts";

/** A feature's part in one shard. It registers its handlers when it is started. */
export interface ShardService {
  /** For `remote_command` of the shell. */
  readonly commands?: RemoteCommands;
  /** Time passes: every 100 ms. Longer work goes on in the background. */
  tick?(): void;
  /** Passes over all replicas, each in a turn of its own: every 100 ms, and down to once a second on a large shard. */
  readonly ticks?: readonly (() => void)[];
  /** Hears what the control part says; most of it concerns others. */
  command?(command: ShardCommand): void;
  /** Measures what can be looked at; called at each scrape. */
  collect?(metrics: Metrics): void;
  /** Serves clients at a port of its own, once all shards listen. @returns The port, which meta tells to clients */
  openFront?(): Promise<number>;
  /** The load of that port, for the dashboard. */
  frontLoad?(): GatewayLoad | undefined;
  /** Ends work for clients; the shard's listener closes after it. */
  stopServing?(): void | Promise<void>;
  /** Clients are not served any more, engines are still open. Resolves when nothing of it runs. */
  close?(): void | Promise<void>;
}

/** Data directories. */
export interface ShardDisks {
  paths(): readonly string[];
  /** Path of the one that holds a replica; `undefined` = none does. */
  dirOf(partition: PartitionId): string | undefined;
  /** Bytes that may be used; Infinity = nothing is known. */
  roomOf(path: string): number;
  /** Whether there is no room for more than the replicas need. */
  isLow(path: string): boolean;
}

/** What a service finds in its shard: the plan with all settings, and what runs. */
export interface ShardHost extends ShardPlan {
  /** Name of the server. */
  readonly node: NodeId;
  /** The shard's address, as routes name it. */
  readonly address: NodeId;
  /** "host:port" that the shard's listener is bound to. */
  readonly bound: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly lease: LeaseGate;
  /** Certificates in use; `undefined` = nothing is encrypted. */
  readonly tls: TlsBook | undefined;
  readonly metrics: Metrics;
  /** Counts requests; `undefined` = nothing asks for metrics. */
  readonly requests: RequestMetrics | undefined;
  readonly traces?: RequestTraces | undefined;
  readonly server: TcpRpcServer;
  /** To other servers of the cluster. */
  readonly client: RpcClient;
  /** Everything stored. */
  readonly replicas: ShardReplicas;
  /** Open replicas, through the view that services get. */
  readonly drivers: ReadonlyMap<PartitionId, Replica>;
  readonly tables: ShardTables;
  readonly admission: Admission;
  readonly disks: ShardDisks;
  /** Resolves after so many ms. */
  pause(ms: number): Promise<void>;
  /** Asks meta to describe tables and partitions anew. */
  requestConfigSync(): void;
  /** A service that stands earlier in the list. @throws {Error} If there is none */
  find<S extends ShardService>(kind: new (...options: never[]) => S): S;
}

/** Starts a feature. @returns `undefined` if its handlers are all there is, or its settings want nothing */
export type StartService = (host: ShardHost) => ShardService | undefined;

/** A shard's part of what a setting allows the whole server. */
export function shareOf(total: number, { shardCount }: Pick<ShardPlan, "shardCount">): number {
  return Math.ceil(total / shardCount);
}

/** The services of a shard: started in the order of the list, closed in the reverse one. */
export class RunningServices {
  readonly #all: ShardService[] = [];
  readonly #replicas: { readonly size: number };

  constructor(list: readonly StartService[], surroundings: Omit<ShardHost, "find">) {
    const host: ShardHost = { ...surroundings, find: (kind) => this.find(kind) };
    this.#replicas = host.drivers;
    for (const start of list) {
      const service = start(host);
      if (service !== undefined) this.#all.push(service);
    }
  }

  /** See {@link ShardHost.find}. */
  find<S extends ShardService>(kind: new (...options: never[]) => S): S {
    const found = this.#all.find((one) => one instanceof kind);
    if (found === undefined) throw new Error(`${kind.name} stands later in the list, or nowhere`);
    return found as S;
  }

  get commands(): RemoteCommands {
    return Object.assign({}, ...this.#all.map(({ commands }) => commands));
  }

  /** What each of them does as time passes. */
  get ticks(): (() => void)[] {
    return this.#all.flatMap((one) => [
      ...(one.tick === undefined ? [] : [() => one.tick!()]),
      ...(one.ticks ?? []).map((pass) => pacedPass(this.#replicas, pass)),
    ]).map((tick) => () => despiteReadErrors(tick));
  }

  command(command: ShardCommand): void {
    for (const service of this.#all) despiteReadErrors(() => service.command?.(command));
  }

  collect(metrics: Metrics): void {
    for (const service of this.#all) despiteReadErrors(() => service.collect?.(metrics));
  }

  /** @returns 0 if there is no such port. */
  async openFront(): Promise<number> {
    const ports = await Promise.all(this.#all.map((service) => service.openFront?.() ?? 0));
    return Math.max(0, ...ports);
  }

  frontLoad(): GatewayLoad | undefined {
    return this.#all.find((service) => service.frontLoad !== undefined)?.frontLoad?.();
  }

  async stopServing(): Promise<void> {
    await Promise.all(this.#all.map((service) => service.stopServing?.()));
  }

  async close(): Promise<void> {
    for (const service of this.#all.toReversed()) await service.close?.();
  }
}

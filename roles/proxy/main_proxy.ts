// A proxy, put together: one address for clients of several clusters. It answers where the partitions of a table are, as
// the meta server of the cluster that has the table would, and clients talk to the replica servers themselves.
// Invariant: it keeps nothing that is not asked for again every second. docs/operate/cross-region-replication.md, "The proxy".

import { SubscriptionTable } from "../../src/schema/messages/changes_rpc.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import type { Logger } from "../../src/observe/logger.ts";
import type { IncomingCall, RpcServer } from "../../src/rpc/contract.ts";
import { indexOf } from "../../src/base/ids.ts";
import { PROXY_REFUSAL } from "../../src/base/frozen_texts.ts";
import { COMMIT } from "../process/commit.ts";
import { ServerInfo } from "../../src/schema/messages/client_rpc.ts";
import { ClusterInfo, CreateTable, QueryConfig } from "../../src/schema/messages/meta_rpc.ts";
import { RPC_BY_CODE } from "../../src/schema/messages/registry.ts";
import type { RequestOf, ResponseOf, Rpc } from "../../src/schema/messages/rpc.ts";
import {
  type KnownUser,
  NO_USERS,
  type Principal,
  Rank,
  strangerTo,
  TRUSTED,
} from "../../src/schema/access.ts";
import { withGuests } from "../../src/schema/redis_guests.ts";
import type { TableInfo } from "../../src/schema/types.ts";
import { type Choice, chooseCluster } from "./choice.ts";
import type { ClusterBehind } from "./cluster_behind.ts";

/** Distance of two looks at the clusters, ms; while a table is being handed over, and at least. */
const LOOK_MS = 1000;
const MOVING_MS = 100;
/** Requests from here on are for meta servers. */
const META_CODES = 300;

/** What a proxy is made of. */
export interface ProxyOptions {
  /** In the order of the setting. */
  readonly clusters: readonly ClusterBehind[];
  /** Clusters by the tables that are pinned to them, as the setting says now. */
  readonly pinned: () => ReadonlyMap<string, readonly string[]>;
  readonly logger: Logger;
  /** Monotonic ms. */
  readonly now: () => number;
  /** Hears of everybody who may log in to a cluster, after every look. @default callers need not log in */
  readonly onUsers?: (users: readonly KnownUser[]) => void;
}

/** Where a table is, for people. */
export interface Place {
  readonly table: string;
  /** "" = nowhere that clients could be sent to. */
  readonly cluster: string;
  readonly problem: string;
}

/** See the file comment. */
export class Proxy {
  readonly clusters: readonly ClusterBehind[];
  readonly #options: ProxyOptions;
  readonly #chosen = new Map<string, string>();
  #looking: Promise<void> | undefined;
  #lookedAt = -Infinity;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isClosed = false;

  constructor(options: ProxyOptions) {
    this.#options = options;
    this.clusters = options.clusters;
  }

  /** Looks at the clusters from now on. Resolves after the first look. */
  async start(): Promise<void> {
    await this.#look();
    if (this.#isClosed) return;
    const isMoving = this.clusters.some(({ tables }) =>
      [...tables?.values() ?? []].some((role) => role?.next !== undefined)
    );
    this.#timer = setTimeout(() => void this.start(), isMoving ? MOVING_MS : LOOK_MS);
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    for (const cluster of this.clusters) cluster.close();
  }

  /** The warnings of all clusters; "" if there are none. */
  get warning(): string {
    return this.clusters.flatMap(({ warning }) => warning ?? []).join(". ");
  }

  /** What is known of a table where its clients are sent. */
  infoOf(table: string): TableInfo | undefined {
    const choice = this.choose(table);
    if ("error" in choice) return undefined;
    return this.#behind(choice.cluster).infos.find(({ name }) => name === table);
  }

  /** Why a user may not know where a table is. */
  denialOf(table: string, who: Principal): string | undefined {
    const info = this.infoOf(table);
    const envs = info && withGuests(info, (name) => this.infoOf(name)).envs;
    return envs && strangerTo(table, envs, this.#there(table, who));
  }

  /** What a program hears that makes sure of a table when it starts; `undefined` = that is not for this user. */
  infoFor(table: string, who: Principal): TableInfo | undefined {
    return this.#there(table, who).rank < Rank.ADMIN ? undefined : this.infoOf(table);
  }

  /** A user as the cluster of a table knows it, which has administrators and roles of its own. */
  #there(table: string, { name, rank }: Principal): Principal {
    const choice = this.choose(table);
    const users = "error" in choice ? [] : this.#behind(choice.cluster).access.users;
    const { admin = false, roles = [] } = users.find((user) => user.name === name) ?? {};
    return { name, rank: admin ? Math.max(rank, Rank.ADMIN) : rank, roles };
  }

  /** Where clients are sent for a table. */
  choose(table: string): Choice {
    const [pinned] = this.#options.pinned().get(table) ?? [];
    const choice = chooseCluster(table, this.clusters, pinned, this.#chosen.get(table));
    if ("error" in choice) return choice;
    const before = this.#chosen.get(table);
    if (before !== choice.cluster) {
      this.#chosen.set(table, choice.cluster);
      const facts = { table, cluster: choice.cluster, ...(before === undefined ? {} : { before }) };
      this.#options.logger.info("Routing a table's clients to a cluster", facts);
    }
    return choice;
  }

  /** Every table of the clusters, and where its clients are sent. */
  places(): Place[] {
    const names = new Set(this.clusters.flatMap(({ tables }) => [...tables?.keys() ?? []]));
    return [...names].sort().map((table) => {
      const choice = this.choose(table);
      return "error" in choice
        ? { table, cluster: "", problem: choice.detail }
        : { table, cluster: choice.cluster, problem: "" };
    });
  }

  /** Answers as the cluster of the table would. @throws {StoreError} */
  async routes(request: RequestOf<typeof QueryConfig>): Promise<ResponseOf<typeof QueryConfig>> {
    const cluster = this.#behind(await this.#find(request.table));
    const answer = await cluster.routes(request);
    const { known, indices } = request;
    if (indices.length > 0) {
      return {
        ...answer,
        partitions: answer.partitions.filter((one) => indices.includes(indexOf(one.partition))),
      };
    }
    const isKnown = known !== undefined && known.reign === answer.asOf?.reign &&
      known.change === answer.asOf.change && known.tableId === answer.tableId &&
      known.partitionCount === answer.partitionCount;
    return isKnown ? { ...answer, partitions: [], nodes: [] } : answer;
  }

  /** Passes the request on to the cluster of its table. @throws {StoreError} */
  async recordSubscription(
    request: RequestOf<typeof SubscriptionTable>,
  ): Promise<ResponseOf<typeof SubscriptionTable>> {
    return await this.#behind(await this.#find(request.table)).recordSubscription(request);
  }

  /** The cluster of a table, which may have been made just now. @throws {StoreError} If there is none */
  async #find(table: string): Promise<string> {
    let choice = this.choose(table);
    if ("error" in choice && this.#options.now() - this.#lookedAt >= MOVING_MS) {
      await this.#look();
      choice = this.choose(table);
    }
    if ("error" in choice) throw new StoreError(choice.error, choice.detail);
    return choice.cluster;
  }

  #behind(name: string): ClusterBehind {
    return this.clusters.find((cluster) => cluster.name === name)!;
  }

  #look(): Promise<void> {
    const { now, onUsers } = this.#options;
    const looks = () => this.clusters.map((one) => one.look(onUsers !== undefined));
    return this.#looking ??= Promise.all(looks()).then(() => {
      this.#lookedAt = now();
      this.#looking = undefined;
      for (const table of this.#chosen.keys()) {
        const exists = this.clusters.some(({ tables }) => tables?.has(table));
        if (!exists && !this.#options.pinned().has(table)) this.#chosen.delete(table);
      }
      if (this.clusters.some(({ access }) => access !== NO_USERS)) {
        onUsers?.(usersOf(this.clusters));
      }
    });
  }
}

/**
 * All users who may log in to a cluster, which asks them again. No user is an administrator here. Of two with one name the
 * first cluster's counts.
 */
export function usersOf(clusters: readonly Pick<ClusterBehind, "access">[]): KnownUser[] {
  const byName = new Map<string, KnownUser>();
  for (const user of clusters.flatMap(({ access }) => access.users)) {
    if (!byName.has(user.name)) byName.set(user.name, { ...user, admin: false });
  }
  return [...byName.values()];
}

/** What a proxy tells of itself. */
export interface ProxyFacts {
  /** "host:port" that clients use. */
  readonly address: () => string;
  readonly version: string;
  readonly startedAt: number;
  readonly httpPort: number;
}

/** Registers a handler for every request that a meta server takes. */
export function serveProxy(server: RpcServer, proxy: Proxy, facts: ProxyFacts): void {
  // A user who may do something with a table may know where it is; nothing else is asked for here.
  server.judge = (touch, who) => {
    if ("passwordOf" in touch || touch.right !== "any") return undefined;
    return proxy.denialOf(touch.table, who);
  };
  const { address, version, startedAt, httpPort } = facts;
  const names = proxy.clusters.map(({ name, metas }) => `${name} at ${metas.join(",")}`);
  const elsewhere = `${PROXY_REFUSAL} only routes tables; send this request to a cluster: ` +
    `${names.join("; ")}`;
  for (const [code, rpc] of RPC_BY_CODE) {
    if (code < META_CODES) continue;
    // It touches nothing here. Administrators of a cluster are users here, and hear where to ask.
    const { touches: _, ...refused } = forUsers(rpc);
    server.handle(refused, (_request, call) => call.fail(Err.HANDLER_NOT_FOUND, elsewhere));
  }
  server.handle(QueryConfig, (request, call) => answer(call, proxy.routes(request)));
  server.handle(
    SubscriptionTable,
    (request, call) => answer(call, proxy.recordSubscription(request)),
  );
  server.handle(forUsers(CreateTable), ({ name, successIfExists }, call) => {
    const info = successIfExists ? proxy.infoFor(name, call.who ?? TRUSTED) : undefined;
    if (info === undefined) call.fail(Err.HANDLER_NOT_FOUND, `Table "${name}": ${elsewhere}`);
    else call.reply({ tableId: info.tableId });
  });
  server.handle(ClusterInfo, (_request, call) => {
    const details = proxy.clusters.map(({ name, problem }) =>
      [name, problem === "" ? "answers" : problem] as const
    );
    // A Redis gateway behind the proxy repeats this in its own health checks.
    if (proxy.warning !== "") details.push(["write_problem", proxy.warning]);
    call.reply({
      cluster: proxy.clusters.map(({ name }) => name).join(","),
      metaServers: [address()],
      primaryMeta: address(),
      coordinator: "none: this is a proxy",
      level: "steady",
      details: new Map(details),
    });
  });
  server.handle(ServerInfo, (_request, call) => {
    // To clients it is one, and older ones know no other role.
    const role = "meta";
    const caller = call.remote ?? "";
    const numbers = { startedAt, httpPort, shardCount: 0, incarnation: 0, residentBytes: 0 };
    call.reply({ role, version: `${version} (proxy)`, commit: COMMIT, caller, ...numbers });
  });
}

function forUsers<Q, A>(rpc: Rpc<Q, A>): Rpc<Q, A> {
  return rpc.rank === Rank.ADMIN ? { ...rpc, rank: Rank.USER } : rpc;
}

function answer<A>(call: IncomingCall<A>, response: Promise<A>): void {
  response.then((value) => call.reply(value), (error) => {
    const isKnown = error instanceof StoreError;
    call.fail(isKnown ? error.code : Err.INTERNAL, isKnown ? error.detail : String(error));
  });
}

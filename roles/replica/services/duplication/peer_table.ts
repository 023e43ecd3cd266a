// A table of another cluster, as streams reach it: which server leads a partition, and calls to it. Routes are asked for
// again after every failure that may come from old ones.

import { adviceOf, Err, StoreError } from "../../../../src/base/errors.ts";
import type { Clock } from "../../../../src/base/clock.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import { MetaClient } from "../../../../src/client/routes/meta_client.ts";
import { placesIn, type RouteMap } from "../../../../src/client/routes/route_map.ts";
import { Resolver } from "../../../../src/client/routes/resolver.ts";
import type { Place } from "../../../../src/duplication/heard.ts";
import type { RpcClient } from "../../../../src/rpc/contract.ts";
import type { ClusterRecord } from "../../../../src/schema/dup_records.ts";
import type { Rpc } from "../../../../src/schema/messages/rpc.ts";
import type { PeerClusters } from "../../../server/peer_clusters.ts";

/** Where a table is. */
export interface PeerTableOptions {
  readonly peers: {
    to(name: string, self: string, now: number): RpcClient;
    problemWith: PeerClusters["problemWith"];
  };
  readonly clock: Clock;
  /** Name of the own cluster. */
  readonly self: string;
  readonly cluster: ClusterRecord;
  /** Its name there. */
  readonly table: string;
}

/** A message has so long, over all attempts to find its server, ms. */
const CALL_MS = 10_000;
const MIB = 1024 * 1024;

/** One mutation or row can make a message much larger than 1 MiB. It then gets the same time for each further MiB. */
function extraMsFor(request: unknown): number {
  const { rows } = request as { readonly rows?: unknown };
  return rows instanceof Uint8Array ? CALL_MS * Math.max(0, Math.floor(rows.length / MIB) - 1) : 0;
}

/** What a stream needs of it. */
export interface PeerPartitions {
  /** Its partitions with their own counts, as was heard last: while it is split these differ. The same list until they do. */
  readonly places: readonly Place[] | undefined;
  /** The number of rows that the target itself has set aside instead of sending them. */
  readonly skipped?: number;
  /** Asks which partitions it has. @throws {StoreError} */
  look(): Promise<void>;
  /** Sends a request to the server that leads a partition. @throws {StoreError} */
  call<Q, A>(index: number, rpc: Rpc<Q, A>, request: (partition: PartitionId) => Q): Promise<A>;
}

/** The partitions of a table, as a list that stays the same one until they change. */
export class KnownPlaces {
  #map: RouteMap | undefined;
  #places: readonly Place[] = [];

  of(map: RouteMap): readonly Place[] {
    if (map === this.#map) return this.#places;
    this.#map = map;
    const places = placesIn(map);
    if (JSON.stringify(places) !== JSON.stringify(this.#places)) this.#places = places;
    return this.#places;
  }
}

/** See the file comment. */
export class PeerTable implements PeerPartitions {
  readonly #options: PeerTableOptions;
  readonly #places = new KnownPlaces();
  #client: RpcClient | undefined;
  #resolver: Resolver | undefined;

  constructor(options: PeerTableOptions) {
    this.#options = options;
  }

  get places(): readonly Place[] | undefined {
    const map = this.#resolver?.map;
    return map && this.#places.of(map);
  }

  async look(): Promise<void> {
    await this.#open().load(this.#deadline, true);
  }

  async call<Q, A>(
    index: number,
    rpc: Rpc<Q, A>,
    request: (partition: PartitionId) => Q,
  ): Promise<A> {
    const deadline = this.#deadline;
    const resolver = this.#open();
    const route = (await resolver.load(deadline)).routes[index];
    const again = () => resolver.refresh(() => {});
    if (route === undefined) {
      again();
      throw new StoreError(
        Err.PARENT_PARTITION_MISUSED,
        "The remote table has a different partition count",
      );
    }
    if (route.primary === "") {
      again();
      throw new StoreError(Err.INVALID_STATE, "The remote partition has no primary");
    }
    this.#check(route.primary);
    const body = request(route.partition);
    const ms = Math.max(1, deadline - this.#options.clock.now().mono) + extraMsFor(body);
    try {
      return await this.#client!.call(route.primary, rpc, body, ms);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      const advice = adviceOf(error.code);
      if (advice === "refreshRoute" || advice === "unknownOutcome") again();
      throw error;
    }
  }

  get #deadline(): number {
    return this.#options.clock.now().mono + CALL_MS;
  }

  #open(): Resolver {
    const { peers, cluster: { name, metas }, self, table, clock } = this.#options;
    const client = peers.to(name, self, clock.now().mono);
    for (const meta of metas) this.#check(meta);
    if (this.#resolver !== undefined && client === this.#client) return this.#resolver;
    this.#client = client;
    // Streams tell what goes wrong.
    const silent = () => {};
    this.#resolver = new Resolver(
      table,
      new MetaClient(client, metas, clock, silent),
      clock,
      silent,
    );
    return this.#resolver;
  }

  #check(address: string): void {
    const problem = this.#options.peers.problemWith(this.#options.cluster.name, address);
    if (problem !== "") throw new StoreError(Err.UNAUTHENTICATED, problem);
  }
}

// The table of another simulated cluster, as streams reach it: its meta servers tell the routes, which are asked for again after a
// failure. As roles/replica/services/duplication/peer_table.ts, whose timers are the runtime's.

import { adviceOf, Err, StoreError } from "../../src/base/errors.ts";
import type { NodeId, PartitionId } from "../../src/base/ids.ts";
import { type RouteMap, updateRoutes } from "../../src/client/routes/route_map.ts";
import type { Place } from "../../src/duplication/heard.ts";
import { QueryConfig } from "../../src/schema/messages/meta_rpc.ts";
import type { Rpc } from "../../src/schema/messages/rpc.ts";
import {
  KnownPlaces,
  type PeerPartitions,
} from "../../roles/replica/services/duplication/peer_table.ts";
import type { ServerParts } from "./env.ts";
import { callLeader } from "./regions_metas.ts";

function noOriginal(): never {
  throw new Error("No simulated table comes from a cluster of the original");
}
/** For Duplication. */
export const NO_ORIGINALS = {
  openOriginal: noOriginal,
  ownTable: noOriginal,
  setAside: noOriginal,
} as const;

const QUERY_MS = 2000;
const CALL_MS = 10_000;

/** See the file comment. */
export class PeerRoutes implements PeerPartitions {
  readonly #parts: Pick<ServerParts, "client" | "clock" | "pause">;
  readonly #metas: readonly NodeId[];
  readonly #places = new KnownPlaces();
  #map: RouteMap | undefined;
  #asking: Promise<RouteMap> | undefined;

  constructor(parts: Pick<ServerParts, "client" | "clock" | "pause">, metas: readonly NodeId[]) {
    this.#parts = parts;
    this.#metas = metas;
  }

  get places(): readonly Place[] | undefined {
    return this.#map && this.#places.of(this.#map);
  }

  async look(): Promise<void> {
    await this.#load();
  }

  async call<Q, A>(
    index: number,
    rpc: Rpc<Q, A>,
    request: (partition: PartitionId) => Q,
  ): Promise<A> {
    const route = (this.#map ?? await this.#load()).routes[index];
    if (route === undefined || route.primary === "") {
      this.#again();
      throw new StoreError(
        route === undefined ? Err.PARENT_PARTITION_MISUSED : Err.INVALID_STATE,
      );
    }
    try {
      return await this.#parts.client.call(route.primary, rpc, request(route.partition), CALL_MS);
    } catch (error) {
      const advice = error instanceof StoreError ? adviceOf(error.code) : undefined;
      if (advice === "refreshRoute" || advice === "unknownOutcome") this.#again();
      throw error;
    }
  }

  #again(): void {
    this.#load().catch(() => {});
  }

  #load(): Promise<RouteMap> {
    return this.#asking ??= this.#ask().finally(() => this.#asking = undefined);
  }

  async #ask(): Promise<RouteMap> {
    const { client, clock, pause } = this.#parts;
    const request = { table: "t", indices: [], known: undefined };
    const answer = await callLeader(client, this.#metas, QueryConfig, request, {
      timeoutMs: QUERY_MS,
      now: () => clock.now().mono,
      pause,
    });
    return this.#map = updateRoutes(this.#map, answer);
  }
}

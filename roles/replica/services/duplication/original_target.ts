// A partition of a cluster of Apache Pegasus as the target of a stream. That cluster takes writes in any order and tells no
// position, so the position is kept here: in memory, and by the log that is held behind it. Invariant: a position is only
// moved on when everything before it was taken. docs/internals/duplication.md, "Apache Pegasus clusters".

import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import type { Clock } from "../../../../src/base/clock.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import type { Place } from "../../../../src/duplication/heard.ts";
import type { StoredRow } from "../../../../src/duplication/walk.ts";
import { OriginalCluster } from "../../../../src/thrift/clusters/original_cluster.ts";
import type { ClusterRecord } from "../../../../src/schema/dup_records.ts";
import { decodeKey } from "../../../../src/schema/key_format.ts";
import {
  DupAsk,
  DupCompare,
  DupShip,
  type TargetRecord,
} from "../../../../src/schema/messages/dup_rpc.ts";
import type { RequestOf, ResponseOf, Rpc } from "../../../../src/schema/messages/rpc.ts";
import { clusterIdOf } from "../../../../src/schema/value_format.ts";
import { type Json, jsonBytes, jsonText } from "../../../rows/json_values.ts";
import type { PeerClusters } from "../../../server/peer_clusters.ts";
import type { PeerPartitions } from "./peer_table.ts";
import { unpackRows } from "./row_packing.ts";
import { lineOf } from "./set_aside.ts";

/** Where the table is. */
export interface OriginalTableOptions {
  readonly peers: Pick<PeerClusters, "problemWith">;
  readonly clock: Clock;
  /** Id of the own cluster. */
  readonly self: number;
  readonly cluster: ClusterRecord;
  /** Its name there. */
  readonly table: string;
}

/** The partition that a stream ships from. */
export interface TargetOwner {
  /** Whether the fail mode is "skip". */
  readonly skips: boolean;
  /** Saves a row that is skipped, durably. */
  readonly setAside: (line: Json) => Promise<void>;
}

const TOO_LARGE = "is larger than max_allowed_write_size of the Apache Pegasus servers";

/** A table of such a cluster, for all partitions that ship to it. */
export class OriginalTable implements PeerPartitions {
  readonly #options: OriginalTableOptions;
  readonly #cluster: OriginalCluster;
  places: readonly Place[] | undefined;

  constructor(options: OriginalTableOptions) {
    this.#options = options;
    const { peers, cluster: { name, metas } } = options;
    this.#cluster = new OriginalCluster(metas, (address) => {
      const problem = peers.problemWith(name, address);
      if (problem !== "") throw new StoreError(Err.UNAUTHENTICATED, problem);
    });
  }

  async look(): Promise<void> {
    const count = await this.#cluster.partitionCount(this.#options.table);
    if (this.places?.length === count) return;
    this.places = Array.from({ length: count }, (_, index) => ({ index, count }));
  }

  call(): Promise<never> {
    return Promise.reject(new StoreError(Err.HANDLER_NOT_FOUND));
  }

  /** The target of one stream. */
  target(owner: TargetOwner): PeerPartitions {
    return new OriginalTarget(this, owner);
  }

  /** @throws {StoreError} Some rows may have been taken then */
  async ship(
    index: number,
    rows: readonly StoredRow[],
    onTooLarge: (row: StoredRow) => Promise<void>,
  ): Promise<void> {
    const { self, cluster, table } = this.#options;
    // It refuses its own versions, and has them.
    const others = rows.filter(({ value }) => clusterIdOf(value) !== cluster.id);
    await this.#cluster.ship(table, index, others, self, onTooLarge);
  }

  close(): Promise<void> {
    return this.#cluster.close();
  }
}

const NOWHERE = { decree: 0, timestampUs: 0 };

class OriginalTarget implements PeerPartitions {
  skipped = 0;
  readonly #table: OriginalTable;
  readonly #owner: TargetOwner;
  /** What a cluster of ours would report. */
  #state: TargetRecord = {
    position: NOWHERE,
    isKnown: false,
    isComparing: false,
    walk: 0,
    compared: EMPTY,
    isQuiet: false,
    wantsTime: false,
    sinceUs: 0,
    wantsAll: false,
    keepsUs: 0,
  };

  constructor(table: OriginalTable, owner: TargetOwner) {
    this.#table = table;
    this.#owner = owner;
  }

  get places(): readonly Place[] | undefined {
    return this.#table.places;
  }

  look(): Promise<void> {
    return this.#table.look();
  }

  async call<Q, A>(
    index: number,
    rpc: Rpc<Q, A>,
    request: (partition: PartitionId) => Q,
  ): Promise<A> {
    const asked: unknown = request(0);
    switch (rpc.code) {
      case DupAsk.code:
        return this.#ask(asked as RequestOf<typeof DupAsk>) as A;
      case DupShip.code:
        return await this.#ship(index, asked as RequestOf<typeof DupShip>) as A;
      case DupCompare.code:
        return await this.#compare(index, asked as RequestOf<typeof DupCompare>) as A;
      default:
        throw new StoreError(Err.HANDLER_NOT_FOUND);
    }
  }

  #ask({ begin, at }: RequestOf<typeof DupAsk>): ResponseOf<typeof DupAsk> {
    if (begin !== "no") {
      const isComparing = begin === "rows";
      const walk = this.#state.walk + (isComparing ? 1 : 0);
      const begun = { isKnown: true, position: at, isComparing, walk, compared: EMPTY };
      this.#state = { ...this.#state, ...begun };
    }
    return { target: this.#state };
  }

  async #ship(
    index: number,
    request: RequestOf<typeof DupShip>,
  ): Promise<ResponseOf<typeof DupShip>> {
    const { decree, timestampUs } = this.#state.position;
    const { after, upTo } = request;
    if (after.decree !== decree || after.timestampUs !== timestampUs) {
      return { state: "elsewhere", lost: 0, target: this.#state };
    }
    await this.#table.ship(index, unpackRows(request)!, this.#onTooLarge);
    this.#state = { ...this.#state, position: upTo };
    return { state: "taken", lost: 0, target: this.#state };
  }

  /** It cannot be asked for versions: it is sent all rows, and keeps what is newer. */
  async #compare(
    index: number,
    request: RequestOf<typeof DupCompare>,
  ): Promise<ResponseOf<typeof DupCompare>> {
    if (request.step === "rows") {
      await this.#table.ship(index, unpackRows(request)!, this.#onTooLarge);
      const { until } = request;
      this.#state = { ...this.#state, compared: until, isComparing: until.length > 0 };
    }
    const nothing = { isEqual: false, wanted: [], dropped: 0, others: [] };
    return { ...nothing, hasNone: true, takesAhead: false, target: this.#state };
  }

  readonly #onTooLarge = async (row: StoredRow): Promise<void> => {
    if (!this.#owner.skips) {
      const { hashKey, sortKey } = decodeKey(row.key)!;
      const key = [hashKey, sortKey].map((part) => jsonText(jsonBytes(part.subarray(0, 100))));
      throw new StoreError(
        Err.INVALID_DATA,
        `Row ${key.join(" : ")} (${row.key.length + row.value.length} bytes) ${TOO_LARGE}. ` +
          "Raise that limit, or let set_dup_fail_mode skip save the row to a file",
      );
    }
    await this.#owner.setAside(lineOf(row, clusterIdOf(row.value), `The row ${TOO_LARGE}`));
    this.skipped++;
  };
}

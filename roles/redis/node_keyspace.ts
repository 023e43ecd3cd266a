// The part of a table that one shard leads: what a cluster client finds behind the address that it was told. Such a client asks
// every server for its keys and adds up the answers, and wants to hear where a key is instead of having it fetched. docs/develop/redis.md,
// "Cluster clients".

import { withTimeout } from "../../src/base/async.ts";
import { EMPTY } from "../../src/base/bytes.ts";
import { partitionId } from "../../src/base/ids.ts";
import type { Cluster, Table } from "../../src/client/mod.ts";
import type { RouteMap } from "../../src/client/routes/route_map.ts";
import type { ScanPlace } from "../../src/redis/gateway/cursors.ts";
import type { ScannedKeys } from "../../src/redis/gateway/host.ts";
import { partitionIndexOf } from "../../src/schema/key_format.ts";
import { partitionOfSlot } from "../../src/schema/key_slots.ts";
import { ClusterKeyspace, type OwnShard } from "./cluster_keyspace.ts";

/** Who sends clients away looks so often at least whether it still knows where to, ms. */
const LOOK_MS = 500;
/** So many clients are sent after a slot before it looks again. */
const SENT_MAX = 2;
/** They wait so long for that at most, ms: without meta the known routes are the best guess. */
const LOOK_WAIT_MS = 300;

/** See the file comment. */
export class NodeKeyspace extends ClusterKeyspace {
  /** As in Redis Cluster, a script may use only the keys of its slot. */
  protected override readonly mayLeave: boolean = false;
  readonly #own: OwnShard;
  #lookedAt = -Infinity;
  #looking: Promise<void> | undefined;
  /** How many were sent after a slot since the last look. */
  readonly #sent = new Map<number, number>();

  constructor(cluster: Cluster, table: Table, shard: OwnShard) {
    super(cluster, table, shard);
    this.#own = shard;
  }

  /** Whether the keys of a partition are for this shard to tell; all are where no slots lead to servers. */
  protected override lists({ isSlotted, tableId }: RouteMap, index: number): boolean {
    return !isSlotted || this.#own.leads(partitionId(tableId, index));
  }

  /**
   * The server that a client shall ask for a slot; `undefined` = this shard, which finds what has no other address. While a partition
   * changes its leader, servers know of it at different times, and each could send clients to the other: they give up after 16
   * times. So a client that comes again and again waits until this shard has asked meta.
   */
  movedTo(slot: number): string | undefined | Promise<string | undefined> {
    const address = this.#addressOf(slot);
    if (address === undefined) return undefined;
    const sent = this.#sent.get(slot) ?? 0;
    if (sent >= SENT_MAX) return this.#look().then(() => this.#addressOf(slot));
    this.#sent.set(slot, sent + 1);
    if (performance.now() - this.#lookedAt >= LOOK_MS) void this.#look();
    return address;
  }

  /** By what is known; see {@link movedTo}. */
  #addressOf(slot: number): string | undefined {
    const { known } = this;
    if (known?.isSlotted !== true) return undefined;
    const index = partitionOfSlot(slot, known.partitionCount);
    if (this.lists(known, index)) return undefined;
    const { redis } = known.routes[index]!;
    return redis === "" || redis === this.#own.redis ? undefined : redis;
  }

  /** Nothing else tells that the others have moved. Never rejects. */
  #look(): Promise<void> {
    return this.#looking ??= this.#loadRoutes().finally(() => {
      this.#looking = undefined;
      this.#lookedAt = performance.now();
      this.#sent.clear();
    });
  }

  #loadRoutes(): Promise<void> {
    const loaded = this.rows.loadRoutes(true).then(
      (routes) => void (this.known = routes),
      () => {},
    );
    return withTimeout(loaded, LOOK_WAIT_MS);
  }

  override async scan(place: ScanPlace, count: number, withType: boolean): Promise<ScannedKeys> {
    const routes = await this.routes();
    if (place.partition >= routes.partitionCount) return { keys: undefined, next: undefined };
    if (!this.lists(routes, place.partition)) return { keys: [], next: undefined };
    return await super.scan(place, count, withType);
  }

  /** Cluster clients subscribe at every server, and expect each event once. */
  protected override reports(hashKey: Uint8Array): boolean {
    const routes = this.rows.routes ?? this.known;
    return routes === undefined ||
      this.lists(routes, partitionIndexOf(hashKey, EMPTY, routes.partitionCount));
  }

  protected override async partitions(): Promise<number[]> {
    const routes = await this.routes();
    return (await super.partitions()).filter((index) => this.lists(routes, index));
  }
}

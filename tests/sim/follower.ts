// Follows the table as a program with the client library does, with the production core of a feed, and judges what it hears:
// the map that it builds is what the partition held at that decree, wherever it stops and goes on (F1). Log may be given
// back before it is heard; a position of another history never comes up, because no operator accepts a loss here (F2). In some
// worlds it has a named subscription: it forgets its position and asks the servers, which never name a later one than it had
// reached (F1), nor forget it (F3); now and then it ends the subscription and begins again at an earlier place.

import { Err } from "../../src/base/errors.ts";
import {
  indexOf,
  NO_NODE,
  type NodeId,
  type PartitionId,
  partitionId,
} from "../../src/base/ids.ts";
import type { Prng } from "../../src/base/prng.ts";
import { type Ask, type Line, Lines } from "../../src/client/feed/lines.ts";
import { decodePosition, encodePosition, type FeedPlace } from "../../src/client/feed/position.ts";
import { type RouteMap, updateRoutes } from "../../src/client/routes/route_map.ts";
import { decode } from "../../src/schema/codec/codec.ts";
import {
  changedRowsList,
  Changes,
  type FeedFilter,
  type ReachedPlace,
} from "../../src/schema/messages/changes_rpc.ts";
import { QueryConfig } from "../../src/schema/messages/meta_rpc.ts";
import { type Env, Violation } from "./env.ts";
import { keyBytes, keyText, rowHash } from "./model_rows.ts";
import { SimRpc } from "./rpc.ts";
import { SimSubscription } from "./sim_subscription.ts";
import type { PartitionGhost } from "./watch_partition.ts";
import { ownsKey } from "../../src/schema/key_format.ts";

const ALL: FeedFilter = { kind: "all", key: new Uint8Array(0) };
const PAUSE_MS = 60;
const ROUTES_MS = 300;

/** What a program has kept: places, and the rows as of then. */
interface Kept {
  readonly places: readonly FeedPlace[];
  readonly rows: ReadonlyMap<string, Uint8Array>;
  readonly reached: ReadonlyMap<number, number>;
}

/** See the file comment. */
export class Follower {
  readonly #env: Env;
  readonly #rpc: SimRpc;
  readonly #chance: Prng;
  readonly #tableId: number;
  #map: RouteMap | undefined;
  #meta: NodeId;
  #isLooking = false;
  #lines: Lines;
  /** Stored values by raw key, of all partitions. */
  #rows = new Map<string, Uint8Array>();
  readonly #subscription: SimSubscription | undefined;
  /** The subscription is asked for its place, begun or ended. */
  #isAway = false;
  /** Decrees whose rows it has, by partition: up to there it may hear changes again. */
  #reached = new Map<number, number>();
  /** An earlier place, to begin again. */
  #kept: Kept | undefined;
  /** Where it was when it stopped, until it has come back. */
  #stoppedAt: readonly FeedPlace[] = [];

  constructor(env: Env, tableId: number) {
    this.#env = env;
    this.#tableId = tableId;
    this.#chance = env.chance.stream("follower");
    this.#meta = env.metas[0]!;
    this.#rpc = new SimRpc(this, "f1:1", env.network, env.scheduler);
    env.network.attach("f1:1", this.#rpc);
    const count = env.swarm.partitions;
    this.#lines = Lines.from(Array.from({ length: count }, (_, index) => {
      return { index, count, decree: 0, timestampUs: 0, taken: 0 };
    }));
    if (env.swarm.subscribes) {
      const lookAgain = () => this.#look();
      const owner = { env, rpc: this.#rpc, map: () => this.#map, lookAgain };
      this.#subscription = new SimSubscription(owner);
    }
    this.#plan();
  }

  /** What it has not heard yet; `undefined` = it has everything. */
  missing(): unknown {
    const ghosts = [...this.#env.watch.ghosts.values()];
    // A partition that has lost its last copy does not say where a subscription stands.
    const isLost = ghosts.some(({ newestConfig }) => newestConfig?.primary === NO_NODE);
    if (this.#isAway) return isLost ? undefined : { follower: "away" };
    const { places } = this.#lines;
    for (const [partition, { committedMax, newestConfig }] of this.#env.watch.ghosts) {
      // Its last copy is gone or damaged: no server tells anything.
      if (newestConfig?.primary === NO_NODE) continue;
      const index = indexOf(partition);
      const own = places.find((place) => place.index === index);
      // A child is followed only after its parent's changes up to the split, which a lost parent cannot deliver.
      const followed = own ?? places.find((place) => index % place.count === place.index);
      const config = followed && this.#ghost(followed.index).newestConfig;
      if (config?.primary === NO_NODE) continue;
      const decree = own?.decree ?? -1;
      if (decree < committedMax) return { follower: partition, decree, committedMax };
    }
    return undefined;
  }

  #plan(): void {
    const pause = 2 * PAUSE_MS * this.#chance.float();
    this.#env.scheduler.after(pause, "follow", this, () => this.#turn());
  }

  #turn(): void {
    const map = this.#map;
    if (map === undefined || this.#lines.needsRoutes || this.#chance.chance(0.1)) this.#look();
    if (this.#subscription?.id === 0 && map !== undefined && !this.#isAway) {
      this.#begin(this.#lines.places);
    } else if (map !== undefined && !this.#isAway) {
      for (const ask of this.#lines.asks(map, this.#env.scheduler.now)) this.#ask(ask);
    }
    this.#plan();
  }

  #look(): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    const request = { table: "t", indices: [], known: undefined };
    this.#rpc.start(this.#meta, QueryConfig, request, ROUTES_MS, (error, answer, detail) => {
      this.#isLooking = false;
      if (error === Err.OK) {
        this.#map = updateRoutes(this.#map, answer!);
        this.#lines.needsRoutes = false;
        return this.#lines.routed(this.#map);
      }
      const { metas } = this.#env;
      this.#meta = metas.includes(detail)
        ? detail
        : metas[(metas.indexOf(this.#meta) + 1) % metas.length]!;
    });
  }

  #ask(ask: Ask): void {
    const waitMs = this.#chance.below(2000);
    const bytesMax = this.#chance.pick([1, 200, 100_000]);
    const { name: subscription = "", id: subscriptionId = 0 } = this.#subscription ?? {};
    const how = { filter: ALL, wantsOld: false, subscription, subscriptionId, bytesMax, waitMs };
    const request = { places: [...ask.places], ...how };
    const lines = this.#lines;
    this.#rpc.start(ask.address, Changes, request, waitMs + 500, (error, answer) => {
      const { now } = this.#env.scheduler;
      if (error !== Err.OK) return lines.failed(ask, now);
      const read = lines.answered(ask, answer!.places, this.#map!, now);
      // It may have begun anew meanwhile.
      if (lines !== this.#lines || this.#isAway) return;
      if (lines.loss !== undefined) return this.#lost(lines.loss);
      for (const { line, place } of read) {
        if (!this.#take(line, place)) return;
        lines.advance(line, place);
        this.#judge(line);
      }
      lines.release(read.map(({ line }) => line));
      this.#maybeKeep();
    });
  }

  // ---- its subscription -----------------------------------------------------------------------------------------------

  #maybeKeep(): void {
    if (this.#subscription === undefined || !this.#chance.chance(0.2)) return;
    const { places } = this.#lines;
    // Where it hears changes again it has rows of later ones.
    const isBehind = ({ index, decree }: FeedPlace) => decree < (this.#reached.get(index) ?? 0);
    if (places.some((place) => place.taken > 0 || isBehind(place))) return;
    this.#kept = { places, rows: new Map(this.#rows), reached: new Map(this.#reached) };
  }

  /** Begins, or begins again at an earlier place; then it is as if its program had just started. */
  #begin(places: readonly FeedPlace[]): void {
    this.#isAway = true;
    this.#subscription!.begin(places, (isHere) => {
      if (isHere) return this.#comeBack();
      this.#isAway = false;
      this.#lost("gone");
    });
  }

  #beginAgain({ places, rows, reached }: Kept): void {
    this.#isAway = true;
    this.#subscription!.end(() => {
      this.#env.coverage.hit("feed.beginAgain");
      this.#rows = new Map(rows);
      this.#reached = new Map(reached);
      this.#begin(places);
    });
  }

  /** Goes on where the servers say that it was. */
  #comeBack(): void {
    this.#isAway = true;
    this.#subscription!.look((places) => {
      this.#isAway = false;
      if (places === undefined) {
        throw this.#env.fatal = new Violation("F3", "A subscription is not known any more", {});
      }
      if (typeof places === "string") return this.#lost(places);
      if (places.some((place) => this.#isLateMove(place))) return this.#lost("gone");
      this.#stoppedAt = [];
      this.#env.coverage.hit("feed.comeBack");
      this.#lines = Lines.from(places, undefined, true);
    });
  }

  /**
   * Whether a late request of an earlier run has moved the place over changes that the last run was hearing again: some rows are
   * older than that place then. docs/develop/change-data-capture.md, "Named subscriptions", names this limit.
   */
  #isLateMove({ index, decree }: FeedPlace): boolean {
    const stopped = this.#stoppedAt.find((place) => place.index === index);
    return decree > (stopped?.decree ?? Infinity) && decree <= (this.#reached.get(index) ?? 0);
  }

  /** Stops somewhere. @param places What it has taken @param decree Of the mutation that it was in */
  #stop(places: readonly FeedPlace[], index: number, decree: number): void {
    if (this.#subscription === undefined) {
      const kept = encodePosition({ store: 0, tableId: this.#tableId, places });
      this.#lines = Lines.from(decodePosition(kept).places);
      return;
    }
    for (const place of [...places, { index, decree }]) this.#reach(place);
    if (this.#kept !== undefined && this.#chance.chance(0.5)) return this.#beginAgain(this.#kept);
    this.#stoppedAt = places;
    this.#comeBack();
  }

  #reach({ index, decree }: Pick<FeedPlace, "index" | "decree">): void {
    this.#reached.set(index, Math.max(decree, this.#reached.get(index) ?? 0));
  }

  // ---- changes --------------------------------------------------------------------------------------------------------

  /** @returns False if it stopped in between and goes on from what it had kept. */
  #take(line: Line, { changes }: ReachedPlace): boolean {
    if (changes.length === 0) return true;
    const placesWith = this.#lines.placesWith(line);
    for (const mutation of decode(changedRowsList, changes, "changes")) {
      for (const [i, { at, key, value }] of mutation.changes.entries()) {
        if (!this.#lines.tells(line, key)) {
          this.#env.coverage.hit("feed.otherHalf");
          continue;
        }
        if (value === undefined) this.#rows.delete(keyText(key));
        else this.#rows.set(keyText(key), new Uint8Array(value));
        this.#env.coverage.hit("feed.change");
        if (!this.#chance.chance(0.02)) continue;
        const isLast = i === mutation.changes.length - 1;
        this.#env.coverage.hit(isLast ? "feed.stop" : "feed.stopInside");
        this.#stop(placesWith(mutation, isLast ? 0 : at + 1), line.index, mutation.decree);
        return false;
      }
    }
    return true;
  }

  #judge({ index, count, after, taken }: Line): void {
    const ghost = this.#ghost(index);
    const expected = ghost.hashAt(after.decree);
    // From before a split it is not known any more what the partition held.
    if (expected === undefined || taken > 0) return;
    // It hears again what it has heard: some of its rows are newer.
    if (after.decree < (this.#reached.get(index) ?? 0)) return;
    const own = ghost.count || count;
    let hash = 0;
    for (const [key, value] of this.#rows) {
      if (ownsKey(keyBytes(key), index, own)) hash ^= rowHash(key, value);
    }
    this.#env.coverage.hit("feed.judged");
    if (hash >>> 0 === expected) return;
    const details = { index, count: own, decree: after.decree };
    throw this.#env.fatal = new Violation(
      "F1",
      "A follower has other rows than the table",
      details,
    );
  }

  #ghost(index: number): PartitionGhost {
    return this.#env.watch.ghost(partitionId(this.#tableId, index));
  }

  /** Begins anew with all rows there are. */
  #lost(loss: string): void {
    if (loss !== "gone") {
      throw this.#env.fatal = new Violation("F2", "A position is refused", { loss });
    }
    this.#env.coverage.hit("feed.lost");
    const places = [...this.#env.watch.ghosts].map(([partition, ghost]) =>
      this.#placeOf(partition, ghost)
    );
    this.#rows.clear();
    for (const ghost of this.#env.watch.ghosts.values()) {
      for (const [key, value] of ghost.rows) this.#rows.set(key, value);
    }
    this.#reached.clear();
    this.#stoppedAt = [];
    this.#kept = undefined;
    this.#lines = Lines.from(places);
    if (this.#subscription !== undefined) this.#beginAnew(places);
  }

  #beginAnew(places: readonly FeedPlace[]): void {
    this.#isAway = true;
    this.#subscription!.end(() => this.#begin(places));
  }

  #placeOf(partition: PartitionId, ghost: PartitionGhost): FeedPlace {
    const { committedMax: decree, count } = ghost;
    const index = indexOf(partition);
    const timestampUs = ghost.timestampAt(decree);
    return { index, count: count || this.#env.swarm.partitions, decree, timestampUs, taken: 0 };
  }
}

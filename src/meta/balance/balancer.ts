// Where replicas should go so that servers carry equal shares: a pure plan over a picture of the cluster.
// Invariants: no step leaves a partition with fewer members, or more of them in one failure domain; every group of
// steps lowers an ordered list of imbalances (crowding, disk use, primaries per table, primaries, replicas per table,
// replicas, primaries per shard), so planning always ends. Rules: docs/internals/meta.md, "Balancer".

import { type NodeId, type PartitionId, type TableId, tableOf } from "../../base/ids.ts";
import { compareCrowding } from "../state/domains.ts";
import {
  type BalancePartition,
  type BalanceView,
  type KeptPlan,
  membersIn,
  type Move,
  Shares,
  type SpaceView,
} from "../state/shares.ts";
import type { Work } from "../state/work.ts";
import { compareCosts, moveOf, type Shift, Shifts } from "./shifts.ts";
import { SpacePlan } from "./space_plan.ts";

/** To count a partition, in looks at one. */
const COUNTED = 3;

/** The picture as it will be after the moves chosen so far. */
export class Plan implements KeptPlan {
  readonly shares: Shares;
  readonly #taken = new Set<PartitionId>();
  #space!: SpacePlan;
  #shifts!: Shifts;
  /** Partitions that could not be drained or spread, which may change with the disk space. */
  readonly #postponed = new Set<PartitionId>();
  /** Partitions with members that may have to leave a drained server, or a shared failure domain. */
  readonly #toDrain = new Set<PartitionId>();
  readonly #toSpread = new Set<PartitionId>();
  /** Tables whose primaries cannot be made more equal, as long as none of their partitions changes. */
  readonly #evenTables = new Set<TableId>();
  readonly #avoidsCopies: boolean;

  private constructor(shares: Shares, space: SpaceView | undefined, avoidsCopies: boolean) {
    this.shares = shares;
    this.#avoidsCopies = avoidsCopies;
    this.#useSpace(space);
  }

  static *of({ nodes, partitions, space, avoidsCopies = false }: BalanceView): Work<Plan> {
    const plan = new Plan(new Shares(nodes), space, avoidsCopies);
    for (const p of partitions) {
      plan.shares.add(p);
      plan.#watch(p);
      yield COUNTED;
    }
    return plan;
  }

  set(id: PartitionId, p: BalancePartition | undefined): void {
    this.shares.remove(id);
    this.#toSpread.delete(id);
    this.#toDrain.delete(id);
    this.#postponed.delete(id);
    this.#evenTables.delete(tableOf(id));
    if (p === undefined) return;
    this.shares.add(p);
    this.#watch(p);
  }

  setSpace(space: SpaceView | undefined): void {
    if (this.#space.refusals.size > 0) {
      for (const id of this.#postponed) this.#watch(this.shares.get(id));
      this.#evenTables.clear();
    }
    this.#postponed.clear();
    this.#useSpace(space);
  }

  #useSpace(space: SpaceView | undefined): void {
    this.#space = new SpacePlan(space, this.shares.targets);
    this.#shifts = new Shifts(this.shares, this.#taken, this.#space, this.#avoidsCopies);
  }

  /** Why servers end up with fewer replicas than the others, or leave some on a drained server. */
  get spaceLimits(): string[] {
    const { shares } = this;
    const most = Math.max(...shares.targets.map((node) => shares.of(node).replicas));
    const isStuck = this.#postponed.size > 0;
    return [...this.#space.refusals]
      .filter(([node]) => isStuck || shares.of(node).replicas < most - 1)
      .map(([, reason]) => reason);
  }

  *round(movesMax: number, drainOnly: boolean): Work<Move[]> {
    this.#taken.clear();
    const moves: Move[] = [];
    while (moves.length < movesMax) {
      const group = yield* this.#next(drainOnly);
      // A partition that already moves in this round: its next step depends on how that ends.
      if (group.length === 0 || group.some(({ partition }) => this.#taken.has(partition))) break;
      for (const move of group) this.#apply(move);
      moves.push(...group);
    }
    return moves;
  }

  /**
   * Everything up to equal shares, in order; a partition may move more than once.
   *
   * @param movesMax About so many moves at most; as many means that there may be more.
   */
  *rounds(movesMax: number): Work<Move[]> {
    const moves: Move[] = [];
    while (moves.length < movesMax) {
      this.#taken.clear();
      const group = yield* this.#next(false);
      if (group.length === 0) break;
      for (const move of group) this.#apply(move);
      moves.push(...group);
    }
    return moves;
  }

  #apply(move: Move): void {
    this.shares.apply(move);
    this.#space.apply(move);
    this.#taken.add(move.partition);
    this.#watch(this.shares.get(move.partition));
  }

  #watch({ partition, table, primary, secondaries }: BalancePartition): void {
    this.#toSpread.add(partition);
    this.#evenTables.delete(table);
    const isDrained = (node: NodeId) => this.shares.isDrained(node);
    if (isDrained(primary) || secondaries.some(isDrained)) this.#toDrain.add(partition);
    else this.#toDrain.delete(partition);
  }

  /** The moves that belong together and come next. */
  *#next(drainOnly: boolean): Work<Move[]> {
    const drain = yield* this.#drain();
    if (drain !== undefined) return [drain];
    if (drainOnly || this.shares.targets.length < 2) return [];
    const spread = yield* this.#spread();
    if (spread !== undefined) return [spread];
    const stages = [
      this.#diskUse,
      this.#tablePrimaries,
      this.#allPrimaries,
      this.#tableReplicas,
      this.#allReplicas,
      this.#shardPrimaries,
    ];
    for (const stage of stages) {
      const moves = yield* stage.call(this);
      if (moves.length > 0) return moves;
    }
    return [];
  }

  /** Leaderships leave a drained server first: that costs nothing and keeps clients away. */
  *#drain(): Work<Move | undefined> {
    const shares = this.shares;
    const isDrained = (node: NodeId) => shares.isDrained(node);
    for (const partition of this.#toDrain) {
      yield 1;
      const p = shares.get(partition);
      if (this.#taken.has(partition) || !isDrained(p.primary)) continue;
      const to = this.#least(p.secondaries.filter((node) => shares.isTarget(node)), p);
      if (to !== undefined) return moveOf(p, { from: p.primary, to });
    }
    for (const partition of this.#toDrain) {
      yield 1;
      if (this.#taken.has(partition)) continue;
      yield shares.targets.length;
      const p = shares.get(partition);
      const from = p.secondaries.find(isDrained) ?? p.primary;
      const to = this.#successor(p, from);
      if (to !== undefined) return moveOf(p, { from, to });
      // No server has room, and none will have in this plan.
      this.#toDrain.delete(partition);
      this.#postponed.add(partition);
    }
    return undefined;
  }

  /**
   * Who gets the replica of a drained server. That may be one in a zone or rack with other members, if its own has no other
   * server: an operator who empties it wants that above all. Two members never share a host because of it.
   */
  #successor(p: BalancePartition, from: NodeId): NodeId | undefined {
    const shares = this.shares;
    const members = membersIn(p);
    const [hosts] = shares.crowding(members);
    let best: { node: NodeId; cost: number[] } | undefined;
    for (const to of shares.targets) {
      if (!this.#shifts.canTake(p, to)) continue;
      const crowding = shares.crowding(members.map((node) => node === from ? to : node));
      if (crowding[0] > hosts) continue;
      const cost = [...crowding, ...this.#load(to, p)];
      if (best === undefined || compareCosts(cost, best.cost) < 0) best = { node: to, cost };
    }
    return best?.node;
  }

  /** Members that share a host, a zone or a rack while there are others. */
  *#spread(): Work<Move | undefined> {
    const shares = this.shares;
    for (const partition of this.#toSpread) {
      const p = shares.get(partition);
      const members = membersIn(p);
      const before = shares.crowding(members);
      let best: { move: Move; cost: number[] } | undefined;
      const isSpread = compareCrowding(before, shares.leastCrowding(members.length)) === 0;
      yield isSpread ? 1 : members.length * shares.targets.length;
      // A secondary rather than the primary: that is one step less, and clients do not notice.
      for (const from of isSpread ? [] : [...p.secondaries, p.primary]) {
        for (const to of shares.targets) {
          if (!this.#shifts.mayTake(p, to)) continue;
          const after = shares.crowding(members.map((node) => node === from ? to : node));
          if (compareCrowding(after, before) >= 0) continue;
          const cost = [...after, Number(from === p.primary), ...this.#load(to, p)];
          if (best === undefined || compareCosts(cost, best.cost) < 0) {
            best = { move: moveOf(p, { from, to }), cost };
          }
        }
      }
      if (best !== undefined) return best.move;
      this.#toSpread.delete(partition);
      if (!isSpread) this.#postponed.add(partition);
    }
    return undefined;
  }

  /** Moves a replica from a server whose disks are much fuller than the others' to the emptiest server that can take it. */
  *#diskUse(): Work<Move[]> {
    const [shares, space] = [this.shares, this.#space];
    const sources = shares.targets.filter((node) => space.isExcessive(node));
    if (sources.length === 0) return [];
    const targets = shares.targets.filter((node) => !space.isExcessive(node))
      .sort((a, b) => space.utilizationOf(a) - space.utilizationOf(b));
    for (const p of shares.all()) {
      yield 1;
      const from = membersIn(p).find((node) => sources.includes(node));
      if (from === undefined || space.bytesOf(p.partition) === 0) continue;
      yield targets.length;
      const to = targets.find((to) => this.#shifts.canCopy(p, { from, to }));
      if (to !== undefined) return [moveOf(p, { from, to })];
    }
    return [];
  }

  /** Primaries of each table within 1 of each other. */
  *#tablePrimaries(): Work<Move[]> {
    for (const table of this.shares.tables.keys()) {
      if (this.#evenTables.has(table)) continue;
      yield this.shares.targets.length;
      for (const mayCopy of [false, true]) {
        for (const shift of this.#pairs((node) => this.shares.of(node, table).primaries)) {
          const moves = yield* this.#shifts.primary(shift, mayCopy, table);
          if (moves.length > 0) return moves;
        }
      }
      this.#evenTables.add(table);
    }
    return [];
  }

  /** All primaries within 1. A replica is copied for that only if no table allows it without a copy. */
  *#allPrimaries(): Work<Move[]> {
    const moves = yield* this.#shiftRests(false);
    return moves.length > 0 ? moves : yield* this.#shiftRests(true);
  }

  /** Evens out the total of primaries, by exchanging the places of the rests that tables leave. */
  *#shiftRests(mayCopy: boolean): Work<Move[]> {
    const shares = this.shares;
    yield shares.targets.length;
    for (const shift of this.#pairs((node) => shares.of(node).primaries)) {
      for (const table of shares.tables.keys()) {
        yield 1;
        if (shares.of(shift.from, table).primaries <= shares.of(shift.to, table).primaries) {
          continue;
        }
        const moves = yield* this.#shifts.primary(shift, mayCopy, table);
        if (moves.length > 0) return moves;
      }
    }
    // Failure domains may keep two servers apart: a rest of one table goes to a third, one of another table goes on.
    for (const shift of this.#pairs((node) => shares.of(node).primaries)) {
      const moves = yield* this.#shifts.primary(shift, mayCopy);
      if (moves.length > 0) return moves;
    }
    return [];
  }

  *#tableReplicas(): Work<Move[]> {
    for (const table of this.shares.tables.keys()) {
      yield this.shares.targets.length;
      for (const shift of this.#pairs((node) => this.shares.of(node, table).replicas)) {
        yield this.shares.sizeOf(table);
        const moves = yield* this.#shifts.replica(table, shift);
        if (moves.length > 0) return moves;
      }
    }
    return [];
  }

  *#allReplicas(): Work<Move[]> {
    const shares = this.shares;
    for (const shift of this.#pairs((node) => shares.of(node).replicas)) {
      for (const table of shares.tables.keys()) {
        yield 1;
        if (shares.of(shift.from, table).replicas <= shares.of(shift.to, table).replicas) continue;
        yield shares.sizeOf(table);
        const moves = yield* this.#shifts.replica(table, shift);
        if (moves.length > 0) return moves;
      }
    }
    return [];
  }

  /**
   * Leaderships of one table that two servers exchange so that their shards have more equal shares. Every exchange
   * lowers the sum of squares of primaries per shard.
   */
  *#shardPrimaries(): Work<Move[]> {
    const shares = this.shares;
    const primaries = (node: NodeId, partition: PartitionId) =>
      shares.ofShard(node, shares.shardOf(node, partition)).primaries;
    for (const p of shares.all()) {
      yield 1;
      const a = p.primary;
      if ((shares.nodes.get(a)?.shards ?? 1) < 2 || !shares.isTarget(a)) continue;
      for (const b of p.secondaries) {
        // p goes from its shard of a to its shard of b, q the other way.
        const gain = primaries(a, p.partition) - primaries(b, p.partition);
        if (gain <= 0 || !shares.isTarget(b)) continue;
        yield shares.sizeOf(p.table);
        for (const q of shares.tables.get(p.table)!.values()) {
          if (q.primary !== b || !q.secondaries.includes(a)) continue;
          const isSame = shares.shardOf(a, p.partition) === shares.shardOf(a, q.partition) ||
            shares.shardOf(b, p.partition) === shares.shardOf(b, q.partition);
          if (isSame) continue;
          // Each shift lowers the squares by 2 (difference - 1).
          if (gain + primaries(b, q.partition) - primaries(a, q.partition) <= 2) continue;
          return [moveOf(p, { from: a, to: b }), moveOf(q, { from: b, to: a })];
        }
      }
    }
    return [];
  }

  /** Servers that differ by 2 or more, the most different first, as far as they are asked for. */
  *#pairs(count: (node: NodeId) => number): Generator<Shift> {
    let [least, most] = [Infinity, -Infinity];
    for (const node of this.shares.targets) {
      const own = count(node);
      if (own < least) least = own;
      if (own > most) most = own;
    }
    if (most - least < 2) return;
    const counted = this.shares.targets.map((node) => ({ node, count: count(node) }));
    counted.sort((a, b) => a.count - b.count);
    for (let i = counted.length - 1; i > 0; i--) {
      for (const low of counted) {
        if (counted[i]!.count - low.count < 2) break;
        yield { from: counted[i]!.node, to: low.node };
      }
    }
  }

  #least(nodes: readonly NodeId[], p: BalancePartition): NodeId | undefined {
    let best: { node: NodeId; cost: number[] } | undefined;
    for (const node of nodes) {
      const cost = this.#load(node, p);
      if (best === undefined || compareCosts(cost, best.cost) < 0) best = { node, cost };
    }
    return best?.node;
  }

  /** For leaderships if the server is a member, otherwise for replicas. */
  #load(node: NodeId, p: BalancePartition): number[] {
    const shares = this.shares;
    const [own, all] = [shares.of(node, p.table), shares.of(node)];
    return p.secondaries.includes(node) ? [own.primaries, all.primaries, all.replicas] : [
      this.#space.staysEven(p.partition, node) ? 0 : 1 + this.#space.utilizationOf(node),
      own.replicas,
      all.replicas,
      all.primaries,
    ];
  }
}

// The picture of the cluster that the balancer plans on, kept from round to round: one that is made anew every second is so
// much garbage with 100,000 partitions that V8 stops for more than 100 ms to collect it. Invariant: when a round begins to
// plan, it equals one that is made anew.

import { type NodeId, type PartitionId, tableOf } from "../../base/ids.ts";
import { needsOnlyLog } from "../partitions/guardian.ts";
import { isDrained } from "../servers/drain.ts";
import type { PartitionState, TableState } from "../state/cluster_state.ts";
import { placeOf } from "../state/domains.ts";
import { isFull } from "../state/failure_detector.ts";
import { isExcluded, type MetaState, type Reign } from "../state/meta_state.ts";
import { replicaBytes } from "../state/replica_sizes.ts";
import type { BalancePartition, BalanceView, KeptPlan, SpaceView } from "../state/shares.ts";
import type { Work } from "../state/work.ts";
import { Plan } from "./balancer.ts";

/** What the planner sees: alive servers that were heard, and the partitions that are whole on them. */
export interface Sight extends BalanceView {
  /** The servers, and those of them that have more than one disk. */
  readonly names: ReadonlySet<NodeId>;
  readonly withDisks: ReadonlySet<NodeId>;
  /** Names everything but the partitions: as long as it is the same, only changed partitions look different. */
  readonly basis: string;
}

/** What can be seen now; the partitions as they are when they are asked for. */
export function sightOf(
  { now, settings, reservations }: Pick<MetaState, "now" | "settings" | "reservations">,
  reign: Reign,
): Sight {
  const { detector, complaints, blackList, cluster } = reign;
  const heard = [...detector.nodes].filter((n) => n.alive && n.incarnation !== 0);
  const nodes = heard.map((n) => ({
    ...placeOf(n.node, n.labels),
    node: n.node,
    drained: isDrained(reign, n.node),
    unstable: detector.isUnstable(n.node, now.mono) || isExcluded(reign, n.node) ||
      complaints.isConvicted(n.node, now.mono, settings.graceMs),
    full: isFull(n) || blackList.nodes.has(n.node) || now.mono < (n.stalledUntil ?? -Infinity),
    shards: Math.max(1, n.shardPorts.length),
  }));
  const names = new Set(heard.map(({ node }) => node));
  const withDisks = new Set(
    heard.filter(({ stats }) => stats !== undefined && stats.disks.length > 1)
      .map(({ node }) => node),
  );
  const tables = [...cluster.tables.values()].filter(({ info }) => info.status === "available");
  const basis = JSON.stringify([nodes, [...withDisks], tables.map(({ info }) => info.tableId)]);
  const space: SpaceView = {
    uses: new Map(heard.flatMap(({ node, diskUse }) => diskUse ? [[node, diskUse] as const] : [])),
    bytesOf(id) {
      const known = cluster.partition(id);
      return known === undefined ? 0 : replicaBytes(reservations, known.table, known.partition);
    },
  };
  return {
    nodes,
    names,
    withDisks,
    basis,
    space,
    partitions: partitionsIn(tables, { names, withDisks }),
  };
}

function* partitionsIn(
  tables: readonly TableState[],
  sight: Pick<Sight, "names" | "withDisks">,
): Generator<BalancePartition> {
  for (const { partitions } of tables) {
    for (const partition of partitions) {
      const seen = seenIn(sight, partition);
      if (seen !== undefined) yield seen;
    }
  }
}

const NO_DISKS: ReadonlyMap<NodeId, string> = new Map();

/** A partition as the planner sees it; `undefined` if it is not whole. */
function seenIn(
  { names, withDisks }: Pick<Sight, "names" | "withDisks">,
  known: PartitionState,
): BalancePartition | undefined {
  const { partition, config, config: { primary, secondaries } } = known;
  if (!names.has(primary) || !secondaries.every((node) => names.has(node))) return undefined;
  let disks: Map<NodeId, string> | undefined;
  for (const node of withDisks.size === 0 ? [] : [primary, ...secondaries]) {
    const disk = withDisks.has(node) ? known.reports.diskOf(node) : undefined;
    if (disk !== undefined) (disks ??= new Map()).set(node, disk);
  }
  const table = tableOf(partition);
  const lastDrops = config.lastDrops.filter((node) =>
    needsOnlyLog(known, node) || known.reports.get(node)?.maxPrepared === 0
  );
  return { partition, table, primary, secondaries, disks: disks ?? NO_DISKS, lastDrops };
}

/** A plan on the picture as it is now. */
export function* currentPlan(s: MetaState, reign: Reign): Work<KeptPlan> {
  const { balance, cluster } = reign;
  const sight = sightOf(s, reign);
  const avoidsCopies = balance.running && balance.avoidsCopies;
  if (balance.kept?.basis !== sight.basis || balance.kept.avoidsCopies !== avoidsCopies) {
    forgetPicture(reign);
    cluster.changed = new Set();
    const plan = yield* Plan.of({ ...sight, avoidsCopies });
    balance.kept = { basis: sight.basis, avoidsCopies, plan };
  }
  const { plan } = balance.kept;
  const changed = cluster.changed!;
  for (const id of changed) {
    changed.delete(id);
    const known = cluster.partition(id);
    const isServed = known?.table.info.status === "available";
    plan.set(id, isServed ? seenIn(sight, known.partition) : undefined);
    yield 1;
  }
  plan.setSpace(sight.space);
  return plan;
}

/** These have not happened, though they have in the picture. */
export function takeBack({ cluster }: Reign, partitions: Iterable<PartitionId>): void {
  for (const id of partitions) cluster.changed?.add(id);
}

/** Planning is over. */
export function forgetPicture({ balance, cluster }: Reign): void {
  balance.kept = cluster.changed = undefined;
}

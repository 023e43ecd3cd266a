// One moment in many partitions. Primaries hold their writes until everything formed is committed; when all of them do,
// they go on, and each confirms that its hold lasted under the same ballot and a valid lease. Then there was a moment in
// which no primary formed a mutation. Without all confirmations there was none. docs/internals/backup-format.md, "Making a backup".

import { deletionTime } from "../../base/clock.ts";
import {
  indexOf,
  NO_NODE,
  type PartitionId,
  partitionId,
  type TableId,
  tableOf,
} from "../../base/ids.ts";
import { namesOf, NOBODY_LISTED, RIGHT_ENVS } from "../../schema/access.ts";
import type { BackupGrant, PointPartition, PointTable } from "../../schema/backup_records.ts";
import { HoldWrites, ReleaseWrites } from "../../schema/messages/backup_rpc.ts";
import type { ResponseOf } from "../../schema/messages/rpc.ts";
import type { TableInfo } from "../../schema/types.ts";
import { ask, type BackupState } from "../backup_state.ts";
import type { ClusterView } from "../../meta/cluster_view.ts";

/** Writes wait at most so long, ms: below the time after which clients repeat. */
const HOLD_MS = 300;
/** An answer that comes later is too late anyway. */
const ANSWER_MS = 500;

type Held = ResponseOf<typeof HoldWrites>["held"][number];

/** What a cut found. */
export interface Cut {
  /** Unix ms. */
  readonly at: number;
  readonly held: ReadonlyMap<PartitionId, Held>;
  /** Tables as they were then, without partitions. */
  readonly tables: ReadonlyMap<TableId, Omit<PointTable, "cuts">>;
}

/** What a cut is about. */
export interface CutRequest {
  readonly tables: readonly TableId[];
  readonly partitions: readonly PartitionId[];
  /** False: each partition has a moment of its own, and those that hold are enough. */
  readonly isOneMoment: boolean;
}

/**
 * Takes a cut, one at a time.
 *
 * @param ended The cut, or why there is none.
 */
export function takeCut(
  s: BackupState,
  { tables, partitions, isOneMoment }: CutRequest,
  ended: (cut: Cut | string) => void,
): void {
  const reign = s.reign!;
  if (reign.cutting) return ended("another snapshot is being taken");
  if (!isOneMoment && partitions.length === 0) {
    // All have their moments; the last ones without went with their tables.
    const at = Math.floor(s.now.wall);
    return ended({ at, held: new Map(), tables: definitions(s.view, tables) });
  }
  const leader = (id: PartitionId) => s.view.config(id)?.primary ?? NO_NODE;
  const led = partitions.filter((id) => leader(id) !== NO_NODE);
  const orphans = partitions.length - led.length;
  if (led.length === 0 || (isOneMoment && orphans > 0)) return ended(`${orphans} have no primary`);
  // One message for each shard.
  const byShard = Map.groupBy(led, (id) => s.view.address(leader(id), id));
  reign.cutting = true;
  const cut = s.lastCut = Math.max(s.lastCut + 1, Math.floor(deletionTime(s.now) || s.now.wall));
  holdAll(s, cut, byShard, ({ held, problem }) => {
    // Between the last answer and the first release.
    const found = { at: Math.floor(s.now.wall), held, tables: definitions(s.view, tables) };
    releaseAll(s, cut, byShard, held, (lasted) => {
      reign.cutting = false;
      const isProven = partitions.every((id) => held.has(id) && lasted.has(id));
      const isSplit = isProven && isOneMoment && pointTables(found).some(lacksPartition);
      if (isSplit) return ended("a partition was split meanwhile");
      if (isProven && problem === "") return ended(found);
      if (!isOneMoment && held.size > 0) return ended(found);
      ended(problem || "a write pause expired too early");
    });
  });
}

/** Goes on when every shard has answered, or has not. */
function eachShard(
  byShard: ReadonlyMap<string, readonly PartitionId[]>,
  send: (to: string, partitions: PartitionId[], end: () => void) => void,
  done: () => void,
): void {
  let left = byShard.size;
  for (const [to, partitions] of byShard) {
    send(to, [...partitions], () => {
      if (--left === 0) done();
    });
  }
}

function holdAll(
  s: BackupState,
  cut: number,
  byShard: ReadonlyMap<string, readonly PartitionId[]>,
  done: (found: { held: Map<PartitionId, Held>; problem: string }) => void,
): void {
  const held = new Map<PartitionId, Held>();
  let problem = "";
  eachShard(byShard, (to, partitions, end) => {
    ask(s, to, HoldWrites, { cut, partitions, holdMs: HOLD_MS }, ANSWER_MS, (answer) => {
      for (const one of answer.held) {
        if (one.problem === "") held.set(one.partition, one);
        else {
          problem ||= `${to}: ${one.problem}`;
          // Replicas take cuts in the order of their numbers, and an earlier leader may have used higher ones.
          s.lastCut = Math.max(s.lastCut, one.lastCut ?? 0);
        }
      }
      end();
    }, ({ detail }) => {
      problem ||= `${to} did not pause writes in time: ${detail}`;
      end();
    });
  }, () => done({ held, problem }));
}

/** Also those that did not answer: they may hold. */
function releaseAll(
  s: BackupState,
  cut: number,
  byShard: ReadonlyMap<string, readonly PartitionId[]>,
  held: ReadonlyMap<PartitionId, Held>,
  done: (lasted: Set<PartitionId>) => void,
): void {
  const lasted = new Set<PartitionId>();
  eachShard(byShard, (to, partitions, end) => {
    const ballots = partitions.map((partition) => held.get(partition)?.ballot ?? 0);
    ask(s, to, ReleaseWrites, { cut, partitions, ballots }, ANSWER_MS, (answer) => {
      for (const partition of answer.lasted) lasted.add(partition);
      end();
    }, end);
  }, () => done(lasted));
}

function definitions(
  view: ClusterView,
  tables: readonly TableId[],
): Map<TableId, Omit<PointTable, "cuts">> {
  const found = tables.flatMap((id) => view.table(id) ?? []);
  return new Map(found.map((info) => [info.tableId, definitionOf(view, info)]));
}

function definitionOf(view: ClusterView, info: TableInfo): Omit<PointTable, "cuts"> {
  const { tableId: id, name, partitionCount, maxReplicaCount, createdAt, envs } = info;
  const users = new Set(Object.keys(RIGHT_ENVS).flatMap((env) => namesOf(envs.get(env))));
  users.delete(NOBODY_LISTED);
  const grants = [...users].flatMap((user): BackupGrant[] => {
    const since = view.madeAt(user);
    return since === undefined ? [] : [{ user, createdAt: since }];
  });
  return {
    id,
    name,
    partitionCount,
    maxReplicaCount,
    createdAt,
    envs: Object.fromEntries(envs),
    grants,
  };
}

/** All partitions of some tables. */
export function partitionsOf(view: ClusterView, tables: readonly TableId[]): PartitionId[] {
  return tables.flatMap((id) => view.partitions(id).map((_, index) => partitionId(id, index)));
}

/** Whether some keys are in no partition of a cut, because it has a parent after its split, but not the child. */
export function lacksPartition({ cuts }: Pick<PointTable, "cuts">): boolean {
  const owned = new Set(cuts.map(({ index, count }) => `${index}/${count}`));
  const counts = [...new Set(cuts.map(({ count }) => count))];
  return Array.from({ length: Math.max(0, ...counts) })
    .some((_, index) => !counts.some((count) => owned.has(`${index % count}/${count}`)));
}

/** The tables of a cut that was taken through all their partitions. */
export function pointTables({ tables, held }: Cut): PointTable[] {
  const byTable = Map.groupBy(held.values(), ({ partition }) => tableOf(partition));
  const cutOf = ({ partition, decree, timestampUs, count }: Held) => ({
    index: indexOf(partition),
    decree,
    timestampUs,
    count,
  });
  return [...tables].map(([id, table]) => pointTable(table, byTable.get(id)?.map(cutOf) ?? []));
}

/** A table of a cut, with those partitions that have a decree. */
export function pointTable(
  definition: Omit<PointTable, "cuts">,
  cuts: readonly PointPartition[],
): PointTable {
  return { ...definition, cuts: cuts.toSorted((a, b) => a.index - b.index) };
}

// The safety rule for tombstones: what a partition may conclude about each other cluster of its table. Invariant: a time is
// reported only when no older version of a row can still arrive, or a deleted row could return. docs/internals/duplication.md,
// "Conflict resolution".

import { type DupRecord, type DupRole, isFellow } from "../schema/dup_records.ts";
import type { DupPosition, DupSource, SeenUntil } from "../schema/messages/dup_rpc.ts";
import { haveCommon, type Heard, type Place, sourcesFor } from "./heard.ts";
import { hasHadOld } from "./target.ts";

/** What a primary knows about the duplication of its partition. */
export interface PartitionFacts {
  readonly place: Place;
  /** As the partition's log has it. */
  readonly role: DupRole | undefined;
  /** Term of the role in the table's settings, which also list `dups`; 0 = they have no role. */
  readonly tableTerm: number;
  readonly dups: readonly DupRecord[];
  /** Partitions of other clusters that have ever shipped here; `undefined` = they have not been read yet. */
  readonly sources: readonly DupSource[] | undefined;
  /** How far a source's writes have certainly arrived. */
  readonly progressOf: (source: DupSource) => { seenUs: number; walks: number } | undefined;
}

/** The streams from a partition to one cluster. */
export interface Outbound {
  readonly streams: readonly (Place & {
    readonly confirmed: DupPosition | undefined;
    readonly isFollowing: boolean;
    readonly isQuiet: boolean;
    /** The log still has everything after `confirmed`. */
    readonly isLogged: boolean;
  })[];
  /** Time since the cluster last sent anything for the partition. */
  readonly silentMs: number;
  /** See {@link Heard.shippedUs}. */
  readonly shippedUs: number;
}

/** Apache Pegasus reports no progress. Its retries after a failure are assumed to be younger than this. */
const RETRY_AGE_US = 24 * 3600 * 1_000_000;
/** A cluster that sends nothing for this long counts as absent. */
const ABSENT_MS = 60_000;

/** One entry for each cluster that tombstones wait for; `undefined` = the list of clusters may be incomplete. */
export function heardOfClusters(
  { place, role, tableTerm, dups, sources, progressOf }: PartitionFacts,
  nowUs: number,
  outboundTo: (cluster: number) => Outbound,
): Heard[] | undefined {
  if (role !== undefined && tableTerm < role.term) return undefined;
  // A table that all other clusters have left waits for none.
  const others = new Set(dups.map(({ cluster }) => cluster));
  // The next master, and a new one among several, count before there is a duplication to them. One that has shipped here and
  // has no duplication has left.
  const { self = 0, masters = [] } = role ?? {};
  const mayCome = (master: number) =>
    master !== self && (!masters.includes(self) || sourcesIn(sources, master).length === 0);
  if (others.size > 0) { for (const one of masters.filter(mayCome)) others.add(one); }
  return [...others].map((cluster) => {
    if (dups.some((dup) => dup.cluster === cluster && dup.thrift !== undefined)) {
      const from = [{ index: 0, count: 1, seenUs: nowUs - RETRY_AGE_US }];
      return { from, to: [], shippedUs: Infinity };
    }
    const { streams, silentMs, shippedUs } = outboundTo(cluster);
    const its = sourcesIn(sources, cluster);
    // One time for all keys, as in `seenUntil`, because a comparison with a third cluster may bring any of them back.
    const times = sourcesFor(place, its)?.map((one) => progressOf(one)?.seenUs ?? 0);
    const from = times === undefined ? [] : [{ index: 0, count: 1, seenUs: Math.min(...times) }];
    // Another follower may have missed a third cluster's delete, and a forced switch can make it a master at any time. So only
    // the time that it reports counts, if it reports any.
    const areBothFollowers = role !== undefined && isFellow(role, cluster);
    const isSilent = sources !== undefined && its.length === 0;
    const to = streams.map(({ index, count, confirmed, isFollowing, isQuiet, isLogged }) => {
      // A cluster that is present and compares rows may still send one that was deleted here.
      const isBroken = silentMs >= ABSENT_MS && !isLogged;
      // During a comparison it may still have a row whose delete was never shipped.
      const has = isFollowing ? confirmed?.timestampUs ?? 0 : 0;
      const confirmedUs = !areBothFollowers ? has : isSilent ? Infinity : 0;
      return { index, count, confirmedUs, isQuiet, isBroken };
    });
    return { from, to, shippedUs };
  });
}

/**
 * For each other cluster, the time up to which all of its clients' writes have arrived, for the keys that the partition shares
 * with `other`. With a single master, cluster 0 stands for all of them. `undefined` = that is not known yet.
 */
export function seenUntil(
  { place, role, dups, sources, progressOf }: PartitionFacts,
  other: Place,
  appliedUs: number,
): SeenUntil[] | undefined {
  if (sources === undefined || role === undefined) return undefined;
  const rowsOf = (cluster: number) =>
    sourcesFor(place, sourcesIn(sources, cluster))
      ?.filter((source) => haveCommon(source, other))
      .map((source) => progressOf(source) ?? { seenUs: 0, walks: 0 });
  const clusters = [...new Set(sources.map(({ cluster }) => cluster))];
  const seen = clusters.flatMap((cluster) => {
    const rows = rowsOf(cluster);
    return rows === undefined ? [] : [{ cluster, us: Math.min(...rows.map((row) => row.seenUs)) }];
  });
  const { self, masters } = role;
  if (masters.length > 1) return seen;
  const known = new Set([...dups.map(({ cluster }) => cluster), ...clusters, ...masters]);
  known.delete(self);
  const others = [...known].map((cluster) => ({
    // A follower may have no duplication to its master.
    begin: dups.find((dup) => dup.cluster === cluster)?.begin ?? "log",
    heard: clusters.includes(cluster) ? rowsOf(cluster) : undefined,
  }));
  return [...seen, { cluster: 0, us: hasHadOld(others, masters.includes(self)) ? appliedUs : 0 }];
}

/** The sources that belong to a cluster's most recently created table. */
export function sourcesIn(sources: readonly DupSource[] | undefined, cluster: number): DupSource[] {
  const all = sources?.filter((source) => source.cluster === cluster) ?? [];
  const newest = Math.max(...all.map(({ table }) => table));
  return all.filter(({ table }) => table === newest);
}

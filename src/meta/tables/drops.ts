// Dropping a table: its members are taken out, and it is dropped once no server leads any of it. Until then a client that
// knows its routes is still served there, and what it writes would be acknowledged and gone while another table has the
// name already. Invariant: `dropped` is stored after every server that led a partition has said in a config sync that it
// heard of the ballot without members, or has stopped. Rules: docs/internals/meta.md, "Tables".

import { Err } from "../../base/errors.ts";
import { NO_NODE, type NodeId, type PartitionId } from "../../base/ids.ts";
import type { DiskInfo, ReplicaReport, TableInfo } from "../../schema/types.ts";
import type { PartitionState, TableState } from "../state/cluster_state.ts";
import { droppedConfig } from "../state/config_change.ts";
import type { MetaBody, Token } from "../state/io.ts";
import {
  type Drop,
  fail,
  failDenied,
  levelNow,
  type MetaState,
  note,
  type Reign,
  reply,
} from "../state/meta_state.ts";
import { hasHeard, mayLead, mayServe } from "../state/witnesses.ts";
import { whyShared } from "./shared.ts";
import { busyReason, writeTable } from "./tables.ts";
import { changeConfig } from "../partitions/update_config.ts";
import { allows } from "../state/levels.ts";
import { deletionTime } from "../../base/clock.ts";

/** Drops a table; its data stays until the reserve is over. */
export function onDropTable(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"dropTable">,
  token: Token,
): void {
  const { name, reserveSeconds, successIfNotExists } = request;
  const table = reign.cluster.byName(name);
  if (table === undefined) {
    if (successIfNotExists) return reply<"dropTable">(s, token, { expiresAt: 0 });
    return fail(s, token, Err.APP_NOT_EXIST, `Table "${name}" does not exist`);
  }
  const refusal = busyReason(table);
  if (refusal !== undefined) return fail(s, token, refusal.error, refusal.detail);
  const shared = whyShared(reign, name, table.info.envs);
  if (shared !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, shared);
  const seconds = Math.floor(s.now.wall / 1000);
  const reserve = reserveSeconds > 0 ? reserveSeconds : s.settings.dropReserveSeconds;
  const expiresAt = Math.min(Number.MAX_SAFE_INTEGER, seconds + reserve);
  reign.waiting.add(token);
  const next: TableInfo = { ...table.info, status: "dropping", droppedAt: seconds, expiresAt };
  writeTable(s, reign, table, next, () => {
    const done = () => reply<"dropTable">(s, token, { expiresAt });
    begin(s, reign, table, { done, leaders: new Map(), unsureUntil: -Infinity });
  }, (reason) => failDenied(s, token, reason));
}

/** Goes on with what an earlier meta began. */
export function resumeDrop(s: MetaState, reign: Reign, table: TableState): void {
  const unsureUntil = s.now.mono + s.settings.graceMs;
  begin(s, reign, table, { done: () => {}, leaders: new Map(), unsureUntil });
}

function begin(s: MetaState, reign: Reign, table: TableState, drop: Drop): void {
  table.busy = true;
  reign.drops.set(table, drop);
  continueDrops(s, reign);
}

/** Goes on with every table that is being dropped. Call it after whatever may have brought one of them further. */
export function continueDrops(s: MetaState, reign: Reign): void {
  for (const [table, drop] of reign.drops) {
    let isClear = s.now.mono >= drop.unsureUntil;
    for (const partition of table.partitions) {
      if (isEmptied(partition)) {
        isClear &&= !isLed(reign, drop, partition) && !mayBeServed(s, reign, drop, partition);
        continue;
      }
      isClear = false;
      const { config, inFlight } = partition;
      if (inFlight !== undefined) continue;
      if (config.primary !== NO_NODE) drop.leaders.set(partition, config.primary);
      reign.cluster.setActions(partition, []);
      changeConfig(s, reign, table, partition, "DROP_PARTITION", NO_NODE, droppedConfig(config));
    }
    if (!isClear) continue;
    reign.drops.delete(table);
    writeTable(s, reign, table, { ...table.info, status: "dropped" }, drop.done);
  }
}

function isEmptied({ config, inFlight }: PartitionState): boolean {
  return inFlight === undefined && config.primary === NO_NODE && config.secondaries.length === 0;
}

/** Whether a server may still serve the partition. */
function isLed(reign: Reign, drop: Drop, partition: PartitionState): boolean {
  const { detector } = reign;
  const leader = drop.leaders.get(partition);
  if (leader !== undefined) return detector.isAlive(leader);
  if (drop.unsureUntil === -Infinity) return false;
  return [...detector.nodes].some((state) => state.alive && mayLead(partition, state));
}

/** Whether a former member may still serve the partition under an outage lease (replication.md, §21). */
function mayBeServed(
  { settings }: MetaState,
  { detector }: Reign,
  drop: Drop,
  partition: PartitionState,
): boolean {
  // Meta may have removed the primary before the drop began.
  const former = [drop.leaders.get(partition) ?? NO_NODE, ...partition.config.lastDrops];
  return former.some((node) => mayServe(detector, partition, node, settings.graceMs));
}

/** A server says what it stores: does it still lead what is being dropped? If so, it hears otherwise now and is asked again. */
export function hearLeader(
  reign: Reign,
  node: NodeId,
  reported: ReadonlyMap<PartitionId, ReplicaReport>,
): void {
  for (const { leaders } of reign.drops.values()) {
    for (const [partition, leader] of leaders) {
      if (leader !== node || !isEmptied(partition)) continue;
      if (hasHeard(partition, reported.get(partition.partition))) leaders.delete(partition);
      else reign.detector.hint(node);
    }
  }
}

// The size limit on dropped tables that can still be recalled. Invariant: a recall period ends early only to save a disk that
// is nearly full, and never in its first hour. docs/reference/disk-space.md, "Retention".

/** A dropped table can be recalled for this long whatever its size. */
const RECALL_SECONDS_MIN = 3600;

/** Expires the oldest dropped table on a nearly full disk, if the dropped tables on such disks exceed `retention-bytes`. */
export function limitDropped(
  s: MetaState,
  reign: Reign,
  node: NodeId,
  disks: readonly DiskInfo[],
  replicas: readonly ReplicaReport[],
): void {
  const lowDisks = disks.filter(({ state }) => state === "low").map(({ tag }) => tag);
  if (lowDisks.length === 0 || !allows(levelNow(s, reign), "steady")) return;
  // An outdated store may not know that a table was recalled.
  if (reign.cluster.outdated.size > 0) return;
  const now = Math.floor(deletionTime(s.now) / 1000);
  let bytes = 0;
  let oldest: TableState | undefined;
  for (const report of replicas) {
    const table = reign.cluster.partition(report.partition)?.table;
    if (table?.info.status !== "dropped" || table.info.expiresAt <= now) continue;
    // It is being recalled or expired, so the total is about to change.
    if (table.busy) return;
    const { droppedAt } = table.info;
    // Only what may expire counts, or one large table would cost all the others their recall period.
    if (droppedAt >= now - RECALL_SECONDS_MIN || !lowDisks.includes(report.disk)) continue;
    bytes += report.bytes;
    if (droppedAt < (oldest?.info.droppedAt ?? Infinity)) oldest = table;
  }
  if (oldest === undefined || bytes <= s.settings.retentionBytes) return;
  const { tableId, name } = oldest.info;
  writeTable(s, reign, oldest, { ...oldest.info, expiresAt: now }, () => {
    note(s, "expiredEarly", { tableId, name, node, bytes });
  }, () => {});
}

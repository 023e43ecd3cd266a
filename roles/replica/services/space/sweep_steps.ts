// The three ways in which one step finds rows to delete: from the expiry queue, in hash keys that have orphans, and by a
// range scan. Invariant: a row that a step takes out of the queue or the ranges is either returned for deletion or tracked again.
// docs/internals/storage.md, "Reclamation".

import { latin } from "../../../../src/base/bytes.ts";
import { hashKeyOf, nextKey } from "../../../../src/schema/key_format.ts";
import { expireTsOf, isExpired, timestampUsOf } from "../../../../src/schema/value_format.ts";
import { ROW_OVERHEAD_BYTES } from "../../../../src/space/deleted_spans.ts";
import type { ExpiringRow } from "../../../../src/space/expiry_queue.ts";
import type { ScanOrder } from "../../../../src/space/expiry_ranges.ts";
import type { Engine, Entry } from "../../../../storage/engine/engine.ts";
import type { RecentTombstone } from "../../../../storage/rows/versions.ts";
import { fetchCold } from "../../driver/cold_rows.ts";
import { isMember, OrphanCheck } from "./orphan_members.ts";
import {
  editedHead,
  expiringRow,
  HELD_BACK_SECONDS,
  keyBytes,
  type OrphanScan,
  type ReplicaSpace,
} from "./replica_space.ts";

/** How much one step may read. */
export interface StepSize {
  readonly rows: number;
  readonly bytes: number;
}

/** What a step works with. */
export interface Step {
  readonly space: ReplicaSpace;
  readonly size: StepSize;
  /** Seconds since 2016. */
  readonly now: () => number;
  /** Of a duplicated table: the newest version of a key that no other cluster needs any more, microseconds. */
  readonly heardUntil: () => ((key: Uint8Array) => number) | undefined;
}

/** What a step found. */
export interface Findings {
  readonly examined: readonly Entry[];
  /** To delete with a `sweep` write. */
  readonly sweep: RecentTombstone[];
  /** Expired versions of a duplicated table, to delete with a `forget` write. */
  readonly forget: RecentTombstone[];
  /** Expired versions that another cluster may still need. */
  readonly heldBack: RecentTombstone[];
  /** The hash keys of Redis keys with an unfinished edit. */
  readonly edited: Uint8Array[];
}

interface Sorted extends Findings {
  readonly later: ExpiringRow[];
  bytes: number;
  removedBytes: number;
}

/** Hash keys that one step scans for orphans. */
const ORPHAN_SCANS = 32;

/** Checks the rows whose queue entries are due. @throws {EngineError} */
export async function checkQueue(step: Step): Promise<Findings> {
  const { space, size, now } = step;
  const names = space.queue.take(now(), size.rows, size.bytes);
  const keys = names.map(keyBytes);
  const rows: Entry[] = [];
  try {
    await fetchCold(space.engine, () => keys);
    for (const key of keys) {
      const stored = space.engine.get(key);
      if (stored !== undefined) rows.push([key, stored]);
    }
    return trackLater(step, sortOut(step, rows));
  } catch (error) {
    for (const key of names) scanLater(step, key);
    throw error;
  }
}

/** Scans the first hash keys that have orphans. @throws {EngineError} */
export async function scanOrphans(step: Step): Promise<Findings> {
  const { space, size } = step;
  const scans: OrphanScan[] = [];
  for (let rows = 0; rows < size.rows && scans.length < ORPHAN_SCANS && space.orphans.length > 0;) {
    scans.push(space.orphans.shift()!);
    rows += scans.at(-1)!.rows;
  }
  try {
    const blocks = await Promise.all(scans.map(async (scan) => {
      const end = nextKey(keyBytes(scan.head));
      const share = { rows: Math.min(size.rows, scan.rows + 64), bytes: size.bytes / scans.length };
      const { rows, last } = await readBlock(space.engine, keyBytes(scan.start), end, share);
      if (last !== undefined && space.isLeading) {
        // Consumer groups have rows that no head counts.
        const left = scan.rows > rows.length ? scan.rows - rows.length : size.rows;
        space.orphans.unshift({ ...scan, start: `${last}\x00`, rows: left });
      }
      return rows;
    }));
    return trackLater(step, sortOut(step, blocks.flat()));
  } catch (error) {
    for (const { head } of scans) scanLater(step, head);
    throw error;
  }
}

/** Scans the beginning of a range that {@link ReplicaSpace.ranges} has ordered. @throws {EngineError} */
export async function scanRange(step: Step, order: ScanOrder): Promise<Findings> {
  const { space, size, now } = step;
  const { engine, ranges } = space;
  const [start, end] = [keyBytes(order.start), keyBytes(order.end)];
  try {
    const { rows, last } = await readBlock(engine, start, end, size);
    const until = last === undefined ? order.end : `${last}\x00`;
    const diskBytes = space.isSurveyed ? 0 : await engine.approximateSize(start, keyBytes(until));
    const found = sortOut(step, rows);
    ranges.finish({ last, bytes: found.bytes, removedBytes: found.removedBytes }, now());
    space.deleted.surveyed({ start: order.start, end: until, diskBytes }, found.bytes);
    space.isSurveyed ||= ranges.isKnown;
    return trackLater(step, found);
  } catch (error) {
    ranges.abort();
    throw error;
  }
}

/** The first rows of a range, and the last of their keys unless the range has no more. @throws {EngineError} */
export async function readBlock(
  engine: Engine,
  gte: Uint8Array,
  lt: Uint8Array,
  size: StepSize,
): Promise<{ readonly rows: Entry[]; readonly last: string | undefined }> {
  const iterator = engine.range({ gte, lt });
  try {
    const rows = await iterator.next(size.rows, size.bytes);
    const next = rows.length === 0 ? undefined : (await iterator.next(1))[0];
    if (next === undefined) return { rows, last: undefined };
    return { rows: [...rows, next], last: latin(next[0]) };
  } finally {
    await iterator.close();
  }
}

function sortOut(step: Step, rows: readonly Entry[]): Sorted {
  const { space } = step;
  const now = step.now();
  const found: Sorted = {
    examined: rows,
    sweep: [],
    forget: [],
    heldBack: [],
    edited: [],
    later: [],
    bytes: 0,
    removedBytes: 0,
  };
  const heardUntil = space.isLeading ? step.heardUntil() : undefined;
  const members = space.removesOrphans ? new OrphanCheck(space.engine, now) : undefined;
  for (const [key, stored] of rows) {
    const bytes = key.length + stored.length + ROW_OVERHEAD_BYTES;
    const [hasTtl, isOfCollection] = [expireTsOf(stored) > 0, isMember(key)];
    found.bytes += bytes;
    space.hasTtl ||= hasTtl;
    space.hasMembers ||= isOfCollection;
    const edit = space.removesOrphans ? editedHead(key, stored, now) : undefined;
    if (edit !== undefined && space.driver.guard.ownsKey(key)) {
      found.edited.push(new Uint8Array(hashKeyOf(key)!));
      found.later.push(edit);
    }
    if (!space.isLeading || !(hasTtl || isOfCollection)) continue;
    // After a split, a write for a row of the other half would be refused.
    if (!space.driver.guard.ownsKey(key)) continue;
    const row = { key, versionUs: timestampUsOf(stored) };
    if (!isExpired(stored, now)) {
      if (!isOfCollection || members?.isOrphan(key) !== true) {
        if (hasTtl) found.later.push(expiringRow(key, stored, now));
        continue;
      }
      found.sweep.push(row);
    } else if (heardUntil === undefined) found.sweep.push(row);
    else if (row.versionUs <= heardUntil(key)) found.forget.push(row);
    else {
      found.heldBack.push({ ...row, key: new Uint8Array(key) });
      found.later.push({ key: latin(key), at: now + HELD_BACK_SECONDS, bytes: 0 });
      continue;
    }
    found.removedBytes += bytes;
  }
  return found;
}

function trackLater({ space, now }: Step, found: Sorted): Findings {
  const at = now();
  for (const row of found.later) space.track(row, at);
  return found;
}

/** Leaves a key that could not be read to a background scan. */
function scanLater({ space, now }: Step, key: string): void {
  space.track({ key, at: now(), bytes: 0 }, now());
}

// The part of a manual compaction that removes expired rows. Only the primary can delete them, so it is told to scan at once,
// and each replica waits until it holds none before it compacts. docs/operate/disks.md.

import { compareBytes } from "../../../../src/base/bytes.ts";
import type { Clock } from "../../../../src/base/clock.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import { isExpired, isTombstone, secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { isMember, OrphanCheck } from "./orphan_members.ts";
import { keyBytes, type ReplicaSpace } from "./replica_space.ts";
import { readBlock } from "./sweep_steps.ts";

const BLOCK = { rows: 1024, bytes: 1024 * 1024 };
const POLL_MS = 100;
/** A row that stays this long is locked, is needed by another cluster, or has no primary that deletes it. */
const STALL_MS = 10_000;

/**
 * Resolves when the replica has no row that was expired at the call, or when one of them stays.
 *
 * @throws {EngineError}
 */
export async function untilSwept(
  space: ReplicaSpace,
  { clock, pause }: { readonly clock: Clock; pause(ms: number): Promise<void> },
  signal?: AbortSignal,
): Promise<void> {
  if (space.isPermanent) return;
  const { engine, driver: { guard } } = space;
  const now = secondsSince2016(clock.now().wall);
  let from = USER_KEYS_START;
  for (let movedAt = clock.now().mono; clock.now().mono - movedAt < STALL_MS;) {
    signal?.throwIfAborted();
    const { rows, last } = await readBlock(engine, from, USER_KEYS_END, BLOCK);
    const members = guard.envs.hasCollections ? new OrphanCheck(engine, now) : undefined;
    const waiting = rows.find(([key, stored]) => {
      if (isTombstone(stored)) return false;
      const isDue = isExpired(stored, now) || (isMember(key) && members?.isOrphan(key) === true);
      return isDue && guard.ownsKey(key);
    });
    const next = waiting?.[0] ?? (last === undefined ? undefined : keyBytes(`${last}\x00`));
    if (next === undefined) return;
    if (compareBytes(next, from) > 0) movedAt = clock.now().mono;
    from = next;
    if (waiting !== undefined) await pause(POLL_MS);
  }
}

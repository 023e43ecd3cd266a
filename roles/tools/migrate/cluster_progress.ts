// Records in the target which primaries of a Redis Cluster have been migrated. A slot that moves to such a primary is in the scope
// of no later migration, so only this record shows that its keys are missing. The last migration removes the record.

import { counted } from "../../../src/base/format.ts";
import { MIGRATED } from "../../../src/redis/gateway/kept/hidden_keys.ts";
import type { Report } from "./report.ts";
import { textOf } from "./resp.ts";
import type { Shard, Slots } from "./slots.ts";
import type { Target } from "./target.ts";

/** The record expires if the other primaries are never migrated to this target. */
const TTL_SECONDS = 30 * 86_400;

function isSameShard(a: Shard, b: Shard): boolean {
  return a.nodeIds.some((id) => b.nodeIds.includes(id));
}

function slotsOf({ ranges }: Shard): number[] {
  return ranges.flatMap(([first, last]) =>
    Array.from({ length: last - first + 1 }, (_, i) => first + i)
  );
}

/** Changes the record atomically. `change` gets the other shards that have finished, with the slots that they had then. */
async function update(
  target: Target,
  { others }: Slots,
  change: (finished: Shard[]) => Shard[],
): Promise<void> {
  for (;;) {
    const stored = await target.must(0, ["GET", MIGRATED]) as Uint8Array | null;
    const before: Shard[] = stored === null ? [] : JSON.parse(textOf(stored));
    const after = change(before.filter((old) => others.some((one) => isSameShard(one, old))));
    if (after.length > 0) {
      const condition = stored === null ? ["NX"] : ["IFEQ", stored];
      const request = ["SET", MIGRATED, JSON.stringify(after), "EX", TTL_SECONDS, ...condition];
      if (await target.must(0, request) !== null) return;
    } else if (stored === null || await target.must(0, ["DELIFEQ", MIGRATED, stored]) === 1) return;
  }
}

/** Withdraws the entry of an earlier migration of the source. */
export function recordStart(target: Target, slots: Slots): Promise<void> {
  return update(target, slots, (finished) => finished);
}

/** Adds the source, and reports the slots that finished primaries have gained and no migration has copied. */
export function recordFinish(target: Target, slots: Slots, report: Report): Promise<void> {
  return update(target, slots, (finished) => {
    const all = [...finished, slots.own];
    const copied = new Set(all.flatMap(slotsOf));
    let isComplete = true;
    for (const shard of slots.others) {
      const missing = slotsOf(shard).filter((slot) => !copied.has(slot)).length;
      if (missing === 0) continue;
      isComplete = false;
      if (!finished.some((old) => isSameShard(old, shard))) continue;
      report.failOther(
        `${counted(missing, "slot")} of ${shard.address}`,
        "the cluster was resharded after the migration of that primary. Run that migration again with --replace",
      );
    }
    return isComplete ? [] : all;
  });
}

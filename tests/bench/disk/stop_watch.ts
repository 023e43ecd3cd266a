// Preloaded into a replica server that is measured (beside_kvrocks.ts): writes down for how long its event loop came back to no timer,
// and how much of that were lookups in LevelDB, which wait for the disk if their row is not in memory. Wall time: a turn
// also is long because others had the processor.

import { ClassicLevel } from "../../../storage/leveldb/addon/level_library.ts";

const PAUSE_MS = 1;
/** Shorter ones are not worth a line. */
const MS_MIN = 2;

const lines = Deno.openSync(Deno.env.get("PEGASUS_STOPS")!, { create: true, append: true });
const encoder = new TextEncoder();

let lookupMs = 0;
const { getSync } = ClassicLevel.prototype;
ClassicLevel.prototype.getSync = function (
  this: ClassicLevel,
  ...args: Parameters<typeof getSync>
) {
  const since = performance.now();
  try {
    return getSync.apply(this, args);
  } finally {
    lookupMs += performance.now() - since;
  }
} as typeof getSync;

let endedAt = performance.now();
Deno.unrefTimer(setInterval(() => {
  const now = performance.now();
  const ms = now - endedAt - PAUSE_MS;
  if (ms >= MS_MIN) {
    lines.writeSync(encoder.encode(`${Date.now()} ${ms.toFixed(1)} ${lookupMs.toFixed(1)}\n`));
  }
  endedAt = now;
  lookupMs = 0;
}, PAUSE_MS));

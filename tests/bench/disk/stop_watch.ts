// Preloaded into a replica server that is measured (beside_kvrocks.ts): writes down for how long its event loop came back to no timer,
// and how much of that were lookups in LevelDB, which wait for the disk if their row is not in memory. Wall time: a turn
// also is long because others had the processor.

import { LazyEngine } from "../../../storage/engine/lazy_engine.ts";

const PAUSE_MS = 1;
/** Shorter ones are not worth a line. */
const MS_MIN = 2;

const lines = Deno.openSync(Deno.env.get("PEGASUS_STOPS")!, { create: true, append: true });
const encoder = new TextEncoder();

let lookupMs = 0;
const { get } = LazyEngine.prototype;
LazyEngine.prototype.get = function (key) {
  const since = performance.now();
  try {
    return get.call(this, key);
  } finally {
    lookupMs += performance.now() - since;
  }
};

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

// When a policy's next backup is due. Pure. The local time of day counts, from the start time on in steps of the
// interval: each step is a slot with a number. A slot is served once; slots that were missed are served by one backup, late.
// Clocks that step back by less than a slot, as for the end of daylight saving, serve none twice; after a larger step the
// present slot counts, whatever was served in a future that never came.

import type { PolicyRecord } from "./records.ts";

const MINUTE_MS = 60_000;

/** What of a policy says when. */
export type Timing = Pick<PolicyRecord, "intervalSeconds" | "startMinute" | "slot">;

/** Minutes that local time is ahead of UTC at a moment, Unix ms. */
export type Zone = (at: number) => number;

/** The slot of a moment, Unix ms. */
export function slotAt(
  { intervalSeconds, startMinute }: Omit<Timing, "slot">,
  at: number,
  zone: Zone,
): number {
  const local = at + (zone(at) - startMinute) * MINUTE_MS;
  return Math.floor(local / (intervalSeconds * 1000));
}

/** Whether a backup is due. */
export function isDue(timing: Timing, at: number, zone: Zone): boolean {
  const slot = slotAt(timing, at, zone);
  return slot > timing.slot || slot < timing.slot - 1;
}

/** When the next one is due, Unix ms. */
export function nextDue(timing: Timing, at: number, zone: Zone): number {
  if (isDue(timing, at, zone)) return at;
  const intervalMs = timing.intervalSeconds * 1000;
  const local = (timing.slot + 1) * intervalMs + timing.startMinute * MINUTE_MS;
  // The offset is that of the moment that is looked for; two steps find it.
  const guess = local - zone(local) * MINUTE_MS;
  return Math.max(at, local - zone(guess) * MINUTE_MS);
}

// Tells the next leader that all leases are short, so that it need not wait out a long one for a server that vanished together
// with this leader. Invariant: while the store may hold this leader's bound, it grants no longer lease. Rules:
// docs/internals/meta.md, "Short and long leases".

import { putChange, type StoredValue } from "../state/io.ts";
import { type MetaState, type Reign, write } from "../state/meta_state.ts";
import { leaseBoundValue, LEASES_PATH, readLeaseBound } from "../state/stored.ts";

/** Only the immediate predecessor's bound counts, because a leader in between may have granted any lease. */
export function inheritLeaseBound(reign: Reign, stored: StoredValue | undefined): void {
  if (stored === undefined) return;
  const { epoch, leaseMs } = readLeaseBound(stored.value);
  reign.leaseBound.version = stored.version;
  if (epoch === reign.epoch - 1 && !reign.detector.isLongLease(leaseMs)) {
    reign.detector.inheritShortLeases();
  }
}

/** Whether the lease cannot be granted until the bound has been withdrawn. */
export function exceedsLeaseBound({ leaseBound, detector }: Reign, leaseMs: number): boolean {
  return (leaseBound.isStored || leaseBound.busy) && detector.isLongLease(leaseMs);
}

/** Stores or withdraws the bound. */
export function tickLeaseBound(s: MetaState, reign: Reign): void {
  const { leaseBound, detector, epoch } = reign;
  const isShort = detector.areLeasesShort(s.now.mono);
  if (leaseBound.busy || leaseBound.isStored === isShort) return;
  const isUseful = s.metaServers.length > 1 && reign.doubt === undefined && reign.cluster.size > 0;
  if (isShort && !isUseful) return;
  const value = leaseBoundValue({ epoch, leaseMs: isShort ? s.settings.shortLeases!.leaseMs : 0 });
  leaseBound.busy = true;
  write(s, reign, [putChange(LEASES_PATH, value, leaseBound.version)], ([version]) => {
    Object.assign(leaseBound, { version, isStored: isShort, busy: false });
  });
}

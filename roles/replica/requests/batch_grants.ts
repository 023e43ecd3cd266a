// What admission has established for a partition during one batch: the replica, the caller's permissions, the table's deny mode,
// and the lease at one reading of the clock. The batch's other operations on that partition skip those checks.
// Invariant: a grant is used only by operations that arrived before it was made, and within the same synchronous dispatch. They
// can therefore be linearized at the time of its lease check. An operation that has waited is admitted on its own.

import type { Now } from "../../../src/base/clock.ts";
import type { PartitionId } from "../../../src/base/ids.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";

export interface Grant {
  readonly driver: ReplicaDriver;
  /** The permissions that were checked. */
  readonly rights: number;
  readonly now: Now;
}

/** The grants of the current batch for one kind of access, reading or writing. */
export class BatchGrants {
  #batch = 0;
  #grants = new Map<PartitionId, Grant>();

  /** @param batch See `IncomingCall.batch`. */
  find(batch: number, partition: PartitionId, rights: number): Grant | undefined {
    const grant = batch !== 0 && batch === this.#batch ? this.#grants.get(partition) : undefined;
    return grant?.rights === rights ? grant : undefined;
  }

  /** Records a grant for the rest of the batch, and returns it. */
  add(batch: number, partition: PartitionId, grant: Grant): Grant {
    if (batch === 0) return grant;
    if (batch !== this.#batch) this.#grants = new Map();
    this.#batch = batch;
    this.#grants.set(partition, grant);
    return grant;
  }
}

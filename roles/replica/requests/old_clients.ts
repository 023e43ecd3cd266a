// Clients of ours that read whole partitions and do not tell how many they know, because they are older. After a split one that has not asked meta again would take half of the rows for all of them. It is refused once per
// connection that is older than the split: then it asks. Who connects later has asked, because clients do when they have
// lost a connection. docs/internals/replication.md, "Split" (§18.6).

import { type PartitionId, tableOf } from "../../../src/base/ids.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";

/** Connections remembered; beyond that some are refused once more. */
const TOLD_MAX = 10_000;

/** See the file comment. One per shard. */
export class OldClients {
  /** When a connection was refused for a table, monotonic ms. */
  readonly #told = new Map<string, number>();

  /** Whether who asks has heard of a split. @param splitAt Monotonic ms; -Infinity = there was none */
  know(
    partition: PartitionId,
    { remote, openedAt = Infinity }: Pick<IncomingCall<never>, "remote" | "openedAt">,
    splitAt: number,
    nowMs: number,
  ): boolean {
    if (openedAt > splitAt) return true;
    const name = `${remote} ${tableOf(partition)}`;
    if ((this.#told.get(name) ?? -Infinity) > splitAt) return true;
    if (this.#told.size >= TOLD_MAX) this.#told.clear();
    this.#told.set(name, nowMs);
    return false;
  }
}

// Clients that go by routes of before because nothing they hear makes them ask again. Those of Apache Pegasus ask meta when
// they are refused, and only then: after a rename they would write to the former table for ever, under a name that another
// one has by now. After a split they repeat what was refused to the old partition, also when they know the new ones. So
// they are refused now and then, and what belongs to another partition of this shard is done there.
// docs/internals/clients.md, "Thrift routes".

import { type PartitionId, tableOf } from "../../../src/base/ids.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import { NAME_LEASE_MS } from "../../../src/schema/messages/meta_rpc.ts";

type Caller = Pick<IncomingCall<never>, "remote" | "peer" | "openedAt">;

/** What arrives so soon behind a refusal was sent before its client could ask meta, ms. */
const ASKING_MS = 100;
/** Another table can have the name from then on, and its clients have to ask again, ms. */
const NAME_FREE_MS = NAME_LEASE_MS + 1000;
/** Clients that still name an old partition are refused again after so long, ms. */
const SPLIT_AGAIN_MS = 10_000;
/** Connections remembered; beyond that some are refused once more. */
const TOLD_MAX = 10_000;

/** See the file comment. One per shard; times are monotonic ms. */
export class StaleRoutes {
  /** When a connection was refused last, by the reason. */
  readonly #told = new Map<string, number>();

  /**
   * Whether a client has to ask meta first whose the name is that it uses. The name may be given to another table at any
   * time: a connection is refused at once, when the name is free, and then whenever twice as much time has passed since
   * the rename.
   */
  hasOldName(partition: PartitionId, call: Caller, renamedAt: number, now: number): boolean {
    const key = `name ${tableOf(partition)} ${call.remote} ${call.peer}`;
    const told = this.#told.get(key);
    if (told !== undefined && now - told < ASKING_MS) return true;
    const heard = Math.max(told ?? -Infinity, call.openedAt ?? now);
    const next = Math.max(NAME_FREE_MS, 2 * (heard - renamedAt));
    if (heard >= renamedAt && now - renamedAt < next) return false;
    this.#tell(key, now);
    return true;
  }

  /**
   * Whether a client that names an old partition is refused, so that it hears of the split. One of each machine at a time:
   * some come back with another connection, and would be refused for ever.
   */
  hasOldCount(partition: PartitionId, { remote = "" }: Caller, now: number): boolean {
    const key = `count ${tableOf(partition)} ${remote.slice(0, remote.lastIndexOf(":"))}`;
    if (now - (this.#told.get(key) ?? -Infinity) < SPLIT_AGAIN_MS) return false;
    this.#tell(key, now);
    return true;
  }

  #tell(key: string, now: number): void {
    if (this.#told.size >= TOLD_MAX) this.#told.clear();
    this.#told.set(key, now);
  }
}

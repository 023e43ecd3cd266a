// Carries the names of subscriptions to the changes of a table (docs/develop/change-data-capture.md) to the one that takes its place: there a
// follower that comes back hears that its position is lost. An unknown name would count as a new one, and changes would be
// missing without a word. Invariant: the names are on the disks of all members before the other table takes the place.

import { Err, StoreError } from "../../src/base/errors.ts";
import type { TableId } from "../../src/base/ids.ts";
import type { ClusterView } from "../../src/meta/cluster_view.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { FormerSubscriptions } from "../../src/schema/messages/changes_rpc.ts";
import { leadersOf } from "./cluster_view.ts";

const ASK_MS = 6000;
/** So long a partition may have no leader, ms: one that has lost all copies holds nothing up. */
const LEADER_MS = 10_000;
const AGAIN_MS = 200;

/** See the file comment. */
export class SubscriptionNames {
  readonly #view: Pick<ClusterView, "partitions" | "address">;
  readonly #client: Pick<RpcClient, "call">;
  readonly #pause: (ms: number) => Promise<void>;

  constructor(
    view: Pick<ClusterView, "partitions" | "address">,
    client: Pick<RpcClient, "call">,
    pause: (ms: number) => Promise<void>,
  ) {
    this.#view = view;
    this.#client = client;
    this.#pause = pause;
  }

  /** Of a table, as far as its partitions answer. @param waitMs For those that do not */
  async of(table: TableId, waitMs = LEADER_MS): Promise<string[]> {
    const all = new Set<string>();
    for (let waitedMs = 0;; waitedMs += AGAIN_MS) {
      const { names, known } = await this.#ask(table, []);
      for (const name of names) all.add(name);
      const isWhole = known === this.#view.partitions(table).length;
      if (isWhole || waitedMs >= waitMs) return [...all];
      await this.#pause(AGAIN_MS);
    }
  }

  /** A table takes the place of one with these subscriptions. @throws {StoreError} If a partition does not answer */
  async take(table: TableId, former: readonly string[]): Promise<void> {
    if (former.length === 0) return;
    const { known } = await this.#ask(table, [...former]);
    if (known === this.#view.partitions(table).length) return;
    throw new StoreError(
      Err.INVALID_STATE,
      "A partition has not received the subscription change yet; try again",
    );
  }

  async #ask(table: TableId, former: string[]) {
    const names = new Set<string>();
    let known = 0;
    await Promise.all([...leadersOf(this.#view, table)].map(async ([address, partitions]) => {
      try {
        const request = { partitions, former };
        const answer = await this.#client.call(address, FormerSubscriptions, request, ASK_MS);
        for (const name of answer.names) names.add(name);
        known += answer.known.length;
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
      }
    }));
    return { names: [...names], known };
  }
}

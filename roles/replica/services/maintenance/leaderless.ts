// Which partitions have no primary, as meta knows it: what a server has moved aside of them may be all there is.

import { indexOf, NO_NODE, type PartitionId, tableOf } from "../../../../src/base/ids.ts";
import { ListTables, QueryConfig } from "../../../../src/schema/messages/meta_rpc.ts";
import type { Rpc } from "../../../../src/schema/messages/rpc.ts";

/** Asks meta's leader. */
export type AskMeta = <Q, A>(rpc: Rpc<Q, A>, request: Q) => Promise<A>;

/**
 * Those of some partitions that have no primary. One of a table that does not exist any more is not among them; one of a
 * dropped table is, as long as it can be recalled.
 *
 * @param wall Unix ms.
 * @throws {RpcError} If meta does not answer.
 */
export async function leaderless(
  ask: AskMeta,
  partitions: readonly PartitionId[],
  wall: number,
): Promise<Set<PartitionId>> {
  const found = new Set<PartitionId>();
  const { tables } = await ask(ListTables, { status: undefined });
  for (const { tableId, name, status, expiresAt } of tables) {
    // Meta lists a dropped table forever.
    if (status === "dropped" && expiresAt * 1000 <= wall) continue;
    const own = partitions.filter((partition) => tableOf(partition) === tableId);
    if (own.length === 0) continue;
    const led = new Set<PartitionId>();
    if (status === "available") {
      const request = { table: name, indices: own.map(indexOf), known: undefined };
      const answer = await ask(QueryConfig, request);
      for (const { partition, primary } of answer.partitions) {
        if (primary !== NO_NODE) led.add(partition);
      }
    }
    for (const partition of own) if (!led.has(partition)) found.add(partition);
  }
  return found;
}

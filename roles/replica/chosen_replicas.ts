// Which replicas of a shard the words of a maintenance command mean: table ids and partitions; without a word all of them.

import { parsePartition, type PartitionId, tableOf } from "../../src/base/ids.ts";
import { wrong } from "../server/remote_commands.ts";
import type { Replica } from "./replica.ts";

/** How the help shows these words. */
export const WHICH = "[TABLE_ID|PARTITION ...]";

/** @throws {StoreError} INVALID_ARGUMENT */
export function chosenReplicas<R extends Replica>(
  drivers: ReadonlyMap<PartitionId, R>,
  words: readonly string[],
): R[] {
  const names = new Set<PartitionId>();
  const tables = new Set<number>();
  for (const word of words) {
    const partition = parsePartition(word);
    if (partition !== undefined) {
      names.add(partition);
      continue;
    }
    if (!/^[1-9]\d{0,9}$/.test(word)) {
      throw wrong(
        `"${word}" is invalid: expected a table ID such as 2, or a partition such as 2.5`,
      );
    }
    tables.add(Number(word));
  }
  const all = [...drivers.values()].toSorted((a, b) => a.partition - b.partition);
  if (words.length === 0) return all;
  return all.filter(({ partition }) => names.has(partition) || tables.has(tableOf(partition)));
}

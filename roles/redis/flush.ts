// Deletes keys for FLUSHDB and FLUSHALL: in one transaction if they are few, and otherwise one by one.

import { partlyApplied } from "../../src/redis/gateway/errors.ts";
import { EMPTY } from "../../src/base/bytes.ts";
import type { Cluster, Table } from "../../src/client/mod.ts";
import { extraTimeoutMs } from "../../src/client/transactions/groups.ts";
import { isRejected } from "../../src/redis/gateway/execution/transaction.ts";
import { type KeyListing, PAGE } from "./key_listing.ts";

/** A flush of more keys, or of longer names in total, is not one transaction, because its locks would outlast the timeouts of readers. */
const ATOMIC_FLUSH_KEYS_MAX = 10_000;
const ATOMIC_FLUSH_BYTES_MAX = 4 * 1024 * 1024;

/** @param partitions The head rows of each partition, page by page. */
export async function flushKeys(
  cluster: Cluster,
  table: Table,
  partitions: readonly ReturnType<KeyListing["heads"]>[],
): Promise<void> {
  const listed: Uint8Array[] = [];
  let [bytes, hasBegun] = [0, false];
  const deleteEach = async (hashKeys: Uint8Array[]): Promise<void> => {
    hasBegun = true;
    while (hashKeys.length > 0) {
      await Promise.all(hashKeys.splice(-PAGE).map((hashKey) => table.del(hashKey, "")));
    }
  };
  const visit = async (pages: (typeof partitions)[number]): Promise<void> => {
    for await (const { heads } of pages) {
      for (const { hashKey } of heads) {
        listed.push(hashKey.slice());
        bytes += hashKey.length;
      }
      const isLarge = listed.length > ATOMIC_FLUSH_KEYS_MAX || bytes > ATOMIC_FLUSH_BYTES_MAX;
      if (hasBegun || isLarge) await deleteEach(listed.splice(0));
    }
  };
  try {
    // No partition may go on deleting after the reply.
    for (const result of await Promise.allSettled(partitions.map(visit))) {
      if (result.status === "rejected") throw result.reason;
    }
    if (listed.length > 0 && !await deleteTogether(cluster, table, listed, bytes)) {
      await deleteEach(listed);
    }
  } catch (error) {
    throw hasBegun ? partlyApplied(error) : error;
  }
}

/** @returns False if no transaction is possible, and nothing was deleted. */
async function deleteTogether(
  cluster: Cluster,
  table: Table,
  hashKeys: readonly Uint8Array[],
  bytes: number,
): Promise<boolean> {
  const parts = hashKeys.map((hashKey) => ({
    table: table.name,
    hashKey,
    changes: [{ remove: EMPTY }],
  }));
  const timeoutMs = Math.ceil(table.timeoutMs + extraTimeoutMs(hashKeys.length, bytes));
  try {
    await cluster.write(parts, { timeoutMs });
    return true;
  } catch (error) {
    if (isRejected(error)) return false;
    throw error;
  }
}

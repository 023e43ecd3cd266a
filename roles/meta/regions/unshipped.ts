// Lets a duplication ship what has been written before it is removed, or refuses the removal.
// docs/operate/cross-region-replication.md, "Moving a table".

import { Err, StoreError } from "../../../src/base/errors.ts";
import type { StreamStatus } from "../../../src/schema/messages/dup_rpc.ts";
import { QueryDup } from "../../../src/schema/messages/regions_rpc.ts";
import { areAll, type RegionDriver } from "./region_driver.ts";

const WAIT_MS = 5000;
const LOOK_MS = 200;
const ASK_MS = 2000;

/** Returns when both clusters have each other's writes from before the call. @throws {StoreError} If that is not known in time */
export async function untilShipped(driver: RegionDriver, name: string, dup: number): Promise<void> {
  const { tables, servers, peers, host: { clock, pause } } = driver;
  const { info, role, dups } = tables.named(name);
  const { cluster, table, thrift } = dups.get(dup)!;
  if (thrift === "in") return;
  const [self, other] = [tables.self.name, tables.nameOf(cluster)];
  const peer = thrift === undefined ? tables.clusters.find(({ id }) => id === cluster) : undefined;
  const [hasSent, hasReceived] = [shippingTest(), shippingTest()];
  const problemOf = async (): Promise<string | undefined> => {
    const streams = (await servers.streams(info.tableId)).filter((one) => one.dup === dup);
    if (!hasSent(streams)) return `${other} has not confirmed all writes of "${name}"`;
    if (peer === undefined) return undefined;
    try {
      const { dups } = await peers.call(peer, self, QueryDup, { table }, ASK_MS);
      const back = dups.find((one) => one.cluster === self && one.remoteTable === name);
      if (back === undefined || hasReceived(back.streams)) return undefined;
      return `${other} has not shipped all writes of "${table}" here`;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.code === Err.APP_NOT_EXIST || !role?.masters.includes(cluster)) return undefined;
      return `${other} accepts writes, and cannot be asked whether it has shipped them (${error.detail})`;
    }
  };
  const until = clock.now().mono + WAIT_MS;
  for (let problem = await problemOf(); problem !== undefined; problem = await problemOf()) {
    if (clock.now().mono >= until) {
      const step =
        `let it catch up (see query_dup), or discard them with: remove_dup ${name} ${other} --force`;
      throw new StoreError(Err.INVALID_STATE, `${problem}; ${step}`);
    }
    await pause(LOOK_MS);
  }
}

/** Tells whether streams have shipped what was committed when they were first seen. Under load, they always lag a little. */
function shippingTest(): (streams: readonly StreamStatus[]) => boolean {
  const goals = new Map<number, number>();
  return (streams) => {
    for (const { partition, committed } of streams) {
      if (!goals.has(partition)) goals.set(partition, committed);
    }
    return areAll(streams) &&
      streams.every(({ partition, state, confirmed, lagMs }) =>
        state === "following" ? confirmed >= goals.get(partition)! : lagMs === 0
      );
  };
}

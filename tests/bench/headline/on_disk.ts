// Gets and sets on ten times as much data as memory: one replica server beside Kvrocks, under the same cgroup limit.

import { closeClients, openClients } from "../../../roles/tools/bench/clients.ts";
import { MemoryLimits } from "../../../roles/tools/bench/memory_limit.ts";
import { PegasusTarget } from "../../../roles/tools/bench/pegasus_target.ts";
import { RedisTarget } from "../../../roles/tools/bench/peers/redis_target.ts";
import { load } from "../../../roles/tools/bench/runner.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { withCluster } from "../../support/harness.ts";
import { settingsOf, withKvrocks } from "../disk/beside_kvrocks.ts";
import { READS, WRITES } from "../disk/loads.ts";
import { DISK_PLAN, limitBytesOf, recordsOf } from "../disk/plan.ts";
import { CLIENTS, type Extent, LOAD_COLUMNS, loadCells, printHeader, printRow } from "./rounds.ts";

export async function measureOnDisk(extent: Extent): Promise<void> {
  const plan = { ...DISK_PLAN, times: 10 * extent.scale };
  const records = recordsOf(plan);
  const limits = new MemoryLimits(limitBytesOf(plan));
  try {
    await withCluster({ replicas: 1, settings: settingsOf(plan) }, async (cluster) => {
      limits.take(cluster.pidOf("r1"));
      await cluster.createTable("temp", 8, 1);
      const layout = { ...plan, rowsPerHashKey: 1 };
      const open = () => openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
      await withKvrocks(plan, limits, async (_, addresses) => {
        await using stack = new globalThis.AsyncDisposableStack();
        const options = { replicas: 0, isShared: true };
        const stores = [
          stack.adopt(
            await openClients(CLIENTS, () => new PegasusTarget(open(), "temp", layout)),
            closeClients,
          ),
          stack.adopt(
            await openClients(CLIENTS, () => RedisTarget.open(addresses, options, layout)),
            closeClients,
          ),
        ] as const;
        await Promise.all(
          stores.map(([first], i) =>
            load(first, records, 1, progressOf(i === 0 ? "pegasus" : "Kvrocks"), extent.signal)
          ),
        );
        printHeader(["Operation"], LOAD_COLUMNS);
        for (const each of [...READS, ...WRITES]) {
          printRow(each.name, ...await loadCells(each, stores, records, extent));
        }
      });
    });
  } finally {
    limits.close();
  }
}

/** Reports every tenth of a load. */
function progressOf(store: string): (done: number, total: number, seconds: number) => void {
  let reported = 0;
  return (done, total, seconds) => {
    const tenths = Math.floor(10 * done / total);
    if (tenths > reported) {
      console.error(`${store}: ${done} of ${total} rows in ${seconds.toFixed(0)} s`);
    }
    reported = tenths;
  };
}

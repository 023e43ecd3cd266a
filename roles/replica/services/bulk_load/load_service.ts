// What a shard does for bulk loads: it fetches the parts of sets that meta orders. docs/develop/bulk-load.md, "Loading".

import { type ShardHost, type ShardService, shareOf } from "../../service.ts";
import { PartThreads } from "./part_fetch.ts";
import { PartOrders } from "./part_orders.ts";

/** See the file comment. */
export function startLoads(host: ShardHost): ShardService {
  const { clock, logger, drivers, metrics, settings: { backup, backupSource, replicaServer } } =
    host;
  const bytesPerSecond = shareOf(backupSource.backupBytesPerSecond, host);
  const threads = new PartThreads({ stores: backup.stores, bytesPerSecond });
  const parts = new PartOrders({
    clock,
    logger,
    reserveBytes: replicaServer.dataDirReserveBytes,
    driver: (partition) => drivers.get(partition),
    fetch: threads.fetch,
    copied: (bytes) => metrics.loads.bytes.child().add(bytes),
  });
  parts.register(host.server);
  return {
    tick: () => parts.tick(),
    async close() {
      await parts.close();
      await threads.close();
    },
  };
}

// Live, reclaimable and log bytes of the replicas of a shard, for the shell's `disk_usage` and for metrics.
// docs/operate/disks.md.

import { formatPartition } from "../../../../src/base/ids.ts";
import { chosenReplicas, WHICH } from "../../chosen_replicas.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { Sweeper } from "./sweeper.ts";
import type { Replica } from "../../replica.ts";

/** Starts the report of a shard. */
export function startSpaceReport(host: ShardHost): ShardService {
  const sweeper = host.find(Sweeper);
  const usageOf = ({ partition, store, bytes }: Replica) => {
    const { expiredBytes, deletedBytes, lagSeconds } = sweeper.reclaimable(partition);
    const reclaimable = Math.min(bytes, expiredBytes + deletedBytes);
    return {
      table: host.tables.of(partition)?.name ?? store.table.name,
      gpid: formatPartition(partition),
      live_bytes: bytes - reclaimable,
      reclaimable_bytes: reclaimable,
      log_bytes: store.logBytes,
      lag_seconds: Math.round(lagSeconds),
    };
  };
  return {
    commands: {
      "disk-usage": {
        args: WHICH,
        brief: "Live, reclaimable and log bytes of replicas, as JSON lines",
        run: (words) =>
          chosenReplicas(host.drivers, words).map((driver) => JSON.stringify(usageOf(driver))).join(
            "\n",
          ),
      },
    },
    collect({ engine }) {
      const { liveBytes, reclaimableBytes, privateLogBytes, reclaimLagSeconds } = engine;
      for (const family of [liveBytes, reclaimableBytes, privateLogBytes, reclaimLagSeconds]) {
        family.clear();
      }
      for (const driver of host.drivers.values()) {
        const usage = usageOf(driver);
        const table = usage.table || "unknown";
        liveBytes.child(table).value += usage.live_bytes;
        reclaimableBytes.child(table).value += usage.reclaimable_bytes;
        privateLogBytes.child(table).value += usage.log_bytes;
        const lag = reclaimLagSeconds.child(table);
        lag.set(Math.max(lag.value, usage.lag_seconds));
      }
    },
  };
}

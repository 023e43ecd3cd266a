// Who retains log on the replicas of a shard, for the shell's `log_holders` and `subscriptions` and for metrics.
// docs/reference/disk-space.md, "Log budget".

import { formatPartition } from "../../../../src/base/ids.ts";
import { isFormer, NOT_BEGUN, SUBSCRIPTION } from "../../../../src/schema/log_hold.ts";
import { chosenReplicas, WHICH } from "../../chosen_replicas.ts";
import { reachesBack } from "../../copies/log_holds.ts";
import type { Replica } from "../../replica.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { lagsOf } from "./subscriptions.ts";

/** A subscription has the same name during its initial scan. */
function holderOf(name: string): string {
  return name.startsWith(SUBSCRIPTION) ? name.replace(NOT_BEGUN, "") : name;
}

/** The bytes of a replica's log by holder. */
function heldBytes({ core: { holds = [] }, store }: Replica): Map<string, number> {
  const held = new Map<string, number>();
  for (const { name, bytes } of store.retained.holders(holds)) {
    held.set(holderOf(name), Math.max(bytes, held.get(holderOf(name)) ?? 0));
  }
  return held;
}

/** What a primary knows of a holder that is a subscription. @param wall Unix ms. */
function subscriptionOf(driver: Replica, holder: string, wall: number): object | undefined {
  const lag = [...lagsOf([driver], wall)].find(({ name }) => SUBSCRIPTION + name === holder);
  const hold = driver.core.holds?.find((one) => holderOf(one.name) === holder && !isFormer(one));
  if (lag === undefined || hold === undefined) return undefined;
  const isLost = !reachesBack(driver, hold.from + 1);
  return { owner: hold.owner ?? "", lag_seconds: Math.round(lag.seconds), is_lost: isLost };
}

/** Starts the report of a shard. */
export function startLogHolders(
  host: Pick<ShardHost, "clock" | "drivers" | "tables">,
): ShardService {
  const tableOf = ({ partition, store }: Replica): string =>
    (host.tables.of(partition)?.name ?? store.table.name) || "unknown";
  const linesOf = (driver: Replica): string[] =>
    Array.from(heldBytes(driver), ([holder, bytes]) =>
      JSON.stringify({
        table: tableOf(driver),
        gpid: formatPartition(driver.partition),
        holder,
        log_bytes: bytes,
        subscription: subscriptionOf(driver, holder, host.clock.now().wall),
      }));
  return {
    commands: {
      "log-holders": {
        args: WHICH,
        brief: "Print who retains the log of replicas, as JSON lines",
        run: (words) => chosenReplicas(host.drivers, words).flatMap(linesOf).join("\n"),
      },
    },
    collect({ engine: { heldLogBytes } }) {
      heldLogBytes.clear();
      for (const driver of host.drivers.values()) {
        for (const [holder, bytes] of heldBytes(driver)) {
          heldLogBytes.child(tableOf(driver), holder).value += bytes;
        }
      }
    },
  };
}

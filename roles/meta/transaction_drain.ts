// Lets a table's transactions finish before it is dropped. A dropped table neither answers for the transactions that it
// coordinates nor applies those that it takes part in, so an open one would end up partial in the other tables, or in this one
// after a recall. docs/internals/transactions.md, "Dropped tables".

import { Err } from "../../src/base/errors.ts";
import type { IncomingCall } from "../../src/rpc/contract.ts";
import type { DropTable } from "../../src/schema/messages/meta_rpc.ts";
import type { RequestOf } from "../../src/schema/messages/rpc.ts";
import { TransactionDrain } from "../../src/schema/messages/transaction_rpc.ts";
import { CoreView, leadersOf } from "./cluster_view.ts";
import type { TaskHost } from "./leader_tasks.ts";

/** Long enough for the servers to settle a transaction whose client has gone. */
const WAIT_MS_MAX = 2000;
/** Part of the wait that is left for the response. */
const RESPONSE_SHARE = 0.25;

/** What draining needs of the meta server. */
export type DrainHost = Pick<TaskHost, "core" | "client" | "clock" | "logger">;

/** Runs `drop` once the table has no open transaction, or refuses the call. With `force`, it only waits for them. */
export async function drainThenDrop(
  { core, client, clock, logger }: DrainHost,
  { name, force }: RequestOf<typeof DropTable>,
  call: IncomingCall<never>,
  drop: () => void,
): Promise<void> {
  const table = core.role === "leading" ? core.reign?.cluster.byName(name)?.info : undefined;
  if (table?.status !== "available") return drop();
  const view = new CoreView(core);
  const partitionCount = view.partitions(table.tableId).length;
  const timeoutMs = Math.max(1, Math.min(WAIT_MS_MAX, (call.deadline - clock.now().mono) / 2));
  const waitMs = Math.floor(timeoutMs * (1 - RESPONSE_SHARE));
  const responses = await Promise.allSettled(
    Array.from(
      leadersOf(view, table.tableId),
      ([address, partitions]) =>
        client.call(address, TransactionDrain, { partitions, waitMs }, timeoutMs),
    ),
  );
  const found = responses.flatMap((one) => one.status === "fulfilled" ? [one.value] : []);
  const open = found.reduce((sum, one) => sum + one.open, 0);
  const drained = found.reduce((sum, one) => sum + one.drained, 0);
  const unknown = partitionCount - open - drained;
  if (clock.now().mono > call.deadline) {
    return call.fail(Err.BUSY, "The table was not dropped in time");
  }
  if (unknown > 0 || open > 0) {
    const reason = unknown > 0
      ? "has unavailable partitions, which may have open transactions"
      : 'has transactions that are waiting for another table ("remote_command transactions" lists them)';
    const step = `"drop ${name} --force" drops it anyway, and may leave them partly applied`;
    if (!force) return call.fail(Err.BUSY, `Table "${name}" ${reason}; ${step}`);
    logger.warn("Dropping a table that may have open transactions", { table: name, unknown, open });
  }
  drop();
}

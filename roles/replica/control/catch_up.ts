// Tracks whether a replica server has caught up since it started or last lost contact with meta. /readyz reports it,
// so that a rollout or a disruption budget does not stop the next server while partitions still depend on that one.
// Invariant: once the server has caught up, the failure of another server does not make it unready.

import { messageOf } from "../../../src/base/errors.ts";
import { formatPartition, type NodeId, type PartitionId, tableOf } from "../../../src/base/ids.ts";
import { ListTables, QueryConfig } from "../../../src/schema/messages/meta_rpc.ts";
import type { ReplicaReport } from "../../../src/schema/types.ts";
import type { AskMeta } from "../services/maintenance/leaderless.ts";

const POLL_MS = 1000;
const EXAMPLES_MAX = 3;
const UNCHECKED = "The server has not yet compared its replicas with the meta server's view";

/** The parts of a replica server that the check needs. */
export interface CatchUpHost {
  readonly node: NodeId;
  readonly ask: AskMeta;
  readonly replicas: () => Promise<readonly Pick<ReplicaReport, "partition" | "status">[]>;
  /** Why the server cannot serve at all; "" if it can. */
  readonly trouble: () => string;
  /** Whether the server serves under an outage lease, and therefore cannot ask meta. */
  readonly isInOutage: () => boolean;
}

/**
 * The partitions that this server is waiting for: those whose replica here is a member but does not serve yet, and the
 * under-replicated ones that it is not a member of, because meta may assign them to it.
 *
 * @throws {RpcError} If meta does not respond.
 */
async function pendingPartitions(host: CatchUpHost): Promise<PartitionId[]> {
  const { tables, health } = await host.ask(ListTables, { status: "available" });
  const stored = await host.replicas();
  const serving = new Set<PartitionId>();
  const suspect = new Set(health.filter((one) => one.unhealthy > 0).map((one) => one.tableId));
  for (const { partition, status } of stored) {
    if (status === "primary" || status === "secondary") serving.add(partition);
    else suspect.add(tableOf(partition));
  }
  const pending: PartitionId[] = [];
  for (const { tableId, name } of tables) {
    // After the loss of its disk, meta may still list the server as a member of healthy tables.
    if (stored.length > 0 && !suspect.has(tableId)) continue;
    const answer = await host.ask(QueryConfig, { table: name, indices: [], known: undefined });
    for (const { partition, primary, secondaries, maxReplicaCount } of answer.partitions) {
      const members = [primary, ...secondaries].filter((node) => node !== "");
      const isPending = members.includes(host.node)
        ? !serving.has(partition)
        : members.length < maxReplicaCount;
      if (isPending) pending.push(partition);
    }
  }
  return pending;
}

/** Polls meta until the server has caught up. */
export class CatchUp {
  readonly #host: CatchUpHost;
  #reason = UNCHECKED;
  /** The result of the last comparison that meta responded to. */
  #hadCaughtUp = false;
  #running: Promise<void> | undefined;
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(host: CatchUpHost) {
    this.#host = host;
  }

  start(): void {
    this.#timer = setInterval(() => void this.check(), POLL_MS);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  /** Why the server is not ready; "" if it is. Never waits for meta, because probes have short timeouts. */
  readiness(): string {
    void this.check();
    const isExcused = this.#hadCaughtUp && this.#host.isInOutage();
    return this.#host.trouble() || (isExcused ? "" : this.#reason);
  }

  /** Updates the state. Concurrent calls share one request. */
  check(): Promise<void> {
    if (this.#host.trouble() !== "") this.#reason = UNCHECKED;
    else if (this.#reason !== "") {
      this.#running ??= this.#compare().finally(() => this.#running = undefined);
    }
    return this.#running ?? Promise.resolve();
  }

  async #compare(): Promise<void> {
    try {
      const pending = await pendingPartitions(this.#host);
      this.#hadCaughtUp = pending.length === 0;
      const examples = pending.slice(0, EXAMPLES_MAX).map(formatPartition).join(", ");
      this.#reason = pending.length === 0
        ? ""
        : `Catching up: ${pending.length} partitions are not fully replicated (such as ${examples})`;
    } catch (error) {
      this.#reason = `${UNCHECKED}: ${messageOf(error)}`;
    }
  }
}

// The primaries of a shard in a cut: meta's question goes to each replica, and their answers come back as one. Invariant:
// every question is answered, at the latest when the time of the hold is over. docs/internals/backup-format.md, "The cut".

import type { PartitionId } from "../../../../src/base/ids.ts";
import type { RpcServer } from "../../../../src/rpc/contract.ts";
import { HoldWrites, ReleaseWrites } from "../../../../src/schema/messages/backup_rpc.ts";
import type { ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import type { ShardHost } from "../../service.ts";
import type { CutToken, ServiceEvent } from "../../replica.ts";

type Held = ResponseOf<typeof HoldWrites>["held"][number];

/** What cuts need of a shard. */
export interface CutHost {
  /** @returns False if the partition has no open replica here. */
  readonly deliver: (partition: PartitionId, event: ServiceEvent) => boolean;
  /** Partitions of its table, for one that has no own count. */
  readonly countOf: (partition: PartitionId) => number;
  /** Whether the lease is valid at this moment. */
  readonly isLeased: () => boolean;
  /** Runs something after `ms`. */
  readonly after: (ms: number, run: () => void) => void;
}

/** Answers the questions of cuts in a shard. */
export function startCuts({ server, drivers, lease, pause }: ShardHost): undefined {
  registerCuts(server, {
    deliver(partition, event) {
      const driver = drivers.get(partition);
      driver?.deliver(event);
      return driver !== undefined;
    },
    countOf: (partition) => drivers.get(partition)?.guard.count ?? 0,
    isLeased: () => lease.held,
    after: (ms, run) => void pause(ms).then(run),
  });
}

/** A replica that ends while it holds answers nothing; others have their time, and are told of its end soon after. */
const LATE_MS = 100;

/** Registers both handlers. */
function registerCuts(server: RpcServer, host: CutHost): void {
  server.handle(HoldWrites, ({ cut, partitions, holdMs }, call) => {
    const held = new Map<PartitionId, Held>();
    let isAnswered = false;
    const answer = () => {
      if (isAnswered) return;
      isAnswered = true;
      call.reply({ held: partitions.map((id) => held.get(id) ?? notHeld(id)) });
    };
    for (const partition of partitions) {
      const token: CutToken = (effect) => {
        if (effect.kind !== "held") return;
        const { problem, decree, timestampUs, ballot } = effect;
        const count = effect.count || host.countOf(partition);
        held.set(partition, { partition, problem, decree, timestampUs, ballot, count });
        if (held.size === partitions.length) answer();
      };
      if (!host.deliver(partition, { kind: "hold", cut, holdMs, token })) {
        held.set(partition, notHeld(partition));
      }
    }
    if (held.size === partitions.length) answer();
    else host.after(holdMs + LATE_MS, answer);
  });
  server.handle(ReleaseWrites, ({ cut, partitions, ballots }, call) => {
    const lasted: PartitionId[] = [];
    partitions.forEach((partition, i) => {
      const token: CutToken = (effect) => {
        if (effect.kind === "released" && effect.lasted) lasted.push(partition);
      };
      const ballot = ballots[i] ?? 0;
      // Asked for each: this takes time.
      host.deliver(partition, { kind: "release", cut, ballot, leased: host.isLeased(), token });
    });
    call.reply({ lasted });
  });
}

function notHeld(partition: PartitionId): Held {
  const problem = "This server has no replica of the partition";
  return { partition, problem, decree: 0, timestampUs: 0, ballot: 0, count: 0 };
}

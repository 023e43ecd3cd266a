// The primaries of a shard in a cut: meta's question goes to each replica, and their answers come back as one. Invariant:
// every question is answered, at the latest when the time of the hold is over. docs/internals/backup-format.md, "The cut".

import type { PartitionId } from "../../../../src/base/ids.ts";
import { HoldWrites, ReleaseWrites } from "../../../../src/schema/messages/backup_rpc.ts";
import type { ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import type { ShardHost } from "../../service.ts";
import type { CutToken } from "../../replica.ts";

type Held = ResponseOf<typeof HoldWrites>["held"][number];

/** A replica that ends while it holds answers nothing; others have their time, and are told of its end soon after. */
const LATE_MS = 100;

/** Answers the questions of cuts in a shard. */
export function startCuts({ server, drivers, lease, pause }: ShardHost): undefined {
  server.handle(HoldWrites, ({ cut, partitions, holdMs }, call) => {
    const held = new Map<PartitionId, Held>();
    let isAnswered = false;
    const answer = () => {
      if (isAnswered) return;
      isAnswered = true;
      call.reply({ held: partitions.map((id) => held.get(id) ?? notHeld(id)) });
    };
    for (const partition of partitions) {
      const driver = drivers.get(partition);
      const token: CutToken = (effect) => {
        if (effect.kind !== "held") return;
        const { problem, decree, timestampUs, ballot, lastCut } = effect;
        const count = effect.count || driver!.guard.count;
        held.set(partition, { partition, problem, decree, timestampUs, ballot, count, lastCut });
        if (held.size === partitions.length) answer();
      };
      if (driver === undefined) held.set(partition, notHeld(partition));
      else driver.deliver({ kind: "hold", cut, holdMs, token });
    }
    if (held.size === partitions.length) answer();
    else void pause(holdMs + LATE_MS).then(answer);
  });
  server.handle(ReleaseWrites, ({ cut, partitions, ballots }, call) => {
    const lasted: PartitionId[] = [];
    partitions.forEach((partition, i) => {
      const token: CutToken = (effect) => {
        if (effect.kind === "released" && effect.lasted) lasted.push(partition);
      };
      const ballot = ballots[i] ?? 0;
      const driver = drivers.get(partition);
      // Asked for each: this takes time.
      driver?.deliver({ kind: "release", cut, ballot, leased: lease.covers(driver.core), token });
    });
    call.reply({ lasted });
  });
}

function notHeld(partition: PartitionId): Held {
  const problem = "This server has no replica of the partition";
  return { partition, problem, decree: 0, timestampUs: 0, ballot: 0, count: 0, lastCut: 0 };
}

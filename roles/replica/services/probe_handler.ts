// A shard's end of the health probes that the control parts of other servers send (control/health_probes.ts).

import type { Clock } from "../../../src/base/clock.ts";
import type { RpcServer } from "../../../src/rpc/contract.ts";
import { BEAT_MS } from "../../../src/runtime/beat.ts";
import { Probe } from "../../../src/schema/messages/health_rpc.ts";
import type { ShardService } from "../service.ts";

/** The part of a shard's host that the handler needs. */
interface ProbeHost {
  readonly server: Pick<RpcServer, "handle">;
  readonly storage: { readonly incarnation: number };
  readonly clock: Clock;
}

/** A probe takes several turns of the event loop, so ticks that it waited for may run before its handler. */
const RECENT_TICKS = 3;

/**
 * Echoes probes, so that both directions of the link carry their padding. A response includes the lag of this shard's event loop,
 * which the server's health report does not cover.
 */
export function answerProbes({ server, storage: { incarnation }, clock }: ProbeHost): ShardService {
  const recentLagsMs: number[] = [];
  let dueAt = Infinity;
  server.handle(Probe, ({ padding }, call) => {
    const lagMs = Math.round(Math.max(0, clock.now().mono - dueAt, ...recentLagsMs));
    call.reply({ incarnation, padding, lagMs });
  });
  return {
    tick(): void {
      const now = clock.now().mono;
      if (recentLagsMs.push(now - dueAt) > RECENT_TICKS) recentLagsMs.shift();
      dueAt = now + BEAT_MS;
    },
  };
}

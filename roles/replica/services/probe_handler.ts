// A shard's end of the health probes that the control parts of other servers send (control/health_probes.ts).

import type { RpcServer } from "../../../src/rpc/contract.ts";
import { Probe } from "../../../src/schema/messages/health_rpc.ts";

/** The part of a shard's host that the handler needs. */
interface ProbeHost {
  readonly server: Pick<RpcServer, "handle">;
  readonly storage: { readonly incarnation: number };
}

/** Echoes probes, so that both directions of the link carry their padding. */
export function answerProbes({ server, storage: { incarnation } }: ProbeHost): undefined {
  server.handle(Probe, ({ padding }, call) => call.reply({ incarnation, padding }));
}

// Other clusters, for operations that HTTP asks for: copying rows there. Invariants: only clusters that an administrator has
// made known are dialed, as the user that this cluster is there, and without TLS only where settings allow it; that user may
// do more there than the caller, who therefore needs a right to the cluster. docs/reference/admin-api.md, "Other clusters".

import { systemClock } from "../../../src/base/clock.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import type { CallAudit } from "../../../src/rpc/options.ts";
import { touchDenial } from "../../../src/schema/access.ts";
import type { Guest } from "../../server/http/gate.ts";
import type { PeerClusters } from "../../server/peer_clusters.ts";
import { BorrowedClient } from "./borrowed_client.ts";

/** What is needed of the meta server. */
export interface OtherClusters {
  readonly core: Pick<MetaCore, "reign">;
  readonly peers: PeerClusters;
  readonly audit: CallAudit;
}

/** See the file comment. @throws {StoreError} */
export function openOther(
  { core, peers, audit }: OtherClusters,
  name: string,
  guest: Pick<Guest, "who" | "from">,
  timeoutMs: number,
): Cluster {
  const refusal = () => {
    const who = guest.who();
    if (typeof who === "string") return new StoreError(Err.UNAUTHENTICATED, who);
    const detail = touchDenial({ cluster: name }, who);
    if (detail === undefined) return undefined;
    const [error, rpc, request] = [Err.ACL_DENY, { name: "other_cluster" }, { cluster: name }];
    audit.ended({ who, peer: guest.from, rpc, request, error, detail });
    return new StoreError(error, detail);
  };
  const refused = refusal();
  if (refused !== undefined) throw refused;
  const records = core.reign?.clusters.records ?? [];
  const others = records.filter(({ self }) => !self);
  const found = others.find((one) => one.name === name);
  if (found === undefined) {
    const known = others.map((one) => one.name).join(", ") || "none";
    const reason = `Unknown cluster "${name}"; known clusters: ${known}. See add_cluster`;
    throw new StoreError(Err.OBJECT_NOT_FOUND, reason);
  }
  const self = records.find((one) => one.self)?.name ?? "";
  /** Asks the other cluster as the user that this one is there, for as long as the caller may act there. */
  class PeerClient extends BorrowedClient {
    override start: RpcClient["start"] = (address, rpc, request, timeoutMs, done) => {
      const fail = (code: number, detail: string) =>
        queueMicrotask(() => done(code, undefined, detail));
      const refused = refusal();
      if (refused !== undefined) return fail(refused.code, refused.detail);
      try {
        const client = peers.to(name, self, systemClock.now().mono);
        const problem = peers.problemWith(name, address);
        if (problem !== "") return fail(Err.UNAUTHENTICATED, problem);
        client.start(address, rpc, request, timeoutMs, done);
      } catch (error) {
        // A file with credentials cannot be read.
        fail(Err.UNAUTHENTICATED, error instanceof StoreError ? error.detail : String(error));
      }
    };
  }
  return new Cluster(new PeerClient(), { meta: [...found.metas], timeoutMs });
}

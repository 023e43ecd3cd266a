// The meta servers of other clusters.

import type { Clock } from "../../../src/base/clock.ts";
import { adviceOf, Err, errorName, StoreError } from "../../../src/base/errors.ts";
import { MetaClient } from "../../../src/client/routes/meta_client.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import type { ClusterRecord } from "../../../src/schema/dup_records.ts";
import type { Rpc } from "../../../src/schema/messages/rpc.ts";
import type { PeerClusters } from "../../server/peer_clusters.ts";

/** Questions to other clusters. */
export interface Peers {
  /**
   * Asks the leader of a cluster's meta servers. What is asked may be repeated.
   *
   * @param self Name of the own cluster.
   * @throws {StoreError} Its refusal, or that it does not answer
   */
  call<Q, A>(
    to: ClusterRecord,
    self: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs?: number,
  ): Promise<A>;
}

const TIMEOUT_MS = 5000;
/** An attempt has so long: there are 100 ms between regions. */
const ATTEMPT_MS = 2000;

/** What the other cluster refuses stands. That it is not reached must not look as if this one were not. */
function asAnswer(error: StoreError, name: string, self: string): StoreError {
  const { code, detail } = error;
  if (code === Err.UNAUTHENTICATED) {
    const text =
      `Cluster "${name}" rejected the login of dup_${self}: ${detail}. Put that user's password ` +
      `into ${name}.password in --peer-dir`;
    return new StoreError(Err.INVALID_STATE, text);
  }
  if (adviceOf(code) === "never") return error;
  const hint = /TLS|certificate/.test(detail)
    ? `. Put its CA certificate into ${name}.pem in --peer-dir`
    : "";
  const text = `Cluster "${name}" is unreachable: ${errorName(code)}: ${detail}${hint}`;
  return new StoreError(Err.INVALID_STATE, text);
}

/** See the file comment. */
export class PeerMetas implements Peers {
  readonly #peers: PeerClusters;
  readonly #clock: Clock;
  readonly #clients = new Map<string, { rpc: RpcClient; metas: string; meta: MetaClient }>();

  constructor(peers: PeerClusters, clock: Clock) {
    this.#peers = peers;
    this.#clock = clock;
  }

  async call<Q, A>(
    to: ClusterRecord,
    self: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number = TIMEOUT_MS,
  ): Promise<A> {
    const meta = this.#open(to, self);
    try {
      return await meta.call(rpc, request, { timeoutMs, isRead: true, attemptMs: ATTEMPT_MS });
    } catch (error) {
      throw error instanceof StoreError ? asAnswer(error, to.name, self) : error;
    }
  }

  #open({ name, metas }: ClusterRecord, self: string): MetaClient {
    const rpc = this.#peers.to(name, self, this.#clock.now().mono);
    for (const address of metas) {
      const problem = this.#peers.problemWith(name, address);
      if (problem !== "") throw new StoreError(Err.UNAUTHENTICATED, problem);
    }
    const known = this.#clients.get(name);
    if (known !== undefined && known.rpc === rpc && known.metas === metas.join()) return known.meta;
    known?.meta.close();
    const meta = new MetaClient(rpc, metas, this.#clock, () => {});
    this.#clients.set(name, { rpc, metas: metas.join(), meta });
    return meta;
  }
}

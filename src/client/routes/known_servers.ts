// The replica servers that a client has heard of, which it asks for routes while no meta leader responds.
// docs/operate/meta-outages.md, "What works".

import type { ClusterIdentity, RpcClient } from "../../rpc/contract.ts";
import { OutageRoutes } from "../../schema/messages/outage_rpc.ts";
import type { RequestOf, ResponseOf, Rpc } from "../../schema/messages/rpc.ts";

/** Any server can respond, so a few are enough. */
const REMEMBERED_MAX = 16;
const ATTEMPTS_MAX = 3;
/** Longer than a server waits for the others, ms. */
const ATTEMPT_MS = 1000;

/** A table and its routes, as replica servers report them. */
export type ServedTable = ResponseOf<typeof OutageRoutes>;

/** See the file comment. */
export class KnownServers {
  readonly #rpc: RpcClient;
  readonly #configured: readonly string[];
  /** The most recently named ones come last. */
  readonly #learned = new Map<string, ClusterIdentity>();
  /** Advances past servers that have failed. */
  #cursor = 0;

  constructor(rpc: RpcClient, configured: readonly string[]) {
    this.#rpc = rpc;
    this.#configured = configured;
  }

  get addresses(): string[] {
    return [...new Set([...this.#configured, ...this.#learned.keys()])];
  }

  /** Remembers servers that routes have named. */
  learn(nodes: readonly { readonly node: string }[], cluster: ClusterIdentity = {}): void {
    for (const { node } of nodes.slice(-REMEMBERED_MAX)) {
      this.#learned.delete(node);
      this.#learned.set(node, cluster);
    }
    for (const node of this.#learned.keys()) {
      if (this.#learned.size > REMEMBERED_MAX) this.#learned.delete(node);
    }
  }

  /** A table by name or ID; `undefined` if no server that was tried can provide it. */
  find(
    query: RequestOf<typeof OutageRoutes>,
    servers: readonly string[] = this.addresses,
  ): Promise<ServedTable | undefined> {
    return this.ask(OutageRoutes, query, servers);
  }

  /** The response of any server; `undefined` if none that was tried has one. */
  async ask<Q, A>(
    rpc: Rpc<Q, A>,
    request: Q,
    servers: readonly string[] = this.addresses,
  ): Promise<A | undefined> {
    for (let attempt = 0; attempt < Math.min(ATTEMPTS_MAX, servers.length); attempt++) {
      const cursor = this.#cursor;
      const found = await new Promise<A | undefined>((resolve) => {
        const address = servers[cursor % servers.length]!;
        const done = (_: number, response: A | undefined) => resolve(response);
        this.#rpc.start(
          address,
          rpc,
          request,
          ATTEMPT_MS,
          done,
          undefined,
          this.#learned.get(address),
        );
      });
      if (found !== undefined) return found;
      this.#cursor = Math.max(this.#cursor, cursor + 1);
    }
    return undefined;
  }
}

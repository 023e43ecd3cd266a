// Chooses the ZooKeeper member for each connection attempt. A host name may stand for several members, and its addresses may
// change, so it is resolved for every attempt. Invariant: an address is retried only after the other addresses of its name.
// docs/internals/meta.md, "ZooKeeper".

import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import type { ZkServer } from "./zookeeper_address.ts";

/** Returns the addresses of a configured server. */
export type ZkResolver = (server: ZkServer) => Promise<ZkServer[]>;

/** A configured server. */
interface Entry {
  readonly server: ZkServer;
  /** Its addresses at the last lookup, the least recently tried first. */
  addresses: ZkServer[];
}

/** Formats a server as HOST:PORT. */
export function formatServer({ host, port }: ZkServer): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

async function resolveWithDns({ host, port }: ZkServer): Promise<ZkServer[]> {
  if (isIP(host) !== 0) return [{ host, port }];
  return (await lookup(host, { all: true })).map(({ address }) => ({ host: address, port }));
}

function shuffled<T>(items: readonly T[]): T[] {
  return items.map((item) => ({ item, order: Math.random() }))
    .sort((a, b) => a.order - b.order).map(({ item }) => item);
}

/** The members of an ensemble, in a random order that spreads the clients over them. */
export class ZkMembers {
  readonly #entries: readonly Entry[];
  readonly #resolve: ZkResolver;
  #attempts = 0;

  constructor(servers: readonly ZkServer[], resolve: ZkResolver = resolveWithDns) {
    this.#entries = shuffled(servers).map((server) => ({ server, addresses: [] }));
    this.#resolve = resolve;
  }

  /** The number of known addresses. An unresolved name counts as one. */
  get count(): number {
    return this.#entries.reduce((sum, { addresses }) => sum + Math.max(1, addresses.length), 0);
  }

  /** The next configured server, and the address at which to try it. The promise rejects if the lookup fails. */
  next(): { readonly server: ZkServer; readonly address: Promise<ZkServer> } {
    const entry = this.#entries[this.#attempts++ % this.#entries.length]!;
    return { server: entry.server, address: this.#nextAddress(entry) };
  }

  async #nextAddress(entry: Entry): Promise<ZkServer> {
    const found = await this.#resolve(entry.server);
    const known = entry.addresses.map(formatServer);
    // A new address has the rank -1, and is tried first.
    const rank = (address: ZkServer): number => known.indexOf(formatServer(address));
    const [next, ...others] = shuffled(found).sort((a, b) => rank(a) - rank(b));
    if (next === undefined) throw new Error("The name has no address");
    entry.addresses = [...others, next];
    return next;
  }
}

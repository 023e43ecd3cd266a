// The Redis gateways that have reported recently, for the dashboard. A separate gateway reports with its health check, and an
// embedded one with the load of its shard. The cluster decides nothing by these figures.

import type { GatewayLoad } from "../../../src/schema/messages/load_rpc.ts";

/** A gateway that has not reported for this long is no longer listed. */
const KEPT_MS = 300_000;
/** Any user may report, so the list is bounded. */
const GATEWAYS_MAX = 4096;
const ADDRESS_LENGTH_MAX = 300;

/** One gateway, or one shard's part of an embedded gateway. */
export interface GatewayView {
  /** Where Redis clients connect. */
  readonly address: string;
  /** The replica server that it is embedded in, or the host from which it reports. */
  readonly host: string;
  readonly isEmbedded: boolean;
  readonly connections: number;
  /** Null until its second report. */
  readonly commandsPerSecond: number | null;
  readonly errorsPerSecond: number | null;
  /** Error replies since its start, or since CONFIG RESETSTAT. */
  readonly errors: number;
  /** The time since its last report. */
  readonly ageMs: number;
}

interface Entry {
  readonly at: number;
  readonly commands: number;
  readonly view: Omit<GatewayView, "ageMs">;
}

/** Turns the counters of successive reports into rates. */
export class Gateways {
  /** The least recently updated is the first. */
  readonly #entries = new Map<string, Entry>();
  readonly #now: () => number;

  /** @param now Monotonic milliseconds. */
  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  report(host: string, isEmbedded: boolean, load: GatewayLoad): void {
    const { connections, commands, errors } = load;
    const address = load.address.slice(0, ADDRESS_LENGTH_MAX);
    const [key, at] = [`${host} ${address}`, this.#now()];
    const last = this.#entries.get(key);
    // The counters fall after a restart.
    const rate = (count: number, before = Infinity): number | null =>
      count < before || at === last!.at ? null : (count - before) * 1000 / (at - last!.at);
    const commandsPerSecond = rate(commands, last?.commands);
    const errorsPerSecond = rate(errors, last?.view.errors);
    this.#entries.delete(key);
    this.#entries.set(key, {
      at,
      commands,
      view: { address, host, isEmbedded, connections, commandsPerSecond, errorsPerSecond, errors },
    });
    for (const [oldest, entry] of this.#entries) {
      if (this.#entries.size <= GATEWAYS_MAX && at - entry.at <= KEPT_MS) break;
      this.#entries.delete(oldest);
    }
  }

  /** Sorted by host and address. */
  list(): GatewayView[] {
    const now = this.#now();
    return [...this.#entries].sort(([a], [b]) => a < b ? -1 : 1)
      .map(([, { at, view }]) => ({ ...view, ageMs: Math.round(now - at) }))
      .filter(({ ageMs }) => ageMs <= KEPT_MS);
  }
}

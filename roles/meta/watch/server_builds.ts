// The version of each server and the memory of the meta servers, for the dashboard. Reading never waits for a server:
// a value that is missing or old is fetched in the background.

import type { ServerInfo } from "../../../src/schema/messages/client_rpc.ts";
import type { ResponseOf } from "../../../src/schema/messages/rpc.ts";

const REFRESH_MS = 10_000;

/** What a server says about itself. */
export type ServerBuild = Pick<
  ResponseOf<typeof ServerInfo>,
  "version" | "commit" | "startedAt" | "residentBytes" | "httpPort"
>;

/** A cache by address. */
export class ServerBuilds {
  readonly #fetch: (address: string) => Promise<ServerBuild>;
  readonly #entries = new Map<string, { askedAt: number; build: ServerBuild | null }>();

  constructor(fetch: (address: string) => Promise<ServerBuild>) {
    this.#fetch = fetch;
  }

  /** `null` if the server has not responded yet, or did not respond the last time. */
  of(address: string): ServerBuild | null {
    const entry = this.#entries.get(address) ?? { askedAt: -Infinity, build: null };
    this.#entries.set(address, entry);
    if (performance.now() - entry.askedAt > REFRESH_MS) {
      entry.askedAt = performance.now();
      this.#fetch(address).then(
        ({ version, commit, startedAt, residentBytes, httpPort }) =>
          entry.build = { version, commit, startedAt, residentBytes, httpPort },
        () => entry.build = null,
      );
    }
    return entry.build;
  }
}

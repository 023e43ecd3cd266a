// Connections of a server to other clusters, where it is an ordinary user: "dup_" and the name of the own cluster. What it
// shows there stands in files that may be renewed at any time. Invariant: without an authority for the other side nothing
// leaves this machine, unless a setting allows it. docs/operate/cross-region-replication.md, "Authentication".

import type { NodeId } from "../../src/base/ids.ts";
import type { LogCallback } from "../../src/observe/logger.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { isLoopback } from "../process/security.ts";
import { readText } from "../process/saved_text.ts";

/** Values of the settings. */
export interface PeerSettings {
  /** "" = other clusters ask for nothing. */
  readonly dir: string;
  readonly plain: boolean;
}

/** What a server says of itself. */
export interface PeerOptions {
  readonly settings: PeerSettings;
  readonly node: NodeId;
  readonly role: "meta" | "replica";
  /** Address of a server -> address to dial instead. */
  readonly dialMap: ReadonlyMap<string, string>;
  readonly log: LogCallback;
}

interface Connection {
  readonly client: TcpRpcClient;
  /** What it shows and trusts; others need a new one. */
  readonly secrets: string;
  readonly isEncrypted: boolean;
}

/** Files are looked at this often, ms. */
const LOOK_MS = 5000;
/** A round trip between regions is no sign of trouble. */
const LINK = { answerProbeMs: 5000, connectTimeoutMs: 5000 };

/** See the file comment. */
export class PeerClusters {
  readonly #options: PeerOptions;
  readonly #connections = new Map<string, Connection & { readonly lookedAt: number }>();
  readonly #closing = new Set<Promise<void>>();

  constructor(options: PeerOptions) {
    this.#options = options;
  }

  /**
   * The client for a cluster; another one when its files have changed.
   *
   * @param name Of the other cluster. @param self Of the own one. @param now Monotonic ms.
   * @throws {Error} If a file cannot be read.
   */
  to(name: string, self: string, now: number): TcpRpcClient {
    const known = this.#connections.get(name);
    if (known !== undefined && now - known.lookedAt < LOOK_MS) return known.client;
    const password = this.#read(`${name}.password`).trim();
    const ca = this.#read(`${name}.pem`);
    const secrets = JSON.stringify([self, password, ca]);
    if (known?.secrets === secrets) {
      this.#connections.set(name, { ...known, lookedAt: now });
      return known.client;
    }
    if (known !== undefined) this.#close(known.client);
    const { node, role, dialMap, log } = this.#options;
    const credentials = password === "" ? undefined : { user: `dup_${self}`, password };
    const tls = ca === "" ? undefined : { ca, cert: "", key: "" };
    const client = new TcpRpcClient({
      identity: { cluster: "", node, role },
      dial: clientDialSecurity(credentials, tls),
      dialMap,
      log,
      settings: LINK,
    });
    const isEncrypted = ca !== "";
    this.#connections.set(name, { client, secrets, isEncrypted, lookedAt: now });
    return client;
  }

  /** Why a server of a cluster must not be dialed; "" = it may. */
  problemWith(name: string, address: string): string {
    const isEncrypted = this.#connections.get(name)?.isEncrypted ?? false;
    if (isEncrypted || this.#options.settings.plain || isLoopback(address)) return "";
    return `${address} is on another machine: put its cluster's CA certificate into ${name}.pem ` +
      "in --peer-dir, or set --trusted-network";
  }

  async close(): Promise<void> {
    for (const { client } of this.#connections.values()) this.#close(client);
    this.#connections.clear();
    await Promise.all(this.#closing);
  }

  #close(client: TcpRpcClient): void {
    const closed = client.close();
    this.#closing.add(closed);
    closed.finally(() => this.#closing.delete(closed));
  }

  /** "" if there is no such file. */
  #read(name: string): string {
    const { dir } = this.#options.settings;
    if (dir === "") return "";
    try {
      return readText(`${dir}/${name}`);
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return "";
      throw error;
    }
  }
}

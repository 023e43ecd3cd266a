// The port that Redis clients connect to. Invariants: whatever one connection sends, others do not notice; there are at
// most `connectionsMax` of them; at the end what runs is answered first.

import { withTimeout } from "../../base/async.ts";
import type { RpcContext } from "../../rpc/options.ts";
import { TICK_MS } from "../../rpc/options.ts";
import { listenCheaply } from "../../rpc/serving/deno_sockets.ts";
import type { Listening, ListenSecurity, Wire } from "../../rpc/tcp_transport.ts";
import type { Client } from "./client.ts";
import { commandMemory } from "./command_memory.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";
import { RedisConnection, type RedisListener } from "./connection.ts";
import { reportFaults } from "./errors.ts";
import type { Host } from "./host.ts";
import { replyMemory } from "./reply_memory.ts";
import { messageOf } from "../../base/errors.ts";
import { utf8 } from "../../base/bytes.ts";

const NO_SPOOL =
  "Cannot create files in redis-spool-dir, so long pipelines may be refused: create the directory or change the setting";
const FULL = utf8("-ERR max number of clients reached\r\n");

/** Client IDs stay below 2^53, because some clients keep them in a double. */
const ID_RANGES = 2 ** 26;
const IDS_PER_RANGE = 2 ** 26;

/** See the file comment. */
export class RedisPort implements RedisListener {
  readonly host: Host;
  readonly context: RpcContext;
  readonly #connections = new Set<RedisConnection>();
  /** Behind a load balancer, CLIENT KILL or REDIRECT may name a connection of another gateway, which must match none here. */
  #lastId = Math.floor(Math.random() * ID_RANGES) * IDS_PER_RANGE;
  #listening: Listening | undefined;
  #stopTicks: (() => void) | undefined;
  #isClosing = false;
  #whenIdle: (() => void) | undefined;

  constructor(host: Host, context: RpcContext) {
    this.host = host;
    this.context = context;
    threadMemory.addGateway();
    reportFaults((error) => context.log("error", "A command failed", { error }));
  }

  get sizeMax(): number {
    return this.context.settings.connectionsMax;
  }

  get size(): number {
    return this.#connections.size;
  }

  nextId(): number {
    return ++this.#lastId;
  }

  *all(): Iterable<Client> {
    for (const { client } of this.#connections) yield client;
  }

  /** Listens on "host:port", with TLS if there are certificates. @returns The bound address. @throws {Error} If it cannot. */
  async listen(address: string, book?: ListenSecurity["book"]): Promise<string> {
    const refused = (peer: string, reason: string) =>
      this.context.log("debug", "Connection refused", { peer, reason });
    const security = book && { book, asks: false, refused };
    await this.host.spool.probe().catch((error) =>
      this.context.log("warn", NO_SPOOL, {
        directory: this.host.spool.directory,
        reason: messageOf(error),
      })
    );
    this.#listening = await listenCheaply(address, (wire) => this.#accept(wire), security);
    this.#stopTicks = this.context.timers.every(TICK_MS, () => this.#tick());
    return this.#listening.address;
  }

  #accept(wire: Wire): void {
    const { connectionsMax } = this.context.settings;
    if (this.#isClosing) return wire.destroy();
    const { counts } = this.host;
    if (this.#connections.size >= connectionsMax) {
      counts.refused++;
      this.context.log("warn", "Connection refused", { peer: wire.remote, connectionsMax });
      wire.write(FULL, () => {});
      return wire.end();
    }
    counts.connections++;
    this.#connections.add(new RedisConnection(wire, this));
  }

  #tick(): void {
    const now = this.context.timers.now();
    // Decided once, because closing only enough slow readers to end the shortage would cost the others a tick for each of them.
    const { isOutputShort } = replyMemory;
    for (const connection of this.#connections) connection.tick(now, isOutputShort);
    commandMemory.tick(now);
    replyMemory.tick(now);
  }

  forget(connection: RedisConnection): void {
    this.#connections.delete(connection);
    if (this.#connections.size === 0) this.#whenIdle?.();
  }

  /** Ends all connections. Pipelines have half of `graceMs` to complete, and the commands that then run have `graceMs`. */
  async close(graceMs: number): Promise<void> {
    this.#isClosing = true;
    const idle = new Promise<void>((resolve) => this.#whenIdle = resolve);
    for (const connection of [...this.#connections]) connection.finish();
    if (this.#connections.size > 0) await withTimeout(idle, graceMs / 2);
    for (const connection of [...this.#connections]) connection.leave();
    if (this.#connections.size > 0) await withTimeout(idle, graceMs);
    for (const connection of [...this.#connections]) {
      connection.hangUp("the gateway stops before it has read all replies");
    }
    this.#stopTicks?.();
    await this.#listening?.close();
  }
}

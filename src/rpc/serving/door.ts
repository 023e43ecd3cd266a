// Which protocol an accepted connection speaks: its first four bytes say so. Invariant: a connection that has not said
// anything may wait for as long as it likes, because clients of other protocols open theirs long before they ask; when
// there are too many connections, the silent one that has waited longest gives way (rpc_server.ts).

import { Err } from "../../base/errors.ts";
import { concatBytes, EMPTY } from "../../base/bytes.ts";
import type { RpcContext } from "../options.ts";
import type { ConnectionServer, ServedConnection } from "./server_connection.ts";
import type { Wire, WireEvents } from "../tcp_transport.ts";

/** Another protocol on the port of ours. */
export interface Front {
  /** The first four bytes of its connections, as text. */
  readonly magic: string;
  /** Serves a connection that began with them; the bytes come by {@link ServedConnection.take}. */
  open(wire: Wire, server: ConnectionServer, context: RpcContext): ServedConnection;
}

const MAGIC_BYTES = 4;

/** Whether `bytes` are, or may become, the beginning of a connection of this front. */
function fits({ magic }: Front, bytes: Uint8Array): boolean {
  const length = Math.min(MAGIC_BYTES, bytes.length);
  for (let i = 0; i < length; i++) if (bytes[i] !== magic.charCodeAt(i)) return false;
  return true;
}

/** A connection that has not said yet what it speaks. */
export class UndecidedConnection implements ServedConnection, WireEvents {
  readonly runningCount = 0;
  readonly #wire: Wire;
  readonly #fronts: readonly Front[];
  readonly #server: ConnectionServer;
  readonly #context: RpcContext;
  readonly #decided: (front: Front | undefined, first: Uint8Array) => void;
  #first: Uint8Array = EMPTY;
  #firstAt = Infinity;
  #isOver = false;

  /** @param decided Runs once, with the front it is for, or none for our own protocol, and what came. */
  constructor(
    wire: Wire,
    fronts: readonly Front[],
    server: ConnectionServer,
    context: RpcContext,
    decided: (front: Front | undefined, first: Uint8Array) => void,
  ) {
    this.#wire = wire;
    this.#fronts = fronts;
    this.#server = server;
    this.#context = context;
    this.#decided = decided;
    wire.open(this);
  }

  get peer(): string {
    return this.#wire.remote;
  }

  take(chunk: Uint8Array): void {
    this.onData(chunk);
  }

  onData(chunk: Uint8Array): void {
    if (this.#isOver) return;
    const first = this.#first.length === 0 ? chunk : concatBytes([this.#first, chunk]);
    const front = this.#fronts.find((one) => fits(one, first));
    if (front !== undefined && first.length < MAGIC_BYTES) {
      this.#first = first;
      this.#firstAt = Math.min(this.#firstAt, this.#context.timers.now());
      return;
    }
    this.#isOver = true;
    this.#decided(front, first);
  }

  onClose(): void {
    if (!this.#isOver) this.#end();
  }

  tick(now: number): void {
    const { frameTimeoutMs } = this.#context.settings;
    if (now - this.#firstAt >= frameTimeoutMs) this.drop();
  }

  // The caller has no name yet, and nothing can be said in a protocol that is not known.
  recheck(): void {}
  close(code: number, reason: string): void {
    if (code === Err.BUSY) this.#context.log("debug", "Connection closed", { reason });
    this.drop();
  }

  drop(): void {
    if (this.#isOver) return;
    this.#wire.destroy();
    this.#end();
  }

  #end(): void {
    this.#isOver = true;
    this.#server.forget(this);
  }
}

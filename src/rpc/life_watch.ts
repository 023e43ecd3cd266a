// Proof that the process behind an address has ended. A refused connection proves nothing: a firewall refuses in the
// name of a server that lives. Proofs are (1) the process's own word, the last thing a server says when it has
// stopped to serve, or (2) the end in order of a connection that it had accepted, which only its system sends, when
// the process is gone, together with a refusal afterwards. The latter counts only where no proxy stands in between
// whose end would look the same: both ends must name this end of the connection alike. Everything else - resets,
// silence, time-outs - proves nothing. Rules: docs/internals/meta.md, "Proof of process exit".

import { sleep } from "../base/async.ts";
import { Err } from "../base/errors.ts";
import { decode, encodeShared } from "../schema/codec/codec.ts";
import { ServerInfo } from "../schema/messages/client_rpc.ts";
import type { Call } from "./calls.ts";
import { ClientConnection, type ConnectionUser } from "./client_connection.ts";
import { ExactWire } from "./exact_wire.ts";
import { FrameKind, type FrameParser } from "./frame.ts";
import { type RpcContext, rpcContext, type RpcOptions, TICK_MS, tickRounds } from "./options.ts";
import { canDial, probe } from "./tcp_transport.ts";

/** What is known of a process that has ended. */
export interface EndedProcess {
  /** Which start of its server it was, as it said itself; 0 = it did not say. */
  readonly incarnation: number;
  /** Monotonic ms at which it ran still. */
  readonly ranAt: number;
}

/** Who tells of the ends of processes. */
export interface Lives {
  /**
   * Watches the process at an address, and the next one there when it has ended.
   *
   * @returns Ends the watch.
   */
  watch(address: string, onEnded: (process: EndedProcess) => void): () => void;
}

/** Pause after a connection that ended or could not be made, ms. */
const REDIAL_MS = 500;
/**
 * Pauses before each question whether the address still answers, ms: a dying process closes its sockets one after the
 * other, and its listener may still answer right after the connection has ended.
 */
const PROBE_PAUSES_MS = [0, 20, 50, 100, 300, 1000];

/** Watches processes by their addresses. Close it always. */
export class LifeWatch implements Lives {
  readonly #context: RpcContext;
  readonly #lines = new Set<LifeLine>();
  readonly #stopTicks: () => void;

  constructor(options: RpcOptions) {
    this.#context = rpcContext(options);
    const { timers } = this.#context;
    const rounds = tickRounds(this.#context);
    this.#stopTicks = timers.every(TICK_MS, () => rounds.begin(this.#lines));
  }

  watch(address: string, onEnded: (process: EndedProcess) => void): () => void {
    const line = new LifeLine(address, this.#context, onEnded);
    this.#lines.add(line);
    line.tick(this.#context.timers.now());
    return () => {
      this.#lines.delete(line);
      line.close();
    };
  }

  close(): void {
    this.#stopTicks();
    for (const line of this.#lines) line.close();
    this.#lines.clear();
  }
}

/** What a connection was told by the process that accepted it. */
interface Told {
  readonly incarnation: number;
  readonly ranAt: number;
  /** No proxy stands in between whose end would look like that of the process. */
  readonly isDirect: boolean;
}

/** The connection to one address. */
class LifeLine implements ConnectionUser {
  readonly #address: string;
  readonly #context: RpcContext;
  readonly #onEnded: (process: EndedProcess) => void;
  #wire: ExactWire | undefined;
  #connection: ClientConnection | undefined;
  #told: Told | undefined;
  #isBusy = false;
  #hasDialFailed = false;
  #notBefore = -Infinity;
  #isClosed = false;

  constructor(address: string, context: RpcContext, onEnded: (process: EndedProcess) => void) {
    this.#address = address;
    this.#context = context;
    this.#onEnded = onEnded;
  }

  tick(now: number): void {
    this.#connection?.connection.tick(now);
    if (this.#connection !== undefined || this.#isBusy || now < this.#notBefore) return;
    this.#isBusy = true;
    void this.#dial().finally(() => {
      this.#notBefore = this.#context.timers.now() + REDIAL_MS;
      this.#isBusy = false;
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#connection?.connection.close(0, "Not needed any more");
  }

  async #dial(): Promise<void> {
    const { dial, settings, timers } = this.#context;
    const [book, timeoutMs] = [dial?.tls, settings.connectTimeoutMs];
    // Deno keeps the descriptor of an abandoned handshake until the peer responds, which a frozen process never does. After a
    // failure, the retries therefore use a socket that can be closed, until one succeeds.
    if (this.#hasDialFailed && book !== undefined) {
      if (!await canDial(this.#address, book, timeoutMs) || this.#isClosed) return;
    }
    const wire = await ExactWire.dial(this.#address, book, timeoutMs).catch(() => undefined);
    this.#hasDialFailed = wire === undefined;
    if (wire === undefined) return;
    if (this.#isClosed) return wire.destroy();
    this.#wire = wire;
    this.#told = undefined;
    const handshakeBy = timers.now() + settings.connectTimeoutMs;
    this.#connection = new ClientConnection(wire, this.#context, this, handshakeBy);
  }

  onOpen({ calls, connection }: ClientConnection): void {
    const ranAt = this.#context.timers.now();
    const id = calls.add({ rpc: ServerInfo, deadline: Infinity, done: () => {} });
    const body = encodeShared(ServerInfo.request, {});
    connection.send(FrameKind.REQUEST, ServerInfo.code, id, 0xffffffff, body);
    this.#told = { incarnation: 0, ranAt, isDirect: false };
  }

  onAnswer(_call: Call, frame: FrameParser): void {
    if (frame.kind === FrameKind.ERROR) return;
    const { incarnation, caller } = decode(ServerInfo.response, frame.body, ServerInfo.name);
    const isDirect = plain(caller) === plain(this.#wire!.local);
    this.#told = { ...this.#told!, incarnation, isDirect };
  }

  // It serves on until its running requests are answered; then it says that it has closed.
  onRetired(): void {}

  onClosed({ connection }: ClientConnection): void {
    this.#connection = undefined;
    const told = this.#told;
    if (this.#isClosed || told === undefined) return;
    if (connection.farewell === Err.CONNECTION_LOST) return this.#ended(told);
    if (!this.#wire!.hasEnded || connection.farewell !== Err.OK || !told.isDirect) return;
    this.#isBusy = true;
    void this.#askListener(told).finally(() => this.#isBusy = false);
  }

  async #askListener(told: Told): Promise<void> {
    for (const pauseMs of PROBE_PAUSES_MS) {
      await sleep(pauseMs);
      if (this.#isClosed) return;
      const verdict = await probe(this.#address, this.#context.settings.connectTimeoutMs);
      if (verdict === "refused") return this.#ended(told);
    }
  }

  #ended({ incarnation, ranAt }: Told): void {
    if (!this.#isClosed) this.#onEnded({ incarnation, ranAt });
  }
}

/** An address without the form it has on a socket for both versions of IP. */
function plain(address: string): string {
  return address.replace(/^\[::ffff:([\d.]+)\]/i, "$1");
}

// An RpcClient in the process of a server: what is for that server goes to its handlers without a socket, everything else as
// usual. A client that loses the short way, because the server closes or its password was changed, goes the long one, and hears
// there why.

import type { Rpc } from "../schema/messages/rpc.ts";
import type { CallDone, CallTrace, ClusterIdentity } from "./contract.ts";
import { type RpcClientOptions, TcpRpcClient } from "./rpc_client.ts";
import type { OwnConnection } from "./serving/own_connection.ts";

/** Meta knows a user before its servers do: they are asked again so often, ms. */
const AGAIN_MS = 500;

/** See the file comment. */
export class OwnClient extends TcpRpcClient {
  readonly #address: string;
  readonly #open: () => Promise<OwnConnection | undefined>;
  #own: OwnConnection | undefined;
  #loggingIn: Promise<void> | undefined;
  #askedAt = -Infinity;
  #isClosed = false;

  /**
   * @param address Of the own server, as routes name it.
   * @param open Opens the short way; `undefined` = not yet.
   */
  constructor(
    options: RpcClientOptions,
    address: string,
    open: () => Promise<OwnConnection | undefined>,
  ) {
    super(options);
    this.#address = address;
    this.#open = open;
  }

  /** The short way, as soon as there is one. */
  get own(): OwnConnection | undefined {
    if (this.#needsLogin && performance.now() - this.#askedAt >= AGAIN_MS) void this.#attempt();
    return this.#own;
  }

  /** A refused password becomes valid again if it is set again, or if its user is recreated or restored. */
  get #needsLogin(): boolean {
    return !this.#isClosed && this.#own?.refusal !== "";
  }

  /** Opens the short way now, unless it is open. If that fails, there is still the long way. */
  async logIn(): Promise<void> {
    // An attempt that is already running may have read an earlier password.
    if (this.#loggingIn !== undefined) await this.#loggingIn;
    await this.#attempt();
  }

  #attempt(): Promise<void> {
    return this.#loggingIn ??= this.#logIn().finally(() => this.#loggingIn = undefined);
  }

  async #logIn(): Promise<void> {
    if (!this.#needsLogin) return;
    this.#askedAt = performance.now();
    const own = await this.#open().catch(() => undefined);
    if (this.#needsLogin) this.#own = own ?? this.#own;
    else own?.drop("It is not needed");
  }

  override start<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
    trace?: CallTrace,
    expected?: ClusterIdentity,
  ): void {
    const own = address === this.#address ? this.own : undefined;
    if (own?.isOpen === true) return own.start(rpc, request, timeoutMs, done, trace);
    super.start(address, rpc, request, timeoutMs, done, trace, expected);
  }

  override async close(): Promise<void> {
    this.#isClosed = true;
    this.#own?.drop("The client is closed");
    await super.close();
  }
}

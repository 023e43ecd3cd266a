// Who a client of Apache Pegasus is: the messages of its negotiation on one connection, one at a time, and what it may do
// until its ticket ends. The steps themselves: src/rpc/identity/negotiation.ts. Page: docs/internals/clients.md, "Thrift authentication".

import { EMPTY } from "../base/bytes.ts";
import { type Principal, TRUSTED } from "../schema/access.ts";
import type { Admitted } from "../rpc/identity/access_book.ts";
import { Negotiation, type NegotiationMessage } from "../rpc/identity/negotiation.ts";
import type { RpcContext } from "../rpc/options.ts";
import { type ThriftReader, type ThriftWriter, Type } from "./binary.ts";

/** Name of the message. */
export const NEGOTIATION = "RPC_NEGOTIATION";

/** A client that has to log in, and has not. */
export const STRANGER: Principal = { name: "-", rank: 0 };

/** Reads the arguments of a negotiation: a struct in its only field. @throws {ThriftError} */
export function readNegotiation(from: ThriftReader): NegotiationMessage {
  let [status, msg] = [0, EMPTY];
  from.field();
  for (let id = from.field(); id >= 0; id = from.field()) {
    if (id === 1 && from.type === Type.I32) status = from.i32();
    else if (id === 2 && from.type === Type.STRUCT) msg = from.blob().slice();
    else from.skip(from.type);
  }
  return { status, msg };
}

/** See the file comment. */
export class ThriftLogin {
  /** Who it is now. */
  who: Principal;
  /** Name for logs and audit. */
  peer: string;
  readonly #context: RpcContext;
  readonly #negotiation: Negotiation;
  #isRunning = false;
  #isOver = false;
  #admitted: Admitted | undefined;
  /** When the ticket ends, monotonic ms. */
  #until = Infinity;

  constructor(context: RpcContext, remote: string) {
    this.#context = context;
    this.peer = remote;
    this.who = context.accept?.auth === "required" ? STRANGER : TRUSTED;
    this.#negotiation = new Negotiation(context.accept);
  }

  /**
   * Takes the next message; nothing else may come before it is answered.
   *
   * @returns Writes the fields of the answer.
   * @throws {Error} Why the connection has to be closed.
   */
  async take(from: ThriftReader): Promise<(to: ThriftWriter) => boolean> {
    const message = readNegotiation(from);
    this.#isRunning = true;
    try {
      const { status, msg } = await this.#negotiation.take(message);
      const { admitted, caller } = this.#negotiation;
      if (admitted !== undefined && admitted !== this.#admitted) this.#admit(admitted, caller);
      return (to) => {
        to.i32Field(1, status);
        to.blobField(2, msg);
        return true;
      };
    } catch (error) {
      this.#context.audit?.refused(this.peer, (error as Error).message);
      throw error;
    } finally {
      this.#isRunning = false;
      if (this.#isOver) this.#negotiation.end();
    }
  }

  #admit(admitted: Admitted, caller: string): void {
    this.#admitted = admitted;
    this.who = admitted.principal;
    if (caller !== "") this.peer = `${caller}@${this.peer}`;
    const { until } = admitted;
    if (until !== Infinity) this.#until = this.#context.timers.now() + until - Date.now();
  }

  /** Why the connection has to end; `undefined` if it may stay. */
  ending(now: number): string | undefined {
    return now < this.#until ? undefined : `The ticket of user "${this.who.name}" has expired`;
  }

  /** The users have changed: what this one may do has, too. */
  recheck(): void {
    const { book, auth } = this.#context.accept!;
    // A client that came with a ticket is not shut out.
    if (this.#admitted !== undefined) book.recheck(this.#admitted, auth);
  }

  /** The connection is gone. */
  end(): void {
    this.#isOver = true;
    if (!this.#isRunning) this.#negotiation.end();
  }
}

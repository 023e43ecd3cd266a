// How clients of Apache Pegasus say who they are: the messages of RPC_NEGOTIATION, in their order, around the SASL
// mechanism GSSAPI, as a state machine that knows neither Thrift nor sockets. Invariant: a message that is not the next
// one ends the connection, and no caller is admitted before the last one. docs/internals/wire-protocol.md, "Authentication".

import { EMPTY, fromUtf8, utf8 } from "../../base/bytes.ts";
import { type Admitted, UNASKED, USERS_NOT_LOADED } from "./access_book.ts";
import { GSSAPI, SaslGssapi, type Ticket } from "./sasl_gssapi.ts";
import type { AcceptSecurity } from "./security.ts";
import { callerOf, TICKET_BYTES_MAX, userOfTicket } from "./ticket_login.ts";

/** What a message is, by the numbers of the original. */
export const NegotiationStatus = {
  LIST_MECHANISMS: 1,
  LIST_MECHANISMS_RESP: 2,
  SELECT_MECHANISMS: 3,
  SELECT_MECHANISMS_RESP: 4,
  INITIATE: 5,
  CHALLENGE: 6,
  CHALLENGE_RESP: 7,
  SUCC: 8,
  /** Callers need not log in here: the client goes on. */
  AUTH_DISABLE: 9,
} as const;

/** A request or its answer. */
export interface NegotiationMessage {
  readonly status: number;
  readonly msg: Uint8Array;
}

/** See the file comment. One per connection. */
export class Negotiation {
  /** Who it is, once the answer was SUCC or AUTH_DISABLE. */
  admitted: Admitted | undefined;
  /** What logs and audit call him. */
  caller = "";
  readonly #accept: AcceptSecurity | undefined;
  /** The only status that may come. */
  #next: number = NegotiationStatus.LIST_MECHANISMS;
  #sasl: SaslGssapi | undefined;

  /** @param accept Absent: callers need not log in. */
  constructor(accept: AcceptSecurity | undefined) {
    this.#accept = accept;
  }

  /**
   * Takes the client's next message; the one after it has to wait for the answer.
   *
   * @throws {Error} Why the connection has to be closed, for the log and the audit.
   */
  async take({ status, msg }: NegotiationMessage): Promise<NegotiationMessage> {
    const { auth = "off", kerberos } = this.#accept ?? {};
    if (auth === "off" || (auth === "optional" && kerberos === undefined)) {
      this.admitted = UNASKED;
      return { status: NegotiationStatus.AUTH_DISABLE, msg: EMPTY };
    }
    if (kerberos === undefined) {
      throw new Error("This server does not accept Kerberos tickets: see --kerberos-keytab");
    }
    if (status !== this.#next) {
      throw new Error(`Negotiation message with status ${status}, expected ${this.#next}`);
    }
    if (msg.length > TICKET_BYTES_MAX) {
      throw new Error(
        `Negotiation message of ${msg.length} bytes, at most ${TICKET_BYTES_MAX} are allowed`,
      );
    }
    switch (status) {
      case NegotiationStatus.LIST_MECHANISMS:
        this.#next = NegotiationStatus.SELECT_MECHANISMS;
        return { status: NegotiationStatus.LIST_MECHANISMS_RESP, msg: utf8(GSSAPI) };
      case NegotiationStatus.SELECT_MECHANISMS:
        if (fromUtf8(msg) !== GSSAPI) {
          throw new Error(`Unsupported SASL mechanism, expected ${GSSAPI}`);
        }
        this.#next = NegotiationStatus.INITIATE;
        this.#sasl = new SaslGssapi(kerberos.begin());
        return { status: NegotiationStatus.SELECT_MECHANISMS_RESP, msg: EMPTY };
      default:
        return await this.#exchange(msg);
    }
  }

  /** The connection is gone, or nothing more comes. Not while `take` runs. */
  end(): void {
    this.#sasl?.close();
    this.#sasl = undefined;
  }

  async #exchange(message: Uint8Array): Promise<NegotiationMessage> {
    this.#next = NegotiationStatus.CHALLENGE_RESP;
    const step = await this.#sasl!.step(message);
    if ("challenge" in step) return { status: NegotiationStatus.CHALLENGE, msg: step.challenge };
    const { ticket, authorizationId } = step;
    const { auth, book, kerberos } = this.#accept!;
    if (auth === "required" && !book.isLoaded) throw new Error(USERS_NOT_LOADED);
    const user = userOfTicket(ticket, kerberos!.rules);
    if (!isOwnName(authorizationId, user, ticket)) {
      const asked = JSON.stringify(authorizationId.slice(0, 64));
      throw new Error(`The principal "${ticket.principal}" requested the identity ${asked}`);
    }
    this.end();
    this.#next = 0;
    this.caller = callerOf(ticket, user);
    this.admitted = book.admit(user, undefined, auth, ticket.until, "ticket");
    return { status: NegotiationStatus.SUCC, msg: EMPTY };
  }
}

/** Clients ask to be no other user: with nothing, or with their principal, whole or as far as the original reads it. */
function isOwnName(asked: string, user: string, { principal }: Ticket): boolean {
  return ["", user, principal, principal.split(/[/@]/)[0]].includes(asked);
}

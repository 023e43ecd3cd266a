// Kerberos by the SASL mechanism GSSAPI (RFC 4752), the accepting end, as a state machine over whatever knows the
// tickets: gssapi.ts in servers, anything in tests. Our own handshake sends its last message, the choice, at once;
// clients of the original take all steps. Invariant: no user is known before a choice that only the holder of the ticket
// could have made. The only security layer is none: encryption is TLS's.

import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";

/** Name of the mechanism. */
export const GSSAPI = "GSSAPI";

/** Who showed a ticket, and for what. */
export interface Ticket {
  /** "NAME@REALM", as the C library writes it. */
  readonly principal: string;
  /** The principal of the service that the ticket is for. */
  readonly service: string;
  /** When it ends, Unix ms. */
  readonly until: number;
}

/** A security context that a server accepts (RFC 2743). Errors are for people. */
export interface GssAccepting {
  /**
   * Takes a token of the other end.
   *
   * @returns What to answer, empty = nothing, and the ticket once the context stands.
   * @throws {Error}
   */
  accept(token: Uint8Array): Promise<{ reply: Uint8Array; ticket: Ticket | undefined }>;
  /** Protects a message. @throws {Error} */
  wrap(message: Uint8Array): Uint8Array;
  /** The message, if the other end protected it. @throws {Error} */
  unwrap(sealed: Uint8Array): Uint8Array;
  /** Gives back what it holds; must be called, and not while `accept` runs. */
  close(): void;
}

/** A security context that a client has opened with its first token, alone. */
export interface GssOpened {
  readonly token: Uint8Array;
  /** Protects a choice of no security layer with an authorization id. @throws {Error} */
  seal(authorizationId: string): Promise<Uint8Array>;
  /** The authorization id of the other end's choice. @throws {Error} */
  unseal(sealed: Uint8Array): Promise<string>;
  close(): void;
}

const NO_LAYER = Uint8Array.of(1, 0, 0, 0);

/** The choice of no security layer. */
export function choiceOf(authorizationId: string): Uint8Array {
  return concatBytes([NO_LAYER, utf8(authorizationId)]);
}

/** The authorization id of a choice. @throws {Error} If it is another one. */
export function readChoice(choice: Uint8Array): string {
  if (choice.length < NO_LAYER.length || choice[0] !== NO_LAYER[0]) {
    throw new Error("The SASL message selects a security layer, but only TLS is supported");
  }
  return fromUtf8(choice.subarray(NO_LAYER.length));
}

/** How an exchange goes on, or how it ended. */
export type SaslStep =
  | { readonly challenge: Uint8Array }
  | { readonly ticket: Ticket; readonly authorizationId: string };

/** See the file comment. */
export class SaslGssapi {
  readonly #context: GssAccepting;
  #ticket: Ticket | undefined;
  #isOffered = false;

  constructor(context: GssAccepting) {
    this.#context = context;
  }

  /** Gives back what the context holds; not while `step` runs. */
  close(): void {
    this.#context.close();
  }

  /** Takes a message of the client. @throws {Error} If it does not get in. */
  async step(message: Uint8Array): Promise<SaslStep> {
    if (this.#isOffered) {
      const authorizationId = readChoice(this.#context.unwrap(message));
      return { ticket: this.#ticket!, authorizationId };
    }
    if (this.#ticket === undefined) {
      const { reply, ticket } = await this.#context.accept(message);
      this.#ticket = ticket;
      if (ticket === undefined || reply.length > 0) return { challenge: reply };
    } else if (message.length > 0) throw new Error("Unexpected SASL message after the last token");
    this.#isOffered = true;
    return { challenge: this.#context.wrap(NO_LAYER) };
  }
}

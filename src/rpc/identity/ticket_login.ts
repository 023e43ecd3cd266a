// How a Kerberos ticket proves who dials, in our own handshake: the first token of the mechanism, and with it a proof
// that speaks about this connection alone. Invariant: a token that was seen on the way is refused, and a server that
// does not have the service's key passes for none that has. docs/internals/wire-protocol.md, "Authentication".

import { createHash } from "node:crypto";
import { toHex } from "../../base/bytes.ts";
import { type KerberosRules, serviceProblem, userOfPrincipal } from "../../schema/principal_map.ts";
import { decode, encode } from "../../schema/codec/codec.ts";
import { bytes, type Of, str, struct } from "../../schema/codec/field.ts";
import {
  choiceOf,
  type GssAccepting,
  type GssOpened,
  readChoice,
  type Ticket,
} from "./sasl_gssapi.ts";

/** Largest answer of a dialer: tickets of large directories carry the groups of their user. */
export const TICKET_BYTES_MAX = 64 * 1024;

/** The acceptor's question. */
export const ticketQuestion = struct({ nonce: bytes });
/** The dialer's answer. */
const ticketAnswer = struct({ token: bytes, proof: bytes });

const transcript = struct({
  end: str,
  cluster: str,
  node: str,
  role: str,
  dialerNonce: bytes,
  acceptorNonce: bytes,
});

/** What the proofs speak about: the dialer's claims, and random bytes of both. */
export type TicketExchange = Omit<Of<typeof transcript>, "end">;

/** What an end says under the protection of the ticket. */
function statement(end: "dialer" | "acceptor", exchange: TicketExchange): string {
  const said = encode(transcript, { ...exchange, end });
  return toHex(new Uint8Array(createHash("sha256").update(said).digest()));
}

/** What a server accepts tickets with. */
export interface KerberosEnd {
  readonly rules: KerberosRules;
  begin(): GssAccepting;
}

/** The user of a ticket. @throws {Error} That says which rule refuses it. */
export function userOfTicket({ principal, service }: Ticket, rules: KerberosRules): string {
  const problem = serviceProblem(service, rules);
  if (problem !== undefined) throw new Error(problem);
  const mapped = userOfPrincipal(principal, rules);
  if ("problem" in mapped) throw new Error(mapped.problem);
  return mapped.user;
}

/** What logs and audit call the holder of a ticket: his principal, if that is not the user's name. */
export function callerOf({ principal }: Ticket, user: string): string {
  return principal.startsWith(`${user}@`) ? user : principal;
}

/** A user whose ticket was accepted. */
export interface TicketHolder {
  readonly ticket: Ticket;
  readonly user: string;
  /** Proves that we have the key of the service. */
  readonly signature: Uint8Array;
}

/** Judges a dialer's answer. @throws {Error} That says why he does not get in. */
export async function acceptTicket(
  { rules, begin }: KerberosEnd,
  exchange: TicketExchange,
  body: Uint8Array,
): Promise<TicketHolder> {
  const { token, proof } = decode(ticketAnswer, body, "ticket");
  if (token.length === 0) throw new Error("The Kerberos token is empty");
  const context = begin();
  try {
    const { ticket } = await context.accept(token);
    if (ticket === undefined) throw new Error("The Kerberos context needs more than one token");
    if (readChoice(context.unwrap(proof)) !== statement("dialer", exchange)) {
      throw new Error("The Kerberos ticket is bound to another connection");
    }
    const user = userOfTicket(ticket, rules);
    const signature = context.wrap(choiceOf(statement("acceptor", exchange)));
    return { ticket, user, signature };
  } finally {
    context.close();
  }
}

/** Opens contexts for a client, one at a time: who comes while a ticket is fetched waits for it, and fails with it. */
export class TicketProver {
  readonly #open: () => Promise<GssOpened>;
  #opening: Promise<GssOpened> | undefined;

  constructor(open: () => Promise<GssOpened>) {
    this.#open = open;
  }

  /** @throws {Error} If there is no ticket to show. */
  async open(): Promise<GssOpened> {
    while (this.#opening !== undefined) await this.#opening;
    this.#opening = this.#open();
    try {
      return await this.#opening;
    } finally {
      this.#opening = undefined;
    }
  }
}

/** The dialer's answer. @throws {Error} */
export async function showTicket(
  context: GssOpened,
  exchange: TicketExchange,
): Promise<Uint8Array> {
  const proof = await context.seal(statement("dialer", exchange));
  return encode(ticketAnswer, { token: context.token, proof });
}

/** Whether the acceptor has the service's key. */
export async function isService(
  context: GssOpened,
  exchange: TicketExchange,
  signature: Uint8Array,
): Promise<boolean> {
  try {
    return await context.unseal(signature) === statement("acceptor", exchange);
  } catch {
    return false;
  }
}

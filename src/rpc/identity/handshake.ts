// The handshake of one connection as a state machine without a socket: who speaks what when, whether
// both ends fit, and who the dialer is. Invariants: an acceptor that requires authentication opens
// only for a certificate of its authority or a proven password, secret or ticket; a dialer that has
// credentials opens only for a server that proved to know their verifier, or the service's key; the
// name a dialer gives itself counts only if it is a server. docs/internals/wire-protocol.md, "Handshake", "Authentication".

import { Err } from "../../base/errors.ts";
import { CLUSTER_USER, Rank, userNameProblem } from "../../schema/access.ts";
import { decode, encode } from "../../schema/codec/codec.ts";
import { type Admitted, UNASKED, USERS_NOT_LOADED } from "./access_book.ts";
import type { ClusterIdentity } from "../contract.ts";
import { FrameKind } from "../frame.ts";
import { decodeHello, encodeHello, type Hello, misfit } from "./hello.ts";
import { type RpcContext, type RpcTimers, TICK_MS } from "../options.ts";
import {
  challenge,
  type Exchange,
  isProven,
  NONCE_BYTES,
  proof,
  randomPlain,
  sameBytes,
  signatureOf,
} from "./scram.ts";
import { GSSAPI, type GssOpened } from "./sasl_gssapi.ts";
import type { AcceptSecurity, Certified } from "./security.ts";
import {
  acceptTicket,
  callerOf,
  isService,
  showTicket,
  TICKET_BYTES_MAX,
  type TicketExchange,
  type TicketHolder,
  type TicketProver,
  ticketQuestion,
} from "./ticket_login.ts";
import type { Verifier } from "../../schema/access.ts";

/** What to do after a frame: send one, open, or close with a reason. */
export interface HandshakeStep {
  readonly send?: { readonly kind: number; readonly body: Uint8Array };
  readonly isOpen?: boolean;
  readonly fault?: { readonly code: number; readonly reason: string };
  /** Largest body that may come next, if not that of a HELLO. */
  readonly bodyBytesMax?: number;
  /** Nothing yet: what to do is found out, and frames that come before wait. Never rejects. */
  readonly later?: Promise<HandshakeStep>;
}

/** What is known of a dialer before he says anything. */
export interface Visitor {
  /** "host:port" of his socket. */
  readonly remote: string;
  /** What his verified certificate says; absent = he showed none. */
  readonly certified?: Certified | undefined;
}

function whoAreYou({ kerberos }: AcceptSecurity): string {
  const ticket = kerberos === undefined ? "" : " a Kerberos ticket (--kerberos SERVICE/HOST),";
  return "Authentication required: provide a user and password (shell: --user NAME), a client " +
    `certificate,${ticket} or the cluster's secret`;
}

function fault(reason: string, code: number = Err.PROTOCOL_ERROR): HandshakeStep {
  return { fault: { code, reason } };
}

/** Clients of every release respond to this code by trying the next server. */
const NOT_LOADED: HandshakeStep = fault(USERS_NOT_LOADED, Err.CONNECT_FAILED);

/** Resolves after a time, exact to one tick. */
function after(ms: number, timers: RpcTimers): Promise<void> {
  const end = timers.now() + ms;
  return new Promise((resolve) => {
    const stop = timers.every(TICK_MS, () => {
      if (timers.now() < end) return;
      stop();
      resolve();
    });
  });
}

function unreadable(what: string, error: unknown): HandshakeStep {
  return fault(`The ${what} cannot be read: ${(error as Error).message}`);
}

function quoted(user: string): string {
  return JSON.stringify(user.slice(0, 64));
}

/** A question, and what the right answer follows from. */
interface Asked {
  readonly exchange: Exchange;
  readonly verifier: Verifier;
  readonly known: boolean;
}

/** The accepting end. */
export class AcceptorHandshake {
  /** Who the dialer is, once open. */
  admitted: Admitted = UNASKED;
  /** Name of the peer for logs; "" = nothing better than its address. */
  peerName = "";
  /** See {@link DialerHandshake.slowCause}. */
  readonly slowCause = "";
  readonly #context: RpcContext;
  readonly #visitor: Visitor;
  #hello: Hello | undefined;
  #asked: Asked | undefined;
  /** Of a user who has a ticket instead. */
  #askedTicket: TicketExchange | undefined;

  constructor(context: RpcContext, visitor: Visitor) {
    this.#context = context;
    this.#visitor = visitor;
  }

  /** Takes a frame of the dialer. */
  take(kind: number, body: Uint8Array): HandshakeStep {
    if (kind === FrameKind.HELLO && this.#hello === undefined) return this.#onHello(body);
    if (kind === FrameKind.AUTH && this.#asked !== undefined) return this.#onProof(body);
    if (kind === FrameKind.AUTH && this.#askedTicket !== undefined) return this.#onTicket(body);
    return fault(`Frame of kind ${kind} before the handshake`);
  }

  /** The connection is gone. Nothing is held from one frame to the next. */
  end(): void {}

  #onHello(body: Uint8Array): HandshakeStep {
    let hello: Hello;
    try {
      hello = decodeHello(body);
    } catch (error) {
      return unreadable("handshake", error);
    }
    this.#hello = hello;
    const reason = misfit(this.#context.identity, hello);
    if (reason !== undefined) return fault(reason, Err.PROTOCOL_VERSION);
    const { accept } = this.#context;
    const { certified } = this.#visitor;
    if (certified?.isRevoked === true) {
      return fault(`The certificate of "${certified.name}" was revoked`, Err.UNAUTHENTICATED);
    }
    if (accept === undefined || accept.auth === "off") return this.#open(UNASKED);
    if (hello.mechanism === GSSAPI) return this.#askTicket(hello);
    if (hello.user !== "") return this.#ask(hello);
    return this.#onCertificate(accept);
  }

  /**
   * A name that no user can have is refused: `@cluster` would be a server, and "-" everybody who has no right. A user
   * goes with his certificate. A server stays: a cluster whose certificates end must not stop serving in that second.
   */
  #onCertificate(accept: AcceptSecurity): HandshakeStep {
    const { auth, book, tlsServerName } = accept;
    const { name = "", until = 0 } = this.#visitor.certified ?? {};
    if (name !== "" && name === tlsServerName) {
      return this.#open(book.admit(CLUSTER_USER, undefined, auth));
    }
    const problem = name === "" ? whoAreYou(accept) : userNameProblem(name);
    if (problem === undefined) return this.#open(book.admit(name, undefined, auth, until));
    if (auth === "optional") return this.#open(UNASKED);
    return fault(problem, Err.UNAUTHENTICATED);
  }

  #askTicket({ cluster, node, role, nonce }: Hello): HandshakeStep {
    if (this.#context.accept!.kerberos === undefined) {
      return fault(
        "This server does not accept Kerberos tickets: see --kerberos-keytab",
        Err.UNAUTHENTICATED,
      );
    }
    if (nonce.length < NONCE_BYTES) return fault("The handshake has no nonce");
    const acceptorNonce = randomPlain(NONCE_BYTES);
    this.#askedTicket = { cluster, node, role, dialerNonce: nonce.slice(), acceptorNonce };
    const question = encode(ticketQuestion, { nonce: acceptorNonce });
    const send = { kind: FrameKind.AUTH, body: question };
    return { send, bodyBytesMax: TICKET_BYTES_MAX };
  }

  #onTicket(body: Uint8Array): HandshakeStep {
    const exchange = this.#askedTicket!;
    this.#askedTicket = undefined;
    const { book, auth, kerberos } = this.#context.accept!;
    const opened = ({ user, ticket, signature }: TicketHolder) => {
      this.peerName = `${callerOf(ticket, user)}@${this.#visitor.remote}`;
      return this.#open(book.admit(user, undefined, auth, ticket.until, "ticket"), signature);
    };
    const refused = (error: Error) => fault(error.message, Err.UNAUTHENTICATED);
    return { later: acceptTicket(kerberos!, exchange, body.slice()).then(opened).catch(refused) };
  }

  #ask(hello: Hello): HandshakeStep {
    const { user, cluster, node, role, nonce } = hello;
    if (nonce.length < NONCE_BYTES) return fault("The handshake has no nonce");
    const { book } = this.#context.accept!;
    if (user !== CLUSTER_USER && !book.isLoaded) return NOT_LOADED;
    const { verifier, known } = book.verifierOf(user);
    const { salt, iterations } = verifier;
    const acceptorNonce = randomPlain(NONCE_BYTES);
    // The frame's bytes are a view of what was read.
    const dialerNonce = nonce.slice();
    const exchange = { cluster, node, role, user, dialerNonce, acceptorNonce, salt, iterations };
    this.#asked = { exchange, verifier, known };
    const question = encode(challenge, { nonce: acceptorNonce, salt, iterations });
    return { send: { kind: FrameKind.AUTH, body: question } };
  }

  #onProof(body: Uint8Array): HandshakeStep {
    const asked = this.#asked!;
    this.#asked = undefined;
    let given: Uint8Array;
    try {
      given = decode(proof, body, "proof").proof.slice();
    } catch (error) {
      return unreadable("proof", error);
    }
    const { user } = asked.exchange;
    // The secret cannot be guessed, and a stranger must not slow down how servers find each other again.
    if (user === CLUSTER_USER) {
      const other = this.#context.accept!.alternateVerifier;
      const isOther = other !== undefined && isProven(other, asked.exchange, given);
      return this.#judge(isOther ? { ...asked, verifier: other } : asked, given);
    }
    const { accept, timers, audit } = this.#context;
    const { throttle } = accept!.book;
    const { remote } = this.#visitor;
    const claim = { user, remote };
    const waitMs = throttle.begin(claim, timers.now());
    if (waitMs === undefined) {
      const reason = `Too many wrong passwords for ${quoted(user)}: try again in a minute`;
      audit?.refused(remote, reason);
      return fault(reason, Err.BUSY);
    }
    const judge = () => {
      const step = this.#judge(asked, given, waitMs);
      throttle.end(claim, step.isOpen === true, timers.now());
      return step;
    };
    return waitMs === 0 ? judge() : { later: after(waitMs, timers).then(judge) };
  }

  #judge({ exchange, verifier, known }: Asked, given: Uint8Array, waitedMs = 0): HandshakeStep {
    if (!isProven(verifier, exchange, given) || !known) {
      const waited = waitedMs === 0 ? "" : `, checked after ${Math.round(waitedMs)} ms`;
      const what = exchange.user === CLUSTER_USER
        ? "The secret does not match this cluster's: compare the --cluster-secret-file files"
        : `Wrong user or password for ${quoted(exchange.user)}${waited}`;
      return fault(what, Err.UNAUTHENTICATED);
    }
    const { book, auth } = this.#context.accept!;
    const admitted = book.admit(exchange.user, verifier, auth);
    // The verifier dates from the challenge, and a change of users closes only connections that are already open.
    const revocation = book.recheck(admitted, auth);
    if (revocation !== undefined) return fault(revocation, Err.UNAUTHENTICATED);
    return this.#open(admitted, signatureOf(verifier, exchange));
  }

  #open(admitted: Admitted, signature?: Uint8Array): HandshakeStep {
    const { identity, accept } = this.#context;
    if (admitted.principal.rank === Rank.SERVER) this.peerName = this.#hello!.node;
    else if (!accept!.book.isLoaded) return NOT_LOADED;
    this.admitted = admitted;
    const said = signature === undefined ? {} : { signature };
    return { send: { kind: FrameKind.HELLO, body: encodeHello(identity, said) }, isOpen: true };
  }
}

/** The dialing end. */
export class DialerHandshake {
  peerName = "";
  peerCluster: ClusterIdentity = {};
  /** What this end waits for that is not the other one; follows "not done in time". */
  slowCause = "";
  readonly admitted: Admitted = UNASKED;
  readonly #context: RpcContext;
  readonly #nonce: Uint8Array;
  #expected: Uint8Array | undefined;
  /** The ticket that was shown, until the acceptor has answered. */
  #shown: { readonly context: GssOpened; readonly exchange: TicketExchange } | undefined;
  #isOver = false;

  constructor(context: RpcContext) {
    this.#context = context;
    const { prover, tickets } = context.dial ?? {};
    const provesNothing = prover === undefined && tickets === undefined;
    this.#nonce = provesNothing ? new Uint8Array(0) : randomPlain(NONCE_BYTES);
  }

  /** Body of the first frame. */
  hello(): Uint8Array {
    const { identity, dial } = this.#context;
    const user = dial?.prover?.user ?? "";
    const mechanism = dial?.tickets === undefined ? "" : GSSAPI;
    return encodeHello(identity, { user, nonce: this.#nonce, mechanism });
  }

  /** The connection is gone. */
  end(): void {
    this.#isOver = true;
    this.#shown?.context.close();
    this.#shown = undefined;
  }

  /** Takes a frame of the acceptor. */
  take(kind: number, body: Uint8Array): HandshakeStep {
    if (kind === FrameKind.HELLO) return this.#onHello(body);
    if (kind === FrameKind.AUTH && this.#expected === undefined) return this.#onChallenge(body);
    return fault(`Frame of kind ${kind} before the handshake`);
  }

  #onChallenge(body: Uint8Array): HandshakeStep {
    const { identity, dial } = this.#context;
    if (dial?.tickets !== undefined) return this.#onTicketQuestion(dial.tickets, body);
    const prover = dial?.prover;
    if (prover === undefined) {
      return fault("The server requested an authentication method that was not offered");
    }
    try {
      const asked = decode(challenge, body, "challenge");
      const refusal = prover.refusal(asked);
      if (refusal !== undefined) return fault(refusal, Err.UNAUTHENTICATED);
      const { cluster, node, role } = identity;
      const answer = prover.prove({
        cluster,
        node,
        role,
        user: prover.user,
        dialerNonce: this.#nonce,
        acceptorNonce: asked.nonce,
        salt: asked.salt.slice(),
        iterations: asked.iterations,
      });
      this.#expected = answer.signature;
      return { send: { kind: FrameKind.AUTH, body: encode(proof, { proof: answer.proof }) } };
    } catch (error) {
      return unreadable("challenge", error);
    }
  }

  #onTicketQuestion(tickets: TicketProver, body: Uint8Array): HandshakeStep {
    if (this.#shown !== undefined) return fault("The server requested a second ticket");
    let acceptorNonce: Uint8Array;
    try {
      acceptorNonce = decode(ticketQuestion, body, "question").nonce.slice();
    } catch (error) {
      return unreadable("question", error);
    }
    const { cluster, node, role } = this.#context.identity;
    const exchange = { cluster, node, role, dialerNonce: this.#nonce, acceptorNonce };
    const show = async (): Promise<HandshakeStep> => {
      this.slowCause = ": the Kerberos KDC has not issued a ticket yet";
      const context = await tickets.open();
      this.slowCause = "";
      this.#shown = { context, exchange };
      // Too late: the ticket is there for the next connection.
      if (this.#isOver) this.end();
      else return { send: { kind: FrameKind.AUTH, body: await showTicket(context, exchange) } };
      return {};
    };
    const failed = ({ message }: Error) =>
      fault(`No Kerberos ticket is available: ${message}`, Err.UNAUTHENTICATED);
    return { later: show().catch(failed) };
  }

  #onSignature(signature: Uint8Array): HandshakeStep {
    const { context, exchange } = this.#shown!;
    this.#shown = undefined;
    const judged = isService(context, exchange, signature).then((isRight) => {
      context.close();
      if (isRight) return { isOpen: true };
      return fault("The server does not have the key of its Kerberos service", Err.UNAUTHENTICATED);
    });
    return { later: judged };
  }

  #onHello(body: Uint8Array): HandshakeStep {
    let hello: Hello;
    try {
      hello = decodeHello(body);
    } catch (error) {
      return unreadable("handshake", error);
    }
    this.peerName = hello.node;
    this.peerCluster = { cluster: hello.cluster, store: hello.store ?? "" };
    const reason = misfit(this.#context.identity, hello);
    if (reason !== undefined) return fault(reason, Err.PROTOCOL_VERSION);
    const { dial } = this.#context;
    if (this.#shown !== undefined) return this.#onSignature(hello.signature.slice());
    if (this.#expected !== undefined) {
      if (sameBytes(this.#expected, hello.signature)) return { isOpen: true };
      return fault("The server failed to prove that it knows the password", Err.UNAUTHENTICATED);
    }
    const user = dial?.tickets === undefined ? dial?.prover?.user : "the holder of a ticket";
    if (user === undefined || dial?.strict !== true) return { isOpen: true };
    const text = `The server did not authenticate "${user}": it runs with --auth=off, or is not ` +
      "the expected server; omit the user if that is intended";
    return fault(text, Err.UNAUTHENTICATED);
  }
}

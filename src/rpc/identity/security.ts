// How the ends of connections are told apart and protected: what a process is given (plain data that
// may go to another thread), and what its clients and listeners make of it. docs/SECURITY.md.

import { CLUSTER_USER, type Verifier } from "../../schema/access.ts";
import type { KerberosRules } from "../../schema/principal_map.ts";
import type { AccessBook, AuthMode } from "./access_book.ts";
import type { TlsMaterial } from "./certificates.ts";
import { type Credentials, Prover, secretVerifier } from "./scram.ts";
import { type KerberosEnd, TicketProver } from "./ticket_login.ts";
import { TlsBook } from "./tls_book.ts";

/** What a certificate of our authority says. */
export interface Certified {
  /** Its common name. */
  readonly name: string;
  /** When it ends, Unix ms. */
  readonly until: number;
  /** It was taken back: a caller that shows it does not get in, whatever else it has. */
  readonly isRevoked: boolean;
}

/** What a process is given. */
export interface SecurityOptions {
  readonly auth: AuthMode;
  /** What servers know together; "" = none. */
  readonly clusterSecret: string;
  /** A second secret that is accepted during a rotation, and never presented. */
  readonly alternateSecret?: string | undefined;
  /** Absent: connections are plain TCP. */
  readonly tls: TlsMaterial | undefined;
  /** Common name of the certificates of servers. */
  readonly tlsServerName: string;
  /** Absent: tickets are not accepted. */
  readonly kerberos?: KerberosOptions | undefined;
}

/** Which tickets are accepted. */
export interface KerberosOptions {
  /** Path of the key table. */
  readonly keytab: string;
  readonly rules: KerberosRules;
}

/** Callers need not log in, nothing is encrypted. */
export const OPEN: SecurityOptions = {
  auth: "off",
  clusterSecret: "",
  tls: undefined,
  tlsServerName: "pegasus-server",
};

/** The dialing end's part. */
export interface DialSecurity {
  readonly tls: TlsBook | undefined;
  /** Absent: nothing but perhaps a certificate says who we are. */
  readonly prover: Prover | undefined;
  /** Shows tickets instead. */
  readonly tickets?: TicketProver;
  /** The acceptor must prove that it knows our verifier. */
  readonly strict: boolean;
  /** The dialer is a server of the same cluster, whose TLS handshakes do not wait behind those of clients. */
  readonly isServer?: boolean;
}

/** The accepting end's part. */
export interface AcceptSecurity {
  readonly tls: TlsBook | undefined;
  readonly auth: AuthMode;
  readonly tlsServerName: string;
  readonly book: AccessBook;
  /** The verifier of the alternate secret. All cluster secrets have one salt, so one challenge serves both. */
  readonly alternateVerifier?: Verifier | undefined;
  /** Absent: tickets are not accepted. */
  readonly kerberos?: KerberosEnd | undefined;
}

/** A book of its own for a server that is not told of other certificates. */
function bookOf(tls: TlsMaterial | undefined): TlsBook | undefined {
  return tls === undefined ? undefined : new TlsBook(tls);
}

/** What a server uses when it dials other servers. `tls` learns of other certificates. */
export function serverDialSecurity(
  options: SecurityOptions,
  tls: TlsBook | undefined = bookOf(options.tls),
): DialSecurity {
  const { clusterSecret, auth } = options;
  const credentials = { user: CLUSTER_USER, password: clusterSecret };
  const prover = clusterSecret === "" ? undefined : new Prover(credentials);
  // While authentication is being switched on, some servers cannot answer yet.
  return { tls, prover, strict: auth === "required", isServer: true };
}

/** What a client uses. */
export function clientDialSecurity(
  credentials: Credentials | TicketProver | undefined,
  tls: TlsMaterial | undefined,
): DialSecurity {
  if (credentials instanceof TicketProver) {
    return { tls: bookOf(tls), prover: undefined, tickets: credentials, strict: true };
  }
  return {
    tls: bookOf(tls),
    prover: credentials === undefined ? undefined : new Prover(credentials),
    strict: true,
  };
}

/**
 * What a listener uses. `book` learns the users from meta, `tls` of other certificates; `kerberos` is open already.
 */
export function acceptSecurity(
  options: SecurityOptions,
  book: AccessBook,
  tls: TlsBook | undefined = bookOf(options.tls),
  kerberos?: KerberosEnd,
): AcceptSecurity {
  const { auth, tlsServerName, alternateSecret } = options;
  const alternateVerifier = alternateSecret === undefined
    ? undefined
    : secretVerifier(alternateSecret);
  return { tls, auth, tlsServerName, book, alternateVerifier, kerberos };
}

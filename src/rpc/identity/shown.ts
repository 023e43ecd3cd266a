// What the other end of an encrypted connection showed: the name in it, and whether that still counts. The runtime has
// verified it, with two gaps that are closed here: it knows no lists of revoked certificates (Deno 2.9 takes the option
// `crl` and lets everybody in), and a session that is resumed is what it was when it began, although its certificate has
// ended since, or its authority is trusted no more.

import { X509Certificate } from "node:crypto";
import type { DetailedPeerCertificate, TLSSocket } from "node:tls";
import {
  certificatesOf,
  endOf,
  isSignedBy,
  revocationKey,
  type TlsMaterial,
} from "./certificates.ts";
import type { Certified } from "./security.ts";
import type { TlsBook } from "./tls_book.ts";

/** More than a chain has; one may name itself as its issuer. */
const CHAIN_MAX = 10;

/** The certificate that was shown, and those above it as far as they are known. */
function chainOf(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  let next: Partial<DetailedPeerCertificate> | undefined = socket.getPeerCertificate?.(true);
  while (next?.raw !== undefined && chain.length < CHAIN_MAX) {
    chain.push(new X509Certificate(next.raw));
    next = next.issuerCertificate === next ? undefined : next.issuerCertificate;
  }
  return chain;
}

function isResumedInVain(socket: TLSSocket, { ca }: TlsMaterial): boolean {
  if (socket.isSessionReused?.() !== true) return false;
  const chain = chainOf(socket);
  return chain.length === 0 || endOf(chain[0]!) < Date.now() ||
    !isSignedBy(chain, certificatesOf(ca));
}

/** Who has dialed, if our authority says so. */
export function certifiedBy(socket: TLSSocket, material: TlsMaterial): Certified | undefined {
  const shown = socket.authorized ? socket.getPeerCertificate?.() : undefined;
  if (shown?.subject === undefined || isResumedInVain(socket, material)) return undefined;
  const name: unknown = shown.subject.CN;
  const isRevoked = new Shown(socket, material).isRevokedBy(material);
  if (!isRevoked && (typeof name !== "string" || name === "")) return undefined;
  return { name: String(name ?? ""), until: Date.parse(shown.valid_to), isRevoked };
}

/** The names that a list would have for what was shown. Where there is no list nothing is looked at. */
export class Shown {
  readonly #keys: readonly string[];

  constructor(socket: TLSSocket, { revoked }: TlsMaterial) {
    this.#keys = revoked === undefined
      ? []
      : chainOf(socket).map(({ issuer, serialNumber }) => revocationKey(issuer, serialNumber));
  }

  isRevokedBy({ revoked }: TlsMaterial): boolean {
    return revoked !== undefined && this.#keys.some((key) => revoked.has(key));
  }
}

/** Ends a connection when what the other end showed is revoked. */
export function endWhenRevoked(socket: TLSSocket, book: TlsBook): void {
  if (book.material.revoked === undefined) return;
  const shown = new Shown(socket, book.material);
  const forget = book.onChange(() => {
    if (shown.isRevokedBy(book.material)) socket.destroy(new Error(REVOKED));
  });
  socket.once("close", forget);
}

/** Why a connection ended, or was not made. */
export const REVOKED = "The peer's certificate was revoked";

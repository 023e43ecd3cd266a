// What certificates say, and whether they belong together: judged from their texts, without a connection.
// docs/operate/security/tls.md, "Renewing certificates".

import { createPrivateKey, createPublicKey, X509Certificate } from "node:crypto";
import { messageOf } from "../../base/errors.ts";

/** What the connections of a process use, certificates as PEM texts. Plain data. */
export interface TlsMaterial {
  /** Our certificate and its key; "" = a client that shows none. */
  readonly cert: string;
  readonly key: string;
  /** Who must have signed the other end's certificate, one or several; "" = the authorities of the system. */
  readonly ca: string;
  /** Certificates that count no more, by {@link revocationKey}; absent = there is no list. */
  readonly revoked?: ReadonlySet<string>;
  /** TLS is being switched on: plain connections are taken, and made to servers that have none yet. */
  readonly isOptional?: boolean;
}

const BEGIN = "-----BEGIN CERTIFICATE-----";
const BLOCK = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

/** The certificates of a PEM text. @throws {Error} If there is none, or one is cut off or damaged. */
export function certificatesOf(pem: string): X509Certificate[] {
  const blocks = pem.match(BLOCK) ?? [];
  if (blocks.length !== pem.split(BEGIN).length - 1) throw new Error("a certificate is truncated");
  return (blocks.length === 0 ? [pem] : blocks).map((block) => new X509Certificate(block));
}

/** When a certificate ends, Unix ms. */
export function endOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

/** Why certificates cannot be used; `undefined` if they can. @param nowMs Unix ms. */
export function tlsProblem({ cert, key, ca }: TlsMaterial, nowMs: number): string | undefined {
  const ended = ({ subject, validTo }: X509Certificate) =>
    `the certificate of ${subject} expired ${validTo}`;
  try {
    // One authority may end while certificates move to the next one.
    const authorities = ca === "" ? [] : certificatesOf(ca);
    if (authorities.length > 0 && authorities.every((one) => endOf(one) < nowMs)) {
      return ended(authorities[0]!);
    }
    if (cert === "") return undefined;
    const own = certificatesOf(cert)[0]!;
    if (endOf(own) < nowMs) return ended(own);
    const format = { type: "spki", format: "pem" } as const;
    const ofKey = createPublicKey(createPrivateKey(key)).export(format);
    const isOwn = ofKey === own.publicKey.export(format);
    return isOwn ? undefined : "the key does not match the certificate";
  } catch (error) {
    return messageOf(error);
  }
}

/** Whether one of the authorities signed the first certificate of the chain, by way of the others. */
export function isSignedBy(
  chain: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): boolean {
  const isIssued = (one: X509Certificate, by: X509Certificate) =>
    one.checkIssued(by) && one.verify(by.publicKey);
  let current: X509Certificate | undefined = chain[0];
  for (let step = 0; step < chain.length && current !== undefined; step++) {
    const one: X509Certificate = current;
    if (authorities.some((by) => by.fingerprint256 === one.fingerprint256 || isIssued(one, by))) {
      return true;
    }
    current = chain.find((by) => by !== one && by.ca && isIssued(one, by));
  }
  return false;
}

/** Whether a server's own certificate is one that its own authorities vouch for, as other servers expect. */
export function isAtHome({ cert, ca }: TlsMaterial): boolean {
  return cert === "" || ca === "" || isSignedBy(certificatesOf(cert), certificatesOf(ca));
}

/** The name of a certificate in a list of revoked ones: numbers are unique for their issuer only. */
export function revocationKey(issuer: string, serial: string): string {
  return `${serial.toUpperCase().replace(/^0+(?=.)/, "")} ${issuer}`;
}

// Issues X.509 certificates with P-256 keys, so that setting up a cluster needs no openssl.

import { Buffer } from "node:buffer";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { asn1, pki } from "./pki.ts";

/** A certificate and its private key, both as PEM text. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

/** What a certificate states. */
export interface Subject {
  readonly commonName: string;
  readonly kind: "ca" | "server" | "user";
  /** The DNS names and IP addresses of a server. */
  readonly hosts?: readonly string[];
  readonly days: number;
}

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256" } as const;
const DAY_MS = 86_400_000;
/** A machine whose clock is behind must still accept a new certificate. */
const BACKDATE_MS = 3_600_000;
const OID = {
  commonName: "2.5.4.3",
  subjectKeyId: "2.5.29.14",
  keyUsage: "2.5.29.15",
  subjectAltName: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  authorityKeyId: "2.5.29.35",
  extendedKeyUsage: "2.5.29.37",
  serverAuth: "1.3.6.1.5.5.7.3.1",
  clientAuth: "1.3.6.1.5.5.7.3.2",
} as const;
/** The first byte of the key usage bits: keyCertSign with cRLSign, and digitalSignature. */
const CA_USAGE = { valueHex: Uint8Array.of(0x06), unusedBits: 1 };
const LEAF_USAGE = { valueHex: Uint8Array.of(0x80), unusedBits: 7 };

/** Creates a key and a certificate for it. Without an issuer the certificate is self-signed. */
export async function issue(subject: Subject, issuer?: KeyPair): Promise<KeyPair> {
  const keys = await crypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]);
  return {
    cert: await certify(subject, keys, issuer),
    key: pem("PRIVATE KEY", await crypto.subtle.exportKey("pkcs8", keys.privateKey)),
  };
}

/** Creates a new self-signed certificate for the key of an existing one. */
export async function reissue(subject: Subject, old: KeyPair): Promise<string> {
  const { subjectPublicKeyInfo } = pki.Certificate.fromBER(
    new Uint8Array(new X509Certificate(old.cert).raw),
  );
  const der = subjectPublicKeyInfo.toSchema().toBER();
  const publicKey = await crypto.subtle.importKey("spki", der, ALGORITHM, true, ["verify"]);
  return await certify(subject, { publicKey, privateKey: await signingKey(old) });
}

async function certify(subject: Subject, keys: CryptoKeyPair, issuer?: KeyPair): Promise<string> {
  const certificate = new pki.Certificate();
  const parent = issuer &&
    pki.Certificate.fromBER(new Uint8Array(new X509Certificate(issuer.cert).raw));
  const serial = crypto.getRandomValues(new Uint8Array(16));
  // Positive, and without a leading zero.
  serial[0] = 0x40 | serial[0]! & 0x3f;
  certificate.version = 2;
  certificate.serialNumber = new asn1.Integer({ valueHex: serial });
  const value = new asn1.Utf8String({ value: subject.commonName });
  certificate.subject.typesAndValues.push(
    new pki.AttributeTypeAndValue({ type: OID.commonName, value }),
  );
  certificate.issuer = (parent ?? certificate).subject;
  const expiresAt = Date.now() + subject.days * DAY_MS;
  certificate.notBefore = timeOf(Math.min(Date.now(), expiresAt) - BACKDATE_MS);
  certificate.notAfter = timeOf(expiresAt);
  await certificate.subjectPublicKeyInfo.importKey(keys.publicKey);
  const keyId = async (of: pki.Certificate) =>
    new asn1.OctetString({ valueHex: await of.getKeyHash() });
  const authority = new pki.AuthorityKeyIdentifier({
    keyIdentifier: await keyId(parent ?? certificate),
  });
  certificate.extensions = [
    ...usageOf(subject),
    extension(OID.subjectKeyId, await keyId(certificate)),
    extension(OID.authorityKeyId, authority.toSchema()),
  ];
  await certificate.sign(
    issuer === undefined ? keys.privateKey : await signingKey(issuer),
    "SHA-256",
  );
  return pem("CERTIFICATE", certificate.toSchema(true).toBER());
}

/** Signs a certificate revocation list that is valid as long as its CA. `serial` is hexadecimal, and `revokedAt` in Unix ms. */
export async function revocationList(
  issuer: KeyPair,
  revoked: readonly { readonly serial: string; readonly revokedAt: number }[],
): Promise<string> {
  const ca = pki.Certificate.fromBER(new Uint8Array(new X509Certificate(issuer.cert).raw));
  const list = new pki.CertificateRevocationList({
    version: 1,
    issuer: ca.subject,
    thisUpdate: timeOf(Date.now() - BACKDATE_MS),
    nextUpdate: ca.notAfter,
    revokedCertificates: revoked.map(({ serial, revokedAt }) =>
      new pki.RevokedCertificate({
        userCertificate: asn1.Integer.fromBigInt(BigInt(`0x${serial}`)),
        revocationDate: timeOf(revokedAt),
      })
    ),
  });
  await list.sign(await signingKey(issuer), "SHA-256");
  return pem("X509 CRL", list.toSchema(true).toBER());
}

function usageOf({ kind, hosts = [] }: Subject): pki.Extension[] {
  const isCa = kind === "ca";
  const common = [
    extension(OID.basicConstraints, new pki.BasicConstraints({ cA: isCa }).toSchema(), true),
    extension(OID.keyUsage, new asn1.BitString(isCa ? CA_USAGE : LEAF_USAGE), true),
  ];
  if (isCa) return common;
  const keyPurposes = kind === "server" ? [OID.serverAuth, OID.clientAuth] : [OID.clientAuth];
  const usage = extension(OID.extendedKeyUsage, new pki.ExtKeyUsage({ keyPurposes }).toSchema());
  if (hosts.length === 0) return [...common, usage];
  const names = hosts.map((host) => {
    if (isIP(host) === 0) return new pki.GeneralName({ type: 2, value: host });
    const valueHex = addressBytes(host);
    return new pki.GeneralName({ type: 7, value: new asn1.OctetString({ valueHex }) });
  });
  return [
    ...common,
    usage,
    extension(OID.subjectAltName, new pki.GeneralNames({ names }).toSchema()),
  ];
}

function addressBytes(address: string): Uint8Array<ArrayBuffer> {
  if (isIP(address) === 4) return Uint8Array.from(address.split("."), Number);
  // A URL writes every IPv6 address as hexadecimal groups, with at most one "::".
  const halves = new URL(`http://[${address}]`).hostname.slice(1, -1).split("::");
  const [head = [], tail = []] = halves.map((half) => half === "" ? [] : half.split(":"));
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail];
  return new Uint8Array(Buffer.from(groups.map((group) => group.padStart(4, "0")).join(""), "hex"));
}

function extension(
  extnID: string,
  value: { toBER(): ArrayBuffer },
  critical = false,
): pki.Extension {
  return new pki.Extension({ extnID, critical, extnValue: value.toBER() });
}

/** RFC 5280 wants whole seconds, and a four-digit year from 2050 on. */
function timeOf(ms: number): pki.Time {
  const value = new Date(Math.floor(ms / 1000) * 1000);
  return new pki.Time({ type: value.getUTCFullYear() < 2050 ? 0 : 1, value });
}

function signingKey({ key }: KeyPair): Promise<CryptoKey> {
  const der = createPrivateKey(key).export({ type: "pkcs8", format: "der" });
  return crypto.subtle.importKey("pkcs8", new Uint8Array(der), ALGORITHM, false, ["sign"]);
}

function pem(label: string, der: ArrayBuffer): string {
  const lines = Buffer.from(der).toString("base64").match(/.{1,64}/g)!;
  return [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ""].join("\n");
}

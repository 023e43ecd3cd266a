// Lists of certificates that were taken back, as authorities sign them (RFC 5280).
// docs/operate/security/tls.md, "Revoked certificates".

import { Buffer } from "node:buffer";
import type { X509Certificate } from "node:crypto";
import { certificatesOf, revocationKey } from "../../src/rpc/identity/certificates.ts";
import { importUnchanged } from "../../storage/fs/program_files.ts";

/** What a file of lists says. */
export interface Revocations {
  /** Certificates that count no more, by {@link revocationKey}. */
  readonly keys: ReadonlySet<string>;
  /** When the first of the lists should have been replaced by a newer one, Unix ms; Infinity = never. */
  readonly nextUpdate: number;
  /** Authorities whose lists mean nothing here: `tls-ca` does not have them. */
  readonly strangers: readonly string[];
}

/** A list is read in one go, 70 us for each certificate in it: 10,000 of them fit, and take 0.7 s. */
const LIST_BYTES_MAX = 400 * 1024;
/** Where the library would stop of itself; the size is bounded already. */
const NODES_MAX = LIST_BYTES_MAX;
/** A list of that kind has only what changed since another one. */
const DELTA = "2.5.29.27";

const BEGIN = "-----BEGIN X509 CRL-----";
const BLOCK = /-----BEGIN X509 CRL-----([^-]*)-----END X509 CRL-----/g;

/**
 * Reads lists, and believes those that an authority has signed.
 *
 * @param ca PEM texts of the authorities.
 * @throws {Error} If a list is damaged, forged, too long, or if none is of these authorities.
 */
export async function readRevocations(pem: string, ca: string): Promise<Revocations> {
  const blocks = [...pem.matchAll(BLOCK)].map(([, digits]) => Buffer.from(digits!, "base64"));
  if (blocks.length !== pem.split(BEGIN).length - 1) throw new Error("a CRL is truncated");
  if (blocks.length === 0) throw new Error("it contains no CRL");
  const authorities = certificatesOf(ca);
  const keys = new Set<string>();
  const strangers: string[] = [];
  let nextUpdate = Infinity;
  for (const block of blocks) {
    const { issuer, serials, until } = await readList(block, authorities);
    if (serials === undefined) strangers.push(issuer);
    else {
      for (const serial of serials) keys.add(revocationKey(issuer, serial));
      nextUpdate = Math.min(nextUpdate, until);
    }
  }
  if (strangers.length < blocks.length) return { keys, nextUpdate, strangers };
  throw new Error(`it has no CRL from a CA in --tls-ca, only from ${strangers.join(" and ")}`);
}

/** One list; without `serials` if its issuer is none of the authorities. */
async function readList(der: Uint8Array, authorities: readonly X509Certificate[]) {
  if (der.length > LIST_BYTES_MAX) {
    throw new Error(`a CRL has ${der.length} bytes: expected at most ${LIST_BYTES_MAX}`);
  }
  // Here, because few have lists, and it takes 0.1 s.
  const { asn1: { fromBER }, pki } = await importUnchanged(() => import("./pki.ts"));
  const { offset, result } = fromBER(Uint8Array.from(der), { maxNodes: NODES_MAX });
  if (offset !== der.length) throw new Error("a CRL is corrupt");
  const list = new pki.CertificateRevocationList({ schema: result });
  const issuers = authorities.filter(({ raw }) =>
    pki.Certificate.fromBER(Uint8Array.from(raw)).subject.isEqual(list.issuer)
  );
  if (issuers.length === 0) {
    const names = list.issuer.typesAndValues.map(({ value }) => String(value.valueBlock.value));
    return { issuer: names.join(", "), until: Infinity };
  }
  const issuer = issuers[0]!.subject;
  if (list.crlExtensions?.extensions.some(({ extnID }) => extnID === DELTA)) {
    throw new Error(`the CRL of ${issuer} is a delta CRL: expected a complete one`);
  }
  const isSigned = await Promise.all(
    issuers.map(({ raw }) =>
      list.verify({ issuerCertificate: pki.Certificate.fromBER(Uint8Array.from(raw)) })
    ),
  );
  if (!isSigned.includes(true)) throw new Error(`the CRL of ${issuer} was not signed by it`);
  const serials = (list.revokedCertificates ?? []).map(({ userCertificate }) =>
    Buffer.from(userCertificate.valueBlock.valueHexView).toString("hex")
  );
  return { issuer, serials, until: list.nextUpdate?.value.getTime() ?? Infinity };
}

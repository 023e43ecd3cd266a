// Certificates for a cluster on one machine, for trying out TLS and for tests: a CA, one certificate for all servers, and
// one for each user. `pegasus init` and `pegasus cert` issue the certificates of real clusters.

import { readText } from "../../process/saved_text.ts";
import type { KeyPair, Subject } from "../../process/x509.ts";
import { createDirectory, replaceFile } from "../../../storage/fs/durable_file.ts";

/** The paths of one certificate and its key. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
}

const VALID_DAYS = 3650;
const LOOPBACK_HOSTS = ["localhost", "127.0.0.1", "::1"];

async function issueTo(
  path: string,
  subject: Subject,
  issuer?: KeyPair,
): Promise<CertificateFiles> {
  // Most onebox commands need no certificate, and the library is slow to load.
  const { issue } = await import("../../process/x509.ts");
  const { cert, key } = await issue(subject, issuer);
  replaceFile(`${path}.key`, key, 0o600);
  replaceFile(`${path}.pem`, cert);
  return { cert: `${path}.pem`, key: `${path}.key` };
}

/** Creates a CA in `dir` and returns the path of its certificate, which is the `--tls-ca` of servers and clients. */
export async function makeAuthority(dir: string): Promise<string> {
  createDirectory(dir, 0o700);
  const subject = { commonName: "pegasus test authority", kind: "ca", days: VALID_DAYS } as const;
  return (await issueTo(`${dir}/ca`, subject)).cert;
}

/**
 * Issues a certificate that the CA in `dir` signs.
 *
 * @param name The common name: a user, or the value of the setting `tls-server-name`.
 * @param isServer Whether it is valid for the loopback addresses.
 * @param days Until it expires. With a negative number it has already expired.
 */
export function makeCertificate(
  dir: string,
  name: string,
  isServer: boolean,
  days: number = VALID_DAYS,
): Promise<CertificateFiles> {
  const read = (suffix: string) => readText(`${dir}/ca.${suffix}`);
  const subject: Subject = isServer
    ? { commonName: name, kind: "server", hosts: LOOPBACK_HOSTS, days }
    : { commonName: name, kind: "user", days };
  return issueTo(`${dir}/${name}`, subject, { cert: read("pem"), key: read("key") });
}

// The security of a process from its settings: secrets read once and checked, and what to warn about.
// Invariant: what a secret file holds goes into memory and nowhere else: no log, no page, no other
// process. docs/SECURITY.md.

import type { Settings } from "../../src/config/settings.ts";
import type { TlsMaterial } from "../../src/rpc/identity/certificates.ts";
import type { SecurityOptions } from "../../src/rpc/identity/security.ts";
import { canAskForCertificates } from "../../src/rpc/tcp_transport.ts";
import { readKerberos } from "./kerberos.ts";
import { readCredential } from "./saved_text.ts";

/** Secrets and tokens shorter than this can be guessed. */
const SECRET_CHARACTERS_MIN = 16;

/** The secret in a file, without the line's end. @throws {Error} If it is missing or too short. */
export function readSecret(path: string, setting: string): string {
  const secret = readCredential(path, `the file "${path}" of --${setting}`).trim();
  if (secret.length >= SECRET_CHARACTERS_MIN) return secret;
  throw new Error(
    `The file "${path}" of --${setting} holds ${secret.length} characters: expected ` +
      `${SECRET_CHARACTERS_MIN} or more, for example those of "openssl rand -hex 32"`,
  );
}

/** The security of a server that has these certificates. @throws {Error} If a file cannot be used. */
export function loadSecurity(
  { security }: Settings,
  tls: TlsMaterial | undefined,
): SecurityOptions {
  const { auth, clusterSecretFile, alternateSecretFile, tlsServerName } = security;
  if (auth !== "off" && clusterSecretFile === "" && !canAskForCertificates()) {
    throw new Error(
      "Servers cannot authenticate each other: this executable cannot request client " +
        `certificates (Deno ${Deno.version.deno}); set --cluster-secret-file`,
    );
  }
  return {
    auth,
    clusterSecret: clusterSecretFile === ""
      ? ""
      : readSecret(clusterSecretFile, "cluster-secret-file"),
    alternateSecret: alternateSecretFile === ""
      ? undefined
      : readSecret(alternateSecretFile, "alternate-secret-file"),
    tls,
    tlsServerName,
    kerberos: readKerberos(security),
  };
}

/** Whether only this machine can reach an address. */
export function isLoopback(address: string): boolean {
  const host = address.slice(0, address.lastIndexOf(":")).replace(/^\[(.*)\]$/, "$1");
  return host === "localhost" || host === "::1" || /^127(\.\d{1,3}){3}$/.test(host);
}

/**
 * What other machines can do to a server without credentials; "" if nothing.
 *
 * @param setting The text of one of the server's settings, by its key; `undefined` if its role lacks it.
 */
export function exposure(setting: (key: string) => string | undefined): string {
  const addresses = ["listen", "redis-listen", "http"].map((key) => setting(key) ?? "")
    .filter((address) => address.includes(":") && !isLoopback(address));
  const lacks = [
    ...setting("auth") === "required" ? [] : ["authentication"],
    ...setting("tls-cert") && setting("tls-mode") === "required" ? [] : ["TLS"],
  ];
  if (addresses.length === 0 || lacks.length === 0) return "";
  return `Other machines can reach ${addresses.join(" and ")} without ${lacks.join(" or ")}`;
}

/** A warning if others on this machine can read a secret; "" if not, or if that cannot be told. */
export function looseMode(path: string): string {
  if (path === "") return "";
  try {
    const { mode, uid } = Deno.statSync(path);
    // A file of root reaches a service through its group, as Kubernetes mounts secrets. PostgreSQL has the same rule.
    if (mode === null || (mode & (uid === 0 ? 0o004 : 0o044)) === 0) return "";
    return `Other users of this machine can read the secret in "${path}": chmod 600 "${path}"`;
  } catch {
    return "";
  }
}

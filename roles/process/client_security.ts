// How programs that talk to a cluster (shell, bench, onebox) learn their user and which servers to trust:
// the same flags everywhere, secrets from files, the environment or the terminal, never from a flag.

import { type Environment, fromEnvironment } from "../../src/config/environment.ts";
import { type AnySetting, keyOf, path, text } from "../../src/config/field.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import type { ClientSecurityOptions } from "../../src/client/mod.ts";
import { processEnvironment } from "./environment.ts";
import { readCredential } from "./saved_text.ts";
import { readSecret } from "./security.ts";
import { readTls } from "./tls_files.ts";

/** Flags by their names in options. */
export const SECURITY_FLAGS = {
  user: text({ default: "", doc: "User to log in as; defaults to PEGASUS_USER" }),
  passwordFile: path({
    default: "",
    doc: "File that contains the password; without it, PEGASUS_PASSWORD is used or the " +
      "password is prompted for",
  }),
  clusterSecretFile: path({
    default: "",
    doc: "File that contains the cluster secret; logs in with full permissions",
  }),
  kerberos: text({
    default: "",
    doc: "Log in with a Kerberos ticket for this service, as in pegasus/HOST",
  }),
  keytab: path({
    default: "",
    doc: "Keytab for obtaining the ticket; without it, the tickets from kinit are used",
  }),
  principal: text({ default: "", doc: "Kerberos principal to use if there are several" }),
  tlsCa: path({ default: "", doc: "PEM file with the servers' CA certificate; enables TLS" }),
  tlsCert: path({ default: "", doc: "PEM file with the client certificate" }),
  tlsKey: path({ default: "", doc: "PEM file with the client certificate's private key" }),
} as const satisfies Record<string, AnySetting>;

/** Values of {@link SECURITY_FLAGS}. */
export type SecurityFlags = { readonly [Name in keyof typeof SECURITY_FLAGS]: string };

/** No flag given. */
export const NO_SECURITY_FLAGS = Object.fromEntries(
  Object.keys(SECURITY_FLAGS).map((name) => [name, ""]),
) as SecurityFlags;

/** What is wrong with the flags together; "" if nothing is. */
function problemOf(flags: SecurityFlags): string {
  const { user, passwordFile, clusterSecretFile, tlsCert, tlsKey } = flags;
  const { kerberos, keytab, principal } = flags;
  if (kerberos !== "" && (user !== "" || clusterSecretFile !== "")) {
    return "--kerberos cannot be combined with --user or --cluster-secret-file";
  }
  if (kerberos === "" && (keytab !== "" || principal !== "")) {
    return "--keytab and --principal require --kerberos, which names the service: pegasus/HOST";
  }
  if (clusterSecretFile !== "" && user !== "") {
    return "--user and --cluster-secret-file are mutually exclusive";
  }
  if (passwordFile !== "" && user === "") return "--password-file requires --user";
  if ((tlsCert === "") !== (tlsKey === "")) {
    return "--tls-cert and --tls-key must be given together";
  }
  return "";
}

/** Fills the flags that were not given from PEGASUS_* variables. Only one login method is taken, and a flag chooses it. */
export function withEnvironment(given: SecurityFlags, environment: Environment): SecurityFlags {
  const flags = { ...given };
  const fill = (...names: (keyof SecurityFlags)[]): void => {
    for (const name of names) {
      flags[name] ||= fromEnvironment(environment, keyOf(name, SECURITY_FLAGS[name])) ?? "";
    }
  };
  const methods = ["user", "clusterSecretFile", "kerberos"] as const;
  for (const method of methods) if (methods.every((name) => flags[name] === "")) fill(method);
  if (flags.user !== "") fill("passwordFile");
  if (flags.kerberos !== "") fill("keytab", "principal");
  fill("tlsCa", "tlsCert", "tlsKey");
  return flags;
}

/**
 * Reads what the flags and the environment name.
 *
 * @param ask Asks the terminal for a password; `undefined` = there is none.
 * @throws {Error} If flags do not go together, or a file cannot be used.
 */
export async function readClientSecurity(
  given: SecurityFlags,
  ask?: (question: string) => Promise<string>,
): Promise<ClientSecurityOptions> {
  const flags = withEnvironment(given, processEnvironment());
  const { kerberos, keytab, principal } = flags;
  const problem = problemOf(flags);
  if (problem !== "") throw new Error(problem);
  const tls = await readTls(flags);
  const encrypted = tls === undefined ? {} : { tls };
  if (kerberos !== "") {
    const named = { ...(keytab && { keytab }), ...(principal && { principal }) };
    return { ...encrypted, kerberos: { service: kerberos, ...named } };
  }
  const auth = await readCredentials(flags, ask);
  return { ...encrypted, ...(auth === undefined ? {} : { auth }) };
}

async function readCredentials(
  { user, passwordFile, clusterSecretFile }: SecurityFlags,
  ask: ((question: string) => Promise<string>) | undefined,
): Promise<ClientSecurityOptions["auth"]> {
  if (clusterSecretFile !== "") {
    const password = readSecret(clusterSecretFile, "cluster-secret-file");
    return { user: CLUSTER_USER, password };
  }
  if (user === "") return undefined;
  if (passwordFile !== "") return { user, password: readPassword(passwordFile) };
  const given = Deno.env.get("PEGASUS_PASSWORD");
  if (given !== undefined) return { user, password: given };
  if (ask === undefined) {
    throw new Error(
      `The password of "${user}" is missing: use --password-file or set PEGASUS_PASSWORD`,
    );
  }
  return { user, password: await ask(`Password for ${user}: `) };
}

/** The password in a file, without the line end and empty lines behind it. @throws {Error} If there is none. */
export function readPassword(path: string): string {
  const password = readCredential(path, `the password file "${path}"`).replace(/[\r\n]\s*$/, "");
  if (password !== "") return password;
  throw new Error(`The password file "${path}" is empty`);
}

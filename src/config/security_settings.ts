// Settings of security: who must say who he is, by what, and over what. settings.ts joins all groups
// and explains names. Secrets are named by files, never given: flags are seen by everybody on the
// machine. docs/SECURITY.md.

import { bool, choice, path, text } from "./field.ts";
import { EVERY, group, type ServerRole } from "./group.ts";

/** See the file comment. */
export const SECURITY = group("Security", EVERY, {
  auth: choice(["off", "optional", "required"], {
    default: "off",
    doc: "Whether clients must authenticate; optional checks credentials but does not require " +
      "them, for use while authentication is rolled out",
  }),
  trustedNetwork: bool({
    default: false,
    doc: "Allow listening on addresses other than loopback without required authentication and " +
      "TLS, and connecting to peer clusters without TLS (docs/SECURITY.md). peer-plain and " +
      "redis-plain-passwords are other names for it",
  }),
  clusterSecretFile: path({
    default: "",
    doc: "File that contains the secret with which the cluster's servers authenticate each " +
      "other; at least 16 characters",
  }),
  alternateSecretFile: path({
    default: "",
    doc: "File with a second cluster secret that this server accepts but does not use itself, " +
      "for rotating the secret",
  }),
  tlsCert: path({
    default: "",
    doc: "PEM file with this server's certificate; enables TLS for all connections, including HTTP",
  }),
  tlsKey: path({ default: "", doc: "PEM file with the certificate's private key" }),
  tlsCa: path({
    default: "",
    doc: "PEM file with one or more CA certificates for verifying servers and users",
  }),
  tlsCrl: path({
    default: "",
    doc: "PEM file with certificate revocation lists (CRLs); clients with a revoked " +
      "certificate are rejected",
  }),
  tlsMode: choice(["required", "optional"], {
    default: "required",
    doc: "Whether TLS is mandatory once certificates are configured; optional also accepts " +
      "plaintext connections, for use while TLS is rolled out",
  }),
  tlsServerName: text({
    default: "pegasus-server",
    pattern: /^[0-9A-Za-z_.@-]{1,64}$/,
    expected: "1 to 64 letters, digits, dots, dashes, underscores or @",
    clusterWide: true,
    doc: "Common name (CN) of server certificates; any other name identifies a user",
  }),
  kerberosKeytab: path({
    default: "",
    doc: "Keytab of the cluster's Kerberos service; enables Kerberos authentication",
  }),
  kerberosService: text({
    default: "pegasus",
    pattern: /^[0-9A-Za-z_.-]{1,64}$/,
    expected: "1 to 64 letters, digits, dots, dashes or underscores",
    clusterWide: true,
    doc: "Service part of the principal SERVICE/HOST",
  }),
  kerberosHost: text({
    default: "",
    pattern: /^[0-9A-Za-z_.-]{0,255}$/,
    expected: "a name without a realm",
    clusterWide: true,
    doc: "Host part of the principal SERVICE/HOST, the same for the whole cluster; if empty, " +
      "any host in the keytab is accepted",
  }),
  kerberosRealms: text({
    default: "",
    pattern: /^(?:[^\s,@/\\]+(?:\s*,\s*[^\s,@/\\]+)*)?$/,
    expected: "comma-separated realm names",
    clusterWide: true,
    doc: "Comma-separated realms whose principals are users of this cluster",
  }),
  kerberosMap: path({
    default: "",
    doc: "File of PRINCIPAL@REALM = USER lines, for principals whose name is not their user name",
  }),
  auditFile: path({
    default: "",
    doc: "Audit log file, which records cluster changes and rejected clients as one JSON " +
      "object per line; if empty, they go to the server log",
  }),
});

/** What no single setting of the group can check. */
export function securityProblems(
  {
    auth,
    clusterSecretFile,
    alternateSecretFile,
    tlsCert,
    tlsKey,
    tlsCa,
    tlsCrl,
    kerberosKeytab,
    kerberosRealms,
  }: {
    readonly auth: string;
    readonly clusterSecretFile: string;
    readonly alternateSecretFile: string;
    readonly tlsCert: string;
    readonly tlsKey: string;
    readonly tlsCa: string;
    readonly tlsCrl: string;
    readonly kerberosKeytab: string;
    readonly kerberosRealms: string;
  },
  role?: ServerRole,
): string[] {
  const problems: string[] = [];
  if ((kerberosKeytab === "") !== (kerberosRealms === "")) {
    problems.push(
      '"kerberos-keytab" and "kerberos-realms" must be set together',
    );
  }
  if (auth === "off" && kerberosKeytab !== "") {
    problems.push(
      '"kerberos-keytab" has no effect without "auth": set "auth" to "required", or to ' +
        '"optional" during the rollout',
    );
  }
  if ((tlsCert === "") !== (tlsKey === "")) {
    problems.push('"tls-cert" and "tls-key" must be set together');
  }
  if (tlsCa !== "" && tlsCert === "") {
    problems.push(
      '"tls-ca" requires "tls-cert" and "tls-key", because a server presents its own certificate',
    );
  }
  if (tlsCrl !== "" && tlsCa === "") {
    problems.push('"tls-crl" requires "tls-ca", the CA that signs the revocation lists');
  }
  // A role that only dials servers needs no secret of theirs.
  if (role !== "redis" && auth !== "off" && clusterSecretFile === "" && tlsCa === "") {
    problems.push(
      `"auth" is "${auth}", but servers cannot authenticate each other: set ` +
        '"cluster-secret-file", or "tls-cert", "tls-key" and "tls-ca"',
    );
  }
  if (auth === "off" && clusterSecretFile !== "") {
    problems.push(
      '"cluster-secret-file" has no effect without "auth": set "auth" to "required", or to ' +
        '"optional" during the rollout',
    );
  }
  if (alternateSecretFile !== "" && clusterSecretFile === "") {
    problems.push('"alternate-secret-file" requires "cluster-secret-file"');
  }
  return problems;
}

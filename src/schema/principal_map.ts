// Which user a Kerberos principal is. Invariants: a realm that is not accepted has no users; a name of several parts,
// such as that of a host or an administrator, is no user unless the map names it; what is no name of a user never comes
// out, "@cluster" least of all. docs/operate/security/authentication.md, "Kerberos".

import { userNameProblem } from "./access.ts";

/** Which principals may come with a ticket, and as which users. */
export interface KerberosRules {
  /** First part of our own principal. */
  readonly service: string;
  /** Its second part; "" = any that the keytab has a key for. */
  readonly host: string;
  /** Realms whose principals are users here. */
  readonly realms: readonly string[];
  /** Users by whole principal, or by a principal whose first part is a star. */
  readonly map: ReadonlyMap<string, string>;
}

/** A principal's user, or why there is none. */
export type Mapped = { readonly user: string } | { readonly problem: string };

/** Parts of a principal without its realm, and the realm. The C library writes a backslash before what is no separator. */
function partsOf(principal: string): { parts: string[]; realm: string } | undefined {
  const [, name, realm] = /^([^@\\]+)@([^@\\/]+)$/.exec(principal) ?? [];
  return name === undefined ? undefined : { parts: name.split("/"), realm: realm! };
}

function quoted(name: string): string {
  return JSON.stringify(name.slice(0, 200));
}

/** Finds the user of a principal, "NAME@REALM". */
export function userOfPrincipal(principal: string, { realms, map }: KerberosRules): Mapped {
  const found = partsOf(principal);
  if (found === undefined) {
    return {
      problem: `The Kerberos principal ${quoted(principal)} has characters that are not ` +
        "allowed in a user name",
    };
  }
  const { parts, realm } = found;
  if (!realms.includes(realm)) {
    const accepted = realms.join(", ");
    return {
      problem: `The realm of ${
        quoted(principal)
      } is not accepted here: --kerberos-realms has ${accepted}`,
    };
  }
  const [first, ...others] = parts;
  const named = map.get(principal) ??
    map.get(`${["*", ...others].join("/")}@${realm}`)?.replace("*", () => first!);
  if (named === undefined && others.length > 0) {
    return {
      problem:
        `The Kerberos principal ${quoted(principal)} has several components and is not a user: ` +
        "map it to one with --kerberos-map",
    };
  }
  // Two people of one name are two users.
  const user = named ?? (realms.length === 1 ? first! : principal);
  const problem = userNameProblem(user);
  return problem === undefined
    ? { user }
    : { problem: `${problem} (principal ${quoted(principal)})` };
}

/** Why a ticket for a service is not one for us; `undefined` if it is. */
export function serviceProblem(principal: string, rules: KerberosRules): string | undefined {
  const { service, host } = rules;
  const [first, second, ...more] = partsOf(principal)?.parts ?? [];
  const isOurs = first === service && second !== undefined && more.length === 0 &&
    (host === "" || second === host);
  if (isOurs) return undefined;
  return `The Kerberos ticket is for ${quoted(principal)}, and this server is ${service}/${
    host || "HOST"
  }`;
}

/** Reads the lines of a map, `PRINCIPAL = USER`. @throws {Error} That names the first bad one. */
export function readPrincipalMap(text: string): Map<string, string> {
  const map = new Map<string, string>();
  text.split(/\r?\n/).forEach((line, i) => {
    const words = line.replace(/#.*/, "").trim();
    if (words === "") return;
    const [, principal = "", user = ""] = /^(\S+)\s*=\s*(\S+)$/.exec(words) ?? [];
    const isPattern = principal.startsWith("*/");
    const sample = isPattern ? user.replace("*", "x") : user;
    const expected = partsOf(principal) === undefined || principal.slice(1).includes("*")
      ? "expected PRINCIPAL@REALM = USER, or */PART@REALM = USER"
      : userNameProblem(sample) ?? (map.has(principal) ? "the principal is already mapped" : "");
    if (expected !== "") throw new Error(`Line ${i + 1}, "${words.slice(0, 100)}": ${expected}`);
    map.set(principal, user);
  });
  return map;
}

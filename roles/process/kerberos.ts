// Kerberos from the settings of a server: what the key table and the map are, read once and checked, and the library,
// which a server without a key table never looks for. docs/operate/security/authentication.md, "Kerberos".

import { messageOf } from "../../src/base/errors.ts";
import type { Settings } from "../../src/config/settings.ts";
import { GssAcceptor } from "../../src/rpc/identity/gssapi.ts";
import type { KerberosOptions, SecurityOptions } from "../../src/rpc/identity/security.ts";
import type { KerberosEnd } from "../../src/rpc/identity/ticket_login.ts";
import { readPrincipalMap } from "../../src/schema/principal_map.ts";
import { fileProblem } from "./file_problem.ts";
import { absolutePath } from "./paths.ts";
import { readNamed } from "./saved_text.ts";

/** Reads what the settings name; `undefined` without a key table. @throws {Error} If a file cannot be used. */
export function readKerberos(settings: Settings["security"]): KerberosOptions | undefined {
  const { kerberosKeytab, kerberosService, kerberosHost, kerberosRealms } = settings;
  if (kerberosKeytab === "") return undefined;
  const keytab = absolutePath(kerberosKeytab);
  try {
    Deno.openSync(keytab).close();
  } catch (error) {
    throw fileProblem("read", `the keytab "${keytab}" of --kerberos-keytab`, error);
  }
  const rules = {
    service: kerberosService,
    host: kerberosHost,
    realms: kerberosRealms.split(",").map((realm) => realm.trim()),
    map: readMap(settings.kerberosMap),
  };
  return { keytab, rules };
}

function readMap(path: string): ReadonlyMap<string, string> {
  const text = readNamed(path, `the file "${path}" of --kerberos-map`);
  try {
    return readPrincipalMap(text);
  } catch (error) {
    throw new Error(`Cannot use the file "${path}" of --kerberos-map: ${messageOf(error)}`);
  }
}

/**
 * Opens the library and the key table, for this thread.
 *
 * @throws {Error} If the library is missing, or the table has no key.
 */
export async function openKerberos(
  { kerberos }: SecurityOptions,
): Promise<KerberosEnd | undefined> {
  if (kerberos === undefined) return undefined;
  const { keytab, rules } = kerberos;
  try {
    const acceptor = await GssAcceptor.open(keytab);
    return { rules, begin: () => acceptor.begin() };
  } catch (error) {
    throw new Error(`Cannot use the keytab "${keytab}" of --kerberos-keytab: ${messageOf(error)}`);
  }
}

// What would stop working when servers of the previous release restart with this version, which is closed by default.
// docs/operate/upgrade.md, "Checks before the first restart".

import { listNames } from "../../../src/base/name_list.ts";
import type { Admin } from "../../../src/client/mod.ts";
import { declaredSettings, withAliases } from "../../../src/config/settings.ts";
import { hasDataGrants } from "../../../src/schema/access.ts";
import { exposure } from "../../process/security.ts";

/** The previous release lacks this setting, which is how its servers are recognized. */
const TRUSTED = "trusted-network";

type ServerSettings = ReadonlyMap<string, string>;

/** Returns a paragraph for each thing that the operator has to settle first. @throws {StoreError} If a server does not respond. */
export async function upgradeProblems(admin: Admin, servers: readonly string[]): Promise<string[]> {
  const all = await Promise.all(servers.map((server) => settingsOf(admin, server)));
  const previous = all.filter((settings) => !settings.has(TRUSTED));
  const exposed = servers.filter((_, i) => previous.includes(all[i]!) && willRefuse(all[i]!));
  const checksGrants = previous.some((settings) => settings.get("auth") === "required");
  const { tables } = checksGrants ? await admin.listTables("available") : { tables: [] };
  const ungranted = tables.filter(({ envs }) => !hasDataGrants(envs)).map(({ name }) => name);
  return [
    ...exposed.length === 0 ? [] : [exposedText(exposed)],
    ...ungranted.length === 0 ? [] : [ungrantedText(ungranted)],
  ];
}

async function settingsOf(admin: Admin, server: string): Promise<ServerSettings> {
  const text = await admin.remoteCommand(server, "config", []);
  return new Map(
    Array.from(text.matchAll(/^(\S+) = (.*)$/gm), ([, key, value]) => [key!, value!]),
  );
}

function willRefuse(settings: ServerSettings): boolean {
  const names = withAliases(declaredSettings().filter(({ key }) => key === TRUSTED));
  return exposure((key) => settings.get(key)) !== "" &&
    !names.some(({ key }) => settings.get(key) === "true");
}

function exposedText(servers: readonly string[]): string {
  return `Other machines can reach ${
    listNames(servers)
  } without required authentication and TLS, so ` +
    "the new version would not start there. Enable both first (docs/operate/security/tls.md). Or, if " +
    "the network is trusted, give every server, proxy and Redis gateway this environment variable, " +
    "which the running version ignores, and confirm with --yes:\n  PEGASUS_TRUSTED_NETWORK=true";
}

function ungrantedText(tables: readonly string[]): string {
  return [
    "These tables have no read or write grant. Every user can use them now, but after the restart " +
    "only administrators can. Grant each to its user, or confirm with --yes. The first grant " +
    "excludes all other users at once, so grant a table with several users to role:NAME.",
    ...tables.map((table) => `  pegasus shell -e "grant USER read,write ${table}"`),
  ].join("\n");
}

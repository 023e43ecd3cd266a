// Settings as environment variables: `prepare-timeout` is PEGASUS_PREPARE_TIMEOUT. One environment may serve several
// roles, so a variable of another role is left alone. So are those that Kubernetes and Docker inject.

import { suggestion } from "./suggest.ts";

/** The variables of a process. */
export type Environment = Readonly<Record<string, string | undefined>>;

const PREFIX = "PEGASUS_";

/** Variables that are not settings: those of the shell, of the launchers, and of the systemd units. */
const OTHER_VARIABLES: readonly string[] = [
  ...["CONFIG", "USER", "PASSWORD", "PASSWORD_FILE", "KERBEROS", "KEYTAB", "PRINCIPAL", "TABLE"],
  ...["TIMEOUT", "HISTORY", "PAGER", "HOME", "PACKAGE", "HOST", "ENGINE_ADDON"],
].map((name) => PREFIX + name);

/** What Kubernetes and Docker links inject for a service named pegasus-*, and the prefix reserved for tests. */
const INJECTED_NAME =
  /_SERVICE_(HOST|PORT)(_|$)|_PORT_\d+_(TCP|UDP|SCTP)(_|$)|_ENV_|^PEGASUS_TEST_/;

/** The variable of a setting or flag. */
export function variableOf(key: string): string {
  return PREFIX + key.toUpperCase().replaceAll("-", "_");
}

/**
 * The value that the environment gives a setting. An empty variable counts as unset. Line ends after the value are dropped,
 * because a variable that was filled from a file has them.
 */
export function fromEnvironment(environment: Environment, key: string): string | undefined {
  const name = variableOf(key);
  const value = environment[name]?.replace(/[\r\n]+$/, "");
  return value === undefined || value === "" || isInjected(name, value) ? undefined : value;
}

/** Kubernetes sets PEGASUS_SHARD_PORT=tcp://10.0.0.1:80 for a service named pegasus-shard, and a Docker link PEGASUS_NAME=/a/b. */
function isInjected(name: string, value: string): boolean {
  if (name.endsWith("_NAME")) return /^\/[\w.-]+\/[\w.-]+$/.test(value);
  return name.endsWith("_PORT") && /^(tcp|udp|sctp):\/\//.test(value);
}

/** As {@link fromEnvironment}, but without the values that are meant for `pegasus health` or for the shell. */
export function serverValue(environment: Environment, key: string): string | undefined {
  const value = fromEnvironment(environment, key);
  if (key === "http" && /^https?:\/\//.test(value ?? "")) return undefined;
  // The proxy's list is NAME=ADDRESSES; the shell's is the path of a file.
  return key === "clusters" && !value?.includes("=") ? undefined : value;
}

/** One message for each PEGASUS_* variable that nothing reads. It never contains the value, which may be a secret. */
export function unknownVariables(environment: Environment, keys: readonly string[]): string[] {
  const known = new Set([...keys.map(variableOf), ...OTHER_VARIABLES]);
  const suffixes = [...known].map((name) => name.slice(PREFIX.length));
  return Object.entries(environment)
    .filter(([name]) => name.startsWith(PREFIX) && !known.has(name) && !INJECTED_NAME.test(name))
    .filter(([name, value = ""]) => value !== "" && !isInjected(name, value))
    .map(([name]) => {
      // The common prefix would make every name look similar to every other.
      const hint = suggestion(name.slice(PREFIX.length).toUpperCase(), suffixes);
      return `Unknown environment variable ${name}${
        hint.replace('"', `"${PREFIX}`) || "; unset it, or see docs/reference/configuration.md"
      }`;
    });
}

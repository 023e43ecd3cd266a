// The command line of the shell.

import { type Environment, fromEnvironment, variableOf } from "../../src/config/environment.ts";
import { type AnySetting, keyOf } from "../../src/config/field.ts";
import { flagSuggestion } from "../../src/config/suggest.ts";
import {
  NO_SECURITY_FLAGS,
  SECURITY_FLAGS,
  type SecurityFlags,
} from "../process/client_security.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { quote } from "./words.ts";

const DEFAULT_META = "127.0.0.1:34601";

/** Text of --help. */
export const USAGE = `Usage: pegasus shell [options] [COMMAND [ARGUMENT...]]

  --meta <host:port,...>  Meta servers, or a name from the clusters file (default: ${DEFAULT_META})
  --cluster <name>        Expected cluster name; servers of other clusters are rejected
  --table <name>          Table to select at startup
  -e, --execute <text>    Run these commands, separated by ";", and exit; may be repeated
  --clusters <file>       Named clusters for cc and copy_data, one "NAME HOST:PORT,HOST:PORT" per line,
                          optionally followed by credentials: "user=NAME password-file=PATH"
                          (default: $PEGASUS_CLUSTERS, or ~/.pegasus_clusters)
  --user <name>           User to log in as (default: $PEGASUS_USER)
  --password-file <file>  File that contains the password (default: $PEGASUS_PASSWORD, or a prompt)
  --cluster-secret-file <file>  Log in with the cluster secret, which grants full permissions
  --kerberos <service>    Log in with a Kerberos ticket for this service, as in pegasus/HOST
  --keytab <file>         Keytab for obtaining the ticket (default: the tickets from kinit)
  --principal <name>      Kerberos principal to use if there are several
  --tls-ca <file>         CA certificate of the servers; enables TLS
  --tls-cert <file>       Client certificate
  --tls-key <file>        Private key of the client certificate
  --json                  Print results as JSON, one value per command
  -y, --yes               Skip the confirmation of destructive commands; scripts need this to run them
  --timeout <ms>          Timeout for each operation (default: 5000)
  --keep-going            Continue after a failed command in -e or a script, except use and cc
  --stop-at-missing       Also stop a script when get, exist or ttl finds no row
  -h, --help              Print this help

Each connection option has an environment variable, such as PEGASUS_META or PEGASUS_TLS_CA.
A command takes its arguments literally, as in: pegasus shell --table users get user:1 name
Without a command or -e, the shell reads standard input: a terminal, or a UTF-8 script.
The help command lists all commands, and "help WORD" searches them, as in -e "help disk".`;

/** What was asked for. */
export interface Flags {
  meta: string;
  clusters?: string;
  cluster?: string;
  table?: string;
  execute: string[];
  security: SecurityFlags;
  json: boolean;
  yes: boolean;
  timeoutMs: number;
  keepGoing: boolean;
  stopAtMissing: boolean;
  help: boolean;
}

/** Names of the options to log in with, and what they set. */
export const SECURITY_NAMES: ReadonlyMap<string, string> = new Map(
  Object.entries<AnySetting>(SECURITY_FLAGS).map(([name, field]) => [
    `--${keyOf(name, field)}`,
    name,
  ]),
);
/** Flags whose value is stored as it is, in the field of the same name. */
const TEXTS = ["meta", "cluster", "clusters", "table"] as const;
/** Flags without a value, and the fields that they set. */
const SWITCHES = new Map<string, "json" | "yes" | "keepGoing" | "stopAtMissing" | "help">([
  ["--json", "json"],
  ["--yes", "yes"],
  ["--keep-going", "keepGoing"],
  ["--stop-at-missing", "stopAtMissing"],
  ["--help", "help"],
]);
/** Flags that take a value. */
export const VALUE_FLAGS = [...TEXTS, "execute", "timeout"].map((name) => `--${name}`)
  .concat([...SECURITY_NAMES.keys()]);
/** Flags that take none. */
export const BOOLEAN_FLAGS = [...SWITCHES.keys()];
const SHORT: Readonly<Record<string, string>> = {
  "-e": "--execute",
  "-h": "--help",
  "-y": "--yes",
};

type CommandLookup = (
  name: string,
) => { readonly flags?: readonly { readonly name: string }[] } | undefined;

/** The flags, or what is wrong with them. */
export function parseFlags(
  args: readonly string[],
  environment: Environment = {},
  findCommand?: CommandLookup,
): Flags | string {
  const flags: Flags = {
    meta: DEFAULT_META,
    execute: [],
    security: NO_SECURITY_FLAGS,
    json: false,
    yes: false,
    timeoutMs: 5000,
    keepGoing: false,
    stopAtMissing: false,
    help: false,
  };
  for (const key of ["meta", "cluster", "table", "timeout"]) {
    const value = fromEnvironment(environment, key);
    const isOverridden = args.some((word) => splitFlag(word)[0] === `--${key}`);
    const problem = value === undefined || isOverridden
      ? undefined
      : takeValue(flags, `--${key}`, value);
    if (problem !== undefined) return `${variableOf(key)}: ${problem}`;
  }
  const words: string[] = [];
  for (let i = 0; i < args.length; i++) {
    if (belongsToCommand(args[i]!, words, findCommand)) {
      words.push(args[i]!);
      continue;
    }
    const [given, inline] = splitFlag(args[i]!);
    const name = SHORT[given] ?? given;
    const field = SWITCHES.get(name);
    if (field !== undefined) {
      if (inline !== undefined) return `${given} takes no value`;
      flags[field] = true;
      continue;
    }
    if (!VALUE_FLAGS.includes(name)) {
      const hint = name === "--password"
        ? ": a password on the command line is visible to other users; use --password-file"
        : flagSuggestion(name, [...VALUE_FLAGS, ...BOOLEAN_FLAGS]);
      return `Unknown option "${given}"${hint || '; see "pegasus shell --help"'}`;
    }
    const value = inline ?? args[++i];
    if (value === undefined) return `${given} needs a value`;
    const problem = takeValue(flags, name, value);
    if (problem !== undefined) return problem;
  }
  if (words.length === 0) return flags;
  if (flags.execute.length > 0) return `Unexpected "${words[0]}": put the commands of -e in quotes`;
  return { ...flags, execute: [words.map(literalWord).join(" ")] };
}

/** After the name of a command, the shell takes only those of its long options that the command does not declare itself. */
function belongsToCommand(
  word: string,
  before: readonly string[],
  findCommand?: CommandLookup,
): boolean {
  if (before.length === 0) return !word.startsWith("-");
  const [name] = splitFlag(word);
  if (before.includes("--") || name === "--help") return true;
  if (!VALUE_FLAGS.includes(name) && !SWITCHES.has(name)) return true;
  const declared = findCommand?.(before[0]!)?.flags ?? [];
  return declared.some((flag) => name === `--${flag.name.replaceAll("_", "-")}`);
}

/** Quotes an argument so that the parser reads it back unchanged, and still recognizes an option. */
function literalWord(word: string): string {
  if (/^[\w-]+$/.test(word)) return word;
  const [option = ""] = /^-[\w-]+=/.exec(word) ?? [];
  return option + quote(utf8(word.slice(option.length)), false);
}

function splitFlag(word: string): [name: string, inline: string | undefined] {
  const equals = word.startsWith("--") ? word.indexOf("=") : -1;
  return equals < 0 ? [word, undefined] : [word.slice(0, equals), word.slice(equals + 1)];
}

function takeValue(flags: Flags, name: string, value: string): string | undefined {
  const secured = SECURITY_NAMES.get(name);
  const field = TEXTS.find((one) => `--${one}` === name);
  if (secured !== undefined) flags.security = { ...flags.security, [secured]: value };
  else if (field !== undefined) flags[field] = value;
  else if (name === "--execute") flags.execute.push(value);
  else if (/^[1-9]\d{0,8}$/.test(value)) flags.timeoutMs = Number(value);
  else return `--timeout is "${value}", expected milliseconds above 0`;
  return undefined;
}

// The flags of the onebox: how they are written, and what they mean.

import {
  type AnySetting,
  bool,
  choice,
  hostPort,
  int,
  type Parsed,
  path,
} from "../../../src/config/field.ts";
import { PROCESS } from "../../../src/config/common_settings.ts";
import { COORDINATOR } from "../../../src/config/meta_settings.ts";
import { absolutePath, realPath } from "../../process/paths.ts";

/** Flags of all commands. */
export const FLAGS = {
  dir: path({ default: ".onebox", doc: "Directory for data and logs" }),
  cluster: PROCESS.fields.cluster,
  replicas: int({ default: 3, min: 1, max: 20, doc: "Number of replica servers" }),
  metas: int({
    default: 1,
    min: 1,
    max: 5,
    doc: "Number of meta servers; more than one requires --coordinator",
  }),
  coordinator: COORDINATOR,
  "port-base": int({
    default: 34601,
    min: 0,
    max: 65_000,
    doc: "Port of the first meta server; replica servers start 200 above it, and each server's " +
      "HTTP port is 300 above its own; 0 picks free ports",
  }),
  listen: choice(["127.0.0.1", "0.0.0.0"], {
    default: "127.0.0.1",
    doc: "Interface of the meta and replica servers; 0.0.0.0 is for a container whose ports are " +
      "published on 127.0.0.1 with the same numbers, and gives each server one shard",
  }),
  config: path({ default: "", doc: "TOML file with settings for all servers" }),
  auth: bool({
    default: false,
    doc: "Require authentication; creates a cluster secret and the user admin in DIR/security",
  }),
  tls: bool({ default: false, doc: "Enable TLS; creates certificates in DIR/security" }),
  thrift: bool({
    default: true,
    doc: "Also serve Apache Pegasus clients; overrides the --config file",
  }),
  redis: hostPort({
    default: "",
    optional: true,
    doc: "Also serve Redis clients at this address, from the table redis (docs/develop/redis.md)",
  }),
  shards: int({
    default: 0,
    min: 0,
    max: 64,
    doc: "Number of shards (threads) per replica server; 0 means automatic",
  }),
  detach: bool({ default: false, doc: "Start in the background" }),
  json: bool({ default: false, doc: "Print output as JSON" }),
} as const;

/** Values of the flags. */
export interface Options {
  /** The one name of the directory: servers are recognised by it. */
  readonly dir: string;
  readonly cluster: string;
  readonly replicas: number;
  readonly metas: number;
  readonly coordinator: string;
  readonly portBase: number;
  readonly listen: string;
  /** Absolute path, or "". */
  readonly config: string;
  readonly thrift: boolean;
  /** "host:port" for Redis clients; "" = as before. */
  readonly redis: string;
  readonly shards: number;
  readonly auth: boolean;
  readonly tls: boolean;
  readonly detach: boolean;
  readonly json: boolean;
  /** Flags that were written, not defaults. */
  readonly given: ReadonlySet<string>;
}

/** Flags that servers are started with. */
const FOR_SERVERS = ["config", "thrift", "shards", "listen"] as const;

/** The flags for servers that were given, as text. */
export function forServers({ given, ...options }: Options): Record<string, string> {
  const written = FOR_SERVERS.filter((name) => given.has(name));
  return Object.fromEntries(written.map((name) => [name, String(options[name])]));
}

/** The same options, and what the last start was given where these say nothing. */
export function asStarted(options: Options, started: Readonly<Record<string, string>>): Options {
  const missing = FOR_SERVERS.filter((name) => name in started && !options.given.has(name));
  const before = readOptions(new Map(missing.map((name) => [name, started[name]!])), []);
  const values = Object.fromEntries(missing.map((name) => [name, before[name]]));
  return { ...options, ...values, given: new Set([...options.given, ...missing]) };
}

/** Reads the flags that were given. @param problems Takes one message per wrong value. */
export function readOptions(given: ReadonlyMap<string, string>, problems: string[]): Options {
  const values: Record<string, unknown> = {};
  for (const [name, field] of Object.entries<AnySetting>(FLAGS)) {
    const written = given.get(name);
    const parsed: Parsed<unknown> = written === undefined
      ? { ok: true, value: field.default }
      : field.parse(written);
    if (parsed.ok) values[name] = parsed.value;
    else {problems.push(
        `Invalid value for --${name}: got "${written}", expected ${parsed.expected}`,
      );}
  }
  if (values["listen"] === "0.0.0.0" && Number(values["shards"]) > 1) {
    problems.push("--listen 0.0.0.0 allows only one shard, because the others have no fixed ports");
  }
  const portBase = values["port-base"];
  const dir = realPath(String(values["dir"]));
  const file = String(values["config"]);
  const config = file === "" ? "" : absolutePath(file);
  return { ...values, portBase, dir, config, given: new Set(given.keys()) } as unknown as Options;
}

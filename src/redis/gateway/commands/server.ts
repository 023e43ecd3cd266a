// Commands about the server, as clients and tools ask them when they connect: INFO, CONFIG, TIME and the like. What is
// answered is true of this front; what does not exist here is refused.

import { sleep } from "../../../base/async.ts";
import { fromUtf8, utf8 } from "../../../base/bytes.ts";
import { normalizedFlags } from "../../evaluator/formats/event_format.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import { globOf } from "../../evaluator/values/glob.ts";
import {
  array,
  integer,
  OK,
  refusal,
  type Reply,
  simple,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import type { CountSettings } from "../counts.ts";
import { NO_INTEGER, unlessMissing, wrongArity } from "../errors.ts";
import { flagsOf, refreshNotifiers } from "../notifier.ts";
import { forAdministrators, needAdministrator } from "./administrators.ts";
import { REDIS_VERSION } from "./connection.ts";
import { info } from "./info.ts";
import {
  bySubcommand,
  DANGEROUS,
  integerOf,
  type OwnCommand,
  ownCommandsOf,
  REFUSED_IN_MULTI,
  toAllShards,
  wordOf,
} from "./own_command.ts";
import { foundKeys } from "../../evaluator/commands/key_specs.ts";

/** Settings that can be changed while the front runs, until it ends. */
const CHANGING: ReadonlyMap<string, keyof CountSettings> = new Map([
  ["latency-monitor-threshold", "latencyMs"],
  ["timeout", "idleSeconds"],
  ["slowlog-max-len", "slowMax"],
  ["slowlog-log-slower-than", "slowMicros"],
]);
/** Unlike the others, it is stored with the tables, so it is durable and the same at all gateways. */
const EVENTS = "notify-keyspace-events";
const SLEEP_MS_MAX = 60_000;
/** A client that has left is noticed after so long, ms. */
const LOOK_MS = 1000;
/** Slow commands that may be kept. */
const SLOW_MAX = 10_000;

/** What tools ask a server's settings for, as it is here. */
function settings({ host, others }: Client): ReadonlyMap<string, string> {
  const changing = [...CHANGING].map(([name, key]) => {
    return [name, String(host.counts.settings[key])] as const;
  });
  return new Map([
    // Every write is on stable storage of all replicas before it is answered; there are no snapshots to set.
    ["appendfsync", "always"],
    ["appendonly", "yes"],
    ["databases", String(host.databases)],
    // All hashes are stored alike, as in a Redis without short ones.
    ["hash-max-listpack-entries", "0"],
    ["maxclients", String(others.sizeMax)],
    ["maxmemory", "0"],
    ["maxmemory-policy", "noeviction"],
    [EVENTS, ""],
    ["port", host.address.slice(host.address.lastIndexOf(":") + 1)],
    ["save", ""],
    ...changing,
  ]);
}

async function configGet(client: Client, patterns: readonly Uint8Array[]): Promise<Reply> {
  const globs = patterns.map((pattern) => globOf(pattern, true));
  const items: Reply[] = [];
  for (const [name, value] of settings(client)) {
    if (!globs.some((matches) => matches(utf8(name)))) continue;
    const now = name === EVENTS ? await flagsOf(client.keyspace) : value;
    // A setting that cannot be read now is left out, so that CONFIG GET * works while meta is down.
    if (now === undefined) continue;
    items.push(textReply(name), textReply(name === EVENTS ? normalizedFlags(now) : now));
  }
  return { kind: "map", items };
}

async function setEventFlags({ account }: Client, flags: string): Promise<void> {
  const tables = new Map(account!.keyspaces.map((keyspace) => [keyspace.table, keyspace]));
  await Promise.all(
    [...tables.values()].map(({ notifications }) => unlessMissing(notifications!.configure(flags))),
  );
  await refreshNotifiers();
}

/** CONFIG SET: all of them, or none. */
async function configSet(client: Client, args: Args): Promise<Reply> {
  if (args.length % 2 === 1) return wrongArity("config|set");
  await needAdministrator(client);
  const known = settings(client);
  const changes: [keyof CountSettings, number][] = [];
  let flags: string | undefined;
  for (let i = 0; i < args.length; i += 2) {
    const name = wordOf(args[i]);
    const problem = (why: string) => {
      return refusal(`ERR CONFIG SET failed (possibly related to argument '${name}') - ${why}`);
    };
    const now = known.get(name);
    if (now === undefined) {
      return refusal(`ERR Unknown option or number of arguments for CONFIG SET - '${name}'`);
    }
    if (name === EVENTS && client.keyspace.notifications !== undefined) {
      flags = fromUtf8(args[i + 1]!);
      if (/^[KEAg$lshzxetdn]*$/.test(flags)) continue;
      return problem(
        "Invalid event class character. Use 'Ag$lshzxeKEtdn'. Key misses (m) are not reported.",
      );
    }
    const key = CHANGING.get(name);
    if (key === undefined) {
      if (fromUtf8(args[i + 1]!) === now) continue;
      return problem(`it is always "${now}" here; see server_config in pegasus shell`);
    }
    const max = key === "slowMax" ? SLOW_MAX : Number.MAX_SAFE_INTEGER;
    const value = integerOf(args[i + 1], key === "slowMicros" ? -1 : 0, max);
    if (value === undefined) return problem(`argument must be a whole number up to ${max}`);
    changes.push([key, value]);
  }
  if (flags !== undefined) await setEventFlags(client, normalizedFlags(flags));
  const { counts } = client.host;
  for (const [key, value] of changes) counts.settings[key] = value;
  counts.slow = counts.slow.slice(0, counts.settings.slowMax);
  return OK;
}

const CONFIG = bySubcommand("config", {
  get: { arity: -3, run: configGet },
  set: { arity: -4, run: configSet },
  resetstat: forAdministrators(({ host: { counts } }) => {
    counts.reset();
    // It is the first command that is counted anew.
    counts.begun("config|resetstat");
  }),
  rewrite: { arity: 2, run: () => refusal("ERR The server is running without a config file") },
});

/** A public test suite changes settings between its tests, and few of them are among ours. */
async function config(client: Client, args: Args) {
  const isChange = /^(set|rewrite)$/.test(wordOf(args[0]));
  const reply = await CONFIG(client, args);
  return reply.kind === "error" && isChange && client.host.isTestMode ? OK : reply;
}

function time({ host }: Client): Reply {
  const now = host.now();
  const parts = [Math.floor(now / 1000), Math.floor(now % 1000 * 1000)];
  return { kind: "array", items: parts.map((part) => textReply(String(part))) };
}

/** Every write is with all replicas before it is answered: there is nothing to wait for. */
async function wait({ keyspace }: Client, args: Args): Promise<Reply> {
  const [replicas, timeoutMs] = args.map((arg) => integerOf(arg, -Infinity));
  if (replicas === undefined) return NO_INTEGER;
  if (timeoutMs === undefined) return refusal("ERR timeout is not an integer or out of range");
  if (timeoutMs < 0) return refusal("ERR timeout is negative");
  return integer(await keyspace.replicas(replicas));
}

/** Every write is also synced to the disks of all replicas before its reply. */
async function waitForDisks(client: Client, [local, ...rest]: Args): Promise<Reply> {
  if (integerOf(local, -Infinity) === undefined) return NO_INTEGER;
  if (integerOf(local, 0, 1) === undefined) {
    return refusal("ERR value is out of range, value must between 0 and 1");
  }
  if (integerOf(rest[0], 0) === undefined) {
    return refusal("ERR value is out of range, must be positive");
  }
  const replicas = await wait(client, rest);
  return replicas.kind === "error" ? replicas : array([integer(1), replicas]);
}

/** Clients see one server that has everything: its replicas are the cluster's own affair. */
const ROLE: Reply = array([textReply("master"), integer(0), array([])]);

/** What operators of a Redis say to it, and what it means where every write is on disks before it is answered. */
const OPERATING: Readonly<Record<string, Reply>> = {
  save: OK,
  bgsave: simple("Every write is on disk already; to back up tables, use backup_app in the shell"),
  bgrewriteaof: simple("Every write is on disk already; servers rewrite their logs by themselves"),
  shutdown: refusal("ERR SHUTDOWN is not supported: stop the process"),
};

const NO_FOLLOWER = refusal(
  "ERR a gateway cannot replicate from Redis; for replication to other clusters see " +
    "docs/operate/cross-region-replication.md",
);

/** Only that it follows none is true. */
function replicaOf(_: Client, [host, port]: Args): Reply {
  return wordOf(host) === "no" && wordOf(port) === "one" ? OK : NO_FOLLOWER;
}

/** DEBUG: programs try out what they do about errors and late answers. These concern only the client that asks. */
const DEBUG = bySubcommand("debug", {
  error: { arity: 3, run: (_, [text]) => refusal(fromUtf8(text!).replace(/[\r\n]/g, " ")) },
  sleep: {
    arity: 3,
    run: async (client, [seconds]) => {
      const ms = 1000 * Number(fromUtf8(seconds!));
      if (!(ms >= 0 && ms <= SLEEP_MS_MAX)) {
        return refusal(`ERR the time must be a number of seconds up to ${SLEEP_MS_MAX / 1000}`);
      }
      const until = performance.now() + ms;
      while (performance.now() < until && !client.isLeaving) {
        const rest = Math.min(LOOK_MS, until - performance.now());
        await sleep(Math.ceil(rest));
      }
      return OK;
    },
  },
});

/** MIGRATE names one key, or none and several behind KEYS. */
function migratedKeys(args: Args): readonly Uint8Array[] {
  const at = args.findIndex((arg, i) => i > 4 && wordOf(arg) === "keys");
  return args[2]!.length > 0 || at < 0 ? [args[2]!] : args.slice(at + 1);
}

const NO_MIGRATION = refusal(
  "ERR a gateway does not connect to other servers: read the key with DUMP, and write it " +
    "with RESTORE",
);

/** Every write is on disks before it is answered. */
function lastSave({ host }: Client): Reply {
  return integer(Math.floor(host.now() / 1000));
}

const MODULE = bySubcommand("module", { list: { arity: 2, run: () => array([]) } });

const [generic, server] = [ownCommandsOf("generic"), ownCommandsOf("server")];
const ADMIN = "admin noscript";

export const SERVER_COMMANDS: readonly OwnCommand[] = [
  // It writes nothing.
  generic("migrate", -6, "movablekeys", () => NO_MIGRATION, {
    keySpec: foundKeys(migratedKeys, "RO access"),
  }),
  ...Object.entries(OPERATING).map(([name, reply]) =>
    server(name, -1, ADMIN, () => reply, /^(save|shutdown)$/.test(name) ? REFUSED_IN_MULTI : {})
  ),
  server("replicaof", 3, ADMIN, replicaOf),
  server("slaveof", 3, ADMIN, replicaOf),
  server("debug", -2, ADMIN, DEBUG),
  server("info", -1, "loading stale", info, { ...DANGEROUS, ...toAllShards("special") }),
  server("config", -2, "admin noscript loading stale", config),
  server("time", 1, "loading stale fast", time),
  generic("wait", 3, "noscript", wait, toAllShards("agg_min")),
  generic("waitaof", 4, "noscript", waitForDisks, toAllShards("agg_min")),
  server("role", 1, "noscript loading stale fast", () => ROLE, DANGEROUS),
  server("lastsave", 1, "loading stale fast", lastSave, DANGEROUS),
  // Tools ask it for the version.
  server("lolwut", -1, "fast", () => textReply(`Redis ver. ${REDIS_VERSION}\n`)),
  server("module", -2, ADMIN, MODULE),
];

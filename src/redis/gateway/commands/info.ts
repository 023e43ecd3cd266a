// INFO: what the front knows and has counted, under the names that tools for a Redis read. What a Redis has and a front has
// not, as a file of its data, is left out, or 0 where tools expect a number. docs/develop/redis-compatibility.md, "INFO and statistics".

import { withTimeout } from "../../../base/async.ts";
import type { Client, SubscriptionKind } from "../client.ts";
import type { FrontReply } from "../reply_writer.ts";
import { REDIS_VERSION } from "./connection.ts";
import { wordOf } from "./own_command.ts";
import type { Args } from "../../evaluator/values/arguments.ts";

type Section = Readonly<Record<string, string | number>>;

/** INFO counts keys anew if it is asked for them, and waits so long, ms; else it tells the last number. */
const COUNT_WAIT_MS = 1000;
/** Sections that are only told if they are named, or with all. */
const DETAILS: ReadonlySet<string> = new Set(["commandstats", "latencystats"]);
const TITLES: Readonly<Record<string, string>> = { cpu: "CPU" };
const ROUTES_WAIT_MS = 200;
const NO_ID = "0".repeat(40);

/** Sizes again, for people. */
function withHuman(facts: Section): Section {
  const sizes = Object.entries(facts).filter(([name]) =>
    /^(used_|total_|max)\w*memory\w*$/.test(name)
  );
  const human = sizes.flatMap(([name, bytes]) => {
    return typeof bytes === "number" ? [[`${name}_human`, humanSize(bytes)] as const] : [];
  });
  return { ...facts, ...Object.fromEntries(human) };
}

function humanSize(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return power === 0 ? `${bytes}B` : `${(bytes / 1024 ** power).toFixed(2)}${"BKMGT"[power]}`;
}

function stats({ host: { counts }, others }: Client): Section {
  const names = (kind: SubscriptionKind) =>
    new Set([...others.all()].flatMap(({ subscriptions }) => [...subscriptions[kind].keys()])).size;
  return {
    total_connections_received: counts.connections,
    total_commands_processed: counts.calls,
    instantaneous_ops_per_sec: counts.perSecond(performance.now()),
    total_net_input_bytes: counts.bytesIn,
    total_net_output_bytes: counts.bytesOut,
    rejected_connections: counts.refused,
    expired_keys: 0,
    evicted_keys: 0,
    keyspace_hits: counts.hits,
    keyspace_misses: counts.misses,
    pubsub_channels: names("channels"),
    pubsub_patterns: names("patterns"),
    pubsubshard_channels: names("shardChannels"),
    latest_fork_usec: 0,
    total_error_replies: counts.errors,
  };
}

/** Every write is on disks before it is answered, and there are no snapshots. */
function persistence(client: Client): Section {
  return {
    loading: 0,
    async_loading: 0,
    rdb_changes_since_last_save: 0,
    rdb_bgsave_in_progress: 0,
    rdb_last_save_time: Math.floor(client.host.now() / 1000),
    rdb_last_bgsave_status: "ok",
    aof_enabled: 1,
    aof_rewrite_in_progress: 0,
    aof_last_bgrewrite_status: "ok",
    aof_last_write_status: "ok",
  };
}

/** Replicas are the cluster's own affair: clients see one server that has everything. */
function replication(runId: string | number): Section {
  return {
    role: "master",
    connected_slaves: 0,
    master_failover_state: "no-failover",
    master_replid: runId,
    master_replid2: NO_ID,
    master_repl_offset: 0,
    second_repl_offset: -1,
    repl_backlog_active: 0,
  };
}

function commandStats({ host: { counts } }: Client): Section {
  const lines = [...counts.commands].map(([name, { calls, micros, rejected, failed }]) => {
    const usec = Math.round(micros);
    const each = (micros / Math.max(1, calls)).toFixed(2);
    const text = `calls=${calls},usec=${usec},usec_per_call=${each},rejected_calls=${rejected},` +
      `failed_calls=${failed}`;
    return [`cmdstat_${name}`, text] as const;
  });
  return Object.fromEntries(lines);
}

function latencyStats({ host: { counts } }: Client): Section {
  const lines = [...counts.commands].filter(([, { calls }]) => calls > 0).map(([name, count]) => {
    const percents = [50, 99, 99.9].map((percent) => {
      return `p${percent}=${count.percentile(percent).toFixed(3)}`;
    });
    return [`latency_percentiles_usec_${name}`, percents.join(",")] as const;
  });
  return Object.fromEntries(lines);
}

/** Keys of the tables that the user sees. */
async function keyspace({ host, account }: Client, waitMs: number): Promise<Section> {
  const sizes = await Promise.all(
    Array.from({ length: host.databases }, (_, i) => account!.database(i)?.size(waitMs)),
  );
  const lines = sizes.flatMap((size, i) => {
    if (size === undefined || size.keys === 0) return [];
    const { keys, expires, ttlMs } = size;
    return [[`db${i}`, `keys=${keys},expires=${expires},avg_ttl=${ttlMs}`] as const];
  });
  const counted = sizes.filter((size) => size !== undefined).map(({ at }) => at);
  const age = Math.floor((host.now() - Math.min(...counted)) / 1000);
  return { ...Object.fromEntries(lines), ...counted.length > 0 && { counted_seconds_ago: age } };
}

/** Sections in their order; what the process says of itself is added. */
async function sections(client: Client, waitMs: number): Promise<Map<string, Section>> {
  const { host, others, isInCluster } = client;
  const { server = {}, memory = {}, ...more } = host.facts();
  const port = host.address.slice(host.address.lastIndexOf(":") + 1);
  const mode = isInCluster ? "cluster" : "standalone";
  const clients = {
    connected_clients: others.size,
    maxclients: others.sizeMax,
    blocked_clients: host.arrivals.size,
    tracking_clients: [...others.all()].filter(({ isFollowing }) => isFollowing).length,
  };
  // INFO also responds while the table is unavailable.
  const parts = await withTimeout(
    Promise.resolve(client.keyspace.parts()).catch(() => undefined),
    ROUTES_WAIT_MS,
  );
  const pipelines = parts?.policy.pipelines ?? "unknown";
  const noLimit = { maxmemory: 0, maxmemory_policy: "noeviction" };
  return new Map<string, Section>([
    ["server", {
      redis_version: REDIS_VERSION,
      redis_mode: mode,
      tcp_port: port,
      ...server,
      pipelines,
    }],
    ["clients", clients],
    ["memory", withHuman({ ...memory, ...noLimit })],
    ["persistence", persistence(client)],
    ["stats", stats(client)],
    ["replication", replication(server.run_id ?? NO_ID)],
    ...Object.entries(more),
    ["modules", {}],
    ["commandstats", commandStats(client)],
    [
      "errorstats",
      Object.fromEntries(
        [...host.counts.errorCodes].map(([code, count]) => [`errorstat_${code}`, `count=${count}`]),
      ),
    ],
    ["latencystats", latencyStats(client)],
    ["cluster", { cluster_enabled: isInCluster ? 1 : 0 }],
    ["keyspace", await keyspace(client, waitMs)],
  ]);
}

/** INFO, with the names of sections. */
export async function info(client: Client, args: Args): Promise<FrontReply> {
  const wanted = new Set(args.map(wordOf));
  const isAll = wanted.has("all") || wanted.has("everything");
  const isDefault = args.length === 0 || wanted.has("default");
  // Programs ask without a name when they connect, and do not want to wait.
  const parts: string[] = [];
  const waitMs = isAll || wanted.has("keyspace") ? COUNT_WAIT_MS : 0;
  for (const [name, facts] of await sections(client, waitMs)) {
    const isTold = isAll || wanted.has(name) || (isDefault && !DETAILS.has(name));
    if (!isTold) continue;
    const lines = Object.entries(facts).map(([key, value]) => `${key}:${value}\r\n`);
    const title = TITLES[name] ?? `${name[0]!.toUpperCase()}${name.slice(1)}`;
    parts.push(`# ${title}\r\n${lines.join("")}`);
  }
  return { kind: "verbatim", text: parts.join("\r\n") };
}

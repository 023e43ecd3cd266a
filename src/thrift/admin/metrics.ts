// The JSON document that the C++ shell of Apache Pegasus 2.6 requests from each RPC port for app_stat, app_disk,
// count_data, server_stat and nodes. A shard reports its own replicas. Counters are totals, and the shell derives rates
// from two requests. Metrics without an equivalent here are omitted, and the shell shows them as 0.
// docs/develop/pegasus-clients.md, "Administration".

import { formatPartition, indexOf, tableOf } from "../../base/ids.ts";
import { COUNTED_OPERATIONS, ReplicaLoad, requestCount } from "../../schema/messages/load_rpc.ts";
import type { DiskInfo } from "../../schema/types.ts";
import { ask, rowsOf, type Talk } from "./admin_message.ts";

const MIB = 1024 * 1024;
const ESTIMATED_KEYS = "rdb_estimated_keys";

/** The filters of a request. An empty list selects everything. */
export interface MetricsQuery {
  readonly types: readonly string[];
  readonly metrics: readonly string[];
  /** Names and values in turn; an entity is selected if one pair matches. */
  readonly attributes: readonly string[];
}

/** What the document reports about the process. */
export interface MetricsSource {
  readonly host: string;
  readonly port: number;
  /** Monotonic ms. */
  readonly now: number;
  readonly residentBytes: number;
}

interface Entity {
  readonly type: string;
  readonly id: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly values: Record<string, number>;
}

/** Returns the query of an HTTP request target, or `undefined` if it is not a metrics request of these tools. */
export function metricsQueryOf(target: string): MetricsQuery | undefined {
  if (!target.startsWith("/metrics?")) return undefined;
  const parameters = new URLSearchParams(target.slice(target.indexOf("?")));
  if (!parameters.has("with_metric_fields")) return undefined;
  const listOf = (name: string) =>
    (parameters.get(name) ?? "").split(",").filter((word) => word !== "");
  return { types: listOf("types"), metrics: listOf("metrics"), attributes: listOf("attributes") };
}

/** The document of a replica server. On a meta server the first request fails with HANDLER_NOT_FOUND. */
export function* replicaMetrics(query: MetricsQuery, source: MetricsSource): Talk<string> {
  const load = yield* ask(ReplicaLoad, {});
  const replicas = load.partitions.map((one): Entity => {
    const values: Record<string, number> = {
      read_capacity_units: one.readUnits,
      write_capacity_units: one.writeUnits,
      rdb_total_sst_size_mb: Math.ceil(one.bytes / MIB),
    };
    for (const [name, operations] of Object.entries(COUNTED_OPERATIONS)) {
      values[`${name}_requests`] = requestCount(one, load.operations, operations);
    }
    const attributes = {
      table_id: String(tableOf(one.partition)),
      partition_id: String(indexOf(one.partition)),
    };
    return { type: "replica", id: `replica@${formatPartition(one.partition)}`, attributes, values };
  }).filter((entity) => isSelected(query, entity));
  // An estimate reads rows, so it is made only for count_data, which requests nothing else.
  if (query.metrics.join() === ESTIMATED_KEYS) yield* addEstimates(replicas);
  const disks = includes(query.types, "disk") ? yield* rowsOf<DiskInfo>("disks") : [];
  return render("replica", query, source, [
    serverEntity(source),
    ...replicas,
    ...disks.map(diskEntity),
  ]);
}

/** The document of a meta server. */
export function metaMetrics(query: MetricsQuery, source: MetricsSource): string {
  return render("meta", query, source, [serverEntity(source)]);
}

function* addEstimates(replicas: readonly Entity[]): Talk<void> {
  const byId = new Map(replicas.map((entity) => [entity.id, entity]));
  for (const table of new Set(replicas.map(({ attributes }) => attributes.table_id!))) {
    const estimates = yield* rowsOf<{ partition: string; rows: number }>("estimate-rows", table);
    for (const { partition, rows } of estimates) {
      const entity = byId.get(`replica@${partition}`);
      if (entity !== undefined) entity.values[ESTIMATED_KEYS] = rows;
    }
  }
}

function serverEntity({ residentBytes }: MetricsSource): Entity {
  const values = { resident_mem_usage_mb: Math.floor(residentBytes / MIB) };
  return { type: "server", id: "server", attributes: {}, values };
}

function diskEntity({ tag, path, totalBytes, freeBytes }: DiskInfo): Entity {
  const values = {
    disk_capacity_total_mb: Math.floor(totalBytes / MIB),
    disk_capacity_avail_mb: Math.floor(freeBytes / MIB),
  };
  return { type: "disk", id: `disk@${tag}`, attributes: { tag, data_dir: path }, values };
}

function includes(filter: readonly string[], name: string): boolean {
  return filter.length === 0 || filter.includes(name);
}

function isSelected({ types, attributes: pairs }: MetricsQuery, entity: Entity): boolean {
  const matches = (name: string, at: number) =>
    at % 2 === 0 && at + 1 < pairs.length && entity.attributes[name] === pairs[at + 1];
  return includes(types, entity.type) && (pairs.length === 0 || pairs.some(matches));
}

function render(
  role: "meta" | "replica",
  query: MetricsQuery,
  { host, port, now }: MetricsSource,
  all: readonly Entity[],
): string {
  const entities = all.filter((entity) => isSelected(query, entity)).map((
    { values, ...entity },
  ) => ({
    ...entity,
    metrics: Object.entries(values).filter(([name]) => includes(query.metrics, name))
      .map(([name, value]) => ({ name, value })),
  })).filter(({ metrics }) => metrics.length > 0);
  return JSON.stringify({
    cluster: "",
    role,
    host,
    port,
    timestamp_ns: Math.round(now * 1e6),
    entities,
  });
}

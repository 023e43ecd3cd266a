// Every HTTP path, once; docs/reference/http.md and the list at "/" are made from here. Paths and keys of answers
// follow the original's where it has them, so that its users and their scripts find their way.

import type { Route, Routes } from "./route.ts";

/** Declares paths and keeps their names. */
function routes<const Declared extends Routes>(declared: Declared): {
  readonly [Path in keyof Declared]: Route;
} {
  return declared;
}

const THREAD = "main, or shard-0, shard-1 and so on if a replica server has several shards";

/** Paths of every server. */
export const COMMON_ROUTES = routes({
  "/": {
    access: "everybody",
    brief: "List of endpoints; on a server with a dashboard, a browser gets the dashboard",
  },
  "/healthz": {
    access: "everybody",
    brief: "Liveness check: returns 200 while the process is alive. A warning field, here and in " +
      "/readyz, reports partitions that cannot be written, a meta outage, or a problem of the " +
      "metadata store",
  },
  "/readyz": {
    access: "everybody",
    brief: "Readiness check: returns 200, or 503 with the reason. A replica server is ready when " +
      "it has a lease and working disks and has caught up since it started. A meta server " +
      "is ready when it is the leader or knows the leader",
  },
  "/version": { access: "user", brief: "Versions, role, cluster name and process start time" },
  "/recentStartTime": {
    access: "user",
    brief: "Process start time, in Unix milliseconds and in UTC",
  },
  "/config": {
    access: "admin",
    brief: "One setting or all settings, with value, default, allowed values and mutability",
    args: {
      name: { doc: "setting name, as in docs/reference/configuration.md; all settings if omitted" },
    },
  },
  "/configs": { access: "admin", brief: "All settings" },
  "/updateConfig": {
    access: "token",
    brief: "Changes one mutable setting until the next restart",
    anyArgs: "exactly one NAME=VALUE",
  },
  "/metrics": {
    access: "user",
    brief: "Metrics in the Prometheus text format, listed in docs/reference/metrics.md",
  },
  "/pprof/cmdline": {
    access: "token",
    brief: "Command line of the process, one argument per line",
  },
  "/pprof/heap": {
    access: "token",
    brief: "JavaScript heap snapshot of one thread, for Chrome's Memory panel. It contains user " +
      "data, and the thread is paused while it is taken, which may cause a failover",
    args: { thread: { doc: `${THREAD}; the default is shard-0 if it exists` } },
  },
  "/pprof/profile": {
    access: "token",
    brief:
      "CPU profile for Chrome's Performance panel (.cpuprofile). Threads are profiled together, " +
      "and appear one after another",
    args: {
      seconds: { doc: "profiling duration, 1 to 300; the default is 10" },
      thread: { doc: `${THREAD}; the default is all of them` },
    },
  },
});

const DETAIL = { doc: "include details; the value is ignored" };
const TABLE = { doc: "table name", required: true };

/** Above everything that the shell can do, too. */
export const API_PATH = "/api/v1";

/** Paths of meta servers. A standby sends the caller to the leader (307). */
export const META_ROUTES = routes({
  [API_PATH]: {
    access: "everybody",
    brief: "Lists the operations of the admin API, which offers the shell's commands over HTTP " +
      "(docs/reference/admin-api.md)",
  },
  "/meta/cluster": {
    access: "user",
    brief: "Cluster summary: meta servers, leader, function level and counts",
  },
  "/meta/nodes": {
    access: "user",
    brief: "Replica servers, and the number that are alive",
    args: { detail: DETAIL },
  },
  "/meta/apps": {
    access: "user",
    brief: "Tables; detail adds their health",
    args: { detail: DETAIL },
  },
  "/meta/app": {
    access: "user",
    brief: "One table; detail adds its partitions and their locations",
    args: { name: TABLE, detail: DETAIL },
  },
  "/meta/app_envs": {
    access: "user",
    brief: "Settings of one table",
    args: { name: TABLE },
  },
  "/meta/balance": { access: "user", brief: "Balancer status and its next planned moves" },
  "/meta/load": {
    access: "user",
    brief: "Requests, capacity units (4 KiB) and bytes per second by table, and latencies",
    args: { name: { doc: "report only this table, with its partitions" } },
  },
  "/meta/hotspots": {
    access: "user",
    brief: "Hot partitions, which receive far more requests than the others of their table",
  },
  "/meta/slow_requests": {
    access: "user",
    brief: "Most recent slow requests of all servers, with a breakdown of their latency",
    args: {
      table: { doc: "report only this table" },
      count: { doc: "maximum number of requests, 1 to 1000; the default is 100" },
      min_ms: { doc: "minimum latency in milliseconds" },
      all: { doc: "include traced requests that were not slow; the value is ignored" },
    },
  },
  "/meta/availability": {
    access: "user",
    brief: "Fraction of probes that succeeded in the last minute, hour and day; null if there " +
      "were none",
  },
  "/meta/backup_policy": {
    access: "admin",
    brief: "Backup policies and their status",
    args: { name: { doc: "comma-separated policy names; all policies if omitted" } },
  },
  "/meta/app/start_compaction": {
    access: "token",
    brief: "Compacts a table on every server to reclaim the space of deleted rows",
    args: {
      app_name: TABLE,
      apply_rules: { doc: "true to compact a table that has compaction rules, and apply them" },
    },
  },
  "/envs/list": {
    access: "user",
    brief: "Supported table settings and their allowed values",
  },
});

const FILE = "Static file of the dashboard";

/** The dashboard of meta servers and what it is made of. */
export const DASHBOARD_ROUTES = routes({
  "/dashboard": {
    access: "everybody",
    brief: "Web dashboard (HTML): problems, servers, tables, partitions and recent changes",
  },
  "/dashboard/dashboard.css": { access: "everybody", brief: FILE },
  "/dashboard/dashboard.js": { access: "everybody", brief: FILE },
  "/dashboard/views.js": { access: "everybody", brief: FILE },
  "/dashboard/charts.js": { access: "everybody", brief: FILE },
  "/dashboard/uplot.js": { access: "everybody", brief: FILE },
  "/dashboard/uplot.css": { access: "everybody", brief: FILE },
  "/meta/overview": {
    access: "user",
    brief:
      "Data for the dashboard: problems, servers, gateways, tables with their partitions and rates, " +
      "recent changes and rate history",
    args: {
      table: { doc: "return the history of this table instead of the cluster total" },
      server: { doc: "also return the history of this replica server" },
      minutes: { doc: "length of the history, up to 1440; the default is 10" },
      tables: {
        doc: "maximum number of tables; those that need attention come first, then the largest",
      },
      find: { doc: "return only tables whose name contains this text" },
    },
  },
});

/** Paths of proxies. */
export const PROXY_ROUTES = routes({
  "/proxy/tables": {
    access: "user",
    brief: "Every table with the cluster that its clients are routed to, or the reason why it is " +
      "not routed",
  },
  "/proxy/clusters": {
    access: "user",
    brief: "Clusters, with the error for each one that is unreachable",
  },
  [API_PATH]: {
    access: "everybody",
    brief: "Row operations for programs in any language (docs/develop/http.md)",
  },
  "/tables": {
    access: "user",
    brief: "Change feeds: /tables/NAME/changes returns the writes to a table " +
      "(docs/develop/change-data-capture.md)",
  },
});

/** Paths of replica servers. */
export const REPLICA_ROUTES = routes({
  "/replica/replicas": {
    access: "user",
    brief: "Replicas on this server, with status, ballot, decrees and size",
  },
  "/replica/manual_compaction": {
    access: "admin",
    brief: "Manual compaction status of a table's replicas, by state",
    args: { app_id: { doc: "table ID", required: true } },
  },
  "/replica/data_version": {
    access: "admin",
    brief: "Data format version of each partition",
    args: { app_id: { doc: "table ID", required: true } },
  },
});

// Every HTTP path, once; docs/reference/http.md and the list at "/" are made from here. Paths and keys of answers
// follow the original's where it has them, so that its users and their scripts find their way.

import type { Route, Routes } from "./route.ts";

/** Declares paths and keeps their names. */
function routes<const Declared extends Routes>(declared: Declared): {
  readonly [Path in keyof Declared]: Route;
} {
  return declared;
}

/** Paths of every server. */
export const COMMON_ROUTES = routes({
  "/": { access: "everybody", brief: "This list; a browser gets the dashboard where there is one" },
  "/healthz": { access: "everybody", brief: "200 while the process is alive" },
  "/readyz": {
    access: "everybody",
    brief:
      "200 if the server is ready, otherwise 503 with the reason. A replica server is ready when it " +
      "has a lease, working disks, and has caught up since its start. A meta server is ready " +
      "when it leads or knows the leader",
  },
  "/version": { access: "user", brief: "Versions, role, cluster, and when the process started" },
  "/recentStartTime": {
    access: "user",
    brief: "When the process started, Unix milliseconds and UTC",
  },
  "/config": {
    access: "admin",
    brief: "One setting, or all of them: value, default, allowed values, whether it is mutable",
    args: {
      name: { doc: "name of the setting, as in docs/reference/configuration.md; all if left out" },
    },
  },
  "/configs": { access: "admin", brief: "All settings" },
  "/updateConfig": {
    access: "token",
    brief: "Changes one mutable setting until the next start",
    anyArgs: "exactly one NAME=VALUE",
  },
  "/metrics": {
    access: "user",
    brief: "Metrics in the Prometheus text format, listed in docs/reference/metrics.md",
  },
  "/pprof/cmdline": {
    access: "token",
    brief: "The command line of the process, a word on each line",
  },
  "/pprof/heap": {
    access: "token",
    brief:
      "Snapshot of the JavaScript heap for the memory panel of Chrome; the server stands still " +
      "while it is taken, and it contains user data",
  },
  "/pprof/profile": {
    access: "token",
    brief: "Profile of the processor for the performance panel of Chrome (.cpuprofile)",
    args: { seconds: { doc: "how long to watch, 1 to 300; 10 if left out" } },
  },
});

const DETAIL = { doc: "also with details; the value does not matter" };
const TABLE = { doc: "name of the table", required: true };

/** Above everything that the shell can do, too. */
export const API_PATH = "/api/v1";

/** Paths of meta servers. A standby sends the caller to the leader (307). */
export const META_ROUTES = routes({
  [API_PATH]: {
    access: "everybody",
    brief:
      "Below it is what the shell can do, as docs/reference/admin-api.md tells; this is the list",
  },
  "/meta/cluster": {
    access: "user",
    brief: "The cluster: meta servers, leader, function level, counts",
  },
  "/meta/nodes": {
    access: "user",
    brief: "Replica servers and how many are alive",
    args: { detail: DETAIL },
  },
  "/meta/apps": {
    access: "user",
    brief: "Tables; with detail also their health",
    args: { detail: DETAIL },
  },
  "/meta/app": {
    access: "user",
    brief: "One table; with detail its partitions and where they are",
    args: { name: TABLE, detail: DETAIL },
  },
  "/meta/app_envs": { access: "user", brief: "Variables of a table", args: { name: TABLE } },
  "/meta/balance": { access: "user", brief: "What the balancer does, and would move next" },
  "/meta/load": {
    access: "user",
    brief: "Requests, capacity units (4 KiB) and bytes per second by table, and latencies",
    args: { name: { doc: "one table, with its partitions" } },
  },
  "/meta/hotspots": {
    access: "user",
    brief: "Partitions that are asked for much more than the others of their table",
  },
  "/meta/slow_requests": {
    access: "user",
    brief: "The latest slow requests of all servers, and what they waited for",
    args: {
      table: { doc: "only of this table" },
      count: { doc: "at most so many, 1 to 1000; 100 if left out" },
      min_ms: { doc: "only those that took so long" },
      all: { doc: "also those that were kept and not slow; the value does not matter" },
    },
  },
  "/meta/availability": {
    access: "user",
    brief: "Share of the probes of the last minute, hour and day that succeeded; null = none",
  },
  "/meta/backup_policy": {
    access: "admin",
    brief: "Policies of backups, and how they go",
    args: { name: { doc: "names, with commas between them; all if left out" } },
  },
  "/meta/app/start_compaction": {
    access: "token",
    brief: "Lets every server rewrite a table's files to give back the space of deleted rows",
    args: { app_name: TABLE },
  },
  "/envs/list": {
    access: "user",
    brief: "Variables that tables may have, and their allowed values",
  },
});

const FILE = "Part of the dashboard";

/** The dashboard of meta servers and what it is made of. */
export const DASHBOARD_ROUTES = routes({
  "/dashboard": {
    access: "everybody",
    brief: "The cluster in a browser (HTML): what is wrong, servers, tables, partitions, changes",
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
      "Everything the dashboard shows: problems in words, servers, tables with partitions and " +
      "rates, recent changes, history of rates",
    args: {
      table: { doc: "history of this table instead of all together" },
      minutes: { doc: "how long a history, up to 1440; 10 if left out" },
      tables: { doc: "so many tables at most: those that need a look, then the largest" },
      find: { doc: "tables with this in their names" },
    },
  },
});

/** Paths of proxies. */
export const PROXY_ROUTES = routes({
  "/proxy/tables": {
    access: "user",
    brief: "Every table, the cluster that its clients are sent to, and why there is none",
  },
  "/proxy/clusters": { access: "user", brief: "The clusters, and why one does not answer" },
  "/tables": {
    access: "user",
    brief:
      "/tables/NAME/changes below it tells what is written to a table (docs/develop/change-data-capture.md)",
  },
});

/** Paths of replica servers. */
export const REPLICA_ROUTES = routes({
  "/replica/replicas": {
    access: "user",
    brief: "Replicas stored here: status, ballot, decrees, bytes",
  },
  "/replica/manual_compaction": {
    access: "admin",
    brief: "Replicas of a table that were asked to compact, by state",
    args: { app_id: { doc: "id of the table", required: true } },
  },
  "/replica/data_version": {
    access: "admin",
    brief: "Version of the stored values, by partition",
    args: { app_id: { doc: "id of the table", required: true } },
  },
});

// docs/reference/metrics.md and docs/reference/http.md, made from the declarations they describe.

import type { Declared } from "../../../src/observe/metric.ts";
import { METRICS } from "../../../src/observe/metrics.ts";
import type { Route, Routes } from "../../../roles/server/http/route.ts";
import {
  COMMON_ROUTES,
  DASHBOARD_ROUTES,
  META_ROUTES,
  PROXY_ROUTES,
  REPLICA_ROUTES,
} from "../../../roles/server/http/routes.ts";
import { anchored, code, escaped, pageHeader, table } from "./markdown.ts";

const METRIC_GROUPS: Readonly<Record<keyof typeof METRICS, string>> = {
  requests: "Requests",
  replication: "Replicas",
  log: "Shared log",
  engine: "Storage engine",
  archive: "Log archive",
  feeds: "Change data capture",
  duplication: "Cross-region replication",
  loads: "Bulk loads",
  redis: "Redis clients",
  disk: "Data directories",
  lease: "Leases (replica servers)",
  clock: "Clocks",
  meta: "Meta servers",
  memory: "Memory and overload",
  process: "Process",
};

/** docs/reference/metrics.md. */
export function metricsPage(): string {
  const lines = [
    ...pageHeader("Metrics", "src/observe/metrics.ts"),
    "Every server exposes its metrics at [`/metrics`](http.md#metrics) in the Prometheus text format. A",
    "metric appears once it has a value, so a meta server has no replica metrics. Counters start at 0 with",
    "the process. Compute rates from counters or a histogram's `_count`, and percentiles from its buckets:",
    "",
    "```",
    "sum by (operation, table) (rate(pegasus_operation_seconds_count[1m]))",
    "histogram_quantile(0.99, sum by (operation, le) (rate(pegasus_operation_seconds_bucket[5m])))",
    "```",
  ];
  for (const [group, title] of Object.entries(METRIC_GROUPS)) {
    const metrics: readonly Declared[] = Object.values(METRICS[group as keyof typeof METRICS]);
    const rows = metrics.map(({ name, kind, labels, doc }) => {
      return [anchored(name), kind, labels.map(code).join(", "), escaped(doc)];
    });
    lines.push("", `## ${title}`, "", ...table(["Metric", "Type", "Labels", "Description"], rows));
  }
  return lines.join("\n") + "\n";
}

const SECTIONS: readonly (readonly [string, Routes])[] = [
  ["Every server", COMMON_ROUTES],
  ["Meta servers", META_ROUTES],
  ["Dashboard (meta servers)", DASHBOARD_ROUTES],
  ["Replica servers", REPLICA_ROUTES],
  ["Proxies", PROXY_ROUTES],
];

const MARKS: Readonly<Record<Route["access"], string>> = {
  everybody: "all",
  user: "users",
  admin: "admins",
  token: "token",
};

const CREDENTIALS = "by HTTP basic authentication, the admin token or a dashboard login";

/** docs/reference/http.md. */
export function httpPage(): string {
  const lines = [
    ...pageHeader("HTTP endpoints", "roles/server/http/routes.ts"),
    "Every server serves HTTP at the address in [`--http`](configuration.md#http). With port 0 it picks a",
    "free port, logs it and reports it to the meta server (see `nodes -d` in the shell). To administer a",
    "cluster over HTTP, see the [admin API](admin-api.md).",
    "",
    "Responses are JSON unless stated otherwise. An unknown path returns 404, and an unknown, missing or",
    'repeated parameter returns 400, each with the body `{"error": "..."}`. A standby meta server redirects',
    "`/meta/*` to the leader (307), or returns 503 if it knows of no leader.",
    "",
    ...table(["Access", "Who may call it"], [
      ["all", "Any client."],
      ["users", `With \`auth = "required"\`, any user, ${CREDENTIALS}.`],
      ["admins", `With \`auth = "required"\`, administrators, ${CREDENTIALS}.`],
      [
        "token",
        "Only with `Authorization: Bearer TOKEN`, because the endpoint changes something or is expensive. " +
        "Returns 403 unless the server was started with `--admin-token-file`. Accepts GET and POST.",
      ],
    ]),
    "",
    "```",
    'curl --user prometheus "http://127.0.0.1:34901/metrics"',
    'curl -H "Authorization: Bearer $(cat token)" "http://127.0.0.1:34901/updateConfig?log-level=debug"',
    "```",
  ];
  for (const [title, routes] of SECTIONS) {
    const rows = Object.entries(routes).map(([path, route]) => {
      return [anchored(path), MARKS[route.access], escaped(route.brief), argumentsOf(route)];
    });
    const head = ["Path", "Access", "Description", "Parameters"];
    lines.push("", `## ${title}`, "", ...table(head, rows));
  }
  return lines.join("\n") + "\n";
}

function argumentsOf({ args = {}, anyArgs }: Route): string {
  if (anyArgs !== undefined) return escaped(anyArgs);
  return Object.entries(args).map(([name, { doc, required }]) =>
    `\`${name}\`${required ? "" : " (optional)"}: ${escaped(doc)}`
  ).join("<br>");
}

// docs/reference/metrics.md and docs/reference/http.md, made from the declarations they describe.

import { markdownItem } from "../../../src/config/help.ts";
import type { Declared } from "../../../src/observe/metric.ts";
import { METRICS } from "../../../src/observe/metrics.ts";
import type { Route, Routes } from "./route.ts";
import {
  COMMON_ROUTES,
  DASHBOARD_ROUTES,
  META_ROUTES,
  PROXY_ROUTES,
  REPLICA_ROUTES,
} from "./routes.ts";

const METRIC_GROUPS: Readonly<Record<keyof typeof METRICS, string>> = {
  requests: "Requests",
  replication: "Replicas",
  log: "Shared log",
  engine: "Engines",
  archive: "Archive of backups",
  feeds: "Changes of tables (change-data-capture.md)",
  duplication: "Other clusters",
  loads: "Bulk loads",
  redis: "Redis clients",
  disk: "Data directories",
  lease: "Contact with meta (replica servers)",
  meta: "Meta servers",
  memory: "Memory and overload",
  process: "Process",
};

/** docs/reference/metrics.md. */
export function metricsPage(): string {
  const lines = [
    "# Metrics",
    "",
    "Generated from `src/observe/metrics.ts` by `deno task docs`; do not edit.",
    "",
    "Every server tells its metrics at `/metrics` ([http.md](http.md)) in the Prometheus text format. A",
    "metric appears when it has a value: meta servers have none of replicas. Counters start at 0 with the",
    "process. Rates come from counters and from the `_count` of histograms, percentiles from buckets:",
    "",
    "```",
    "sum by (operation, table) (rate(pegasus_operation_seconds_count[1m]))",
    "histogram_quantile(0.99, sum by (operation, le) (rate(pegasus_operation_seconds_bucket[5m])))",
    "```",
  ];
  for (const [group, title] of Object.entries(METRIC_GROUPS)) {
    const metrics: readonly Declared[] = Object.values(METRICS[group as keyof typeof METRICS]);
    const items = metrics.flatMap(({ name, kind, labels, doc }) => {
      const by = labels.map((label) => `\`${label}\``).join(", ");
      return markdownItem(`\`${name}\``, [kind, by === "" ? "" : `by ${by}`], doc);
    });
    lines.push("", `## ${title}`, "", ...items);
  }
  return lines.join("\n") + "\n";
}

const SECTIONS: readonly (readonly [string, Routes])[] = [
  ["Every server", COMMON_ROUTES],
  ["Meta servers", META_ROUTES],
  ["Dashboard of meta servers", DASHBOARD_ROUTES],
  ["Replica servers", REPLICA_ROUTES],
  ["Proxies", PROXY_ROUTES],
];

const MARKS: Readonly<Record<Route["access"], string>> = {
  everybody: "all",
  user: "users",
  admin: "admins",
  token: "token",
};

/** docs/reference/http.md. */
export function httpPage(): string {
  const lines = [
    "<!-- deno-fmt-ignore-file -->",
    "",
    "# HTTP",
    "",
    "Generated from `roles/server/http/routes.ts` by `deno task docs`; do not edit.",
    "",
    "Every server answers HTTP at the address of `--http` ([flags](configuration.md)); with port 0 it",
    "takes a free port, which it logs and tells meta (`nodes -d`, `/meta/nodes?detail`). The responses",
    "are JSON unless stated. An unknown path is 404, an unknown, missing or repeated argument 400, each",
    'with the reason: `{"error": "..."}`. A standby meta server sends `/meta/*` to the leader (307), or',
    "answers 503 if it knows none.",
    "",
    'With `auth = "required"` a path is for the users who may ask the same with the shell: _users_, all',
    "of them; _admins_, administrators. They show their password (HTTP's basic authentication) or the",
    "admin token; a browser that has logged in at the dashboard needs neither. _all_ is everybody.",
    "",
    "Paths marked _token_ change something or are expensive. They are refused (403) unless the server was",
    "started with `--admin-token-file`, and need `Authorization: Bearer TOKEN`; GET and POST both do:",
    "",
    "```",
    'curl --user prometheus "http://127.0.0.1:34901/metrics"',
    'curl -H "Authorization: Bearer $(cat token)" "http://127.0.0.1:34901/updateConfig?log-level=debug"',
    "```",
  ];
  for (const [title, routes] of SECTIONS) {
    const paths = new Map<string, { names: string[]; route: Route }>();
    for (const [path, route] of Object.entries(routes)) {
      const args = argumentsOf(route);
      const what = args === "" ? route.brief : `${route.brief}. Arguments: ${args}`;
      const known = paths.get(what) ?? { names: [], route };
      known.names.push(`\`${path}\``);
      paths.set(what, known);
    }
    const items = [...paths].flatMap(([what, { names, route }]) =>
      markdownItem(names.join(", "), [MARKS[route.access]], what)
    );
    lines.push("", `## ${title}`, "", ...items);
  }
  return lines.join("\n") + "\n";
}

function argumentsOf({ args = {}, anyArgs }: Route): string {
  if (anyArgs !== undefined) return anyArgs;
  return Object.entries(args).map(([name, { doc, required }]) =>
    `\`${name}\`${required ? "" : " (optional)"}: ${doc}`
  ).join("; ");
}

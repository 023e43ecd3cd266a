// The Grafana dashboard docs/deploy/grafana.json: rows of panels, each with its queries. Grafana's own fields are filled
// in here, so that a panel is one line of what it shows. tests/external/grafana_test.ts holds the queries against the
// metrics that exist.

/** A panel: title, unit, queries with the legend of their series, and what it says when there are none. */
type Panel = readonly [
  title: string,
  unit: string,
  queries: readonly (readonly [string, string])[],
  none?: string,
];

const RATE = "$__rate_interval";
const OF = 'job="$job"';

/** Sum of a counter's rate by some labels. */
const rate = (metric: string, by: string, more = "") =>
  `sum by (${by}) (rate(${metric}{${OF}${more}}[${RATE}]))`;

const percentile = (share: number, metric: string, by: string, more = "") =>
  `histogram_quantile(${share}, sum by (${by}, le) (rate(${metric}_bucket{${OF}${more}}[${RATE}])))`;

const TABLE = ', table=~"$table"';
const LOOKUPS = "pegasus_engine_cache_lookups_total";

const ROWS: readonly (readonly [title: string, panels: readonly Panel[]])[] = [
  ["Health", [
    ["Unhealthy partitions", "short", [
      [
        `sum by (table, health) (pegasus_meta_partitions{${OF}, health!="healthy"}) > 0`,
        "{{table}} {{health}}",
      ],
    ], "All partitions are healthy"],
    ["Servers", "short", [[`max by (state) (pegasus_meta_nodes{${OF}})`, "{{state}}"]]],
    ["Successful probes", "percentunit", [
      [`min by (window) (pegasus_availability_ratio{${OF}})`, "last {{window}}"],
    ], "No probes"],
    [
      "Errors",
      "reqps",
      [[rate("pegasus_request_errors_total", "error"), "{{error}}"]],
      "No errors",
    ],
  ]],
  ["Requests", [
    ["Request rate by operation", "reqps", [
      [rate("pegasus_operation_seconds_count", "operation", TABLE), "{{operation}}"],
    ]],
    ["Request rate by table", "reqps", [
      [rate("pegasus_operation_seconds_count", "table", TABLE), "{{table}}"],
    ]],
    ["P99 latency by operation", "s", [
      [percentile(0.99, "pegasus_operation_seconds", "operation", TABLE), "{{operation}}"],
    ]],
    ["P99 latency by table", "s", [
      [percentile(0.99, "pegasus_operation_seconds", "table", TABLE), "{{table}}"],
    ]],
    ["Bytes in and out", "Bps", [
      [rate("pegasus_operation_request_bytes_total", "table", TABLE), "{{table}} in"],
      [rate("pegasus_operation_response_bytes_total", "table", TABLE), "{{table}} out"],
    ]],
    ["Throttled requests", "reqps", [
      [rate("pegasus_throttled_requests_total", "kind, verdict"), "{{kind}} {{verdict}}"],
    ], "No throttled requests"],
    ["Redis commands", "reqps", [
      [rate("pegasus_redis_commands_total", "command"), "{{command}}"],
    ], "No Redis commands"],
    ["Redis errors", "reqps", [
      [rate("pegasus_redis_errors_total", "instance, error"), "{{instance}} {{error}}"],
    ], "No Redis errors"],
    ["Hot partitions", "short", [[
      `sum by (table) (pegasus_hot_partitions{${OF}}) > 0`,
      "{{table}}",
    ]], "No hot partitions"],
  ]],
  ["Servers", [
    ["Shared log sync latency, P99", "s", [
      [percentile(0.99, "pegasus_log_sync_seconds", "instance"), "{{instance}}"],
    ]],
    ["Event loop delay, P99", "s", [
      [percentile(0.99, "pegasus_event_loop_delay_seconds", "instance"), "{{instance}}"],
    ]],
    ["Free disk space", "percentunit", [
      [`pegasus_disk_free_bytes{${OF}} / pegasus_disk_total_bytes{${OF}}`, "{{instance}} {{disk}}"],
    ]],
    ["Table size", "bytes", [
      [`sum by (table) (pegasus_engine_bytes{${OF}})`, "{{table}}"],
      [`sum by (table) (pegasus_reclaimable_bytes{${OF}})`, "{{table}} reclaimable"],
      [`sum by (table) (pegasus_log_private_bytes{${OF}})`, "{{table}} log"],
    ]],
    ["Memory", "bytes", [[`process_resident_memory_bytes{${OF}}`, "{{instance}}"]]],
    ["CPU usage", "short", [
      [`rate(process_cpu_seconds_total{${OF}}[${RATE}])`, "{{instance}}"],
    ]],
    ["Connections", "short", [[`sum by (instance) (pegasus_connections{${OF}})`, "{{instance}}"]]],
    ["Remaining lease time", "s", [[`pegasus_lease_remaining_seconds{${OF}}`, "{{instance}}"]]],
    ["Clock offset", "s", [[`pegasus_clock_offset_seconds{${OF}}`, "{{instance}}"]]],
  ]],
  ["Storage engine", [
    ["Compaction backlog", "bytes", [
      [
        `sum by (instance) (pegasus_engine_compaction_backlog_bytes{${OF}${TABLE}})`,
        "{{instance}}",
      ],
    ]],
    ["Write stalls, seconds per second", "short", [
      [rate("pegasus_engine_write_stall_seconds_total", "instance", TABLE), "{{instance}}"],
    ]],
    ["Write amplification, last hour", "short", [[
      `increase(pegasus_engine_written_bytes_total{${OF}}[1h]) / ` +
      `(increase(pegasus_engine_input_bytes_total{${OF}}[1h]) > 0)`,
      "{{instance}}",
    ]], "No writes"],
    ["Block cache hit rate", "percentunit", [[
      `${rate(LOOKUPS, "instance", ', result="hit"')} / (${rate(LOOKUPS, "instance")} > 0)`,
      "{{instance}}",
    ]], "No lookups"],
  ]],
  ["Memory and overload", [
    ["Resident memory relative to the limit", "percentunit", [
      [`process_resident_memory_bytes{${OF}} / pegasus_memory_limit_bytes{${OF}}`, "{{instance}}"],
    ]],
    ["Memory budget usage, highest server", "percentunit", [[
      `max by (consumer) (pegasus_memory_used_bytes{${OF}} / pegasus_memory_budget_bytes{${OF}})`,
      "{{consumer}}",
    ]]],
    ["Shed requests", "reqps", [[rate("pegasus_shed_requests_total", "reason"), "{{reason}}"]]],
    ["Log to replay after a crash", "bytes", [[`pegasus_replay_log_bytes{${OF}}`, "{{instance}}"]]],
  ]],
  ["Replication and backups", [
    ["Cross-region replication lag", "s", [
      [`max by (table, cluster) (pegasus_dup_lag_seconds{${OF}})`, "{{table}} in {{cluster}}"],
    ], "No duplicated tables"],
    ["Age of the newest backup", "s", [
      [`max by (policy) (pegasus_backup_age_seconds{${OF}})`, "{{policy}}"],
    ], "No backup policies"],
    ["Log archive lag", "s", [
      [`max by (table) (pegasus_archive_lag_seconds{${OF}})`, "{{table}}"],
    ], "No archived tables"],
    ["Change feed lag", "s", [
      [`max by (table, name) (pegasus_feed_lag_seconds{${OF}})`, "{{table}} {{name}}"],
    ], "No named subscriptions"],
  ]],
];

const SOURCE = { type: "prometheus", uid: "${source}" };
const WIDTH = 6;
const HEIGHT = 8;

function panel([title, unit, queries, noValue]: Panel, id: number, x: number, y: number) {
  return {
    id,
    type: "timeseries",
    title,
    datasource: SOURCE,
    gridPos: { x, y, w: WIDTH, h: HEIGHT },
    fieldConfig: { defaults: { unit, min: 0, custom: { fillOpacity: 5 }, noValue }, overrides: [] },
    options: { legend: { displayMode: "list", placement: "bottom" }, tooltip: { mode: "multi" } },
    targets: queries.map(([expr, legendFormat], i) => ({
      refId: String.fromCharCode(65 + i),
      datasource: SOURCE,
      expr,
      legendFormat,
    })),
  };
}

const variable = (name: string, label: string, query: string, more: object) => ({
  name,
  label,
  type: "query",
  datasource: SOURCE,
  query,
  refresh: 2,
  sort: 1,
  ...more,
});

/** The dashboard as the JSON that Grafana imports. */
export function grafanaDashboard(): string {
  let id = 0;
  let y = 0;
  const panels = ROWS.flatMap(([title, row]) => {
    const head = { id: ++id, type: "row", title, collapsed: false, panels: [] };
    const top = y;
    const shown = row.map((one, i) => {
      const line = Math.floor(i * WIDTH / 24);
      return panel(one, ++id, (i * WIDTH) % 24, top + 1 + line * HEIGHT);
    });
    y = top + 1 + Math.ceil(row.length * WIDTH / 24) * HEIGHT;
    return [{ ...head, gridPos: { x: 0, y: top, w: 24, h: 1 } }, ...shown];
  });
  const job = variable("job", "Cluster", "label_values(pegasus_build_info, job)", {});
  const table = variable(
    "table",
    "Table",
    'label_values(pegasus_operation_seconds_count{job="$job"}, table)',
    { includeAll: true, multi: true, allValue: ".*", current: { text: "All", value: "$__all" } },
  );
  const dashboard = {
    uid: "pegasus",
    title: "pegasus",
    tags: ["pegasus"],
    schemaVersion: 39,
    refresh: "10s",
    time: { from: "now-1h", to: "now" },
    templating: {
      list: [
        { name: "source", label: "Prometheus", type: "datasource", query: "prometheus" },
        job,
        table,
      ],
    },
    panels,
  };
  return JSON.stringify(dashboard, undefined, 2) + "\n";
}

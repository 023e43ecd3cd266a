// One table: its size, traffic and load per partition, its placement and variables, and everything that can be done to it.

import { ChartGrid, CHARTS } from "../charts.js";
import { run } from "./api.js";
import {
  bytes,
  compact,
  element,
  foldedSection,
  link,
  numberCell,
  quiet,
  replace,
  section,
  shown,
  tableOf,
  wordsCell,
} from "./dom.js";
import { actionButton, formButton } from "./forms.js";
import { followOverview } from "./live_charts.js";

export const title = "Table";

/** Of more partitions, the busiest are shown. */
const BARS_MAX = 16;

export async function show(holder, [name = ""]) {
  const [tools, details] = [element("div"), element("div", { className: "page" })];
  const again = async () => {
    const parts = await detailsOf(name, () => void again());
    tools.replaceChildren(parts.tools);
    details.replaceChildren(...parts.sections);
  };
  await again();
  const [size, rows, health] = ["size", "rows", "partitions"]
    .map(figure);
  // It samples every partition, so it runs once, and does not hold up the page.
  run("count_data", { table: name }, { isLook: true }).then(
    ({ result }) =>
      rows.set(
        result.exact ? result.rows.toLocaleString("en-US") : `about ${compact(result.rows)}`,
      ),
    (error) => rows.set("unknown", error.message),
  );
  const charts = new ChartGrid([CHARTS.requests, CHARTS.latency], 180);
  const load = element("div");
  const live = followOverview("Traffic", { table: name, find: name }, (overview) => {
    const table = overview.tables.find((one) => one.name === name);
    if (table === undefined) throw new Error("the table does not exist any more");
    const healthy = table.partitions.filter(({ health }) => health === "healthy").length;
    size.set(bytes(table.bytes), "all replicas, at their last checkpoints");
    health.set(`${healthy} of ${table.partitions.length} healthy`);
    charts.show(overview.history);
    replace(load, ...loadOf(table.partitions, new Set(overview.hotspots.map(({ gpid }) => gpid))));
  });
  holder.replaceChildren(
    element("h2", { text: `Table ${name}`, className: "title" }),
    element("dl", { className: "figures" }, [size.element, rows.element, health.element]),
    element("section", {}, [live.heading, charts.element]),
    section("Load per partition, busiest first", [load], "load"),
    tools,
    details,
  );
  return () => {
    live.close();
    charts.close();
  };
}

/** A large number under its name. */
function figure(name) {
  const value = element("dd", { text: "…" });
  return {
    element: element("div", {}, [element("dt", { text: name }), value]),
    set(text, hint) {
      value.replaceChildren(text, ...hint ? [element("small", { text: hint })] : []);
    },
  };
}

function loadOf(partitions, hot) {
  const totalOf = (one) => (one.readsPerSecond ?? 0) + (one.writesPerSecond ?? 0);
  const sorted = partitions.toSorted((a, b) => totalOf(b) - totalOf(a));
  const most = totalOf(sorted[0]);
  if (most === 0) return [quiet("The table has no requests now.")];
  const all = sorted.reduce((sum, one) => sum + totalOf(one), 0);
  const bar = (rate, className) => {
    const made = element("i", { className });
    made.style.width = `${100 * (rate ?? 0) / most}%`;
    return made;
  };
  const rows = sorted.slice(0, BARS_MAX).map((one) => {
    const { partition, primary, readsPerSecond: reads, writesPerSecond: writes } = one;
    return {
      cells: [
        hot.has(partition) ? wordsCell(`${partition} ◆ hot`, "critical-text") : partition,
        primary === "" ? "-" : link(primary, `#server/${primary}`),
        ...[reads, writes].map((rate) => numberCell(rate === null ? "-" : compact(rate))),
        numberCell(`${Math.round(100 * totalOf(one) / all)} %`),
        element("td", { className: "share" }, [bar(reads, "reads"), bar(writes, "writes")]),
      ],
    };
  });
  const more = sorted.length - rows.length;
  return [
    tableOf(["partition", "primary", "reads/s", "writes/s", "share", ""], rows),
    ...more > 0 ? [quiet(`The other ${more} have at most as much load.`)] : [],
  ];
}

function toolsOf(name, replicas, again) {
  const gone = () => location.hash = "";
  return element("div", { className: "tools" }, [
    link("Browse rows", `#data/${encodeURIComponent(name)}`),
    formButton("Split…", "partition_split", { preset: { table: name, action: "start" } }),
    formButton("Back up…", "backup_app", { preset: { table: [name] } }),
    formButton("Copy rows…", "copy_data", {
      preset: { table: name, target: "", target_cluster: "" },
    }),
    formButton("Replica count…", "set_replica_count", {
      preset: { name, replica_count: replicas },
      done: again,
    }),
    formButton("Rename…", "rename", { preset: { old_name: name }, done: gone }),
    formButton("Grant…", "grant", { preset: { table: name, rights: "read" } }),
    formButton("Revoke…", "revoke", { preset: { table: name, rights: "read" } }),
    formButton("Compact…", "manual_compact", { preset: { table: name } }),
    link("Slow requests", `#slow?${new URLSearchParams({ table: name })}`),
    actionButton("Drop…", "drop", { name }, { done: gone }, "danger"),
  ]);
}

/** The parts of the page that change only through its buttons. */
async function detailsOf(name, again) {
  const [about, envs] = await Promise.all([
    run("app", { name, detailed: true }),
    run("get_app_envs", { table: name }),
  ]);
  const { partitions, nodes, ...facts } = about.result;
  const tools = toolsOf(name, facts.max_replica_count, again);
  const variables = Object.entries(envs.result ?? {}).map(([key, value]) => ({
    cells: [
      key,
      wordsCell(String(value)),
      actionButton("Remove…", "del_app_envs", { table: name, keys: [key] }, {
        question: `Remove the setting ${key} of table ${name}?`,
        done: again,
      }),
    ],
  }));
  const leads = (server) => server === "-" ? server : link(server, `#server/${server}`);
  const space = element("div", {}, [quiet("Loading…")]);
  // It asks every server, so a slow one must not hold up the page.
  run("disk_usage", { table: name }, { isLook: true }).then(
    ({ result }) => space.replaceChildren(usageOf(result)),
    (error) => space.replaceChildren(quiet(error.message)),
  );
  const sections = [
    foldedSection("Summary", [shown({
      ID: facts.app_id,
      partitions: facts.partition_count,
      "replicas per partition": facts.max_replica_count,
      "healthy partitions": facts.fully_healthy_partition_count,
      "unhealthy partitions": facts.unhealthy_partition_count,
      "unwritable partitions": facts.write_unhealthy_partition_count,
      "unreadable partitions": facts.read_unhealthy_partition_count,
    })]),
    foldedSection("Disk space", [space]),
    section("Settings", [
      tableOf(["setting", "value", ""], variables, "The table has no settings."),
      formButton("Change a setting…", "set_app_envs", { preset: { table: name }, done: again }),
    ]),
    foldedSection("Partitions", [
      tableOf(
        ["partition", "replicas", "primary", "secondaries"],
        partitions.map((one) => ({
          cells: [
            one.gpid,
            one.replica_count,
            leads(one.primary),
            one.secondaries.replaceAll(",", ", "),
          ],
        })),
      ),
    ]),
    foldedSection("Servers", [shown(nodes)]),
  ];
  return { tools, sections };
}

function usageOf([usage]) {
  return shown(
    usage && {
      "replicas counted": usage.replicas,
      live: bytes(usage.live),
      reclaimable: bytes(usage.reclaimable),
      log: bytes(usage.log),
      "reclamation lag": `${usage.lag_seconds} s`,
    },
  );
}

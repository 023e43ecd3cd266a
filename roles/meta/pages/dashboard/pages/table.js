// One table: its size, traffic and load per partition, its placement and variables, and everything that can be done to it.

import { ChartGrid, CHARTS } from "../charts.js";
import { problemItem } from "../views.js";
import { read } from "./api.js";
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
import { drawerOf, snapshotOf } from "./refresh.js";
import { timeText } from "./times.js";

export const title = "Table";

/** Of more partitions, the busiest are shown. */
const BARS_MAX = 16;
const DETAILS_MS = 5000;

export async function show(holder, [name = ""], _query, refresher) {
  const details = await detailsOf(name, refresher);
  const [size, rows, health] = ["size", "rows", "partitions"]
    .map(figure);
  // It samples every partition, so it runs once, and does not hold up the page.
  read("count_data", { table: name }).then(
    (result) =>
      rows.set(
        result.exact ? result.rows.toLocaleString("en-US") : `about ${compact(result.rows)}`,
        `at ${timeText(Date.now())}`,
      ),
    (error) => rows.set("unknown", error.message),
  );
  const charts = new ChartGrid([CHARTS.requests, CHARTS.latency], 180);
  const load = element("div");
  const hottest = { table: name, partition: 0 };
  const problems = element("ul", { className: "problems" });
  const drawProblems = drawerOf(problems, (own) => own.map(problemItem));
  const heading = followOverview(refresher, "Traffic", { table: name, find: name }, (overview) => {
    const table = overview.tables.find((one) => one.name === name);
    if (table === undefined) throw new Error("The table no longer exists");
    const healthy = table.partitions.filter(({ health }) => health === "healthy").length;
    size.set(bytes(table.bytes), "all replicas, at their last checkpoints");
    health.set(`${healthy} of ${table.partitions.length} healthy`);
    charts.show(overview.history);
    replace(load, ...loadOf(table.partitions, new Set(overview.hotspots.map(({ gpid }) => gpid))));
    const [busiest] = table.partitions.toSorted((a, b) => totalOf(b) - totalOf(a));
    const isWritten = busiest.writesPerSecond > busiest.readsPerSecond;
    Object.assign(hottest, { partition: busiest.index, hotkey_type: isWritten ? "write" : "read" });
    drawProblems(overview.problems.filter(({ text }) => text.split(/[:,]? /).includes(name)));
  });
  holder.replaceChildren(
    element("h2", { text: `Table ${name}`, className: "title" }),
    problems,
    element("dl", { className: "figures" }, [size.element, rows.element, health.element]),
    element("section", {}, [heading, charts.element]),
    section("Load per partition, busiest first", [
      load,
      formButton("Find the hot key…", "detect_hotkey", { preset: hottest }),
    ], "load"),
    ...details,
  );
  return () => charts.close();
}

/** A large number under its name. */
function figure(name) {
  const value = element("dd", { text: "…" });
  return {
    element: element("div", {}, [element("dt", { text: name }), value]),
    set(text, hint) {
      value.replaceChildren(
        element("span", { text }),
        ...hint ? [element("small", { text: hint })] : [],
      );
    },
  };
}

const totalOf = (one) => (one.readsPerSecond ?? 0) + (one.writesPerSecond ?? 0);

function loadOf(partitions, hot) {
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

function toolsOf(name, replicas) {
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
    }),
    formButton("Rename…", "rename", { preset: { old_name: name }, done: gone }),
    formButton("Grant…", "grant", { preset: { table: name, rights: "read" } }),
    formButton("Revoke…", "revoke", { preset: { table: name, rights: "read" } }),
    formButton("Compact…", "manual_compact", { preset: { table: name } }),
    link("Slow requests", `#slow?${new URLSearchParams({ table: name })}`),
    actionButton("Drop…", "drop", { name }, { done: gone }, "danger"),
  ]);
}

function settingsOf(name, settings) {
  const rows = Object.entries(settings).map(([key, value]) => ({
    cells: [
      key,
      wordsCell(String(value)),
      actionButton("Remove…", "del_app_envs", { table: name, keys: [key] }, {
        question: `Remove the setting ${key} of table ${name}?`,
      }),
    ],
  }));
  return tableOf(["setting", "value", ""], rows, "The table has no settings.");
}

function summaryOf(facts) {
  return shown({
    ID: facts.app_id,
    partitions: facts.partition_count,
    "replicas per partition": facts.max_replica_count,
    "healthy partitions": facts.fully_healthy_partition_count,
    "unhealthy partitions": facts.unhealthy_partition_count,
    "unwritable partitions": facts.write_unhealthy_partition_count,
    "unreadable partitions": facts.read_unhealthy_partition_count,
  });
}

function partitionsOf(partitions) {
  const rows = partitions.map(({ gpid, replica_count: replicas, primary, secondaries }) => ({
    cells: [
      gpid,
      replicas,
      primary === "-" ? primary : link(primary, `#server/${primary}`),
      secondaries.replaceAll(",", ", "),
    ],
  }));
  return tableOf(["partition", "replicas", "primary", "secondaries"], rows);
}

/** The buttons and the sections below the charts. Throws if there is no such table. */
async function detailsOf(name, refresher) {
  const part = (draw) => {
    const holder = element("div");
    return { holder, draw: drawerOf(holder, draw) };
  };
  const tools = part((replicas) => toolsOf(name, replicas));
  const settings = part((envs) => settingsOf(name, envs));
  const [summary, placement, servers] = [summaryOf, partitionsOf, shown].map(part);
  await refresher.every(DETAILS_MS, async () => {
    const { partitions, nodes, ...facts } = await read("app", { name, detailed: true });
    tools.draw(facts.max_replica_count);
    summary.draw(facts);
    placement.draw(partitions);
    servers.draw(nodes);
    settings.draw(await read("get_app_envs", { table: name }));
  });
  const usage = () => read("disk_usage", { table: name }).then(usageOf);
  return [
    tools.holder,
    foldedSection("Summary", [summary.holder]),
    foldedSection("Disk space", () => [snapshotOf(usage)]),
    section("Settings", [
      settings.holder,
      formButton("Change a setting…", "set_app_envs", { preset: { table: name } }),
    ]),
    foldedSection("Partitions", [placement.holder]),
    foldedSection("Servers", [servers.holder]),
  ];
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

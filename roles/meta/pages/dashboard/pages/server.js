// One replica server: its load and storage engine, whether it can be stopped, its disks, threads, replicas, logs and settings, and its maintenance.

import { ChartGrid, CHARTS } from "../charts.js";
import { problemItem } from "../views.js";
import { read } from "./api.js";
import {
  bytes,
  counted,
  element,
  foldedSection,
  input,
  link,
  namesText,
  numberCell,
  quiet,
  section,
  shown,
  tableOf,
  wordsCell,
} from "./dom.js";
import { actionButton, formButton } from "./forms.js";
import { followOverview } from "./live_charts.js";
import { drawerOf, snapshotOf } from "./refresh.js";

export const title = "Server";

const CHART_HEIGHT = 140;
/** Whether a server is safe to stop depends on all the others, so it is checked at this interval. */
const STOP_CHECK_MS = 2000;
const DISKS_MS = 10_000;

function stopText({ may_stop: may, alive, draining, would_stop: would = [], drain }) {
  if (!alive) return ["✖ The server is dead.", "critical-text"];
  const state = draining ? `${drain}. ` : "";
  if (may) return [`✔ ${state}Safe to stop: all partitions stay available.`, "good-text"];
  const left = namesText(
    would.map((one) => typeof one === "string" ? one : Object.values(one).join(" ")),
  );
  return [`▲ ${state}Not safe to stop: ${left} would become unavailable.`, "warning-text"];
}

export async function show(holder, [node = ""], _query, refresher) {
  const state = element("div");
  const drawState = drawerOf(state, ([text, className]) => element("p", { text, className }));
  void refresher.every(STOP_CHECK_MS, async () => {
    // A check that fails or is overdue must not leave an outdated verdict on the page.
    const checking = ["Checking whether the server can be stopped", "quiet"];
    const overdue = setTimeout(drawState, STOP_CHECK_MS, checking);
    try {
      drawState(stopText(await read("may_stop", { node })));
    } catch (error) {
      drawState([error.message, "quiet"]);
      throw error;
    } finally {
      clearTimeout(overdue);
    }
  });
  const { requests, latency, sync, cpu, memory, disk } = CHARTS;
  const load = new ChartGrid([requests, latency, sync, cpu, memory, disk], CHART_HEIGHT);
  const { backlog, stalls, amplification, cache } = CHARTS;
  const engine = new ChartGrid([backlog, stalls, amplification, cache], CHART_HEIGHT);
  const problems = element("ul", { className: "problems" });
  const drawProblems = drawerOf(problems, (own) => own.map(problemItem));
  const heading = followOverview(refresher, "Load", { server: node }, (overview) => {
    for (const grid of [load, engine]) grid.show(overview.serverHistory);
    drawProblems(overview.problems.filter(({ text }) => text.includes(`${node} `)));
  });
  holder.replaceChildren(
    element("h2", { text: `Server ${node}`, className: "title" }),
    problems,
    element("section", {}, [heading, load.element]),
    element("section", {}, [element("h2", { text: "Storage engine" }), engine.element]),
    state,
    toolsOf(node),
    ...sectionsOf(node, refresher),
  );
  return () => {
    for (const grid of [load, engine]) grid.close();
  };
}

function toolsOf(node) {
  return element("div", { className: "tools" }, [
    formButton("Drain…", "drain", { preset: { node } }),
    actionButton("Undrain", "undrain", { node }),
    actionButton("Exclude…", "exclude", { node }, {
      question: `Exclude ${node}? Its partitions are under-replicated until they are rebuilt.`,
    }),
    actionButton("Readmit", "readmit", { node }),
    formButton("Add a disk…", "add_disk", { preset: { server: node } }),
    formButton("Balance disks…", "disk_balance", { preset: { node } }),
    formButton("Change a setting…", "server_config", {
      preset: { list: node, words: ["NAME", "set", "VALUE"] },
    }),
    actionButton("Forget…", "forget_node", { node }, {
      question: `Permanently remove ${node} from the cluster?`,
      done: () => location.hash = "",
    }, "danger"),
  ]);
}

function sectionsOf(node, refresher) {
  const disks = element("div");
  const drawDisks = drawerOf(disks, disksOf);
  refresher.every(DISKS_MS, async () => drawDisks(await read("disk_capacity", { node })))
    .catch(({ message }) => disks.append(quiet(message)));
  const replicas = async () => {
    const [own, tables] = await Promise.all([read("disk_replica", { node }), read("ls")]);
    return replicasOf(own, new Map(tables.map((table) => [String(table.app_id), table.app_name])));
  };
  const remote = (command, word) =>
    read("remote_command", { command, arguments: [word], list: node });
  const metrics = (prefix) => remote("metrics", prefix).then(seriesOf);
  const folded = (title, load) => foldedSection(title, () => [snapshotOf(load)]);
  return [
    section("Disks", [disks]),
    section("Replicas by table", [snapshotOf(replicas)]),
    folded("Memory budgets", () => metrics("_memory_").then(memoryOf)),
    folded("Requests shed because of overload", () => metrics("pegasus_shed_").then(shedOf)),
    folded("Shards (threads)", () => read("shards", { node }).then(shardsOf)),
    folded("Log", () => remote("log", "200").then(logOf)),
    folded(
      "Settings",
      () => read("server_config", { list: node, words: ["list"] }).then(settingsOf),
    ),
  ];
}

function disksOf(disks) {
  const rows = disks.map((disk) => ({
    cells: [
      disk.disk,
      `${disk.state}`,
      disk.free === null ? "-" : `${bytes(disk.free)} (${disk.free_percent} %)`,
      String(disk.replicas),
      wordsCell(disk.path),
    ],
  }));
  return tableOf(["disk", "state", "free", "replicas", "path"], rows);
}

function shardsOf(threads) {
  return shown(threads.map((one) => ({
    ...one,
    data: bytes(one.data ?? 0),
    log: bytes(one.log ?? 0),
    heap: bytes(one.heap ?? 0),
  })));
}

/** One collapsed group for each table, the largest first. Its rows are drawn when it is opened. */
function replicasOf(replicas, names) {
  if (replicas.length === 0) return quiet("The server has no replicas.");
  const sizeOf = (own) => own.reduce((sum, one) => sum + one.bytes, 0);
  const indexOf = ({ partition }) => Number(partition.split(".")[1]);
  const tables = [...Map.groupBy(replicas, ({ partition }) => partition.split(".")[0])];
  const groups = tables.sort(([, a], [, b]) => sizeOf(b) - sizeOf(a)).map(([id, own]) => {
    const name = names.get(id);
    const primaries = own.filter(({ status }) => status === "primary").length;
    const summary = element("summary", {}, [
      element("b", { text: name ?? `table ${id}` }),
      ` ${counted(own.length, "replica")}, ${primaries} primary, ${bytes(sizeOf(own))}`,
    ]);
    const group = element("details", {}, [summary]);
    group.addEventListener("toggle", () => {
      const rows = own.toSorted((a, b) => indexOf(a) - indexOf(b)).map((one) => ({
        cells: [one.partition, wordsCell(one.status), one.disk, bytes(one.bytes)],
      }));
      if (name !== undefined) {
        group.append(link("Open the table", `#table/${encodeURIComponent(name)}`));
      }
      group.append(tableOf(["partition", "state", "disk", "size"], rows));
    }, { once: true });
    return group;
  });
  return element("div", { className: "groups" }, groups);
}

/** The values of metrics that have at most one label, by metric and label value. */
function seriesOf([{ output, error }]) {
  if (error) throw new Error(error);
  if (!output) throw new Error("This server's version does not report these figures.");
  const series = {};
  for (
    const [, name, label = "", value] of output.matchAll(/^(\w+)(?:\{\w+="(\w+)"\})? (\S+)$/gm)
  ) {
    (series[name] ??= {})[label] = Number(value);
  }
  return series;
}

function memoryOf(series) {
  const used = series.pegasus_memory_used_bytes;
  const rows = Object.entries(series.pegasus_memory_budget_bytes).map(([consumer, budget]) => {
    const percent = `${Math.round(100 * used[consumer] / budget)} %`;
    const share = used[consumer] > budget
      ? numberCell(`▲ ${percent}`, "warning-text")
      : numberCell(percent);
    return {
      cells: [consumer, numberCell(bytes(used[consumer])), numberCell(bytes(budget)), share],
    };
  });
  const resident = bytes(series.process_resident_memory_bytes[""]);
  const limit = bytes(series.pegasus_memory_limit_bytes[""]);
  return element("div", {}, [
    element("p", {
      text: `The process uses ${resident} of its limit of ${limit}, including the runtime.`,
    }),
    tableOf(["consumer", "used", "budget", "of budget"], rows),
  ]);
}

function shedOf(series) {
  const rows = Object.entries(series.pegasus_shed_requests_total)
    .map(([reason, count]) => ({ cells: [reason, numberCell(count.toLocaleString("en-US"))] }));
  return tableOf(["reason", "since the start"], rows);
}

/** The latest lines, with a field that leaves only those with a word. */
function logOf([{ output, error }]) {
  if (error) throw new Error(error);
  const lines = output.split("\n");
  const text = element("pre", { text: output, className: "log", attributes: { tabindex: 0 } });
  const name = "Filter log lines";
  const word = input({ type: "search", "aria-label": name, placeholder: name });
  word.addEventListener("input", () => {
    text.textContent = lines.filter((line) => line.includes(word.value)).join("\n");
  });
  // The newest lines are at the end.
  requestAnimationFrame(() => text.scrollTop = text.scrollHeight);
  return element("div", {}, [word, text]);
}

/** Lines "name = value" of the server's own account. */
function settingsOf(result) {
  const text = (Array.isArray(result) ? result : [result])
    .map((one) => typeof one === "string" ? one : Object.values(one).at(-1)).join("\n");
  const rows = text.split("\n").map((line) => line.split(" = ")).filter(([name]) => name)
    .map(([name, ...value]) => ({
      cells: [name, wordsCell(value.join(" = "))],
    }));
  return tableOf(["setting", "value"], rows, undefined, {
    drawnMax: Infinity,
    filter: "Filter settings",
  });
}

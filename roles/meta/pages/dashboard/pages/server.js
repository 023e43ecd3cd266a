// One replica server: whether it can be stopped, its disks, threads, replicas, logs and settings, and its maintenance.

import { run } from "./api.js";
import {
  bytes,
  element,
  input,
  namesText,
  quiet,
  section,
  shown,
  tableOf,
  wordsCell,
} from "./dom.js";
import { actionButton, formButton } from "./forms.js";

export const title = "Server";

/** What an operation answers, or why it does not: a dead server has no settings. */
async function part(operation, args, draw) {
  try {
    return draw((await run(operation, args, { isLook: true })).result);
  } catch (error) {
    return quiet(error.message);
  }
}

function stopText({ may_stop: may, alive, draining, would_stop: would = [], drain }) {
  if (!alive) return ["✖ The server is dead.", "critical-text"];
  const state = draining ? `The server is draining${drain ? `: ${drain}` : ""}. ` : "";
  if (may) return [`✔ ${state}Safe to stop: all partitions stay available.`, "good-text"];
  const left = namesText(
    would.map((one) => typeof one === "string" ? one : Object.values(one).join(" ")),
  );
  return [`▲ ${state}Not safe to stop: ${left} would become unavailable.`, "warning-text"];
}

export async function show(holder, [node = ""]) {
  const again = () => void show(holder, [node]);
  const diskCells = (disk) => [
    disk.disk,
    `${disk.state}`,
    disk.free === null ? "-" : `${bytes(disk.free)} (${disk.free_percent} %)`,
    String(disk.replicas),
    wordsCell(disk.path),
  ];
  const metrics = (prefix, draw) =>
    part(
      "remote_command",
      { command: "metrics", arguments: [prefix], list: node },
      (result) => draw(seriesOf(result)),
    );
  const parts = await Promise.all([
    part("may_stop", { node }, (result) => {
      const [text, className] = stopText(result);
      return element("p", { text, className });
    }),
    part(
      "disk_capacity",
      { node },
      (disks) =>
        tableOf(
          ["disk", "state", "free", "replicas", "path"],
          disks.map((disk) => ({ cells: diskCells(disk) })),
        ),
    ),
    part("shards", { node }, (threads) =>
      shown(threads.map((one) => ({
        ...one,
        data: bytes(one.data ?? 0),
        log: bytes(one.log ?? 0),
        heap: bytes(one.heap ?? 0),
      })))),
    part(
      "disk_replica",
      { node },
      (replicas) =>
        tableOf(
          ["partition", "state", "disk", "size"],
          replicas.map((one) => ({
            cells: [
              one.partition,
              wordsCell(one.status),
              one.disk,
              bytes(one.bytes),
            ],
          })),
        ),
    ),
    metrics("_memory_", memoryOf),
    metrics("pegasus_shed_", shedOf),
    part("remote_command", { command: "log", arguments: ["200"], list: node }, logOf),
    part("server_config", { list: node, words: ["list"] }, settingsOf),
  ]);
  const [state, disks, shards, replicas, memory, shed, log, settings] = parts;
  const tools = element("div", { className: "tools" }, [
    formButton("Drain…", "drain", {
      preset: { node, no_wait: true },
      done: again,
    }),
    actionButton("Undrain", "undrain", { node }, { done: again }),
    actionButton("Exclude…", "exclude", { node }, {
      question: `Exclude ${node}? Its partitions are under-replicated until they are rebuilt.`,
      done: again,
    }),
    actionButton("Readmit", "readmit", { node }, { done: again }),
    formButton("Add a disk…", "add_disk", { preset: { server: node }, done: again }),
    formButton("Balance disks…", "disk_balance", { preset: { node } }),
    formButton("Change a setting…", "server_config", {
      preset: { list: node, words: ["NAME", "set", "VALUE"] },
    }),
    actionButton("Forget…", "forget_node", { node }, {
      question: `Permanently remove ${node} from the cluster?`,
      done: () => location.hash = "",
    }, "danger"),
  ]);
  holder.replaceChildren(
    element("h2", { text: `Server ${node}`, className: "title" }),
    state,
    tools,
    section("Disks", [disks]),
    section("Memory", [memory]),
    section("Requests shed because of overload", [shed]),
    section("Shards (threads)", [shards]),
    section("Replicas", [replicas]),
    section("Log", [log]),
    section("Settings", [settings]),
  );
  // The end is what happened last.
  for (const text of holder.querySelectorAll(".log")) text.scrollTop = text.scrollHeight;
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

function number(text, className = "") {
  return element("td", { text, className: `number ${className}`.trim() });
}

function memoryOf(series) {
  const used = series.pegasus_memory_used_bytes;
  const rows = Object.entries(series.pegasus_memory_budget_bytes).map(([consumer, budget]) => {
    const percent = `${Math.round(100 * used[consumer] / budget)} %`;
    const share = used[consumer] > budget
      ? number(`▲ ${percent}`, "warning-text")
      : number(percent);
    return { cells: [consumer, number(bytes(used[consumer])), number(bytes(budget)), share] };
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
    .map(([reason, count]) => ({ cells: [reason, number(count.toLocaleString("en-US"))] }));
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

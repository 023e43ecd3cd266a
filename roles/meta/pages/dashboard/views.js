// How the overview looks: problems in words, servers, tables, the partition map, recent changes. Everything
// from the cluster enters the page as text, never as markup, so a table's name cannot be a script.

import { formButton } from "./pages/forms.js";
import {
  bytes,
  choice,
  compact,
  counted,
  duration,
  element,
  link,
  milliseconds,
  quiet,
  replace,
  tableOf,
  wordsCell,
} from "./pages/dom.js";
import { drawerOf } from "./pages/refresh.js";
import { timeText, withLocalTimes } from "./pages/times.js";

const LEVELS = {
  critical: { sign: "✖", word: "Critical" },
  warning: { sign: "▲", word: "Warning" },
  info: { sign: "●", word: "Note" },
};

const HEALTH = {
  healthy: { sign: "", word: "healthy" },
  degraded: { sign: "▲", word: "under-replicated" },
  unwritable: { sign: "!", word: "no writes" },
  unreadable: { sign: "✖", word: "no primary, no reads or writes" },
};

/** A cell is small: from so many partitions on, the map has more rows; on a narrow screen sooner. */
const COLUMNS_MAX = 16;
const CELL_PIXELS = 34;
const LETTER_PIXELS = 8;
const SERVERS_IN_MAP_MAX = 40;
/** Browsers need long for more. */
const CELLS_IN_MAP_MAX = 2000;
const PROBLEMS_MAX = 50;
/** Values from here on are marked. A sync this long makes a write a slow request. */
const SLOW_SYNC_MS = 100;
const STALLED_MS_PER_SECOND = 10;
/** A separate gateway reports at least every ten seconds. */
const SILENT_MS = 25_000;

/** 99.98 %: a share that is not whole never looks like it. */
function percent(share) {
  return `${Math.floor(share * 10_000) / 100} %`;
}

function find(selector) {
  return document.querySelector(selector);
}

function latencyText(value) {
  return value === null ? "-" : value.toFixed(value < 10 ? 2 : 0);
}

/** The line beside the name. */
export function showFacts({ cluster, leader, level, nodes, totals, availability }) {
  find("#cluster").textContent = cluster;
  const alive = nodes.filter((node) => node.alive).length;
  find("#facts").textContent = [
    `${alive} of ${counted(nodes.length, "server")} alive`,
    counted(totals.tables, "table"),
    counted(totals.partitions, "partition"),
    `leader ${leader}`,
    `level ${level}`,
    ...(availability.hour === null ? [] : [`available ${percent(availability.hour)} (last hour)`]),
  ].join(" · ");
}

/** A problem as an item of a list, with the button of its next step. */
export function problemItem({ level, text, action }) {
  const { sign, word } = LEVELS[level];
  return element("li", {}, [
    element("b", { text: `${sign} ${word}`, className: `${level}-text` }),
    ` ${withLocalTimes(text)} `,
    ...action
      ? [formButton(action.label, action.operation, { preset: action.args, isReady: true })]
      : [],
  ]);
}

const drawProblems = drawerOf(find("#verdict ul"), (problems) => {
  const more = problems.length - PROBLEMS_MAX;
  return [
    ...problems.slice(0, PROBLEMS_MAX).map(problemItem),
    ...(more > 0 ? [element("li", { text: `${more} more`, className: "quiet" })] : []),
  ];
});

/** Links to the dashboards of the standby meta servers, for when this one does not respond. */
export function showStandbys(metas) {
  const links = metas.filter(({ state, build }) => state === "standby" && build?.httpPort)
    .map(({ address, build }) => address.replace(/\d+$/, build.httpPort))
    .flatMap((host) => [" ", link(host, `//${host}/dashboard${location.hash}`)]);
  find("#standbys").replaceChildren(...links.length > 0 ? ["Other meta servers:", ...links] : []);
}

/** What is wrong. Without an overview the page is not up to date. */
export function showVerdict(problems, overview) {
  const worst = ["critical", "warning", "info"].find((level) =>
    problems.some((problem) => problem.level === level)
  );
  const verdict = find("#verdict");
  verdict.className = worst ?? "good";
  verdict.querySelector("h2").textContent = headline(problems, worst, overview);
  // Other pages show only the headline, and only if something is wrong.
  verdict.classList.toggle("urgent", worst === "critical" || worst === "warning");
  drawProblems(problems);
  // The servers are healthy with either addon, so this is not among the problems.
  const note = find("#engine-note");
  note.hidden = !overview?.storageEngine;
  note.textContent = note.hidden
    ? ""
    : `The slower LevelDB addon is in use, because the storage engine is ${overview.storageEngine}.`;
}

function headline(problems, worst, overview) {
  if (overview === undefined) return "✖ The cluster state is unknown";
  if (overview.nodes.length === 0) return "● No replica server has joined yet";
  if (worst === undefined) {
    const { nodes, totals: { partitions } } = overview;
    return `✔ Healthy: ${counted(nodes.length, "server")} alive, ${
      partitions === 0 ? "no tables yet" : `${counted(partitions, "partition")} with all members`
    }`;
  }
  const { sign } = LEVELS[worst];
  const number = problems.filter(({ level }) => level === worst).length;
  if (worst === "critical") {
    const { stopped } = overview.totals;
    const served = stopped === 0
      ? "all reads and writes work"
      : `${counted(stopped, "partition")} not fully served`;
    return `${sign} ${counted(number, "critical problem")}; ${served}`;
  }
  return worst === "warning"
    ? `${sign} Serving, with ${counted(number, "warning")}`
    : `${sign} Serving, with ${counted(number, "note")}`;
}

function version(build) {
  return build ? [build.version, build.commit].join(" ").trim() : "-";
}

/** Meta servers. */
export function showMetas({ metas, at }) {
  const rows = metas.map(({ address, state, build }) => {
    const isDead = state === "dead";
    const cells = [
      address,
      isDead ? wordsCell("✖ DEAD", "critical-text") : wordsCell(`✔ ${state}`, "good-text"),
      version(build),
      build ? age(Math.max(0, at - build.startedAt)) : "-",
      build?.residentBytes ? bytes(build.residentBytes) : "-",
    ];
    return { cells, className: isDead ? "dead" : "" };
  });
  replace(
    find("#metas .scroll"),
    tableOf(["server", "state", "version", "uptime", "memory"], rows),
  );
}

/** Replica servers. */
export function showServers({ nodes }) {
  const headings = ["server", "state", "primaries", "secondaries", "learners"];
  headings.push("data", "log", "disk used", "memory", "CPU", "errors/s");
  headings.push("sync P99", "stalls", "clock", "version");
  const rows = nodes.map((node) => {
    const { alive, numbers } = node;
    const state = stateCell(node);
    const told = numbers === null
      ? ["-", "-", disk(node), "-", "-", "-"].map((text) => nothing(text, alive))
      : [
        bytes(numbers.engineBytes),
        numbers.logFailed ? "✖ failed" : bytes(numbers.logBytes),
        disk(node),
        bytes(numbers.memoryBytes),
        numbers.cpu === null ? "-" : `${Math.round(numbers.cpu * 100)} %`,
        numbers.errorsPerSecond === null ? "-" : compact(numbers.errorsPerSecond),
      ];
    const secondaries = node.replicas - node.primaries;
    const counts = [node.primaries, secondaries, node.learners].map(String);
    const name = link(node.node, `#server/${node.node}`, "Charts, disks, replicas and settings");
    return {
      cells: [
        name,
        state,
        ...counts,
        ...told,
        ...waitCells(node),
        clockOffset(node),
        version(node.build),
      ],
      className: alive ? "" : "dead",
    };
  });
  replace(find("#servers .scroll"), tableOf(headings, rows));
}

/** The two things that a write waits for: the disk, and the storage engine. */
function waitCells({ latest }) {
  const cell = (value, limit, unit) => {
    if (value === null || value === undefined) return "-";
    const text = milliseconds(value) + unit;
    return value < limit ? text : element("td", { text: `▲ ${text}`, className: "warning-text" });
  };
  return [
    cell(latest?.syncP99Ms, SLOW_SYNC_MS, ""),
    cell(latest?.stalledMsPerSecond, STALLED_MS_PER_SECOND, "/s"),
  ];
}

/** The section is hidden if there are no gateways. */
export function showGateways({ gateways, nodes }) {
  find("#gateways").hidden = gateways.length === 0;
  const rate = (value) => value === null ? "-" : compact(value);
  const isReporting = ({ isEmbedded, host, ageMs }) =>
    isEmbedded ? nodes.some(({ node, alive }) => node === host && alive) : ageMs < SILENT_MS;
  const rows = gateways.map((gateway) => {
    const { address, host, isEmbedded, connections, commandsPerSecond, errorsPerSecond } = gateway;
    const place = element("td", { className: "words" }, [
      ...isEmbedded ? ["server ", link(host, `#server/${host}`)] : [host],
    ]);
    if (!isReporting(gateway)) {
      const state = wordsCell(`▲ no report for ${age(gateway.ageMs)}`, "warning-text");
      return { cells: [address, state, place, "-", "-", "-", "-"] };
    }
    const figures = [connections, commandsPerSecond, errorsPerSecond, gateway.errors].map(rate);
    return { cells: [address, wordsCell("✔ alive", "good-text"), place, ...figures] };
  });
  const headings = ["gateway", "state", "runs on", "connections", "commands/s", "errors/s"];
  replace(find("#gateways .scroll"), tableOf([...headings, "errors in total"], rows));
}

function clockOffset({ clockOffsetMs: ms, alive }) {
  if (ms === null) return nothing("-", alive);
  const size = Math.abs(ms) < 1000 ? `${Math.abs(ms)} ms` : duration(Math.abs(ms) / 1000);
  return `${ms < 0 ? "-" : "+"}${size}`;
}

function stateCell({ alive, draining, degradation, beaconAgeMs, numbers }) {
  if (!alive) return wordsCell(`✖ DEAD ${age(beaconAgeMs)}`, "critical-text");
  if (numbers?.logFailed) return wordsCell("✖ disk errors", "critical-text");
  if (degradation) {
    return wordsCell(`▲ ${degradation.state} (${degradation.cause})`, "warning-text");
  }
  return wordsCell(draining ? "✔ draining" : "✔ alive", "good-text");
}

function nothing(text, alive) {
  const title = alive ? "The server has not reported statistics yet" : "The server is dead";
  return element("td", { text, className: "quiet", title });
}

function disk({ diskTotalBytes, diskFreeBytes }) {
  if (diskTotalBytes === 0) return "-";
  const used = diskTotalBytes - diskFreeBytes;
  return `${bytes(used)} of ${bytes(diskTotalBytes)} (${
    Math.round(100 * used / diskTotalBytes)
  } %)`;
}

function age(ms) {
  const seconds = Math.round(ms / 1000);
  return seconds >= 172_800 ? `${Math.floor(seconds / 86_400)} d` : duration(seconds);
}

/** The tables that the charts can show. */
export function chooseTables(select, tables) {
  const names = ["", ...tables.map(({ name }) => name)];
  const shown = [...select.options].map(({ value }) => value);
  if (names.join("\n") === shown.join("\n")) return;
  const { value } = select;
  select.replaceChildren(...choice(names.map((name) => [name, name || "all tables"])));
  select.value = names.includes(value) ? value : "";
}

/** Tables with their rates, and how to find the others. */
export function showTables({ tables, totals }) {
  const all = totals.tables;
  find("#finder").hidden = tables.length === all && find("#find").value === "";
  find("#finder small").textContent = `${tables.length} of ${counted(all, "table")}`;
  const headings = ["table", "health", "reads/s", "P50 ms", "P99 ms", "writes/s", "P50 ms"];
  headings.push("P99 ms", "RCU/s", "WCU/s", "data");
  const rows = tables.map(({ name, partitions, rates, bytes: size }) => {
    const ill = partitions.filter(({ health }) => health !== "healthy").length;
    const isBad = partitions.some(({ health }) =>
      health === "unwritable" || health === "unreadable"
    );
    const [sign, className] = isBad ? ["✖", "critical-text"] : ["▲", "warning-text"];
    const health = ill === 0
      ? wordsCell("✔ healthy", "good-text")
      : wordsCell(`${sign} ${ill}/${partitions.length} not healthy`, className);
    const reads = [compact(rates.readsPerSecond), rates.readP50Ms, rates.readP99Ms];
    const writes = [compact(rates.writesPerSecond), rates.writeP50Ms, rates.writeP99Ms];
    const numbers = [...reads, ...writes].map((value) =>
      typeof value === "string" ? value : latencyText(value)
    );
    const units = [rates.readUnitsPerSecond, rates.writeUnitsPerSecond].map(compact);
    const about = link(
      name,
      `#table/${encodeURIComponent(name)}`,
      "Table details and actions",
    );
    return { cells: [about, health, ...numbers, ...units, bytes(size)] };
  });
  replace(find("#tables"), tableOf(headings, rows));
}

/** The map: a row for each server, a column for each partition, the role as a letter. */
export function showPartitions({ tables, totals, nodes, hotspots }) {
  const hot = new Set(hotspots.map(({ gpid }) => gpid));
  const legend = [
    ...["P primary", "S secondary", "L learner", "† member on a dead server"],
    "◆ hot partition",
    ...Object.values(HEALTH).filter(({ sign }) => sign !== "")
      .map(({ sign, word }) => `${sign} ${word}`),
  ];
  find("#partitions .legend").replaceChildren(
    ...legend.map((text) => element("span", { text, className: "quiet" })),
  );
  const holder = find("#partitions .scroll");
  // Beside the names of servers, which take half of the width at most.
  const longest = Math.max(0, ...nodes.map(({ node }) => node.length));
  const room = holder.clientWidth - Math.min(holder.clientWidth / 2, longest * LETTER_PIXELS);
  const columns = Math.min(COLUMNS_MAX, Math.floor(room / CELL_PIXELS) || 1);
  const rows = 1 + Math.min(nodes.length, SERVERS_IN_MAP_MAX);
  let [cells, drawn] = [0, 0];
  const maps = tables.flatMap((table) => {
    if (cells > CELLS_IN_MAP_MAX) return [];
    cells += rows * table.partitions.length;
    drawn++;
    const parts = [element("h3", { text: table.name })];
    for (let at = 0; at < table.partitions.length; at += columns) {
      parts.push(mapOf(table.partitions.slice(at, at + columns), nodes, hot));
    }
    return parts;
  });
  const more = totals.tables - drawn;
  const note = totals.tables === 0 ? "No tables yet" : `${counted(more, "more table")} not shown`;
  const last = more > 0 || totals.tables === 0 ? [quiet(note)] : [];
  replace(holder, ...maps, ...last);
}

function mapOf(partitions, nodes, hot) {
  const heads = partitions.map((partition) => {
    const { partition: id, health, index, ballot, readsPerSecond, writesPerSecond } = partition;
    const { sign, word } = HEALTH[health];
    const load = readsPerSecond === null
      ? ""
      : `, ${compact(readsPerSecond)} reads/s, ${compact(writesPerSecond)} writes/s`;
    const isHot = hot.has(id);
    const title = `${id}: ${word}, ballot ${ballot}${load}${isHot ? ", hot" : ""}`;
    const text = `${index}${sign}${isHot ? "◆" : ""}`;
    return element("td", { text, className: isHot ? `${health} hot` : health, title });
  });
  const rows = nodes.slice(0, SERVERS_IN_MAP_MAX).map(({ node, alive }) => {
    const cells = partitions.map((partition) => roleCell(partition, node, alive));
    const text = alive ? node : `✖ ${node} dead`;
    const className = alive ? "" : "critical-text";
    return element("tr", {}, [element("th", { text, className }), ...cells]);
  });
  const head = element("tr", {}, [element("th", { text: "partition" }), ...heads]);
  return element("table", { className: "map" }, [head, ...rows]);
}

function roleCell(partition, node, alive) {
  const { health, partition: id } = partition;
  const dead = alive ? "" : "†";
  if (partition.primary === node) {
    const title = `${id}: primary on ${node}`;
    return element("td", { text: `P${dead}`, className: `primary ${health}`, title });
  }
  if (partition.secondaries.includes(node)) {
    const title = `${id}: secondary on ${node}`;
    return element("td", { text: `S${dead}`, className: health, title });
  }
  if (partition.learners.includes(node)) {
    return element("td", { text: "L", className: "learner", title: `${id}: learner on ${node}` });
  }
  return element("td", { text: "·", className: "none" });
}

const MOVES = {
  movePrimary: "transfer primary role",
  copyPrimary: "copy primary",
  copySecondary: "copy secondary",
};

/** The same one all the time: it keeps the focus. */
const balanceNow = formButton("Balance now…", "balance");

/** What moves, and what would move next. */
export function showBalance({ balance, level }) {
  const { running, waitsFor, moving, next } = balance;
  const now = moving > 0
    ? `${counted(moving, "partition")} moving now. `
    : running
    ? "Running. "
    : level === "lively"
    ? "Continuous rebalancing is on. "
    : "";
  const plan = waitsFor !== ""
    ? `Rebalancing is blocked: ${waitsFor}.`
    : next.length === 0
    ? "The servers are balanced."
    : `${counted(next.length, "move")} in the next round.`;
  const isIdle = waitsFor === "" && next.length > 0 && !running && level !== "lively";
  find("#balance p").textContent = `${now}${plan} `;
  if (isIdle) find("#balance p").append(balanceNow);
  const rows = next.map(({ partition, kind, from, to }) => ({
    cells: [partition, MOVES[kind] ?? kind, from, to],
  }));
  const holder = find("#balance .scroll");
  if (rows.length === 0) replace(holder);
  else replace(holder, tableOf(["partition", "action", "from", "to"], rows));
}

const CHANGE_WORDS = {
  ASSIGN_PRIMARY: "became the first primary",
  UPGRADE_TO_PRIMARY: "became primary",
  PRIMARY_FORCE_UPDATE_BALLOT: "advanced the ballot",
  ADD_SECONDARY: "is being added as a secondary",
  ADD_SECONDARY_FOR_LB: "is being added as a secondary for rebalancing",
  UPGRADE_TO_SECONDARY: "became secondary",
  DOWNGRADE_TO_SECONDARY: "stepped down to secondary",
  DOWNGRADE_TO_INACTIVE: "is no longer a member",
  REMOVE: "was removed",
  DROP_PARTITION: "was dropped with its table",
};

const NODE_EVENTS = {
  nodeDead: { text: "Server is dead", bad: true },
  nodeLeft: { text: "Server was stopped" },
  nodeAlive: { text: "Server is alive" },
  nodeRestarted: { text: "Server restarted", bad: true },
  nodeExcluded: { text: "Server is excluded", bad: true },
  nodeFenced: { text: "Excluded server loses its lease", bad: true },
  nodeReadmitted: { text: "Server is readmitted" },
};

/** Changes of configurations and servers, newest first. */
export function showChanges({ changes }) {
  const rows = changes.map(({ at, event, details }) => {
    const { subject, text, bad } = changeWords(event, details);
    const cells = [timeText(at), text, subject];
    return { cells, className: bad ? "warning" : "" };
  });
  const none = "No changes since this meta server became leader.";
  replace(find("#changes .scroll"), tableOf(["time", "event", "subject"], rows, none));
}

function changeWords(event, details) {
  if (event === "table") {
    return { subject: String(details.name), text: `Table is ${details.status}` };
  }
  if (event === "level") {
    return { subject: "meta", text: `Function level is ${details.level}` };
  }
  if (event === "config") {
    const subject = [details.partition, details.table ?? []].flat().join(" ");
    const words = CHANGE_WORDS[details.change] ?? details.change;
    const bad = details.primary === "" || details.change === "DOWNGRADE_TO_INACTIVE";
    const isItself = details.primary === details.node;
    const primary = details.primary === "" ? ", no primary now" : `, primary ${details.primary}`;
    const text = `${details.node} ${words}${isItself ? "" : primary}, ballot ${details.ballot}`;
    return { subject, text, bad };
  }
  if (event === "leading") return { subject: "meta", text: "This meta server became leader" };
  if (event === "noCandidate") {
    const subject = String(details.partition ?? "");
    return { subject, text: "No replica can become primary", bad: true };
  }
  if (event in NODE_EVENTS) return { subject: String(details.node ?? ""), ...NODE_EVENTS[event] };
  const rest = Object.entries(details).map(([key, value]) => `${key} ${value}`).join(", ");
  return { subject: event, text: rest };
}

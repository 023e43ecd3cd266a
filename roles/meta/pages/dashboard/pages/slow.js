// Why requests were slow: what most of them waited for, and each with everything that it waited for, as lines of time.

import { request as ask } from "./api.js";
import { alertOf, choice, counted, element, labelled, quiet, section } from "./dom.js";
import { Refresher } from "./refresh.js";
import { timeText } from "./times.js";

export const title = "Slow requests";

const ASK_EVERY_MS = 5000;
const CAUSES_SHOWN = 5;
const HEADINGS = ["time", "latency", "operation", "partition", "key", "reason"];

function shownMs(ms) {
  if (ms < 9.95) return `${Math.round(ms * 10) / 10} ms`;
  return ms < 9999.5 ? `${Math.round(ms)} ms` : `${Math.round(ms / 100) / 10} s`;
}

/** A key as the shell shows it: text in quotes, or bytes as base64. */
function shownPart(part) {
  return typeof part === "string" ? JSON.stringify(part) : `base64 ${part.base64}`;
}

function shownKey({ hash_key: hashKey, sort_key: sortKey, redis_key: redis }) {
  if (redis !== undefined && !sortKey) return `db ${redis.database} ${shownPart(redis.name)}`;
  if (hashKey === null) return "-";
  const isWhole = sortKey === null || sortKey === "";
  return isWhole ? shownPart(hashKey) : `${shownPart(hashKey)} : ${shownPart(sortKey)}`;
}

/** A bar of a part of its line. */
function bar(part, className = "bar") {
  const made = element("i", { className });
  made.style.width = `${100 * part}%`;
  return made;
}

function causesOf({ causes, requests, missed, silent }) {
  const most = Math.max(...causes.map(({ ms }) => ms));
  const items = causes.slice(0, CAUSES_SHOWN).map(({ cause, count, ms }) => {
    const text = `${count} of ${requests.length} waited for ${cause}: ${shownMs(ms)} in total`;
    return element("li", {}, [bar(ms / most), element("span", { text })]);
  });
  if (requests.length === 0) {
    const rule =
      "Servers record requests that reach the slow-request threshold (100 ms by default).";
    items.push(
      element("li", { text: "No slow requests recorded" }),
      element("li", { text: rule, className: "quiet" }),
    );
  }
  if (missed > 0) {
    const text = `${missed} more exceeded the per-second trace limit and were only counted`;
    items.push(element("li", { text, className: "quiet" }));
  }
  for (const [node, reason] of Object.entries(silent)) {
    const text = `▲ ${node} did not respond: ${reason}`;
    items.push(element("li", { text, className: "warning-text" }));
  }
  return element("ol", { className: "causes" }, items);
}

/** Everything that a request waited for. */
function stagesOf({ ms, stages, client, user, rows, node, trace }) {
  const lines = stages.toSorted((a, b) => a.from - b.from).map((stage) =>
    element("div", { className: "stage" }, [
      element("div", {}, [bar(stage.from / ms, ""), bar(stage.ms / ms)]),
      element("span", { text: shownMs(stage.ms) }),
      element("span", { text: `for ${stage.cause}` }),
    ])
  );
  const about = [
    ...(client === "" ? [] : [`from ${client}`]),
    ...(user === "" ? [] : [`user ${user}`]),
    ...(rows > 1 ? [counted(rows, "row")] : []),
    `recorded by ${node}`,
    ...(trace === "" ? [] : [`trace ${trace}`]),
  ].join(", ");
  const all = [...lines, quiet(about)];
  return element("tr", {}, [element("td", { attributes: { colspan: HEADINGS.length } }, all)]);
}

function rowOf(request, toggle) {
  const { at, ms, operation, table, gpid, reason, error } = request;
  const cells = [
    [timeText(at), ""],
    [shownMs(ms), ""],
    [operation, "words"],
    [gpid === null ? "-" : `${table ?? "?"} ${gpid}`, "words"],
    [shownKey(request), "words key"],
    [error === null ? reason : `${reason}; ${error}`, "words"],
  ];
  return element(
    "tr",
    {
      className: "request",
      attributes: { tabindex: "0" },
      on: { click: toggle, keydown: ({ key }) => key === "Enter" && toggle() },
    },
    cells.map(([text, className], at) => {
      return element("td", { text, className, attributes: { "data-name": HEADINGS[at] } });
    }),
  );
}

/** @param opened Names of requests whose stages are shown */
function requestsOf(requests, opened) {
  const body = element("tbody");
  const draw = () => {
    body.replaceChildren(...requests.flatMap((request) => {
      const name = `${request.node} ${request.at} ${request.ms}`;
      const row = rowOf(request, () => {
        if (!opened.delete(name)) opened.add(name);
        draw();
      });
      return opened.has(name) ? [row, stagesOf(request)] : [row];
    }));
  };
  draw();
  const head = HEADINGS.map((text, at) => {
    return element("th", { text, className: at < 2 ? "" : "words", attributes: { scope: "col" } });
  });
  const parts = [element("thead", {}, [element("tr", {}, head)]), body];
  return element("table", { className: "rows" }, parts);
}

export async function show(holder, _words, query, refresher) {
  const table = choice([["", "all tables"]], "");
  const least = element("input", { attributes: { type: "number", min: "0", value: "0" } });
  const all = element("input", { attributes: { type: "checkbox" } });
  const causes = element("div");
  const requests = element("div");
  const opened = new Set();
  let wanted = query.get("table") ?? "";
  const look = async () => {
    const asked = new URLSearchParams({ min_ms: least.value || "0" });
    if (wanted !== "") asked.set("table", wanted);
    if (all.checked) asked.set("all", "");
    const answer = await ask(`/meta/slow_requests?${asked}`);
    const names = ["", ...answer.tables];
    if (names.join() !== Array.from(table.options, ({ value }) => value).join()) {
      table.replaceChildren(...choice(names.map((name) => [name, name || "all tables"]), wanted));
      // Options that move choose another one on their way.
      table.value = wanted;
    }
    if (!names.includes(wanted)) {
      requests.replaceChildren();
      return causes.replaceChildren(alertOf(`There is no table "${wanted}".`));
    }
    causes.replaceChildren(causesOf(answer));
    requests.replaceChildren(requestsOf(answer.requests, opened));
  };
  for (const control of [table, least, all]) {
    control.addEventListener("change", () => {
      wanted = table.value;
      Refresher.now();
    });
  }
  holder.replaceChildren(
    element("h2", { text: "Slow requests", className: "title" }),
    element("div", { className: "slow-choice" }, [
      labelled("Table", table),
      labelled("Minimum latency (ms)", least),
      labelled("Include sampled requests that were not slow", all),
    ]),
    section("Top causes", [causes]),
    section("Requests, newest first (click one to see its stages)", [requests]),
  );
  await refresher.every(ASK_EVERY_MS, look);
}

// The page's frame: which part of it the address names, who is logged in, and the loop that keeps the overview fresh.
// It asks the meta server every two seconds; when that does not answer, or another meta server leads now, the page says
// so instead of showing old numbers as if they were new.

import { ChartGrid, CHARTS } from "./charts.js";
import { fetchJson, logIn, logOut, lookWhoIsHere, onUser } from "./pages/api.js";
import { alertOf, button, element, link, quiet, timeText } from "./pages/dom.js";
import { formButton } from "./pages/forms.js";
import {
  chooseTables,
  showBalance,
  showChanges,
  showFacts,
  showGateways,
  showMetas,
  showPartitions,
  showServers,
  showTables,
  showVerdict,
} from "./views.js";

const ASK_EVERY_MS = 2000;
const ANSWER_MS_MAX = 5000;
/** Of more tables it shows those that need a look, and the largest. */
const TABLES_MAX = 50;

/**
 * Pages by their first word behind "#", in the order of the bar; those without a name are reached from others. A module
 * of pages/ has `title` and `show(holder, words, query)`, which may return what ends it.
 */
const PAGES = {
  data: { name: "Data", load: () => import("./pages/data.js") },
  backups: { name: "Backups", load: () => import("./pages/backups.js") },
  users: { name: "Users", load: () => import("./pages/users.js") },
  slow: { name: "Slow requests", load: () => import("./pages/slow.js") },
  tasks: { name: "Tasks", load: () => import("./pages/tasks.js") },
  operations: { name: "All commands", load: () => import("./pages/operations.js") },
  table: { load: () => import("./pages/table.js") },
  server: { load: () => import("./pages/server.js") },
};

const chosen = document.getElementById("table");
const range = document.getElementById("range");
const find = document.getElementById("find");
const freshness = document.getElementById("freshness");
const overview = document.getElementById("overview");
const verdict = document.getElementById("verdict");
const charts = new ChartGrid([CHARTS.requests, CHARTS.latency]);
document.getElementById("charts").append(charts.element);
let answeredAt = 0;
let timer;
/** A later question makes the answer to an earlier one stale. */
let questions = 0;

// ---- overview -------------------------------------------------------------------------------------------

/** Asks once. Throws with a reason in words. */
async function ask() {
  const query = new URLSearchParams({ minutes: range.value, tables: TABLES_MAX });
  if (find.value !== "") query.set("find", find.value);
  if (chosen.value !== "") query.set("table", chosen.value);
  const signal = AbortSignal.timeout(ANSWER_MS_MAX);
  const { response, answer } = await fetchJson(`/meta/overview?${query}`, { signal });
  if (response.status === 401) {
    await logIn();
    return await ask();
  }
  if (!response.ok) throw new Error(answer.error ?? `HTTP status ${response.status}`);
  return answer;
}

function show(answer) {
  showFacts(answer);
  showVerdict(answer.problems, answer);
  showMetas(answer);
  showServers(answer);
  chooseTables(chosen, answer.tables);
  showGateways(answer);
  charts.show(answer.history);
  showTables(answer);
  showPartitions(answer);
  showBalance(answer);
  showChanges(answer);
}

async function step() {
  clearTimeout(timer);
  const own = ++questions;
  try {
    const answer = await ask();
    if (own !== questions) return;
    show(answer);
    answeredAt = Date.now();
    freshness.className = "";
    freshness.textContent = `Updated ${timeText(answeredAt)}`;
    document.body.dataset.state = "shown";
  } catch (error) {
    if (own !== questions) return;
    const reason = error instanceof TypeError || error.name === "TimeoutError"
      ? "The meta server is not responding"
      : error.message;
    const since = answeredAt === 0 ? "" : `; the data below is from ${timeText(answeredAt)}`;
    freshness.className = "stale";
    freshness.textContent = "Not up to date";
    showVerdict([{ level: "critical", text: reason + since }]);
  }
  if (!overview.hidden) timer = setTimeout(step, ASK_EVERY_MS);
}

document.getElementById("make").append(
  formButton("New table…", "create", { preset: { partition_count: 8 }, done: () => void step() }),
);
for (const control of [chosen, range]) {
  control.addEventListener("change", () => {
    charts.show([]);
    void step();
  });
}

find.addEventListener("input", () => void step());

// ---- pages ----------------------------------------------------------------------------------------------

let end = () => {};
let turn = 0;

/** Shows what the address names. */
async function go() {
  const [path, search = ""] = location.hash.slice(1).split("?");
  const [name, ...words] = path.split("/").map(decodeURIComponent);
  const page = Object.hasOwn(PAGES, name) ? PAGES[name] : undefined;
  const own = ++turn;
  end();
  end = () => {};
  overview.hidden = verdict.hidden = page !== undefined;
  for (const place of document.querySelectorAll("#places a")) {
    const isHere = place.getAttribute("href") === (page === undefined ? "#" : `#${name}`);
    if (isHere) place.setAttribute("aria-current", "page");
    else place.removeAttribute("aria-current");
  }
  const holder = element("div", { className: "page" });
  const frame = document.getElementById("page");
  frame.replaceChildren(holder);
  frame.hidden = page === undefined;
  if (page === undefined) return await step();
  clearTimeout(timer);
  questions++;
  freshness.textContent = "";
  void ask().then(showFacts, () => {});
  holder.append(quiet("Loading"));
  try {
    const module = await page.load();
    document.title = `${module.title} · pegasus`;
    const shownIn = element("div", { className: "page" });
    const ended = await module.show(shownIn, words, new URLSearchParams(search));
    if (own !== turn) return ended?.();
    end = ended ?? end;
    holder.replaceWith(shownIn);
    document.body.dataset.state = "shown";
  } catch (error) {
    if (own !== turn) return;
    holder.replaceChildren(alertOf(error.message), button("Try again", () => void go()));
  }
}

const places = [
  ["Overview", "#"],
  ...Object.entries(PAGES).map(([key, { name }]) => [name, `#${key}`]),
];
document.getElementById("places").replaceChildren(
  ...places.filter(([name]) => name !== undefined).map(([name, address]) => link(name, address)),
);
onUser((user) => {
  const holder = document.getElementById("user");
  if (!user) holder.replaceChildren(button("Log in", () => void logIn().then(go, () => {})));
  else if (user.csrf_token === "") holder.replaceChildren();
  else {
    // The session has ended with the old password.
    const comeBack = () => void logIn("Log in with your new password").catch(() => {});
    const own = { preset: { user: user.user }, done: comeBack };
    holder.replaceChildren(
      `${user.user} `,
      ...(user.user.startsWith("@") ? [] : [formButton("Password…", "set_password", own), " "]),
      button("Log out", () => void logOut()),
    );
  }
});
addEventListener("hashchange", () => void go());
await lookWhoIsHere().catch(() => {});
void go();

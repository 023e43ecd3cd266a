// The page's frame: which part of it the address names, who is logged in, and the loop that keeps the overview fresh.
// It asks the meta server every two seconds; when that does not answer, or another meta server leads now, the page says
// so instead of showing old numbers as if they were new.

import { ChartGrid, CHARTS } from "./charts.js";
import { logIn, logOut, onUser, openDialog, request, whoIsHere } from "./pages/api.js";
import { alertOf, button, element, link, quiet } from "./pages/dom.js";
import { formButton } from "./pages/forms.js";
import { Refresher } from "./pages/refresh.js";
import {
  chooseTables,
  showBalance,
  showChanges,
  showFacts,
  showGateways,
  showMetas,
  showPartitions,
  showServers,
  showStandbys,
  showTables,
  showVerdict,
} from "./views.js";

const ASK_EVERY_MS = 2000;
/** On other pages, for the header. */
const HEADER_EVERY_MS = 5000;
/** Of more tables it shows those that need a look, and the largest. */
const TABLES_MAX = 50;

/**
 * Pages by their first word behind "#", in the order of the bar; those without a name are reached from others. A module
 * of pages/ has `title` and `show(holder, words, query, refresher)`, which may return what ends it.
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
const overview = document.getElementById("overview");
const charts = new ChartGrid([CHARTS.requests, CHARTS.latency]);
document.getElementById("charts").append(charts.element);
/** As the last overview listed them. */
let metas = [];

// ---- overview -------------------------------------------------------------------------------------------

/** Reads the overview, and updates what every page shows of it. */
async function readOverview(query) {
  try {
    const answer = await request(`/meta/overview?${new URLSearchParams(query)}`);
    metas = answer.metas;
    showFacts(answer);
    showVerdict(answer.problems, answer);
    showStandbys([]);
    return answer;
  } catch (error) {
    showVerdict([{ level: "critical", text: error.message }]);
    showStandbys(metas);
    throw error;
  }
}

const updateHeader = () => readOverview({ minutes: 1, tables: 1 });

async function updateOverview() {
  const answer = await readOverview({
    minutes: range.value,
    tables: TABLES_MAX,
    ...find.value !== "" && { find: find.value },
    ...chosen.value !== "" && { table: chosen.value },
  });
  if (overview.hidden) return;
  document.title = `pegasus ${answer.cluster}`;
  showMetas(answer);
  showServers(answer);
  chooseTables(chosen, answer.tables);
  showGateways(answer);
  charts.show(answer.history);
  showTables(answer);
  showPartitions(answer);
  showBalance(answer);
  showChanges(answer);
  document.body.dataset.state = "shown";
}

document.getElementById("make").append(
  formButton("New table…", "create", { preset: { partition_count: 8 } }),
);
for (const control of [chosen, range]) {
  control.addEventListener("change", () => {
    charts.show([]);
    Refresher.now();
  });
}

find.addEventListener("input", Refresher.now);

// ---- pages ----------------------------------------------------------------------------------------------

let end = () => {};

/** Shows what the address names. */
async function go() {
  const [path, search = ""] = location.hash.slice(1).split("?");
  const [name, ...words] = path.split("/");
  const page = Object.hasOwn(PAGES, name) ? PAGES[name] : undefined;
  const refresher = new Refresher();
  end();
  end = () => {};
  overview.hidden = page !== undefined;
  for (const place of document.querySelectorAll("#places a")) {
    const isHere = place.getAttribute("href") === (page === undefined ? "#" : `#${name}`);
    if (isHere) place.setAttribute("aria-current", "page");
    else place.removeAttribute("aria-current");
  }
  const frame = document.getElementById("page");
  frame.hidden = page === undefined;
  frame.replaceChildren();
  if (page === undefined) return void refresher.every(ASK_EVERY_MS, updateOverview);
  void refresher.every(HEADER_EVERY_MS, updateHeader);
  const [holder, loading] = [element("div", { className: "page" }), quiet("Loading")];
  frame.append(holder, loading);
  try {
    const module = await page.load();
    document.title = `${module.title} · pegasus`;
    const query = new URLSearchParams(search);
    const ended = await module.show(holder, words.map(decodeURIComponent), query, refresher);
    if (!refresher.isOpen) return ended?.();
    end = ended ?? end;
    document.body.dataset.state = "shown";
  } catch (error) {
    if (!refresher.isOpen) return;
    // The page's own updates end, because it is not shown.
    void new Refresher().every(HEADER_EVERY_MS, updateHeader);
    const again = button("Try again", () => void go());
    frame.replaceChildren(element("div", { className: "page" }, [alertOf(error.message), again]));
  } finally {
    loading.remove();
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
      button(
        "Log out",
        () =>
          void logOut().catch(({ message }) => openDialog("Log out", [alertOf(message)], "small")),
      ),
    );
  }
});
addEventListener("hashchange", () => void go());
await whoIsHere().catch(() => {});
void go();

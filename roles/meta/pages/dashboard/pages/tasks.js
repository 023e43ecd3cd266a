// Background tasks that are running or finished within the last hour, and the newest backups, whoever started them.

import { agree, follow, openDialog, read, request, whoIsHere } from "./api.js";
import { backupStateCell } from "./backups.js";
import {
  alertOf,
  button,
  bytes,
  duration,
  element,
  link,
  namesText,
  quiet,
  section,
  tableOf,
  wordsCell,
} from "./dom.js";
import { buttonCell } from "./forms.js";
import { outcomeHolder, outcomeOf, stateOf } from "./outcome.js";
import { drawerOf, Refresher } from "./refresh.js";
import { timeText, withLocalTimes } from "./times.js";

export const title = "Tasks";

const LOOK_MS = 2000;
/** Repositories may be remote. */
const BACKUPS_MS = 10_000;
const BACKUPS_MAX = 20;

/** @param endedAt Zero while it runs. */
function durationOf(startedAt, endedAt) {
  return duration(Math.max(0, (endedAt || Date.now()) - startedAt) / 1000);
}

/** A repository that fails does not hide the others. */
async function readBackups() {
  const problems = [];
  const lists = await Promise.all(
    (await read("backup_stores")).map((store) =>
      read("ls_backup", { backup_provider_type: store, all: true }).then(
        (backups) => backups.map((backup) => ({ ...backup, store })),
        (error) => (problems.push(`${store}: ${error.message}`), []),
      )
    ),
  );
  const backups = lists.flat().sort((a, b) => b.startedAt - a.startedAt).slice(0, BACKUPS_MAX);
  return { backups, problems };
}

function backupsOf({ backups, problems }) {
  const rows = backups.map((one) => ({
    cells: [
      wordsCell(namesText(one.tables.map(({ name }) => name))),
      backupStateCell(one),
      timeText(one.startedAt),
      one.policy || "-",
      bytes(one.bytesAll),
      link(one.store, `#backups/${encodeURIComponent(one.store)}`),
    ],
    className: one.state === "failed" ? "warning" : "",
  }));
  const headings = ["tables", "state", "started", "policy", "size", "repository"];
  return [tableOf(headings, rows, "No backups."), ...problems.map(alertOf)];
}

/** Shows a task until it ends; with `method` DELETE, it is stopped first. */
async function openTask({ id, operation }, method = "GET") {
  const holder = outcomeHolder();
  const dialog = openDialog(operation, [holder]);
  const show = (task) => holder.replaceChildren(...outcomeOf(task));
  try {
    show(await follow(await request(`/api/v1/tasks/${id}`, { method }), show, () => dialog.open));
  } catch (error) {
    holder.replaceChildren(alertOf(error.message));
  }
  Refresher.now();
}

function taskRow(task) {
  const { operation, state, progress, summary, notes, error } = task;
  const stop = async () => {
    if (await agree(`Stop the task "${operation}"?`, "Stop task")) await openTask(task, "DELETE");
  };
  const [, words, className] = stateOf(task);
  const details = error?.message ??
    (summary.replace(/^OK$/, "") || [progress, notes.at(-1)].filter(Boolean).join("; "));
  return {
    cells: [
      operation,
      wordsCell(words, className),
      timeText(task.started_at),
      task.duration,
      task.user || "-",
      wordsCell(withLocalTimes(details) || "-"),
      buttonCell([
        button("Details", () => openTask(task)),
        ...state === "running" ? [button("Stop…", stop)] : [],
      ]),
    ],
  };
}

export async function show(holder, _words, _query, refresher) {
  const [list, backups] = [element("div"), element("div", {}, [quiet("Reading")])];
  const headings = ["task", "state", "started", "duration", "user", "details", ""];
  const drawTasks = drawerOf(
    list,
    (tasks) => tableOf(headings, tasks.map(taskRow), "No background tasks."),
  );
  const drawBackups = drawerOf(backups, backupsOf);
  const user = await whoIsHere();
  holder.replaceChildren(
    element("h2", { text: "Tasks", className: "title" }),
    section("Last hour", [list]),
    ...user?.admin === false ? [] : [section("Newest backups", [backups])],
  );
  if (user?.admin !== false) {
    void refresher.every(BACKUPS_MS, async () => drawBackups(await readBackups()));
  }
  await refresher.every(LOOK_MS, async () => {
    const { tasks } = await request("/api/v1/tasks");
    drawTasks(tasks.map((one) => ({ ...one, duration: durationOf(one.started_at, one.ended_at) })));
  });
}

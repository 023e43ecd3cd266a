// Background tasks that are running or finished within the last hour, and the newest backups, whoever started them.

import { agree, fetchJson, logIn, run } from "./api.js";
import { backupStateCell } from "./backups.js";
import {
  button,
  bytes,
  duration,
  element,
  link,
  namesText,
  quiet,
  section,
  tableOf,
  timeText,
  wordsCell,
} from "./dom.js";

export const title = "Tasks";

const LOOK_MS = 2000;
const BACKUPS_MAX = 20;

/** @param endedAt Zero while it runs. */
function durationOf(startedAt, endedAt) {
  return duration(Math.max(0, (endedAt || Date.now()) - startedAt) / 1000);
}

/** Lists the repositories, which may be remote. A repository that fails does not hide the others. */
async function backupsOf() {
  const { result: stores } = await run("backup_stores", {}, { isLook: true });
  const problems = [];
  const lists = await Promise.all(
    stores.map((store) =>
      run("ls_backup", { backup_provider_type: store, all: true }, { isLook: true }).then(
        ({ result }) => result.map((backup) => ({ ...backup, store })),
        (error) => (problems.push(quiet(`${store}: ${error.message}`)), []),
      )
    ),
  );
  const backups = lists.flat().sort((a, b) => b.startedAt - a.startedAt).slice(0, BACKUPS_MAX);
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
  return {
    parts: [tableOf(headings, rows, "No backups."), ...problems],
    isRunning: backups.some(({ state }) => state === "running"),
  };
}

export async function show(holder) {
  const [list, backups] = [element("div"), element("div", {}, [quiet("Loading")])];
  let timer;
  let isClosed = false;
  const listBackups = async () => {
    if (isClosed) return;
    const { parts, isRunning } = await backupsOf().catch((error) => ({
      parts: [quiet(error.message)],
    }));
    backups.replaceChildren(...parts);
    if (isRunning) setTimeout(listBackups, LOOK_MS);
  };
  const look = async () => {
    clearTimeout(timer);
    const { response, answer } = await fetchJson("/api/v1/tasks");
    if (response.status === 401) {
      await logIn(answer.error.message);
      return await look();
    }
    const rows = answer.tasks.map((task) => {
      const { state, progress, error } = task;
      const end = async () => {
        if (!await agree(`Stop the task "${task.operation}"?`, "Stop task")) return;
        await fetchJson(`/api/v1/tasks/${task.id}`, { method: "DELETE" });
        await look();
      };
      const what = error?.message ?? (progress || task.notes.at(-1) || "");
      const cells = [
        task.operation,
        wordsCell(state),
        timeText(task.started_at),
        durationOf(task.started_at, task.ended_at),
        task.user || "-",
        wordsCell(what),
        state === "running" ? button("Stop…", end) : "",
      ];
      return { cells, className: state === "failed" ? "warning" : "" };
    });
    const headings = ["task", "state", "started", "duration", "user", "details", ""];
    list.replaceChildren(tableOf(headings, rows, "No background tasks."));
    timer = setTimeout(() => void look().catch(() => {}), LOOK_MS);
  };
  holder.replaceChildren(
    element("h2", { text: "Tasks", className: "title" }),
    section("Last hour", [list]),
    section("Newest backups", [backups]),
  );
  await look();
  void listBackups();
  return () => {
    isClosed = true;
    clearTimeout(timer);
  };
}

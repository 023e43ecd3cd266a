// What was asked for and takes long, or was done within the last hour.

import { agree, fetchJson, logIn } from "./api.js";
import { button, duration, element, section, tableOf, wordsCell } from "./dom.js";

export const title = "Tasks";

const LOOK_MS = 2000;

export async function show(holder) {
  const list = element("div");
  let timer;
  const look = async () => {
    clearTimeout(timer);
    const { response, answer } = await fetchJson("/api/v1/tasks");
    if (response.status === 401) {
      await logIn(answer.error.message);
      return await look();
    }
    const rows = answer.tasks.map((task) => {
      const { state, progress, error } = task;
      const since = duration((Date.now() - task.started_at) / 1000);
      const end = async () => {
        if (!await agree(`Stop the task "${task.operation}"?`, "Stop task")) return;
        await fetchJson(`/api/v1/tasks/${task.id}`, { method: "DELETE" });
        await look();
      };
      const what = error?.message ?? (progress || task.notes.at(-1) || "");
      const cells = [
        task.operation,
        wordsCell(state),
        `${since} ago`,
        task.user || "-",
        wordsCell(what),
        state === "running" ? button("Stop…", end) : "",
      ];
      return { cells, className: state === "failed" ? "warning" : "" };
    });
    const headings = ["task", "state", "started", "user", "details", ""];
    list.replaceChildren(tableOf(headings, rows, "No background tasks."));
    timer = setTimeout(() => void look().catch(() => {}), LOOK_MS);
  };
  holder.replaceChildren(
    element("h2", { text: "Tasks", className: "title" }),
    section("Last hour", [list]),
  );
  await look();
  return () => clearTimeout(timer);
}

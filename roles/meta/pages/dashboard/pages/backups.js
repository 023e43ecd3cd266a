// Backups in a store, tables that come out of them, and when new ones are made.

import { read } from "./api.js";
import {
  alertOf,
  bytes,
  choice,
  counted,
  element,
  labelled,
  namesText,
  section,
  shown,
  tableOf,
  wordsCell,
} from "./dom.js";
import { actionButton, buttonCell, formButton } from "./forms.js";
import { drawerOf } from "./refresh.js";
import { timeText, withLocalTimes } from "./times.js";

export const title = "Backups";

/** Repositories may be remote. */
const REFRESH_MS = 10_000;

/** The state of a backup, with the reason of a failure or a warning if it is not a consistent snapshot. */
export function backupStateCell({ state, cut, detail }) {
  if (state === "failed") return wordsCell(`failed: ${detail}`);
  if (state !== "done") return wordsCell(state, "", detail);
  if (cut !== "partition") return wordsCell(state, "good-text", detail);
  const reason = "Each partition has its own snapshot time";
  return wordsCell("done, but not a consistent snapshot", "warning-text", reason);
}

function backupRow(one, preset) {
  const { backup, state } = one;
  const tables = one.tables.map(({ name }) => name);
  const restore = { table: tables[0], timestamp: backup, new_app_name: `${tables[0]}_restored` };
  return {
    cells: [
      timeText(one.cutAt || one.startedAt),
      backupStateCell(one),
      wordsCell(namesText(tables)),
      bytes(one.bytesAll),
      buttonCell([
        ...state === "done"
          ? [formButton("Restore…", "restore_app", { preset: { ...preset, ...restore } })]
          : [],
        state === "running"
          ? actionButton("Cancel…", "cancel_backup", { backup }, {
            question: "Cancel this backup?",
          }, "danger")
          : actionButton("Remove…", "remove_backup", { ...preset, backup }, {}, "danger"),
      ]),
    ],
  };
}

function restoreRow(one) {
  const { restore, work, target, state, detail, skipped } = one;
  const percent = Math.floor(100 * one.bytesDone / Math.max(1, one.bytesAll));
  const words = state === "working"
    ? `running, ${percent} %`
    : skipped.length > 0
    ? `${state} without ${counted(skipped.length, "partition")}`
    : state;
  const question = "Cancel this restore?";
  return {
    cells: [
      timeText(one.startedAt),
      wordsCell(words, words === "done" ? "good-text" : state === "working" ? "" : "warning-text"),
      wordsCell(`${namesText(one.tables)} ${work === "restore" ? `→ ${target}` : "(only read)"}`),
      timeText(one.lacksSince || one.at),
      one.rows.toLocaleString("en-US"),
      wordsCell(withLocalTimes(detail)),
      buttonCell(
        state === "working"
          ? [actionButton("Cancel…", "cancel_restore", { restore }, { question }, "danger")]
          : [],
      ),
    ],
  };
}

export async function show(holder, [chosen = ""], _query, refresher) {
  const stores = await read("backup_stores");
  if (stores.length === 0) {
    const text =
      "No backup repository is configured. Add one with add_backup_store, under All commands.";
    return holder.append(element("p", { text }));
  }
  const store = chosen || stores[0];
  if (!stores.includes(store)) throw new Error(`There is no repository "${store}".`);
  const preset = { backup_provider_type: store };
  const choose = choice(stores, store);
  choose.addEventListener(
    "change",
    () => location.hash = `#backups/${encodeURIComponent(choose.value)}`,
  );
  const part = (title, operation, args, draw) => {
    const content = element("div");
    const redraw = drawerOf(content, draw);
    const first = refresher.every(REFRESH_MS, async () => redraw(await read(operation, args)));
    // One part that fails, or that the user may not see, does not hide the others.
    first.catch(({ message }) => content.append(alertOf(message)));
    return section(title, [content]);
  };
  holder.replaceChildren(
    element("h2", { text: "Backups", className: "title" }),
    element("div", { className: "tools" }, [
      labelled("Repository", choose),
      formButton("Back up…", "backup_app", { preset }),
      formButton("New backup policy…", "add_backup_policy", {
        preset: { policy_name: "nightly", app_ids: "*", start_time: "02:00", ...preset },
      }),
      formButton("Point-in-time restore…", "restore_app", {
        preset: { table: "", time: "", new_app_name: "", ...preset },
      }),
    ]),
    part("Backups in this repository", "ls_backup", { ...preset, all: true }, (backups) =>
      tableOf(
        ["time", "state", "tables", "size", ""],
        backups.map((one) => backupRow(one, preset)),
        "No backups yet.",
      )),
    part("Backup policies", "ls_backup_policy", {}, shown),
    part("Restores in the last week", "query_restore_status", {}, (restores) =>
      tableOf(
        ["started", "state", "tables", "as of", "rows", "details", ""],
        restores.map(restoreRow),
        "No restores.",
      )),
  );
}

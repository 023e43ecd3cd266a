// Backups in a store, tables that come out of them, and when new ones are made.

import { run } from "./api.js";
import {
  bytes,
  choice,
  element,
  labelled,
  namesText,
  section,
  shown,
  tableOf,
  timeText,
  wordsCell,
} from "./dom.js";
import { actionButton, buttonCell, formButton } from "./forms.js";

export const title = "Backups";

/** The state of a backup, with the reason of a failure or a warning if it is not a consistent snapshot. */
export function backupStateCell({ state, cut, detail }) {
  if (state === "failed") return wordsCell(`failed: ${detail}`);
  if (state !== "done") return wordsCell(state, "", detail);
  if (cut !== "partition") return wordsCell(state, "good-text", detail);
  const reason = "Each partition has its own snapshot time";
  return wordsCell("done, but not a consistent snapshot", "warning-text", reason);
}

export async function show(holder, [chosen = ""]) {
  const { result: stores, notes } = await run("backup_stores");
  if (stores.length === 0) {
    holder.replaceChildren(element("p", { text: notes.join(" ") }));
    return;
  }
  const store = stores.includes(chosen) ? chosen : stores[0];
  const again = () => void show(holder, [store]);
  const preset = { backup_provider_type: store };
  const choose = choice(stores, store);
  choose.addEventListener(
    "change",
    () => location.hash = `#backups/${encodeURIComponent(choose.value)}`,
  );
  const [backups, policies, restores] = await Promise.all([
    run("ls_backup", { ...preset, all: true }),
    run("ls_backup_policy"),
    run("query_restore_status"),
  ]);
  const rows = backups.result.map((one) => {
    const tables = one.tables.map(({ name }) => name);
    const isDone = one.state === "done";
    const restore = {
      table: tables[0],
      timestamp: one.backup,
      new_app_name: `${tables[0]}_restored`,
    };
    return {
      cells: [
        timeText(one.cutAt || one.startedAt),
        backupStateCell(one),
        wordsCell(namesText(tables)),
        bytes(one.bytesAll),
        buttonCell([
          ...(isDone
            ? [
              formButton("Restore…", "restore_app", {
                preset: { ...preset, ...restore },
                done: again,
              }),
            ]
            : []),
          one.state === "running"
            ? actionButton("Cancel…", "cancel_backup", { backup: one.backup }, {
              question: "Cancel this backup?",
              done: again,
            }, "danger")
            : actionButton("Remove…", "remove_backup", { ...preset, backup: one.backup }, {
              done: again,
            }, "danger"),
        ]),
      ],
    };
  });
  holder.replaceChildren(
    element("h2", { text: "Backups", className: "title" }),
    element("div", { className: "tools" }, [
      labelled("Repository", choose),
      formButton("Back up…", "backup_app", { preset, done: again }),
      formButton("New backup policy…", "add_backup_policy", {
        preset: { policy_name: "nightly", app_ids: "*", ...preset },
        done: again,
      }),
      formButton("Point-in-time restore…", "restore_app", {
        preset: { table: "", time: "", new_app_name: "", ...preset },
        done: again,
      }),
    ]),
    section("Backups in this repository", [
      tableOf(["time", "state", "tables", "size", ""], rows, "No backups yet."),
    ]),
    section("Backup policies", [shown(policies.result)]),
    section("Restores in the last week", [shown(restores.result)]),
  );
}

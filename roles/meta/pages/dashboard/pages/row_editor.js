// The dialog of one row. Invariants: a save changes only what the user changed, and nothing is saved or deleted if the row's
// value or expiry time has changed since it was opened.

import { agree, openDialog, read, run } from "./api.js";
import {
  alertOf,
  button,
  bytes,
  choice,
  duration,
  element,
  input,
  labelled,
  link,
  quiet,
  submitButton,
} from "./dom.js";
import { timeText } from "./times.js";
import {
  editedValue,
  editorForm,
  FORMS,
  isEditable,
  keyText,
  toBytes,
  typedKey,
  valueText,
} from "./value_text.js";

export const KEY_FIELD = { type: "text", autocomplete: "off", spellcheck: "false" };

const NO_HASH_KEY = "This row is read-only here, because a row without a hash key cannot be " +
  "changed conditionally. Use set or del under All commands.";

function factsOf({ value, ttl, expires_at: expiresAt }) {
  const expiry = ttl < 0
    ? "no expiry"
    : `expires ${timeText(expiresAt * 1000)}, in ${duration(ttl)}`;
  return `${bytes(toBytes(value).length)}, ${expiry}`;
}

/** Which servers keep a row. */
function placeOf(keys) {
  const holder = quiet("");
  read("hash", keys).then(({ app_id: id, partition_index: index, primary, secondaries }) => {
    const server = link(primary, `#server/${primary}`);
    server.addEventListener("click", () => holder.closest("dialog").close());
    const others = secondaries && `, secondaries on ${secondaries.replaceAll(",", ", ")}`;
    holder.replaceChildren(`Partition ${id}.${index}, primary on `, server, others);
  }, ({ message }) => holder.textContent = message);
  return holder;
}

/** The field of a value and the choice of its format. `typed()` returns the value, or throws if the text is not in the format. */
function valueFields(value, isReadOnly, problem) {
  const area = element("textarea", { attributes: { rows: 14, spellcheck: "false" } });
  const form = choice(FORMS, editorForm(value));
  const hint = quiet("");
  let [shownForm, shownText] = [];
  const typed = () => area.value === shownText ? value : editedValue(area.value, shownForm, value);
  const show = () => {
    shownForm = form.value;
    area.value = valueText(value, shownForm);
    shownText = area.value;
    const isLossy = !isEditable(value, shownForm);
    area.readOnly = isReadOnly || isLossy;
    hint.textContent = isLossy && !isReadOnly
      ? `Read-only, because this format would change other bytes. Edit the value as ${
        isEditable(value, "text") ? "text" : "hex"
      }.`
      : "";
  };
  form.addEventListener("change", () => {
    try {
      value = typed();
      problem.replaceChildren();
      show();
    } catch (error) {
      form.value = shownForm;
      problem.replaceChildren(alertOf(error.message));
    }
  });
  show();
  return { area, form, hint, typed };
}

/** Opens the row that `listed` has the keys of, or a new one without it. `changed` is called when the list is outdated. */
export async function openRow(table, listed, changed) {
  if (listed === undefined) return edit(table, undefined, undefined, changed);
  const keys = { table, hash_key: listed.hash_key, sort_key: listed.sort_key };
  try {
    const row = await read("get_row", keys);
    if (row !== null) return edit(table, keys, row, changed);
    changed();
    throw new Error("This row no longer exists.");
  } catch (error) {
    openDialog(`Row in ${table}`, [alertOf(error.message)], "small");
  }
}

/** Why a change was refused, and the row as it is now. */
async function conflictOf(keys, isNew, reopen) {
  const now = await read("get_row", keys);
  const cause = isNew
    ? "A row with these keys already exists"
    : `This row has ${now === null ? "expired or been deleted" : "changed"} since you opened it`;
  const alert = alertOf(`${cause}, so your change was not applied.`);
  return now === null ? [alert] : [
    alert,
    quiet(`It is now ${factsOf(now)}:`),
    element("pre", { text: valueText(now.value, editorForm(now.value)) }),
    button("Discard my changes and edit it", reopen),
  ];
}

function edit(table, keys, row, changed) {
  const isNew = row === undefined;
  const isReadOnly = keys?.hash_key === "";
  const key = (value = "") => input({ ...KEY_FIELD, readonly: !isNew }, keyText(value));
  const [hashKey, sortKey] = [key(keys?.hash_key), key(keys?.sort_key)];
  hashKey.required = isNew;
  const problem = element("div", { className: "outcome" });
  const { area, form, hint, typed } = valueFields(row?.value ?? "", isReadOnly, problem);
  const shownTtl = isNew || row.ttl < 0 ? "" : String(row.ttl);
  const placeholder = isNew ? "the table's default" : "no expiry";
  const ttl = input({ type: "number", min: 0, placeholder, readonly: isReadOnly }, shownTtl);
  const apply = async (changeOf) => {
    actions.disabled = true;
    try {
      const own = keys ??
        { table, hash_key: typedKey(hashKey.value), sort_key: typedKey(sortKey.value) };
      const change = changeOf();
      const isApplied = Object.keys(change).length === 0 ||
        (await run("edit_row", { ...own, version: row?.version, ...change })).ok;
      changed();
      if (isApplied) return dialog.close();
      const reopen = () => (dialog.close(), openRow(table, own, changed));
      problem.replaceChildren(...await conflictOf(own, isNew, reopen));
    } catch (error) {
      problem.replaceChildren(alertOf(error.message));
    } finally {
      actions.disabled = false;
    }
    if (!dialog.open) openDialog(`Row in ${table}`, [problem]);
  };
  const save = (event) => {
    event.preventDefault();
    void apply(() => ({
      ...JSON.stringify(typed()) !== JSON.stringify(row?.value) && { value: typed() },
      ...ttl.value !== shownTtl && { ttl: Number(ttl.value) },
    }));
  };
  const remove = async () => {
    const question = `Delete the row ${hashKey.value} : ${sortKey.value} of table ${table}?`;
    if (await agree(question, "Delete")) await apply(() => ({ delete: true }));
  };
  const actions = element("fieldset", { className: "buttons" }, [
    ...isNew ? [] : [button("Delete…", remove, "danger")],
    submitButton("Save"),
  ]);
  const pair = (...fields) => element("div", { className: "pair" }, fields);
  const dialog = openDialog(isNew ? `New row in ${table}` : `Row in ${table}`, [
    element("form", { on: { submit: save } }, [
      pair(labelled("Hash key", hashKey), labelled("Sort key", sortKey)),
      labelled("Value", area),
      hint,
      pair(
        labelled("Format", form),
        labelled("TTL in seconds", ttl, isNew ? "0 means no expiry" : factsOf(row)),
      ),
      ...isNew ? [] : [placeOf(keys)],
      problem,
      isReadOnly ? quiet(NO_HASH_KEY) : actions,
    ]),
  ], "large");
  (isNew ? hashKey : area).focus();
}

// Forms for operations, made from the description that the meta server gives of them: an operation that is new has its
// form already.

import { agree, describe, openDialog, run } from "./api.js";
import {
  alertOf,
  button,
  choice,
  element,
  input,
  labelled,
  quiet,
  shown,
  submitButton,
} from "./dom.js";

/** What the page does by itself. */
const HIDDEN = new Set(["yes"]);
/** Text of several lines. */
const LONG = new Set(["rows", "hash_keys"]);

/** Names to choose from, by what an argument is of. */
const NAMES = {
  table: async () => (await run("ls")).result.map((one) => one.app_name),
  node: async () => (await run("nodes")).result.map((one) => one.address),
  cluster: async () =>
    (await run("add_cluster", {}, { isLook: true })).result.map((one) => one.cluster),
};

/** Names that the original gave, in words of today. */
const WORDS = {
  app_id: "table ID",
  app_ids: "tables",
  app_name: "table",
  backup_provider_type: "repository",
  gpid: "partition",
  policy_name: "name",
  new_app_name: "name of the new table",
};

let lists = 0;

/** The element for an argument, the names that it offers, and how to read it if that is not its text. */
async function control(name, schema, value) {
  if (name === "backup_provider_type") {
    const { result: stores } = await run("backup_stores").catch(() => ({ result: [] }));
    return { made: choice(stores, value ?? stores[0]) };
  }
  if (schema.enum) return { made: choice([["", "-"], ...schema.enum], value ?? "") };
  const kind = schema.type;
  if (kind === "boolean") {
    const made = element("input", { attributes: { type: "checkbox" } });
    made.checked = value === true;
    return { made, read: () => made.checked || undefined };
  }
  if (LONG.has(name) || kind === "array") {
    const made = element("textarea", { attributes: { rows: 4 } });
    made.value = Array.isArray(value) ? value.join("\n") : value ?? "";
    if (kind !== "array") return { made };
    return { made, read: () => made.value === "" ? undefined : made.value.split("\n") };
  }
  const isSecret = name === "password";
  const type = isSecret ? "password" : kind === "integer" ? "number" : "text";
  const made = input({ type, autocomplete: isSecret ? "new-password" : "off" }, value ?? "");
  const names = await NAMES[schema["x-names"]]?.().catch(() => []);
  if (names === undefined || names.length === 0) return { made };
  const id = `names${++lists}`;
  made.setAttribute("list", id);
  const offered = names.map((one) => element("option", { attributes: { value: one } }));
  return { made, list: element("datalist", { attributes: { id } }, offered) };
}

/** What is wanted first, and what most people leave as it is. */
async function fieldsOf(schema, preset) {
  const [first, more] = [[], []];
  const readers = new Map();
  const required = new Set(schema.required ?? []);
  for (const [name, declared] of Object.entries(schema.properties)) {
    if (HIDDEN.has(name)) continue;
    const { made, list, read } = await control(name, declared, preset[name]);
    if (required.has(name)) made.required = true;
    readers.set(name, read ?? (() => made.value || undefined));
    const field = labelled(WORDS[name] ?? name.replaceAll("_", " "), made, declared.description);
    if (list !== undefined) field.append(list);
    const isFirst = required.has(name) || declared["x-argument"] || name in preset ||
      name === "password" || name === "backup_provider_type";
    (isFirst ? first : more).push(field);
  }
  return { first, more, readers };
}

/**
 * Opens the form of an operation. `preset` fills fields, `title` heads it, `done` hears the end with its answer; without
 * it the answer is shown. `isReady`: nothing is missing, it runs at once.
 */
export async function openForm(operation, { preset = {}, title, done, isReady = false } = {}) {
  const { paths } = await describe();
  const post = paths[`/${operation}`].post;
  const schema = post.requestBody.content["application/json"].schema;
  // The indented block and its caption are shell examples.
  const rules = (post.description ?? "").split(/\n.*\n\n {4}/)[0].replaceAll("\n", " ").trim();
  const { first, more, readers } = await fieldsOf(schema, preset);
  const status = element("div", { className: "outcome", attributes: { "aria-live": "polite" } });
  const submit = submitButton(title ?? "Run");
  const send = async (event) => {
    event.preventDefault();
    const args = {};
    for (const [name, read] of readers) if (read() !== undefined) args[name] = read();
    submit.disabled = true;
    const progress = (text) => status.replaceChildren(quiet(text));
    progress("Running");
    try {
      const answer = await run(operation, args, { progress });
      if (done !== undefined) {
        dialog.close("done");
        return done(answer);
      }
      const notes = answer.notes.map((text) => element("p", { text }));
      const head = element("p", {
        text: answer.ok ? "✔ Done" : "Not found, or condition not met",
        className: answer.ok ? "good-text" : "warning-text",
      });
      status.replaceChildren(head, shown(answer.result), ...notes);
    } catch (error) {
      status.replaceChildren(alertOf(error.message));
    } finally {
      submit.disabled = false;
    }
  };
  const children = [
    element("p", { text: post.summary }),
    ...(rules === "" ? [] : [quiet(rules)]),
    ...first,
    ...(more.length === 0
      ? []
      : [element("details", {}, [element("summary", { text: "More options" }), ...more])]),
    element("div", { className: "buttons" }, [button("Close", () => dialog.close()), submit]),
    status,
  ];
  const dialog = openDialog(title ?? operation, [
    element("form", { on: { submit: send } }, children),
  ]);
  (dialog.querySelector("form :is(input, select, textarea)") ?? submit).focus();
  if (isReady) dialog.querySelector("form").requestSubmit();
  return dialog;
}

/** A button that opens a form. */
export function formButton(text, operation, options = {}) {
  return button(text, () => void openForm(operation, { title: text.replace("…", ""), ...options }));
}

/**
 * A button that does something at once. What destroys something is asked about: by the operation itself, or by
 * `question`.
 */
export function actionButton(
  text,
  operation,
  args,
  { question, done = () => {} } = {},
  className = "",
) {
  const act = async () => {
    if (question !== undefined && !await agree(question)) return;
    made.disabled = true;
    try {
      done(await run(operation, args));
    } catch (error) {
      if (error.status === 0) return;
      openDialog("Error", [element("p", { text: error.message, className: "problem" })], "small");
    } finally {
      made.disabled = false;
    }
  };
  const made = button(text, () => void act(), className);
  return made;
}

/** Buttons in a cell of a table. */
export function buttonCell(buttons) {
  return element("td", {}, [element("div", { className: "buttons" }, buttons)]);
}

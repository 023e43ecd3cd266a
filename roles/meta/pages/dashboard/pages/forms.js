// Forms for operations, made from the description that the meta server gives of them: an operation that is new has its
// form already.

import { agree, describe, openDialog, read } from "./api.js";
import { alertOf, button, choice, element, input, labelled, quiet, submitButton } from "./dom.js";
import { outcomeHolder, perform, pin } from "./outcome.js";
import { shiftTimeOfDay, typedTime, ZONE } from "./times.js";

/** What the page does by itself. */
const HIDDEN = new Set(["yes"]);
/** Text of several lines. */
const LONG = new Set(["rows", "hash_keys"]);
/** Lists that are typed as words. The items of other lists may contain spaces, and are typed one per line. */
const WORD_LISTS = new Set(["arguments", "keys", "keys_and_values", "mutations", "table", "words"]);
/** Required arguments for which the empty text is a value. */
const MAY_BE_EMPTY = new Set(["sort_key", "value"]);
/** Times, with their conversion for the meta server. */
const TIMES = {
  time: { convert: typedTime, hint: `Such as 2030-01-31 17:05:09, in the time zone ${ZONE}` },
  start_time: {
    convert: (text) => shiftTimeOfDay(text, 1),
    hint: `Time of day as HH:MM, in the time zone ${ZONE}`,
  },
};

/** Names to choose from, by what an argument is of. */
const NAMES = {
  table: async () => (await read("ls")).map((one) => one.app_name),
  node: async () => (await read("nodes")).map((one) => one.address),
  cluster: async () => (await read("add_cluster")).map((one) => one.cluster),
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
  timestamp: "backup ID",
};

let lists = 0;

/** Splits at white space. Quotes keep a word together, and JSON extends to the end of its line. */
function wordsOf(text) {
  const words = text.matchAll(/"([^"]*)"(?!\S)|'([^']*)'(?!\S)|[[{].*\S|\S+/g);
  return Array.from(words, ([word, double, single]) => double ?? single ?? word);
}

function hintOf(name, { type, description }) {
  if (name in TIMES) return TIMES[name].hint;
  const text = description.replace(/; '' .*/, "");
  if (type !== "array") return text;
  return `${text} (${WORD_LISTS.has(name) ? "quote a word that has spaces" : "one per line"})`;
}

/** The element for an argument, the names that it offers, and how to read it if that is not its text. */
async function control(name, schema, value) {
  if (name === "backup_provider_type") {
    const stores = await read("backup_stores").catch(() => []);
    return { made: choice(stores, value ?? stores[0]) };
  }
  if (schema.enum) return { made: choice([["", "-"], ...schema.enum], value ?? "") };
  const kind = schema.type;
  if (kind === "boolean") {
    const made = element("input", { attributes: { type: "checkbox" } });
    const usual = schema.default === true;
    made.checked = value ?? (usual || name === "wait");
    return { made, typed: () => made.checked === usual ? undefined : made.checked };
  }
  if (LONG.has(name) || kind === "array") {
    const made = element("textarea", { attributes: { rows: 4 } });
    made.value = Array.isArray(value) ? value.join(" ") : value ?? "";
    if (kind !== "array") return { made };
    const split = WORD_LISTS.has(name) ? wordsOf : (text) => text.replace(/\n$/, "").split("\n");
    return { made, typed: () => made.value === "" ? undefined : split(made.value) };
  }
  const isSecret = name === "password";
  const type = isSecret ? "password" : kind === "integer" ? "number" : "text";
  const made = input({ type, autocomplete: isSecret ? "new-password" : "off" }, value ?? "");
  if (name in TIMES) {
    return { made, typed: () => made.value === "" ? undefined : TIMES[name].convert(made.value) };
  }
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
    const { made, list, typed } = await control(name, declared, preset[name]);
    const empty = required.has(name) && MAY_BE_EMPTY.has(name) ? "" : undefined;
    made.required = required.has(name) && empty === undefined;
    readers.set(name, typed ?? (() => made.value || empty));
    const field = labelled(WORDS[name] ?? name.replaceAll("_", " "), made, hintOf(name, declared));
    if (list !== undefined) field.append(list);
    const isFirst = required.has(name) || declared["x-argument"] || name in preset ||
      name === "password" || name === "backup_provider_type";
    (isFirst ? first : more).push(field);
  }
  const argsOf = () => {
    const args = Object.fromEntries([...readers].map(([name, typed]) => [name, typed()]));
    // Only a start can be waited for.
    if ((args.action ?? "start") !== "start") delete args.wait;
    return args;
  };
  return { first, more, argsOf };
}

/**
 * Opens the form of an operation. `preset` fills fields, and `title` heads it. `done` is called after a success, and `save`
 * receives the result and the arguments instead of their being shown. `isReady`: nothing is missing, so it runs at once.
 */
export async function openForm(operation, options = {}) {
  try {
    await showForm(operation, (await describe()).paths[`/${operation}`], options);
  } catch (error) {
    openDialog(options.title ?? operation, [alertOf(error.message)], "small");
  }
}

async function showForm(operation, { get, post }, { preset = {}, title, done, save, isReady }) {
  const schema = post.requestBody.content["application/json"].schema;
  // The indented block and its caption are shell examples, and the page itself asks for confirmation.
  const rules = (post.description ?? "").split(/\n.*\n\n {4}/)[0]
    .replace(/^(If the operation is destructive|Available only in the shell).*/gm, "")
    .replaceAll("\n", " ").trim();
  const { first, more, argsOf } = await fieldsOf(schema, preset);
  const status = outcomeHolder();
  const submit = submitButton(title ?? "Run");
  const send = async (event) => {
    event.preventDefault();
    let args;
    submit.disabled = true;
    const task = await perform(operation, () => args = argsOf(), status, { showsResult: !save });
    submit.disabled = false;
    if (task === undefined) return;
    // The form of a button's change has served its purpose, and a second Enter would repeat the change.
    const isChange = get === undefined && !args.dry_run && args.action !== "query";
    if (dialog.open && title !== undefined && (isChange || save)) dialog.close("done");
    save?.(task.result, args);
    done?.();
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
  dialog.addEventListener("close", () => {
    if (submit.disabled || dialog.returnValue === "done") pin(title ?? operation, status);
  });
  (dialog.querySelector("form :is(input, select, textarea)") ?? submit).focus();
  if (isReady) dialog.querySelector("form").requestSubmit();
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
  { question, done } = {},
  className = "",
) {
  const act = async () => {
    if (question !== undefined && !await agree(question)) return;
    made.disabled = true;
    const status = outcomeHolder();
    pin(`${text.replace("…", "")}: ${Object.values(args).join(" ")}`, status);
    const task = await perform(operation, args, status);
    made.disabled = false;
    if (task !== undefined) done?.();
  };
  const made = button(text, () => void act(), className);
  return made;
}

/** Buttons in a cell of a table. */
export function buttonCell(buttons) {
  return element("td", {}, [element("div", { className: "buttons" }, buttons)]);
}

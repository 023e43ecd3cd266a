// The data page of a Redis table: its keys as applications see them, and the contents of one key.

import { openDialog, read } from "./api.js";
import {
  button,
  bytes,
  choice,
  counted,
  element,
  input,
  labelled,
  quiet,
  submitButton,
  tableOf,
  ttlText,
} from "./dom.js";
import { keepInAddress, pagedList, valuesOf } from "./paged_list.js";
import { bestForm, FORMS, keyText, toBytes, typedKey, valueText } from "./value_text.js";

const PAGE = 50;
const ALL = ["", "all"];
const DATABASES = Array.from({ length: 16 }, (_, number) => String(number));
const TYPES = ["string", "hash", "list", "set", "zset", "stream"];
const UNITS = {
  hash: ["field", "fields"],
  list: ["element", "elements"],
  set: ["member", "members"],
  zset: ["member", "members"],
  stream: ["entry", "entries"],
};

const cell = (text, className) => element("td", { text, className });
const nameText = (key) => keyText(key) || "(empty)";

function sizeText({ type, size }) {
  return type in UNITS
    ? `${size.toLocaleString("en-US")} ${UNITS[type][size === 1 ? 0 : 1]}`
    : bytes(size);
}

/** Shows the keys that the address selects: #data/TABLE?match=...&database=...&type=... */
export async function showKeys(holder, table, query, { chooser, tools }) {
  const fields = {
    match: input(
      { type: "text", placeholder: "user:*", autocomplete: "off", spellcheck: "false" },
      query.get("match") ?? "",
    ),
    database: choice([ALL, ...DATABASES], query.get("database")),
    type: choice([ALL, ...TYPES], query.get("type")),
  };
  const readKeys = async (filter, next, isWanted) => {
    if (holder.isConnected) keepInAddress(table, { view: "keys", ...filter });
    const { match, database, type } = filter;
    const args = { table, type, database, match: match && typedKey(match) };
    const keys = [];
    do {
      const result = await read("redis_keys", {
        ...args,
        after: next,
        max_count: PAGE - keys.length,
      });
      keys.push(...result.keys);
      next = result.next;
    } while (next && keys.length < PAGE && isWanted());
    return { keys, next };
  };
  const { load, parts } = pagedList("Keys", {
    filter: () => valuesOf(fields),
    read: readKeys,
    draw: ({ keys }) => [
      counted(keys.length, "key"),
      tableOf(
        ["key", "database", "type", "value", "size", "TTL"],
        keys.map((key) => keyRow(table, key)),
        "No keys found. Use * to match a part of a name.",
      ),
    ],
  });
  const search = (event) => {
    event.preventDefault();
    void load(0);
  };
  for (const select of [fields.database, fields.type]) select.addEventListener("change", search);
  holder.append(
    element("form", { className: "tools", on: { submit: search } }, [
      labelled("Table", chooser),
      labelled("Key or pattern", fields.match),
      labelled("Database", fields.database),
      labelled("Type", fields.type),
      submitButton("Search"),
    ]),
    element("div", { className: "tools" }, tools),
    ...parts,
  );
  await load(0);
}

function keyRow(table, key) {
  const { preview, size } = key;
  return {
    cells: [
      element("td", { className: "key" }, [
        button(nameText(key.key), () => openKey(table, key), "link"),
      ]),
      cell(String(key.database)),
      cell(key.type),
      cell(
        preview === null ? "-" : keyText(preview) + (toBytes(preview).length < size ? "…" : ""),
        "value",
      ),
      cell(sizeText(key), "number"),
      cell(ttlText(key.ttl), "number"),
    ],
  };
}

/** A value in a form; "" = the one that suits it. As text, binary data has escapes, so that the words in it can be read. */
function contentText(value, form) {
  if (typeof value !== "string" && form !== "hex") return keyText(value);
  const text = valueText(value, form || bestForm(value));
  return text.replace(/(?![\t\r\n])\p{Cc}/gu, keyText);
}

function contentsOf({ type, columns, rows }, form) {
  if (type === "string") return element("pre", { text: contentText(rows[0][1].value, form) });
  if (rows.length === 0) return quiet("No elements.");
  const cellOf = ({ value, bytes: size }, at) => {
    if (columns[at] === "TTL") return cell(ttlText(Number(value)), "number");
    if (["index", "ID", "score"].includes(columns[at])) return cell(value, "key");
    const text = columns[at] === "field" ? keyText(value) : contentText(value, form || "text");
    return cell(text + (toBytes(value).length < size ? `… (${bytes(size)})` : ""), "content");
  };
  return tableOf(columns, rows.map((row) => ({ cells: row.map(cellOf) })), undefined, {
    drawnMax: Infinity,
  });
}

function openKey(table, { key, database }) {
  const form = choice([["", "automatic"], ...FORMS], "");
  const { load, parts } = pagedList("Contents", {
    read: (_filter, after) => read("redis_value", { table, key, database, after, max_count: PAGE }),
    draw: (page) => [
      `Database ${database}, ${page.type}, ${sizeText(page)}, ${page.ttl < 0 ? "" : "TTL "}${
        ttlText(page.ttl)
      }`,
      contentsOf(page, form.value),
    ],
  });
  form.addEventListener("change", () => load());
  openDialog(nameText(key), [
    element("div", { className: "tools" }, [labelled("Values as", form)]),
    ...parts,
  ], "large contents");
  void load(0);
}

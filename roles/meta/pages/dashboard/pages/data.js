// The rows of a table, a page at a time, by hash key and range of sort keys.

import { read, whoIsHere } from "./api.js";
import {
  alertOf,
  button,
  bytes,
  choice,
  counted,
  element,
  input,
  labelled,
  link,
  quiet,
  submitButton,
  tableOf,
  ttlText,
} from "./dom.js";
import { formButton } from "./forms.js";
import { keepInAddress, pagedList, valuesOf } from "./paged_list.js";
import { showKeys } from "./redis_keys.js";
import { KEY_FIELD, openRow } from "./row_editor.js";
import { FORMS, keyText, toBytes, typedKey, valueText } from "./value_text.js";

export const title = "Data";

/** Of each value in the list. */
const SHOWN_BYTES = 200;

/** Shows the table that the address names: #data/TABLE?view=rows or keys. A Redis table is shown as keys by default. */
export async function show(holder, [name = ""], query) {
  const tables = (await read("ls")).map((one) => one.app_name);
  const readable = (await whoIsHere())?.readable_tables ?? [];
  const table = name || (readable.find((one) => !one.startsWith("__")) ?? readable[0]);
  if (table === undefined) {
    const text = tables.length === 0 ? "No tables yet." : "You may not read any table.";
    return holder.append(element("p", { text }));
  }
  const chooser = choice(tables.filter((one) => readable.includes(one)), table);
  chooser.addEventListener(
    "change",
    () => location.hash = `#data/${encodeURIComponent(chooser.value)}`,
  );
  if (!tables.includes(table)) {
    const tools = element("div", { className: "tools" }, [labelled("Table", chooser)]);
    return holder.append(tools, alertOf(`There is no table "${table}".`));
  }
  const settings = await read("get_app_envs", { table });
  const isRedis = Object.keys(settings).some((name) => name.startsWith("redis."));
  const showsKeys = query.has("view")
    ? query.get("view") === "keys"
    : isRedis && !["key", "prefix", "from", "to"].some((name) => query.has(name));
  const path = encodeURIComponent(table);
  const tools = [
    formButton("Download…", "export", { preset: { table, format: "csv" }, save: download }),
    showsKeys
      ? link("Show stored rows", `#data/${path}?view=rows`)
      : link("Show as Redis keys", `#data/${path}?view=keys`),
    link(`About ${table}`, `#table/${path}`),
  ];
  await (showsKeys ? showKeys : showRows)(holder, table, query, { chooser, tools, isRedis });
}

/** The arguments of `rows` for what the user has selected. The server refuses sort keys without a hash key. */
function argumentsOf({ key, from, to, prefix, rows }) {
  if (key !== undefined && prefix !== undefined) {
    throw new Error("Enter a hash key or a hash key prefix, but not both");
  }
  const [hashKey, start, stop, pattern] = [key, from, to, prefix].map((one) =>
    one && typedKey(one)
  );
  return { hash_key: hashKey, start, stop, hash_key_prefix: pattern, max_count: rows };
}

/** Shows the rows that the address selects: #data/TABLE?key=...&from=...&to=...&prefix=... */
async function showRows(holder, table, query, { chooser, tools: common, isRedis }) {
  const field = (key) => input(KEY_FIELD, query.get(key) ?? "");
  const fields = {
    key: field("key"),
    from: field("from"),
    to: field("to"),
    prefix: field("prefix"),
    rows: choice(["20", "50", "200", "1000"], query.get("rows") ?? "50"),
  };
  const form = choice(FORMS, query.get("as") ?? "text");
  const reload = () => void load();
  const rowOf = (row) => {
    const open = button(
      keyText(row.hash_key) || "(empty)",
      () => openRow(table, row, reload),
      "link",
    );
    open.title = "Open this row";
    const value = valueText(row.value, form.value);
    const isCut = row.bytes > SHOWN_BYTES || value.length > SHOWN_BYTES;
    const cell = (text, className) => element("td", { text, className });
    return {
      cells: [
        element("td", { className: "key" }, [open]),
        cell(keyText(row.sort_key), "key"),
        cell(value.slice(0, SHOWN_BYTES) + (isCut ? "…" : ""), "value"),
        cell(bytes(row.bytes), "number"),
        cell(ttlText(row.ttl), "number"),
      ],
    };
  };
  const { load, parts } = pagedList("Rows", {
    filter: () => valuesOf(fields),
    read(filter, after) {
      if (holder.isConnected) keepInAddress(table, { view: "rows", ...filter, as: form.value });
      return read("rows", { table, ...argumentsOf(filter), value_bytes: SHOWN_BYTES, after });
    },
    draw: ({ rows }) => [
      rows.length === 0 ? "No rows found." : counted(rows.length, "row"),
      tableOf(["hash key", "sort key", "value", "size", "TTL"], rows.map(rowOf), undefined, {
        drawnMax: Infinity,
      }),
    ],
  });
  const submit = (event) => {
    event.preventDefault();
    void load(0);
  };
  for (const select of [form, fields.rows]) select.addEventListener("change", reload);
  const search = element("form", { className: "tools", on: { submit } }, [
    labelled("Table", chooser),
    labelled("Hash key", fields.key),
    labelled("Sort keys from", fields.from),
    labelled("up to", fields.to),
    labelled("Hash key prefix", fields.prefix),
    submitButton("Search"),
  ]);
  const tools = element("div", { className: "tools" }, [
    labelled("Values as", form),
    labelled("Rows", fields.rows),
    button("New row…", () => openRow(table, undefined, reload)),
    formButton("Largest rows", "top_rows", { preset: { table, order: "largest" }, isReady: true }),
    formButton("Oldest rows", "top_rows", { preset: { table, order: "oldest" }, isReady: true }),
    ...common,
  ]);
  if (isRedis) {
    tools.append(
      quiet("Several rows form one Redis key, and changing one of them can corrupt it."),
    );
  }
  holder.append(search, tools, ...parts);
  await load();
}

/** Saves an export as a file. The server writes nothing into CSV that a spreadsheet would take for a formula. */
function download(result, { table, format = "jsonl" }) {
  const address = URL.createObjectURL(
    new Blob([toBytes(result)], { type: "application/octet-stream" }),
  );
  element("a", { attributes: { href: address, download: `${table}.${format}` } }).click();
  URL.revokeObjectURL(address);
}

// The rows of a table: a page at a time, by hash key and range of sort keys, each to be opened, changed and removed. A
// row that was changed elsewhere since it was opened is not overwritten.

import { agree, openDialog, run } from "./api.js";
import {
  alertOf,
  button,
  bytes,
  choice,
  counted,
  duration,
  element,
  input,
  labelled,
  link,
  quiet,
  submitButton,
  tableOf,
} from "./dom.js";
import { formButton, openForm } from "./forms.js";
import { showKeys } from "./redis_keys.js";
import {
  bestForm,
  FORMS,
  keyText,
  toBytes,
  typedKey,
  typedValue,
  valueText,
  withLineEnds,
} from "./value_text.js";

export const title = "Data";

/** Of each value in the list. */
const SHOWN_BYTES = 200;

const KEY_FIELD = { type: "text", autocomplete: "off", spellcheck: "false" };

const life = (ttl) => ttl < 0 ? "no expiry" : duration(ttl);

/** Shows the table that the address names: #data/TABLE?view=rows or keys. A Redis table is shown as keys by default. */
export async function show(holder, [name = ""], query) {
  const tables = (await run("ls")).result.map((one) => one.app_name);
  if (tables.length === 0) {
    holder.append(element("p", { text: "No tables yet." }));
    return;
  }
  const table = tables.includes(name)
    ? name
    : tables.find((one) => !one.startsWith("__")) ?? tables[0];
  const choose = choice(tables, table);
  choose.addEventListener(
    "change",
    () => location.hash = `#data/${encodeURIComponent(choose.value)}`,
  );
  const { result: settings } = await run("get_app_envs", { table });
  const isRedis = Object.keys(settings).some((name) => name.startsWith("redis."));
  const showsKeys = query.has("view")
    ? query.get("view") === "keys"
    : isRedis && !query.has("key") && !query.has("prefix");
  const path = encodeURIComponent(table);
  const tools = [
    button("Download…", () => void download(table)),
    showsKeys
      ? link("Show stored rows", `#data/${path}?view=rows`)
      : link("Show as Redis keys", `#data/${path}?view=keys`),
    link(`About ${table}`, `#table/${path}`),
  ];
  await (showsKeys ? showKeys : showRows)(holder, table, query, {
    chooser: choose,
    tools,
    isRedis,
  });
}

/** Shows the rows that the address selects: #data/TABLE?key=...&from=...&to=...&prefix=... */
async function showRows(holder, table, query, { chooser, tools: common, isRedis }) {
  const field = (key) => input(KEY_FIELD, query.get(key) ?? "");
  const fields = {
    key: field("key"),
    from: field("from"),
    to: field("to"),
    prefix: field("prefix"),
  };
  const form = choice(FORMS, query.get("as") ?? "text");
  const count = choice(["20", "50", "200", "1000"], query.get("rows") ?? "50");
  const list = element("div", {
    className: "wide",
    attributes: { tabindex: 0, role: "region", "aria-label": "Rows" },
  });
  const status = element("p", { className: "quiet", attributes: { role: "status" } });
  const marks = [""];
  const [back, next] = [button("← Back", () => turn(-1)), button("Next →", () => turn(1))];
  let page = 0;
  let rows = [];

  async function load() {
    status.textContent = "Reading";
    try {
      const { key, from, to, prefix } = fields;
      const has = (field) => field.value !== "";
      const range = has(key)
        ? { hash_key: typedKey(key.value), start: typedKey(from.value), stop: typedKey(to.value) }
        : has(prefix)
        ? { hash_key_prefix: typedKey(prefix.value) }
        : {};
      const { result } = await run("rows", {
        table,
        ...range,
        max_count: Number(count.value),
        value_bytes: SHOWN_BYTES,
        after: marks[page],
      }, { progress: () => status.textContent = "Scanning" });
      marks[page + 1] = result.next;
      rows = result.rows;
      draw();
      status.textContent = rows.length === 0
        ? "No rows found."
        : `${counted(rows.length, "row")}${page > 0 || result.next ? `, page ${page + 1}` : ""}`;
    } catch (error) {
      status.textContent = error.message;
    }
    back.disabled = page === 0;
    next.disabled = !marks[page + 1];
  }

  function draw() {
    const heads = ["hash key", "sort key", "value", "size", "TTL"];
    list.replaceChildren(tableOf(
      heads,
      rows.map((row) => {
        const open = button(
          keyText(row.hash_key) || "(empty)",
          () => void openRow(table, row, load),
          "link",
        );
        open.title = "Open this row";
        const value = valueText(row.value, form.value);
        const cut = row.bytes > SHOWN_BYTES ? "…" : "";
        const cell = (text, className) => element("td", { text, className });
        return {
          cells: [
            element("td", { className: "key" }, [open]),
            cell(keyText(row.sort_key), "key"),
            cell(value.slice(0, SHOWN_BYTES) + cut, "value"),
            cell(bytes(row.bytes), "number"),
            cell(life(row.ttl), "number"),
          ],
        };
      }),
    ));
  }

  function turn(step) {
    page += step;
    void load();
  }

  function look(event) {
    event?.preventDefault();
    const address = new URLSearchParams(isRedis ? { view: "rows" } : {});
    for (const [key, { value }] of Object.entries(fields)) {
      if (value !== "") address.set(key, value);
    }
    if (form.value !== "text") address.set("as", form.value);
    if (count.value !== "50") address.set("rows", count.value);
    history.replaceState(
      null,
      "",
      `#data/${encodeURIComponent(table)}${address.size > 0 ? `?${address}` : ""}`,
    );
    page = 0;
    marks.length = 1;
    void load();
  }

  form.addEventListener("change", draw);
  count.addEventListener("change", () => look());
  const search = element("form", { className: "tools", on: { submit: look } }, [
    labelled("Table", chooser),
    labelled("Hash key", fields.key),
    labelled("Sort keys from", fields.from),
    labelled("up to", fields.to),
    labelled("Hash key prefix", fields.prefix),
    submitButton("Search"),
  ]);
  const tools = element("div", { className: "tools" }, [
    labelled("Values as", form),
    labelled("Rows", count),
    button("New row…", () => void openRow(table, undefined, load)),
    formButton("Largest rows", "top_rows", { preset: { table, order: "largest" }, isReady: true }),
    formButton("Oldest rows", "top_rows", { preset: { table, order: "oldest" }, isReady: true }),
    ...common,
  ]);
  const turning = element("div", { className: "buttons" }, [back, next]);
  if (isRedis) {
    tools.append(
      quiet("Several rows form one Redis key, and changing one of them can corrupt it."),
    );
  }
  holder.append(search, tools, status, list, turning);
  await load();
}

/** The whole row as it is now; `undefined` if it is gone. */
async function rowNow(table, { hash_key: key, sort_key: sort }) {
  const { result } = await run("rows", { table, hash_key: key, start: sort, max_count: 1 });
  const [row] = result.rows;
  return row !== undefined && keyText(row.sort_key) === keyText(sort) ? row : undefined;
}

/** Which servers keep a row. */
async function tellPlace(holder, table, { hash_key: key, sort_key: sort }) {
  const { result } = await run("hash", { table, hash_key: key, sort_key: sort });
  const { app_id: id, partition_index: index, primary, secondaries } = result;
  const server = link(primary, `#server/${primary}`);
  server.addEventListener("click", () => holder.closest("dialog").close());
  const others = secondaries === "" ? "" : `, secondaries on ${secondaries.replaceAll(",", ", ")}`;
  holder.replaceChildren(`Partition ${id}.${index}, primary on `, server, others);
}

async function openRow(table, listed, changed) {
  const row = listed && await rowNow(table, listed);
  const isNew = listed === undefined;
  if (!isNew && row === undefined) {
    await agree("This row no longer exists.", "OK");
    return changed();
  }
  const key = (value) => input({ ...KEY_FIELD, readonly: !isNew }, isNew ? "" : keyText(value));
  const [hashKey, sortKey] = [key(row?.hash_key), key(row?.sort_key)];
  const form = choice(FORMS, isNew ? "text" : bestForm(row.value));
  const value = element("textarea", { attributes: { rows: 14, spellcheck: "false" } });
  // The text that was put into the field, which has other line ends there.
  let put = isNew ? "" : valueText(row.value, form.value);
  value.value = put;
  let current = form.value;
  const typed = () => typedValue(withLineEnds(value.value, put), current);
  const ttl = input({ type: "number", min: 0, placeholder: "no expiry" });
  if (!isNew && row.ttl >= 0) ttl.value = row.ttl;
  const problem = alertOf("");
  form.addEventListener("change", () => {
    try {
      put = valueText(typed(), form.value);
      value.value = put;
      current = form.value;
      problem.textContent = "";
    } catch (error) {
      form.value = current;
      problem.textContent = error.message;
    }
  });
  const save = async (event) => {
    event.preventDefault();
    try {
      // As it was when it was opened; a laid out JSON that was not edited is stored as it was.
      const isTouched = isNew || withLineEnds(value.value, put) !== valueText(row.value, current);
      const { result } = await run("check_and_set", {
        table,
        hash_key: typedKey(hashKey.value),
        check_sort_key: typedKey(sortKey.value),
        ...(isNew
          ? { check_type: "not_exist" }
          : { check_type: "bytes_equal", check_operand: row.value }),
        set_value: isTouched ? typed() : row.value,
        ttl: Number(ttl.value || 0),
      });
      if (result.passed) {
        dialog.close();
        return changed();
      }
      problem.textContent = isNew
        ? "A row with these keys already exists."
        : "This row has changed since you opened it. Close it and open it again.";
    } catch (error) {
      problem.textContent = error.message;
    }
  };
  const remove = async () => {
    const name = `${keyText(row.hash_key)} : ${keyText(row.sort_key)}`;
    if (!await agree(`Delete the row ${name} of table ${table}?`, "Delete")) return;
    try {
      await run("del", { table, hash_key: row.hash_key, sort_key: row.sort_key });
      dialog.close();
      changed();
    } catch (error) {
      problem.textContent = error.message;
    }
  };
  const place = element("p", { className: "quiet" });
  if (!isNew) void tellPlace(place, table, row);
  const dialog = openDialog(isNew ? `New row in ${table}` : `Row in ${table}`, [
    element("form", { on: { submit: save } }, [
      element("div", { className: "pair" }, [
        labelled("Hash key", hashKey),
        labelled("Sort key", sortKey),
      ]),
      labelled("Value", value),
      element("div", { className: "pair" }, [
        labelled("Format", form),
        labelled(
          "TTL in seconds",
          ttl,
          isNew ? "" : `${bytes(row.bytes)}, TTL: ${life(row.ttl)}`,
        ),
      ]),
      place,
      problem,
      element("div", { className: "buttons" }, [
        ...(isNew ? [] : [button("Delete…", remove, "danger")]),
        submitButton("Save"),
      ]),
    ]),
  ], "large");
  (isNew ? hashKey : value).focus();
}

/** The table as a file. The server writes nothing into CSV that a spreadsheet would take for a formula. */
async function download(table) {
  await openForm("export", {
    title: "Download",
    preset: { table, format: "csv" },
    done({ result }) {
      const isText = typeof result === "string";
      const isCsv = isText && result.startsWith("hash_key_base64,");
      const ending = !isText ? "parquet" : isCsv ? "csv" : "jsonl";
      const address = URL.createObjectURL(
        new Blob([toBytes(result)], { type: "application/octet-stream" }),
      );
      const made = element("a", { attributes: { href: address, download: `${table}.${ending}` } });
      made.click();
      URL.revokeObjectURL(address);
    },
  });
}

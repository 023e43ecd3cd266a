// Pieces of pages. Everything from the cluster enters a page as text, never as markup, so a table's name or a value
// cannot be a script.

import { shiftTimeOfDay, timeText, withLocalTimes } from "./times.js";

/** An element; `on` has listeners by event, `attributes` what has no property of its own here. */
export function element(name, options = {}, children = []) {
  const { text, className, title, on = {}, attributes = {} } = options;
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  if (className) made.className = className;
  if (title !== undefined) made.title = title;
  for (const [event, listener] of Object.entries(on)) made.addEventListener(event, listener);
  for (const [key, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) made.setAttribute(key, value === true ? "" : value);
  }
  made.append(...children);
  return made;
}

export function button(text, click, className = "") {
  return element("button", {
    text,
    className,
    attributes: { type: "button" },
    on: { click },
  });
}

export function submitButton(text) {
  return element("button", { text, className: "main", attributes: { type: "submit" } });
}

export function input(attributes, value = "") {
  const made = element("input", { attributes });
  made.value = value;
  return made;
}

export function quiet(text) {
  return element("p", { text, className: "quiet" });
}

/** What went wrong; a screen reader says it at once. */
export function alertOf(text) {
  return element("p", { text, className: "problem", attributes: { role: "alert" } });
}

/** A cell with words, which stand at its left. */
export function wordsCell(text, className = "", title) {
  return element("td", { text, className: `${className} words`.trim(), title });
}

export function link(text, href, title) {
  return element("a", { text, title, attributes: { href } });
}

/** A control with its name; the name is clicked like the control. */
export function labelled(text, control, hint) {
  const label = element("label", { className: "field" }, [element("span", { text }), control]);
  if (hint) label.append(element("small", { text: hint, className: "quiet" }));
  return label;
}

/** A `chosen` value that is not among the values is added, so that a link never silently selects something else. */
export function choice(values, chosen) {
  const isListed = !chosen || values.some((value) => [value].flat()[0] === chosen);
  const options = (isListed ? values : [...values, chosen]).map((value) => {
    const [key, text] = Array.isArray(value) ? value : [value, value];
    const option = element("option", { text });
    option.value = key;
    option.selected = key === chosen;
    return option;
  });
  return element("select", {}, options);
}

export function counted(number, noun) {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

export function bytes(value) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let at = 0;
  while (value >= 1024 && at < units.length - 1) {
    value /= 1024;
    at++;
  }
  return `${value >= 100 || at === 0 ? Math.round(value) : value.toFixed(1)} ${units[at]}`;
}

/** 950, 1.2k, 3.4M. */
export function compact(value) {
  if (value >= 1e6) return `${(value / 1e6).toFixed(1)}M`;
  if (value >= 1e4) return `${Math.round(value / 1e3)}k`;
  if (value >= 1e3) return `${Number((value / 1e3).toFixed(1))}k`;
  if (value >= 10 || Number.isInteger(value)) return String(Math.round(value));
  return String(Number(value.toFixed(value < 1 ? 2 : 1)));
}

/** 0.25 ms, 480 ms, 4.8 s. */
export function milliseconds(ms) {
  return ms < 999.5 ? `${compact(ms)} ms` : `${compact(ms / 1000)} s`;
}

/** A cell with a number, which is aligned right. */
export function numberCell(text, className = "") {
  return element("td", { text, className: `number ${className}`.trim() });
}

const NAMES_MAX = 5;

/** Names for people; of many the first ones. */
export function namesText(names) {
  const more = names.length - NAMES_MAX;
  return more > 1 ? `${names.slice(0, NAMES_MAX).join(", ")} and ${more} more` : names.join(", ");
}

/** Seconds for people. */
export function duration(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86_400)} days`;
}

export function ttlText(seconds) {
  return seconds < 0 ? "no expiry" : duration(seconds);
}

/** Columns of words; the others are numbers. */
const WORDS = new Set(["state", "health", "subject", "event", "action", "details", "runs on"]);

/** A phone's browser takes seconds for some thousand rows. */
const DRAWN_MAX = 200;

/**
 * A table of rows of cells: strings or elements. Of many it shows the first ones that have the words a user looks for;
 * of none the text `none`, if there is one. `filter` names a search field that it has however short it is.
 */
export function tableOf(headings, rows, none, { drawnMax = DRAWN_MAX, filter } = {}) {
  if (rows.length === 0 && none !== undefined) return quiet(none);
  if (rows.length <= drawnMax && filter === undefined) return drawn(headings, rows);
  const textOf = (cell) => cell instanceof Node ? cell.textContent : String(cell ?? "");
  const texts = rows.map(({ cells }) => cells.map(textOf).join(" ").toLowerCase());
  const name = filter ?? "Find a row";
  const find = input({ type: "search", placeholder: name, "aria-label": name });
  const count = element("span", { className: "quiet" });
  const table = element("div");
  const all = button("Show all", () => (drawnMax = Infinity, draw()), "link");
  const draw = () => {
    const words = find.value.toLowerCase().split(/\s+/);
    const found = rows.filter((_, at) => words.every((word) => texts[at].includes(word)));
    const some = found.slice(0, drawnMax);
    count.textContent = ` ${some.length} of ${counted(rows.length, "row")} `;
    all.hidden = some.length === found.length;
    table.replaceChildren(drawn(headings, some));
  };
  find.addEventListener("input", draw);
  draw();
  return element("div", {}, [element("p", { className: "finder" }, [find, count, all]), table]);
}

function drawn(headings, rows) {
  const first = rows[0]?.cells ?? [];
  const isNumber = (at) => first[at] instanceof Node && first[at].className === "number";
  const head = element(
    "tr",
    {},
    headings.map((text, at) =>
      element(text === "" ? "td" : "th", {
        text,
        className: isNumber(at) ? "number" : WORDS.has(text) ? "words" : "",
        attributes: { scope: text === "" ? undefined : "col" },
      })
    ),
  );
  const body = rows.map(({ cells, className }) => {
    const made = cells.map((cell, at) => {
      const held = cell instanceof HTMLTableCellElement
        ? cell
        : element("td", {}, cell instanceof Node ? [cell] : [cell ?? ""]);
      // A phone shows each row by itself, with the headings beside its cells.
      held.dataset.name = headings[at] ?? "";
      return held;
    });
    return element("tr", { className }, made);
  });
  const parts = [element("thead", {}, [head]), element("tbody", {}, body)];
  return element("table", { className: "rows" }, parts);
}

/** Replaces what a holder shows, and leaves the place to which it was scrolled. */
export function replace(holder, ...children) {
  const { scrollTop, scrollLeft } = holder;
  holder.replaceChildren(...children);
  holder.scrollTop = scrollTop;
  holder.scrollLeft = scrollLeft;
}

/** A part of a page under a heading. */
export function section(title, children = [], className = "") {
  // What is wider than a phone is moved with the arrow keys, too.
  const body = element("div", { className: "scroll", attributes: { tabindex: 0 } }, children);
  return element("section", { className }, [element("h2", { text: title }), body]);
}

/** A section that shows its contents only when it is opened. `children` may be a function that makes them at each opening. */
export function foldedSection(title, children = []) {
  const isLazy = typeof children === "function";
  const body = element(
    "div",
    { className: "scroll", attributes: { tabindex: 0 } },
    isLazy ? [] : children,
  );
  const toggle = ({ target }) => isLazy && target.open && body.replaceChildren(...children());
  const summary = element("summary", {}, [element("h2", { text: title })]);
  return element("section", {}, [element("details", { on: { toggle } }, [summary, body])]);
}

const TIME_NAME = /(^at|At|_at|Since|_since|_time|_ms)$/;

/** The text of a result's field. Times come as the shell's UTC text, or as Unix seconds or milliseconds. */
function fieldText(name, value) {
  if (typeof value === "number" && TIME_NAME.test(name)) {
    if (value > 1e12 || (value === 0 && !name.endsWith("_ms"))) return timeText(value);
    if (value > 1e9 && !name.endsWith("_ms")) return timeText(value * 1000);
  }
  if (typeof value !== "string" || /(value|key|preview)$/.test(name)) return String(value);
  if (name === "start" || name === "start_time") return withLocalTimes(shiftTimeOfDay(value, -1));
  return withLocalTimes(value);
}

/** A list with more columns is shown without those that are empty in every row. */
const COLUMNS_MAX = 12;
const EMPTY = new Set(["", "0", "false", "null", "undefined"]);

const NUMBER = /^-?\d+(\.\d+)?$/;

/** Whatever an operation answers: a table for a list of objects, names and values for one, text else. */
export function shown(result) {
  if (result === null || result === undefined) return quiet("No result");
  if (Array.isArray(result)) {
    if (result.length === 0) return quiet("None");
    if (result.every((one) => typeof one !== "object" || one === null)) {
      return element("ul", {}, result.map((one) => element("li", { text: String(one) })));
    }
    const all = [...new Set(result.flatMap((one) => Object.keys(one ?? {})))];
    const isEmpty = (name) => result.every((one) => EMPTY.has(String(one?.[name])));
    const names = all.filter((name) => all.length <= COLUMNS_MAX || !isEmpty(name));
    const rows = result.map((one) => ({ cells: names.map((name) => cellOf(name, one?.[name])) }));
    return element("div", { className: "wide answer" }, [tableOf(names, rows)]);
  }
  if (typeof result === "object") {
    if (typeof result.base64 === "string") {
      return element("pre", { text: `base64 ${result.base64}` });
    }
    const pairs = Object.entries(result).map(([name, value]) =>
      element("tr", {}, [
        element("th", { text: name.replaceAll("_", " "), attributes: { scope: "row" } }),
        element("td", {}, [
          typeof value === "object" && value !== null ? shown(value) : fieldText(name, value),
        ]),
      ])
    );
    return element("table", { className: "pairs" }, [element("tbody", {}, pairs)]);
  }
  return element("pre", { text: String(result) });
}

function cellOf(name, value) {
  const text = value === null || value === undefined
    ? "-"
    : Array.isArray(value) && value.every((one) => typeof one !== "object")
    ? value.join(", ")
    : typeof value === "object"
    ? JSON.stringify(value)
    : fieldText(name, value);
  return element("td", { text, className: NUMBER.test(text) ? "number" : "words" });
}

// A list that is read a page at a time. Invariant: a cursor is used only with the filter that produced it.

import { button, element } from "./dom.js";
import { readAt } from "./refresh.js";

/**
 * `filter()` returns what the user has selected; if that has changed, every load starts at the first page.
 * `read(filter, cursor, isWanted)` returns a page that has `next`, and `draw(page)` returns its summary and its element. A
 * response that a later request has overtaken is dropped.
 */
export function pagedList(label, { filter = () => ({}), read, draw }) {
  const status = element("p", { className: "quiet", attributes: { role: "status" } });
  const time = element("div");
  const list = element("div", {
    className: "wide answer",
    attributes: { tabindex: 0, role: "region", "aria-label": label },
  });
  const [back, next] = [
    button("← Back", () => load(index - 1)),
    button("Next →", () => load(index + 1)),
  ];
  const cursors = [""];
  let [index, requests, applied] = [0, 0, ""];

  async function load(wanted = index) {
    const request = ++requests;
    const chosen = filter();
    index = JSON.stringify(chosen) === applied ? wanted : 0;
    applied = JSON.stringify(chosen);
    back.disabled = index === 0;
    next.disabled = true;
    status.className = "quiet";
    status.textContent = "Reading";
    try {
      const page = await read(
        chosen,
        cursors[index],
        () => request === requests && list.isConnected,
      );
      if (request !== requests) return;
      const [summary, content] = draw(page);
      cursors[index + 1] = page.next;
      next.disabled = !page.next;
      status.textContent = summary + (index > 0 || page.next ? `, page ${index + 1}` : "");
      list.replaceChildren(content);
      list.scrollTop = 0;
    } catch (error) {
      if (request !== requests) return;
      status.className = "problem";
      status.textContent = error.message;
      list.replaceChildren();
    }
    time.replaceChildren(readAt(() => load()));
  }

  const head = element("div", { className: "list-head" }, [status, time]);
  return { load, parts: [head, list, element("div", { className: "buttons" }, [back, next])] };
}

/** The values of the fields that are not empty, by name. */
export function valuesOf(fields) {
  const entries = Object.entries(fields).map(([name, { value }]) => [name, value]);
  return Object.fromEntries(entries.filter(([, value]) => value !== ""));
}

/** Makes the address a link to what the data page shows. */
export function keepInAddress(table, query) {
  const path = `#data/${encodeURIComponent(table)}`;
  history.replaceState(null, "", `${path}?${new URLSearchParams(query)}`);
}

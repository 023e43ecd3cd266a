// Keeps the charts of a table's or a server's page up to date, from the same samples as the overview.

import { fetchJson } from "./api.js";
import { choice, element } from "./dom.js";

const ASK_EVERY_MS = 2000;
const ANSWER_MS_MAX = 5000;
const RANGES = [
  ["10", "last 10 minutes"],
  ["60", "last hour"],
  ["360", "last 6 hours"],
  ["1440", "last day"],
];

/**
 * Calls `show` with the overview every two seconds, until `close` is called.
 *
 * @param query Selects the table or server, as the arguments of /meta/overview.
 * @returns The heading with the choice of the time range, which also reports a failed update, and `close`.
 */
export function followOverview(title, query, show) {
  const range = choice(RANGES);
  range.setAttribute("aria-label", "Time range of the charts");
  const problem = element("span", { className: "problem", attributes: { role: "status" } });
  let timer;
  /** A later request, or `close`, makes the response to an earlier one stale. */
  let requests = 0;
  const update = async () => {
    clearTimeout(timer);
    const own = ++requests;
    let failure = "";
    try {
      const search = new URLSearchParams({ ...query, tables: 1, minutes: range.value });
      const signal = AbortSignal.timeout(ANSWER_MS_MAX);
      const { response, answer } = await fetchJson(`/meta/overview?${search}`, { signal });
      if (!response.ok) failure = answer.error ?? `HTTP status ${response.status}`;
      else if (own === requests) show(answer);
    } catch (error) {
      failure = error.message;
    }
    if (own !== requests) return;
    problem.textContent = failure && ` Not up to date: ${failure}`;
    timer = setTimeout(update, ASK_EVERY_MS);
  };
  range.addEventListener("change", update);
  void update();
  const close = () => {
    requests++;
    clearTimeout(timer);
  };
  return { heading: element("h2", {}, [`${title} `, range, problem]), close };
}

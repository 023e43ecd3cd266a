// Keeps the charts of a table's or a server's page up to date, from the same samples as the overview.

import { request } from "./api.js";
import { choice, element } from "./dom.js";
import { Refresher } from "./refresh.js";

const ASK_EVERY_MS = 2000;
const RANGES = [
  ["10", "last 10 minutes"],
  ["60", "last hour"],
  ["360", "last 6 hours"],
  ["1440", "last day"],
];

/**
 * Calls `show` with the overview every two seconds.
 *
 * @param query Selects the table or server, as the arguments of /meta/overview.
 * @returns The heading with the choice of the time range.
 */
export function followOverview(refresher, title, query, show) {
  const range = choice(RANGES);
  range.setAttribute("aria-label", "Time range of the charts");
  range.addEventListener("change", Refresher.now);
  void refresher.every(ASK_EVERY_MS, async () => {
    const search = new URLSearchParams({ ...query, tables: 1, minutes: range.value });
    const overview = await request(`/meta/overview?${search}`);
    if (refresher.isOpen) show(overview);
  });
  return element("h2", {}, [`${title} `, range]);
}

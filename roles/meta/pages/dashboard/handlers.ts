// Answers of the dashboard's paths. A standby sends a browser to the leader's dashboard; a page that is open
// while leadership moves sees the same answer, and goes along (dashboard.js).

import {
  type Answer,
  type Ask,
  type Handler,
  type Handlers,
  problem,
} from "../../../server/http/route.ts";
import type { DASHBOARD_ROUTES } from "../../../server/http/routes.ts";
import { type MetaPathOptions, refused } from "../meta_paths.ts";
import { overviewOf, type OverviewOptions } from "./overview.ts";
import { type PageFile, pageFile } from "./page.ts";
import type { RecentChange } from "./recent_changes.ts";

/** What the dashboard needs of its meta server. */
export interface DashboardOptions
  extends MetaPathOptions, Pick<OverviewOptions, "builds" | "gateways"> {
  /** Newest first. */
  readonly changes: () => readonly RecentChange[];
}

/** Handlers of {@link DASHBOARD_ROUTES}. */
export function dashboardHandlers(options: DashboardOptions): Handlers<typeof DASHBOARD_ROUTES> {
  const { ask } = options;
  const file = (path: PageFile): Handler => () => pageFile(path);
  const handlers = {
    "/dashboard": async (request: Ask): Promise<Answer> => {
      const { answer, error, detail } = await ask("clusterInfo", {});
      // No meta server leads: the page can say so, and waits.
      if (answer !== undefined || detail === "") return await pageFile("/dashboard");
      const elsewhere = await refused(options, error, detail, request);
      return elsewhere.status === 307 ? elsewhere : await pageFile("/dashboard");
    },
    "/dashboard/dashboard.css": file("/dashboard/dashboard.css"),
    "/dashboard/dashboard.js": file("/dashboard/dashboard.js"),
    "/dashboard/views.js": file("/dashboard/views.js"),
    "/dashboard/charts.js": file("/dashboard/charts.js"),
    "/dashboard/uplot.js": file("/dashboard/uplot.js"),
    "/dashboard/uplot.css": file("/dashboard/uplot.css"),
    "/meta/overview": async (request: Ask): Promise<Answer> => {
      const table = request.args.get("table") ?? "";
      const minutes = request.args.get("minutes") ?? "10";
      if (!/^[1-9]\d{0,3}$/.test(minutes) || Number(minutes) > 1440) {
        return problem(400, `Argument "minutes" is "${minutes}": expected 1 to 1440`);
      }
      const tables = request.args.get("tables") ?? "Infinity";
      if (tables !== "Infinity" && !/^[1-9]\d{0,5}$/.test(tables)) {
        return problem(400, `Argument "tables" is "${tables}": expected 1 to 999999`);
      }
      const choice = {
        table,
        server: request.args.get("server") ?? "",
        minutes: Number(minutes),
        tables: Number(tables),
        find: request.args.get("find") ?? "",
      };
      const overview = await overviewOf(options, choice, request.who);
      if ("problems" in overview) return { json: overview };
      return await refused(options, overview.error, overview.detail, request);
    },
  };
  return handlers;
}

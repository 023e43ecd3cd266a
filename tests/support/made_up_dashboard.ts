// The real dashboard over a cluster that is made up: what meta would answer is given.

import { dashboardHandlers } from "../../roles/meta/pages/dashboard/handlers.ts";
import { PAGE_AREAS } from "../../roles/meta/pages/dashboard/page.ts";
import type { MetaAsk } from "../../roles/meta/watch/meta_ask.ts";
import type { WatchedLoad } from "../../roles/meta/watch/watching.ts";
import { Router } from "../../roles/server/http/route.ts";
import { DASHBOARD_ROUTES } from "../../roles/server/http/routes.ts";
import { serveHttp } from "../../roles/server/http/server.ts";
import { SILENT } from "../../src/observe/logger.ts";
import { NOTHING_WATCHED } from "../unit/roles/meta/watch/fake_watching.ts";

/** Serves the page until it is disposed of. @param answers By the names of requests; a function gets the request. */
export async function serveDashboard(
  answers: Readonly<Record<string, unknown>>,
  watching: Partial<WatchedLoad>,
): Promise<{ readonly address: string } & AsyncDisposable> {
  const ask = (name: string, request: unknown) => {
    const given = answers[name];
    const answer = typeof given === "function" ? given(request) : given;
    return Promise.resolve({ error: 0, detail: "", answer });
  };
  const router = new Router();
  router.add(
    DASHBOARD_ROUTES,
    dashboardHandlers({
      ask: ask as unknown as MetaAsk,
      httpPortOf: () => Promise.resolve(0),
      remote: () => Promise.resolve(""),
      changes: () => [],
      tasks: { ask: (rpc, request) => ask(rpc.name, request) },
      watching: { ...NOTHING_WATCHED, ...watching },
    }),
  );
  const beside = { areas: PAGE_AREAS, gate: { reader: () => undefined } };
  const http = await serveHttp("127.0.0.1:0", router, SILENT, undefined, undefined, beside);
  return { address: http.address, [Symbol.asyncDispose]: () => http.close() };
}

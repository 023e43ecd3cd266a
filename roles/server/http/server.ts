// The HTTP server of a process: status, metrics, settings, profiles, for people and monitoring. It shares
// the event loop with the data path, so answers are small and made on demand. Invariants: a request never
// fails the process; answers are not cached by anybody. Paths: docs/reference/http.md.

import type { Logger } from "../../../src/observe/logger.ts";
import type { TlsBook } from "../../../src/rpc/identity/tls_book.ts";
import { plainJson } from "../audit.ts";
import { type Front, type FrontLimits, openFront } from "./front.ts";
import type { Gate, Visit } from "./gate.ts";
import { type Answer, problem, type Router } from "./route.ts";
import { API_PATH } from "./routes.ts";

/** A listening HTTP server. */
export interface RunningHttp {
  /** Bound "host:port". */
  readonly address: string;
  readonly port: number;
  /** Ends idle connections at once and others within half a second. */
  close(): Promise<void>;
}

/** Answers all paths below one, which looks itself after methods, arguments and callers. */
export type Area = (visit: Visit) => Promise<Answer>;

/** What there is beside the paths of the router. */
export interface Beside {
  /** By the path above them, as in "/api/v1". */
  readonly areas: ReadonlyMap<string, Area>;
  /** Requests that run at a time, by the path of an area; others have {@link RUNNING_MAX}. */
  readonly runningMax?: ReadonlyMap<string, number>;
  /** Knows who has logged in with his browser. */
  readonly gate: Pick<Gate, "reader">;
}

const NOTHING_BESIDE: Beside = { areas: new Map(), gate: { reader: () => undefined } };

/** Requests that run, to the router and to an area; each is an answer in memory. */
const RUNNING_MAX = 64;
/** Answers that run get so long to end. */
const CLOSE_GRACE_MS = 500;

/**
 * Listens on "host:port"; port 0 takes a free one.
 *
 * @throws {Error} If the address cannot be listened on.
 */
export async function serveHttp(
  listen: string,
  router: Router,
  logger: Logger,
  tls?: TlsBook,
  limits?: FrontLimits,
  { areas, runningMax, gate }: Beside = NOTHING_BESIDE,
): Promise<RunningHttp> {
  // A request that waits for long work takes no turn from one that asks whether the server does its own.
  const running = new Map<string, number>();
  let front: Front;
  const answer = async (visit: Visit): Promise<Answer> => {
    const { request: { method, headers } } = visit;
    const authorization = headers.get("authorization") ?? "";
    const accept = headers.get("accept") ?? "";
    return await router.answer(method, visit.url, authorization, accept, gate.reader(visit));
  };
  const handle = async (request: Request, port: number): Promise<Response> => {
    const url = new URL(request.url);
    const [path, area] = [...areas].find(([path]) => url.pathname.startsWith(`${path}/`)) ??
      ["", answer];
    const count = running.get(path) ?? 0;
    if (count >= (runningMax?.get(path) ?? RUNNING_MAX)) {
      return respond(failure(path, "BUSY", "Too many concurrent requests"));
    }
    running.set(path, count + 1);
    try {
      const answered = await area({ request, url, caller: front.callerAt(port) });
      return respond(request.headers.has("x-csrf-token") ? withoutPrompt(answered) : answered);
    } catch (error) {
      logger.error("HTTP request failed", { path: url.pathname, error });
      return respond(failure(path, "INTERNAL", "The request failed; see the server's log"));
    } finally {
      running.set(path, running.get(path)! - 1);
    }
  };
  const server = Deno.serve({
    hostname: "127.0.0.1",
    port: 0,
    onListen: () => {},
    onError: () => respond(problem(500, "The request failed")),
  }, (request, { remoteAddr }) => handle(request, remoteAddr.port));
  try {
    const options = { logger, tls, ...(limits === undefined ? {} : { limits }) };
    front = await openFront(listen, `127.0.0.1:${server.addr.port}`, options);
  } catch (error) {
    await server.shutdown();
    throw error;
  }
  const close = async () => {
    // Connections that stay open, and clients that do not read, would hold a polite shutdown open.
    const timer = setTimeout(() => void front.close(), CLOSE_GRACE_MS);
    await server.shutdown();
    clearTimeout(timer);
    await front.close();
  };
  let closing: Promise<void> | undefined;
  const { address } = front;
  const port = Number(address.slice(address.lastIndexOf(":") + 1));
  return { address, port, close: () => closing ??= close() };
}

/** Errors below {@link API_PATH} state their outcome. */
function failure(area: string, code: "BUSY" | "INTERNAL", message: string): Answer {
  const [status, outcome] = code === "BUSY" ? [503, "not done"] : [500, "unknown"];
  return { status, json: { error: area === API_PATH ? { code, outcome, message } : message } };
}

/** A page that logs in by itself does not want the browser to ask for a password, too. */
function withoutPrompt(answer: Answer): Answer {
  const { "www-authenticate": _, ...headers } = answer.headers ?? {};
  return { ...answer, headers };
}

/** An answer as HTTP. */
function respond({ status = 200, json, body, contentType, headers }: Answer): Response {
  const isJson = body === undefined;
  const text = isJson ? JSON.stringify(json ?? {}, plainJson, 2) + "\n" : body;
  return new Response(text, {
    status,
    headers: {
      "content-type": contentType ??
        (isJson ? "application/json; charset=utf-8" : "text/plain; charset=utf-8"),
      "cache-control": "no-store",
      "x-content-type-options": "nosniff",
      ...headers,
    },
  });
}

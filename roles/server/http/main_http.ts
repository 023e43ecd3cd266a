// The HTTP side of a server process, put together. It listens before the server it reports on starts, so
// that its port can be told to meta with the first beacon; until the server has started, /readyz says so.

import { COMMIT } from "../../process/commit.ts";
import type { LiveSettings } from "../../../src/config/live.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { MetricRegistry } from "../../../src/observe/metric.ts";
import type { METRICS } from "../../../src/observe/metrics.ts";
import type { TlsBook } from "../../../src/rpc/identity/tls_book.ts";
import type { AccessBook, AuthMode } from "../../../src/rpc/identity/access_book.ts";
import { type AuditSink, httpAudit } from "../audit.ts";
import { HttpLogin, type LoginDelegate } from "./login.ts";
import type { Profiler } from "./thread_profiler.ts";
import { watchProcess } from "./process_metrics.ts";
import { profileHandlers } from "./profile.ts";
import { type Answer, type Ask, type Handlers, problem, Router, type Routes } from "./route.ts";
import { COMMON_ROUTES } from "./routes.ts";
import { Gate } from "./gate.ts";
import { type Area, type RunningHttp, serveHttp } from "./server.ts";
import { FRONT_LIMITS, PROXY_FRONT_LIMITS } from "./front.ts";

/** What the HTTP side of a process is made from. */
export interface HttpOptions {
  /** "host:port"; port 0 takes a free one. */
  readonly listen: string;
  /** "" = read-only. */
  readonly adminToken: string;
  /** Whether callers have to log in. @default they need not */
  readonly auth?: AuthMode;
  /** The setting `http-trust-remote`. @default false */
  readonly trustsRemote?: boolean;
  /** Who there is. */
  readonly book?: AccessBook;
  readonly role: string;
  readonly cluster: string;
  readonly version: string;
  readonly live: LiveSettings;
  readonly registry: MetricRegistry<typeof METRICS>;
  readonly logger: Logger;
  /** Where requests that need the token are kept, and those who do not have it. @default nowhere */
  readonly audit?: AuditSink;
  /** With it HTTP is HTTPS. */
  readonly tls?: TlsBook | undefined;
}

/** Why a server does not do its work now; "" if it does. */
export type Readiness = () => string | Promise<string>;

/** The HTTP side of a running process. */
export interface HttpSide {
  readonly address: string;
  readonly port: number;
  /** Adds paths of the role. */
  add<Declared extends Routes>(routes: Declared, handlers: Handlers<Declared>): void;
  /** Lets people and programs in that ask for changes. */
  readonly gate: Gate;
  /** Hands over all paths below one. @param runningMax Requests at a time; more are refused. @default 64 */
  addArea(path: string, area: Area, runningMax?: number): void;
  /** Takes over what /readyz says. */
  setReadiness(readiness: Readiness): void;
  /** Adds a `warning` to successful health checks while it returns one. */
  setWarning(warning: () => string): void;
  /** Adds the threads of shards to CPU profiles and heap snapshots. */
  setShardProfilers(profilers: readonly Profiler[]): void;
  /** Has passwords checked elsewhere, for a process that does not know the users. */
  delegateLogins(check: LoginDelegate): void;
  close(): Promise<void>;
}

/** Where a browser that asks for "/" wants to go. */
const DASHBOARD = "/dashboard";

/** Tokens shorter than this are refused: they can be guessed. */
const TOKEN_CHARACTERS_MIN = 16;

/**
 * Starts the HTTP side.
 *
 * @throws {Error} If the address cannot be listened on, or the token is too short.
 */
export async function startHttp(options: HttpOptions): Promise<HttpSide> {
  const { adminToken, registry, role, cluster, version, logger, audit = () => {} } = options;
  if (adminToken !== "" && adminToken.length < TOKEN_CHARACTERS_MIN) {
    throw new Error(
      `The admin token has ${adminToken.length} characters: expected ${TOKEN_CHARACTERS_MIN} or more`,
    );
  }
  const startedAt = Date.now();
  const login = new HttpLogin(adminToken, options.auth, options.book);
  const keep = httpAudit(audit);
  const router = new Router(login, keep);
  const gate = new Gate(login, keep, options.trustsRemote);
  const areas = new Map<string, Area>();
  const runningMax = new Map<string, number>();
  let readiness: Readiness = () => "The server is starting";
  let warning = () => "";
  const health = { readiness: () => readiness(), warning: () => warning() };
  let shards: readonly Profiler[] = [];
  const profiles = profileHandlers(() => shards);
  router.add(COMMON_ROUTES, commonHandlers(options, router, startedAt, health, profiles));
  const unwatch = watchProcess(registry, { version, role, cluster, startedAt });
  let server: RunningHttp;
  try {
    const limits = role === "proxy" ? PROXY_FRONT_LIMITS : FRONT_LIMITS;
    server = await serveHttp(options.listen, router, logger, options.tls, limits, {
      areas,
      runningMax,
      gate,
    });
  } catch (error) {
    unwatch();
    throw error;
  }
  const { address, port } = server;
  return {
    address,
    port,
    gate,
    addArea(path, area, most) {
      areas.set(path, area);
      if (most !== undefined) runningMax.set(path, most);
    },
    add: (routes, handlers) => router.add(routes, handlers),
    setReadiness: (next) => {
      readiness = next;
    },
    setWarning: (next) => {
      warning = next;
    },
    setShardProfilers: (profilers) => void (shards = profilers),
    delegateLogins: (check) => void (login.delegate = check),
    close: async () => {
      unwatch();
      await server.close();
    },
  };
}

function commonHandlers(
  { role, cluster, version, live, registry, logger }: HttpOptions,
  router: Router,
  startedAt: number,
  { readiness, warning }: { readonly readiness: Readiness; readonly warning: () => string },
  profiles: ReturnType<typeof profileHandlers>,
): Handlers<typeof COMMON_ROUTES> {
  const health = (status: string, text = warning()) =>
    text === "" ? { status } : { status, warning: text };
  const started = { ms: startedAt, utc: new Date(startedAt).toISOString() };
  return {
    "/": ({ accept }) => {
      const paths = router.list();
      if (accept.includes("text/html") && paths.some(([path]) => path === DASHBOARD)) {
        return { status: 302, json: { location: DASHBOARD }, headers: { location: DASHBOARD } };
      }
      return { json: Object.fromEntries(paths.map(([path, r]) => [path, help(r)])) };
    },
    "/healthz": () => ({ json: health("alive") }),
    "/readyz": async () => {
      const reason = await readiness();
      return reason === "" ? { json: health("ready") } : problem(503, reason);
    },
    "/version": () => {
      const runtime = { deno: Deno.version.deno, v8: Deno.version.v8, target: Deno.build.target };
      return { json: { version, commit: COMMIT, role, cluster, started: started.utc, ...runtime } };
    },
    "/recentStartTime": () => ({ json: { RecentStartTime: started } }),
    "/config": ({ args }) => {
      const name = args.get("name");
      if (name === undefined) return { json: allSettings(live) };
      const found = live.get(name);
      return typeof found === "string" ? problem(404, found) : { json: found };
    },
    "/configs": () => ({ json: allSettings(live) }),
    "/updateConfig": (ask) => {
      const answer = updateConfig(live, ask);
      if (answer.status === undefined) {
        logger.warn("Setting changed over HTTP", { ...answer.json! });
      }
      return answer;
    },
    "/metrics": async () => ({ body: await registry.text(), contentType: registry.contentType }),
    "/pprof/cmdline": () => ({ body: [Deno.execPath(), ...Deno.args].join("\n") + "\n" }),
    "/pprof/heap": profiles.heap,
    "/pprof/profile": profiles.cpu,
  };
}

/** Every setting by its name. */
function allSettings(live: LiveSettings): Record<string, unknown> {
  return Object.fromEntries(live.list().map((setting) => [setting.name, setting]));
}

function updateConfig(live: LiveSettings, { args }: Ask): Answer {
  const [change, ...others] = args;
  if (change === undefined || others.length > 0) {
    return problem(400, `Got ${args.size} arguments: expected exactly one NAME=VALUE`);
  }
  const result = live.change(...change);
  switch (result.kind) {
    case "changed":
      return { json: { update_status: "ERR_OK", ...result } };
    case "unknown":
      return problem(404, result.reason);
    case "refused":
      return problem(400, result.reason);
  }
}

/** A path as the list shows it. */
function help(route: Routes[string]): Record<string, unknown> {
  const { brief, args, anyArgs, access } = route;
  const words = Object.entries(args ?? {}).map(([name, { doc, required }]) =>
    [name, required ? doc : `${doc} (optional)`] as const
  );
  return {
    brief,
    ...(words.length > 0 ? { arguments: Object.fromEntries(words) } : {}),
    ...(anyArgs === undefined ? {} : { arguments: anyArgs }),
    access,
    ...(access === "token" ? { admin: true } : {}),
  };
}

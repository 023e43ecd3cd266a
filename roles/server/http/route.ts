// How an HTTP path is declared and found. The declaration gives the check of method and arguments, the list
// at "/", the page docs/reference/http.md and the answer to a wrong path. Invariant: a handler sees only arguments
// that were declared, each at most once, and only callers that the declaration lets in.

import { suggestion } from "../../../src/config/suggest.ts";
import { USERS_NOT_LOADED } from "../../../src/rpc/identity/access_book.ts";
import { type Principal, Rank } from "../../../src/schema/access.ts";
import type { HttpAsk } from "../audit.ts";
import { HttpLogin, MISLED, STRANGER, TOKEN_HOLDER } from "./login.ts";

/** One query argument. */
export interface Argument {
  readonly doc: string;
  /** @default false */
  readonly required?: boolean;
}

/** A declared path. */
export interface Route {
  readonly brief: string;
  /** @default none */
  readonly args?: Readonly<Record<string, Argument>>;
  /** Any arguments, described in these words; they reach the handler unchecked. */
  readonly anyArgs?: string;
  /**
   * Who may ask, as for the call that tells the same over the network (src/schema/messages/): everybody, users,
   * administrators. `token`: it changes something or costs much, and takes the admin token, which a browser never sends
   * by itself; answers POST too.
   */
  readonly access: "everybody" | "user" | "admin" | "token";
}

/** Declared paths. */
export type Routes = Readonly<Record<string, Route>>;

/** What a handler is asked. */
export interface Ask {
  readonly args: ReadonlyMap<string, string>;
  /** Path and query as asked, for redirects. */
  readonly target: string;
  /** The Accept header, "" if absent. */
  readonly accept: string;
  readonly who: Principal;
}

/** What a handler answers. */
export interface Answer {
  /** @default 200 */
  readonly status?: number;
  /** Sent as JSON. */
  readonly json?: unknown;
  /** Sent as it is. */
  readonly body?: string | ReadableStream<Uint8Array>;
  /** @default JSON, or plain text with `body` */
  readonly contentType?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** Answers one path. A throw is logged and answered 500. */
export type Handler = (ask: Ask) => Answer | Promise<Answer>;

/** A handler for every declared path. */
export type Handlers<Declared extends Routes> = { readonly [Path in keyof Declared]: Handler };

/** An error with its reason, as JSON. */
export function problem(status: number, error: string): Answer {
  return { status, json: { error } };
}

interface Bound {
  readonly route: Route;
  readonly handler: Handler;
}

/** Paths of the original that are others here. */
const ELSEWHERE: Readonly<Record<string, string>> = {
  "/meta/app/duplication": "/api/v1/query_dup",
  "/meta/app/query_bulk_load": "/api/v1/query_bulk_load_status",
  "/meta/app/start_bulk_load": "/api/v1/start_bulk_load",
  "/replica/duplication": "/api/v1/query_dup on a meta server",
  "/meta/app/usage_scenario":
    "/api/v1/bulk_load (a table needs no special settings for a bulk load)",
};

/** See the file comment. */
export class Router {
  readonly #bound = new Map<string, Bound>();
  readonly #login: HttpLogin;
  readonly #audit: (ask: HttpAsk) => void;

  /** @param audit Is told every request for a path that needs the token, and every refused one. */
  constructor(login = new HttpLogin(), audit: (ask: HttpAsk) => void = () => {}) {
    this.#login = login;
    this.#audit = audit;
  }

  /** Adds declared paths with their handlers. */
  add<Declared extends Routes>(routes: Declared, handlers: Handlers<Declared>): void {
    for (const [path, route] of Object.entries(routes)) {
      this.#bound.set(path, { route, handler: handlers[path]! });
    }
  }

  /** Paths with their declarations, sorted. */
  list(): [string, Route][] {
    const list = [...this.#bound].map(([path, { route }]): [string, Route] => [path, route]);
    return list.sort(([a], [b]) => a < b ? -1 : 1);
  }

  /**
   * Answers a request. `authorization`, `accept`: the headers, "" if absent.
   *
   * @param reader See `Gate.reader`; absent: the user that the header names.
   */
  async answer(
    method: string,
    url: URL,
    authorization: string,
    accept = "",
    reader?: Principal,
  ): Promise<Answer> {
    const path = url.pathname.length > 1 ? url.pathname.replace(/\/+$/, "") : "/";
    const bound = this.#bound.get(path);
    if (bound === undefined) {
      const instead = ELSEWHERE[path];
      const hint = instead === undefined
        ? suggestion(path, this.#bound.keys())
        : `; instead: ${instead}`;
      return problem(404, `Unknown path "${path}"${hint || "; / lists all paths"}`);
    }
    const { route } = bound;
    const needsToken = route.access === "token";
    const allowed = needsToken ? ["GET", "POST"] : ["GET", "HEAD"];
    if (!allowed.includes(method)) {
      const reason = `Method ${method} is not allowed for ${path}: expected ${
        allowed.join(" or ")
      }`;
      return { ...problem(405, reason), headers: { allow: allowed.join(", ") } };
    }
    const run = (who: Principal) => this.#run(bound, path, url, { accept, who });
    if (!needsToken) {
      const who = route.access === "everybody"
        ? STRANGER
        : reader ?? await this.#login.identify(authorization, route.access === "admin");
      if (typeof who === "string") return problem(503, who);
      const refusal = refusalOf(path, route.access, who);
      if (refusal === undefined) return await run(who!);
      if (this.#login.isPremature(authorization)) return problem(503, USERS_NOT_LOADED);
      // A browser asks without a password first.
      if (authorization === "" && who !== MISLED) return refusal;
      const detail = who === undefined ? this.#login.complaint(authorization) : "";
      this.#audit({ path, query: "", status: refusal.status!, who, detail });
      return refusal;
    }
    const refusal = this.#tokenRefusal(authorization);
    const who = refusal === undefined ? TOKEN_HOLDER : undefined;
    let status = 500;
    try {
      const answer = refusal ?? await run(TOKEN_HOLDER);
      status = answer.status ?? 200;
      return answer;
    } finally {
      this.#audit({ path, query: url.search, status, who });
    }
  }

  async #run(
    { route, handler }: Bound,
    path: string,
    url: URL,
    caller: Pick<Ask, "accept" | "who">,
  ): Promise<Answer> {
    const args = readArgs(path, route, url.searchParams);
    if (typeof args === "string") return problem(400, args);
    return await handler({ args, target: `${path}${url.search}`, ...caller });
  }

  #tokenRefusal(authorization: string): Answer | undefined {
    if (!this.#login.hasToken) {
      return problem(
        403,
        "This server is read-only: start it with --admin-token-file to allow this",
      );
    }
    if (this.#login.isToken(authorization)) return undefined;
    const reason = 'The admin token is required: send it as "Authorization: Bearer TOKEN"';
    return { ...problem(401, reason), headers: { "www-authenticate": "Bearer" } };
  }
}

const LEAST_RANK = { everybody: 0, user: Rank.USER, admin: Rank.ADMIN } as const;

const NOT_THIS_MACHINE = problem(
  403,
  "Host header rejected (DNS rebinding protection). Use localhost, this machine's IP address or " +
    "its host name, or send the admin token",
);

/** Why a path is not for a caller; `undefined` if it is. @param who Absent: what it showed is wrong */
function refusalOf(
  path: string,
  access: keyof typeof LEAST_RANK,
  who: Principal | undefined,
): Answer | undefined {
  const rank = who?.rank ?? -1;
  if (rank >= LEAST_RANK[access]) return undefined;
  if (rank >= Rank.USER) {
    const reason = `User "${who!.name}" may not read ${path}: it requires an administrator`;
    return problem(403, reason);
  }
  if (who === MISLED) return NOT_THIS_MACHINE;
  const reason = who === undefined
    ? "Wrong user, password or token"
    : "Authentication required: send a user and password (curl --user NAME), or the admin token";
  const headers = { "www-authenticate": 'Basic realm="pegasus", charset="UTF-8"' };
  return { ...problem(401, reason), headers };
}

/** The arguments, or what is wrong with them. */
function readArgs(
  path: string,
  route: Route,
  given: URLSearchParams,
): ReadonlyMap<string, string> | string {
  const declared = route.args ?? {};
  const args = new Map<string, string>();
  for (const [name, value] of given) {
    if (args.has(name)) return `Argument "${name}" is given twice`;
    if (route.anyArgs === undefined && !Object.hasOwn(declared, name)) {
      const names = Object.keys(declared);
      const hint = suggestion(name, names);
      const expected = names.length === 0 ? "none" : names.join(", ");
      return `Unknown argument "${name}" of ${path}${hint || `: expected ${expected}`}`;
    }
    args.set(name, value);
  }
  for (const [name, { required, doc }] of Object.entries(declared)) {
    if (required && !args.has(name)) return `Argument "${name}" of ${path} is missing: ${doc}`;
  }
  return args;
}

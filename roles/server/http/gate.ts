// Who may ask for changes over HTTP: users with their passwords, a browser that has logged in, callers with the admin
// token, and, without authentication, the users of this machine. Invariants: a password is taken by TLS or
// from this machine only; a page from elsewhere can do nothing in the name of a browser's user; a session ends when
// its user is dropped or gets another password. docs/reference/admin-api.md, "Authentication".

import { randomBytes, timingSafeEqual } from "node:crypto";
import { utf8 } from "../../../src/base/bytes.ts";
import { type Admitted, USERS_NOT_LOADED } from "../../../src/rpc/identity/access_book.ts";
import { type Principal, TRUSTED } from "../../../src/schema/access.ts";
import { isLoopback } from "../../process/security.ts";
import type { HttpAsk } from "../audit.ts";
import type { Caller } from "./front.ts";
import { type HttpLogin, MISLED, TOKEN_HOLDER } from "./login.ts";
import { type Answer, problem } from "./route.ts";

/** A session lasts so long, and at most so many do. */
const SESSION_MS = 12 * 3_600_000;
const SESSIONS_MAX = 1000;

/** One request, with the other end of its socket. */
export interface Visit {
  readonly request: Request;
  readonly url: URL;
  /** `undefined`: a program of this machine that came by another way than the front. */
  readonly caller: Caller | undefined;
}

/** A user who was let in. */
export interface Guest {
  /** Stays the same while he is let in for the same reason. */
  readonly key: string;
  /** For the audit. */
  readonly from: string;
  /** What a browser has to send with changes; "" = he came with a header of his own. */
  readonly csrfToken: string;
  /** Who he is now; the reason in words if he is let in no more. */
  who(): Principal | string;
}

interface Session {
  readonly id: string;
  readonly csrfToken: string;
  /** Monotonic ms. */
  readonly until: number;
  /** Absent: he showed the admin token. */
  readonly admitted: Admitted | undefined;
}

/** See the file comment. */
export class Gate {
  readonly #login: HttpLogin;
  readonly #audit: (ask: HttpAsk) => void;
  readonly #trustsRemote: boolean;
  readonly #sessions = new Map<string, Session>();

  constructor(login: HttpLogin, audit: (ask: HttpAsk) => void, trustsRemote: boolean = false) {
    this.#login = login;
    this.#trustsRemote = trustsRemote;
    this.#audit = audit;
  }

  /** The caller, or why it is not let in. */
  async enter(visit: Visit): Promise<Guest | Answer> {
    const { request } = visit;
    const isChange = request.method !== "GET" && request.method !== "HEAD";
    if (isOfOtherSite(request) || (isChange && isFromElsewhere(request))) {
      return problem(403, "Cross-origin requests are not allowed");
    }
    const authorization = request.headers.get("authorization") ?? "";
    if (authorization !== "") return await this.#byHeader(visit, authorization);
    const session = this.#sessionOf(visit);
    if (session === undefined) return this.#unasked(visit);
    const given = utf8(request.headers.get("x-csrf-token") ?? "");
    const expected = utf8(session.csrfToken);
    if (isChange && !(given.length === expected.length && timingSafeEqual(given, expected))) {
      return problem(403, "The X-CSRF-Token header does not match this session's token");
    }
    return this.#guestOf(session, visit);
  }

  /** Who reads, if more than the header says it: a browser that has logged in, or one that was misled. */
  reader(visit: Visit): Principal | undefined {
    const authorization = visit.request.headers.get("authorization") ?? "";
    const session = authorization === "" ? this.#sessionOf(visit) : undefined;
    const who = session && this.#guestOf(session, visit).who();
    if (who !== undefined && typeof who !== "string") return who;
    const isMisled = (this.#trustsRemote || isOfThisMachine(visit)) &&
      !isAtHome(visit.url.hostname);
    return isMisled && this.#login.isUnproven(authorization) ? MISLED : undefined;
  }

  /** Begins a session for the user that `authorization` names. @returns The answer, with the cookie */
  async logIn(visit: Visit, authorization: string): Promise<Answer> {
    if (isFromElsewhere(visit.request)) {
      return problem(403, "Cross-origin requests are not allowed");
    }
    if (!isPrivate(visit)) return IN_THE_CLEAR;
    const isToken = this.#login.isToken(authorization);
    const admitted = isToken ? undefined : await this.#login.admit(authorization);
    if (!isToken && admitted === undefined) return this.#wrong(visit, authorization);
    const [id, csrfToken] = [randomBytes(32), randomBytes(32)].map((b) => b.toString("hex"));
    const until = performance.now() + SESSION_MS;
    const session = { id: id!, csrfToken: csrfToken!, until, admitted };
    this.#sessions.set(session.id, session);
    const [oldest] = this.#sessions.keys();
    if (this.#sessions.size > SESSIONS_MAX) this.#sessions.delete(oldest!);
    const user = (admitted?.principal ?? TOKEN_HOLDER).name;
    const cookie = cookieOf(visit, session.id, SESSION_MS / 1000);
    return { json: { user, csrf_token: csrfToken }, headers: { "set-cookie": cookie } };
  }

  /** Ends the session of a browser. */
  logOut(visit: Visit): Answer {
    const session = this.#sessionOf(visit);
    if (session !== undefined) this.#sessions.delete(session.id);
    return { json: {}, headers: { "set-cookie": cookieOf(visit, "", 0) } };
  }

  async #byHeader(visit: Visit, authorization: string): Promise<Guest | Answer> {
    const from = fromOf(visit);
    if (this.#login.isToken(authorization)) {
      return { key: "token", from, csrfToken: "", who: () => TOKEN_HOLDER };
    }
    if (!isPrivate(visit)) return IN_THE_CLEAR;
    const admitted = await this.#login.admit(authorization);
    if (admitted === undefined) return this.#wrong(visit, authorization);
    const key = `user ${admitted.principal.name}`;
    return { key, from, csrfToken: "", who: () => this.#now(admitted) };
  }

  #wrong({ url }: Visit, authorization: string): Answer {
    if (this.#login.isPremature(authorization)) return problem(503, USERS_NOT_LOADED);
    const detail = this.#login.complaint(authorization);
    this.#audit({ path: url.pathname, query: "", status: 401, who: undefined, detail });
    return problem(401, "Wrong user, password or token");
  }

  /** A caller that shows nothing: without authentication this machine's users may do everything. */
  #unasked(visit: Visit): Guest | Answer {
    const isHere = (this.#trustsRemote || isDirect(visit)) && isAtHome(visit.url.hostname);
    if (this.#login.isOpen && isHere) {
      return { key: "here", from: fromOf(visit), csrfToken: "", who: () => TRUSTED };
    }
    const how = !this.#login.isOpen
      ? "Authentication required: send a user and password (curl --user NAME), or the admin token"
      : "The admin token (--admin-token-file) is required from other machines, and for host " +
        "names other than localhost and this machine's addresses";
    return problem(401, how);
  }

  #sessionOf({ request, url }: Visit): Session | undefined {
    const name = cookieName(url);
    const cookies = (request.headers.get("cookie") ?? "").split(/; */);
    const id = cookies.find((one) => one.startsWith(`${name}=`))?.slice(name.length + 1) ?? "";
    const session = this.#sessions.get(id);
    if (session === undefined || session.until > performance.now()) return session;
    this.#sessions.delete(id);
    return undefined;
  }

  #guestOf({ id, csrfToken, admitted }: Session, visit: Visit): Guest {
    const who = () => {
      if (!this.#sessions.has(id)) return "The session has expired: log in again";
      return admitted === undefined ? TOKEN_HOLDER : this.#now(admitted);
    };
    return { key: `session ${id}`, from: fromOf(visit), csrfToken, who };
  }

  #now(admitted: Admitted): Principal | string {
    return this.#login.recheck(admitted) ?? admitted.principal;
  }
}

/** Where a request comes from, without the port: one browser has many. */
function fromOf({ caller }: Visit): string {
  const address = caller?.address ?? "127.0.0.1:0";
  return `http ${address.slice(0, address.lastIndexOf(":"))}`;
}

function isOfThisMachine({ caller }: Visit): boolean {
  return caller === undefined || isLoopback(caller.address);
}

/** A user of this machine, and none for which a program of this machine speaks. */
function isDirect(visit: Visit): boolean {
  const { headers } = visit.request;
  const isPassedOn = ["forwarded", "x-forwarded-for", "via"].some((name) => headers.has(name));
  return !isPassedOn && isOfThisMachine(visit);
}

/** What is shown cannot be read on the way. */
function isPrivate(visit: Visit): boolean {
  return visit.caller?.isEncrypted === true || isDirect(visit);
}

const IN_THE_CLEAR = problem(
  403,
  "Passwords and tokens are accepted only over HTTPS or from this machine: start the server with " +
    "--tls-cert",
);

/**
 * Whether a name in a browser's address means this machine whatever names lead to: a page from elsewhere can let its
 * own name lead here.
 */
function isAtHome(hostname: string): boolean {
  return hostname === "localhost" || /^[\d.]+$|^\[[\da-f:.]+\]$/i.test(hostname) ||
    hostname === ownName();
}

/** The machine's name, by which its monitoring may know it; "" = the process may not ask. */
function ownName(): string {
  try {
    return Deno.hostname().toLowerCase();
  } catch {
    return "";
  }
}

/** A page that may not read an answer could still let the cluster work for it. */
function isOfOtherSite({ headers }: Request): boolean {
  const site = headers.get("sec-fetch-site") ?? "none";
  return site !== "same-origin" && site !== "none";
}

/** Browsers tell where a page is from that asks for a change. */
function isFromElsewhere(request: Request): boolean {
  if (isOfOtherSite(request)) return true;
  const { headers } = request;
  const origin = headers.get("origin");
  if (origin === null) return false;
  return !URL.canParse(origin) || new URL(origin).host !== headers.get("host");
}

/** Cookies do not know ports, and several clusters may have theirs on one machine. */
function cookieName({ port }: URL): string {
  return `pegasus-${port || "session"}`;
}

function cookieOf({ url, caller }: Visit, value: string, seconds: number): string {
  const secure = caller?.isEncrypted === true ? "; Secure" : "";
  return `${
    cookieName(url)
  }=${value}; Path=/; HttpOnly; SameSite=Strict; Max-Age=${seconds}${secure}`;
}

// The paths below /api/v1: every command of the shell that is for a cluster, for programs and for the dashboard, with
// who may do what as over the network. Invariant: an operation runs where its answer can be trusted, on the meta server
// that leads; a change that was perhaps done is never called failed. docs/reference/admin-api.md.

import { createHash } from "node:crypto";
import { withTimeout } from "../../../src/base/async.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { Cluster } from "../../../src/client/cluster.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import {
  mayUse,
  type Principal,
  Rank,
  RIGHT_BY_NAME,
  tableRights,
} from "../../../src/schema/access.ts";
import { toBase64 } from "../../rows/json_values.ts";
import type { Gate, Guest, Visit } from "../../server/http/gate.ts";
import type { Answer } from "../../server/http/route.ts";
import { API_PATH } from "../../server/http/routes.ts";
import { ActingClient, type Home } from "./acting_client.ts";
import { IfMatch, tagOf } from "./if_match.ts";
import { describeApi } from "../../api/openapi.ts";
import {
  type Given,
  type Listener,
  type Operation,
  OPERATIONS,
  questionOf,
  readArguments,
  runOperation,
  type RunOptions,
} from "../../api/operations.ts";
import { openOther, type OtherClusters } from "./other_clusters.ts";
import { Needs } from "./needs.ts";
import { queryArguments, readBody } from "../../api/request_arguments.ts";
import {
  errorAnswer,
  explain,
  inApiForm,
  notAllowed,
  orRefusal,
  Refused,
  type TaskError,
  unconfirmed,
  unknownOperation,
  wrongMethod,
} from "../../api/responses.ts";
import { ownerKey, Task, Tasks } from "./tasks.ts";

/** Of a caller that is not known yet. */
const STRANGER_BYTES_MAX = 8 * 1024;
/** How long a caller waits for the end before he is told where to ask, s; and how long he may want to. */
const WAIT_SECONDS = 2;
const WAIT_SECONDS_MAX = 300;
/** Time for one operation of the client, ms; an argument of a command may say more. */
const TIMEOUT_MS = 10_000;
const KEY_CHARACTERS_MAX = 200;
/** Clients without a request for so long are closed, ms. */
const IDLE_MS = 600_000;

/** What the paths need. */
export interface ApiOptions {
  readonly home: Home;
  readonly peers: OtherClusters["peers"];
  readonly gate: Gate;
  readonly version: string;
  readonly logger: Logger;
  /** Sends a caller to the leader, or says that none is known. */
  readonly elsewhere: (target: string) => Promise<Answer>;
}

/** A client in the name of a guest; it keeps routes and the sessions of his writes. */
interface Acting {
  guest: Guest;
  usedAt: number;
  /** What the operations that use it now have used of the guest's rights. */
  readonly running: Set<Needs>;
  readonly cluster: Cluster;
}

/** What an operation with If-Match is done with. */
interface Conditional {
  readonly ifMatch: IfMatch;
  readonly cluster: Cluster;
}

/** See the file comment. */
export class AdminApi {
  readonly #options: ApiOptions;
  readonly #tasks = new Tasks();
  readonly #acting = new Map<string, Acting>();

  constructor(options: ApiOptions) {
    this.#options = options;
  }

  async close(): Promise<void> {
    this.#tasks.stopAll();
    await Promise.all([...this.#acting.values()].map(({ cluster }) => cluster.close()));
  }

  /** Answers a request below {@link API_PATH}. */
  answer(visit: Visit): Promise<Answer> {
    return orRefusal(this.#answer(visit));
  }

  async #answer(visit: Visit): Promise<Answer> {
    const { request: { method }, url } = visit;
    const [name = "", ...rest] = url.pathname.slice(API_PATH.length + 1).split("/");
    if (name === "openapi.json" && rest.length === 0) {
      return method === "GET" ? { json: describeApi(this.#options.version) } : notAllowed("GET");
    }
    if (this.#options.home.core.reign?.started !== true) {
      return inApiForm(await this.#options.elsewhere(`${url.pathname}${url.search}`));
    }
    if (name === "login" || name === "logout") {
      if (method !== "POST") return notAllowed("POST");
      return name === "logout" ? this.#options.gate.logOut(visit) : await this.#logIn(visit);
    }
    const guest = await this.#options.gate.enter(visit);
    if (!("who" in guest)) return inApiForm(guest);
    const who = guest.who();
    if (typeof who === "string") throw new Refused(401, "UNAUTHENTICATED", who);
    if (name === "me" && rest.length === 0) return { json: this.#me(guest, who) };
    if (name === "tasks") return this.#task(method, rest.join("/"), guest, who);
    const operation = rest.length === 0 ? OPERATIONS.get(name) : undefined;
    if (operation === undefined) throw unknownOperation(name, OPERATIONS.keys());
    return await this.#operate(visit, operation, guest, who);
  }

  async #logIn(visit: Visit): Promise<Answer> {
    const { user, password, token } = await readBody(visit.request, {
      bytesMax: STRANGER_BYTES_MAX,
    });
    const isUser = typeof user === "string" && typeof password === "string";
    if (!isUser && typeof token !== "string") {
      const expected = 'Expected {"user": "...", "password": "..."} or {"token": "..."}';
      throw new Refused(400, "USAGE", expected);
    }
    const shown = isUser ? `Basic ${toBase64(utf8(`${user}:${password}`))}` : `Bearer ${token}`;
    return inApiForm(await this.#options.gate.logIn(visit, shown));
  }

  #me({ csrfToken }: Guest, who: Principal): Record<string, unknown> {
    const tables = [...this.#options.home.core.reign?.cluster.tables.values() ?? []];
    const readable = tables.filter(({ info }) =>
      info.status === "available" && mayUse(tableRights(info.envs), who, RIGHT_BY_NAME.read)
    );
    return {
      user: who.name,
      admin: who.rank >= Rank.ADMIN,
      roles: who.roles ?? [],
      csrf_token: csrfToken,
      readable_tables: readable.map(({ info }) => info.name),
      utc_offset_minutes: -new Date().getTimezoneOffset(),
    };
  }

  #task(method: string, id: string, guest: Guest, who: Principal): Answer {
    if (id === "") {
      if (method !== "GET") return notAllowed("GET");
      // Results are told one by one.
      const shown = this.#tasks.list(who).map(({ view, origin: { needs } }) => {
        const isDenied = needs.denial(this.#options.home.core, who) !== undefined;
        return { ...view, result: null, ...isDenied && { summary: "", notes: [] } };
      });
      return { json: { tasks: shown } };
    }
    const task = this.#tasks.find(id, who);
    if (task === undefined) {
      const reason =
        "Task not found: it belongs to another user, finished over an hour ago, or ran on a " +
        "previous meta leader";
      throw new Refused(404, "FAILED", reason);
    }
    this.#mayHear(task, guest, who);
    if (method === "DELETE") task.stop();
    else if (method !== "GET") return notAllowed("GET, DELETE");
    return { json: task.view };
  }

  /** An answer that is told later takes the rights that it was made with. @throws {Refused} */
  #mayHear(
    { id, origin: { needs, operation } }: Task,
    { from: peer }: Guest,
    who: Principal,
  ): void {
    const { core, audit } = this.#options.home;
    const detail = needs.denial(core, who);
    if (detail === undefined) return;
    const request = { id, operation };
    audit.ended({ who, peer, rpc: { name: "task" }, request, error: Err.ACL_DENY, detail });
    throw new Refused(403, "ACL_DENY", detail);
  }

  async #operate(
    { request, url }: Visit,
    operation: Operation,
    guest: Guest,
    who: Principal,
  ): Promise<Answer> {
    const { command } = operation;
    const refusal = wrongMethod(operation, request.method);
    if (refusal !== undefined) return refusal;
    const body = request.method === "POST" ? await readBody(request) : {};
    const match = command.changes === true ? request.headers.get("if-match") ?? "" : "";
    const asked = digestOf(`${command.name} ${url.search} ${JSON.stringify(body)} ${match}`);
    // What changes nothing may be done again, and its answer would be old.
    const key = command.changes === true ? request.headers.get("idempotency-key") ?? "" : "";
    const known = this.#known(who, key, asked);
    if (known !== undefined) {
      this.#mayHear(known, guest, who);
      return await tell(known, request);
    }
    let conditional: Conditional | undefined;
    try {
      const given = readArguments(operation, { ...queryArguments(url), ...body });
      conditional = match === "" ? undefined : this.#conditional(guest, match);
      const run = this.#runOptions(given, guest, conditional);
      // As it was before it is looked at.
      const tag = command.changes === true ? {} : this.#tagFor(command, given);
      const question = await questionOf(operation, run(new AbortController().signal, SILENT));
      if (question !== undefined) throw unconfirmed(question);
      // Another one with the same key may have come while the question was looked for.
      const task = this.#known(who, key, asked) ??
        this.#begin(operation, who, asked, guest, run, conditional);
      this.#tasks.add(task, key);
      const answer = { headers: tag, ...await tell(task, request) };
      if (task.isRunning || key !== "") return answer;
      this.#tasks.forget(task);
      return { ...answer, json: { ...task.view, id: null } };
    } catch (error) {
      void conditional?.cluster.close();
      if (error instanceof Refused) throw error;
      return errorAnswer(this.#explain(error, operation, conditional));
    }
  }

  /** How a table is that an operation tells of. */
  #tagFor({ group }: Operation["command"], { args }: Given): Record<string, string> {
    const name = group === "tables" ? args.text("name") ?? args.text("table") : undefined;
    const table = name === undefined
      ? undefined
      : this.#options.home.core.reign?.cluster.byName(name);
    return table === undefined ? {} : { etag: tagOf(table.info) };
  }

  /** A client of its own for an operation that depends on how a table is. @throws {UsageProblem} */
  #conditional(guest: Guest, header: string): Conditional {
    const ifMatch = new IfMatch(header);
    this.#actingFor(guest);
    return { ifMatch, cluster: this.#clusterFor(guest.key, ifMatch) };
  }

  /** What was begun with the same key. */
  #known(who: Principal, key: string, asked: string): Task | undefined {
    if (key === "") return undefined;
    if (key.length > KEY_CHARACTERS_MAX) {
      const reason = `Idempotency-Key has more than ${KEY_CHARACTERS_MAX} characters`;
      throw new Refused(400, "USAGE", reason);
    }
    const task = this.#tasks.withKey(who, key);
    if (task === undefined || task.origin.request === asked) return task;
    throw new Refused(422, "USAGE", "This Idempotency-Key was used for a different request");
  }

  #begin(
    operation: Operation,
    who: Principal,
    request: string,
    guest: Guest,
    run: (signal: AbortSignal, listener: Listener) => RunOptions,
    conditional: Conditional | undefined,
  ): Task {
    const user = who.name;
    const full = this.#tasks.fullFor(user);
    if (full !== undefined) throw new Refused(503, "BUSY", full);
    const acting = this.#actingFor(guest);
    const needs = new Needs();
    acting.running.add(needs);
    return new Task(
      { operation: operation.command.name, user, owner: ownerKey(who), request, needs },
      (signal, listener) =>
        runOperation(operation, run(signal, listener)).finally(() => {
          acting.running.delete(needs);
          void conditional?.cluster.close();
        }),
      (error) => this.#explain(error, operation, conditional),
    );
  }

  #runOptions(given: Given, guest: Guest, conditional: Conditional | undefined) {
    const { cluster } = conditional ?? this.#actingFor(guest);
    const { home: { address: meta, core, audit }, peers } = this.#options;
    const timeoutMs = TIMEOUT_MS;
    const others = (name: string) => openOther({ core, peers, audit }, name, guest, timeoutMs);
    return (signal: AbortSignal, listener: Listener): RunOptions => {
      return { ...given, cluster, openOther: others, meta, timeoutMs, signal, listener };
    };
  }

  #actingFor(guest: Guest): Acting {
    const now = performance.now();
    for (const [key, { usedAt, running, cluster }] of this.#acting) {
      if (running.size > 0 || usedAt > now - IDLE_MS) continue;
      this.#acting.delete(key);
      void cluster.close();
    }
    let acting = this.#acting.get(guest.key);
    if (acting === undefined) {
      acting = { guest, usedAt: now, running: new Set(), cluster: this.#clusterFor(guest.key) };
      this.#acting.set(guest.key, acting);
    }
    acting.guest = guest;
    acting.usedAt = now;
    return acting;
  }

  #clusterFor(key: string, ifMatch?: IfMatch): Cluster {
    const { home } = this.#options;
    const acting = () => this.#acting.get(key)!;
    const client = new ActingClient(home, {
      from: () => acting().guest.from,
      who: () => acting().guest.who(),
      ifMatch,
      used: (rpc, request) => {
        for (const needs of acting().running) needs.add(home.core, rpc, request);
      },
    });
    return new Cluster(client, { meta: [home.address], timeoutMs: TIMEOUT_MS });
  }

  #explain(
    error: unknown,
    operation: Operation,
    conditional: Conditional | undefined,
  ): TaskError {
    const hasChanged = conditional !== undefined && conditional.ifMatch.problem !== "";
    return hasChanged ? conditional.ifMatch.error : explain(error, operation, this.#options.logger);
  }
}

/** Requests may hold passwords: none is kept. */
function digestOf(request: string): string {
  return createHash("sha256").update(request).digest("base64");
}

const SILENT: Listener = { progress: () => {}, note: () => {} };

/** The task as it is when it ends, or when its caller wants to wait no longer. */
async function tell(task: Task, request: Request): Promise<Answer> {
  const wait = /(?:^|[,;\s])wait=(\d{1,6})/.exec(request.headers.get("prefer") ?? "")?.[1];
  const seconds = Math.min(WAIT_SECONDS_MAX, wait === undefined ? WAIT_SECONDS : Number(wait));
  await withTimeout(task.ended, seconds * 1000);
  // A feed has no end of its own, so it would occupy one of the user's tasks forever.
  if (task.origin.operation === "changes") {
    task.stop();
    await task.ended;
  }
  const { view } = task;
  if (view.error !== null) return errorAnswer(view.error, view);
  if (view.state === "done") return { json: view };
  const location = `${API_PATH}/tasks/${view.id}`;
  return { status: 202, json: view, headers: { location, "retry-after": "1" } };
}

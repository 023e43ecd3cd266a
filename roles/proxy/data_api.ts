// The row operations of /api/v1 on a proxy. Each runs within its request: the proxy keeps no tasks, so any proxy can serve any
// request. docs/develop/http.md.

import { MemoryAccount } from "../../src/base/memory_budget.ts";
import type { Logger } from "../../src/observe/logger.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { describeDataApi } from "../api/openapi.ts";
import {
  DATA_OPERATIONS,
  type Operation,
  OPERATIONS,
  questionOf,
  readArguments,
  runOperation,
  type RunOptions,
} from "../api/operations.ts";
import { queryArguments, readBody } from "../api/request_arguments.ts";
import {
  endingOf,
  errorAnswer,
  explain,
  inApiForm,
  notAllowed,
  orRefusal,
  Refused,
  type TaskView,
  unconfirmed,
  unknownOperation,
  wrongMethod,
} from "../api/responses.ts";
import type { Visit } from "../server/http/gate.ts";
import type { Answer } from "../server/http/route.ts";
import { API_PATH } from "../server/http/routes.ts";
import { UsageProblem } from "../shell/words.ts";
import { HeldMemory } from "./held_memory.ts";
import { asking, type HttpUser, type UserClients } from "./user_clients.ts";

/** The time for one call of the client, in ms. It outlasts a failover. */
const TIMEOUT_MS = 10_000;
/** Headers whose guarantee depends on the state of the meta leader. */
const LEADER_HEADERS = ["Idempotency-Key", "If-Match"];

/** See the file comment. */
export class DataApi {
  readonly #clients: UserClients;
  readonly #version: string;
  readonly #logger: Logger;
  /** A proxy has no scripts or caches, which leaves this much for bodies and results. */
  readonly #memory = new MemoryAccount(2 * threadMemory.accounts.requests.limitBytes);

  constructor(clients: UserClients, version: string, logger: Logger) {
    this.#clients = clients;
    this.#version = version;
    this.#logger = logger;
  }

  /** Serves a request below {@link API_PATH}. */
  async answer(visit: Visit): Promise<Answer> {
    return asking(await orRefusal(this.#answer(visit)));
  }

  async #answer(visit: Visit): Promise<Answer> {
    const { method, headers } = visit.request;
    const name = visit.url.pathname.slice(API_PATH.length + 1);
    if (name === "openapi.json") {
      return method === "GET" ? { json: describeDataApi(this.#version) } : notAllowed("GET");
    }
    const user = await this.#clients.authenticate(visit);
    if (!("borrow" in user)) return inApiForm(user);
    const operation = DATA_OPERATIONS.get(name);
    if (operation === undefined) throw notServed(name);
    const header = LEADER_HEADERS.find((one) => headers.has(one));
    if (header !== undefined && operation.command.changes === true) {
      throw new Refused(400, "USAGE", `A proxy does not support ${header}: use a check instead`);
    }
    return wrongMethod(operation, method) ?? await this.#run(visit, operation, user);
  }

  async #run(
    { request, url, caller }: Visit,
    operation: Operation,
    user: HttpUser,
  ): Promise<Answer> {
    using held = new HeldMemory(this.#memory);
    const body = request.method === "POST" ? await readBody(request, { onBytes: held.add }) : {};
    // A change that has been made is not refused because of its result.
    const grown = operation.command.changes === true ? undefined : held.add;
    const notes: string[] = [];
    const startedAt = Date.now();
    const viewOf = (ending: ReturnType<typeof endingOf>): TaskView => ({
      id: null,
      operation: operation.command.name,
      user: user.name,
      started_at: startedAt,
      ended_at: Date.now(),
      progress: "",
      notes,
      ...ending,
    });
    const { cluster, release } = user.borrow();
    try {
      const options: RunOptions = {
        ...readArguments(operation, { ...queryArguments(url), ...body }),
        cluster,
        openOther: refuseOtherCluster,
        meta: this.#clients.address,
        timeoutMs: TIMEOUT_MS,
        signal: caller?.gone ?? new AbortController().signal,
        listener: { progress: () => {}, note: (text) => notes.push(text), grown },
      };
      const question = await questionOf(operation, options);
      if (question !== undefined) return unconfirmed(question).answer;
      return { json: viewOf(endingOf(await runOperation(operation, options), undefined)) };
    } catch (thrown) {
      if (thrown instanceof Refused) throw thrown;
      const error = explain(thrown, operation, this.#logger);
      return errorAnswer(error, viewOf(endingOf(undefined, error)));
    } finally {
      release();
    }
  }
}

function notServed(name: string): Refused {
  if (!OPERATIONS.has(name)) return unknownOperation(name, DATA_OPERATIONS.keys());
  const where = name === "changes" ? "use /tables/NAME/changes" : "send it to a meta server";
  return new Refused(404, "USAGE", `A proxy does not serve "${name}": ${where}`);
}

function refuseOtherCluster(): never {
  throw new UsageProblem("A proxy does not copy rows to another cluster");
}

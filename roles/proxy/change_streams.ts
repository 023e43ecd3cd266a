// The changes of a table over HTTP, for programs without our client: each is an event, with the position behind it as its
// id. Invariants: a follower logs in to the cluster as itself, with the password that it gives, so its servers judge
// him as anybody; a reader that takes nothing is asked for nothing. docs/develop/change-data-capture.md, "Over HTTP".

import { Err, errorName, StoreError } from "../../src/base/errors.ts";
import { utf8 } from "../../src/base/bytes.ts";
import type { Change, ChangesOptions } from "../../src/client/mod.ts";
import { changeJson } from "../rows/change_json.ts";
import { queryArguments } from "../api/request_arguments.ts";
import { orderedJson } from "../rows/ordered_json.ts";
import type { Json } from "../rows/json_values.ts";
import type { Visit } from "../server/http/gate.ts";
import { asking, type HttpUser, type UserClients } from "./user_clients.ts";
import { type Answer, problem } from "../server/http/route.ts";

/** Above the tables whose changes are told. */
export const TABLES_PATH = "/tables";

/** Streams at a time. */
export const STREAMS_MAX = 1000;
/** A word at least so often: the front ends a connection that is silent for a minute. */
const PROGRESS_MS = 5000;

/** What is sent, by what was asked for. */
interface Form {
  readonly contentType: string;
  text(change: Readonly<Record<string, Json>>): string;
  end(error: unknown): string;
}

const EVENTS: Form = {
  contentType: "text/event-stream",
  text({ position, kind, ...rest }) {
    return `id: ${position}\nevent: ${kind}\ndata: ${JSON.stringify(rest)}\n\n`;
  },
  end: (error) => `event: error\ndata: ${JSON.stringify(reasonOf(error))}\n\n`,
};

const LINES: Form = {
  contentType: "application/x-ndjson",
  text: (change) => `${JSON.stringify(change)}\n`,
  end: (error) => `${JSON.stringify({ kind: "error", ...reasonOf(error) })}\n`,
};

function reasonOf(error: unknown): { readonly error: string; readonly reason: string } {
  const { code, detail } = error instanceof StoreError ? error : new StoreError(Err.INTERNAL);
  return { error: errorName(code), reason: detail };
}

/** An error that came before anything else. */
const STATUS: Readonly<Record<number, number>> = {
  [Err.INVALID_ARGUMENT]: 400,
  [Err.INVALID_DATA]: 400,
  [Err.UNAUTHENTICATED]: 401,
  [Err.ACL_DENY]: 403,
  [Err.APP_NOT_EXIST]: 404,
  [Err.POSITION_LOST]: 410,
};

/** See the file comment. */
export class ChangeStreams {
  readonly #clients: UserClients;
  #streams = 0;

  constructor(clients: UserClients) {
    this.#clients = clients;
  }

  /** Answers a path below {@link TABLES_PATH}. */
  async answer(visit: Visit): Promise<Answer> {
    const { request, url } = visit;
    const [, written] = /^\/tables\/([^/]+)\/changes$/.exec(url.pathname) ?? [];
    if (written === undefined) return problem(404, `There is only ${TABLES_PATH}/NAME/changes`);
    const name = nameIn(written);
    if (name === undefined) return problem(400, `"${written}" is not a valid URL-encoded name`);
    if (request.method !== "GET") return problem(405, "Changes are read with GET");
    const user = await this.#clients.authenticate(visit);
    if (!("borrow" in user)) return user;
    const options = optionsOf(request, url);
    if (typeof options === "string") return problem(400, options);
    if (this.#streams >= STREAMS_MAX) return problem(503, "Too many streams are open");
    const form = formOf(request.headers.get("accept") ?? "");
    const isOrdered = url.searchParams.get("ordered") === "true";
    const textOf = (change: Change): string => {
      const keys = isOrdered && "sortKey" in change && { sort_key: orderedJson(change.sortKey) };
      return form.text({ ...changeJson(change), ...keys });
    };
    return await this.#open(name, options, form, textOf, user, visit.caller?.gone);
  }

  async #open(
    table: string,
    options: ChangesOptions,
    form: Form,
    textOf: (change: Change) => string,
    user: HttpUser,
    left: AbortSignal | undefined,
  ): Promise<Answer> {
    this.#streams++;
    const { cluster, release } = user.borrow();
    const over = new AbortController();
    const end = () => {
      if (over.signal.aborted) return;
      over.abort();
      this.#streams--;
      release();
    };
    // A table that is not served says nothing: a follower that has left must not keep the place of another one.
    left?.addEventListener("abort", end);
    if (left?.aborted === true) end();
    try {
      const feed = cluster.table(table).changes({ ...options, signal: over.signal });
      const changes = feed[Symbol.asyncIterator]();
      // What is wrong with the request shows before the first word.
      const first = await changes.next();
      if (first.done === true) return problem(503, "The request has ended");
      const body = streamOf(textOf(first.value), changes, textOf, form, end);
      return { body, contentType: `${form.contentType}; charset=utf-8` };
    } catch (error) {
      end();
      const status = error instanceof StoreError ? STATUS[error.code] ?? 503 : 500;
      const { error: name, reason } = reasonOf(error);
      return asking(problem(status, `${name}: ${reason}`));
    } finally {
      left?.removeEventListener("abort", end);
    }
  }
}

/** A name out of a path; `undefined` if it is none. */
function nameIn(written: string): string | undefined {
  try {
    return decodeURIComponent(written);
  } catch {
    return undefined;
  }
}

/** What the query parameters say; the header counts more than `from`. @returns Or what is wrong */
function optionsOf({ headers }: Request, url: URL): ChangesOptions | string {
  const { searchParams } = url;
  const names = ["from", "prefix", "hash_key", "old", "ordered", "resumable"];
  const unknown = [...searchParams.keys()].find((name) => !names.includes(name));
  if (unknown !== undefined) return `Unknown argument "${unknown}", only ${names.join(", ")}`;
  const { prefix, hash_key: hashKey } = queryArguments(url);
  if (Array.isArray(prefix) || Array.isArray(hashKey)) return "prefix and hash_key take one value";
  const position = headers.get("last-event-id") ?? searchParams.get("from") ?? undefined;
  return {
    progressMs: PROGRESS_MS,
    old: searchParams.get("old") === "true",
    ...(position === undefined ? {} : { from: position }),
    ...(prefix === undefined ? {} : { prefix }),
    ...(hashKey === undefined ? {} : { hashKey }),
  };
}

function formOf(accept: string): Form {
  return accept.includes("ndjson") ? LINES : EVENTS;
}

function streamOf(
  first: string,
  changes: AsyncGenerator<Change, void>,
  textOf: (change: Change) => string,
  form: Form,
  end: () => void,
): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start: (controller) => controller.enqueue(utf8(first)),
    async pull(controller) {
      try {
        const { value, done } = await changes.next();
        if (done !== true) return controller.enqueue(utf8(textOf(value)));
        controller.close();
      } catch (error) {
        controller.enqueue(utf8(form.end(error)));
        controller.close();
      }
      end();
    },
    cancel: end,
  }, { highWaterMark: 64 * 1024, size: (chunk) => chunk.length });
}

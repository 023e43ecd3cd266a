// The changes of a table over HTTP, for programs without our client: each is an event, with the position behind it as its
// id. Invariants: a follower logs in to the cluster as itself, with the password that it gives, so its servers judge
// him as anybody; a reader that takes nothing is asked for nothing. docs/develop/change-data-capture.md, "Over HTTP".

import type { Clock } from "../../src/base/clock.ts";
import { Err, errorName, StoreError } from "../../src/base/errors.ts";
import { utf8 } from "../../src/base/bytes.ts";
import type { Change, ChangesOptions } from "../../src/client/mod.ts";
import { Cluster } from "../../src/client/cluster.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import type { TlsBook } from "../../src/rpc/identity/tls_book.ts";
import { changeJson } from "../rows/change_json.ts";
import type { Gate, Visit } from "../server/http/gate.ts";
import { readBasic, type Shown } from "../server/http/login.ts";
import { type Answer, problem } from "../server/http/route.ts";

/** Above the tables whose changes are told. */
export const TABLES_PATH = "/tables";

/** What the streams of a proxy need of it. */
export interface ChangeStreamsOptions {
  readonly clock: Clock;
  /** Where this proxy listens: streams find tables as other clients do. */
  readonly address: () => string;
  /** Certificates that servers are known by; absent = plain TCP. */
  readonly tls: TlsBook | undefined;
  readonly gate: Pick<Gate, "enter">;
}

/** Streams at a time. */
export const STREAMS_MAX = 1000;
/** A word at least so often: the front ends a connection that is silent for a minute. */
const PROGRESS_MS = 5000;

/** What is sent, by what was asked for. */
interface Form {
  readonly contentType: string;
  text(change: Change): string;
  end(error: unknown): string;
}

const EVENTS: Form = {
  contentType: "text/event-stream",
  text(change) {
    const { position, kind, ...rest } = changeJson(change);
    return `id: ${position}\nevent: ${kind}\ndata: ${JSON.stringify(rest)}\n\n`;
  },
  end: (error) => `event: error\ndata: ${JSON.stringify(reasonOf(error))}\n\n`,
};

const LINES: Form = {
  contentType: "application/x-ndjson",
  text: (change) => `${JSON.stringify(changeJson(change))}\n`,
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

/** A client of the cluster, for all streams of one user. */
interface Shared {
  readonly cluster: Cluster;
  streams: number;
}

/** See the file comment. */
export class ChangeStreams {
  readonly #options: ChangeStreamsOptions;
  readonly #clusters = new Map<string, Shared>();
  #streams = 0;

  constructor(options: ChangeStreamsOptions) {
    this.#options = options;
  }

  /** Answers a path below {@link TABLES_PATH}. */
  async answer(visit: Visit): Promise<Answer> {
    const { request, url } = visit;
    const [, written] = /^\/tables\/([^/]+)\/changes$/.exec(url.pathname) ?? [];
    if (written === undefined) return problem(404, `There is only ${TABLES_PATH}/NAME/changes`);
    const name = nameIn(written);
    if (name === undefined) return problem(400, `"${written}" is not a valid URL-encoded name`);
    if (request.method !== "GET") return problem(405, "Changes are read with GET");
    const guest = await this.#options.gate.enter(visit);
    if (!("who" in guest)) return asking(guest);
    const shown = readBasic(request.headers.get("authorization") ?? "");
    // A session or a token of this proxy is unknown in the clusters.
    if (shown === undefined && guest.key !== "here") {
      return asking(
        problem(401, "Change feeds require authentication: send a user and password (curl --user)"),
      );
    }
    const options = optionsOf(request, url);
    if (typeof options === "string") return problem(400, options);
    if (this.#streams >= STREAMS_MAX) return problem(503, "Too many streams are open");
    const form = formOf(request.headers.get("accept") ?? "");
    return await this.#open(name, options, form, shown, visit.caller?.gone);
  }

  async #open(
    table: string,
    options: ChangesOptions,
    form: Form,
    shown: Shown | undefined,
    left: AbortSignal | undefined,
  ): Promise<Answer> {
    this.#streams++;
    const over = new AbortController();
    const end = () => {
      if (over.signal.aborted) return;
      over.abort();
      this.#streams--;
      this.#release(shown);
    };
    const cluster = this.#clusterOf(shown);
    // A table that is not served says nothing: a follower that has left must not keep the place of another one.
    left?.addEventListener("abort", end);
    if (left?.aborted === true) end();
    try {
      const feed = cluster.table(table).changes({ ...options, signal: over.signal });
      const changes = feed[Symbol.asyncIterator]();
      // What is wrong with the request shows before the first word.
      const first = await changes.next();
      if (first.done === true) return problem(503, "The request has ended");
      const body = streamOf(form.text(first.value), changes, form, end);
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

  /** @param shown Absent: a caller without a name. */
  #clusterOf(shown: Shown | undefined): Cluster {
    const key = shown?.encoded ?? "";
    const known = this.#clusters.get(key);
    if (known !== undefined) {
      known.streams++;
      return known.cluster;
    }
    const { clock, address, tls } = this.#options;
    // The certificate of the proxy is that of a server, who may read everything.
    const trust = tls && { ca: tls.material.ca, cert: "", key: "" };
    const auth = shown && { user: shown.name, password: shown.password };
    const dial = clientDialSecurity(auth, trust);
    const rpc = new TcpRpcClient({ identity: { cluster: "", node: "", role: "http" }, dial });
    const cluster = new Cluster(rpc, { meta: [address()] }, clock);
    this.#clusters.set(key, { cluster, streams: 1 });
    return cluster;
  }

  #release(shown: Shown | undefined): void {
    const key = shown?.encoded ?? "";
    const shared = this.#clusters.get(key)!;
    if (--shared.streams > 0) return;
    this.#clusters.delete(key);
    void shared.cluster.close();
  }

  /** Ends all streams. */
  async close(): Promise<void> {
    await Promise.all([...this.#clusters.values()].map(({ cluster }) => cluster.close()));
  }
}

/** Lets a browser or a program ask for name and password. */
function asking(answer: Answer): Answer {
  if (answer.status !== 401) return answer;
  return { ...answer, headers: { ...answer.headers, "www-authenticate": 'Basic realm="pegasus"' } };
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
function optionsOf({ headers }: Request, { searchParams }: URL): ChangesOptions | string {
  const names = ["from", "prefix", "hash_key", "old", "resumable"];
  const unknown = [...searchParams.keys()].find((name) => !names.includes(name));
  if (unknown !== undefined) return `Unknown argument "${unknown}", only ${names.join(", ")}`;
  const [from, prefix, hashKey, old] = names.map((name) => searchParams.get(name) ?? undefined);
  const position = headers.get("last-event-id") ?? from;
  return {
    progressMs: PROGRESS_MS,
    old: old === "true",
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
  form: Form,
  end: () => void,
): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start: (controller) => controller.enqueue(utf8(first)),
    async pull(controller) {
      try {
        const { value, done } = await changes.next();
        if (done !== true) return controller.enqueue(utf8(form.text(value)));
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

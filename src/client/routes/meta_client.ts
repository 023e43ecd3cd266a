// Talks to the meta servers: finds the leader among the given addresses and repeats what may be repeated.
// Invariant: a request that changes the cluster is sent again only after proof that it was not executed.
// See docs/internals/clients.md, "Routes".

import { sleep } from "../../base/async.ts";
import type { Clock } from "../../base/clock.ts";
import { adviceOf, Err, errorMeaning, isRetryable, StoreError } from "../../base/errors.ts";
import { CLUSTER_FROZEN } from "../../base/frozen_texts.ts";
import type { ClusterIdentity, RpcClient } from "../../rpc/contract.ts";
import { parseAddress } from "../../rpc/tcp_transport.ts";
import { QueryConfig } from "../../schema/messages/meta_rpc.ts";
import { NO_TABLE, type Rpc } from "../../schema/messages/rpc.ts";
import { abortable } from "../abort.ts";
import { KnownServers } from "./known_servers.ts";
import type { ClientLog } from "../options.ts";

/** A meta server gets this long for a first answer, so that one that hangs leaves time for the others. */
const ATTEMPT_MS = 1500;
/** Refusals that asking another meta server does not change; between replicas some of them mean an old route. */
const FINAL: ReadonlySet<number> = new Set([
  ...[Err.UNAUTHENTICATED, Err.OBJECT_NOT_FOUND, Err.INVALID_STATE],
]);
/** A table has been changed since it was looked at: the same request would be refused again. */
const CHANGED: ReadonlySet<number> = new Set([Err.CONFLICT]);
/** Pause after every meta server was asked in vain, ms. */
const ROUND_PAUSE_MS = 50;

interface Outcome<A> {
  readonly code: number;
  readonly response: A | undefined;
  readonly detail: string;
}

/** How long an answer may take, and a server that gives one may be looked for, ms. */
export interface Patience {
  readonly timeoutMs: number;
  readonly findMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** How one request is repeated. */
export interface MetaCallOptions {
  readonly timeoutMs: number;
  /** @default `timeoutMs` */
  readonly findMs?: number;
  readonly signal?: AbortSignal | undefined;
  /**
   * The request changes nothing: it may be repeated when its fate is unknown. One that may not has nothing to gain from
   * giving up early, and is waited for until the deadline.
   *
   * @default false
   */
  readonly isRead?: boolean;
  /** Of a read: time of its first attempt; one that was too short is followed by one of twice the time. @default 1500 */
  readonly attemptMs?: number;
  /** Refusals that answer the question, although another answer may come later: the request is not repeated after them. */
  readonly answers?: ReadonlySet<number>;
  /** Gives up after every meta server was asked once. @default false */
  readonly asksOnce?: boolean;
}

/** See the file comment. */
export class MetaClient {
  /** The replica servers that provide routes while no meta leader responds. */
  readonly servers: KnownServers;
  readonly #rpc: RpcClient;
  readonly #addresses: readonly string[];
  readonly #clock: Clock;
  readonly #log: ClientLog;
  #leader: string;
  /** The cluster of the standby that last named a leader. */
  #redirectedBy: ClusterIdentity | undefined;
  #closed = false;

  /**
   * @param addresses "host:port" of at least one meta server.
   * @param servers The same of replica servers.
   */
  constructor(
    rpc: RpcClient,
    addresses: readonly string[],
    clock: Clock,
    log: ClientLog,
    servers: readonly string[] = [],
  ) {
    if (!Array.isArray(addresses) || addresses.length === 0) {
      const text = 'Expected a list of meta servers, such as ["127.0.0.1:34601"]';
      throw new StoreError(Err.INVALID_ARGUMENT, text, { argument: "meta" });
    }
    if (!Array.isArray(servers)) {
      const text = 'Expected a list of replica servers, such as ["127.0.0.1:34801"]';
      throw new StoreError(Err.INVALID_ARGUMENT, text, { argument: "servers" });
    }
    for (const address of addresses) needAddress(address, "meta");
    for (const address of servers) needAddress(address, "servers");
    this.servers = new KnownServers(rpc, servers);
    this.#rpc = rpc;
    this.#addresses = addresses;
    this.#clock = clock;
    this.#log = log;
    this.#leader = addresses[0]!;
  }

  /** The address asked first. */
  get leader(): string {
    return this.#leader;
  }

  /** The name of the leader's cluster, while it is connected. */
  get clusterName(): string | undefined {
    return this.#rpc.clusterAt?.(this.#leader)?.cluster;
  }

  close(): void {
    this.#closed = true;
  }

  /**
   * Asks the leader. Of a change of a table it first asks which one has the name and how it stands, see `defineTableChange`.
   *
   * @throws {StoreError} The server's refusal, or the last failure at the deadline.
   */
  async call<Q, A>(rpc: Rpc<Q, A>, request: Q, options: MetaCallOptions): Promise<A> {
    const startedAt = this.#clock.now().mono;
    const name = rpc.changedTable?.(request);
    if (name === undefined) return await this.#ask(rpc, request, options, startedAt);
    let { meant, revision } = await this.#look(name, options);
    for (;;) {
      const change = { ...request, meant, revision };
      try {
        return await this.#ask(rpc, change, { ...options, answers: CHANGED }, startedAt);
      } catch (error) {
        const isOver = this.#clock.now().mono - startedAt >= options.timeoutMs;
        if ((error as StoreError).code !== Err.CONFLICT || isOver) throw error;
      }
      // Another change came first. Of another table it is refused for good.
      ({ revision } = await this.#look(name, options));
    }
  }

  async #look(table: string, { timeoutMs, findMs = timeoutMs, signal }: MetaCallOptions) {
    const request = { table, indices: [0], known: undefined };
    const options = { timeoutMs, findMs, signal, isRead: true };
    try {
      const { tableId: meant, revision } = await this.#ask(
        QueryConfig,
        request,
        options,
        this.#clock.now().mono,
      );
      return { meant, revision };
    } catch (error) {
      // The change is refused as well, which says why and is in the audit.
      const { code } = error as StoreError;
      if (code === Err.APP_NOT_EXIST || code === Err.ACL_DENY) {
        return { meant: NO_TABLE, revision: 0 };
      }
      throw error;
    }
  }

  async #ask<Q, A>(
    rpc: Rpc<Q, A>,
    request: Q,
    options: MetaCallOptions,
    startedAt: number,
  ): Promise<A> {
    const { timeoutMs, findMs = timeoutMs } = options;
    let attemptMs = options.isRead === true ? options.attemptMs ?? ATTEMPT_MS : Infinity;
    let last: Outcome<A> | undefined;
    let recovering: Outcome<A> | undefined;
    for (let failures = 0;; failures++) {
      const spent = this.#clock.now().mono - startedAt;
      const remaining = timeoutMs - spent;
      if (this.#closed) throw new StoreError(Err.CLOSED);
      if (remaining <= 0) throw this.#failure(rpc.name, last, options);
      if (spent >= findMs) throw this.#failure(rpc.name, last, { ...options, timeoutMs: findMs });
      const address = this.#leader;
      const attempt = () => this.#attempt(address, rpc, request, Math.min(remaining, attemptMs));
      last = await abortable(options.signal, attempt, options.isRead !== true);
      if (last.code === Err.OK) return last.response!;
      if (last.code === Err.UNDER_RECOVERY) recovering = last;
      if (last.code === Err.TIMEOUT) attemptMs *= 2;
      const advice = adviceOf(last.code);
      const isUnknown = advice === "unknownOutcome";
      // What the store has no room or no rights for, it has not a moment later either.
      const isDenied = last.code === Err.STORE_FAILED || isForbidden(last);
      const isFinal = advice === "never" || FINAL.has(last.code) ||
        options.answers?.has(last.code) === true;
      if (isFinal || ((isUnknown || isDenied) && options.isRead !== true)) {
        throw this.#failure(rpc.name, last, options);
      }
      const isRoundOver = this.#chooseNext(address, last);
      // This explains more than the failures of the meta servers that are tried next.
      if (advice !== "backoff") last = recovering ?? last;
      // Two servers may name each other for ever: after as many failures as servers, always pause.
      const isTired = failures >= this.#addresses.length;
      if (isTired && options.asksOnce === true) throw this.#failure(rpc.name, last, options);
      if (isRoundOver || isTired || advice === "backoff") await sleep(ROUND_PAUSE_MS);
    }
  }

  #attempt<Q, A>(address: string, rpc: Rpc<Q, A>, request: Q, ms: number): Promise<Outcome<A>> {
    return new Promise((resolve) => {
      this.#rpc.start(
        address,
        rpc,
        request,
        ms,
        (code, response, detail) => resolve({ code, response, detail }),
        undefined,
        this.#addresses.includes(address) ? undefined : this.#redirectedBy,
      );
    });
  }

  /** Picks the server to ask next. @returns Whether all were asked, or a pause is due for another reason. */
  #chooseNext(asked: string, outcome: Outcome<unknown>): boolean {
    // Another caller may have found the leader meanwhile.
    if (this.#leader !== asked) return false;
    if (outcome.code === Err.FORWARD_TO_OTHERS && outcome.detail !== "") {
      this.#leader = outcome.detail;
      this.#redirectedBy = this.#rpc.clusterAt?.(asked);
      return outcome.detail === asked;
    }
    // A leader that is busy or starting is still the leader, but one with an outdated store may have been replaced.
    if (adviceOf(outcome.code) === "backoff" && outcome.code !== Err.UNDER_RECOVERY) return true;
    const next = (this.#addresses.indexOf(asked) + 1) % this.#addresses.length;
    this.#leader = this.#addresses[next]!;
    this.#log("debug", "Meta server failed, trying the next", {
      address: asked,
      code: outcome.code,
      next: this.#leader,
    });
    return next === 0;
  }

  #failure(name: string, last: Outcome<unknown> | undefined, options: MetaCallOptions): StoreError {
    const code = last?.code ?? Err.CANCELLED;
    const detail = last === undefined || last.detail === "" ? errorMeaning(code) : last.detail;
    const metas = this.#addresses.join(", ");
    const isAnswer = adviceOf(code) === "never" || FINAL.has(code) ||
      code === Err.STORE_FAILED || (last !== undefined && isForbidden(last));
    const where = isAnswer ? "" : ` (${name}, ${META_SERVERS} ${metas}, ${options.timeoutMs} ms)`;
    const retryable = !isAnswer && isRetryable(code, options.isRead === true);
    return new StoreError(code, `${detail}${where}`, { retryable });
  }
}

/** The meta leader as the administration calls it: with its usual timeouts, and its signal. */
export class MetaCalls {
  constructor(readonly client: MetaClient, readonly patience: Patience) {}

  /** Sends a request that may be repeated. A `timeoutMs` also applies to finding the leader. */
  ask<Q, A>(rpc: Rpc<Q, A>, request: Q, options: Partial<MetaCallOptions> = {}): Promise<A> {
    const findMs = options.timeoutMs ?? this.patience.findMs;
    return this.client.call(rpc, request, { ...this.patience, findMs, isRead: true, ...options });
  }

  /** Sends a request that changes the cluster. */
  change<Q, A>(rpc: Rpc<Q, A>, request: Q, timeoutMs = this.patience.timeoutMs): Promise<A> {
    return this.client.call(rpc, request, { ...this.patience, timeoutMs });
  }
}

/** Precedes the addresses in the detail of an error for which no meta server responded. */
export const META_SERVERS = "meta servers";

/** Whether the function level that an operator chose forbids it: it is not another one a moment later. */
function isForbidden({ code, detail }: Pick<Outcome<unknown>, "code" | "detail">): boolean {
  return code === Err.STATE_FREEZED && !detail.startsWith(CLUSTER_FROZEN);
}

/** One that cannot be an address would be tried until the deadline of every operation. @throws {StoreError} */
function needAddress(address: string, argument: string): void {
  try {
    parseAddress(address);
  } catch (error) {
    throw new StoreError(Err.INVALID_ARGUMENT, (error as Error).message, { argument });
  }
}

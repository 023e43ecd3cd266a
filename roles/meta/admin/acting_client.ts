// A client of the cluster in the name of a user, inside the meta server that leads: what HTTP asks for is done with it.
// Requests to meta go to the handlers of this process; those to other servers go there in the name of the cluster, and
// are judged here before by the rules by which the other server would judge the user. Invariants: nothing is asked
// that the same user could not ask over the network; only servers of this cluster are dialed; what changes something
// is in the audit with the user's name. docs/reference/admin-api.md, "Permissions".

import { adviceOf, Err, messageOf } from "../../../src/base/errors.ts";
import { type PartitionId, tableOf } from "../../../src/base/ids.ts";
import type { MetaCore } from "../../../src/meta/meta.ts";
import type { CallDone, IncomingCall, RpcClient } from "../../../src/rpc/contract.ts";
import type { CallAudit } from "../../../src/rpc/options.ts";
import type { Route } from "../../../src/rpc/serving/dispatch.ts";
import { denial, mayUse, type Principal, Rank, tableRights } from "../../../src/schema/access.ts";
import { decode, encode } from "../../../src/schema/codec/codec.ts";
import { Get, ServerInfo } from "../../../src/schema/messages/client_rpc.ts";
import { SlowRequests } from "../../../src/schema/messages/load_rpc.ts";
import { RemoteCommand } from "../../../src/schema/messages/meta_rpc.ts";
import {
  type AnyRpc,
  partitionsOf,
  refusalOf,
  type ResponseOf,
  type Rpc,
} from "../../../src/schema/messages/rpc.ts";
import { shardAddresses } from "../../../src/schema/shard_address.ts";
import { withoutContents } from "../../cluster/slow_requests.ts";
import { judgeOf } from "../authorize.ts";
import { BorrowedClient } from "./borrowed_client.ts";
import type { IfMatch } from "./if_match.ts";
import { reportFailure } from "../../../src/observe/background.ts";

/** The meta server that the client is in. */
export interface Home {
  /** Its name in the cluster. */
  readonly address: string;
  readonly core: Pick<MetaCore, "reign" | "metaServers" | "deadMetaServers">;
  /** Its handlers by code. */
  readonly routes: ReadonlyMap<number, Route>;
  /** Reaches other servers, as a server. */
  readonly client: RpcClient;
  readonly audit: CallAudit;
}

/** A caller over HTTP. */
export interface Asker {
  /** For the audit. */
  from(): string;
  /** Who he is now; the reason in words if he is let in no more. */
  who(): Principal | string;
  /** Is told of every request that was allowed. */
  used?(rpc: AnyRpc, request: unknown): void;
  /** How a table must be that is changed. */
  readonly ifMatch?: IfMatch | undefined;
}

/** Requests that any meta server answers. */
const ANSWERED_BY_ALL: ReadonlySet<AnyRpc> = new Set<AnyRpc>([ServerInfo, RemoteCommand]);

interface Refusal {
  readonly error: number;
  readonly detail: string;
}

/** See the file comment. */
export class ActingClient extends BorrowedClient {
  readonly #home: Home;
  readonly #asker: Asker;
  #isClosed = false;

  constructor(home: Home, asker: Asker) {
    super();
    this.#home = home;
    this.#asker = asker;
  }

  override start<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    const who = this.#asker.who();
    const refusal = typeof who === "string"
      ? { error: Err.UNAUTHENTICATED, detail: who }
      : this.#refusal(address, rpc, request, who) ??
        this.#asker.ifMatch?.refusal(this.#home.core, rpc, request);
    const isAudited = rpc.audited && rpc.changes?.(request) !== false;
    const end: CallDone<A> = (error, response, detail) => {
      this.#asker.ifMatch?.ended(rpc, error === Err.OK || adviceOf(error) === "unknownOutcome");
      if (typeof who !== "string" && (isAudited || error === Err.ACL_DENY)) {
        const peer = this.#asker.from();
        this.#home.audit.ended({ who, peer, rpc, request, error, detail });
      }
      done(error, response, detail);
    };
    if (refusal === undefined) this.#asker.used?.(rpc, request);
    if (refusal !== undefined) {
      queueMicrotask(() => end(refusal.error, undefined, refusal.detail));
    } else if (address === this.#home.address) {
      this.#askHere(rpc, request, who as Principal, timeoutMs, end);
    } else {
      this.#home.client.start(address, rpc, request, timeoutMs, (error, response, detail) => {
        const isShown = response !== undefined && rpc.code === SlowRequests.code;
        end(error, isShown ? this.#withoutForeign(response, who as Principal) : response, detail);
      });
    }
  }

  /** The server told the cluster's own client everything: of tables that the user may not read he is told less. */
  #withoutForeign<A>(response: A, who: Principal): A {
    if (who.rank >= Rank.ADMIN) return response;
    const told = response as ResponseOf<typeof SlowRequests>;
    const requests = told.requests.map((request) => {
      return this.#onTable(Get, request.partition, who) === undefined
        ? request
        : withoutContents(request);
    });
    return { ...told, requests } as A;
  }

  override close(): Promise<void> {
    this.#isClosed = true;
    return Promise.resolve();
  }

  #refusal(
    address: string,
    rpc: AnyRpc,
    request: unknown,
    who: Principal,
  ): Refusal | undefined {
    const { core } = this.#home;
    const { reign } = core;
    if (this.#isClosed) return { error: Err.CLOSED, detail: "The client is closed" };
    // Users, tables and their rights are known to the leader alone.
    if (reign?.started === false) {
      // As after recover. The client retries this error, so a running task outlasts the reload.
      return { error: Err.SERVICE_NOT_ACTIVE, detail: "The meta leader is loading its metadata" };
    }
    if (reign === undefined) {
      const detail = "The meta leader has changed: send the request to the new leader";
      return { error: Err.INVALID_STATE, detail };
    }
    const reason = refusalOf(rpc, request, who, judgeOf(core));
    if (reason !== undefined) return { error: Err.ACL_DENY, detail: reason };
    if (address === this.#home.address) return undefined;
    const isMeta = core.metaServers.includes(address) || core.deadMetaServers.includes(address);
    if (!ANSWERED_BY_ALL.has(rpc) || !isMeta) {
      const servers = [...reign.detector.nodes];
      const isOurs = servers.some((server) =>
        server.node === address || shardAddresses(server).includes(address)
      );
      const detail = `${address} is not a server of this cluster`;
      if (!isOurs) return { error: Err.INVALID_ARGUMENT, detail };
    }
    const refusals = partitionsOf(rpc, request).map((one) => this.#onTable(rpc, one, who));
    return refusals.find((refusal) => refusal !== undefined);
  }

  /** As the primary of the partition would judge it (src/schema/access.ts). */
  #onTable(rpc: AnyRpc, partition: PartitionId, who: Principal): Refusal | undefined {
    const info = this.#home.core.reign?.cluster.tables.get(tableOf(partition))?.info;
    if (info === undefined) return { error: Err.OBJECT_NOT_FOUND, detail: "" };
    if (mayUse(tableRights(info.envs), who, rpc.rights)) return undefined;
    return { error: Err.ACL_DENY, detail: denial(who, rpc.rights, info.name) };
  }

  /** Hands a request to the handler of this process, encoded and decoded: neither side holds what the other changes. */
  #askHere<Q, A>(
    rpc: Rpc<Q, A>,
    request: Q,
    who: Principal,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    const route = this.#home.routes.get(rpc.code);
    let isOver = false;
    const end = (error: number, response: A | undefined, detail: string) => {
      if (isOver) return;
      isOver = true;
      clearTimeout(timer);
      queueMicrotask(() => done(error, response, detail));
    };
    const timer = setTimeout(
      () => end(Err.TIMEOUT, undefined, "The meta server is not responding"),
      timeoutMs,
    );
    const call: IncomingCall<A> = {
      deadline: performance.now() + timeoutMs,
      peer: this.#asker.from(),
      who,
      reply: (response) => {
        end(Err.OK, decode(rpc.response, encode(rpc.response, response), rpc.name), "");
      },
      fail: (error, detail = "") => end(error, undefined, detail),
    };
    if (route === undefined) return end(Err.HANDLER_NOT_FOUND, undefined, "");
    let received: Q;
    try {
      received = decode(route.rpc.request, encode(rpc.request, request), rpc.name) as Q;
    } catch (error) {
      return end(Err.INVALID_DATA, undefined, messageOf(error));
    }
    try {
      route.handler(received, call);
    } catch (error) {
      reportFailure("meta_request", error, [], { rpc: rpc.name });
      end(Err.INTERNAL, undefined, `The handler failed: ${error}`);
    }
  }
}

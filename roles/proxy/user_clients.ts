// The clients with which a proxy serves HTTP requests, one for each user. Invariant: a client logs in with the password of
// its caller and never with the proxy's own identity, so the replica servers apply that user's permissions.

import type { Clock } from "../../src/base/clock.ts";
import { Cluster } from "../../src/client/cluster.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import type { TlsBook } from "../../src/rpc/identity/tls_book.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import type { Gate, Visit } from "../server/http/gate.ts";
import { readBasic } from "../server/http/login.ts";
import { type Answer, problem } from "../server/http/route.ts";

/** A client without a request for this long is closed, in ms. */
const IDLE_MS = 60_000;

export interface UserClientsOptions {
  readonly clock: Clock;
  /** The address of this proxy, through which the clients find tables as any other client does. */
  readonly address: () => string;
  /** The certificates by which servers are recognized; absent for plain TCP. */
  readonly tls: TlsBook | undefined;
  readonly gate: Pick<Gate, "enter">;
}

/** An authenticated caller. */
export interface HttpUser {
  readonly name: string;
  /** Borrows the user's client until `release` is called. */
  borrow(): { readonly cluster: Cluster; release(): void };
}

interface Shared {
  readonly cluster: Cluster;
  borrowers: number;
  /** Monotonic ms. */
  usedAt: number;
}

type Login = { readonly user: string; readonly password: string };

/** See the file comment. */
export class UserClients {
  readonly #options: UserClientsOptions;
  readonly #clients = new Map<string, Shared>();
  readonly #timer = setInterval(() => this.#closeIdle(), IDLE_MS);

  constructor(options: UserClientsOptions) {
    this.#options = options;
  }

  get address(): string {
    return this.#options.address();
  }

  /** The caller of a request, or the response that refuses it. */
  async authenticate(visit: Visit): Promise<HttpUser | Answer> {
    const guest = await this.#options.gate.enter(visit);
    if (!("who" in guest)) return asking(guest);
    const shown = readBasic(visit.request.headers.get("authorization") ?? "");
    // The clusters do not know the admin token of this proxy.
    if (shown === undefined && guest.key !== "here") {
      return asking(problem(401, "Rows require a user and password (curl --user)"));
    }
    const login = shown && { user: shown.name, password: shown.password };
    return { name: shown?.name ?? "", borrow: () => this.#borrow(login) };
  }

  #borrow(login: Login | undefined): ReturnType<HttpUser["borrow"]> {
    const key = login === undefined ? "" : `${login.user}:${login.password}`;
    const shared = this.#clients.get(key) ??
      { cluster: this.#open(login), borrowers: 0, usedAt: 0 };
    this.#clients.set(key, shared);
    shared.borrowers++;
    const release = (): void => {
      shared.borrowers--;
      shared.usedAt = performance.now();
    };
    return { cluster: shared.cluster, release };
  }

  #open(login: Login | undefined): Cluster {
    const { clock, tls } = this.#options;
    // The certificate of the proxy is that of a server, which may read everything.
    const dial = clientDialSecurity(login, tls && { ca: tls.material.ca, cert: "", key: "" });
    const rpc = new TcpRpcClient({ identity: { cluster: "", node: "", role: "http" }, dial });
    return new Cluster(rpc, { meta: [this.address] }, clock);
  }

  #closeIdle(): void {
    for (const [key, { cluster, borrowers, usedAt }] of this.#clients) {
      if (borrowers > 0 || usedAt > performance.now() - IDLE_MS) continue;
      this.#clients.delete(key);
      void cluster.close();
    }
  }

  /** Ends all requests and streams. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all([...this.#clients.values()].map(({ cluster }) => cluster.close()));
  }
}

/** Lets a browser or a program ask for a name and a password. */
export function asking(answer: Answer): Answer {
  if (answer.status !== 401) return answer;
  return { ...answer, headers: { ...answer.headers, "www-authenticate": 'Basic realm="pegasus"' } };
}

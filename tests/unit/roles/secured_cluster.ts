// A meta server and a replica server in this process that ask who is there, with one user of each kind, a table
// "shared" that they use through the role "staff", and a table "closed" to all but those who were granted something.

import { openKerberos } from "../../../roles/process/kerberos.ts";
import { callAudit } from "../../../roles/server/audit.ts";
import { ThriftSide } from "../../../roles/server/thrift.ts";
import { BorrowedClient } from "../../../roles/meta/admin/borrowed_client.ts";
import { ActingClient, type Home } from "../../../roles/meta/admin/acting_client.ts";
import { type RunningMeta, startMeta } from "../../../roles/meta/main_meta.ts";
import { UserSource } from "../../../roles/meta/user_source.ts";
import { type RunningReplica, startReplica } from "../../../roles/replica/main_replica.ts";
import { Err, errorName, type StoreError } from "../../../src/base/errors.ts";
import { partitionId } from "../../../src/base/ids.ts";
import { EmbeddedCoordinator } from "../../../src/coordination/embedded.ts";
import { META_DEFAULTS } from "../../../src/meta/state/io.ts";
import { openMetrics } from "../../../src/observe/metrics.ts";
import { loggerOf, SILENT } from "../../../src/observe/logger.ts";
import { AccessBook } from "../../../src/rpc/identity/access_book.ts";
import { makeVerifier } from "../../../src/rpc/identity/scram.ts";
import type { TlsMaterial } from "../../../src/rpc/identity/certificates.ts";
import {
  acceptSecurity,
  clientDialSecurity,
  type KerberosOptions,
  OPEN,
  type SecurityOptions,
  serverDialSecurity,
} from "../../../src/rpc/identity/security.ts";
import type { CallDone, RpcClient } from "../../../src/rpc/contract.ts";
import { TcpRpcClient } from "../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../src/rpc/rpc_server.ts";
import type { CallAudit } from "../../../src/rpc/options.ts";
import { CLUSTER_USER, type RightName } from "../../../src/schema/access.ts";
import { CreateRole, Grant, GrantRole, PutUser } from "../../../src/schema/messages/access_rpc.ts";
import { Get } from "../../../src/schema/messages/client_rpc.ts";
import { CreateTable } from "../../../src/schema/messages/meta_rpc.ts";
import type { AnyRpc, Rpc } from "../../../src/schema/messages/rpc.ts";
import { MemoryFiles } from "../../sim/memory_files.ts";
import { quietSettings } from "./replica/quiet_settings.ts";
import { key } from "./replica/reads_fixture.ts";
import { waitFor } from "../../support/wait.ts";

const CLUSTER = "test";
/** What servers know together. */
export const SECRET = "a secret of all servers";
const SECURITY = { ...OPEN, auth: "required" as const, clusterSecret: SECRET };

/** What each user was granted on the table "closed". */
const USERS = {
  plain: [],
  reader: ["read"],
  writer: ["write"],
  owner: ["admin"],
} as const satisfies Record<string, readonly RightName[]>;

/** All callers: the users, an administrator, a server, and one that shows nothing. */
export type Caller = keyof typeof USERS | "admin" | "server" | "stranger";
export const CALLERS: readonly Caller[] = [
  ...Object.keys(USERS) as (keyof typeof USERS)[],
  ...["admin", "server", "stranger"] as const,
];

/** Partitions of the two tables. */
export const PARTITIONS = { shared: partitionId(1, 0), closed: partitionId(2, 0) };

/** What a cluster serves and accepts besides its own clients and passwords. */
export interface Beside {
  /** Tickets, and with them clients of Apache Pegasus. */
  readonly kerberos?: KerberosOptions;
  /** Certificates; plain connections, too. */
  readonly tls?: TlsMaterial;
  /** Tables for Redis clients, by database number. */
  readonly redisTables?: readonly string[];
  /** Further settings of the gateway. */
  readonly redisClients?: object;
  /** Expired rows are removed, as by default in production. */
  readonly sweeps?: boolean;
}

/** A request that the meta server has judged. */
export interface Judged {
  readonly who: string;
  readonly rpc: AnyRpc;
  readonly request: unknown;
  readonly isTaken: boolean;
}

/** Passes on what HTTP asks of replica servers. */
class WatchedClient extends BorrowedClient {
  readonly #client: RpcClient;
  readonly #asks: (rpc: AnyRpc, request: unknown) => void;

  constructor(client: RpcClient, asks: (rpc: AnyRpc, request: unknown) => void) {
    super();
    this.#client = client;
    this.#asks = asks;
  }

  override start<Q, A>(
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    timeoutMs: number,
    done: CallDone<A>,
  ): void {
    this.#asks(rpc, request);
    this.#client.start(address, rpc, request, timeoutMs, done);
  }
}

/** See the file comment. */
export class SecuredCluster {
  /** Action and outcome of what was refused or changed, with the user. */
  readonly audited: string[] = [];
  /** What came to the meta server, by whatever way. */
  readonly judged: Judged[] = [];
  #meta!: RunningMeta;
  #server!: TcpRpcServer;
  #replica!: RunningReplica;
  #users!: UserSource;
  readonly #book = new AccessBook(SECRET);
  readonly #dir = Deno.makeTempDirSync({ prefix: "secured-cluster-" });
  readonly #clients = new Map<string, TcpRpcClient>();
  readonly #kept = callAudit(({ who, action, outcome }) => {
    this.audited.push(`${who} ${action} ${outcome}`);
  }, () => this.#clock += 1000);
  readonly #audit: CallAudit = {
    ended: (call) => {
      const { who, rpc, request, error } = call;
      const isRefused = error === Err.ACL_DENY && "code" in rpc;
      if (isRefused) this.#judge({ who: who.name, rpc: rpc as AnyRpc, request, isTaken: false });
      this.#kept.ended(call);
    },
    refused: (...who) => this.#kept.refused(...who),
  };
  readonly #beside: Beside;
  #thrift: ThriftSide | undefined;
  #redis = "";
  #clock = 0;

  private constructor(beside: Beside) {
    this.#beside = beside;
  }

  /** The meta server, and the users that it lets in. */
  get meta(): RunningMeta & { readonly book: AccessBook } {
    return { ...this.#meta, book: this.#book };
  }

  get addresses(): { readonly meta: string; readonly replica: string } {
    return { meta: this.#meta.address, replica: this.#replica.address };
  }

  /** "host:port" for all clients of Redis, and for those that ask each server for its keys, of the first table. */
  get redis(): { readonly all: string; readonly node: string } {
    return { all: this.#redis, node: `127.0.0.1:${this.#replica.redisPorts[0]}` };
  }

  static async start(beside: Beside = {}): Promise<SecuredCluster> {
    const cluster = new SecuredCluster(beside);
    try {
      await cluster.#startMeta();
      await cluster.#startReplica();
      await cluster.#fill();
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  async close(): Promise<void> {
    for (const client of this.#clients.values()) await client.close();
    await this.#replica?.close();
    this.#users?.stop();
    await this.#meta?.close();
    this.#thrift?.close();
    Deno.removeSync(this.#dir, { recursive: true });
  }

  /** The connection of a caller, which stays. */
  as(caller: string): TcpRpcClient {
    let client = this.#clients.get(caller);
    if (client !== undefined) return client;
    const identity = { cluster: CLUSTER, node: "", role: "client" };
    const dial = caller === "server"
      ? serverDialSecurity(SECURITY)
      : clientDialSecurity({ user: caller, password: `${caller} password` }, undefined);
    client = new TcpRpcClient({ identity, ...(caller === "stranger" ? {} : { dial }) });
    this.#clients.set(caller, client);
    return client;
  }

  /** The meta server as a client in a user's name needs it. */
  get home(): Home {
    const { address, core } = this.#meta;
    return {
      address,
      core,
      routes: this.#server.routes,
      client: new WatchedClient(this.as("server"), (rpc, request) => {
        this.#judge({ who: "", rpc, request, isTaken: true });
      }),
      audit: this.#audit,
    };
  }

  /** The same caller, by way of HTTP. */
  acting(caller: string): ActingClient {
    const { verifier, known } = this.#book.verifierOf(caller);
    // A user that the cluster does not list comes with a certificate or ticket.
    const admitted = this.#book.admit(caller, known ? verifier : undefined, "required");
    return new ActingClient(this.home, {
      from: () => "http 127.0.0.1",
      who: () => this.#book.recheck(admitted, "required") ?? admitted.principal,
    });
  }

  async #startMeta(): Promise<void> {
    const identity = { cluster: CLUSTER, role: "meta" };
    const security = this.#security;
    const kerberos = await openKerberos(security);
    const accept = acceptSecurity(security, this.#book, undefined, kerberos);
    const coordinator = await EmbeddedCoordinator.open({ files: new MemoryFiles(), dir: "/meta" });
    this.#users = new UserSource(this.#book, coordinator);
    const dial = serverDialSecurity(SECURITY);
    const server = { identity: { ...identity, node: "" }, accept, audit: this.#audit };
    this.#server = new TcpRpcServer(server);
    if (kerberos !== undefined) {
      const expected = () => [this.#replica?.address ?? ""];
      this.#thrift = new ThriftSide({ logger: SILENT, httpPort: 0, expected });
      this.#server.fronts.push(...this.#thrift.fronts);
    }
    this.#meta = await startMeta({
      listen: "127.0.0.1:0",
      cluster: CLUSTER,
      coordinator,
      settings: { ...META_DEFAULTS, cureIntervalMs: 50 },
      openServer: () => this.#server,
      openClient: (node) => new TcpRpcClient({ identity: { ...identity, node }, dial }),
      tasks: { peers: { call: () => Promise.reject(new Error("There is no other cluster")) } },
      logger: SILENT,
      onNote: (event) => {
        if (event === "users" || event === "leading") this.#users.changed();
      },
    });
    if (this.#thrift !== undefined) this.#thrift.server = this.#meta.address;
    this.#users.start(this.#meta.core);
    this.#watch();
  }

  /** Requests of all doors come through the same handlers. */
  #watch(): void {
    for (const [code, route] of this.#server.routes) {
      this.#server.routes.set(code, {
        ...route,
        handler: (request, call) => {
          this.#judge({ who: call.who?.name ?? "", rpc: route.rpc, request, isTaken: true });
          route.handler(request, call);
        },
      });
    }
  }

  #judge(one: Judged): void {
    if (one.who !== CLUSTER_USER) this.judged.push(one);
  }

  get #security(): SecurityOptions {
    const { tls, kerberos } = this.#beside;
    return { ...SECURITY, tls, kerberos };
  }

  async #startReplica(): Promise<void> {
    const logger = loggerOf((_level, message, details) => {
      if (message === "Redis clients are served") this.#redis = String(details?.address);
    });
    const { redisTables = [], kerberos } = this.#beside;
    const quiet = quietSettings(this.#dir);
    const { replicaServer, detector, process, redisClients } = quiet;
    this.#replica = await startReplica({
      settings: {
        ...quiet,
        process: { ...process, thrift: kerberos !== undefined },
        replicaServer: { ...replicaServer, meta: [this.#meta.address] },
        detector: { ...detector, beaconIntervalMs: 50 },
        ...(this.#beside.sweeps === true ? { expiry: { sweepRowsPerSecond: 1000 } } : {}),
        traces: { slowRequestMs: 0, traceOneIn: 1 },
        redisListener: { redisListen: redisTables.length === 0 ? "" : "127.0.0.1:0" },
        redisClients: {
          ...redisClients,
          redisTables,
          redisTimeoutMs: 60_000,
          ...this.#beside.redisClients,
        },
      },
      security: this.#security,
      logger,
      registry: openMetrics(),
      audit: ({ who, action, outcome }) => this.audited.push(`${who} ${action} ${outcome}`),
    });
  }

  async #fill(): Promise<void> {
    const isConnected = () => Promise.resolve(this.#replica.control.state === "connected");
    await waitFor("the replica server is connected", isConnected);
    const envs = new Map<string, string>();
    const table = { partitionCount: 1, maxReplicaCount: 1, envs, successIfExists: false };
    for (const name of ["shared", "closed"]) await this.#must(CreateTable, { name, ...table });
    for (const name of ["admin", ...Object.keys(USERS)]) {
      const verifier = makeVerifier(`${name} password`, new Uint8Array(16), 4096);
      const user = { name, action: "create" as const, admin: name === "admin", verifier };
      await this.#must(PutUser, user);
    }
    await this.#must(CreateRole, { name: "staff", admin: false });
    const shared = { table: "shared", revoke: false };
    await this.#must(Grant, { ...shared, user: "role:staff", rights: ["read", "write"] });
    for (const [user, rights] of Object.entries(USERS)) {
      await this.#must(GrantRole, { role: "staff", user, revoke: false });
      if (rights.length === 0) continue;
      await this.#must(Grant, { user, rights: [...rights], table: "closed", revoke: false });
    }
    // The replica server has heard of the users and of the last grant.
    const read = { stale: false, stalenessMaxMs: 0, key: key("h", "s") };
    const { replica } = this.addresses;
    for (const [table, partition] of Object.entries(PARTITIONS)) {
      const request = { ...read, partition };
      const isServed = async () => await this.ask("owner", replica, Get, request) === "OK";
      await waitFor(() => `"${table}" is served`, isServed);
    }
    const request = { ...read, partition: PARTITIONS.closed };
    const isClosed = async () => await this.ask("plain", replica, Get, request) === "ACL_DENY";
    await waitFor("the table is closed", isClosed);
  }

  async #must<Q, A>(rpc: Rpc<Q, A>, request: Q): Promise<void> {
    const outcome = await this.ask("server", this.addresses.meta, rpc, request);
    if (outcome !== "OK") throw new Error(`${rpc.name}: ${outcome}`);
  }

  /** Sends a request. @returns The name of the error it ends with, or "OK" */
  ask<Q, A>(
    caller: string,
    address: string,
    rpc: Rpc<Q, A>,
    request: Q,
    client: RpcClient = this.as(caller),
  ): Promise<string> {
    return client.call(address, rpc, request, 5000)
      .then(() => "OK", (error: StoreError) => errorName(error.code));
  }
}

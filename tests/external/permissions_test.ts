// Every operation as every kind of caller at every door: the network (the shell), HTTP, Redis clients, clients of Apache Pegasus,
// a proxy. Operations come from their declarations, so that a new one is tried by itself; who may do what is said in rule.ts.

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { ClusterBehind } from "../../roles/proxy/cluster_behind.ts";
import { Proxy, serveProxy } from "../../roles/proxy/main_proxy.ts";
import { callAudit } from "../../roles/server/audit.ts";
import { systemClock } from "../../src/base/clock.ts";
import { SILENT } from "../../src/observe/logger.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { AccessBook } from "../../src/rpc/identity/access_book.ts";
import type { TlsMaterial } from "../../src/rpc/identity/certificates.ts";
import { makeVerifier } from "../../src/rpc/identity/scram.ts";
import { acceptSecurity, clientDialSecurity, OPEN } from "../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../src/rpc/rpc_server.ts";
import type { RightName } from "../../src/schema/access.ts";
import { DropUser, Grant, GrantRole, PutUser } from "../../src/schema/messages/access_rpc.ts";
import { Get } from "../../src/schema/messages/client_rpc.ts";
import { ControlMeta } from "../../src/schema/messages/meta_rpc.ts";
import { RPC_BY_CODE } from "../../src/schema/messages/registry.ts";
import type { Rpc } from "../../src/schema/messages/rpc.ts";
import { KeyCentre, REALM } from "../support/key_centre.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { basic, type ServedApi, withApi } from "../unit/roles/meta/admin/served_api.ts";
import { key } from "../unit/roles/replica/reads_fixture.ts";
import {
  type Judged,
  PARTITIONS,
  SECRET,
  type SecuredCluster,
} from "../unit/roles/secured_cluster.ts";
import { type Asked, operationsOn } from "../unit/roles/rights/http_door.ts";
import { about, requestsFor } from "../unit/roles/rights/network_door.ts";
import { openOriginal, say, SERVICE } from "../unit/roles/rights/original_door.ts";
import { asRequest, REDIS_TABLES, redisLines, sayAll } from "../unit/roles/rights/redis_door.ts";
import { HAS, isFor, RANKS, STRANGER, type Table } from "../unit/roles/rights/rule.ts";
import { needs } from "../support/requirements.ts";
import { waitFor } from "../support/wait.ts";

const TABLES = Object.keys(PARTITIONS) as Table[];
/** Those who show a password that counts. */
const KNOWN = Object.keys(HAS).filter((name) => !["certificate", "dropped"].includes(name));

const SILENCE: ReadonlySet<string> = new Set(["TIMEOUT", "CONNECT_FAILED", "CONNECTION_LOST"]);

/** Makes the users that {@link SecuredCluster} has not. */
async function people(cluster: SecuredCluster): Promise<void> {
  const { meta, replica } = cluster.addresses;
  const must = async <Q, A>(rpc: Rpc<Q, A>, request: Q) =>
    assert.equal(await cluster.ask("server", meta, rpc, request), "OK", rpc.name);
  const put = (name: string) => {
    const verifier = makeVerifier(`${name} password`, new Uint8Array(16), 4096);
    return must(PutUser, { name, action: "create", admin: false, verifier });
  };
  const grant = (user: string, right: RightName, revoke = false) =>
    must(Grant, { user, rights: [right], table: "closed", revoke });
  for (const name of ["copier", "placed", "revoked", "dropped", "remade"]) await put(name);
  await grant("copier", "duplicate");
  await grant("placed", "admin");
  for (const place of ["store:store", "cluster:cluster", "name:newName", "staff"]) {
    await must(GrantRole, { role: place, user: "placed", revoke: false });
  }
  for (const name of ["revoked", "dropped", "remade"]) {
    await grant(name, "admin");
    await grant(name, "admin", true);
  }
  for (const name of ["dropped", "remade"]) await must(DropUser, { name });
  await put("remade");
  const get = (table: Table) => ({
    ...{ stale: false, stalenessMaxMs: 0 },
    ...{ key: key("h", "s"), partition: PARTITIONS[table] },
  });
  // Servers hear of all users at once, and of the table's rights later.
  const isKnown = async () =>
    await cluster.ask("remade", replica, Get, get("shared")) === "ACL_DENY" &&
    await cluster.ask("placed", replica, Get, get("closed")) === "OK" &&
    await cluster.ask("revoked", replica, Get, get("closed")) === "ACL_DENY";
  await waitFor("the replica server knows the users", isKnown);
}

/** What a door did with requests, compared with the rule, and with the audit. */
class Walk {
  readonly #door: string;
  readonly #audited: readonly string[];
  /** Entries of the doors before. */
  readonly #before: number;
  readonly #wrong = new Set<string>();
  readonly #refused = new Set<string>();
  #judged = 0;

  constructor(door: string, { audited }: SecuredCluster) {
    this.#door = door;
    this.#audited = audited;
    this.#before = audited.length;
  }

  judge(caller: string, { rpc, request, isTaken }: Omit<Judged, "who">, by = ""): void {
    this.#judged++;
    if (!isTaken) this.#refused.add(caller);
    if (isFor(caller, rpc, request) === isTaken) return;
    const what = `${rpc.name} ${Deno.inspect(request, { breakLength: Infinity })}`;
    this.#wrong.add(`${this.#door}: ${caller} ${isTaken ? "gets" : "is refused"} ${by} ${what}`);
  }

  /** @param least So many were asked at least, or the door was not walked through. */
  end(least: number): void {
    assert.deepEqual([...this.#wrong], []);
    assert.ok(this.#judged >= least, `${this.#door}: only ${this.#judged} were judged`);
    // Of one kind only so many are kept in a second.
    const kept = new Set(
      this.#audited.slice(this.#before).filter((line) => line.endsWith(" ACL_DENY"))
        .map((line) => line.split(" ")[0]!),
    );
    const absent = [...this.#refused].filter((caller) => !kept.has(caller));
    assert.deepEqual(absent, [], `${this.#door}: refused without a line in the audit`);
  }
}

async function walkNetwork(
  door: string,
  cluster: SecuredCluster,
  addresses: readonly string[],
  clientOf: (caller: string) => RpcClient,
  least: number,
): Promise<void> {
  const walk = new Walk(door, cluster);
  const callers = [...KNOWN, "certificate", ...Object.keys(RANKS)];
  await Promise.all(callers.map(async (caller) => {
    const client = clientOf(caller);
    for (const { rpc, request, as } of requestsFor(caller)) {
      let isTaken: boolean | undefined;
      for (const address of addresses) {
        const ask = () => cluster.ask(caller, address, as, request, client);
        let outcome = await ask();
        // A refusal waits for nothing but the machine.
        while (SILENCE.has(outcome) && !isFor(caller, rpc, request)) outcome = await ask();
        // This server does not offer it.
        if (outcome === "HANDLER_NOT_FOUND") continue;
        assert.notEqual(outcome, "UNAUTHENTICATED", caller);
        isTaken = isTaken === true || outcome !== "ACL_DENY";
      }
      if (isTaken !== undefined) walk.judge(caller, { rpc, request, isTaken });
    }
  }));
  // Who shows a wrong password is looked at later and later: once is enough.
  for (const caller of ["dropped", STRANGER]) {
    for (const address of addresses) {
      const { rpc, request } = [...requestsFor("plain")][0]!;
      const outcome = await cluster.ask(caller, address, rpc, request, clientOf(caller));
      assert.equal(outcome, "UNAUTHENTICATED", `${door}: ${caller}`);
    }
  }
  walk.end(least);
}

/** Does an operation, or as much of it as can be seen in a moment. @returns Its answer, or what is left of it */
async function operate(
  { ask, send }: ServedApi,
  headers: Record<string, string>,
  { path, body }: Asked,
): Promise<{ readonly isRefused: boolean; readonly isOver: () => Promise<boolean> }> {
  const { status, body: answer } = await ask(path, { ...headers, prefer: "wait=0" }, body);
  assert.notEqual(status, 503, path);
  if (status !== 202) return { isRefused: status === 403, isOver: () => Promise.resolve(true) };
  const task = `/tasks/${answer.id}`;
  let ended = answer;
  const isOver = async () => (ended = (await ask(task, headers)).body).state !== "running";
  await waitFor(isOver, { timeoutMs: 100 }).catch(() => send(task, { method: "DELETE", headers }));
  return { isRefused: ended.error?.code === "ACL_DENY", isOver };
}

async function walkHttp(api: ServedApi): Promise<void> {
  const { cluster, cluster: { audited, judged }, ask } = api;
  const walk = new Walk("HTTP", cluster);
  for (const caller of KNOWN) {
    judged.length = 0;
    const begun: (() => Promise<boolean>)[] = [];
    for (const table of TABLES) {
      for (const asked of operationsOn(table)) {
        const before = audited.length;
        const { isRefused, isOver } = await operate(api, basic(caller), asked);
        begun.push(isOver);
        const isKept = audited.slice(before).some((line) => line.endsWith(" ACL_DENY"));
        assert.ok(!isRefused || isKept, `${caller} ${asked.path}: refused without a line`);
      }
    }
    for (const isOver of begun) await waitFor(() => caller, isOver);
    // Replica servers are asked in the name of the cluster.
    for (const one of judged) walk.judge(one.who || caller, one);
  }
  for (const { path, body } of operationsOn("shared")) {
    assert.equal((await ask(path, {}, body)).status, 401, path);
  }
  assert.equal((await ask("/ls", basic("dropped"), {})).status, 401);
  walk.end(1000);
}

async function walkRedis(cluster: SecuredCluster): Promise<void> {
  const { all, node } = cluster.redis;
  const walk = new Walk("Redis", cluster);
  const lines = redisLines();
  await Promise.all([...KNOWN, "admin"].map(async (caller) => {
    for (const [address, table] of [[all, "closed"], [all, "shared"], [node, "closed"]] as const) {
      for (const [line, reply] of await sayAll(address, caller, table, lines)) {
        // The front has asked no table.
        if (reply.startsWith("-CROSSSLOT")) continue;
        const isTaken = !reply.startsWith("-NOPERM");
        walk.judge(caller, { ...asRequest(line, table)!, isTaken }, `${line} ${reply}`);
      }
    }
  }));
  for (const line of lines.values()) {
    if (asRequest(line, "shared") === undefined) continue;
    using stranger = await RawClient.connect(all);
    assert.match(await stranger.say(line), /^-(NOAUTH|ERR Protocol error: unauthenticated)/);
  }
  using stranger = await RawClient.connect(all);
  assert.match(await stranger.say('AUTH dropped "dropped password"'), /^-WRONGPASS/);
  walk.end(2000);
}

async function walkOriginal(cluster: SecuredCluster, keytab: string): Promise<void> {
  const walk = new Walk("Apache Pegasus", cluster);
  // A ticket is no password: who was dropped is a user without rights.
  for (const caller of [...Object.keys(HAS), "admin"]) {
    for (const server of ["meta", "replica"] as const) {
      const client = await openOriginal(cluster.addresses[server], keytab, caller);
      for (const table of TABLES) {
        cluster.judged.length = 0;
        for await (const { message, request, isRefused } of say(client, server, table)) {
          if (server === "replica") {
            // It has asked for more after the first request.
            if (message.next !== undefined && isRefused && isFor(caller, message.rpc, request)) {
              continue;
            }
            walk.judge(caller, { rpc: message.rpc, request, isTaken: !isRefused }, message.name);
            continue;
          }
          // One message may be several requests.
          for (const one of cluster.judged.splice(0)) {
            // What users have begun at other doors may still go on; no ticket makes an administrator.
            if (one.who !== caller) {
              assert.notEqual(one.who, "admin");
              continue;
            }
            walk.judge(caller, one, message.name);
            assert.ok(one.isTaken || isRefused, message.name);
          }
        }
      }
      await client.close();
    }
  }
  walk.end(500);
}

async function walkProxy(
  cluster: SecuredCluster,
  tls: TlsMaterial,
  clientOf: (caller: string) => RpcClient,
): Promise<void> {
  const { meta } = cluster.addresses;
  const identity = { cluster: "", node: "", role: "proxy" };
  const behind = new ClusterBehind("test", [meta], cluster.as("server"), systemClock, SILENT);
  const book = new AccessBook(SECRET);
  const proxy = new Proxy({
    ...{ clusters: [behind], pinned: () => new Map(), logger: SILENT },
    now: () => performance.now(),
    onUsers: (users) => book.update(users),
  });
  const accept = acceptSecurity({ ...OPEN, auth: "required", tls }, book);
  const audit = callAudit(({ who, action, outcome }) => {
    cluster.audited.push(`${who} ${action} ${outcome}`);
  });
  const server = new TcpRpcServer({ identity, accept, audit });
  let address = "";
  serveProxy(server, proxy, { address: () => address, version: "1", startedAt: 0, httpPort: 0 });
  try {
    await proxy.start();
    address = await server.listen("127.0.0.1:0");
    await walkNetwork("proxy", cluster, [address], clientOf, 10);
  } finally {
    proxy.close();
    await server.close(0);
  }
}

/** Does all that changes the cluster as an administrator, last of all: each has its line, however it ends. */
async function changeAll({ cluster, cluster: { addresses, audited } }: ServedApi): Promise<void> {
  let done = 0;
  for (
    const { name: door, client } of [
      { name: "network", client: cluster.as("admin") },
      { name: "HTTP", client: cluster.acting("admin") },
    ]
  ) {
    for (const rpc of [...RPC_BY_CODE.values()].filter(({ audited }) => audited)) {
      const changes = rpc.request.examples!("").filter((one) => rpc.changes?.(one) !== false);
      const request = about("shared", rpc, changes[0]);
      for (const address of Object.values(addresses)) {
        const before = audited.length;
        const outcome = await cluster.ask("admin", address, rpc, request, client);
        if (outcome === "HANDLER_NOT_FOUND") continue;
        if (outcome === "OK") done++;
        const isKept = async () =>
          audited.slice(before).some((line) => line.startsWith(`admin ${rpc.name} `));
        await waitFor(() => `${door}: ${rpc.name} ${outcome}`, isKept);
      }
    }
  }
  assert.ok(done >= 10, `only ${done} changes were made`);
}

/** An authority's certificates: of all servers, and of a user who is not listed. */
async function certificates(): Promise<{ server: TlsMaterial; user: TlsMaterial }> {
  const dir = Deno.makeTempDirSync({ prefix: "rights-walk-" });
  const read = Deno.readTextFileSync;
  try {
    const ca = read(await makeAuthority(dir));
    const make = async (name: string, isServer: boolean) => {
      const { cert, key } = await makeCertificate(dir, name, isServer);
      return { ca, cert: read(cert), key: read(key), isOptional: true };
    };
    return { server: await make("pegasus-server", true), user: await make("certificate", false) };
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test(
  "Every operation is done for those who have the rights that it declares, at every door",
  needs("kerberos"),
  async () => {
    await using centre = await KeyCentre.start();
    const callers = [...Object.keys(HAS), "admin"];
    const keytab = await centre?.keytab("people.keytab", ...callers) ?? "";
    const rules = { service: "pegasus", host: "db.test", realms: [REALM], map: new Map() };
    const kerberos = centre &&
      { kerberos: { keytab: await centre.keytab("server.keytab", SERVICE), rules } };
    const { server: tls, user } = await certificates();
    const doors = { ...kerberos, tls, redisTables: REDIS_TABLES };
    await withApi(
      async (api) => {
        const { cluster } = api;
        const { meta, replica } = cluster.addresses;
        await people(cluster);
        // Meta takes no change of a table then; who may not make one hears that instead.
        await cluster.as("server").call(meta, ControlMeta, { level: "stopped" }, 5000);
        const identity = { cluster: "test", node: "", role: "client" };
        const certified = new TcpRpcClient({ identity, dial: clientDialSecurity(undefined, user) });
        try {
          const clientOf = (caller: string) =>
            caller === "certificate" ? certified : cluster.as(caller);
          await walkNetwork("network", cluster, [meta, replica], clientOf, 1000);
          await walkProxy(cluster, tls, clientOf);
          // Both wait most of the time.
          for (const walked of await Promise.allSettled([walkHttp(api), walkRedis(cluster)])) {
            if (walked.status === "rejected") throw walked.reason;
          }
          if (centre !== undefined) await walkOriginal(cluster, keytab);
          await cluster.as("server").call(meta, ControlMeta, { level: "steady" }, 5000);
          await changeAll(api);
        } finally {
          await certified.close();
        }
      },
      "required",
      "",
      doors,
    );
  },
);

// Every kind of client works through a meta outage on a cluster with TLS and authorization (docs/operate/meta-outages.md).

import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import { sleep } from "../../src/base/async.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { type ClusterOptions, type TestCluster, withCluster } from "./harness.ts";
import { KeyCentre, REALM } from "./key_centre.ts";
import { OriginalTable, type Security } from "./original_client.ts";
import { Front } from "./redis_front.ts";
import { logIn } from "./thrift_login.ts";
import { waitFor, waitForSuccess } from "./wait.ts";

const SECRET = "8f1d0a4be20c47d1a97b";
const PASSWORD = "correct horse";
const SERVICE = "pegasus/db.test";
const TIMEOUT_MS = 20_000;
/** Only ada and bob may use these. "late" is first used during the outage. */
const CLOSED = ["t", "late", "r", "thrift"];
const TABLES = [...CLOSED, "eves"];

export interface OutageOptions extends Pick<ClusterOptions, "settings" | "coordinator"> {
  /** The outage lasts at least so long after all leases from meta have expired. */
  readonly holdMs: number;
  /** Pause between two rounds of each client. */
  readonly pauseMs: number;
  /** Adds an Apache Pegasus client. It logs in with Kerberos, so the test needs "kerberos". */
  readonly withThrift?: boolean;
  readonly begin: (cluster: TestCluster) => Promise<unknown>;
  readonly end: (cluster: TestCluster) => Promise<unknown>;
}

interface Stage {
  readonly cluster: TestCluster;
  readonly ca: string;
  /** The flags of a separate Redis gateway. */
  readonly flags: readonly string[];
  readonly centre: KeyCentre | undefined;
}

/** Clients that repeat a step until they are stopped. The first error ends the story. */
class Load {
  readonly rounds = new Map<string, number>();
  readonly #running: Promise<void>[] = [];
  #failure: Error | undefined;
  #isOver = false;

  constructor(readonly pauseMs: number) {}

  add(name: string, step: (round: number) => Promise<unknown>): void {
    this.rounds.set(name, 0);
    const run = async () => {
      for (let round = 1; !this.#isOver; round++) {
        await step(round);
        this.rounds.set(name, round);
        await sleep(this.pauseMs);
      }
    };
    this.#running.push(
      run().catch((cause) => void (this.#failure ??= new Error(`${name}: ${cause}`, { cause }))),
    );
  }

  /** Waits until every client has done three more rounds, and `ms` have passed. */
  async progress(ms = 0): Promise<void> {
    const [before, until] = [new Map(this.rounds), Date.now() + ms];
    await waitFor(() => `progress: ${JSON.stringify([...this.rounds])}`, () => {
      if (this.#failure !== undefined) throw this.#failure;
      return Date.now() >= until &&
        [...before].every(([name, n]) => this.rounds.get(name)! >= n + 3);
    }, { timeoutMs: ms + 60_000, intervalMs: 100 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }
}

function addLibraryClients(load: Load, client: Cluster, signal: AbortSignal): void {
  const table = client.table<number>("t", { codec: "json" });
  const feed = client.table("t").changes({ prefix: "fed", signal })[Symbol.asyncIterator]();
  load.add("set and get", async (round) => {
    await table.set(`k${round % 16}`, "s", round);
    assert.equal(await table.get(`k${round % 16}`, "s"), round);
    assert.equal(await client.table("t").incr("counter", "n", 1n), BigInt(round));
  });
  load.add("scan", async (round) => {
    await table.set("scanned", "s", round);
    const rows = await Array.fromAsync(table.fullScan());
    assert.equal(rows.find(({ hashKey }) => hashKey === "scanned")?.value, round);
  });
  load.add("transaction", (round) =>
    client.transact(async (tx) => {
      for (const key of ["a", "b", "c", "d", "e"]) {
        assert.equal(await tx.table(table).get(key, "n") ?? 0, round - 1);
        tx.table(table).set(key, "n", round);
      }
    }));
  load.add("change feed", async (round) => {
    if (round === 1) assert.equal((await feed.next()).value?.kind, "progress");
    await table.set(`fed${round % 16}`, "s", round);
    let change;
    do change = (await feed.next()).value!; while (change.kind !== "put");
    assert.equal(fromUtf8(change.value), `${round}`);
  });
}

/** Runs commands on a new connection to a gateway. */
async function withRedis(
  address: string,
  [ca, username, password]: readonly string[],
  use: (redis: Redis) => Promise<unknown>,
): Promise<void> {
  const [host, port] = address.split(":");
  const login = { username, password, tls: { ca, servername: "localhost" } };
  const once = { lazyConnect: true, retryStrategy: () => null, maxRetriesPerRequest: 0 };
  const redis = new Redis({ host, port: Number(port), ...login, ...once });
  let refusal: unknown;
  redis.on("error", (error) => refusal ??= error);
  try {
    await redis.connect().catch((error) => Promise.reject(refusal ?? error));
    await use(redis);
  } finally {
    redis.disconnect();
  }
}

async function useRedis(redis: Redis, name: string, round: number): Promise<void> {
  assert.equal(await redis.incr(name), round);
  const keys = ["a", "b", "c", "d"].map((key) => `${name}:${key}`);
  await keys.reduce((multi, key) => multi.set(key, round), redis.multi()).exec();
  assert.deepEqual(await redis.mget(keys), keys.map(() => `${round}`));
}

/** Writes and reads once, without retries. */
async function useThrift(table: OriginalTable, round: number, prefix = "h"): Promise<void> {
  const hashKey = `${prefix}${round % 16}`;
  const key = encodeKey(utf8(hashKey), utf8("s"));
  const put = await table.call("PUT", hashKey, {
    key,
    value: utf8(`${round}`),
    expire_ts_seconds: 0,
  });
  const got = await table.call("GET", hashKey, key);
  assert.deepEqual([put.frame, got.frame], ["ERR_OK", "ERR_OK"]);
  assert.equal(fromUtf8(got.response!.value), `${round}`);
}

/** Logs in on new connections, writes and reads. */
async function useThriftAs(
  security: Security,
  routes: OriginalTable,
  round: number,
): Promise<void> {
  const table = await routes.reconnect(security);
  await useThrift(table, round, "again").finally(() => table.close());
}

/** The server settings for Kerberos. The tickets of bob last only 10 s. */
async function setUpKerberos(centre: KeyCentre): Promise<Record<string, string>> {
  await centre.keytab("users.keytab", "ada", "bob", "eve");
  await centre.limit("bob", "10s");
  const keytab = await centre.keytab("server.keytab", SERVICE);
  return { "kerberos-keytab": keytab, "kerberos-host": "db.test", "kerberos-realms": REALM };
}

async function expectDenied(routes: OriginalTable, strangers: readonly Security[]): Promise<void> {
  for (const one of strangers) await assert.rejects(useThriftAs(one, routes, 1), /ERR_ACL_DENY/);
}

function withTicket(centre: KeyCentre, ca: string, principal: string): Security {
  const credentials = { service: SERVICE, keytab: `${centre.dir}/users.keytab`, principal };
  return { ca, logIn: (client) => logIn(client, credentials) };
}

function embeddedGateway(cluster: TestCluster, name: string): string {
  return /Redis clients are served.* address=(\S+)/.exec(cluster.outputOf(name))![1]!;
}

/** Waits until the metrics and health endpoints of all replica servers show the state. */
async function expectOutage(cluster: TestCluster, ca: string, isOn: boolean): Promise<void> {
  using client = Deno.createHttpClient({ caCerts: [ca] });
  const headers = { authorization: `Basic ${btoa(`ada:${PASSWORD}`)}` };
  for (const name of ["r1", "r2", "r3"]) {
    const get = (path: string) =>
      fetch(`https://${cluster.httpOf(name)}${path}`, { client, headers });
    await waitForSuccess(`${name} shows the state`, async () => {
      assert.match(
        await (await get("/metrics")).text(),
        RegExp(`^pegasus_meta_outage ${+isOn}`, "m"),
      );
      const { status, warning } = await (await get("/readyz")).json();
      assert.deepEqual([status, /No meta server leads/.test(warning)], ["ready", isOn]);
      return true;
    });
  }
}

async function createUsersAndTables(cluster: TestCluster, root: Cluster): Promise<void> {
  await cluster.waitForNodes(3);
  for (const user of ["ada", "bob", "eve"]) {
    await root.admin.users.create(user, { password: PASSWORD });
  }
  await Promise.all(TABLES.map(async (name) => {
    await cluster.probe.createTable(
      name,
      4,
      3,
      new Map(name === "r" ? [["redis.types", "all"]] : []),
    );
    await cluster.waitForTable(name, 3);
  }));
  for (const table of CLOSED) {
    for (const user of ["ada", "bob"]) await root.admin.users.grant(user, ["read", "write"], table);
  }
  await root.admin.users.grant("eve", ["read"], "eves");
}

/** A new user logs in at a running gateway, an unused embedded one, and one that starts during the outage. */
async function useNewGateways({ cluster, ca, flags }: Stage, running: string): Promise<void> {
  const servers = `--servers=${cluster.addressOf("r1")}`;
  await using started = await new Front(cluster, [...flags, servers]).start();
  const addresses = [running, started.address, embeddedGateway(cluster, "r3")];
  await Promise.all(addresses.map(async (address, i) => {
    await withRedis(address, [ca, "bob", PASSWORD], (redis) => useRedis(redis, `bob${i}`, 1));
    await assert.rejects(withRedis(address, [ca, "bob", "wrong"], (r) => r.ping()), /WRONGPASS/);
  }));
}

async function story({ cluster, ca, flags, centre }: Stage, options: OutageOptions) {
  const open = (user: string, password = PASSWORD, more = {}) =>
    openCluster({
      meta: cluster.metas,
      timeoutMs: TIMEOUT_MS,
      tls: { ca },
      auth: { user, password },
      ...more,
    });
  await using root = open(CLUSTER_USER, SECRET);
  await createUsersAndTables(cluster, root);
  const configs = () =>
    Promise.all(TABLES.map(async (name) => (await root.admin.tableConfig(name)).partitions));
  await using gateway = await new Front(cluster, flags).start();
  await using ada = open("ada");
  await using eve = open("eve", PASSWORD, { servers: [cluster.addressOf("r1")] });
  await eve.table("eves").get("h", "s");
  await waitForSuccess(
    "the servers know the permissions",
    () => ada.table("t").get("h", "s").then(() => true),
  );
  await expectOutage(cluster, ca, false);
  const ticketOf = (user: string) => withTicket(centre!, ca, user);
  const thrift = centre &&
    await OriginalTable.open(cluster.metas[0]!, "thrift", 1, ticketOf("ada"));
  const feeds = new AbortController();
  try {
    await using load = new Load(options.pauseMs);
    addLibraryClients(load, ada, feeds.signal);
    const gateways = { separate: gateway.address, embedded: embeddedGateway(cluster, "r1") };
    for (const [name, address] of Object.entries(gateways)) {
      load.add(name, (n) => withRedis(address, [ca, "ada", PASSWORD], (r) => useRedis(r, name, n)));
    }
    if (thrift !== undefined) load.add("thrift", (round) => useThrift(thrift, round));
    await load.progress();
    const before = await configs();
    await options.begin(cluster);
    await expectOutage(cluster, ca, true);
    await load.progress();

    // A table, a client, a gateway and a user that were not in use when the outage began.
    await ada.table("late").set("h", "s", "v");
    await using bob = open("bob", PASSWORD, { servers: [cluster.addressOf("r2")] });
    assert.equal(await bob.table("late", { codec: "text" }).get("h", "s"), "v");
    await useNewGateways({ cluster, ca, flags, centre }, gateway.address);
    assert.equal(await eve.servers.find({ table: "late", tableId: 0 }), undefined);
    assert.equal((await eve.servers.find({ table: "eves", tableId: 0 }))?.partitions.length, 4);
    await using impatient = open(CLUSTER_USER, SECRET, { timeoutMs: 300 });
    await assert.rejects(impatient.admin.listTables(), /meta servers/);
    if (thrift !== undefined) {
      load.add("thrift login", (round) => useThriftAs(ticketOf("bob"), thrift, round));
    }
    await load.progress(options.holdMs);
    if (thrift !== undefined) await expectDenied(thrift, [ticketOf("eve"), { ca }]);

    await options.end(cluster);
    await expectOutage(cluster, ca, false);
    await load.progress();
    const primaries = (all: typeof before) => all.flat().map(({ primary }) => primary);
    assert.deepEqual(primaries(await configs()), primaries(before));
    return load.rounds;
  } finally {
    feeds.abort();
    await thrift?.close();
  }
}

/** @returns The rounds that each client has done. */
export async function serveThroughOutage(options: OutageOptions): Promise<Map<string, number>> {
  await using centre = options.withThrift ? await KeyCentre.start() : undefined;
  const dir = Deno.makeTempDirSync({ prefix: "outage-files-" });
  try {
    const caFile = await makeAuthority(dir);
    const { cert, key } = await makeCertificate(dir, "pegasus-server", true);
    Deno.writeTextFileSync(`${dir}/secret`, `${SECRET}\n`, { mode: 0o600 });
    const ca = Deno.readTextFileSync(caFile);
    const shared = {
      "auth": "required",
      "cluster-secret-file": `${dir}/secret`,
      ...{ "tls-cert": cert, "tls-key": key, "tls-ca": caFile },
      ...{ "redis-tables": "r", "redis-timeout": `${TIMEOUT_MS}ms` },
    };
    const flags = Object.entries(shared).map(([name, value]) => `--${name}=${value}`)
      .concat("--log-level=warn");
    const settings = {
      ...shared,
      ...centre && await setUpKerberos(centre),
      "thrift": true,
      "redis-listen": "127.0.0.1:0",
      ...options.settings,
    };
    const dial = clientDialSecurity({ user: CLUSTER_USER, password: SECRET }, {
      ca,
      cert: "",
      key: "",
    });
    const { coordinator = "embedded" } = options;
    let rounds = new Map<string, number>();
    await withCluster({ settings, dial, coordinator }, async (cluster) => {
      rounds = await story({ cluster, ca, flags, centre }, options);
    });
    return rounds;
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

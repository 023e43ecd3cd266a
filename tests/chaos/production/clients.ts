// The clients that the suite "production" adds to the workload: short-lived and idle ones, Redis clients over TLS, TCP health
// checks, rows with TTLs, and a subscription that maintains a copy. See tests/chaos/README.md.

import net from "node:net";
import { Redis } from "ioredis";
import { sleep } from "../../../src/base/async.ts";
import { fromUtf8 } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { type Cluster, StoreError } from "../../../src/client/mod.ts";
import { parseAddress } from "../../../src/rpc/tcp_transport.ts";
import { waitFor, waitForSuccess } from "../../support/wait.ts";
import { APPLICATION, type ProductionCluster, WIDE_TABLE } from "./cluster.ts";

const IDLE_CLIENTS = 40;
const KEYS = 1000;
const TIMEOUT_MS = 7000;
const TTL_SECONDS = 30;
/** Rows that expire within this margin may be there or not. */
const EXPIRY_MARGIN_MS = 10_000;
/** The consumer reconnects this often, as a restarted one would. */
const CONSUMER_LIFETIME_MS = 45_000;
/** The first bytes of a TLS ClientHello. */
const PARTIAL_HELLO = Uint8Array.of(0x16, 3, 1, 2, 0, 1);

/** A row of the wide table. `expiresAt` is in Unix ms, or Infinity. */
interface Row {
  readonly value: string;
  readonly expiresAt: number;
}

export class ProductionClients {
  readonly violations: string[] = [];
  readonly counts = { connections: 0, redisConnections: 0, healthChecks: 0, changes: 0 };
  readonly #cluster: ProductionCluster;
  readonly #chance: Prng;
  readonly #pauseMs: number;
  readonly #client: Cluster;
  readonly #idle: Cluster[] = [];
  /** The result of the last write to each key; absent if that is unknown, and `null` after a delete. */
  readonly #expected = new Map<string, Row | null>();
  /** Keys with a write whose outcome is unknown. */
  readonly #unsure = new Set<string>();
  readonly #copy = new Map<string, Row>();
  readonly #stop = new AbortController();
  #running: Promise<void>[] = [];
  #writing: Promise<unknown> = Promise.resolve();
  #isPaused = false;
  #writes = 0;

  constructor(cluster: ProductionCluster, chance: Prng, pauseMs: number) {
    this.#cluster = cluster;
    this.#chance = chance;
    this.#pauseMs = Math.max(250, pauseMs);
    this.#client = cluster.openClient(TIMEOUT_MS);
  }

  async start(): Promise<void> {
    for (let i = 0; i < IDLE_CLIENTS; i++) this.#idle.push(this.#cluster.openClient(TIMEOUT_MS));
    await this.#useIdleClients();
    const ready = Promise.withResolvers<void>();
    const write = () => this.#isPaused || (this.#writing = this.#write());
    this.#running = [write, () => this.#healthCheck(), () => this.#consume(ready.resolve)]
      .map((step) => this.#loop(step));
    await ready.promise;
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#running);
    await Promise.all([this.#client, ...this.#idle].map((client) => client.close()));
  }

  async #loop(step: () => unknown): Promise<void> {
    while (!this.#stop.signal.aborted) {
      try {
        await step();
      } catch (error) {
        this.violations.push(`A client failed: ${error.stack}`);
      }
      await sleep(this.#pauseMs, this.#stop.signal);
    }
  }

  /** One write, through a connection of its own. */
  async #write(): Promise<void> {
    const isRedis = this.#chance.chance(0.3);
    const key = `${isRedis ? "redis" : "native"} ${this.#chance.below(KEYS)}`;
    const value = this.#chance.chance(0.1) ? undefined : String(++this.#writes);
    const ttl = this.#chance.chance(0.5) ? TTL_SECONDS : undefined;
    this.#expected.delete(key);
    const startedAt = Date.now();
    if (!await (isRedis ? this.#writeRedis(key, value, ttl) : this.#writeNative(key, value, ttl))) {
      // It may still happen, so nothing is expected of this key any more.
      return void this.#unsure.add(key);
    }
    const expiresAt = ttl === undefined ? Infinity : startedAt + 1000 * ttl;
    // A Redis key with a TTL has a stored form of its own, which only the subscription's copy is compared with.
    if (!this.#unsure.has(key) && !(isRedis && ttl !== undefined)) {
      this.#expected.set(key, value === undefined ? null : { value, expiresAt });
    }
  }

  async #writeNative(key: string, value?: string, ttl?: number): Promise<boolean> {
    await using client = this.#cluster.openClient(TIMEOUT_MS);
    const table = client.table(WIDE_TABLE);
    try {
      await (value === undefined ? table.del(key, "") : table.set(key, "", value, { ttl }));
      return ++this.counts.connections > 0;
    } catch (error) {
      if (error instanceof StoreError) return false;
      throw error;
    }
  }

  async #writeRedis(key: string, value?: string, ttl?: number): Promise<boolean> {
    const { west } = this.#cluster;
    const redis = new Redis({
      ...parseAddress(west.redisAddressOf(this.#chance.pick(west.replicas))),
      ...{ username: APPLICATION.user, password: APPLICATION.password, tls: { ca: west.ca } },
      ...{ lazyConnect: true, retryStrategy: null, enableReadyCheck: false },
      ...{ connectTimeout: 2000, commandTimeout: TIMEOUT_MS },
    }).on("error", () => {});
    try {
      await redis.connect();
      await (value === undefined
        ? redis.del(key)
        : redis.set(key, value, ...ttl ? ["EX", ttl] : []));
      return ++this.counts.redisConnections > 0;
    } catch {
      return false;
    } finally {
      redis.disconnect();
    }
  }

  /** Connects and leaves, as a load balancer does, or abandons a handshake, as a client with a timeout does. */
  async #healthCheck(): Promise<void> {
    const { west } = this.#cluster;
    const socket = net.connect(parseAddress(west.addressOf(this.#chance.pick(west.names))));
    const first = this.#chance.chance(0.5) ? PARTIAL_HELLO : new Uint8Array();
    await new Promise((resolve) => {
      socket.on("error", resolve).on("connect", () => socket.write(first, resolve));
    });
    socket.destroy();
    this.counts.healthChecks++;
  }

  async #consume(onReady: () => void): Promise<void> {
    const signal = AbortSignal.any([this.#stop.signal, AbortSignal.timeout(CONSUMER_LIFETIME_MS)]);
    const feed = this.#client.table(WIDE_TABLE).changes({ name: "copy", from: "rows", signal });
    try {
      for await (const event of feed) {
        if (event.kind === "ready") onReady();
        if (event.hashKey === undefined) continue;
        this.counts.changes++;
        if (event.value === undefined) this.#copy.delete(fromUtf8(event.hashKey));
        else this.#copy.set(fromUtf8(event.hashKey), rowOf(event));
      }
    } catch (error) {
      if (!(error instanceof StoreError) || error.codeName === "POSITION_LOST") throw error;
    }
  }

  async #useIdleClients(): Promise<void> {
    // One at a time, because all their logins would share this thread.
    for (const [i, client] of this.#idle.entries()) {
      const read = () => client.table(WIDE_TABLE).get(`idle ${i}`, "").then(() => true);
      await waitForSuccess("R3: an idle client's read", read);
    }
  }

  /** R3: idle clients still work, the table has what was acknowledged, and the subscription's copy equals it. */
  async check(timeoutMs: number): Promise<void> {
    await this.#useIdleClients();
    this.#isPaused = true;
    try {
      await this.#writing;
      let wrong: string[] = [];
      let stored = new Map<string, Row>();
      await waitFor(
        () => `R3: the subscription's copy differs in ${wrong.slice(0, 5)}`,
        async () => {
          const scan = this.#client.table(WIDE_TABLE).fullScan();
          stored = new Map(
            await Array.fromAsync(scan, (row) => [fromUtf8(row.hashKey), rowOf(row)]),
          );
          wrong = [...new Set([...stored.keys(), ...this.#copy.keys()])]
            .filter((key) => !isStored(this.#copy.get(key), stored.get(key)));
          return wrong.length === 0;
        },
        { timeoutMs, intervalMs: 1000 },
      );
      for (const [key, row] of this.#expected) {
        if (isStored(row ?? undefined, stored.get(key))) continue;
        const [found, expected] = [stored.get(key), row].map((one) => JSON.stringify(one));
        this.violations.push(`V2: "${key}" of ${WIDE_TABLE} is ${found}, expected ${expected}`);
      }
    } finally {
      this.#isPaused = false;
    }
  }
}

function rowOf({ value, expiresAt }: { value: Uint8Array; expiresAt?: number }): Row {
  return { value: fromUtf8(value), expiresAt: expiresAt || Infinity };
}

/** Whether a scan that has just ended agrees with what is known of a row. */
function isStored(known: Row | undefined, stored: Row | undefined): boolean {
  const leftMs = (known?.expiresAt ?? -Infinity) - Date.now();
  if (stored === undefined) return leftMs < EXPIRY_MARGIN_MS;
  return stored.value === known?.value && leftMs > -EXPIRY_MARGIN_MS;
}

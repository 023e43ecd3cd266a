// Clients that look for states that never existed: around expiry, among keys that are created and deleted again, and in scans.
// Readers use slow connections, so that other clients can act between their requests.

import { fromUtf8 } from "../../../src/base/bytes.ts";
import { StoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Cluster } from "../../../src/client/cluster.ts";
import { secondsSince2016 } from "../../../src/schema/value_format.ts";
import { between } from "../chance.ts";
import { Violation } from "../env.ts";
import { FrontClient, frontOf } from "../redis/front_client.ts";
import type { SimCluster } from "./cluster.ts";
import { openProgram } from "./users.ts";

/** It has one partition, so a scan of it is one snapshot. */
const BOOKS = "isolation_books";
const ROWS = "isolation_rows";
const KEYS = "isolation_redis";
export const ISOLATION_TABLES: readonly string[] = [BOOKS, ROWS, KEYS];

const TIMEOUT_MS = 4000;
/** The longest delay that a slow client adds to a request. */
const SLOW_MS = 40;
const ACCOUNTS = 6;
/** Reads and writes per round. Rounds are bursts, which keeps a run short. */
const BURST = 6;

const RENEW = "if redis.call('GET', KEYS[1]) then redis.call('PEXPIRE', KEYS[1], 600000) " +
  "redis.call('SET', KEYS[2], 'work') end";
const PERSIST = "redis.call('PERSIST', KEYS[1]) redis.call('SET', KEYS[2], 'ordered')";
const COUNT = "return redis.call('LLEN', KEYS[1]) + redis.call('LLEN', KEYS[2])";

/** See the file comment. */
export class Isolation {
  readonly #cluster: SimCluster;
  readonly #draw: Prng;
  readonly #fast: Cluster;
  readonly #slow: Cluster;
  readonly #fronts;
  #loops: Promise<void>[] = [];
  #serial = 0;
  #isOver = false;

  constructor(cluster: SimCluster) {
    const { env } = this.#cluster = cluster;
    this.#draw = env.chance.stream("isolation");
    const delayMs = () => between(this.#draw, 0, SLOW_MS);
    this.#fast = openProgram(env, "isolation-c1:1", TIMEOUT_MS);
    this.#slow = openProgram(env, "isolation-c2:1", TIMEOUT_MS, undefined, delayMs);
    this.#fronts = { fast: frontOf(this.#fast, KEYS), slow: frontOf(this.#slow, KEYS) };
  }

  /** Creates the tables. */
  async open(): Promise<void> {
    const { replicaCount } = this.#cluster.env.swarm;
    for (const table of ISOLATION_TABLES) {
      const envs = table === KEYS ? { "redis.types": "all" } : {};
      const options = { partitionCount: table === BOOKS ? 1 : 2, replicaCount, envs };
      while (await attempt(this.#fast.admin.createTable(table, options)) === FAILED) {
        await this.#pause(300);
      }
    }
  }

  /** @param hasOneClock Whether all servers show the same time. Otherwise a failover may bring an expired row back. */
  start(hasOneClock: boolean): void {
    const rounds = [
      () => this.#scan(),
      () => this.#move(),
      () => this.#watch(),
      () => this.#persist(),
    ];
    if (hasOneClock) rounds.push(() => this.#renew(), () => this.#succeed());
    this.#loops = rounds.map(async (round) => {
      try {
        while (!this.#isOver) {
          await round();
          await this.#pause(between(this.#draw, 100, 1500));
        }
      } catch (error) {
        this.#cluster.env.fatal ??= error;
      }
    });
  }

  /** Resolves when the last rounds are over. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#loops);
  }

  /** Transfers within one partition, each with a row in another table, leave the sum of every scan at 0. */
  async #scan(): Promise<void> {
    const transfer = (clerk: number) => {
      const from = this.#draw.below(ACCOUNTS);
      const to = (from + 1 + this.#draw.below(ACCOUNTS - 1)) % ACCOUNTS;
      const client = clerk === 0 ? this.#slow : this.#fast;
      return attempt(client.write([
        { table: BOOKS, hashKey: `a${from}`, changes: [{ incr: "", by: -1 }] },
        { table: BOOKS, hashKey: `a${to}`, changes: [{ incr: "", by: 1 }] },
        { table: ROWS, hashKey: `journal ${clerk}`, changes: [{ incr: "", by: 1 }] },
      ]));
    };
    await beside([0, 1, 2].map((clerk) => () => transfer(clerk)), async () => {
      const rows = await attempt(Array.fromAsync(this.#fast.table(BOOKS).fullScan()));
      if (rows === FAILED) return;
      const sum = rows.reduce((all, { value }) => all + Number(fromUtf8(value)), 0);
      this.#judge("scan", sum === 0, "A scan shows part of a transaction", { sum });
    });
  }

  /** One element moves between two lists, each of which is absent while it is empty. */
  async #move(): Promise<void> {
    const [a, b] = [this.#key("from"), this.#key("to")];
    const [mover, reader] = [this.#redis("fast"), this.#redis("slow")];
    if ((await mover.say("RPUSH", a, "job")).outcome !== "ok") return;
    let moves = 0;
    const move = () => mover.say("LMOVE", ...(moves++ % 2 === 0 ? [a, b] : [b, a]), "LEFT", "LEFT");
    await beside([move], async () => {
      const { outcome, words } = await reader.say("EVAL_RO", COUNT, "2", a, b);
      if (outcome !== "ok") return;
      this.#judge("move", words[0] === ":1", "An element is not in exactly one list", words);
    }, 2);
  }

  /** EXEC fails if a watched key has been created and deleted again. */
  async #watch(): Promise<void> {
    const [key, out] = [this.#key("watched"), this.#key("out")];
    const [watcher, other] = [this.#redis("fast"), this.#redis("fast")];
    if ((await watcher.say("WATCH", key)).outcome !== "ok") return;
    if ((await other.say("SET", key, "x")).outcome !== "ok") return;
    await other.say("DEL", key);
    await watcher.say("MULTI");
    await watcher.say("SET", out, "x");
    const { outcome, words } = await watcher.say("EXEC");
    if (outcome === "ok") {
      this.#judge("watch", words.length === 0, "EXEC ignored a change", { key });
    }
  }

  /** A transaction removes the TTL of a hash just before it expires, while the sweeper is eager. */
  async #persist(): Promise<void> {
    const [cart, order] = [this.#key("cart"), this.#key("order")];
    const client = this.#redis("fast");
    // Rows expire, and can be swept, at whole seconds.
    const at = Math.ceil(Date.now() / 1000 + 0.4) * 1000;
    const create =
      "redis.call('HSET', KEYS[1], 'a', 1, 'b', 2) redis.call('PEXPIREAT', KEYS[1], ARGV[1])";
    if ((await client.say("EVAL", create, "1", cart, String(at))).outcome !== "ok") return;
    await this.#pause(at - Date.now() - between(this.#draw, 0, 2.5 * SLOW_MS));
    const persisting = this.#redis("slow").say("EVAL", PERSIST, "2", cart, order);
    await this.#pause(at - Date.now());
    this.#cluster.sweep(KEYS);
    await persisting;
    const sizes = "return { redis.call('HLEN', KEYS[1]), #redis.call('HKEYS', KEYS[1]) }";
    const { outcome, words: [length, fields] } = await client.say("EVAL", sizes, "1", cart);
    if (outcome !== "ok") return;
    const what = length === ":0" ? "expired" : "persisted";
    this.#judge(what, length === fields, "A hash has lost its fields", { cart, length, fields });
  }

  /** A key is renewed just as it expires. Once it has been read as gone, it stays so. */
  async #renew(): Promise<void> {
    const lease = `{${this.#key("lease")}}`;
    // With the lease's tag the script runs on the server, and otherwise as a transaction.
    const isLocal = this.#draw.chance(0.5);
    const work = isLocal ? `${lease} work` : this.#key("work");
    const [holder, reader] = [this.#redis("fast"), this.#redis("fast")];
    const at = Date.now() + 200;
    if ((await holder.say("SET", lease, "me", "PXAT", String(at))).outcome !== "ok") return;
    const isThere = async () => {
      const command = this.#draw.pick(["GET", "EXISTS"]);
      const { outcome, words: [word = ":0"] } = await reader.say(command, lease);
      return outcome === "ok" ? word !== ":0" : undefined;
    };
    // A transaction needs a slow client, so that the lease expires between its read and its prepare.
    const leadMs = isLocal ? between(this.#draw, -2, 12) : between(this.#draw, 0.5, 1.5) * SLOW_MS;
    await this.#pause(at - Date.now() - leadMs);
    const renewing = (isLocal ? holder : this.#redis("slow")).say("EVAL", RENEW, "2", lease, work);
    await this.#pause(at - Date.now());
    const before = await isThere();
    await renewing;
    const after = await isThere();
    if (before === undefined || after === undefined) return;
    this.#judge(after ? "renewed" : "lapsed", before || !after, "An expired key is back", {
      lease,
    });
  }

  /** A successor is written only if the lease has expired, so no snapshot has both. */
  async #succeed(): Promise<void> {
    const keys = [this.#key("lease"), this.#key("successor")].map((hashKey) => {
      return { table: ROWS, hashKey };
    });
    const [lease, successor] = keys;
    // An absolute expiry time, because a simulated client's clock differs from those of the servers.
    const at = Math.ceil(Date.now() / 1000 + 0.4) * 1000;
    const row = {
      hashKey: lease.hashKey,
      sortKey: "",
      value: "old",
      expireTs: secondsSince2016(at),
    };
    if (await attempt(this.#fast.table(ROWS).batchSet([row])) === FAILED) return;
    await this.#pause(at - Date.now() - SLOW_MS / 2);
    const reads = Array.from({ length: BURST }, async () => {
      const found = await attempt(this.#slow.read(keys.map((key) => ({ ...key, sortKeys: [""] }))));
      if (found === FAILED) return;
      const isPossible = found.flat().includes(undefined);
      this.#judge("snapshot", isPossible, "A snapshot has a lease and its successor", lease);
    });
    const succeed = async () => {
      await this.#pause(at - Date.now());
      await attempt(this.#fast.write([
        { ...lease, checks: [{ sortKey: "", type: "not_exist" }] },
        { ...successor, changes: [{ put: "", value: "new" }] },
      ]));
    };
    await Promise.all([succeed(), ...reads]);
  }

  #judge(what: string, holds: boolean, problem: string, details: unknown): void {
    const { env } = this.#cluster;
    env.coverage.hit(`isolation.${what}`);
    if (!holds) env.fatal ??= new Violation("isolation", problem, details);
  }

  #key(name: string): string {
    // Keys that differ only in a counter would not spread evenly over two partitions.
    return `${name} ${++this.#serial} ${this.#draw.below(1000)}`;
  }

  #redis(speed: "fast" | "slow"): FrontClient {
    return new FrontClient(this.#fronts[speed]);
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.env.scheduler.after(Math.max(0, ms), "isolation", undefined, () => resolve());
    });
  }
}

const FAILED = Symbol("failed");

/** Faults may make any request fail. */
async function attempt<T>(request: Promise<T>): Promise<T | typeof FAILED> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof StoreError) return FAILED;
    throw error;
  }
}

/** Repeats each write, a bounded number of times, for as long as the reads take. */
async function beside(
  writes: readonly (() => Promise<unknown>)[],
  read: () => Promise<void>,
  reads = BURST,
): Promise<void> {
  let isReading = true;
  const writing = writes.map(async (write) => {
    for (let i = 0; isReading && i < 3 * BURST; i++) await write();
  });
  for (let i = 0; i < reads; i++) await read();
  isReading = false;
  await Promise.all(writing);
}

// The stores of the steady-state benchmark, each started under its own memory limit and filled with the same records.

import { MemoryLimits } from "../../../roles/tools/bench/memory_limit.ts";
import { startKvrocks } from "../../../roles/tools/bench/peers/kvrocks_server.ts";
import { RespClient, type Word } from "../../../roles/tools/bench/peers/resp_client.ts";
import { Values } from "../../../roles/tools/bench/row_layout.ts";
import { inParallel } from "../../../src/base/async.ts";
import { type Cluster, openCluster, type Table } from "../../../src/client/mod.ts";
import { type TestCluster, withCluster } from "../../support/harness.ts";

export const VALUE_BYTES = 1000;
const MIB = 1024 * 1024;
const LOAD_BATCH_ROWS = 500;
/** The manual's recommendation for a few gigabytes on one server, with room for a second. */
const PARTITIONS = 8;

/** The separate clients of each store. */
export const CLIENTS = 32;

/** A running store. */
export interface Store {
  /** The processes that hold data. */
  pids(): number[];
  /** How many syncs of its log have taken longer than 100 ms, if it counts them. */
  slowSyncs?(): Promise<number>;
  get(key: string): Promise<unknown>;
  /** @param ttl Seconds. */
  set(key: string, ttl?: number): Promise<unknown>;
  setMany(keys: readonly string[]): Promise<unknown>;
}

/** Runs `use` with an empty store whose servers each have so many MiB, including the page cache; 0 means no limit. */
export type WithStore = (
  mebibytes: number,
  use: (store: Store) => Promise<void>,
  values: Pick<Values, "next">,
) => Promise<void>;

/** A pegasus cluster, whose first server can be restarted. */
export interface OwnStore extends Store {
  readonly cluster: TestCluster;
  readonly pool: TablePool;
  restart(how: "stop" | "kill"): Promise<void>;
}

export function keyOf(record: number): string {
  return `user${record}`;
}

/** As {@link WithStore}, for a table with a replica on each of so many servers. The scrubber and the sweeper are on. */
export async function withPegasus(
  replicas: number,
  mebibytes: number,
  use: (store: OwnStore) => Promise<void>,
  values: Pick<Values, "next"> = new Values(VALUE_BYTES),
): Promise<void> {
  const limits = new MemoryLimits(mebibytes * MIB);
  const names = Array.from({ length: replicas }, (_, i) => `r${i + 1}`);
  const limit = mebibytes === 0 ? {} : { "memory-limit": `${mebibytes}MiB` };
  // With the default interval, the scrubber would rest for a day after its pass over the empty server.
  const settings = {
    "lease": "5s",
    "grace": "6s",
    "log-level": "info",
    "scrub-interval": "1s",
    ...limit,
  };
  try {
    await withCluster({ replicas, settings }, async (cluster) => {
      const confine = (name: string) => mebibytes > 0 && limits.take(cluster.pidOf(name));
      names.forEach(confine);
      await cluster.createTable("rows", PARTITIONS, replicas);
      await using pool = new TablePool(cluster.metas);
      const slowSyncsOf = async (name: string) => {
        const text = await (await fetch(`http://${cluster.httpOf(name)}/metrics`)).text();
        const upTo = (bound: string) =>
          Number(text.split(`pegasus_log_sync_seconds_bucket{le="${bound}"} `)[1].split("\n")[0]);
        return upTo("+Inf") - upTo("0.1");
      };
      await use({
        cluster,
        pool,
        pids: () => names.map((name) => cluster.pidOf(name)),
        slowSyncs: async () =>
          (await Promise.all(names.map(slowSyncsOf))).reduce((sum, count) => sum + count),
        get: (key) => pool.run((table) => table.get(key, "")),
        set: (key, ttl) =>
          pool.run((table) => table.set(key, "", values.next(), ttl ? { ttl } : undefined)),
        setMany: (keys) =>
          pool.run((table) =>
            table.batchSet(keys.map((hashKey) => ({ hashKey, sortKey: "", value: values.next() })))
          ),
        async restart(how) {
          await cluster[how]("r1");
          await cluster.start("r1");
          confine("r1");
        },
      });
    });
  } finally {
    limits.close();
  }
}

/**
 * Kvrocks has its default of eight workers, and a connection for each outstanding operation. A worker blocks on the disk, so
 * only several connections give it parallel reads and group commits.
 */
export function kvrocks(isSyncing: boolean): WithStore {
  return async (mebibytes, use, values) => {
    const settings = [`rocksdb.write_options.sync ${isSyncing ? "yes" : "no"}`];
    // By default it does not compress, which is its best setting for random bytes.
    if (!(values instanceof Values)) settings.push("rocksdb.compression snappy");
    await withKvrocks(mebibytes, settings, (send, pids) =>
      use({
        pids,
        get: (key) => send("GET", key),
        set: (key, ttl) => send("SET", key, values.next(), ...ttl ? ["EX", String(ttl)] : []),
        setMany: (keys) => send("MSET", ...keys.flatMap((key) => [key, values.next()])),
      }));
  };
}

/** Gives each operation the client that has been idle the longest. If all are busy, operations share them in turn. */
class Pool<T> {
  readonly #idle: T[];
  #turn = 0;

  constructor(readonly clients: readonly T[]) {
    this.#idle = [...clients];
  }

  run<R>(operation: (client: T) => Promise<R>): Promise<R> {
    const client = this.#idle.shift();
    if (client === undefined) return operation(this.clients[this.#turn++ % this.clients.length]!);
    return operation(client).finally(() => this.#idle.push(client));
  }
}

/** Clients of the table "rows", each with its own connections and sessions. */
class TablePool {
  readonly #clients: Cluster[] = [];
  readonly #pool: Pool<Table>;
  #loader: Table | undefined;

  constructor(readonly meta: readonly string[]) {
    this.#pool = new Pool(Array.from({ length: CLIENTS }, () => this.#open()));
  }

  run<T>(operation: (table: Table) => Promise<T>): Promise<T> {
    return this.#pool.run(operation);
  }

  /** A client for concurrent loads, which are faster if they share frames. */
  get loader(): Table {
    return this.#loader ??= this.#open();
  }

  #open(): Table {
    this.#clients.push(openCluster({ meta: [...this.meta], timeoutMs: 60_000 }));
    return this.#clients.at(-1)!.table("rows");
  }

  async [Symbol.asyncDispose]() {
    await Promise.all(this.#clients.map((client) => client.close()));
  }
}

/** Connections to a server of the Redis protocol. */
export class RespPool extends Pool<RespClient> {
  static async open(address: string): Promise<RespPool> {
    const connecting = Array.from({ length: CLIENTS }, () => RespClient.connect(address));
    return new RespPool(await Promise.all(connecting));
  }

  readonly send = (...words: Word[]) => this.run((client) => client.command(...words));

  [Symbol.dispose]() {
    for (const client of this.clients) client.close();
  }
}

/** Runs `use` with an empty Kvrocks under a memory limit. */
export async function withKvrocks(
  mebibytes: number,
  settings: readonly string[],
  use: (send: RespPool["send"], pids: Store["pids"]) => Promise<void>,
): Promise<void> {
  const server = await startKvrocks("single", undefined, mebibytes, settings);
  const limits = new MemoryLimits(mebibytes * MIB);
  try {
    for (const pid of server.pids) limits.take(pid);
    using pool = await RespPool.open(server.addresses[0]!);
    await use(pool.send, () => [...server.pids]);
  } finally {
    await server.stop();
    limits.close();
  }
}

/** Writes every record once, in batches. */
export async function fill(store: Store, records: number, signal: AbortSignal): Promise<void> {
  const batches = Array.from({ length: Math.ceil(records / LOAD_BATCH_ROWS) }, (_, i) => i);
  const tenth = Math.ceil(batches.length / 10);
  await inParallel(batches, 4, async (batch) => {
    signal.throwIfAborted();
    const first = batch * LOAD_BATCH_ROWS;
    if (batch % tenth === 0) console.error(`Loaded ${first} of ${records} rows`);
    const length = Math.min(LOAD_BATCH_ROWS, records - first);
    await store.setMany(Array.from({ length }, (_, i) => keyOf(first + i)));
  });
}

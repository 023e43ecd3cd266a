// Redis as the target of a benchmark. Rows that share a hash key are fields of a hash; other records are strings.
// The operations of one target share a pipelined connection, or have one each, as in a connection pool. With replicas,
// a write counts when both have it (WAIT). WAIT blocks its connection, so writes that are sent together share one.

import type { RowLayout } from "../row_layout.ts";
import { Records, Values } from "../row_layout.ts";
import type { Target } from "../workload.ts";
import { infoOf, type Reply, RespClient, type Word } from "./resp_client.ts";

const WAIT_MS = 10_000;

/** How Redis is used. */
export interface RedisOptions {
  /** That must have a write before it counts; 0 = none is asked. */
  readonly replicas: number;
  /** All operations share one connection; otherwise each outstanding one has its own. */
  readonly isShared: boolean;
}

/** See the file comment. */
export class RedisTarget implements Target {
  readonly name = "redis";
  /** "host:port"; the first one takes reads and writes. */
  readonly #addresses: readonly string[];
  readonly #replicas: number;
  readonly #isShared: boolean;
  readonly #records: Records;
  readonly #values: Values;
  readonly #shared: RespClient;
  readonly #free: RespClient[] = [];
  readonly #all: RespClient[] = [];
  /** The WAIT that will follow the writes of the current microtasks on the shared connection. */
  #nextWait: Promise<Reply> | undefined;

  private constructor(
    addresses: readonly string[],
    { replicas, isShared }: RedisOptions,
    layout: RowLayout,
    shared: RespClient,
  ) {
    this.#addresses = addresses;
    this.#replicas = replicas;
    this.#isShared = isShared;
    this.#records = new Records(layout);
    this.#values = new Values(layout.valueBytes);
    this.#shared = shared;
    // A client with one outstanding operation needs no second connection.
    this.#free.push(shared);
  }

  /** @param addresses Of all servers, the one to write to first. @throws {Error} If no server listens there */
  static async open(
    addresses: readonly string[],
    options: RedisOptions,
    layout: RowLayout,
  ): Promise<RedisTarget> {
    return new RedisTarget(addresses, options, layout, await RespClient.connect(addresses[0]!));
  }

  get(record: number): Promise<unknown> {
    return this.#read(...this.#words("GET", record));
  }

  set(record: number): Promise<unknown> {
    return this.#write(...this.#words("SET", record), this.#values.next());
  }

  /** A command on a record: on its string, or on its field of a hash. */
  #words(name: "GET" | "SET" | "DEL", record: number): Word[] {
    const { hashKey, sortKey, isGrouped } = this.#records.of(record);
    return isGrouped ? [`H${name}`, hashKey, sortKey] : [name, hashKey];
  }

  async scan(record: number): Promise<number> {
    const all = await this.#read("HGETALL", this.#records.of(record).hashKey);
    return (all as Reply[]).length / 2;
  }

  async multiSet(record: number): Promise<number> {
    const { sortKeys } = this.#records;
    const words = sortKeys.flatMap((sortKey): Word[] => [sortKey, this.#values.next()]);
    await this.#write("HSET", this.#records.of(record).hashKey, ...words);
    return sortKeys.length;
  }

  async multiGet(record: number): Promise<number> {
    const { hashKey } = this.#records.of(record);
    const values = await this.#read("HMGET", hashKey, ...this.#records.sortKeys);
    return (values as Reply[]).filter((value) => value !== null).length;
  }

  incr(record: number): Promise<unknown> {
    return this.#write("INCR", `n${record}`);
  }

  del(record: number): Promise<unknown> {
    return this.#write(...this.#words("DEL", record));
  }

  async transfer(from: number, to: number): Promise<unknown> {
    const keys = [from, to].map((record) => this.#records.hashKeyOf(record));
    const client = this.#free.pop() ?? await this.#connect();
    const all = (steps: readonly Word[][]) =>
      Promise.all(steps.map((step) => client.command(...step)));
    for (let done: Reply = null; done === null;) {
      await all([["WATCH", ...keys], this.#words("GET", from), this.#words("GET", to)]);
      const writes = [from, to].map((one) => [...this.#words("SET", one), this.#values.next()]);
      const steps = [["MULTI"], ...writes, ["EXEC"]];
      if (this.#replicas > 0) steps.push(["WAIT", String(this.#replicas), String(WAIT_MS)]);
      done = (await all(steps))[steps.findIndex(([name]) => name === "EXEC")]!;
    }
    this.#free.push(client);
    return;
  }

  async serverCpuMs(): Promise<number> {
    const each = await Promise.all(this.#addresses.map(async (address) => {
      const info = await infoOf(address, "cpu");
      const seconds = [...info.matchAll(/^used_cpu_(?:sys|user):([\d.]+)/gm)];
      return seconds.reduce((sum, [, one]) => sum + 1000 * Number(one), 0);
    }));
    return each.reduce((sum, ms) => sum + ms, 0);
  }

  close(): Promise<void> {
    this.#shared.close();
    for (const client of this.#all) client.close();
    return Promise.resolve();
  }

  async #read(...words: readonly Word[]): Promise<Reply> {
    if (this.#isShared) return await this.#shared.command(...words);
    const client = this.#free.pop() ?? await this.#connect();
    const reply = await client.command(...words);
    this.#free.push(client);
    return reply;
  }

  async #write(...words: readonly Word[]): Promise<unknown> {
    if (this.#replicas === 0) return await this.#read(...words);
    const own = this.#isShared ? undefined : this.#free.pop() ?? await this.#connect();
    const [reply, copies] = await Promise.all([
      (own ?? this.#shared).command(...words),
      own === undefined ? this.#sharedWait() : this.#wait(own),
    ]);
    if (own !== undefined) this.#free.push(own);
    if (Number(copies) < this.#replicas) throw new Error(`Only ${copies} replicas have the write`);
    return reply;
  }

  #sharedWait(): Promise<Reply> {
    return this.#nextWait ??= Promise.resolve().then(() => {
      this.#nextWait = undefined;
      return this.#wait(this.#shared);
    });
  }

  #wait(client: RespClient): Promise<Reply> {
    return client.command("WAIT", String(this.#replicas), String(WAIT_MS));
  }

  async #connect(): Promise<RespClient> {
    const client = await RespClient.connect(this.#addresses[0]!);
    this.#all.push(client);
    return client;
  }
}

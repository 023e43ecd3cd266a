// One partition of the Apache Pegasus stand-in: its rows, its log, and its duplication with the faults of each version.

// deno-lint-ignore-file no-explicit-any

import { Buffer } from "node:buffer";
import type { ThriftClient } from "./client.ts";
import { CALLS, ENTRY, hashOf, nowSeconds, Reader } from "./protocol.ts";

/** What a partition needs to know of its cluster. */
export interface Facts {
  /** The minor version: 3 for 2.3, and 6 for the development branch. */
  readonly minor: number;
  readonly clusterId: number;
  /** The IDs of [duplication-group]. */
  readonly knownIds: readonly number[];
}

type WriteName = "RPC_RRDB_RRDB_PUT" | "RPC_RRDB_RRDB_REMOVE";

/** A mutation. The decree of `log[i]` is i + 1. */
interface Mutation {
  readonly us: bigint;
  readonly task: WriteName | "RPC_RRDB_RRDB_DUPLICATE" | "empty";
  readonly raw: string;
  readonly key: string;
}

/** The default of duplicate_log_batch_bytes, scaled down. */
const BATCH_BYTES = 512;
const INVALID_ARGUMENT = 4;
/** A real replica counts its scan contexts from a random number, which is as often negative as not. */
let lastContext = -(5n << 32n);

export class Partition {
  readonly rows = new Map<string, { value: string; expiry: number; timetag: bigint }>();
  readonly log: Mutation[] = [];
  ballot = 1;
  /** The table variables that the primary has heard of. */
  envs = new Map<string, string>();
  /** The last decree that was shipped. It is `undefined` until the primary has heard of the duplication. */
  shipped: number | undefined;
  /** The position that the meta server has stored. */
  confirmed = -1;
  #isShipping = false;
  #lastUs = 0;
  readonly #contexts = new Map<bigint, any>();

  constructor(readonly facts: Facts, readonly table: string, public server: number) {}

  /** The last decree that duplication can read. Up to 2.5, only a later log entry shows that one is committed. */
  get readable(): number {
    return Math.max(0, this.log.length - (this.facts.minor <= 5 ? 1 : 0));
  }

  /** The primary hears of the duplication, and starts at its current position unless the meta server has one. */
  startShipping(): void {
    this.shipped ??= this.confirmed < 0 ? this.readable : this.confirmed;
  }

  failOver(server: number): void {
    this.server = server;
    this.ballot++;
    this.shipped = undefined;
    this.#contexts.clear();
  }

  /** The last write was in flight when a replica failed, so it was prepared again without its timestamp. */
  loseTimestamp(): void {
    this.log.push({ ...this.log.pop()!, us: 0n });
  }

  /** What an idle primary does every 2 to 3 minutes. */
  writeEmpty(): void {
    this.#append("empty");
  }

  /** @param raw The encoded arguments of the request. */
  write(task: WriteName, raw: string): void {
    const { us } = this.#append(task, raw, this.#decode(task, raw).key);
    this.#apply({ us, task, raw, cluster: this.facts.clusterId });
  }

  /** Applies the writes of another cluster. */
  duplicate(entries: any[]): { error: number; hint?: string } {
    this.#append("RPC_RRDB_RRDB_DUPLICATE");
    // Before 2.4, the list is skipped as an unknown field, which leaves the cluster ID at 0.
    for (const entry of this.facts.minor < 4 ? [{ cluster: 0 }] : entries) {
      if (!this.facts.knownIds.includes(entry.cluster)) {
        return { error: INVALID_ARGUMENT, hint: "request cluster id is unconfigured" };
      }
      if (entry.cluster === this.facts.clusterId) {
        return { error: INVALID_ARGUMENT, hint: "self-duplicating" };
      }
      this.#apply(entry);
    }
    return { error: 0 };
  }

  #append(task: Mutation["task"], raw = "", key = ""): Mutation {
    // Real mutations are at least some microseconds apart.
    this.#lastUs = Math.max(Date.now() * 1000, this.#lastUs + 10);
    this.log.push({ us: BigInt(this.#lastUs), task, raw, key });
    return this.log.at(-1)!;
  }

  #decode(task: WriteName, raw: string): any {
    const request = new Reader(Buffer.from(raw, "latin1")).readOnly(CALLS[task][0]);
    return typeof request === "string" ? { key: request } : request;
  }

  #apply({ us, task, raw, cluster, verify }: any): void {
    const { key, value, expiry } = this.#decode(task, raw);
    // A delete ignores versions and leaves no tombstone.
    if (value === undefined) return void this.rows.delete(key);
    const timetag = us << 8n | BigInt(2 * cluster);
    if (verify && this.#isLive(key) && this.rows.get(key)!.timetag >= timetag) return;
    const ttl = Number(this.envs.get("default_ttl") ?? 0);
    this.rows.set(key, { value, expiry: expiry || (ttl && nowSeconds() + ttl), timetag });
  }

  #isLive(key: string): boolean {
    const expiry = this.rows.get(key)?.expiry;
    return expiry === 0 || (expiry !== undefined && expiry >>> 0 > nowSeconds());
  }

  /** Opens a scan, which reads a snapshot. Before 2.3, the field that asks for expiry times is ignored. */
  openScan({ start, stop, hasStart, hasStop, size, withExpiry }: any): any {
    const isInside = (key: string) =>
      (key > start || (hasStart && key === start)) && (key < stop || (hasStop && key === stop));
    const keys = start === stop ? [start] : [...this.rows.keys()].sort();
    const rows = keys.filter((key) => isInside(key) && this.#isLive(key)).map((key) => {
      const { value, expiry } = this.rows.get(key)!;
      return { key, value, expiry: withExpiry && this.facts.minor >= 3 ? expiry : undefined };
    });
    return this.#batch(rows, size);
  }

  continueScan(context: bigint): any {
    const scan = this.#contexts.get(context);
    if (!this.#contexts.delete(context)) return { error: 1, rows: [], context: 0 };
    return this.#batch(scan.rows, scan.size);
  }

  #batch(rest: any[], size: number): any {
    const rows = rest.splice(0, Math.min(size, 1000));
    if (rest.length === 0) return { error: 0, rows, context: -1 };
    this.#contexts.set(++lastContext, { rows: rest, size });
    return { error: 0, rows, context: lastContext };
  }

  /** Ships the readable log as concurrent requests, unless the previous ones are still in flight. */
  async ship(target: ThriftClient, retries: () => boolean): Promise<void> {
    const { shipped, readable, ballot } = this;
    if (this.#isShipping || shipped === undefined || shipped >= readable) return;
    this.#isShipping = true;
    const isCurrent = () => ballot === this.ballot && retries();
    const requests = this.#requestsOf(this.log.slice(shipped, readable));
    const results = await Promise.all(
      requests.reverse().map(async (mutations) => {
        const entries = mutations.map((one) => ({ ...one, cluster: this.facts.clusterId }));
        const [request, schema] = this.facts.minor < 4 ? [entries[0], ENTRY] : [{ entries }];
        const hash = hashOf(entries.at(-1)!.key);
        while (isCurrent()) {
          const sending = target.data(this.table, hash, "RPC_RRDB_RRDB_DUPLICATE", request, schema);
          if (await sending.then(() => true, () => false)) return true;
          await new Promise((resolve) => setTimeout(resolve, 50));
        }
        return false;
      }),
    );
    if (isCurrent() && !results.includes(false)) this.shipped = readable;
    this.#isShipping = false;
  }

  /** From 2.4 on, the last request is never sent if the batch ends with a write of another cluster. */
  #requestsOf(batch: readonly Mutation[]): Mutation[][] {
    const writes = batch.filter(({ task }) => task !== "empty").sort((a, b) => Number(a.us - b.us));
    const requests: Mutation[][] = [];
    let open: Mutation[] = [];
    for (const write of writes) {
      if (write.task === "RPC_RRDB_RRDB_DUPLICATE") continue;
      open.push(write);
      const bytes = open.reduce((sum, { raw }) => sum + raw.length, 0);
      if (this.facts.minor >= 4 && write !== writes.at(-1) && bytes < BATCH_BYTES) continue;
      requests.push(open);
      open = [];
    }
    return requests;
  }
}

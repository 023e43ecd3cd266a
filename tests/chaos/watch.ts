// What is watched all through a run, by questions straight to the servers: meta servers never go
// back to an earlier reign, and no server answers a read with less than what was acknowledged before the read
// was sent - which is what a second primary would do. Page: tests/chaos/README.md.

import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { Err, StoreError } from "../../src/base/errors.ts";
import { waitFor } from "../support/wait.ts";
import type { Table } from "../../src/client/mod.ts";
import type { RpcClient } from "../../src/rpc/contract.ts";
import { Get } from "../../src/schema/messages/client_rpc.ts";
import { encodeKey, partitionIndexOf } from "../../src/schema/key_format.ts";
import { ClusterInfo } from "../../src/schema/messages/meta_rpc.ts";
import { PARTITIONS } from "./cluster.ts";

const ASK_PAUSE_MS = 20;
const ASK_TIMEOUT_MS = 500;
const WRITE_PAUSE_MS = 20;
const SORT = "s";

/** What is watched. */
export interface Watched {
  readonly metas: readonly string[];
  readonly replicas: readonly string[];
  /** Talks to servers past everything that is in their way. */
  readonly direct: RpcClient;
  addressOf(name: string): string;
}

/** See the file comment. */
export class Watch {
  readonly violations: string[] = [];
  /** Reads that a server answered as primary. */
  reads = 0;
  /** Longest time without an acknowledged write in any one partition since it was last set to 0, ms. */
  longestSilenceMs = 0;
  /** How long the last change of leader took, ms. */
  handoverMs: number | undefined;
  readonly #cluster: Watched;
  readonly #table: Table;
  readonly #tableId: number;
  /** The newest reign any meta server has shown, and who showed it. */
  #reign = { epoch: 0, name: "" };
  /** While the store is lost, reigns count from 1 again. */
  #ignoresReigns = false;
  #stopping = false;
  #running: Promise<void>[] = [];

  readonly #pauseMsMin: number;

  constructor(cluster: Watched, table: Table, tableId: number, pauseMsMin: number) {
    this.#pauseMsMin = pauseMsMin;
    this.#cluster = cluster;
    this.#table = table;
    this.#tableId = tableId;
  }

  start(): void {
    const { metas, replicas } = this.#cluster;
    this.#running = [
      ...metas.map((name) => this.#loop(ASK_PAUSE_MS, () => this.#askMeta(name))),
      ...Array.from({ length: PARTITIONS }, (_, index) => this.#watchPartition(index, replicas)),
    ];
  }

  async stop(): Promise<void> {
    this.#stopping = true;
    await Promise.all(this.#running);
  }

  /** The meta server that was last seen leading; "" before. */
  get leader(): string {
    return this.#reign.name;
  }

  /** The store is lost: what reigns say does not count until it is back, and then from the beginning. */
  storeLost(isLost: boolean): void {
    this.#ignoresReigns = isLost;
    this.#reign = { epoch: 0, name: "" };
  }

  /** Waits for the next leader and returns its name. @throws {Error} After `limitMs`. */
  async nextReign(limitMs: number): Promise<string> {
    const { epoch, name } = this.#reign;
    const start = performance.now();
    const options = { timeoutMs: limitMs, intervalMs: 5 };
    await waitFor(`a leader to follow ${name}`, () => this.#reign.epoch > epoch, options);
    this.handoverMs = Math.round(performance.now() - start);
    return this.#reign.name;
  }

  async #loop(pauseMs: number, step: () => Promise<void>): Promise<void> {
    while (!this.#stopping) {
      await step();
      await new Promise((resolve) => setTimeout(resolve, Math.max(pauseMs, this.#pauseMsMin)));
    }
  }

  async #askMeta(name: string): Promise<void> {
    const { epoch: newest, name: leader } = this.#reign;
    const { direct } = this.#cluster;
    const info = await direct.call(this.#cluster.addressOf(name), ClusterInfo, {}, ASK_TIMEOUT_MS)
      .catch(ifRefused);
    if (info === undefined || this.#ignoresReigns) return;
    const epoch = Number(info.details.get("epoch"));
    if (epoch < newest) {
      this.violations.push(`${name} led in reign ${epoch} after ${leader} had led in ${newest}`);
    }
    if (epoch > this.#reign.epoch) this.#reign = { epoch, name };
  }

  /** One row per partition: it only grows, and every server is asked for it all the time. */
  #watchPartition(index: number, servers: readonly string[]): Promise<void> {
    const hashKey = hashKeyIn(index);
    const key = encodeKey(utf8(hashKey), utf8(SORT));
    const partition = this.#tableId * 65536 + index;
    let acknowledged = 0;
    let sent = 0;
    let lastOk = performance.now();
    const write = async () => {
      const value = ++sent;
      try {
        await this.#table.set(hashKey, SORT, String(value));
        acknowledged = value;
      } catch (error) {
        ifRefused(error);
      }
      const now = performance.now();
      this.longestSilenceMs = Math.max(this.longestSilenceMs, now - lastOk);
      if (acknowledged === value) lastOk = now;
    };
    const read = async (name: string) => {
      const before = acknowledged;
      const request = { partition, stale: false, stalenessMaxMs: 0, key };
      const answer = await this.#cluster.direct
        .call(this.#cluster.addressOf(name), Get, request, ASK_TIMEOUT_MS).catch(ifRefused);
      if (answer === undefined) return;
      this.reads++;
      const value = Number(answer.value === undefined ? "0" : fromUtf8(answer.value));
      if (value >= before) return;
      this.violations.push(
        `${name} answered a read of partition ${index} with ${value} after ${before} was acknowledged`,
      );
    };
    const readers = servers.map((name) => this.#loop(ASK_PAUSE_MS, () => read(name)));
    return Promise.all([this.#loop(WRITE_PAUSE_MS, write), ...readers]).then(() => {});
  }
}

/** Whatever a server or the network answers is no finding; anything else is a bug of the test. */
function ifRefused(error: unknown): undefined {
  if (!(error instanceof StoreError) || error.code === Err.INTERNAL) throw error;
  return undefined;
}

/** A hash key that no other client uses, in the partition of an index. */
function hashKeyIn(index: number): string {
  for (let i = 0;; i++) {
    const key = `watched ${i}`;
    if (partitionIndexOf(utf8(key), utf8(SORT), PARTITIONS) === index) return key;
  }
}

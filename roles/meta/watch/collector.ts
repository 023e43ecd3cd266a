// The leader's eyes on load: asks every shard of every replica server for its sums, makes rates of them, watches for
// partitions that stand out, and starts the search for hot keys there if it is told to. A standby asks no server. What
// it knows is told at /meta/load, in the dashboard, by metrics and to `hotspots` of the shell.

import { inParallel } from "../../../src/base/async.ts";
import { formatPartition, indexOf, type TableId, tableOf } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import { DetectHotkey, ReplicaLoad } from "../../../src/schema/messages/load_rpc.ts";
import { threadScheduler } from "../../../src/runtime/scheduler.ts";
import {
  addLatencies,
  type Latencies,
  type LatencySums,
  type Rates,
  requestRate,
} from "../../cluster/load_rates.ts";
import { type LoadAnswer, PackedLoad } from "../../cluster/packed_load.ts";
import { PartitionRates } from "../../cluster/partition_rates.ts";
import type { Gateways } from "./gateways.ts";
import { type Hotspot, type HotspotSettings, HotspotWatch } from "./hotspots.ts";
import {
  LoadHistory,
  type LoadPoint,
  numbersOf,
  numbersTogether,
  type ServerNumbers,
} from "./load_history.ts";
import { shardAddresses } from "../../../src/schema/shard_address.ts";
import type { MetaAsk } from "./meta_ask.ts";
import { ServerHistory, type ServerPoint, ServerWork } from "./server_history.ts";

/** Settings of the collector; names and bounds in src/config/meta_settings.ts. */
export interface CollectorSettings extends HotspotSettings {
  readonly loadIntervalMs: number;
  readonly hotkeyAuto: boolean;
}

/** What the collector is made from. */
export interface CollectorOptions {
  readonly ask: MetaAsk;
  readonly client: RpcClient;
  /** Looked at for every round: changes count from then on. */
  readonly settings: CollectorSettings;
  readonly logger: Logger;
  /** Receives the load of embedded Redis gateways. */
  readonly gateways?: Pick<Gateways, "report"> | undefined;
}

const ANSWER_MS_MAX = 2000;
/** Servers that are asked at a time: what 300 replicas tell is 1 to 2 ms of work, and 5 at first. */
const SERVERS_AT_A_TIME = 4;
/** While a dashboard is open, load is collected this often. */
const WATCHED_EVERY_MS = 2000;
/** No dashboard is open any more after a page was silent for so long. */
const WATCHED_MS = 10_000;
/** Of which the sums are made: 0.1 ms each with 1000 partitions. */
const TABLES_PER_TURN = 20;
/** A pause is at least so many times as long as the round before it: meta has more important work. */
const PAUSE_PART = 3;
/** A little early is on time: timers are not exact. */
const EARLY = 0.9;

/** A hot partition with the address that serves it. */
export interface KnownHotspot extends Hotspot {
  /** "host:port" of the shard that leads the partition; "" = none does. */
  readonly address: string;
}

/**
 * What one round of looks at all shards has found, added up shard by shard as they answer: a thousand servers tell of 300,000
 * replicas, which together would be a second of work in one turn of the event loop.
 */
class LoadRound {
  readonly rates = new PartitionRates();
  /** By table; filled by {@link LoadRound.end}. */
  readonly tables = new Map<TableId, Rates>();
  readonly latencies: LatencySums = { bounds: [], tables: new Map() };
  /** Of all replicas, by table. */
  readonly bytes = new Map<TableId, number>();
  /** What each server uses. */
  readonly numbers = new Map<string, ServerNumbers>();
  readonly work = new Map<string, ServerWork>();
  /** Shards that have answered. */
  readonly addresses = new Set<string>();

  /** Adds what a shard of a server has answered. */
  add(node: string, address: string, before: PackedLoad | undefined, after: LoadAnswer): void {
    const pair = { before, after };
    this.addresses.add(address);
    const others = this.numbers.get(node);
    const numbers = numbersOf(pair);
    this.numbers.set(node, others === undefined ? numbers : numbersTogether(others, numbers));
    if (!this.work.has(node)) this.work.set(node, new ServerWork());
    this.work.get(node)!.add(pair);
    this.rates.add(pair);
    addLatencies(this.latencies, pair);
    for (const { partition, bytes } of after.partitions) {
      const tableId = tableOf(partition);
      this.bytes.set(tableId, (this.bytes.get(tableId) ?? 0) + bytes);
    }
  }

  /** All have answered. */
  async end(): Promise<void> {
    for (const tableId of this.rates.tables) {
      this.tables.set(tableId, this.rates.sumOf(tableId));
      if (this.tables.size % TABLES_PER_TURN === 0) await threadScheduler.yield();
    }
  }
}

/** See the file comment. */
export class Collector {
  readonly #options: CollectorOptions;
  /** Last answers by address of the shard. */
  readonly #answers = new Map<string, PackedLoad>();
  /** The last one that is over. */
  #last = new LoadRound();
  readonly #history = new LoadHistory();
  readonly #servers = new Map<string, ServerHistory>();
  #watchedUntil = -Infinity;
  #lookedAt = -Infinity;
  readonly #watches = new Map<string, HotspotWatch>();
  #hotspots: readonly KnownHotspot[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isBusy = false;
  /** How long the last round took. */
  #roundMs = 0;
  #closed = false;

  constructor(options: CollectorOptions) {
    this.#options = options;
    this.#plan();
  }

  /** As of the last round; empty on a standby. */
  get rates(): PartitionRates {
    return this.#last.rates;
  }

  /** The same by table. */
  get tables(): ReadonlyMap<TableId, Rates> {
    return this.#last.tables;
  }

  /** How long requests took between the last two rounds. */
  get latencies(): Latencies {
    return this.#last.latencies;
  }

  /** The last minutes, oldest first. */
  get points(): readonly LoadPoint[] {
    return this.#history.points;
  }

  /** Those of a longer time, fewer of each minute. @param from Unix ms */
  pointsSince(from: number): readonly LoadPoint[] {
    return this.#history.since(from);
  }

  /** What a server uses; `undefined` if it did not answer in the last round. */
  numbersOf(node: string): ServerNumbers | undefined {
    return this.#last.numbers.get(node);
  }

  /** The newest point of a server's history; `undefined` if it did not respond in the last round. */
  latestOf(node: string): ServerPoint | undefined {
    return this.#last.numbers.has(node) ? this.#servers.get(node)?.latest : undefined;
  }

  /** The history of a server, oldest first. @param from Unix milliseconds */
  serverPoints(node: string, from: number): readonly ServerPoint[] {
    return this.#servers.get(node)?.since(from) ?? [];
  }

  /** Requests per second of a partition, both kinds; `undefined` before the second round. */
  rateOf(partition: number): { read: number; write: number } | undefined {
    const rates = this.rates.get(partition);
    return rates && { read: requestRate(rates, "read"), write: requestRate(rates, "write") };
  }

  /** Bytes of all replicas of a table. */
  bytesOf(tableId: number): number {
    return this.#last.bytes.get(tableId) ?? 0;
  }

  /** A dashboard is open: for a while rounds come faster. */
  watch(): void {
    if (this.#closed) return;
    const isNew = performance.now() >= this.#watchedUntil;
    this.#watchedUntil = performance.now() + WATCHED_MS;
    if (!isNew || this.#isBusy) return;
    clearTimeout(this.#timer);
    this.#begin();
  }

  /** Partitions that stand out. */
  get hotPartitions(): readonly KnownHotspot[] {
    return this.#hotspots;
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  #plan(): void {
    if (this.#closed) return;
    const { loadIntervalMs } = this.#options.settings;
    const isWatched = performance.now() < this.#watchedUntil;
    const pauseMs = isWatched ? Math.min(WATCHED_EVERY_MS, loadIntervalMs) : loadIntervalMs;
    this.#timer = setTimeout(() => this.#begin(), Math.max(pauseMs, PAUSE_PART * this.#roundMs));
  }

  #begin(): void {
    this.#isBusy = true;
    const startedAt = performance.now();
    this.#round().catch((error) => {
      this.#options.logger.error("Load collection failed", { error });
    }).finally(() => {
      this.#isBusy = false;
      this.#roundMs = performance.now() - startedAt;
      this.#plan();
    });
  }

  async #round(): Promise<void> {
    const { answer: listed } = await this.#options.ask("listNodes", {});
    if (listed === undefined) return this.#forget();
    const round = new LoadRound();
    await inParallel(
      listed.nodes.filter(({ alive }) => alive),
      SERVERS_AT_A_TIME,
      (node) =>
        Promise.all(shardAddresses(node).map((address) => this.#ask(round, node.node, address))),
    );
    await round.end();
    if (this.#closed) return;
    for (const address of this.#answers.keys()) {
      if (!round.addresses.has(address)) this.#answers.delete(address);
    }
    this.#last = round;
    this.#history.add(Date.now(), round.tables, round.latencies);
    this.#addServerPoints(round, new Set(listed.nodes.map(({ node }) => node)));
    // Looks of the watch come at its own pace, however often a dashboard asks for numbers.
    const now = performance.now();
    if (now - this.#lookedAt < this.#options.settings.loadIntervalMs * EARLY) return;
    this.#lookedAt = now;
    await this.#findHotspots();
  }

  /** @param known A dead server keeps its history until it is forgotten. */
  #addServerPoints({ numbers, work }: LoadRound, known: ReadonlySet<string>): void {
    const at = Date.now();
    for (const node of this.#servers.keys()) if (!known.has(node)) this.#servers.delete(node);
    for (const [node, own] of work) {
      if (!this.#servers.has(node)) this.#servers.set(node, new ServerHistory());
      this.#servers.get(node)!.add(own.pointAt(at, numbers.get(node)!));
    }
  }

  /**
   * Asks a shard, and takes what it answers before the next one is read: 0.3 MB of objects that live on until others have
   * answered too are moved to the old part of the heap, which fills up within a minute.
   */
  #ask(round: LoadRound, node: string, address: string): Promise<void> {
    return new Promise((resolve) => {
      this.#options.client.start(address, ReplicaLoad, {}, ANSWER_MS_MAX, (_error, answer) => {
        // One that does not answer is dying or young; the next round asks again.
        if (answer !== undefined) this.#take(round, node, address, answer);
        resolve();
      });
    });
  }

  #take(round: LoadRound, node: string, address: string, answer: LoadAnswer): void {
    const last = this.#answers.get(address);
    round.add(node, address, last, answer);
    if (answer.gateway !== undefined) this.#options.gateways?.report(node, true, answer.gateway);
    if (last === undefined) this.#answers.set(address, new PackedLoad(answer));
    else last.renew(answer);
  }

  #forget(): void {
    this.#answers.clear();
    this.#watches.clear();
    this.#history.clear();
    this.#servers.clear();
    this.#last = new LoadRound();
    this.#hotspots = [];
  }

  async #findHotspots(): Promise<void> {
    const { rates, tables } = this.#last;
    const before = new Set(this.#hotspots.map(nameOf));
    const found: Hotspot[] = [];
    for (const tableId of tables.keys()) {
      for (const kind of ["read", "write"] as const) {
        found.push(...this.#watchOf(tableId, kind).look(rates.requestsOf(tableId, kind)));
      }
      await threadScheduler.yield();
      if (this.#closed) return;
    }
    for (const name of this.#watches.keys()) {
      if (!tables.has(Number(name.split(" ")[0]))) this.#watches.delete(name);
    }
    this.#hotspots = this.#withAddresses(found);
    for (const hotspot of this.#hotspots) {
      if (!before.has(nameOf(hotspot))) this.#onHotspot(hotspot);
    }
  }

  #withAddresses(hotspots: readonly Hotspot[]): KnownHotspot[] {
    const leaders = new Map(hotspots.map(({ partition }) => [partition, ""]));
    if (leaders.size === 0) return [];
    for (const [address, load] of this.#answers) {
      for (const partition of load.led()) {
        if (leaders.has(partition)) leaders.set(partition, address);
      }
    }
    return hotspots.map((one) => ({ ...one, address: leaders.get(one.partition)! }));
  }

  #watchOf(tableId: number, kind: "read" | "write"): HotspotWatch {
    const name = `${tableId} ${kind}`;
    let watch = this.#watches.get(name);
    if (watch === undefined) {
      this.#watches.set(name, watch = new HotspotWatch(tableId, kind, this.#options.settings));
    }
    return watch;
  }

  #onHotspot({ partition, kind, rate, score, address }: KnownHotspot): void {
    const { logger, client, settings } = this.#options;
    const name = formatPartition(partition);
    const details = { partition: name, kind, rate: Math.round(rate), score: Math.round(score) };
    logger.warn("Hot partition", details);
    if (!settings.hotkeyAuto || address === "") return;
    client.call(address, DetectHotkey, { partition, kind, action: "start" }, ANSWER_MS_MAX).then(
      () => logger.info("Hot key detection started", { partition: name, kind, address }),
      // Another search runs there already, or the partition has just moved.
      (error) =>
        logger.info("Hot key detection did not start", {
          partition: name,
          error: String(error),
        }),
    );
  }
}

function nameOf({ partition, kind }: Hotspot): string {
  return `${partition} ${kind}`;
}

/** A hot partition for people and JSON. */
export function hotspotRow(
  { partition, kind, rate, score, looks, address }: KnownHotspot,
  tableName: string,
): Readonly<Record<string, string | number>> {
  return {
    app_name: tableName,
    gpid: formatPartition(partition),
    partition_index: indexOf(partition),
    kind,
    rate: Math.round(rate),
    score: Math.round(score * 10) / 10,
    looks,
    primary: address,
  };
}

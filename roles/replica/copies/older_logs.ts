// Brings replicas that learned from an image the log from before it, if a follower needs that, and gives it to others.
// Invariants: a replica that needs none asks for none; chunks take turns with those of learners, and half of the time is left to
// others; nothing waits for it but who reads that log. Who is asked is decided in src/replication/log_holds/older_log.ts. Rules:
// docs/internals/replication.md, "The older log" (§11.9).

import type { Clock } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import { formatPartition, type NodeId, type PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { OlderSearch, type OlderStep } from "../../../src/replication/log_holds/older_log.ts";
import type { IncomingCall, RpcClient } from "../../../src/rpc/contract.ts";
import { LearnOlder } from "../../../src/schema/messages/replica_rpc.ts";
import type { ResponseOf } from "../../../src/schema/messages/rpc.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import { askedBy, missingPlaces, oldestPosition, positionOf } from "./changes.ts";
import type { FetchQueue } from "./fetch_queue.ts";

/** What it needs of its shard. */
export interface OlderLogsOptions {
  readonly client: RpcClient;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly drivers: ReadonlyMap<PartitionId, ReplicaDriver>;
  /** "host:port" of the shard of a server that has a partition. */
  readonly addressOf: (node: NodeId, partition: PartitionId) => string;
  /** Shared with learners. */
  readonly turns: FetchQueue;
  /** Resolves after so many ms. */
  readonly pause: (ms: number) => Promise<void>;
  /** Sees the bytes that arrive. */
  readonly received: (bytes: number) => void;
}

type Answer = ResponseOf<typeof LearnOlder>;

/** Of one answer: both ends take it in one go. */
const CHUNK_BYTES = 256 * 1024;
const CHUNK_MUTATIONS = 256;
const TIMEOUT_MS = 5000;
const WAIT_MS = 100;
/** After a search that found nothing, or a disk that took nothing. */
const AGAIN_MS = 10_000;
const LOOK_MS = 100;

/** See the file comment. One per shard. */
export class OlderLogs {
  readonly #options: OlderLogsOptions;
  /** Replicas that are looked after, or until when they are left alone, monotonic ms. */
  readonly #busy = new WeakMap<ReplicaDriver, number>();
  #lookAt = 0;
  #isClosed = false;

  constructor(options: OlderLogsOptions) {
    this.#options = options;
  }

  /** Time passes. */
  tick(): void {
    const { mono } = this.#options.clock.now();
    if (mono < this.#lookAt || this.#isClosed) return;
    // Each replica adds a millisecond, which keeps a shard with many idle ones cheap.
    this.#lookAt = mono + Math.max(LOOK_MS, this.#options.drivers.size);
    for (const driver of this.#options.drivers.values()) {
      if (!isMissing(driver)) continue;
      const isAnother = driver.store.older.lackedBy !== askedBy(driver);
      const until = this.#busy.get(driver) ?? 0;
      if (until === Infinity || (mono < until && !isAnother)) continue;
      this.#busy.set(driver, Infinity);
      this.#fill(driver).catch((error) => this.#failed(driver, error)).then(() => {
        this.#busy.set(driver, this.#options.clock.now().mono + AGAIN_MS);
      });
    }
  }

  close(): void {
    this.#isClosed = true;
  }

  async #fill(driver: ReplicaDriver): Promise<void> {
    const { clock, pause } = this.#options;
    const { older } = driver.store;
    const search = new OlderSearch();
    while (isMissing(driver) && driver.store.older === older && !this.#isClosed) {
      const { others = [] } = driver.core;
      const { mono } = clock.now();
      const step = search.next(missingPlaces(driver), older.end?.decree, others, mono);
      if (step.kind === "lost") {
        older.lackedBy = askedBy(driver);
        return;
      }
      if (step.kind === "ask") await this.#ask(driver, search, step);
      if (older.isWhole) this.#whole(driver);
      else await pause(step.kind === "ask" ? clock.now().mono - mono : WAIT_MS);
    }
  }

  async #ask(
    driver: ReplicaDriver,
    search: OlderSearch,
    { node, after }: Extract<OlderStep, { kind: "ask" }>,
  ): Promise<void> {
    const { client, clock, addressOf, turns, received } = this.#options;
    const { partition, store: { older } } = driver;
    const address = addressOf(node, partition);
    const { end } = older;
    let answer: Answer;
    try {
      const request = { partition, after };
      answer = await turns.run(
        address,
        () => client.call(address, LearnOlder, request, TIMEOUT_MS),
      );
    } catch {
      return search.failed(node, clock.now().mono);
    }
    // It was given up meanwhile, and begins anew.
    if (older.end !== end) return;
    const { timestampUs, isFirst } = answer;
    if (answer.after !== after) {
      return search.heard(node, answer.after, isFirst && answer.after < older.until.decree);
    }
    const mutations = answer.mutations.slice(0, older.until.decree - after);
    received(mutations.reduce((sum, { length }) => sum + length, 0));
    if (older.end?.decree !== after) await older.begin({ decree: after, timestampUs, isFirst });
    const isSame = older.end?.timestampUs === timestampUs;
    if (isSame && mutations.length > 0 && await older.add(mutations)) search.got(node);
    else {
      search.failed(node, clock.now().mono);
      if (mutations.length > 0) await older.drop();
    }
  }

  #whole({ partition, store: { older } }: ReplicaDriver): void {
    const details = { partition: formatPartition(partition), bytes: older.bytes };
    this.#options.logger.info("Received the log that precedes the snapshot", details);
  }

  async #failed(driver: ReplicaDriver, error: unknown): Promise<void> {
    const details = { partition: formatPartition(driver.partition), error: String(error) };
    this.#options.logger.warn("Cannot store the log that precedes the snapshot", details);
    driver.store.older.lackedBy = askedBy(driver);
    await driver.store.older.drop().catch(() => {
      // It begins anew.
    });
  }

  /** Answers one LearnOlder. */
  give(driver: ReplicaDriver, after: number, call: IncomingCall<Answer>): void {
    const { status } = driver.core;
    if (status !== "primary" && status !== "secondary") return call.fail(Err.INACTIVE_STATE);
    answerOf(driver, after).then((answer) => {
      if (answer === undefined) call.fail(Err.LEARN_SOURCE_LOST);
      else call.reply(answer);
    }, (error) => {
      this.#options.logger.warn("Cannot read the log for another member", { error: String(error) });
      call.fail(Err.LEARN_SOURCE_LOST);
    });
  }
}

/** Whether a replica needs log that it does not have: a learner only when it has the rows. */
function isMissing(driver: ReplicaDriver): boolean {
  const { closed, core: { status } } = driver;
  return !closed && status !== "inactive" && status !== "error" && missingPlaces(driver).length > 0;
}

/** @returns `undefined` if it is not to be had now @throws {FilesError} */
async function answerOf(driver: ReplicaDriver, after: number): Promise<Answer | undefined> {
  const { core: { committed }, store } = driver;
  const oldest = await oldestPosition(driver);
  if (oldest === undefined || after < oldest.decree) {
    const { decree, timestampUs, isFirst = false } = oldest ??
      { decree: committed, timestampUs: 0 };
    return { after: decree, timestampUs, isFirst, mutations: [] };
  }
  const place = await positionOf(driver, after);
  const last = Math.min(committed, after + CHUNK_MUTATIONS);
  const mutations = await store.readMutations(after + 1, last, CHUNK_BYTES);
  if (place === undefined || mutations === undefined) return undefined;
  const isFirst = after === store.base.decree && store.base.isFirst === true;
  return { after, timestampUs: place.timestampUs, isFirst, mutations };
}

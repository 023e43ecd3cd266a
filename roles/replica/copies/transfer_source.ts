// A primary's side of copying: images for learners, and pieces of the private log. An image is a snapshot of
// the engine and the exactly-once window of the same moment, taken when no apply is in flight (§15.5).
// Invariant: the number of open snapshots is bounded; an image that is not asked for is given up, and so is one that was
// read to its end, or whose learner has begun anew, if another needs its place. A learner that finds its image gone
// starts another round. The other side is transfer_pull.ts.

import type { Clock } from "../../../src/base/clock.ts";
import { Err } from "../../../src/base/errors.ts";
import {
  type Decree,
  formatPartition,
  type NodeId,
  type PartitionId,
} from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import type { LearnFetch } from "../../../src/schema/messages/replica_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import { type Database, EngineError } from "../../../storage/engine/engine.ts";
import { verifyDatabase } from "../../../storage/leveldb/table_links.ts";
import { ImageExport } from "../../../storage/rows/image.ts";
import type { CopyRate } from "./copy_rate.ts";
import { restMs } from "../driver/long_work.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";

type Request = RequestOf<typeof LearnFetch>;
type Chunk = ResponseOf<typeof LearnFetch>;
type Call = IncomingCall<Chunk>;

/** Images one shard serves at the same time. */
const IMAGES_MAX = 5;
/** An image that was not asked for for so long is given up. */
const IMAGE_IDLE_MS = 60_000;
/** Mutations of one log chunk, bytes and number: the learner takes them in one go. */
const LOG_CHUNK_BYTES = 256 * 1024;
const LOG_CHUNK_MUTATIONS = 256;
/** A copy of the log rests only while it gives so many times the mutations that are written meanwhile. */
const GAIN_MIN = 2;
/** A response that waits for the rate limit must still arrive before its request times out. */
const THROTTLE_MS_MAX = 5000;

interface Image {
  readonly id: number;
  readonly partition: PartitionId;
  readonly learner: NodeId;
  readonly rows: ImageExport;
  readonly priority: () => number;
  usedAt: number;
  /** Its last chunk was sent: it is kept in case that was lost. */
  isRead: boolean;
}

/** What lets requests of clients have their share. */
export interface Sharing {
  /** Whether short requests come lately. */
  readonly isShared: () => boolean;
  /** Resolves after so many ms. */
  readonly pause: (ms: number) => Promise<void>;
}

/**
 * Row checksums do not show that a row is missing, or that a deleted one is back, so an image needs verified files. The last
 * member reports its corruption and continues, because there is no better copy (§13).
 */
async function* verifySource(
  driver: ReplicaDriver,
  engine: Database,
): AsyncGenerator<number, void> {
  try {
    yield* verifyDatabase(engine);
  } catch (error) {
    const isCorrupt = error instanceof EngineError && error.kind === "corruption";
    if (!isCorrupt || driver.engine !== engine) throw error;
    const isLast = driver.core.config?.secondaries.length === 0;
    driver.deliver({ kind: "damaged", reason: error.message });
    if (!isLast) throw error;
  }
}

/** See the file comment. One per shard. */
export class TransferSource {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #sharing: Sharing;
  readonly #rate: CopyRate | undefined;
  readonly #images = new Map<number, Image>();
  /** When a learner that has more to fetch was given its last chunk, monotonic ms: it fetches one at a time. */
  readonly #stepAt = new Map<NodeId, number>();
  /** The committed decree when a chunk of the log was last asked for. */
  readonly #committedThen = new WeakMap<ReplicaDriver, Decree>();
  #lastId = 0;

  constructor(clock: Clock, logger: Logger, sharing: Sharing, rate?: CopyRate) {
    this.#rate = rate;
    this.#sharing = sharing;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Open images, for metrics and tests. */
  get size(): number {
    return this.#images.size;
  }

  /** Answers one LearnFetch. */
  fetch(driver: ReplicaDriver, request: Request, call: Call): void {
    const signature = driver.core.learnerSignature(request.from);
    if (signature === 0 || signature !== request.signature) return call.fail(Err.WRONG_SIGNATURE);
    if (request.source === "log") {
      this.#answer(this.#log(driver, request), call);
      return;
    }
    if (request.image !== 0) return this.#next(request, call);
    if (!this.#makePlace(driver, request.from)) return call.fail(Err.BUSY);
    driver.whenQuiescent(() => this.#open(driver, request, call));
  }

  /** Gives up images that are not asked for. */
  expire(): void {
    const before = this.#clock.now().mono - IMAGE_IDLE_MS;
    for (const image of this.#images.values()) if (image.usedAt < before) this.#drop(image);
  }

  /** Gives up the images of one replica, before its engine goes; resolves when they are closed. */
  async forget(partition: PartitionId): Promise<void> {
    const mine = [...this.#images.values()].filter((image) => image.partition === partition);
    await Promise.all(mine.map((image) => this.#drop(image)));
  }

  /** @returns Whether there is room for one more image. */
  #makePlace({ partition, core }: ReplicaDriver, learner: NodeId): boolean {
    const images = [...this.#images.values()];
    const former = images.find((one) => one.partition === partition && one.learner === learner);
    if (former !== undefined) this.#drop(former);
    if (this.#images.size < IMAGES_MAX) return true;
    // The oldest: its reader has most likely what it wanted.
    const [read] = images.filter(({ isRead }) => isRead).sort((a, b) => a.usedAt - b.usedAt);
    const dropped = read ?? images.findLast((one) => one.priority() > core.copyPriority(learner));
    if (dropped !== undefined) this.#drop(dropped);
    return dropped !== undefined;
  }

  #open(driver: ReplicaDriver, request: Request, call: Call): void {
    const { engine, core, partition, guard } = driver;
    if (engine === undefined || this.#images.size >= IMAGES_MAX) return call.fail(Err.BUSY);
    let rows: ImageExport;
    try {
      const shows = guard.hasForeignRows ? guard.shownRows() : undefined;
      const verification = verifySource(driver, engine);
      rows = new ImageExport(engine, core.sessionsImage, { shows, verification });
    } catch (error) {
      return this.#onFailed(error, call);
    }
    const id = ++this.#lastId;
    const image: Image = {
      id,
      partition,
      learner: request.from,
      rows,
      priority: () => core.copyPriority(request.from),
      usedAt: 0,
      isRead: false,
    };
    if (rows.decree !== core.applied) {
      this.#drop(image);
      // Replays begin at the durable decree, whatever the engine has kept beyond it (§12.1): soon both are as far again.
      if (rows.decree > core.applied && !core.readable) return call.fail(Err.BUSY);
      // Nothing may be learned from a replica whose engine stands elsewhere than its core believes.
      const name = formatPartition(partition);
      const details = { partition: name, engine: rows.decree, replica: core.applied };
      this.#logger.error("Engine and replica disagree about the applied decree", details);
      return call.fail(Err.LEARN_SOURCE_LOST);
    }
    this.#images.set(image.id, image);
    this.#next({ ...request, image: image.id }, call);
  }

  #next(request: Request, call: Call): void {
    const image = this.#images.get(request.image);
    if (image === undefined || image.partition !== request.partition) {
      return call.fail(Err.LEARN_SOURCE_LOST);
    }
    image.usedAt = this.#clock.now().mono;
    this.#answer(this.#chunk(image, request.position), call);
  }

  async #chunk(image: Image, position: number): Promise<Chunk | undefined> {
    const { id, rows } = image;
    const rest = this.#rest(image.learner);
    if (rest !== undefined) await rest;
    const chunk = await rows.chunk(position);
    if (chunk === undefined) return undefined;
    const { done, checksum } = chunk;
    const { decree, timestampUs } = rows;
    image.isRead ||= done;
    if (done) this.#stepAt.delete(image.learner);
    else await this.#throttle(chunk.rows, image.priority());
    return { rows: chunk.rows, mutations: [], image: id, decree, done, checksum, timestampUs };
  }

  async #log(driver: ReplicaDriver, { position, from }: Request): Promise<Chunk | undefined> {
    const rest = this.#rest(from);
    if (rest !== undefined) await rest;
    const last = driver.core.committed;
    const mutations = position > last ? [] : await driver.store.readMutations(
      position,
      Math.min(last, position + LOG_CHUNK_MUTATIONS - 1),
      LOG_CHUNK_BYTES,
    );
    if (mutations === undefined) return undefined;
    const done = position + mutations.length > last;
    // A learner that does not gain on the writes by far gets its next chunk at once, or it might never catch up.
    const written = last - (this.#committedThen.get(driver) ?? last);
    this.#committedThen.set(driver, last);
    if (done || GAIN_MIN * written > mutations.length) this.#stepAt.delete(from);
    else await this.#throttle(mutations, driver.core.copyPriority(from));
    return { rows: [], mutations, image: 0, decree: last, done, checksum: 0, timestampUs: 0 };
  }

  async #throttle(items: readonly Uint8Array[], priority: number): Promise<void> {
    const ms = this.#rate?.take(items.reduce((sum, { length }) => sum + length, 0), priority) ?? 0;
    if (ms > 0) await this.#sharing.pause(Math.min(ms, THROTTLE_MS_MAX));
  }

  /** What to wait for before a chunk is read; `undefined` = nothing. A step is all that the one before has cost, at both ends. */
  #rest(learner: NodeId): Promise<void> | undefined {
    const now = this.#clock.now().mono;
    const ms = restMs(now - (this.#stepAt.get(learner) ?? now), this.#sharing.isShared());
    this.#stepAt.set(learner, now + ms);
    return ms > 0 ? this.#sharing.pause(ms) : undefined;
  }

  #answer(chunk: Promise<Chunk | undefined>, call: Call): void {
    chunk.then((ready) => {
      if (ready === undefined) call.fail(Err.LEARN_SOURCE_LOST);
      else call.reply(ready);
    }, (error) => this.#onFailed(error, call));
  }

  #onFailed(error: unknown, call: Call): void {
    this.#logger.warn("Cannot serve a learner", { error: String(error) });
    call.fail(Err.LEARN_SOURCE_LOST);
  }

  async #drop(image: Image): Promise<void> {
    this.#images.delete(image.id);
    try {
      await image.rows.close();
    } catch (error) {
      this.#logger.warn("Cannot close a snapshot", { error: String(error) });
    }
  }
}

// What members of a partition copy from each other, both ends: images and logs for learners, and log from before an image.
// Rules: docs/internals/replication.md, "Learning" (§11).

import { BLOCK_BYTES, blocks } from "../../../src/base/block_pool.ts";
import type { Clock } from "../../../src/base/clock.ts";
import { Err, messageOf, StoreError } from "../../../src/base/errors.ts";
import type { NodeId, PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { IncomingCall, RpcClient, RpcServer } from "../../../src/rpc/contract.ts";
import {
  LearnFetch,
  LearnOlder,
  SnapshotClose,
  SnapshotOpen,
  SnapshotRead,
} from "../../../src/schema/messages/replica_rpc.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import { type Admission, refusable } from "../requests/admission.ts";
import type { ReplicaSettings } from "../../../src/replication/io.ts";
import type { ServerPaces } from "../link/shared_memory.ts";
import { CopyRate } from "./copy_rate.ts";
import { FetchQueue } from "./fetch_queue.ts";
import { FilePull } from "./file_pull.ts";
import { FileSource } from "./file_source.ts";
import { OlderLogs } from "./older_logs.ts";
import { pullImage, pullLog, type PullOptions } from "./transfer_pull.ts";
import { type Sharing, TransferSource } from "./transfer_source.ts";
import type { LearningHost, Pull } from "../driver/learning.ts";

/** A replica that is no longer a learner keeps the files that it has received for so long, in case the copy resumes. */
const KEEP_FILES_MS = 10 * 60_000;
/** The interval at which the meta server learns the progress of a snapshot. */
const REPORT_MS = 2000;

/** A replica that has begun to copy a snapshot, and has not installed it. */
interface Incoming {
  readonly files: FilePull;
  /** When it was last seen as a learner, monotonic ms; Infinity once its files are deleted. */
  learningAt: number;
}

/** What they need of their shard. */
export interface MemberCopiesOptions extends Sharing {
  readonly node: NodeId;
  readonly client: RpcClient;
  readonly incarnation: number;
  readonly settings: ReplicaSettings;
  readonly paces?: ServerPaces | undefined;
  /** 32 random bits. */
  readonly random: () => number;
  readonly requestConfigSync: () => void;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly drivers: ReadonlyMap<PartitionId, ReplicaDriver>;
  /** "host:port" of the shard of a server that has a partition. */
  readonly addressOf: (node: NodeId, partition: PartitionId) => string;
  /** Sees the bytes that arrive. */
  readonly received: (bytes: number) => void;
}

/** See the file comment. One per shard. */
export class MemberCopies {
  readonly #options: MemberCopiesOptions;
  readonly #source: TransferSource;
  readonly #turns = new FetchQueue();
  readonly #older: OlderLogs;
  readonly #files: FileSource;
  readonly #incoming = new Map<PartitionId, Incoming>();
  readonly #receiveRate: CopyRate;
  #reportedAt = 0;

  constructor(options: MemberCopiesOptions) {
    this.#options = options;
    const { clock, logger, settings, paces } = options;
    const rate = new CopyRate(clock, settings, paces?.copiesSent);
    this.#receiveRate = new CopyRate(clock, settings, paces?.copiesReceived);
    this.#source = new TransferSource(clock, logger, options, rate);
    this.#files = new FileSource({ ...options, rate });
    this.#older = new OlderLogs({ ...options, turns: this.#turns });
  }

  register(server: RpcServer, admission: Pick<Admission, "find">): void {
    server.handle(LearnFetch, (request, call) => {
      const driver = admission.find(request.partition, refusable(call), LearnFetch.rights);
      if (driver !== undefined) this.#source.fetch(driver, request, call);
    });
    server.handle(SnapshotOpen, (request, call) => {
      const driver = admission.find(request.partition, refusable(call), SnapshotOpen.rights);
      if (driver !== undefined) this.#respond(call, this.#files.open(driver, request));
    });
    server.handle(SnapshotRead, (request, call) => {
      const driver = admission.find(request.partition, refusable(call), SnapshotRead.rights);
      if (driver === undefined) return;
      // A new buffer for each chunk would cause a full garbage collection every 64 MiB.
      this.#respond(call, this.#files.read(driver, request), ({ data }) => {
        if (data.length > BLOCK_BYTES) blocks.give(new Uint8Array(data.buffer));
      });
    });
    server.handle(SnapshotClose, (request, call) => {
      const driver = admission.find(request.partition, refusable(call), SnapshotClose.rights);
      if (driver === undefined) return;
      this.#respond(call, this.#files.close(driver, request).then(() => ({})));
    });
    server.handle(LearnOlder, ({ partition, after }, call) => {
      const driver = admission.find(partition, refusable(call), LearnOlder.rights);
      if (driver !== undefined) this.#older.give(driver, after, call);
    });
  }

  #respond<T>(call: IncomingCall<T>, response: Promise<T>, onEncoded?: (ready: T) => void): void {
    response.then((ready) => {
      call.reply(ready);
      onEncoded?.(ready);
    }, (error) => {
      if (error instanceof StoreError) return call.fail(error.code);
      this.#options.logger.warn("Cannot serve a learner", { error: messageOf(error) });
      call.fail(Err.LEARN_SOURCE_LOST);
    });
  }

  pullImage: LearningHost["pullImage"] = (pull, stage) => {
    const { drivers, clock, random } = this.#options;
    const { partition } = pull;
    const files = this.#incoming.get(partition)?.files ??
      new FilePull(drivers.get(partition)!.store);
    this.#incoming.set(partition, { files, learningAt: clock.now().mono });
    const options = this.#pullOptions(pull);
    return pullImage(options, stage, () => files.run(options, random(), stage));
  };

  pullLog: LearningHost["pullLog"] = (pull, onChunk) => {
    return pullLog(this.#pullOptions(pull), pull, onChunk);
  };

  #pullOptions(pull: Pull): PullOptions {
    const { addressOf, ...rest } = this.#options;
    const address = addressOf(pull.from, pull.partition);
    return { ...rest, address, pull, turns: this.#turns, rate: this.#receiveRate };
  }

  /** Gives up the images of a replica whose engine goes; resolves when it is not read any more. */
  async release(partition: PartitionId): Promise<void> {
    const discarded = this.#incoming.get(partition)?.files.discard();
    this.#incoming.delete(partition);
    await Promise.all([this.#source.forget(partition), this.#files.forget(partition), discarded]);
  }

  /** Time passes. */
  tick(): void {
    this.#source.expire();
    this.#older.tick();
    this.#files.expire();
    this.#tickIncoming();
  }

  #tickIncoming(): void {
    const now = this.#options.clock.now().mono;
    let isCopying = false;
    for (const [partition, incoming] of this.#incoming) {
      const driver = this.#options.drivers.get(partition);
      if (driver?.core.status === "learner") {
        incoming.learningAt = now;
        isCopying = true;
        continue;
      }
      const isOver = driver?.isMember || driver?.store.isScarce || driver?.progress.isStalled;
      const keepMs = isOver ? 0 : KEEP_FILES_MS;
      if (now - incoming.learningAt < keepMs) continue;
      incoming.learningAt = Infinity;
      void incoming.files.discard();
    }
    if (isCopying && now - this.#reportedAt < REPORT_MS) return;
    this.#reportedAt = now;
    if (isCopying) this.#options.requestConfigSync();
  }

  /** Begins nothing more. */
  close(): void {
    this.#older.close();
  }
}

// What members of a partition copy from each other, both ends: images and logs for learners, and log from before an image.
// Rules: docs/internals/replication.md, "Learning" (§11).

import type { Clock } from "../../../src/base/clock.ts";
import type { NodeId, PartitionId } from "../../../src/base/ids.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type { RpcClient, RpcServer } from "../../../src/rpc/contract.ts";
import { LearnFetch, LearnOlder } from "../../../src/schema/messages/replica_rpc.ts";
import type { Pull, ReplicaDriver, ReplicaDriverHost } from "../driver/replica_driver.ts";
import { type Admission, refusable } from "../requests/admission.ts";
import { FetchQueue } from "./fetch_queue.ts";
import { OlderLogs } from "./older_logs.ts";
import { pullImage, pullLog, type PullOptions } from "./transfer_pull.ts";
import { type Sharing, TransferSource } from "./transfer_source.ts";

/** What they need of their shard. */
export interface MemberCopiesOptions extends Sharing {
  readonly node: NodeId;
  readonly client: RpcClient;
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

  constructor(options: MemberCopiesOptions) {
    this.#options = options;
    this.#source = new TransferSource(options.clock, options.logger, options);
    this.#older = new OlderLogs({ ...options, turns: this.#turns });
  }

  register(server: RpcServer, admission: Pick<Admission, "find">): void {
    server.handle(LearnFetch, (request, call) => {
      const driver = admission.find(request.partition, refusable(call), LearnFetch.rights);
      if (driver !== undefined) this.#source.fetch(driver, request, call);
    });
    server.handle(LearnOlder, ({ partition, after }, call) => {
      const driver = admission.find(partition, refusable(call), LearnOlder.rights);
      if (driver !== undefined) this.#older.give(driver, after, call);
    });
  }

  pullImage: ReplicaDriverHost["pullImage"] = (pull, engine) => {
    return pullImage(this.#pullOptions(pull), engine);
  };

  pullLog: ReplicaDriverHost["pullLog"] = (pull, onChunk) => {
    return pullLog(this.#pullOptions(pull), pull, onChunk);
  };

  #pullOptions(pull: Pull): PullOptions {
    const { addressOf, ...rest } = this.#options;
    return { ...rest, address: addressOf(pull.from, pull.partition), pull, turns: this.#turns };
  }

  /** Gives up the images of a replica whose engine goes; resolves when it is not read any more. */
  release(partition: PartitionId): Promise<void> {
    return this.#source.forget(partition);
  }

  /** Time passes. */
  tick(): void {
    this.#source.expire();
    this.#older.tick();
  }

  /** Begins nothing more. */
  close(): void {
    this.#older.close();
  }
}

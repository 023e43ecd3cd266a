// Serves the snapshots of large Redis reads. Opening one is a linearizable read. Its pages need only the permission, so a split or
// a change of the primary does not interrupt them. docs/internals/redis-gateway.md.

import { Semaphore } from "../../../../src/base/async.ts";
import { Err } from "../../../../src/base/errors.ts";
import type { IncomingCall } from "../../../../src/rpc/contract.ts";
import { isUserKey } from "../../../../src/schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import {
  SNAPSHOT_LEASE_MS,
  SnapshotOpen,
  SnapshotRead,
} from "../../../../src/schema/messages/snapshot_rpc.ts";
import { refusable } from "../../requests/admission.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { reportReadFailure } from "../../requests/read_failure.ts";
import { RowSnapshot } from "./row_snapshot.ts";
import { indexOf } from "../../../../src/base/ids.ts";
import { EMPTY, toHex } from "../../../../src/base/bytes.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import type { Metrics } from "../../../../src/observe/metrics.ts";

/** For each partition, because snapshots of different times keep different memtables in memory. */
const SNAPSHOTS_MAX = 32;
const ALL = { startKey: EMPTY, stopKey: EMPTY };
const GONE = { rows: undefined, next: undefined };

type SnapshotHost = Pick<ShardHost, "server" | "clock" | "logger" | "admission">;

interface Leased {
  readonly partition: number;
  readonly rows: RowSnapshot;
  /** Monotonic ms. */
  usedAt: number;
}

export function startSnapshots(host: SnapshotHost): ShardService {
  return new Snapshots(host);
}

/** The open snapshots of one shard. */
class Snapshots implements ShardService {
  readonly #host: SnapshotHost;
  readonly #open = new Map<string, Leased>();
  /** One page is read at a time, because the memory that it takes is known only afterwards. */
  readonly #pages = new Semaphore(1);

  constructor(host: SnapshotHost) {
    this.#host = host;
    host.server.handle(SnapshotOpen, (request, call) => this.#take(request, call));
    host.server.handle(SnapshotRead, (request, call) => this.#read(request, call));
  }

  collect({ redis }: Metrics): void {
    redis.snapshots.child().set(this.#open.size);
  }

  /** Releases the snapshots of gateways that have failed. */
  tick(): void {
    for (const [id, { usedAt }] of this.#open) {
      if (this.#host.clock.now().mono - usedAt > SNAPSHOT_LEASE_MS) this.#release(id);
    }
  }

  async #readPage(
    request: RequestOf<typeof SnapshotRead>,
  ): Promise<ResponseOf<typeof SnapshotRead>> {
    threadMemory.checkPressure();
    if (threadMemory.scale < 1) {
      for (const [id, { rows }] of this.#open) if (id !== request.id) await rows.releaseBlocks();
    }
    return await this.#open.get(request.id)?.rows.read(request) ?? GONE;
  }

  #release(id: string): void {
    void this.#open.get(id)?.rows.close();
    this.#open.delete(id);
  }

  #take(
    { partition, partitionCount, keys }: RequestOf<typeof SnapshotOpen>,
    call: IncomingCall<ResponseOf<typeof SnapshotOpen>>,
  ): void {
    const { admission, logger } = this.#host;
    if (!keys.every(isUserKey)) return call.fail(Err.INVALID_ARGUMENT, "Expected raw keys");
    const head = { partition, stale: false, ...keys.length > 0 && { keys } };
    admission.read(head, refusable(call), {
      rpc: SnapshotOpen,
      owns: (guard) =>
        keys.length > 0
          ? keys.every((key) => guard.ownsKey(key))
          : guard.servesRange(ALL, indexOf(partition), partitionCount, () => false),
    }, ({ engine }, now) => {
      if (
        [...this.#open.values()].filter((one) => one.partition === partition).length >=
          SNAPSHOTS_MAX
      ) {
        // BUSY would make the client throttle its small reads of the partition too.
        return call.fail(
          Err.TRY_AGAIN,
          `The partition is already serving ${SNAPSHOTS_MAX} large reads`,
        );
      }
      const [id, nowMs] = [toHex(crypto.getRandomValues(new Uint8Array(16))), Math.floor(now.wall)];
      try {
        this.#open.set(id, { partition, rows: new RowSnapshot(engine, nowMs), usedAt: now.mono });
      } catch (error) {
        return call.fail(Err.INVALID_STATE, reportReadFailure(logger, SnapshotOpen.name, error));
      }
      call.reply({ id, nowMs });
    });
  }

  #read(
    request: RequestOf<typeof SnapshotRead>,
    call: IncomingCall<ResponseOf<typeof SnapshotRead>>,
  ): void {
    const { admission, logger } = this.#host;
    const { partition, id } = request;
    // Knowing the ID is enough to release a snapshot, so that this also works for a user who has lost the permission.
    if (request.releases) this.#release(id);
    const needs = { rpc: SnapshotRead, owns: (): boolean => true };
    admission.read({ partition }, refusable(call), needs, ({ guard }, now) => {
      const snapshot = this.#open.get(id);
      if (snapshot?.partition !== partition) return call.reply(GONE);
      snapshot.usedAt = now.mono;
      this.#pages.run(() => this.#readPage(request))
        .then((page) => {
          guard.readBytes.charge(page.rows?.length ?? 0);
          call.reply(page);
        }, (error) => {
          this.#release(id);
          call.fail(Err.INVALID_STATE, reportReadFailure(logger, SnapshotRead.name, error));
        });
    });
  }
}

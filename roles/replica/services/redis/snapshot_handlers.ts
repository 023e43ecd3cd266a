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
import { formatPartition, indexOf } from "../../../../src/base/ids.ts";
import { EMPTY, toHex } from "../../../../src/base/bytes.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import type { Metrics } from "../../../../src/observe/metrics.ts";
import { background } from "../../../../src/observe/background.ts";
import { isClosedOrFull } from "../../../../storage/engine/engine.ts";

/** For each partition, because each snapshot holds some blocks of rows. */
const SNAPSHOTS_MAX = 32;
/** The part of the memtables' share that snapshots may take from the active memtables. */
const MEMTABLES_PART = 3 / 4;
/** A snapshot that has not been read for this long gives up its memory to a new one. */
const IDLE_MS = 2000;
/** How often the disk of a snapshot is checked. Most snapshots are released before their first check. */
const DISK_CHECK_MS = 1000;
const ALL = { startKey: EMPTY, stopKey: EMPTY };
const GONE = { rows: undefined, next: undefined };

type SnapshotHost = Pick<
  ShardHost,
  "server" | "clock" | "logger" | "admission" | "drivers" | "disks"
>;

interface Leased {
  readonly partition: number;
  readonly rows: RowSnapshot;
  /** The last request, the last one for rows, and the last check of the disk, in monotonic ms. */
  usedAt: number;
  readAt: number;
  checkedAt: number;
  /** The table files of the partition at the first check. */
  files?: readonly string[];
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
  /** What the snapshots have added to the account of the memtables. */
  #chargedBytes = 0;

  constructor(host: SnapshotHost) {
    this.#host = host;
    host.server.handle(SnapshotOpen, (request, call) => this.#take(request, call));
    host.server.handle(SnapshotRead, (request, call) => this.#read(request, call));
  }

  collect({ redis }: Metrics): void {
    redis.snapshots.child().set(this.#open.size);
  }

  tick(): void {
    const now = this.#host.clock.now().mono;
    for (const [id, snapshot] of this.#open) {
      // Its gateway has failed.
      if (now - snapshot.usedAt > SNAPSHOT_LEASE_MS) this.#release(id);
      else if (now - snapshot.checkedAt >= DISK_CHECK_MS) {
        snapshot.checkedAt = now;
        snapshot.files ??= this.#filesOf(snapshot);
        if (this.#needsDisk(snapshot)) this.#evict(id, "disk space");
      }
    }
    const { memtables } = threadMemory.accounts;
    const bytes = Math.min(this.#pinnedBytes, Math.floor(MEMTABLES_PART * memtables.limitBytes));
    memtables.usedBytes += bytes - this.#chargedBytes;
    this.#chargedBytes = bytes;
  }

  get #pinnedBytes(): number {
    const buffers = new Set(this.#open.values().flatMap(({ rows }) => rows.pinned));
    return buffers.values().reduce((sum, { allocatedBytes }) => sum + allocatedBytes, 0);
  }

  /** Evicts idle snapshots as far as a new one needs their memory. @returns Whether that was enough. */
  #makeRoom(now: number): boolean {
    // Memory pressure does not lower this limit, because one long command would then block all others.
    const shareBytes = threadMemory.accounts.memtables.limitBytes / threadMemory.scale;
    while (this.#pinnedBytes > MEMTABLES_PART * shareBytes) {
      const [id, { readAt }] = this.#open.entries()
        .filter(([, { rows }]) => rows.pinned.some(({ allocatedBytes }) => allocatedBytes > 0))
        .reduce((a, b) => b[1].readAt < a[1].readAt ? b : a);
      if (now - readAt < IDLE_MS) return false;
      this.#evict(id, "memory");
    }
    return true;
  }

  #filesOf({ partition }: Leased): readonly string[] {
    return this.#host.drivers.get(partition)?.engine?.tableFiles() ?? [];
  }

  #keepsObsoleteFiles(snapshot: Leased): boolean {
    if (snapshot.files === undefined) return false;
    return !new Set(snapshot.files).isSubsetOf(new Set(this.#filesOf(snapshot)));
  }

  /** Whether the disk needs the space that a snapshot keeps. */
  #needsDisk(snapshot: Leased): boolean {
    const { disks } = this.#host;
    const path = snapshot.files?.length ? disks.dirOf(snapshot.partition) : undefined;
    return path !== undefined && disks.isLow(path) && this.#keepsObsoleteFiles(snapshot);
  }

  #evict(id: string, shortage: string): void {
    const partition = formatPartition(this.#open.get(id)!.partition);
    this.#host.logger.warn("Released the snapshot of a large Redis command", {
      partition,
      shortage,
    });
    this.#release(id);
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
    const snapshot = this.#open.get(id);
    if (snapshot === undefined) return;
    this.#open.delete(id);
    void background("redis_snapshot", async () => {
      await snapshot.rows.close();
      if (!this.#keepsObsoleteFiles(snapshot)) return;
      // LevelDB deletes files only after a flush or a compaction, which an idle partition or a full disk may never have.
      await this.#host.drivers.get(snapshot.partition)?.engine?.flush();
    }, [isClosedOrFull]);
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
      if (!this.#makeRoom(now.mono)) {
        return call.fail(Err.TRY_AGAIN, "Other large reads are using the memory for snapshots");
      }
      const times = { usedAt: now.mono, readAt: now.mono, checkedAt: now.mono };
      const [id, nowMs] = [toHex(crypto.getRandomValues(new Uint8Array(16))), Math.floor(now.wall)];
      try {
        this.#open.set(id, { partition, rows: new RowSnapshot(engine, nowMs), ...times });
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
      if (request.range !== undefined || request.keys.length > 0) snapshot.readAt = now.mono;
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

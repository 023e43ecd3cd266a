// A primary's side of a file snapshot: hard links to its SST files, which a learner reads in chunks. Writes never pause for it.
// Invariant: the files contain every mutation up to `flushed` and none after `decree`, so applying the log between the two gives
// exactly the state at `decree`. The other side is file_pull.ts. docs/internals/storage.md, "File snapshots".

import type { Clock } from "../../../src/base/clock.ts";
import { crc32 } from "../../../src/base/crc.ts";
import { Err, messageOf, StoreError } from "../../../src/base/errors.ts";
import { formatPartition, type NodeId, type PartitionId } from "../../../src/base/ids.ts";
import { background } from "../../../src/observe/background.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import type {
  FileSnapshot,
  SnapshotClose,
  SnapshotOpen,
  SnapshotRead,
} from "../../../src/schema/messages/replica_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import { EngineError, type ReplicaEngine } from "../../../storage/engine/engine.ts";
import type { SnapshotDir } from "../../../storage/replicas/snapshot_dir.ts";
import { readApplied } from "../../../storage/rows/apply.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import type { CopyRate } from "./copy_rate.ts";

/** A snapshot that is not read for so long is deleted. */
const IDLE_MS = 120_000;

type Head = RequestOf<typeof SnapshotOpen>;

interface Served {
  readonly driver: ReplicaDriver;
  readonly learner: NodeId;
  readonly signature: number;
  readonly attempt: number;
  readonly dir: SnapshotDir;
  /** `undefined` if the rows have to be copied instead. It never rejects. */
  readonly snapshot: Promise<FileSnapshot | undefined>;
  /** The links of this many files have been deleted. */
  released: number;
  usedAt: number;
}

interface Options {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly incarnation: number;
  readonly rate: CopyRate;
}

/**
 * Copying rows adds checksums to a database that has none, saves what is intact in a corrupt one, and writes nothing to a
 * nearly full disk.
 */
function needsRowCopy({ store, core }: ReplicaDriver): boolean {
  const { isUnsealed, damage = core.damage } = store.engine;
  return isUnsealed || damage !== undefined || store.isScarce;
}

/** Serves file snapshots to learners, and deletes abandoned ones. One per shard. */
export class FileSource {
  readonly #options: Options;
  readonly #served = new Set<Served>();
  readonly #deleting = new Map<Served, Promise<unknown>>();
  /** Within one open database, the name of an SST file always means the same content. */
  readonly #databases = new WeakMap<ReplicaEngine, string>();
  #databaseCount = 0;

  constructor(options: Options) {
    this.#options = options;
  }

  /** A repeated request waits for the same snapshot, so a slow flush does not have to fit into one timeout. */
  async open(driver: ReplicaDriver, head: Head): Promise<ResponseOf<typeof SnapshotOpen>> {
    const served = this.#find(driver, head) ?? this.#begin(driver, head);
    const snapshot = await served?.snapshot;
    if (served !== undefined && !this.#served.has(served)) {
      throw new StoreError(Err.LEARN_SOURCE_LOST);
    }
    if (served !== undefined && snapshot === undefined) this.#drop(served);
    return { snapshot };
  }

  async read(
    driver: ReplicaDriver,
    request: RequestOf<typeof SnapshotRead>,
  ): Promise<ResponseOf<typeof SnapshotRead>> {
    const { rate } = this.#options;
    const served = this.#find(driver, request);
    const { files = [] } = await served?.snapshot ?? {};
    const file = files[request.file];
    if (served === undefined || file === undefined || request.file < served.released) {
      throw new StoreError(Err.LEARN_SOURCE_LOST);
    }
    // Once compaction has replaced a file, only its link occupies the space.
    while (served.released < Math.min(request.received, request.file)) {
      await served.dir.remove(files[served.released++]!.name);
    }
    const length = Math.min(request.length, rate.chunkBytes);
    const data = await served.dir.read(file.name, request.offset, length).catch((error) => {
      // These files are later verified as SST files, which any other file would fail.
      if (error?.code === "EIO" && file.isTable) {
        driver.engine?.unreadableFiles?.add(`${driver.store.enginePath}/${file.name}`);
      }
      throw error;
    });
    return {
      data,
      checksum: crc32(data),
      pauseMs: rate.take(data.length, driver.core.copyPriority(request.from)),
    };
  }

  /** The learner's own disk may be at fault, so a file that it found corrupt is verified here. */
  async close(driver: ReplicaDriver, request: RequestOf<typeof SnapshotClose>): Promise<void> {
    const served = this.#find(driver, request);
    if (served === undefined) return;
    try {
      const file = (await served.snapshot)?.files.find(({ name }) => name === request.corrupt);
      const reason = file?.isTable ? await served.dir.corruptionOf(file.name) : undefined;
      if (reason !== undefined) this.#damaged(served, reason);
    } finally {
      this.#drop(served);
    }
  }

  /** Deletes the snapshots of learners that have left or are silent. */
  expire(): void {
    for (const served of this.#served) {
      const hasLeft = served.driver.core.learnerSignature(served.learner) !== served.signature;
      if (hasLeft || this.#options.clock.now().mono - served.usedAt > IDLE_MS) this.#drop(served);
    }
  }

  /** Deletes the snapshots of a replica whose engine is replaced or closed. */
  async forget(partition: PartitionId): Promise<void> {
    for (const one of this.#served) if (one.driver.partition === partition) this.#drop(one);
    for (const [one, done] of this.#deleting) if (one.driver.partition === partition) await done;
  }

  #find(driver: ReplicaDriver, { from, signature, attempt }: Head): Served | undefined {
    if (signature === 0 || driver.core.learnerSignature(from) !== signature) {
      throw new StoreError(Err.WRONG_SIGNATURE);
    }
    const served = this.#served.values().find((one) =>
      one.driver === driver && one.learner === from && one.attempt === attempt &&
      one.signature === signature
    );
    if (served !== undefined) served.usedAt = this.#options.clock.now().mono;
    return served;
  }

  #begin(driver: ReplicaDriver, { from: learner, signature, attempt }: Head): Served | undefined {
    const { clock, logger } = this.#options;
    const { engine, store, core } = driver;
    if (engine === undefined) throw new StoreError(Err.BUSY);
    for (const one of this.#served) {
      if (one.driver === driver && one.learner === learner) this.#drop(one);
    }
    if (needsRowCopy(driver)) return undefined;
    // After a restart, the engine can be ahead until the log has been replayed (§12.1).
    if (!core.readable && readApplied(engine) > core.applied) throw new StoreError(Err.BUSY);
    const dir = store.newSnapshotDir?.();
    if (dir === undefined) return undefined;
    const snapshot = this.#freeze(driver, engine, dir).catch((error) => {
      if (driver.engine !== engine) return undefined;
      const details = { partition: formatPartition(driver.partition), error: messageOf(error) };
      logger.warn("Cannot link the SST files for a learner, so rows are copied", details);
      if (error instanceof EngineError && error.kind === "corruption") {
        this.#damaged(served, error.message);
      }
      return undefined;
    });
    const usedAt = clock.now().mono;
    const served: Served = {
      driver,
      learner,
      signature,
      attempt,
      dir,
      snapshot,
      released: 0,
      usedAt,
    };
    this.#served.add(served);
    return served;
  }

  async #freeze(
    driver: ReplicaDriver,
    engine: ReplicaEngine,
    dir: SnapshotDir,
  ): Promise<FileSnapshot> {
    const { core, guard } = driver;
    const [flushed, hadForeignRows] = [core.applied, guard.hasForeignRows];
    const checkEngine = (): void => {
      if (driver.engine !== engine) throw new Error("The database was replaced or closed");
    };
    await engine.flush();
    checkEngine();
    const files = await dir.freeze(engine);
    checkEngine();
    const { decree, sessions } = await new Promise<Pick<FileSnapshot, "decree" | "sessions">>(
      (resolve) =>
        driver.whenQuiescent(() => resolve({ decree: core.applied, sessions: core.sessionsImage })),
    );
    checkEngine();
    const database = this.#databases.get(engine) ??
      `${this.#options.incarnation}.${++this.#databaseCount}`;
    this.#databases.set(engine, database);
    const hasForeignRows = hadForeignRows || guard.hasForeignRows;
    return { database, files, flushed, decree, sessions, hasForeignRows };
  }

  #damaged(served: Served, reason: string): void {
    if (this.#served.has(served)) served.driver.deliver({ kind: "damaged", reason });
  }

  #drop(served: Served): void {
    if (!this.#served.delete(served)) return;
    const discard = (): Promise<void> => served.snapshot.then(() => served.dir.discard());
    const done = background("remove_old_files", discard, []);
    this.#deleting.set(served, done.finally(() => this.#deleting.delete(served)));
  }
}

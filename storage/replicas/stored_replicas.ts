// Creates, finds and opens the replicas of a shard on disk. Invariant: what a core starts from is what the
// engine certainly holds: replay begins at the durable decree, whatever the applied row says (§15.2), and a
// replica whose engine knows of mutations that the logs do not hold is not used at all.

import { NEW_REPLICA } from "../../src/replication/io.ts";
import { FilesError, isNoSpace } from "../../src/base/files.ts";
import type { Decree, PartitionId } from "../../src/base/ids.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import type { TableInfo } from "../../src/schema/types.ts";
import {
  applyOps,
  ensureFormat,
  readApplied,
  readAppliedTimestamp,
  readSessions,
} from "../rows/apply.ts";
import { EngineError, isShortOfRoom, type ReplicaEngine } from "../engine/engine.ts";
import { requireDataDir } from "../fs/durable_dir.ts";
import type { PrivateLog } from "../wal/log.ts";
import { openPrivateLog } from "../wal/private_log.ts";
import { dropKept, type GivenUp, keepLogs, type KeptLog } from "./kept_log.ts";
import {
  bearChild,
  finishBirth,
  listChildren,
  removeChild,
  syncBirth,
  type UnbornChild,
  UnopenedChildError,
} from "./child_dir.ts";
import { waitingLoads } from "./part_dir.ts";
import type { RecoveredReplica } from "./recover_shard.ts";
import { type FailedLog, type LogRepair, repairLogs } from "./repair_logs.ts";
import { type ReplayResult, ReplicaReplay } from "./replay.ts";
import { ReplicaCopier, UnsettledCopyError } from "./replica_copy.ts";
import {
  type AsideReason,
  LayoutError,
  moveReplicaAside,
  ReplicaDir,
  replicaPath,
  savedLogOf,
} from "./replica_dir.ts";
import {
  DOUBTED,
  NoteTurns,
  type SharedByReplicas,
  StoredReplica,
  type StoredReplicaOptions,
} from "./stored_replica.ts";
import {
  describeTable,
  imageBallotOf,
  maxReplicaCountOf,
  REPLICA_COUNT_UNKNOWN,
} from "./stored_info.ts";
import { applyCommitted, withBodies } from "./streamed_replay.ts";
import type { OpenedReplica, ReplicaStores } from "./replica_store.ts";

/** The stored replica must not be used: it is to be moved aside and learned again. */
export class CondemnedError extends Error {
  override readonly name = "CondemnedError";
}

/** Whether what is stored of a replica is why it does not open, so that trying again brings nothing. */
export function isUnusable(error: unknown): error is Error {
  return error instanceof CondemnedError ||
    (error instanceof EngineError && error.kind === "corruption") ||
    (error instanceof LayoutError && error.kind === "unreadable");
}

/** See the file comment. */
export class StoredReplicas implements ReplicaStores {
  readonly #options: SharedByReplicas;
  /** Found at the start and not open yet. Without a log: that is whole on disk, and closed. */
  readonly #late = new Map<
    PartitionId,
    { recovery: ReplayResult; log: PrivateLog | undefined }
  >();
  /** Unix ms. */
  readonly #wall: () => number;

  constructor(options: StoredReplicaOptions, wall: () => number) {
    this.#options = { ...options, notes: new NoteTurns(options.rest) };
    this.#wall = wall;
  }

  async create(partition: PartitionId, table: TableInfo | undefined): Promise<OpenedReplica> {
    const { files, disks, generations } = this.#options;
    // A quarantine or removal that failed has left a directory, which would block every retry.
    const left = disks.locate(partition);
    if (left !== undefined && files.exists(replicaPath(left.path, partition))) {
      await this.moveAside(partition, "err");
    }
    const { path: dataDir } = disks.choose(partition);
    requireDataDir(files, dataDir);
    const maxReplicaCount = table?.maxReplicaCount ?? REPLICA_COUNT_UNKNOWN;
    // At once: others are placed meanwhile.
    disks.put(partition, dataDir);
    const dir = await ReplicaDir.create(files, dataDir, {
      partition,
      generation: generations.next(),
      ballot: 0,
      durable: 0,
      syncedSequence: 0,
      ...(table === undefined
        ? { tableName: "", partitionCount: 0, info: { maxReplicaCount } }
        : describeTable(table, 0)),
      copies: 0,
      ...(this.#options.boot ? { boot: this.#options.boot } : {}),
    }).catch((error) => {
      disks.forget(partition);
      throw error;
    });
    const store = await this.#openNew(dir).catch(async (error) => {
      await dir.remove();
      disks.forget(partition);
      throw error;
    });
    return { store, recovered: NEW_REPLICA, maxReplicaCount };
  }

  async reopen(partition: PartitionId, isNewborn = false): Promise<OpenedReplica | undefined> {
    const { files, disks } = this.#options;
    const place = disks.locate(partition);
    if (place === undefined) return undefined;
    const dir = ReplicaDir.open(files, place.path, partition);
    if (this.#late.has(partition)) return await this.#openLate(dir);
    await syncBirth(files, dir);
    const bytes = this.#options.streamedReplay?.keptBytesMax ?? Infinity;
    const recovery = new ReplicaReplay(dir.manifest, { bytes });
    const opened = await this.#openLog(dir, recovery);
    recovery.privateEnd(opened);
    // Its log was synced when it was closed: the shared log has nothing to add.
    return await this.open(dir, opened.log, recovery.result(), isNewborn);
  }

  repairLogs(failed: readonly FailedLog[]): Promise<Map<PartitionId, LogRepair>> {
    const { files, disks, sharedLog } = this.#options;
    const placed = failed.map((one) => ({ ...one, dataDir: disks.locate(one.partition)!.path }));
    return repairLogs(files, sharedLog, placed);
  }

  children(): UnbornChild[] {
    const { files, disks } = this.#options;
    return disks.paths.flatMap((path) => listChildren(files, path));
  }

  async bear(
    partition: PartitionId,
    isNewborn: boolean,
  ): Promise<OpenedReplica | undefined> {
    const { files, disks, generations } = this.#options;
    for (const path of disks.paths) {
      const manifest = bearChild(files, path, partition);
      if (manifest === undefined) continue;
      disks.put(partition, path);
      generations.pass(manifest.generation);
      const opened = await this.reopen(partition, isNewborn).catch((error: unknown) => {
        throw new UnopenedChildError(manifest, error);
      });
      if (opened === undefined || !isNewborn) return opened;
      return { ...opened, recovered: { ...opened.recovered, newborn: true } };
    }
    return undefined;
  }

  async removeChild(partition: PartitionId): Promise<void> {
    const { files, disks } = this.#options;
    for (const path of disks.paths) await removeChild(files, path, partition);
  }

  /**
   * Opens a replica that was found at the start. After a failure it is still there, for {@link reopen}.
   *
   * @throws {CondemnedError | EngineError | FilesError} See {@link isUnusable}.
   */
  async openFound({ dir, privateLog: log, recovery }: RecoveredReplica): Promise<OpenedReplica> {
    const { partition } = dir.manifest;
    this.#options.disks.put(partition, dir.dataDir);
    this.#late.set(partition, { recovery, log });
    return await this.#openLate(dir);
  }

  async #openLate(dir: ReplicaDir): Promise<OpenedReplica> {
    const { partition } = dir.manifest;
    const late = this.#late.get(partition)!;
    await late.log?.sync().catch((error) => {
      throw isNoSpace(error) ? error : new CondemnedError(`Its private log: ${error.message}`);
    });
    const log = late.log ?? (await this.#openLog(dir)).log;
    late.log = undefined;
    const opened = await this.open(dir, log, late.recovery);
    this.#late.delete(partition);
    return opened;
  }

  async #forgetLate(partition: PartitionId): Promise<void> {
    const late = this.#late.get(partition);
    this.#late.delete(partition);
    await late?.log?.close().catch(() => {
      // The replica is not used any more.
    });
  }

  /**
   * Opens a replica whose logs have been read. On failure everything is closed.
   *
   * @throws {CondemnedError} If it cannot be used.
   * @throws {EngineError} If the engine does not open.
   */
  async open(
    dir: ReplicaDir,
    log: PrivateLog,
    recovery: ReplayResult,
    isNewborn = false,
  ): Promise<OpenedReplica> {
    let engine: ReplicaEngine | undefined;
    try {
      if (recovery.condemned !== undefined) throw new CondemnedError(recovery.condemned);
      this.#options.disks.put(dir.manifest.partition, dir.dataDir);
      engine = await this.#openEngine(dir, isNewborn);
      await ensureFormat(engine);
      await finishBirth(this.#options.files, dir, engine);
      const { info, partitionCount, durable } = dir.manifest;
      const mutationBallot = Math.max(recovery.mutationBallot, imageBallotOf(info));
      const begun = await replay(engine, log, durable, recovery);
      const limits = this.#options.streamedReplay;
      const replayed = limits ? await applyCommitted(engine, log, begun, limits) : begun;
      const { tornTail } = recovery;
      // What an image replaced may be all there is if the image turns out to be damaged.
      await dir.dropOldGenerations();
      const mayLack = this.#mayLack(dir);
      if (mayLack) await writeDoubt(dir);
      const recovered = {
        ...replayed,
        mutationBallot,
        tornTail,
        mayLack,
        count: dir.manifest.ownCount ?? 0,
        splitDecree: dir.manifest.splitDecree ?? 0,
        holds: dir.manifest.holds ?? [],
        part: waitingLoads(this.#options.files, dir.path).at(-1) ?? 0,
      };
      const store = new StoredReplica(this.#options, dir, engine, log, mutationBallot);
      await store.openOlder();
      return { store, recovered, maxReplicaCount: maxReplicaCountOf(info), partitionCount };
    } catch (error) {
      // What these meet is less of a reason.
      await engine?.close().catch(() => {});
      await log.close().catch(() => {});
      throw error;
    }
  }

  async #openEngine(dir: ReplicaDir, isNewborn: boolean): Promise<ReplicaEngine> {
    // A process may have ended before it made the database of a new replica: then the log has everything.
    const stored = dir.manifest.durable === 0 ? "new" : "stored";
    try {
      return await this.#options.openEngine(dir.enginePath, isNewborn ? "inUse" : stored);
    } catch (error) {
      // They take the room that it needs, and it is whole: that was looked at before.
      if (isShortOfRoom(error)) await dir.dropOldGenerations();
      throw error;
    }
  }

  /** §12.5. */
  #mayLack({ manifest }: ReplicaDir): boolean {
    const { boot = "", wasUnsynced = false } = this.#options;
    if (manifest.boot === DOUBTED) return true;
    return wasUnsynced && (boot === "" || manifest.boot !== boot);
  }

  async moveAside(
    partition: PartitionId,
    reason: AsideReason,
    dataDir = this.#options.disks.locate(partition)?.path,
  ): Promise<void> {
    const { files, disks } = this.#options;
    // Its directory was given up: there is nothing that could be moved.
    if (dataDir === undefined) return;
    await this.#forgetLate(partition);
    const timestamp = Math.floor(this.#wall() / 1000);
    await moveReplicaAside(files, dataDir, partition, { reason, timestamp });
    if (disks.locate(partition)?.path === dataDir) disks.forget(partition);
  }

  locate(partition: PartitionId): string {
    return this.#options.disks.locate(partition)?.tag ?? "";
  }

  refusal(partition: PartitionId, tag: string): string | undefined {
    const { disks } = this.#options;
    const dir = disks.byTag(tag);
    if (dir === undefined) {
      return `No disk "${tag}" in use: expected one of ${disks.tags.join(", ")}`;
    }
    if (this.#late.has(partition)) {
      return "The replica has not been opened at its current " +
        "location yet";
    }
    const refusal = disks.refusal(partition, dir);
    return refusal === undefined ? undefined : `Disk ${tag} cannot accept it: ${refusal}`;
  }

  copierOf(partition: PartitionId, tag: string): ReplicaCopier {
    const { files, disks } = this.#options;
    const [from, to] = [disks.locate(partition), disks.byTag(tag)];
    const refusal = this.refusal(partition, tag);
    if (from === undefined || to === undefined || refusal !== undefined) {
      throw new FilesError("noSpace", refusal ?? "The replica is not stored");
    }
    return new ReplicaCopier(files, partition, { from: from.path, to: to.path });
  }

  async move(copier: ReplicaCopier): Promise<void> {
    const { disks } = this.#options;
    const { partition, dirs: { from, to } } = copier;
    if (!disks.paths.includes(to)) throw new FilesError("io", `"${to}" is no longer in use`);
    try {
      await copier.commit();
    } catch (error) {
      if (error instanceof UnsettledCopyError) {
        await this.moveAside(partition, "err", to).catch(() => {});
        await this.moveAside(partition, "err", from).catch(() => disks.forget(partition));
      }
      throw error;
    }
    disks.forget(partition);
    disks.put(partition, to);
  }

  drop(tag: string): PartitionId[] {
    const dropped = this.#options.disks.drop(tag);
    for (const partition of dropped) void this.#forgetLate(partition);
    return dropped;
  }

  async keepLogs(
    lost: readonly GivenUp[],
  ): Promise<{ readonly kept: KeptLog[]; readonly bytes: number }> {
    const { files, disks, sharedLog } = this.#options;
    // A new replica may have begun to learn in the place of the one that was given up.
    const placed = lost.map((one) => ({ ...one, dataDir: disks.choose().path }));
    return await keepLogs(files, sharedLog, placed, Math.floor(this.#wall() / 1000));
  }

  dropLog(log: KeptLog): Promise<void> {
    return dropKept(this.#options.files, log);
  }

  async #openNew(dir: ReplicaDir): Promise<StoredReplica> {
    const engine = await this.#options.openEngine(dir.enginePath, "new");
    try {
      await ensureFormat(engine);
      const { log } = await this.#openLog(dir, undefined, true);
      return new StoredReplica(this.#options, dir, engine, log, 0);
    } catch (error) {
      await engine.close();
      throw error;
    }
  }

  /** @param isDurable This process has made its directory. */
  #openLog({ manifest, logPath: dir }: ReplicaDir, recovery?: ReplicaReplay, isDurable = false) {
    const { files, privateSegmentBytes: segmentBytes } = this.#options;
    const { generation } = manifest;
    return openPrivateLog(
      { files, dir, generation, segmentBytes, isDurable, ...savedLogOf(manifest) },
      (record) => recovery?.privateRecord(record),
    );
  }
}

/** An end in order must not make it whole: what it may lack was lost before (§12.5). */
async function writeDoubt(dir: ReplicaDir): Promise<void> {
  if (dir.manifest.boot === DOUBTED) return;
  try {
    await dir.update({ boot: DOUBTED });
  } catch (error) {
    // A full disk must not keep the server from starting; this life knows.
    if (!isNoSpace(error)) throw error;
  }
}

/**
 * Without fsync the power may take the end of the logs and leave what the engine has applied. In the place of the
 * newest applied mutation the logs then hold a ghost, which must not be applied on top of it: they lack the committed
 * one. Its timestamp names a mutation whatever ballot carries it.
 *
 * @throws {CondemnedError}
 */
function checkApplied(
  engine: ReplicaEngine,
  durable: Decree,
  mutations: readonly Mutation[],
): void {
  const applied = readApplied(engine);
  const logged = mutations[applied - durable - 1];
  const timestampUs = readAppliedTimestamp(engine);
  if (logged === undefined || timestampUs === 0 || logged.timestampUs === timestampUs) return;
  throw new CondemnedError(
    `The engine has applied a different mutation ${applied} than the one in the logs`,
  );
}

/**
 * Brings the engine to the decree of its sessions row, from which the core goes on by itself: it applies the
 * rest again, over whatever the engine holds already, and moves the exactly-once window along.
 */
async function replay(
  engine: ReplicaEngine,
  log: PrivateLog,
  durable: Decree,
  { ballot, committed, mutations }: ReplayResult,
): Promise<OpenedReplica["recovered"]> {
  const sessions = readSessions(engine);
  if (sessions.decree < durable) {
    throw new CondemnedError(
      `The engine's exactly-once window is at decree ${sessions.decree}, expected ${durable}`,
    );
  }
  // Applied means committed, also where the logs cannot prove it; then they must hold all of it.
  const proven = Math.max(committed, sessions.decree, readApplied(engine));
  const needed = mutations.slice(0, proven - durable);
  const end = needed.length === 0 ? durable : needed[needed.length - 1]!.decree;
  if (end !== proven || needed.length !== proven - durable) {
    throw new CondemnedError(`The engine holds decree ${proven}, but the logs end at ${end}`);
  }
  checkApplied(engine, durable, mutations);
  const first: Mutation[] = needed.slice(0, sessions.decree - durable);
  for await (const batch of withBodies(log, first)) {
    await engine.write(applyOps(batch, batch[0]!.decree - 1));
  }
  const isThere = readApplied(engine) === sessions.decree;
  return {
    ballot,
    applied: sessions.decree,
    appliedUs: isThere ? readAppliedTimestamp(engine) : 0,
    durable,
    committed: proven,
    tail: mutations.slice(first.length),
    sessions: sessions.image,
    existed: true,
  };
}

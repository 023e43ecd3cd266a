// The child of a partition that becomes two, on disk before its birth: a replica directory named `TABLE.INDEX.child`, made
// of links to the files of its parent. Invariant: under that name it is whole and survives power loss; a start and a
// report know nothing of it until meta's configuration names it. Rules: docs/internals/replication.md, "Split" (§18); files:
// docs/internals/storage.md, "Children".

import { Semaphore } from "../../src/base/async.ts";
import type { Files } from "../../src/base/files.ts";
import {
  type Ballot,
  type Decree,
  indexOf,
  parsePartition,
  type PartitionId,
  partitionId,
  tableOf,
} from "../../src/base/ids.ts";
import { holdsOfChild } from "../../src/schema/log_hold.ts";
import { CHILD_DECREE_GAP } from "../../src/schema/partition_config.ts";
import { makeDirDurable } from "../fs/durable_dir.ts";
import type { Database } from "../engine/engine.ts";
import {
  appliedOp,
  readApplied,
  readAppliedTimestamp,
  readSessions,
  sessionsOp,
} from "../rows/apply.ts";
import {
  enginePath,
  type GenerationSource,
  logPath,
  type Manifest,
  readManifest,
  type ReplicaDir,
  replicaPath,
  replicasDir,
  writeManifest,
} from "./replica_dir.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

const SUFFIX = ".child";
/** Holds the exactly-once window of the cut until the child is opened for the first time. */
const BORN = "born";

/** What a parent is asked for; as the effect of its core. */
export interface ChildCut {
  /** Own count of the child. */
  readonly count: number;
  /** 0 = only what can be made ready. */
  readonly decree: Decree;
  readonly ballot: Ballot;
  readonly sessions: Uint8Array;
  /** Whether the parent still holds exactly `decree`. */
  readonly isExact: () => boolean;
}

/** A child that waits for its birth. */
export interface UnbornChild {
  readonly partition: PartitionId;
  readonly parent: PartitionId;
  /** The parent's when it was cut. */
  readonly ballot: Ballot;
  readonly count: number;
}

/** Makes the children of one replica, one after the other. */
export class ChildMaker {
  readonly #files: Files;
  readonly #generations: GenerationSource;
  /** What is being made ready: where, and under which generation. */
  #stage:
    | { readonly path: string; readonly generation: number; readonly copied: Set<string> }
    | undefined;
  readonly #working = new Semaphore(1);

  constructor(files: Files, generations: GenerationSource) {
    this.#files = files;
    this.#generations = generations;
  }

  /** @throws {Error} There is no child, or the one of before. */
  make(parent: ReplicaDir, engine: Database, cut: ChildCut): Promise<void> {
    return this.#working.run(() => this.#make(parent, engine, cut));
  }

  async #make(parent: ReplicaDir, engine: Database, cut: ChildCut): Promise<void> {
    const files = this.#files;
    const { partition: own, tableName, info, boot } = parent.manifest;
    const partition = partitionId(tableOf(own), indexOf(own) + cut.count / 2);
    const place = replicaPath(parent.dataDir, partition);
    const stage = this.#stage ?? await this.#begin(`${place}${SUFFIX}.new`);
    const to = enginePath(stage.path, stage.generation);
    if (cut.decree === 0) {
      await engine.checkpoint(to, stage.copied);
      await files.syncDir(to);
      // The cut, during which writes pause, then flushes and links only what is written from now on.
      await engine.flush();
      return void await engine.checkpoint(to, stage.copied);
    }
    const birth = {
      decree: cut.decree + CHILD_DECREE_GAP,
      timestampUs: readAppliedTimestamp(engine),
    };
    const manifest: Manifest = {
      partition,
      generation: stage.generation,
      ballot: cut.ballot,
      tableName,
      info,
      durable: cut.decree + CHILD_DECREE_GAP,
      syncedSequence: 0,
      partitionCount: cut.count,
      ownCount: cut.count,
      foreign: true,
      base: { ...birth, isFirst: true },
      holds: holdsOfChild(parent.manifest.holds ?? [], birth),
      copies: 0,
      ...(boot === undefined ? {} : { boot }),
    };
    const copied = engine.flush().then(() => engine.checkpoint(to, stage.copied)).then((
      checkpoint,
    ) => checkpoint.seal());
    // Writes wait for all of it, and disks sync several files in the time of one.
    await Promise.all([
      copied,
      files.writeFileAtomic(`${stage.path}/${BORN}`, cut.sessions),
      writeManifest(files, stage.path, manifest),
    ]);
    if (!cut.isExact()) {
      throw new Error("More mutations were applied while the child replica was being created");
    }
    files.remove(`${place}${SUFFIX}`);
    files.rename(stage.path, `${place}${SUFFIX}`);
    await files.syncDir(replicasDir(parent.dataDir));
    this.#stage = undefined;
  }

  async #begin(path: string) {
    const generation = this.#generations.next();
    this.#files.remove(path);
    await makeDirDurable(this.#files, enginePath(path, generation));
    await makeDirDurable(this.#files, logPath(path, generation));
    return this.#stage = { path, generation, copied: new Set<string>() };
  }

  /** Forgets what is being made ready. */
  drop(): Promise<void> {
    return this.#working.run(async () => {
      const stage = this.#stage;
      this.#stage = undefined;
      if (stage !== undefined) await this.#files.discard(stage.path);
    });
  }
}

/** Children in a data directory that wait for their birth. One that cannot be read is none. */
export function listChildren(files: Files, dataDir: string): UnbornChild[] {
  const found: UnbornChild[] = [];
  for (const name of files.list(replicasDir(dataDir))) {
    if (!name.endsWith(SUFFIX)) continue;
    if (parsePartition(name.slice(0, -SUFFIX.length)) === undefined) continue;
    try {
      const path = `${replicasDir(dataDir)}/${name}/manifest`;
      const { partition, ballot, partitionCount: count } = readManifest(files, path);
      const parent = partitionId(tableOf(partition), indexOf(partition) - count / 2);
      found.push({ partition, parent, ballot, count });
    } catch {
      files.remove(`${replicasDir(dataDir)}/${name}`);
    }
  }
  return found;
}

/** A child was renamed but could not be opened. From then on it is a closed replica like any other. */
export class UnopenedChildError extends Error {
  override readonly name = "UnopenedChildError";
  readonly manifest: Manifest;

  constructor(manifest: Manifest, cause: unknown) {
    super(String(cause), { cause });
    this.manifest = manifest;
  }
}

/**
 * Gives a child the name of a replica. {@link syncBirth} makes that durable.
 *
 * @returns Its manifest, or `undefined` if there is no child or the name is taken.
 */
export function bearChild(
  files: Files,
  dataDir: string,
  partition: PartitionId,
): Manifest | undefined {
  const place = replicaPath(dataDir, partition);
  if (!files.exists(`${place}${SUFFIX}`) || files.exists(place)) return undefined;
  const manifest = readManifest(files, `${place}${SUFFIX}/manifest`);
  files.rename(`${place}${SUFFIX}`, place);
  return manifest;
}

/** Makes the name of a child durable before it is first opened. It does nothing for other replicas. */
export async function syncBirth(files: Files, dir: ReplicaDir): Promise<void> {
  if (files.exists(`${dir.path}/${BORN}`)) await files.syncDir(replicasDir(dir.dataDir));
}

/** Removes a child that came to nothing. */
export function removeChild(files: Files, dataDir: string, partition: PartitionId): Promise<void> {
  return files.discard(`${replicaPath(dataDir, partition)}${SUFFIX}`);
}

/**
 * The first time a child is opened its database is its parent's: it gets its own applied decree and the window of the cut.
 * Both are flushed while it serves: a start that finds them lost does it again.
 */
export async function finishBirth(files: Files, dir: ReplicaDir, engine: Database): Promise<void> {
  const path = `${dir.path}/${BORN}`;
  if (!files.exists(path)) return;
  const { durable } = dir.manifest;
  if (readSessions(engine).decree < durable) {
    const own = [sessionsOp(durable, files.readFile(path))];
    // Rows of later mutations may have survived what was written here.
    if (readApplied(engine) < durable) own.push(appliedOp(durable, readAppliedTimestamp(engine)));
    await engine.write(WriteBatch.from(own));
  }
  engine.flush().then(() => files.remove(path)).catch(() => {
    // It was closed, or its disk failed: the next start finds the file.
  });
}

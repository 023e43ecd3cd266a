// What is left of a replica's directory, whatever of it is missing: where its rows and its log are, also when the manifest
// does not say so any more. Part of offline_rescue.ts.

import { messageOf } from "../../src/base/errors.ts";
import { indexOf } from "../../src/base/ids.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import {
  engineNumber,
  enginePath,
  lacksEngine,
  logPath,
  type Manifest,
  readManifest,
} from "../../storage/replicas/replica_dir.ts";
import { absolutePath } from "../process/paths.ts";
import { ownsKey } from "../../src/schema/key_format.ts";

/** See the file comment. */
export interface Remains {
  readonly path: string;
  /** Directory of the engine; "" = it is gone. */
  readonly engineDir: string;
  /** Directory of the replica's own log; "" = it never had one. */
  readonly logDir: string;
  readonly generation: number;
  /** The engine certainly has what was written up to this decree; 0 = not known. */
  readonly durable: number;
  /** The log had so many records at least. */
  readonly syncedSequence: number;
  /** Whether a row is of this partition, and not of the one that it was before a split. */
  readonly shows: (key: Uint8Array) => boolean;
  /** What is missing, in words. */
  readonly damage: readonly string[];
}

/** @param given Directory of a replica, or of an engine alone. @throws {Error} If it is neither. */
export function findRemains(given: string): Remains {
  const path = absolutePath(given).replace(/\/+$/, "");
  if (!diskFiles.exists(path)) throw new Error(`There is no directory "${given}"`);
  const names = diskFiles.list(path);
  const newest = (kind: string) => Math.max(0, ...names.map((name) => numberIn(name, kind)));
  const [engine, log] = [newest("data"), newest("log")];
  const unknown = { generation: log, durable: 0, syncedSequence: 0, shows: () => true };
  const isEngine = names.some((name) => name === "CURRENT" || name.endsWith(".ldb"));
  if (isEngine) return { ...unknown, path, engineDir: path, logDir: "", damage: [] };
  if (engine + log === 0 && !names.includes("manifest")) {
    throw new Error(`"${given}" is neither an engine directory (data.N) nor a replica directory`);
  }
  const manifest = manifestAt(path);
  if (typeof manifest === "string") {
    // A start removes what is older, unless the replica does not open.
    const engineDir = engine === 0 ? "" : enginePath(path, engine);
    return { ...unknown, path, engineDir, logDir: logPath(path, log), damage: [manifest] };
  }
  const { generation, durable, syncedSequence, foreign, partition, partitionCount } = manifest;
  const engineDir = enginePath(path, engineNumber(manifest));
  const isThere = diskFiles.exists(engineDir) && !lacksEngine(diskFiles, engineDir, durable);
  return {
    path,
    engineDir: isThere ? engineDir : "",
    logDir: logPath(path, generation),
    generation,
    durable,
    syncedSequence,
    shows: (key) => foreign !== true || ownsKey(key, indexOf(partition), partitionCount),
    damage: [],
  };
}

function numberIn(name: string, kind: string): number {
  const [, found, number] = /^(data|log)\.(\d+)$/.exec(name) ?? [];
  return found === kind ? Number(number) : 0;
}

function manifestAt(path: string): Manifest | string {
  try {
    return readManifest(diskFiles, `${path}/manifest`);
  } catch (error) {
    return messageOf(error);
  }
}

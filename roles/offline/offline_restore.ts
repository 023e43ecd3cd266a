// The directories of a stopped server, opened as the server would open them, to bring replicas back that were moved aside
// (replica_restore.ts). Invariant: all data directories of the server are there, because one that is missing at a start is
// not believed afterwards.

import type { PartitionId } from "../../src/base/ids.ts";
import { type DataDir, DataDirs } from "../../storage/replicas/data_dir.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { type NodeRecord, readRecord } from "../../storage/replicas/node_record.ts";
import { absolutePath } from "../process/paths.ts";
import { type RestoreOutcome, restoreReplicas } from "../../storage/replicas/replica_restore.ts";

/** What to bring back. */
export interface RestoreRequest {
  /** All data directories of the server. */
  readonly dirs: readonly string[];
  /** Directory of the shared logs; "" = where they were. */
  readonly logDir: string;
  /** Absent = every replica that was moved aside as damaged. */
  readonly only?: ReadonlySet<PartitionId>;
}

/** See the file comment. @throws {Error} If the server runs, or a directory is not one of its own or is missing. */
export async function restoreOffline(request: RestoreRequest): Promise<RestoreOutcome[]> {
  const { logDir, only } = request;
  const dirs = dataDirsAt(request.dirs.map(absolutePath));
  const nowSeconds = Math.floor(Date.now() / 1000);
  const wanted = logDir === "" ? "" : absolutePath(logDir);
  const opened = await DataDirs.open(diskFiles, dirs, { logDir: wanted, nowSeconds });
  try {
    const [bad] = opened.bad;
    if (bad !== undefined) throw new Error(`Cannot use "${bad.path}": ${bad.reason}`);
    return await restoreReplicas({
      files: diskFiles,
      plan: opened.plan,
      openEngine: (dir) => openLevelEngine(dir, { createIfMissing: false }),
      ...(only === undefined ? {} : { only }),
    });
  } finally {
    // The next start finds the logs as they were.
    await opened.close(false);
  }
}

/** The directories with the tags that the server knows them by. */
function dataDirsAt(paths: readonly string[]): DataDir[] {
  const found = paths.map((path) => {
    if (!diskFiles.exists(`${path}/node`)) {
      throw new Error(
        `"${path}" is not a replica server's data directory: it has no file "node". ` +
          "Name the server's --data-dir",
      );
    }
    return { path, record: readRecord(diskFiles, path) };
  });
  const newest = found.map(({ record }) => record).reduce((a, b) => b.version > a.version ? b : a);
  const ids = new Set(found.map(({ record }) => record.id));
  const missing = Object.entries(newest.disks).filter(([, id]) => !ids.has(id)).map(([tag]) => tag);
  if (missing.length > 0) {
    throw new Error(
      `The server has more data directories (${missing.join(", ")}): name all of them. If one is ` +
        "permanently lost, start the server without it first",
    );
  }
  return found.map(({ path, record }, i) => ({
    path,
    tag: tagOf(record, newest) ?? `data${i + 1}`,
  }));
}

function tagOf({ id, disks }: NodeRecord, newest: NodeRecord): string | undefined {
  const all = [...Object.entries(newest.disks), ...Object.entries(disks)];
  return all.find(([, other]) => other === id)?.[0];
}

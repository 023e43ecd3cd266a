// Finds the shared logs that may hold a replica's last writes. A write is acknowledged when the shared log is synced, so after a
// crash or a power loss the replica's own directory may lack it. docs/internals/log-format.md, "Replay".

import { basename, dirname } from "node:path";
import { messageOf } from "../../src/base/errors.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { sharedLogsOf } from "../../storage/replicas/aside_log.ts";
import { asideLogDir } from "../../storage/replicas/log_copy.ts";
import { findLogs } from "../../storage/replicas/log_dir.ts";
import { readRecord } from "../../storage/replicas/node_record.ts";
import { realPath } from "../process/paths.ts";

/** The result of the search. */
export interface SharedLogs {
  readonly dirs: readonly string[];
  /** Logs that are needed cannot be read. */
  readonly problem?: string;
  /** It is not known whether logs are needed. */
  readonly warning?: string;
}

const REMEDY =
  "so the last writes may be missing; name the directory that has shared.0 with --log_dir";

/** @param replica A replica directory. @param given The value of --log_dir. @throws {Error} If that has no logs */
export function findSharedLogs(replica: string, given: string | undefined): SharedLogs {
  const path = realPath(replica);
  const dataDir = dirname(dirname(path));
  const logsIn = (logDir: string): string[] =>
    sharedLogsOf(diskFiles, { logDir, formerLogDirs: [] });
  if (given !== undefined) {
    const dirs = logsIn(realPath(given));
    if (dirs.length === 0) throw new Error(`There are no shared logs (shared.N) in "${given}"`);
    return { dirs };
  }
  // A quarantined replica gets a copy of its records, and later records of a discarded one belong to its successor.
  if (diskFiles.exists(asideLogDir({ path })) || basename(path).includes(".gar.")) {
    return { dirs: [] };
  }
  if (!diskFiles.exists(`${dataDir}/node`)) {
    const dirs = logsIn(dataDir);
    if (dirs.length > 0) return { dirs };
    return { dirs, warning: `The replica is not in a server's data directory, ${REMEDY}` };
  }
  try {
    const record = readRecord(diskFiles, dataDir);
    if (record.clean) return { dirs: [] };
    const found = record.logDir === ""
      ? dataDir
      : findLogs(diskFiles, record, [dataDir, record.logDir]);
    if (found !== "") return { dirs: logsIn(found) };
    return {
      dirs: [],
      problem:
        `The server did not shut down gracefully and its shared logs are not in "${record.logDir}", ${REMEDY}`,
    };
  } catch (error) {
    return {
      dirs: [],
      problem: `The shared logs cannot be located (${messageOf(error)}), ${REMEDY}`,
    };
  }
}

// The policy for SST files that cannot be read, whether a request, a compaction, a scrub or a copy has met them. A primary
// hands its partition over at once and keeps its data. Only bytes that stay unreadable on a working disk count as lost. If
// the whole disk stays unreadable, the replica is closed until the disk works again.
// docs/internals/storage.md, "I/O errors".

import { messageOf } from "../../../../src/base/errors.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import { background } from "../../../../src/observe/background.ts";
import { isClosedOrFull, type ReplicaEngine } from "../../../../storage/engine/engine.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { probeDir } from "../../../../storage/fs/probe_dir.ts";
import { isDeviceError } from "../../../../storage/leveldb/level_errors.ts";
import { codeOf, corruptionOf } from "../../../../storage/leveldb/table_links.ts";
import type { Replica } from "../../replica.ts";
import type { ShardHost, ShardService } from "../../service.ts";

const COLLECT_MS = 200;
const RECHECK_MS = 2000;
/** An error lasts if this many checks in a row fail. */
const FAILED_CHECKS_MAX = 10;

/** The dependencies of {@link ReadErrors}. */
export interface ReadErrorsOptions extends Pick<ShardHost, "clock" | "logger" | "drivers"> {
  /** Reads a file, and returns what is corrupt in it. */
  readonly verify: (path: string) => Promise<string | undefined>;
  /** Resolves to whether the disk of a replica can write and read. */
  readonly isDiskWorking: (partition: PartitionId) => Promise<boolean>;
}

interface Suspect {
  readonly paths: Set<string>;
  /** Consecutive checks that failed while the disk worked, and while it did not. */
  failedChecks: number;
  diskFailures: number;
  /** Monotonic ms. */
  checkAt: number;
}

/** Starts the service of a shard. */
export function startReadErrors({ clock, logger, drivers, disks }: ShardHost): ShardService {
  const isDiskWorking = async (partition: PartitionId): Promise<boolean> => {
    const dir = disks.dirOf(partition);
    return dir !== undefined && await probeDir(diskFiles, dir).then(() => true, () => false);
  };
  return new ReadErrors({ clock, logger, drivers, verify: corruptionOf, isDiskWorking });
}

/** Collects the unreadable files of a shard's engines, and checks those of one engine at a time. */
export class ReadErrors implements ShardService {
  readonly #options: ReadErrorsOptions;
  readonly #suspects = new WeakMap<ReplicaEngine, Suspect>();
  #collectAt = 0;
  #checking: Promise<unknown> | undefined;
  #isClosed = false;

  constructor(options: ReadErrorsOptions) {
    this.#options = options;
  }

  tick(): void {
    const now = this.#options.clock.now().mono;
    if (now < this.#collectAt || this.#isClosed) return;
    this.#collectAt = now + COLLECT_MS;
    let oldest: [Replica, ReplicaEngine, Suspect] | undefined;
    for (const replica of this.#options.drivers.values()) {
      const { engine } = replica;
      const suspect = engine && this.#collect(replica, engine, now);
      if (suspect === undefined || replica.core.damage !== undefined) continue;
      if (suspect.checkAt <= (oldest?.[2].checkAt ?? now)) oldest = [replica, engine!, suspect];
    }
    if (oldest === undefined || this.#checking !== undefined) return;
    oldest[2].checkAt = now + RECHECK_MS;
    this.#checking = background("check_unreadable_file", () => this.#check(...oldest), [
      isClosedOrFull,
    ])
      .finally(() => this.#checking = undefined);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#checking;
  }

  #collect(replica: Replica, engine: ReplicaEngine, now: number): Suspect | undefined {
    let suspect = this.#suspects.get(engine);
    const files = engine.unreadableFiles;
    if (files === undefined || files.size === 0) return suspect;
    if (suspect === undefined) {
      suspect = { paths: new Set(), failedChecks: 0, diskFailures: 0, checkAt: now + RECHECK_MS };
      this.#suspects.set(engine, suspect);
      const [path = ""] = files;
      const partition = formatPartition(replica.partition);
      this.#options.logger.warn("An SST file cannot be read", { partition, path });
    }
    for (const path of files) suspect.paths.add(path);
    files.clear();
    replica.deliver({ kind: "readFailed" });
    return suspect;
  }

  async #check(replica: Replica, engine: ReplicaEngine, suspect: Suspect): Promise<void> {
    const { verify, isDiskWorking, logger } = this.#options;
    for (const path of suspect.paths) {
      if (this.#isClosed || replica.engine !== engine) return;
      let reason: string | undefined;
      try {
        reason = await verify(path);
      } catch (error) {
        if (engine.tableFiles().includes(path)) {
          const isMissing = isDeviceError(error) || codeOf(error) === "ENOENT";
          const counts = isMissing && await isDiskWorking(replica.partition);
          suspect.failedChecks = counts ? suspect.failedChecks + 1 : 0;
          suspect.diskFailures = isMissing && !counts ? suspect.diskFailures + 1 : 0;
          if (suspect.diskFailures >= FAILED_CHECKS_MAX && replica.engine === engine) {
            return leaveGroup(replica, messageOf(error));
          }
          if (suspect.failedChecks < FAILED_CHECKS_MAX) return;
          reason = `"${path}" stays unreadable: ${messageOf(error)}`;
        }
      }
      if (reason !== undefined) {
        if (replica.engine === engine) replica.deliver({ kind: "damaged", reason });
        return;
      }
      suspect.paths.delete(path);
      suspect.failedChecks = suspect.diskFailures = 0;
    }
    this.#suspects.delete(engine);
    logger.info("The SST files are readable again", {
      partition: formatPartition(replica.partition),
    });
  }
}

/** Lets the partition replace a member whose disk cannot be read. The last member keeps serving what it has in memory. */
function leaveGroup(replica: Replica, reason: string): void {
  const { status, config } = replica.core;
  if (status !== "primary" || config?.secondaries.length !== 0) replica.finish(reason, "ioError");
}

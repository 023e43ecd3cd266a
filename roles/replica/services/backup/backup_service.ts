// What a shard does for backups, put together: copies of its partitions, and the archive of what is written to them. Both use
// one thread. docs/internals/backup-format.md.

import { BytePace } from "../../../../src/base/byte_pace.ts";
import { machineWall } from "../../../../src/base/clock.ts";
import { backupLogBytes } from "../../../../src/config/replica_settings.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { Archiver } from "./archiver.ts";
import { PartSources } from "./part_sources.ts";
import { uploadThread } from "./uploads.ts";

/** See the file comment. */
export function startBackups(host: ShardHost): ShardService {
  const { clock, logger, node, server, drivers, tables, lease, disks, shard, shardCount } = host;
  const { settings: { process: { cluster }, backup: { stores }, backupSource }, pause } = host;
  const bytesPerSecond = backupSource.backupBytesPerSecond;
  const uploads = uploadThread({
    stores,
    cluster,
    bytesPerSecond,
    paceMemory: host.paces?.backups,
  });
  // A meta server of an earlier build names no repositories, and all are permitted.
  let permitted: Map<string, boolean> | undefined = new Map();
  const archiver = new Archiver({
    mayWrite: (store) => {
      if (permitted?.has(store) === false) host.requestConfigSync();
      return permitted === undefined || permitted.get(store) === true;
    },
    clock,
    logger,
    node,
    shard,
    drivers,
    uploads,
    memoryBytes: threadMemory.plan.limitBytes / shardCount,
    intervalMs: backupSource.archiveIntervalMs,
    logBytesMax: backupLogBytes(backupSource.backupLogBytesMax),
    tableOf: (partition) => tables.of(partition),
    isLeased: (core) => lease.covers(core),
  });
  const pace = new BytePace(bytesPerSecond, host.paces?.backups);
  const copies = new PartSources({
    clock,
    logger,
    uploads,
    pause,
    clusterVersion: host.clusterVersion,
    pace: (bytes) => pace.take(bytes, machineWall(clock.now())),
    logBytesMax: (bytes) => backupLogBytes(backupSource.backupLogBytesMax, bytes),
    driver: (partition) => drivers.get(partition),
    dataDirOf: (partition) => disks.dirOf(partition),
    dataDirs: () => disks.paths(),
    isOurs: (partition) => partition % shardCount === shard,
    isLow: (path) => disks.isLow(path),
  });
  copies.register(server);
  archiver.register(server);
  return {
    tick() {
      copies.tick();
      archiver.tick();
    },
    command(command) {
      if (command.kind !== "tables" || command.repositories === undefined) return;
      permitted = withDecisions(permitted, command.repositories);
    },
    collect({ archive }) {
      const { bytes, failures, lagSeconds } = archiver.view;
      archive.lagSeconds.clear();
      for (const [table, seconds] of lagSeconds) archive.lagSeconds.child(table).set(seconds);
      archive.bytes.child().value = bytes;
      archive.failures.child().value = failures;
    },
    async close() {
      // Their thread ends with the copies.
      await Promise.all([archiver.close(), copies.close()]);
    },
  };
}

/** While a new meta leader is undecided about a repository, the decision of the previous one holds. */
function withDecisions(
  permitted: ReadonlyMap<string, boolean> | undefined,
  decided: { readonly own: readonly string[]; readonly foreign: readonly string[] } | "all",
): Map<string, boolean> | undefined {
  if (decided === "all") return undefined;
  const next = new Map(permitted);
  for (const store of decided.own) next.set(store, true);
  for (const store of decided.foreign) next.set(store, false);
  return next;
}

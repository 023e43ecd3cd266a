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
  const permitted = new Map<string, boolean>();
  const archiver = new Archiver({
    mayWrite: (store) => {
      if (!permitted.has(store)) host.requestConfigSync();
      return permitted.get(store) === true;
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
      // While a new meta leader is undecided about a repository, the decision of the previous one holds.
      for (const store of command.repositories.own) permitted.set(store, true);
      for (const store of command.repositories.foreign) permitted.set(store, false);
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

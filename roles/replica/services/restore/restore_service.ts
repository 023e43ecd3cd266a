// What a server does for restores: it rebuilds parts of backups, in its first shard, for they are of no partition here.
// docs/internals/backup-format.md, "Restoring".

import type { ShardHost, ShardService } from "../../service.ts";
import { PartRestores, restoreThread } from "./part_restores.ts";

/** See the file comment. */
export function startRestores(host: ShardHost): ShardService | undefined {
  const { shard, clock, logger, node, disks, dialMap, security, tls, settings } = host;
  if (shard !== 0) return undefined;
  const { process: { cluster }, backup: { stores }, backupSource, rpc } = settings;
  const bytesPerSecond = backupSource.backupBytesPerSecond;
  const restores = new PartRestores({
    clock,
    logger,
    thread: restoreThread(() => {
      const now = { ...security, tls: tls?.material };
      return { stores, bytesPerSecond, cluster, node, dialMap, rpc, security: now };
    }),
    dataDirs: () => disks.paths(),
    roomOf: (path) => disks.roomOf(path),
  });
  restores.register(host.server);
  return restores;
}

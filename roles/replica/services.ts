// The features of a shard: the one place that names them all. They are started in this order and closed in the reverse one;
// a feature that uses another one stands behind it. docs/ARCHITECTURE.md, "Extension points".

import { startBackups } from "./services/backup/backup_service.ts";
import { startCuts } from "./services/backup/cut_handlers.ts";
import { startLoads } from "./services/bulk_load/part_orders.ts";
import {
  DuplicationService,
  startDuplication,
} from "./services/duplication/duplication_service.ts";
import { startFeeds } from "./services/feeds/feed_desk.ts";
import { answerProbes } from "./services/probe_handler.ts";
import { editResumer, startRedis } from "./services/redis/redis_service.ts";
import { startRestores } from "./services/restore/part_restores.ts";
import { startOutageRoutes } from "./services/routes/outage_routes.ts";
import { startThrift } from "./services/thrift/thrift_service.ts";
import { startHotKeys } from "./requests/hot_keys.ts";
import type { StartService } from "./service.ts";
import { startDiskMoves } from "./shard/disk_moves.ts";
import { startReplayBound } from "./shard/replay_bound.ts";
import { startScanBound } from "./shard/scan_bound.ts";
import { startLogRetention } from "./services/space/log_retention.ts";
import { startCompactions } from "./services/maintenance/compaction.ts";
import { startForeignRows } from "./services/maintenance/foreign_rows.ts";
import { startAddonReport } from "./services/maintenance/addon_report.ts";
import { startTransactions } from "./services/txn/transaction_service.ts";
import { startEngineCaches } from "./services/maintenance/engine_caches.ts";
import { startReadErrors } from "./services/maintenance/read_errors.ts";
import { startScrubber } from "./services/maintenance/scrubber.ts";
import { startLogHolders } from "./services/feeds/log_holders.ts";
import { startSpaceReport } from "./services/maintenance/space_report.ts";
import { startSweeper } from "./services/maintenance/sweeper.ts";
import { startSnapshots } from "./services/redis/snapshot_handlers.ts";

/** See the file comment. */
export const SERVICES: readonly StartService[] = [
  answerProbes,
  startDiskMoves,
  startReplayBound,
  startScanBound,
  startAddonReport,
  startEngineCaches,
  startScrubber,
  startReadErrors,
  startDuplication,
  (host) => startSweeper(host, host.find(DuplicationService).duplication, editResumer(host)),
  startCompactions,
  startLogRetention,
  startSpaceReport,
  startLogHolders,
  startForeignRows,
  startFeeds,
  startHotKeys,
  startOutageRoutes,
  startTransactions,
  startRestores,
  startLoads,
  startCuts,
  startBackups,
  startThrift,
  startRedis,
  startSnapshots,
];

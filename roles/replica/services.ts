// The features of a shard: the one place that names them all. They are started in this order and closed in the reverse one;
// a feature that uses another one stands behind it. docs/ARCHITECTURE.md, "Extension points".

import { startBackups } from "./backup/backup_service.ts";
import { startCuts } from "./backup/cut_handlers.ts";
import { startDuplication } from "./duplication/duplication_service.ts";
import { startFeeds } from "./feeds/feed_desk.ts";
import { startRedis } from "./front/redis_service.ts";
import { startThrift } from "./front/thrift_service.ts";
import { startLoads } from "./parts/load_service.ts";
import { startHotKeys } from "./requests/hot_keys.ts";
import { startRestores } from "./restore/restore_service.ts";
import type { StartService } from "./service.ts";
import { startDiskMoves } from "./shard/disk_moves.ts";
import { startReplayBound } from "./shard/replay_bound.ts";
import { startScanBound } from "./shard/scan_bound.ts";
import { startLogRetention } from "./space/log_retention.ts";
import { startCompactions } from "./upkeep/compaction.ts";
import { startForeignRows } from "./upkeep/foreign_rows.ts";
import { startMappingReport } from "./upkeep/mapping_report.ts";
import { startTransactions } from "./transactions/transaction_service.ts";
import { startScrubber } from "./upkeep/scrubber.ts";
import { startSpaceReport } from "./upkeep/space_report.ts";
import { startSweeper } from "./upkeep/sweeper.ts";

/** See the file comment. */
export const SERVICES: readonly StartService[] = [
  startDiskMoves,
  startReplayBound,
  startScanBound,
  startMappingReport,
  startScrubber,
  startSweeper,
  startCompactions,
  startLogRetention,
  startSpaceReport,
  startForeignRows,
  startFeeds,
  startHotKeys,
  startTransactions,
  startRestores,
  startDuplication,
  startLoads,
  startCuts,
  startBackups,
  startThrift,
  startRedis,
];

// What tests start replica servers with: the defaults, but nothing happens in the background, and nothing is kept for others.

import { defaultSettings } from "../../../support/default_settings.ts";
import type { Settings } from "../../../../src/config/settings.ts";

/** One shard on a free port. @param dataDir The only data directory */
export function quietSettings(dataDir: string): Settings {
  const defaults = defaultSettings();
  const { replicaServer, logs, backupSource } = defaults;
  return {
    ...defaults,
    process: { ...defaults.process, cluster: "test" },
    replicaServer: {
      ...replicaServer,
      listen: "127.0.0.1:0",
      dataDir: [{ tag: "data1", path: dataDir }],
      dataDirReserveBytes: 0,
      writeStopFreeBytes: 0,
      shards: 1,
    },
    logs: {
      ...logs,
      sharedLogSegmentBytes: 65536,
      privateLogSegmentBytes: 65536,
      privateLogReserveBytes: 0,
    },
    expiry: { sweepRowsPerSecond: 0 },
    rowRules: { ruleRowsPerSecond: 0 },
    splits: { splitRemoveRowsPerSecond: 0 },
    scrub: { bytesPerSecond: 0, intervalMs: 0 },
    traces: { slowRequestMs: 0, traceOneIn: 0 },
    backupSource: { ...backupSource, backupLogBytesMax: 0 },
  };
}

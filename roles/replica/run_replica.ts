// `pegasus replica`: from settings to a running replica server (replica/main_replica.ts).

import { addonRemedy, hasAddonChoice } from "../../storage/leveldb/addon/built_addon.ts";
import { trimUnderPressure } from "./control/malloc_trim.ts";
import type { Settings } from "../../src/config/settings.ts";
import { replicaHandlers } from "./replica_paths.ts";
import { REPLICA_ROUTES } from "../server/http/routes.ts";
import { processCommands } from "../server/remote_commands.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { fallbackReason, isBuiltAddon } from "../../storage/leveldb/addon/level_library.ts";
import { AsideCleaner, asideSettingsOf } from "./services/maintenance/aside_cleaner.ts";
import { CatchUp } from "./control/catch_up.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { startReplica } from "./main_replica.ts";
import { CURRENT_BOOT } from "../process/boot_id.ts";
import { absolutePath } from "../process/paths.ts";
import { runServer, type ServerProcess } from "../server/server_process.ts";
import { storesFileOf } from "../server/stored_config.ts";
import { VERSION } from "../process/version.ts";

/** Runs the role. @returns The exit code, or `undefined` while it serves. */
export function runReplica(brief: string, args: readonly string[]): Promise<number | undefined> {
  return runServer("replica", brief, args, assemble);
}

async function assemble(process: ServerProcess): Promise<string> {
  const { settings, live, log, lifecycle, http, metrics: registry, security, audit } = process;
  const { book, certificates, dialMap } = process;
  if (fallbackReason !== undefined && !hasAddonChoice("any")) {
    const remedy = hasAddonChoice("published") ? "unset the variable" : addonRemedy();
    throw new Error(
      `${fallbackReason}. Without the built engine, a corrupt file can give wrong results: ${remedy}`,
    );
  }
  // It runs until the process ends: recovery and shutdown need memory too.
  trimUnderPressure(threadMemory.plan.limitBytes, log.logger("replica"));
  const { cacheBytes } = settings.engine;
  if (!isBuiltAddon && cacheBytes >= 2 ** 32) {
    const text = "A replica's cache is limited to 4 GiB; engine-cache-bytes is set higher";
    log.logger("replica").warn(text, { cacheBytes });
  }
  if (settings.logs.fsync === "none" && CURRENT_BOOT === "") {
    log.logger("replica").warn(
      'Cannot read the boot id (it needs Linux and --allow-all): with fsync = "none", a crash of this process will count as a loss of its replicas',
    );
  }
  const replica = await startReplica({
    settings: completed(settings),
    security,
    tls: certificates?.book,
    book,
    audit,
    dialMap,
    httpPort: http?.port ?? 0,
    version: VERSION,
    boot: CURRENT_BOOT,
    commands: processCommands({ role: "replica", ...process }),
    logger: log.logger("replica"),
    registry,
    onFault: (error) => lifecycle.abandon(error),
  });
  live.onChange((next) => replica.configure(next.replication, next.traces));
  const cleaner = new AsideCleaner({
    files: diskFiles,
    dataDirs: () => replica.dataDirs(),
    settings: () => asideSettingsOf(live.settings),
    clock: replica.clock,
    logger: log.logger("replica"),
    leaderless: (partitions) => replica.leaderless(partitions),
  });
  cleaner.start();
  lifecycle.onStop("replica server", () => replica.close());
  lifecycle.onStop("cleaner", () => cleaner.stop());
  http?.add(
    REPLICA_ROUTES,
    replicaHandlers(() => replica.view(), (...words) => replica.remote(...words)),
  );
  if (http !== undefined) {
    const catchUp = new CatchUp({
      node: replica.address,
      ask: replica.ask,
      replicas: async () => (await replica.view()).replicas,
      trouble: () => replica.readiness(),
      isInOutage: () => replica.control.isInOutage,
    });
    catchUp.start();
    lifecycle.onStop("catch-up check", () => catchUp.stop());
    http.setShardProfilers(replica.shardProfilers);
    http.setReadiness(() => catchUp.readiness());
    http.setWarning(() => replica.control.warning);
  }
  return replica.address;
}

/** Paths begin at the root, and the number of shards is chosen. */
function completed(settings: Settings): Settings {
  const { replicaServer, backup, peers } = settings;
  const { dataDir, logDir, shards } = replicaServer;
  return {
    ...settings,
    replicaServer: {
      ...replicaServer,
      dataDir: dataDir.map(({ tag, path }) => ({ tag, path: absolutePath(path) })),
      logDir: logDir && absolutePath(logDir),
      shards: shardsOf(shards, navigator.hardwareConcurrency),
    },
    backup: { ...backup, stores: storesFileOf("replica", settings) },
    peers: { ...peers, dir: peers.dir && absolutePath(peers.dir) },
  };
}

/** Below so many cores one thread serves: the others are for clients, compaction and the other servers. */
const CORES_PER_SHARD = 4;
const SHARDS_CHOSEN_MAX = 8;

/** The number of shards for a setting. @param wanted 0 = as many as fit the machine. */
export function shardsOf(wanted: number, cores: number): number {
  if (wanted > 0) return wanted;
  return Math.max(1, Math.min(SHARDS_CHOSEN_MAX, Math.floor(cores / CORES_PER_SHARD)));
}

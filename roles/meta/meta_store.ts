// Opens the store that the settings of a meta server name.

import { detectorTimings, type Settings } from "../../src/config/settings.ts";
import type { Coordinator } from "../../src/coordination/coordinator.ts";
import { EmbeddedCoordinator } from "../../src/coordination/embedded.ts";
import { ZooKeeperCoordinator } from "../../src/coordination/zookeeper.ts";
import type { ZkSecurity, ZkTls } from "../../src/coordination/zookeeper_connection.ts";
import { tlsProblem } from "../../src/rpc/identity/certificates.ts";
import type { LogCallback } from "../../src/observe/logger.ts";
import type { Lives } from "../../src/rpc/life_watch.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { absolutePath } from "../process/paths.ts";
import { readCredential } from "../process/saved_text.ts";

/**
 * @param lives Tells of the ends of other meta servers. @default the end of a session is waited for
 * @throws {Error} If the directory of an embedded store is in use or damaged.
 */
export async function openCoordinator(
  settings: Settings,
  log: LogCallback,
  lives?: Lives,
): Promise<Coordinator> {
  const { fastFailover } = settings.placement;
  const { leaseMs, beaconIntervalMs } = detectorTimings(settings).meta;
  const { coordinator, dataDir, zookeeperSessionMs } = settings.metaServer;
  if (coordinator === "embedded") {
    const dir = absolutePath(dataDir);
    const store = await EmbeddedCoordinator.open({ files: diskFiles, dir, log });
    closeToOthers(dir, log);
    return store;
  }
  return new ZooKeeperCoordinator({
    address: coordinator,
    security: zooKeeperSecurity(settings.metaServer),
    sessionMs: zookeeperSessionMs,
    // The last beacon that was answered may have been sent that much before the leader fell silent.
    sessionMsMax: leaseMs - beaconIntervalMs,
    log,
    ...(fastFailover && lives !== undefined ? { lives } : {}),
  });
}

/** @throws {Error} If a file cannot be used. */
function zooKeeperSecurity(settings: Settings["metaServer"]): ZkSecurity {
  const read = (path: string, flag: string) =>
    readCredential(path, `the --zookeeper-${flag} file "${path}"`);
  const credentials = read(settings.zookeeperAuthFile, "auth-file").trim();
  if (settings.zookeeperAuthFile !== "" && !/^[^\s:]+:.+$/.test(credentials)) {
    throw new Error(`Cannot use "${settings.zookeeperAuthFile}": expected one line USER:PASSWORD`);
  }
  const tls = (): ZkTls => ({
    ca: read(settings.zookeeperTlsCa, "tls-ca"),
    cert: read(settings.zookeeperTlsCert, "tls-cert"),
    key: read(settings.zookeeperTlsKey, "tls-key"),
  });
  if (settings.zookeeperTlsCa === "") return { credentials };
  const problem = tlsProblem(tls(), Date.now());
  if (problem !== undefined) {
    throw new Error(`Cannot use the certificates for ZooKeeper: ${problem}`);
  }
  return { credentials, tls };
}

/** Password verifiers are in them, and earlier versions made them readable for everybody on the machine. */
function closeToOthers(dir: string, log: LogCallback): void {
  for (const { name, isFile } of Deno.readDirSync(dir)) {
    const path = `${dir}/${name}`;
    try {
      if (isFile && (Deno.statSync(path).mode ?? 0) & 0o077) Deno.chmodSync(path, 0o600);
    } catch (error) {
      log("warn", "The metadata store is readable by other users of this machine", { path, error });
    }
  }
}

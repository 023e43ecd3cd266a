// kvrocks for a comparison: one process over RocksDB, which speaks Redis' protocol. Of the stores that people know it is the
// nearest to this one where data is larger than memory.

import {
  freePorts,
  isListening,
  type PeerProcesses,
  startPeer,
  versionOf,
  waitUntil,
} from "./processes.ts";
import type { PeerSetup } from "./redis_servers.ts";

/**
 * Starts kvrocks.
 *
 * @param memoryMebibytes Its limit; 0 = none. A third is for its cache of blocks: by itself that takes 4096, whatever memory there is.
 * @param settings Lines of its configuration file.
 * @throws {Error} If it is not installed, does not come up, or `signal` fires before it is.
 */
export async function startKvrocks(
  setup: PeerSetup,
  signal?: AbortSignal,
  memoryMebibytes = 0,
  settings: readonly string[] = ["workers 2"],
): Promise<PeerProcesses> {
  if (setup === "replicated") {
    throw new Error("kvrocks runs only without replicas: use --against-setup single");
  }
  const version = versionOf("kvrocks", ["--version"], /version (\S+)/);
  return await startPeer("kvrocks", async (group) => {
    const [port] = await freePorts(1);
    const config = `${group.dir}/kvrocks.conf`;
    const lines = ["bind 127.0.0.1", `port ${port}`, `dir ${group.dir}/data`, ...settings];
    lines.push(`rocksdb.block_cache_size ${Math.ceil(memoryMebibytes / 3) || 4096}`);
    Deno.writeTextFileSync(config, lines.map((line) => `${line}\n`).join(""));
    Deno.mkdirSync(`${group.dir}/data`);
    group.start("kvrocks", ["-c", config], "kvrocks, or micromamba from conda-forge");
    const address = `127.0.0.1:${port}`;
    await waitUntil("kvrocks", () => isListening([address]), signal);
    const description = `kvrocks ${version}, one process, with an unsynced log`;
    return { addresses: [address], description };
  });
}

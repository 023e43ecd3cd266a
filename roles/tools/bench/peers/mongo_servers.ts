// MongoDB for a comparison: a replica set of one member, or of three.

import { adminCommand } from "./mongo_client.ts";
import {
  freePorts,
  isListening,
  type PeerProcesses,
  startPeer,
  versionOf,
  waitUntil,
} from "./processes.ts";
import type { PeerSetup } from "./redis_servers.ts";

const PACKAGE = "mongodb, or micromamba from conda-forge";
/** By itself each member would take half of the machine's memory. */
const CACHE_GIB = 1;

/** Starts MongoDB. @throws {Error} If it is not installed, does not come up, or `signal` fires before it is. */
export async function startMongo(setup: PeerSetup, signal?: AbortSignal): Promise<PeerProcesses> {
  const version = versionOf("mongod", ["--version"], /version v(\S+)/);
  return await startPeer("mongodb", async (group) => {
    const ports = await freePorts(setup === "single" ? 1 : 3);
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    for (const port of ports) {
      const dir = `${group.dir}/${port}`;
      Deno.mkdirSync(dir);
      group.start("mongod", [
        ...["--replSet", "bench", "--bind_ip", "127.0.0.1", "--port", String(port)],
        ...["--dbpath", dir, "--wiredTigerCacheSizeGB", String(CACHE_GIB), "--nounixsocket"],
      ], PACKAGE);
    }
    await waitUntil("MongoDB", () => isListening(addresses), signal);
    const members = addresses.map((host, _id) => ({ _id, host }));
    await adminCommand(addresses[0]!, { replSetInitiate: { _id: "bench", members } });
    await waitUntil("MongoDB's replica set", () => isReady(addresses), signal);
    const size = setup === "single" ? "one member" : "3 members";
    const description = `mongodb ${version}, ${size}, writes with w: ${ports.length}, j: true`;
    return { addresses, description };
  });
}

/** Whether a member leads and all others follow it. */
async function isReady(addresses: readonly string[]): Promise<boolean> {
  let leaders = 0;
  for (const address of addresses) {
    const { isWritablePrimary, secondary } = await adminCommand(address, { hello: 1 });
    if (isWritablePrimary === true) leaders++;
    else if (secondary !== true) return false;
  }
  return leaders === 1;
}

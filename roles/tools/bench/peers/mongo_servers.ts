// MongoDB for a comparison: a replica set of one member, or of three.

import { MongoClient } from "./mongo_client.ts";
import { freePorts, PeerGroup, type PeerProcesses, versionOf, waitUntil } from "./processes.ts";
import type { PeerSetup } from "./redis_servers.ts";

const PACKAGE = "mongodb, or micromamba from conda-forge";
/** By itself each member would take half of the machine's memory. */
const CACHE_GIB = 1;

/** Starts MongoDB. @throws {Error} If it is not installed, does not come up, or `signal` fires before it is. */
export async function startMongo(setup: PeerSetup, signal?: AbortSignal): Promise<PeerProcesses> {
  const group = new PeerGroup("mongodb");
  const version = versionOf("mongod", ["--version"], /version v(\S+)/);
  try {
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
    const first = await MongoClient.connect(addresses[0]!);
    try {
      await first.command({ replSetInitiate: { _id: "bench", members }, $db: "admin" });
    } finally {
      first.close();
    }
    await waitUntil("MongoDB's replica set", () => isReady(addresses), signal);
    const size = setup === "single" ? "one member" : "3 members";
    return {
      addresses,
      description: `mongodb ${version}, ${size}, writes with w: ${ports.length}, j: true`,
      pids: group.pids,
      stop: () => group.stop(),
    };
  } catch (error) {
    await group.stop();
    throw error;
  }
}

async function isListening(addresses: readonly string[]): Promise<boolean> {
  for (const address of addresses) (await MongoClient.connect(address)).close();
  return true;
}

/** Whether a member leads and all others follow it. */
async function isReady(addresses: readonly string[]): Promise<boolean> {
  let leaders = 0;
  for (const address of addresses) {
    const client = await MongoClient.connect(address);
    try {
      const { isWritablePrimary, secondary } = await client.command({ hello: 1, $db: "admin" });
      if (isWritablePrimary === true) leaders++;
      else if (secondary !== true) return false;
    } finally {
      client.close();
    }
  }
  return leaders === 1;
}

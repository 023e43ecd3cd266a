// The peer of a comparison: another store on this machine, or another table or cluster of this one, that runs the
// same workload in turns. Processes that were started for it end with the comparison.

import { type Clients, closeClients, openClients } from "./clients.ts";
import { unlessStopped } from "./end_signals.ts";
import { type BenchOptions, otherTable } from "./flags.ts";
import { openPegasus } from "./open_pegasus.ts";
import { startEtcd } from "./peers/etcd_servers.ts";
import { EtcdTarget } from "./peers/etcd_target.ts";
import type { PeerProcesses } from "./peers/processes.ts";
import { startKvrocks } from "./peers/kvrocks_server.ts";
import { startMongo } from "./peers/mongo_servers.ts";
import { MongoTarget } from "./peers/mongo_target.ts";
import { type PeerSetup, startRedis } from "./peers/redis_servers.ts";
import { RedisTarget } from "./peers/redis_target.ts";
import type { RowLayout } from "./row_layout.ts";
import { isWriting, type Target, type Workload } from "./workload.ts";

/** A peer that is ready. */
export interface Peer {
  readonly clients: Clients<Target>;
  /** What runs, for people and results. */
  readonly description: string;
  /** It was started for this run, and holds nothing. */
  readonly isEmpty: boolean;
  /** Its servers that were started for this run. */
  readonly pids: readonly number[];
  close(): Promise<void>;
}

/**
 * Starts the store asked for, or connects to it.
 *
 * @throws {Error} If it is not installed or does not answer, or `signal` fires before it is ready: nothing runs then.
 */
export async function openPeer(
  options: BenchOptions,
  workload: Workload,
  layout: RowLayout,
  signal: AbortSignal,
): Promise<Peer> {
  if (options.against !== "pegasus") return await openStore(options, workload, layout, signal);
  const place = otherTable(options);
  if (typeof place === "string") throw new Error(place);
  const clients = await unlessStopped(openPegasus(place, options, layout), signal);
  const at = options.againstAddress === "" ? "" : ` at ${options.againstAddress}`;
  const description = `${clients[0].name}${at}, table "${place.table}"`;
  return { clients, description, isEmpty: false, pids: [], close: () => closeClients(clients) };
}

const STARTS = { redis: startRedis, kvrocks: startKvrocks, etcd: startEtcd, mongodb: startMongo };

async function openStore(
  options: BenchOptions,
  workload: Workload,
  layout: RowLayout,
  signal: AbortSignal,
): Promise<Peer> {
  const { against, againstAddress } = options;
  const setup = setupOf(options, workload);
  const isEmpty = againstAddress === "";
  const servers = isEmpty
    ? await STARTS[against as keyof typeof STARTS](setup, signal, options.memory)
    : running(against, againstAddress);
  const isShared = options.againstConnections === "shared";
  const replicas = setup === "replicated" ? 2 : 0;
  const isRedis = against === "redis" || against === "kvrocks";
  const connect = async (): Promise<Target> => {
    const { addresses } = servers;
    if (isRedis) return await RedisTarget.open(addresses, { replicas, isShared }, layout);
    if (against === "mongodb") return await MongoTarget.open(addresses, layout);
    return new EtcdTarget(addresses, layout);
  };
  try {
    const clients = await unlessStopped(openClients(options.clients, connect), signal);
    const close = async () => {
      await closeClients(clients);
      await servers.stop();
    };
    // MongoDB's protocol has no pipelining, and WATCH belongs to a connection.
    const isPooled = isRedis
      ? !isShared || workload.mix.transfer !== undefined
      : against === "mongodb";
    const hasMore = isPooled && options.clients < options.concurrency;
    const how = hasMore ? ", a connection per operation" : "";
    return { clients, description: servers.description + how, isEmpty, pids: servers.pids, close };
  } catch (error) {
    await servers.stop();
    throw error;
  }
}

function setupOf({ against, againstSetup }: BenchOptions, workload: Workload): PeerSetup {
  if (againstSetup !== "auto") return againstSetup;
  // A single Redis in memory is the fastest reader there is; a write has to be as safe as ours. etcd and MongoDB are read
  // where they are written: in a group.
  if (against === "kvrocks") return "single";
  return against === "redis" && !isWriting(workload) ? "single" : "replicated";
}

function running(store: string, addresses: string): PeerProcesses {
  return {
    addresses: addresses.split(",").map((address) => address.trim()),
    description: `${store} at ${addresses}`,
    pids: [],
    stop: () => Promise.resolve(),
  };
}

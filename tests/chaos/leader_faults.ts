// What is done to the leading meta server, and how long it takes until another one leads. Each fault undoes
// itself and leaves all servers running. Page: tests/chaos/README.md.

import { waitFor } from "../support/wait.ts";
import { type ChaosCluster, STORE, STORE_ROOT } from "./cluster.ts";
import type { Watch } from "./watch.ts";

/** What a fault works with. */
export interface FaultContext {
  readonly cluster: ChaosCluster;
  readonly watch: Watch;
  /** Session timeout of the meta servers, ms. */
  readonly sessionMs: number;
}

/** Injects a fault, undoes it, and returns a description. */
export type Fault = (context: FaultContext) => Promise<string>;

/** All faults by name. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  kill,
  stop,
  pause,
  cut,
  "cut-with-server": cutWithServer,
  "kill-with-server": killWithServer,
  "store-restart": storeRestart,
  "store-lost": storeLost,
};

/** The next leader may not follow later: a session, ZooKeeper's rounding up to ticks, and a busy machine. */
function limitOf({ sessionMs }: FaultContext): number {
  return sessionMs * 3 + 20_000;
}

/** The process dies: no good-bye to the store. */
async function kill(context: FaultContext): Promise<string> {
  const { cluster, watch } = context;
  const name = watch.leader;
  const next = watch.nextReign(limitOf(context));
  await cluster.kill(name);
  const heir = await next;
  await cluster.start(name);
  return `${name} killed, ${heir} leads`;
}

/** SIGTERM: the leader resigns. */
async function stop(context: FaultContext): Promise<string> {
  const { cluster, watch } = context;
  const name = watch.leader;
  const next = watch.nextReign(limitOf(context));
  await cluster.stop(name);
  const heir = await next;
  await cluster.start(name);
  return `${name} stopped, ${heir} leads`;
}

/** SIGSTOP for longer than the session: it wakes up believing that it leads. */
async function pause(context: FaultContext): Promise<string> {
  const { cluster, watch, sessionMs } = context;
  const name = watch.leader;
  const next = watch.nextReign(limitOf(context));
  cluster.pause(name);
  try {
    const heir = await next;
    await sleep(sessionMs);
    return `${name} paused, ${heir} leads`;
  } finally {
    cluster.resume(name);
  }
}

/** The leader loses the store and keeps every replica server. */
async function cut(context: FaultContext): Promise<string> {
  const { cluster, watch, sessionMs } = context;
  const name = watch.leader;
  const next = watch.nextReign(limitOf(context));
  cluster.network.cut(name, STORE);
  try {
    const heir = await next;
    await sleep(sessionMs);
    return `${name} cut from the store, ${heir} leads`;
  } finally {
    cluster.network.heal();
  }
}

/**
 * The leader loses the store, and a primary can reach no server but that leader, and clients: if the leader went
 * on acknowledging its beacons, it would serve beside its successor.
 */
async function cutWithServer(context: FaultContext): Promise<string> {
  const { cluster, watch, sessionMs } = context;
  const name = watch.leader;
  const { network } = cluster;
  const server = cluster.nameOf((await cluster.configs())[0]!.primary);
  const next = watch.nextReign(limitOf(context));
  network.cut(name, STORE);
  const others = [...cluster.metas, ...cluster.replicas].filter((other) =>
    other !== name && other !== server
  );
  for (const other of others) network.cut(server, other);
  try {
    const heir = await next;
    // Until the new leader has given the primary's partitions away, and they were written to for a while.
    const end = performance.now() + limitOf(context);
    while (["", cluster.addressOf(server)].includes((await cluster.configs())[0]!.primary)) {
      if (performance.now() > end) throw new Error(`${server} is still primary for ${heir}`);
      await sleep(100);
    }
    await sleep(sessionMs);
    return `${name} cut from the store together with ${server}, ${heir} leads`;
  } finally {
    network.heal();
  }
}

/** The leader and a primary die in the same moment. */
async function killWithServer(context: FaultContext): Promise<string> {
  const { cluster, watch } = context;
  const name = watch.leader;
  const server = cluster.nameOf((await cluster.configs())[0]!.primary);
  const next = watch.nextReign(limitOf(context));
  await Promise.all([cluster.kill(name), cluster.kill(server)]);
  const heir = await next;
  await Promise.all([cluster.start(name), cluster.start(server)]);
  return `${name} and ${server} killed, ${heir} leads`;
}

/** The store goes away for half a session: no other has to follow, everything goes on. */
async function storeRestart({ cluster, sessionMs }: FaultContext): Promise<string> {
  await cluster.store!.kill();
  const downMs = Math.round(sessionMs / 2);
  await sleep(downMs);
  await cluster.store!.start();
  await sleep(sessionMs);
  return `the store killed, started again after ${downMs} ms`;
}

/** Everything that meta has stored is deleted; an operator has it rebuilt from the replica servers. */
async function storeLost({ cluster, watch }: FaultContext): Promise<string> {
  watch.storeLost(true);
  const client = cluster.openClient(10_000);
  try {
    await cluster.store!.removeTree(STORE_ROOT);
    const { admin } = client;
    const nodes = cluster.replicas.map((name) => cluster.addressOf(name));
    const areSeen = async () => {
      const { details } = await admin.clusterInfo();
      return nodes.every((node) => details.get("warning")?.includes(node));
    };
    await waitFor("meta to warn of a lost store", () => areSeen().catch(() => false));
    const start = performance.now();
    const { state, lines } = await admin.recover({ nodes });
    if (state !== "done") throw new Error(`The store is not rebuilt: ${lines.join("; ")}`);
    await cluster.waitForHealth();
    const tookMs = Math.round(performance.now() - start);
    return `the store deleted, rebuilt and healthy ${tookMs} ms after recover`;
  } finally {
    await client.close();
    watch.storeLost(false);
  }
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

// Networks that are cut in part: which hosts do not reach which, for how long, and for how long no write may be
// acknowledged by it. Each fault undoes itself. Page: tests/chaos/README.md.

import type { Prng } from "../../../src/base/prng.ts";
import { type CutCluster, STORE } from "./cluster.ts";
import { CLIENT, type Firewall } from "../../support/faults/hosts.ts";
import type { CutTiming } from "./timing.ts";

/** What a fault works with. */
export interface FaultContext {
  readonly cluster: CutCluster;
  readonly chance: Prng;
  readonly timing: CutTiming;
  /** The meta server that leads. */
  readonly leader: string;
}

/** One kind of cut. */
export interface Fault {
  /** @returns What was done, in words. */
  readonly run: (context: FaultContext) => Promise<string>;
  /** Longest time in which a partition may take no write, ms. */
  readonly silenceMsMax: (timing: CutTiming) => number;
}

/** A server that cannot be heard is replaced after the grace; then come the takeover and the client's look. */
const takeoverMs = ({ graceMs }: CutTiming) => graceMs + 3000;
/** No server stops serving: what is left is a client's second attempt. */
const UNNOTICED_MS = 1000;
/** A leader that servers do not reach gives way within this time; only short leases are over by then. */
const GIVES_WAY_MS = 3000;

/** All faults by name, in the order of a full round. */
export const FAULTS: Readonly<Record<string, Fault>> = {
  isolate: { run: isolate, silenceMsMax: takeoverMs },
  "fading-primary": { run: fadingPrimary, silenceMsMax: takeoverMs },
  "cut-peers": { run: cutPeers, silenceMsMax: takeoverMs },
  "refused-peers": { run: refusedPeers, silenceMsMax: takeoverMs },
  "deaf-leader": {
    run: deafLeader,
    silenceMsMax: ({ leaseMs }) => Math.max(0, GIVES_WAY_MS - leaseMs) + 2 * UNNOTICED_MS,
  },
  "refused-primary": {
    run: (context) => refusedPrimary(context, "refuse"),
    silenceMsMax: takeoverMs,
  },
  "reset-primary": { run: (context) => refusedPrimary(context, "reset"), silenceMsMax: takeoverMs },
  "refused-leader": { run: refusedLeader, silenceMsMax: () => UNNOTICED_MS },
  kill: { run: kill, silenceMsMax: () => UNNOTICED_MS },
  // A client that does not reach a healthy primary has to wait.
  "any-pair": { run: anyPair, silenceMsMax: (timing) => timing.cutMs + takeoverMs(timing) },
};

async function primaryOf(cluster: CutCluster): Promise<string> {
  return cluster.nameOf((await cluster.configs())[0]!.primary);
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Holds a cut, and heals it. */
async function hold({ cluster, timing }: FaultContext): Promise<void> {
  await sleep(timing.cutMs);
  cluster.hosts.heal();
}

/** A primary's machine is not heard any more. */
async function isolate(context: FaultContext): Promise<string> {
  const { cluster } = context;
  const name = await primaryOf(cluster);
  cluster.hosts.cut(name, [CLIENT, ...cluster.othersOf(name)]);
  await hold(context);
  return `${name} from everybody`;
}

/** A primary's machine loses the other replica servers first, and everybody a grace and a half later. */
async function fadingPrimary(context: FaultContext): Promise<string> {
  const { cluster, timing } = context;
  const name = await primaryOf(cluster);
  const firstMs = 1.5 * timing.graceMs;
  cluster.hosts.cut(name, cluster.replicas);
  await sleep(firstMs);
  cluster.hosts.cut(name, [CLIENT, ...cluster.othersOf(name)]);
  await hold(context);
  return `${name} from the other replica servers, ${firstMs} ms later from everybody`;
}

/** A primary reaches meta and clients, and no other replica server. */
async function cutPeers(context: FaultContext): Promise<string> {
  const { cluster } = context;
  const name = await primaryOf(cluster);
  cluster.hosts.cut(name, cluster.replicas);
  await hold(context);
  return `${name} from the other replica servers`;
}

/** The same, and a firewall tells it that no server listens there. */
async function refusedPeers(context: FaultContext): Promise<string> {
  const { cluster } = context;
  const name = await primaryOf(cluster);
  for (const other of cluster.replicas) {
    if (other !== name) cluster.hosts.block(name, other, "reset");
  }
  await hold(context);
  return `${name} from the other replica servers, by a firewall that answers for them`;
}

/** The leading meta server reaches ZooKeeper, the other meta servers and clients, and no replica server. */
async function deafLeader(context: FaultContext): Promise<string> {
  const { cluster, leader } = context;
  cluster.hosts.cut(leader, cluster.replicas);
  await hold(context);
  return `${leader}, which led, from all replica servers`;
}

/**
 * A firewall answers for a living primary that no server listens there. Only the driver gets through, which reads all
 * the time: it must not hear the past when others write elsewhere.
 */
async function refusedPrimary(context: FaultContext, how: Firewall): Promise<string> {
  const { cluster } = context;
  const name = await primaryOf(cluster);
  cluster.hosts.cut(name, [CLIENT, ...cluster.othersOf(name)], how);
  await hold(context);
  return `${name} from everybody, by a firewall that answers "${how}"`;
}

/** The same for the leading meta server towards the others. */
async function refusedLeader(context: FaultContext): Promise<string> {
  const { cluster, leader } = context;
  cluster.hosts.cut(leader, cluster.metas, "reset");
  await hold(context);
  return `${leader}, which led, from the other meta servers, by a firewall that refuses`;
}

/** No cut at all: what a process that died for sure costs here. */
async function kill({ cluster }: FaultContext): Promise<string> {
  const name = await primaryOf(cluster);
  await cluster.kill(name);
  await sleep(1000);
  await cluster.start(name);
  return `${name} killed`;
}

/** Any two hosts, one direction or both, by any firewall. */
async function anyPair(context: FaultContext): Promise<string> {
  const { cluster, chance } = context;
  const all = [...cluster.metas, ...cluster.replicas, STORE, CLIENT];
  const from = all[chance.below(all.length)]!;
  const others = all.filter((name) => name !== from);
  const to = others[chance.below(others.length)]!;
  const how = (["drop", "refuse", "reset"] as const)[chance.below(3)]!;
  cluster.hosts.block(from, to, how);
  if (how === "drop" && chance.chance(0.5)) cluster.hosts.block(to, from);
  await hold(context);
  return `${from} to ${to}, "${how}"`;
}

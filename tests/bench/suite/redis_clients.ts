// What Redis clients get of a cluster, by a front in a process of its own and by those in the servers, beside a Redis that the
// same programs ask in the same minute.

import { freePorts } from "../../../roles/tools/bench/peers/processes.ts";
import { type PeerSetup, startRedis } from "../../../roles/tools/bench/peers/redis_servers.ts";
import { RespClient } from "../../../roles/tools/bench/peers/resp_client.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { slotOf } from "../../../src/schema/key_slots.ts";
import { SuiteCluster } from "./cluster.ts";

const KEYS = 100_000;
/** `redis-benchmark --cluster` has so many keys in each slot. */
const KEYS_OF_SLOT = 6;
const VALUE_BYTES = 100;
const OUTSTANDING = 32;
const OPERATIONS_MIN = 1000;
const REPLICAS = "2";
const WAIT_MS = "10000";

/** One kind of load, and what a Redis did under it. */
export interface ClientFigure {
  readonly name: string;
  readonly perSecond: number;
  readonly peerPerSecond: number;
  /** What is aimed for, as a share of the peer's; absent: nothing, the figure is for comparison. */
  readonly share: number | undefined;
}

/** What is aimed for, as shares of the peer's. */
interface Shares {
  /** By a front in a process of its own. */
  readonly process: number;
  /** By the fronts in the servers. */
  readonly servers: number;
}

/** A load, and the Redis beside it. */
interface Load {
  readonly command: "set" | "get";
  /** A Redis in memory, or one that syncs its log and has two replicas. */
  readonly peer: PeerSetup;
  /** Each write is followed by WAIT, until both replicas have it; redis-benchmark has no way to ask for that. */
  readonly isWaiting: boolean;
  /** Commands that a connection sends together. */
  readonly together: number;
  readonly operations: number;
  /** Absent: nothing is aimed for. */
  readonly shares?: Shares;
}

/** The servers that the clients ask. */
interface Asked {
  readonly address: string;
  /** It tells them who has which slots, and they ask those servers. */
  readonly isCluster: boolean;
}

const ALONE = { peer: "single", isWaiting: false } as const;
const SAFE = { peer: "replicated", isWaiting: true } as const;

/** Sets come first: gets read what they wrote. */
const LOADS: readonly Load[] = [
  {
    ...{ command: "set", ...SAFE, together: 1, operations: 50_000 },
    shares: { process: 0.7, servers: 0.9 },
  },
  {
    ...{ command: "set", ...SAFE, together: 16, operations: 200_000 },
    shares: { process: 0.4, servers: 0.5 },
  },
  { command: "set", ...ALONE, together: 1, operations: 50_000 },
  { command: "set", ...ALONE, together: 16, operations: 200_000 },
  {
    ...{ command: "get", ...ALONE, together: 1, operations: 100_000 },
    shares: { process: 0.4, servers: 0.6 },
  },
  {
    ...{ command: "get", ...ALONE, together: 16, operations: 400_000 },
    shares: { process: 0.2, servers: 0.3 },
  },
];

/** Commands per second. @throws {Error} If a command fails. */
function measure(asked: Asked, load: Load, scale: number): Promise<number> {
  const operations = Math.max(OPERATIONS_MIN, Math.round(load.operations * scale));
  return load.isWaiting
    ? measureWaiting(asked, load.together, operations)
    : measureAnswers(asked, load, operations);
}

/** A server, and the keys that it has. */
interface Node {
  readonly address: string;
  readonly keys: string[];
}

/** The server to ask for each key. @throws {Error} If a slot has none. */
async function nodesOf({ address, isCluster }: Asked): Promise<readonly Node[]> {
  const keys = Array.from({ length: KEYS }, (_, i) => `key:${String(i).padStart(12, "0")}`);
  if (!isCluster) return [{ address, keys }];
  const client = await RespClient.connect(address);
  const ranges = await client.command("CLUSTER", "SLOTS") as [
    number,
    number,
    [Uint8Array, number],
  ][];
  client.close();
  const nodes = new Map<string, Node>();
  for (const key of keys) {
    const slot = slotOf(utf8(key));
    const range = ranges.find(([first, last]) => first <= slot && slot <= last);
    if (range === undefined) throw new Error(`No server has slot ${slot}`);
    const [host, port] = range[2];
    const node = `${new TextDecoder().decode(host)}:${port}`;
    if (!nodes.has(node)) nodes.set(node, { address: node, keys: [] });
    nodes.get(node)!.keys.push(key);
  }
  return [...nodes.values()];
}

/** As redis-benchmark sets, with WAIT behind what a connection sends together. */
async function measureWaiting(asked: Asked, together: number, operations: number): Promise<number> {
  const nodes = await nodesOf(asked);
  const connections = await Promise.all(
    Array.from({ length: OUTSTANDING }, async (_, i) => {
      const { address, keys } = nodes[i % nodes.length]!;
      return { client: await RespClient.connect(address), keys };
    }),
  );
  const value = "x".repeat(VALUE_BYTES);
  const rounds = Math.ceil(operations / OUTSTANDING / together);
  const round = async ({ client, keys }: (typeof connections)[number]): Promise<void> => {
    const done = Array.from(
      { length: together },
      () => client.command("SET", keys[Math.floor(Math.random() * keys.length)]!, value),
    );
    const copies = client.command("WAIT", REPLICAS, WAIT_MS);
    await Promise.all(done);
    if (Number(await copies) < Number(REPLICAS)) throw new Error("A replica lacks a write");
  };
  try {
    const startedAt = performance.now();
    await Promise.all(connections.map(async (connection) => {
      for (let i = 0; i < rounds; i++) await round(connection);
    }));
    return rounds * OUTSTANDING * together / (performance.now() - startedAt) * 1000;
  } finally {
    for (const { client } of connections) client.close();
  }
}

async function measureAnswers(
  { address, isCluster }: Asked,
  load: Load,
  operations: number,
): Promise<number> {
  const [host, port] = address.split(":");
  const keys = isCluster ? KEYS_OF_SLOT : KEYS;
  const numbers = { c: OUTSTANDING, P: load.together, n: operations, d: VALUE_BYTES, r: keys };
  const flags = Object.entries(numbers).flatMap(([flag, value]) => [`-${flag}`, String(value)]);
  if (isCluster) flags.push("--cluster");
  const args = ["-h", host!, "-p", port!, "-t", load.command, "--csv", ...flags];
  const { stdout, stderr } = await new Deno.Command("redis-benchmark", { args }).output();
  const text = new TextDecoder().decode(stdout);
  const rate = /^"(?:SET|GET)","([\d.]+)"/m.exec(text)?.[1];
  if (rate !== undefined) return Number(rate);
  throw new Error(`redis-benchmark failed: ${text}${new TextDecoder().decode(stderr)}`);
}

/** All loads, each beside its Redis. */
export async function measureRedisClients(scale: number): Promise<ClientFigure[]> {
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const settings = ['redis-listen = "127.0.0.1:0"', 'redis-tables = ["redis"]'];
  const cluster = await SuiteCluster.start(["--redis", address], settings);
  const fronts = { process: { address, isCluster: false }, servers: { address, isCluster: true } };
  try {
    // New servers still compile their code: the first 100,000 sets are slower, here as for every client.
    for (const load of LOADS.slice(0, 2)) {
      for (const front of Object.values(fronts)) await measure(front, load, scale);
    }
    const figures: ClientFigure[] = [];
    for (const load of LOADS) {
      const perSecond = {
        process: await measure(fronts.process, load, scale),
        servers: await measure(fronts.servers, load, scale),
      };
      const peerPerSecond = await measurePeer(load, scale);
      for (const front of ["process", "servers"] as const) {
        const [name, share] = [nameOf(load, front), load.shares?.[front]];
        figures.push({ name, perSecond: perSecond[front], peerPerSecond, share });
      }
    }
    return figures;
  } finally {
    await cluster.stop();
  }
}

async function measurePeer(load: Load, scale: number): Promise<number> {
  const peer = await startRedis(load.peer);
  const asked = { address: peer.addresses[0]!, isCluster: false };
  try {
    const fill = { ...load, command: "set", together: 16 } as const;
    if (load.command === "get") await measure(asked, fill, scale);
    return await measure(asked, load, scale);
  } finally {
    await peer.stop();
  }
}

function nameOf({ command, together, isWaiting }: Load, front: keyof Shares): string {
  const words = command.toUpperCase() + (isWaiting ? " and WAIT 2" : "");
  return `${words} by Redis clients, front in ${
    front === "process" ? "a process" : "the servers"
  }, ` +
    `${OUTSTANDING} connections` + (together === 1 ? "" : `, ${together} commands together`);
}

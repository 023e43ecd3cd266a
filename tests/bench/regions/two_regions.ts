// Two clusters as processes on this machine, and a line between them that takes its time (far_line.ts). Servers of one dial
// proxies to reach the other; clients reach both at once, as those of each region do.

import { unlessStopped } from "../../../roles/tools/bench/end_signals.ts";
import { LocalCluster } from "../../../roles/tools/onebox/local_cluster.ts";
import { Probe } from "../../../roles/tools/onebox/probe.ts";
import { waitFor } from "../../../roles/tools/onebox/processes.ts";
import { planServers } from "../../../roles/tools/onebox/state.ts";
import { type Cluster, openCluster, StoreError } from "../../../src/client/mod.ts";
import { parseSample, type Sample } from "../suite/samples.ts";
import type { FromLine, ToLine } from "./far_line.ts";

/** How large the regions are. */
export interface RegionsPlan {
  /** Replica servers of each. */
  readonly servers: number;
  readonly partitions: number;
  /** One way, ms. */
  readonly delayMs: number;
  /** The ports from here on are used. */
  readonly portBase: number;
}

/** Between the ports of two regions: addresses, then those for HTTP. */
const PORTS = 50;
const HTTP_PORTS = 25;
const WAIT_MS = 120_000;
/** Time in which a story that was interrupted ends. */
const END_MS = 10_000;

/** See the file comment. */
class FarLine {
  readonly #worker = new Worker(new URL("./far_line.ts", import.meta.url), { type: "module" });
  readonly #waiting: ((answer: FromLine) => void)[] = [];

  constructor() {
    this.#worker.onmessage = ({ data }: MessageEvent<FromLine>) => this.#waiting.shift()!(data);
  }

  ask(question: ToLine): Promise<FromLine> {
    const { promise, resolve } = Promise.withResolvers<FromLine>();
    this.#waiting.push(resolve);
    this.#worker.postMessage(question);
    return promise;
  }

  close(): void {
    this.#worker.terminate();
  }
}

/** One of the two. */
export class Region {
  readonly name: string;
  readonly local: LocalCluster;
  readonly client: Cluster;

  constructor(dir: string, name: string, flags: readonly string[], plan: RegionsPlan, at: number) {
    this.name = name;
    const all = { meta: flags, replica: flags };
    this.local = new LocalCluster({ dir: `${dir}/${name}`, cluster: name, flags: all });
    this.local.plan(
      planServers(1, plan.servers, 0).map((server, i) => ({
        ...server,
        address: `127.0.0.1:${plan.portBase + at * PORTS + i}`,
        http: `127.0.0.1:${plan.portBase + at * PORTS + HTTP_PORTS + i}`,
      })),
    );
    this.client = openCluster({ meta: this.local.metas, timeoutMs: 30_000 });
  }

  /** What its replica servers say of themselves. */
  async samples(): Promise<{ readonly sample: Sample; readonly text: string }[]> {
    const servers = this.local.state.servers.filter(({ role }) => role === "replica");
    return await Promise.all(servers.map(async ({ http }) => {
      const text = await (await fetch(`http://${http}/metrics`)).text();
      return { sample: parseSample(text), text };
    }));
  }

  /** Processor time of its replica servers since they started, seconds. */
  async cpuSeconds(): Promise<number> {
    return (await this.samples()).reduce((sum, { sample }) => sum + sample.cpuSeconds, 0);
  }

  /** Deletes that are kept until no older version of their rows can arrive. */
  async tombstones(): Promise<number> {
    const counts = (await this.samples()).map(({ text }) =>
      Number(/^pegasus_dup_tombstones (\S+)$/m.exec(text)?.[1] ?? 0)
    );
    return counts.reduce((a, b) => a + b, 0);
  }

  /** How late the other region is, ms: the oldest write that it has not confirmed. `undefined` = it is not known. */
  async lag(table: string): Promise<number | undefined> {
    const [dup] = await this.client.admin.regions.status(table);
    if (dup === undefined) return undefined;
    const known = new Set(dup.streams.map(({ partition }) => partition));
    if (known.size < dup.partitions) return undefined;
    return Math.max(...dup.streams.map(({ lagMs }) => lagMs));
  }

  /** Waits until the other region has everything. */
  async untilFollowed(table: string): Promise<void> {
    const isThrough = async () => {
      const [dup] = await this.client.admin.regions.status(table);
      const known = new Set(dup?.streams.map(({ partition }) => partition));
      return known.size === dup?.partitions &&
        dup.streams.every(({ state, lagMs }) => state === "following" && lagMs === 0);
    };
    if (await waitFor(() => isThrough().catch(isPassing), WAIT_MS, 20)) return;
    throw new Error(`No server has all of "${table}" of ${this.name} after ${WAIT_MS / 1000} s`);
  }
}

function isPassing(error: unknown): boolean {
  if (error instanceof StoreError) return false;
  throw error;
}

/** Both, started; `west` ships the table `orders` to `east`, and has `plain` for itself. */
export interface Regions {
  readonly west: Region;
  readonly east: Region;
  readonly line: FarLine;
  readonly plan: RegionsPlan;
}

/** The table that lives in both, and one like it that does not. */
export const SHARED = "orders";
export const PLAIN = "plain";

/** Starts two regions, runs `story`, and leaves nothing behind, also when it is told to end. */
export async function withRegions(
  plan: RegionsPlan,
  signal: AbortSignal,
  story: (regions: Regions) => Promise<void>,
): Promise<void> {
  const dir = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-regions-" }));
  const line = new FarLine();
  const config = `${dir}/settings.toml`;
  // A shard beside the first one has a port that no proxy knows.
  Deno.writeTextFileSync(config, "shards = 1\n");
  const flags = (name: string) => [`--config=${config}`, `--dial-map=${dir}/${name}.json`];
  const west = new Region(dir, "west", flags("west"), plan, 0);
  const east = new Region(dir, "east", flags("east"), plan, 1);
  const run = async () => {
    await line.ask({ kind: "delay", ms: plan.delayMs });
    for (const [from, to] of [[west, east], [east, west]] as const) {
      const dial: Record<string, string> = {};
      for (const { address } of to.local.state.servers) {
        const { port } = await line.ask({ kind: "open", target: address });
        dial[address] = `127.0.0.1:${port}`;
      }
      Deno.writeTextFileSync(`${dir}/${from.name}.json`, JSON.stringify(dial));
    }
    for (const region of [west, east]) await start(region, plan, signal);
    await share(west, east, plan);
    await story({ west, east, line, plan });
  };
  const running = run();
  try {
    await unlessStopped(running, signal);
  } finally {
    for (const { client } of [west, east]) await client.close();
    // Without its clients the story ends, and with it what it has started.
    const patience = new Promise((resolve) => setTimeout(resolve, END_MS));
    await Promise.race([running.catch(() => {}), patience]);
    for (const { local } of [west, east]) await local.killAll();
    line.close();
    Deno.removeSync(dir, { recursive: true });
  }
}

async function start(
  { name, local }: Region,
  { servers }: RegionsPlan,
  signal: AbortSignal,
): Promise<void> {
  await local.startAll(() => signal.aborted);
  const probe = new Probe(name, local.metas);
  try {
    if (await probe.waitForNodes(servers, WAIT_MS)) return;
  } finally {
    await probe.close();
  }
  throw new Error(`Servers of ${name} are missing`);
}

async function share(west: Region, east: Region, { partitions, servers }: RegionsPlan) {
  const { admin } = west.client;
  const options = { partitionCount: partitions, replicaCount: Math.min(3, servers) };
  for (const table of [SHARED, PLAIN]) await admin.createTable(table, options);
  await admin.regions.add("west", 1, [], true);
  await admin.regions.add("east", 2, east.local.metas);
  await admin.regions.share(SHARED, "east");
  await west.untilFollowed(SHARED);
}

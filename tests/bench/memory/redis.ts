// Runs the Redis loads through an embedded and a separate gateway, with every process in a memory cgroup, while a small client
// measures its latency. A Redis server without a memory limit gets the same loads.

import { startRedis } from "../../../roles/tools/bench/peers/redis_servers.ts";
import { withCluster } from "../../support/harness.ts";
import { ControlGroup } from "./control_group.ts";
import { withRole } from "./forwarders.ts";
import { cpuTicks, DEFAULT_SETTINGS } from "./load.ts";
import { OutcomeClient } from "./redis_client.ts";
import { DATA, REDIS_LOADS } from "./redis_loads.ts";

export const GATEWAYS = ["embedded", "separate", "redis"];

/** Strings that are not stored in chunks are rewritten whole, which takes most memory. */
const TABLE_SETTINGS = new Map([["redis.types", "all"], ["redis.encodings", "rows"]]);

/** What is measured. */
export interface RedisPlan {
  readonly mebibytes: number;
  readonly replicas: number;
  readonly timeoutSeconds: number;
  readonly loads: readonly string[];
  readonly gateways: readonly string[];
}

async function write(address: string, commands: readonly Uint8Array[]): Promise<void> {
  const client = await OutcomeClient.connect(address);
  try {
    for (let at = 0; at < commands.length; at += 10) {
      const failure = (await client.send(...commands.slice(at, at + 10))).find((o) => o !== "ok");
      if (failure !== undefined) throw new Error(`Cannot write the data of a load: ${failure}`);
    }
  } finally {
    client.socket.destroy();
  }
}

/** Runs a load beside the small client, and describes the results of both. */
async function measure(name: string, address: string, small: Worker): Promise<string> {
  const ask = (message: string | null) =>
    new Promise<{ latencies: number[]; errors: number }>((resolve) => {
      small.onmessage = ({ data }) => resolve(data);
      small.postMessage(message);
    });
  await ask(address);
  const startedAt = performance.now();
  const outcomes = await REDIS_LOADS[name]!.run(address);
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
  const { latencies, errors } = await ask(null);
  latencies.sort((a, b) => a - b);
  const ms = (part: number) => Math.round(latencies[Math.floor(part * (latencies.length - 1))]!);
  const counts = [...Map.groupBy(outcomes, (outcome) => outcome)]
    .map(([outcome, { length }]) => `${length} ${outcome}`);
  return `${counts.join(", ")} in ${seconds} s; ` +
    `small client: median ${ms(0.5)} ms, P95 ${ms(0.95)} ms, worst ${ms(1)} ms, ${errors} errors`;
}

/** Prints a line for each load and gateway. @returns Whether no process was killed. */
export async function measureRedis(plan: RedisPlan): Promise<boolean> {
  const servers = Array.from({ length: plan.replicas }, (_, i) => `r${i + 1}`);
  const groups = new Map(
    [...servers, "gateway"].map((name) => [name, new ControlGroup(name, plan.mebibytes)]),
  );
  const kills = () => [...groups.values()].reduce((sum, { oomKills }) => sum + oomKills, 0);
  const takePeaks = () => [...groups].map(([name, group]) => `${name} ${group.takePeak()}`);
  const small = new Worker(new URL("redis_small_client.ts", import.meta.url), { type: "module" });
  const redis = { "redis-tables": "t", "redis-timeout": `${plan.timeoutSeconds}s` };
  const peer = plan.gateways.includes("redis") ? await startRedis("single") : undefined;
  if (peer !== undefined) console.log(peer.description);
  const runAll = async (embedded: string, separate: string, pid: number) => {
    const addresses = { embedded, separate, redis: peer?.addresses[0] };
    const written = new Set<string>();
    for (const name of plan.loads) {
      const { reads } = REDIS_LOADS[name]!;
      if (reads !== undefined && !written.has(reads)) {
        for (const address of [embedded, ...peer?.addresses ?? []]) {
          await write(address, DATA[reads]());
        }
      }
      written.add(reads ?? "");
      for (const gateway of plan.gateways) {
        takePeaks();
        const ticks = cpuTicks(pid);
        const result = await measure(name, addresses[gateway], small);
        const cpu = `r1 used ${((cpuTicks(pid) - ticks) / 100).toFixed(1)} s of CPU`;
        const peaks = gateway === "redis" ? "" : `peaks ${takePeaks().join(", ")} MiB; ${cpu}; `;
        console.log(`${name}, ${gateway}: ${peaks}${result}`);
        if (kills() > 0) return;
      }
    }
  };
  try {
    await withCluster({
      replicas: plan.replicas,
      settings: { ...DEFAULT_SETTINGS, ...redis, "redis-listen": "127.0.0.1:0" },
      through: (name) => groups.get(name)?.command ?? [],
    }, async (cluster) => {
      await cluster.probe.createTable("t", 8, plan.replicas, TABLE_SETTINGS);
      await cluster.waitForTable("t", plan.replicas);
      const flags = Object.entries(redis).map(([name, value]) => `--${name}=${value}`);
      const words = ["redis", `--meta=${cluster.metas}`, ...flags];
      const embedded = /Redis clients are served address=(\S+)/.exec(cluster.outputOf("r1"))![1]!;
      await withRole(
        groups.get("gateway")!,
        words,
        (separate) => runAll(embedded, separate, cluster.pidOf("r1")),
      );
    });
    return kills() === 0;
  } finally {
    small.terminate();
    await peer?.stop();
    console.log(`OOM kills: ${kills()}`);
    for (const group of groups.values()) group.close();
  }
}

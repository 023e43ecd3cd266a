// Three replica servers are offered a multiple of their capacity, while another client writes to a quiet table.

import { withCluster } from "../../support/harness.ts";
import { ControlGroup, CpuQuota } from "./control_group.ts";
import { closedLoop, DEFAULT_SETTINGS, openLoop, pause, Tally, valueOf } from "./load.ts";
import { type Write, WRITERS } from "./writers.ts";

/** What is measured. */
export interface OverloadPlan {
  readonly clients: readonly string[];
  readonly factors: readonly number[];
  readonly seconds: number;
  readonly valueBytes: number;
  readonly mebibytes: number;
  /** The quota of each server. Without one the load generator would take the servers' CPU time. */
  readonly cpuPercent: number;
}

const SERVERS = ["r1", "r2", "r3"];
const QUIET_RATE = 10;
const CAPACITY_SECONDS = 5;

let lastKey = 0;

/** Offers each multiple of the capacity, which is measured before and after it. */
async function offer(plan: OverloadPlan, client: string, write: Write, quiet: Write) {
  const set = (i: number) => write(`k${++lastKey}`, valueOf(i, plan.valueBytes));
  /** @returns The operations per second that succeed while the load is offered. */
  const run = async (name: string, seconds: number, load: (tally: Tally) => Promise<Tally>) => {
    const tally = new Tally();
    const [done, neighbour] = await Promise.all([
      pause(1000 * seconds).then(() => tally.ok),
      openLoop(QUIET_RATE, seconds, (i) => quiet(`k${i}`, valueOf(i, 10))),
      load(tally),
    ]);
    const rate = done / seconds;
    console.log(`  ${name}: ${Math.round(rate)}/s; ${tally}; quiet table: ${neighbour}`);
    return rate;
  };
  const capacity = (name = "capacity") => {
    const until = performance.now() + 1000 * CAPACITY_SECONDS;
    const goesOn = () => performance.now() < until;
    return run(name, CAPACITY_SECONDS, (tally) => closedLoop(128, goesOn, set, tally));
  };
  if (lastKey === 0) await capacity("warm-up").then(() => capacity("warm-up"));
  let before = await capacity();
  for (const factor of plan.factors) {
    const load = (tally: Tally) => openLoop(factor * before, plan.seconds, set, tally);
    const goodput = await run(`${factor} times`, plan.seconds, load);
    const after = await capacity();
    const ratio = goodput / Math.max(before, (before + after) / 2);
    console.log(`${client} at ${factor} times: goodput ${ratio.toFixed(2)} of the capacity`);
    before = after;
  }
}

/** Prints a line for each load. @returns Whether no member was removed from its group. */
export async function measureOverload(plan: OverloadPlan): Promise<boolean> {
  let removals = 0;
  const groups = new Map(SERVERS.map((name) => [name, new ControlGroup(name, plan.mebibytes)]));
  const quotas: CpuQuota[] = [];
  const through = (name: string) => groups.get(name)?.command ?? [];
  const settings = { ...DEFAULT_SETTINGS, thrift: true };
  await withCluster({ replicas: 3, settings, through }, async (cluster) => {
    await cluster.createTable("flooded", 8, 3);
    await cluster.createTable("quiet", 4, 3);
    for (const name of SERVERS) quotas.push(new CpuQuota(cluster.pidOf(name), plan.cpuPercent));
    await WRITERS.current!(cluster, "quiet", async (quiet) => {
      for (const name of plan.clients) {
        await WRITERS[name]!(cluster, "flooded", (write) => offer(plan, name, write, quiet));
      }
    });
    const output = SERVERS.map((name) => cluster.outputOf(name)).join("\n");
    removals = output.match(/ remove=/g)?.length ?? 0;
    const peak = Math.max(...[...groups.values()].map((group) => group.takePeak()));
    console.log(`members removed: ${removals}; peak ${peak} of ${plan.mebibytes} MiB`);
  }).finally(() => [...groups.values(), ...quotas].forEach((group) => group.close()));
  return removals === 0;
}

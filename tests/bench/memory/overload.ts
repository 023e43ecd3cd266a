// Three replica servers are offered a multiple of their capacity, while another client writes to a quiet table.

import { openCluster } from "../../../src/client/mod.ts";
import { withCluster } from "../../support/harness.ts";
import { ControlGroup } from "./control_group.ts";
import { closedLoop, DEFAULT_SETTINGS, openLoop, pause, Tally, valueOf } from "./load.ts";

const SERVERS = ["r1", "r2", "r3"];
const QUIET_RATE = 20;

/** The operations per second that succeed while a load is offered; those that finish later do not count. */
async function goodputOf(seconds: number, load: (tally: Tally) => Promise<Tally>) {
  const tally = new Tally();
  const [done] = await Promise.all([pause(1000 * seconds).then(() => tally.ok), load(tally)]);
  return { rate: done / seconds, tally };
}

/** Prints a line for each load. @returns Whether no member was removed from its group. */
export async function measureOverload(
  factors: readonly number[],
  seconds: number,
  valueBytes: number,
  mebibytes: number,
): Promise<boolean> {
  let removals = 0;
  const groups = new Map(SERVERS.map((name) => [name, new ControlGroup(name, mebibytes)]));
  const through = (name: string) => groups.get(name)?.command ?? [];
  await withCluster({ replicas: 3, settings: DEFAULT_SETTINGS, through }, async (cluster) => {
    await cluster.createTable("flooded", 8, 3);
    await cluster.createTable("quiet", 4, 3);
    const clients = [0, 1].map(() => openCluster({ meta: cluster.metas }));
    const [flooded, quiet] = [clients[0]!.table("flooded"), clients[1]!.table("quiet")];
    let key = 0;
    const set = (i: number) => flooded.set(`k${key++}`, "", valueOf(i, valueBytes));
    const run = async (name: string, load: (tally: Tally) => Promise<Tally>, capacity = 0) => {
      const [{ rate, tally }, neighbour] = await Promise.all([
        goodputOf(seconds, load),
        openLoop(QUIET_RATE, seconds, (i) => quiet.set(`k${i}`, "", "v")),
      ]);
      const ratio = capacity === 0 ? "" : ` = ${(rate / capacity).toFixed(2)} of the capacity`;
      console.log(`${name}: ${Math.round(rate)}/s${ratio}; ${tally}; quiet table: ${neighbour}`);
      return rate;
    };
    const closed = (tally: Tally) => {
      const until = performance.now() + 1000 * seconds;
      return closedLoop(256, () => performance.now() < until, set, tally);
    };
    await run("warm-up", closed);
    // The capacity is measured again before each load, because it changes as the tables grow.
    for (const factor of factors) {
      const capacity = await run("capacity", closed);
      const offered = (tally: Tally) => openLoop(factor * capacity, seconds, set, tally);
      await run(`${factor} times`, offered, capacity);
    }
    await run("afterwards", closed);
    const output = SERVERS.map((name) => cluster.outputOf(name)).join("\n");
    removals = output.match(/ remove=/g)?.length ?? 0;
    const peak = Math.max(...[...groups.values()].map((group) => group.takePeak()));
    console.log(`members removed: ${removals}; peak ${peak} of ${mebibytes} MiB`);
    await Promise.all(clients.map((client) => client.close()));
  }).finally(() => groups.forEach((group) => group.close()));
  return removals === 0;
}

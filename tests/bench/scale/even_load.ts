// The cost of a set on 3, 6 and 12 servers without a quota, when each server gets the same load.

import { printHeader, printRow } from "../headline/rounds.ts";
import { openTable, serverNames, withFleet } from "./fleet.ts";
import { COST_COLUMNS, costCells, type Meter, type Plan } from "./meter.ts";

const SIZES = [3, 6, 12];
const CLIENTS = 48;
/** Twelve servers and the clients must leave the machine's two cores some idle time. */
const SETS_PER_SERVER = 100;

export async function measureEvenLoad(meter: Meter, plan: Plan): Promise<void> {
  printHeader([], ["Servers", ...COST_COLUMNS, "Idle CPU per server"]);
  for (const servers of SIZES) {
    await withFleet(servers, async (cluster) => {
      const pids = serverNames(servers).map((name) => cluster.pidOf(name));
      await using table = await openTable(cluster, 32 * servers / 3, CLIENTS, plan.signal);
      const load = { clients: table.clients, workload: "set" } as const;
      // The warm-up also opens each client's sessions.
      await meter.run(pids, load, plan.warmSeconds * servers / 2);
      const paced = { ...load, rate: SETS_PER_SERVER * servers, concurrency: 10 * CLIENTS };
      const cost = await meter.rounds(pids, paced, plan);
      const idle = (await meter.idle(pids, plan.seconds)).cpuUs / servers / 10_000;
      printRow(`${servers}`, ...costCells(cost), `${idle.toFixed(1)}%`);
    });
  }
}

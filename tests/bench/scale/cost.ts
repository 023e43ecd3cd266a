// What an operation costs three servers without a quota, as the numbers of clients and partitions grow.

import type { Clients } from "../../../roles/tools/bench/clients.ts";
import type { Target } from "../../../roles/tools/bench/workload.ts";
import { printHeader, printRow } from "../headline/rounds.ts";
import { openTable, serverNames, withFleet } from "./fleet.ts";
import { type Cost, COST_COLUMNS, costCells, medianCost, type Meter, type Plan } from "./meter.ts";

const SERVERS = 3;
const OUTSTANDING = 32;

export function measureCost(meter: Meter, plan: Plan): Promise<void> {
  return withFleet(SERVERS, async (cluster) => {
    const pids = serverNames(SERVERS).map((name) => cluster.pidOf(name));
    await using few = await openTable(cluster, 8, OUTSTANDING, plan.signal);
    await using many = await openTable(cluster, 64, OUTSTANDING, plan.signal);
    const rows = (["set", "get"] as const).flatMap((workload) =>
      [1, OUTSTANDING].flatMap((count) =>
        ([[8, few], [64, many]] as const).map(([partitions, table]) => {
          const clients = table.clients.slice(0, count) as unknown as Clients<Target>;
          const load = { clients, workload, concurrency: OUTSTANDING };
          return { cells: [workload, `${count}`, `${partitions}`], load, costs: [] as Cost[] };
        })
      )
    );
    for (const { load } of rows) {
      await meter.run(pids, load, SERVERS * plan.warmSeconds / rows.length);
    }
    for (let round = 1; round <= plan.rounds; round++) {
      console.error(`Round ${round} of ${plan.rounds}`);
      for (const { load, costs } of rows) costs.push(await meter.run(pids, load, plan.seconds));
    }
    printHeader(["Operation"], ["Clients", "Partitions", ...COST_COLUMNS]);
    for (const { cells, costs } of rows) printRow(...cells, ...costCells(medianCost(costs)));
    const idle = costCells(await meter.idle(pids, 4 * plan.seconds)).slice(2);
    printRow("An idle second", `${2 * OUTSTANDING}`, "72", "", "", ...idle);
  });
}

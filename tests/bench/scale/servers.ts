// Sets on 3, 6 and 12 servers with equal CPU quotas, beside Redis Cluster, and a cluster that doubles under load.

import { closeClients, openClients } from "../../../roles/tools/bench/clients.ts";
import { openCluster } from "../../../src/client/mod.ts";
import type { TestCluster } from "../../support/harness.ts";
import { printHeader, printRow } from "../headline/rounds.ts";
import { openTable, serverNames, withFleet } from "./fleet.ts";
import { Hosts } from "./hosts.ts";
import { type Cost, COST_COLUMNS, costCells, medianCost, type Meter, type Plan } from "./meter.ts";
import { RedisCluster } from "./redis_cluster.ts";

/** Largest first, so that all servers warm up together. */
const SIZES = [12, 6, 3];
const CLIENTS_PER_SERVER = 16;
const partitionsFor = (servers: number) => 32 * servers / 3;

function printSizes(store: string, costs: ReadonlyMap<number, Cost>): void {
  for (const servers of SIZES.toReversed()) {
    const cost = costs.get(servers)!;
    const gain = cost.rate / costs.get(SIZES.at(-1)!)!.rate;
    printRow(store, `${servers}`, ...costCells(cost), gain.toFixed(2));
  }
}

export async function measureServers(meter: Meter, plan: Plan): Promise<void> {
  const own = new Map<number, Cost>();
  let doubling: string[][] = [];
  using hosts = new Hosts();
  await withFleet(SIZES[0]!, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas });
    const all = serverNames(SIZES[0]!);
    for (const name of all) hosts.add([cluster.pidOf(name)]);
    for (const servers of SIZES) {
      console.error(`pegasus: ${servers} servers`);
      // Drained servers get no replicas. Those that the doubling needs keep running, and stay warm.
      for (const name of all.slice(servers, 2 * servers)) {
        await client.admin.drain(cluster.addressOf(name), true);
        if (servers > SIZES.at(-1)!) await cluster.stop(name);
      }
      const pids = all.slice(0, servers).map((name) => cluster.pidOf(name));
      const count = CLIENTS_PER_SERVER * servers;
      await using table = await openTable(cluster, partitionsFor(servers), count, plan.signal);
      const load = { clients: table.clients, workload: "set" } as const;
      // The first load also opens each client's sessions.
      await meter.run(
        pids,
        load,
        plan.warmSeconds * (servers === SIZES[0] ? servers : servers / 3),
      );
      own.set(servers, await hosts.limit(plan.percent, () => meter.rounds(pids, load, plan)));
    }
    doubling = await double(cluster, hosts, meter, plan);
  });
  printHeader(["Store"], ["Servers", ...COST_COLUMNS, "Gain"]);
  printSizes("pegasus", own);
  const peer = new Map<number, Cost>();
  for (const servers of SIZES) peer.set(servers, await measureRedis(servers, meter, plan));
  printSizes("Redis Cluster", peer);
  console.log();
  printHeader(["Doubling"], COST_COLUMNS);
  for (const cells of doubling) printRow(...cells);
}

/** Adds three warm servers to three, and balances while the clients of six servers write. */
async function double(cluster: TestCluster, hosts: Hosts, meter: Meter, plan: Plan) {
  console.error("pegasus: doubling");
  const names = serverNames(6);
  const pids = names.map((name) => cluster.pidOf(name));
  await using client = openCluster({ meta: cluster.metas });
  await using table = await openTable(
    cluster,
    partitionsFor(6),
    6 * CLIENTS_PER_SERVER,
    plan.signal,
  );
  const load = { clients: table.clients, workload: "set" } as const;
  await meter.run(pids, load, 2 * plan.warmSeconds);
  return await hosts.limit(plan.percent, async () => {
    const before = await meter.rounds(pids, load, plan);
    for (const name of names.slice(3)) await client.admin.drain(cluster.addressOf(name), false);
    const startedAt = performance.now();
    const during: Cost[] = [];
    for (let state = await client.admin.balance("start"); state.running;) {
      during.push(await meter.run(pids, load, plan.seconds));
      state = await client.admin.balance("status");
      console.error(`Moves started: ${state.started}`);
    }
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    return [
      ["Before `balance`", ...costCells(before)],
      [`During its ${seconds} s`, ...costCells(medianCost(during))],
      ["After it", ...costCells(await meter.rounds(pids, load, plan))],
    ];
  });
}

async function measureRedis(servers: number, meter: Meter, plan: Plan): Promise<Cost> {
  console.error(`Redis Cluster: ${servers} servers`);
  using hosts = new Hosts();
  await using redis = new RedisCluster(servers);
  await redis.start();
  for (let host = 0; host < servers; host++) hosts.add(redis.pidsOfHost(host));
  const clients = await openClients(CLIENTS_PER_SERVER * servers, () => redis.openClient());
  try {
    const load = { clients, workload: "set" } as const;
    return await hosts.limit(plan.percent, () => meter.rounds(redis.pids, load, plan));
  } finally {
    await closeClients(clients);
  }
}

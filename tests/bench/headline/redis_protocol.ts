// `redis-benchmark` against one server of each store, all of which sync every write.

import { startKvrocks } from "../../../roles/tools/bench/peers/kvrocks_server.ts";
import { freePorts } from "../../../roles/tools/bench/peers/processes.ts";
import { cpuUs } from "../cpu_time.ts";
import { median } from "../median.ts";
import { Onebox } from "../onebox.ts";
import { startSyncingRedis } from "../queues/round.ts";
import { alternate, type Extent, printHeader, printRow, spread } from "./rounds.ts";

const REQUESTS = 20_000;
const MSET_CLIENTS = [10, 50, 500, 1000];

interface Server {
  readonly address: string;
  /** The processes whose CPU time is reported, each on its own. */
  readonly pids?: readonly number[];
}

interface Round {
  readonly rate: number;
  readonly p99Ms: number;
  readonly cpuUs: readonly number[];
}

/** @throws {Error} If a command fails, which ends `redis-benchmark` */
async function runTest(server: Server, test: string, requests: number, flags: string) {
  const { address, pids = [] } = server;
  const line = `-p ${address.split(":")[1]} -t ${test} -n ${requests} -d 100 ${flags} --csv`;
  const before = pids.map((pid) => cpuUs([pid]));
  const { success, stdout, stderr } = await new Deno.Command("redis-benchmark", {
    args: line.split(" "),
  }).output();
  if (!success) throw new Error(`redis-benchmark ${line}: ${new TextDecoder().decode(stderr)}`);
  const [, rate, , , , , p99Ms] = JSON.parse(
    `[${new TextDecoder().decode(stdout).trim().split("\n").at(-1)}]`,
  );
  const used = pids.map((pid, i) => (cpuUs([pid]) - before[i]!) / requests);
  return { rate: Number(rate), p99Ms: Number(p99Ms), cpuUs: used } satisfies Round;
}

async function startPegasus(stack: AsyncDisposableStack): Promise<Server> {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const onebox = stack.use(await Onebox.start(["--replicas", "1", "--redis", address]));
  return { address, pids: [...onebox.pidsOf("replica"), ...onebox.pidsOf("redis")] };
}

/** Starts Kvrocks and Redis. */
async function startPeers(stack: AsyncDisposableStack, signal: AbortSignal): Promise<Server[]> {
  const starts = [
    () => startKvrocks("single", signal, 0, ["rocksdb.write_options.sync yes"]),
    startSyncingRedis,
  ];
  const peers: Server[] = [];
  for (const start of starts) {
    peers.push({ address: stack.adopt(await start(), (it) => it.stop()).addresses[0]! });
  }
  return peers;
}

const whole = (n: number) => Math.round(n).toLocaleString("en-US");

/** For each store, its median rate and P99. Then the ratios of the first store to the last two. */
function cellsOf(rounds: readonly (readonly Round[])[]): string[] {
  const stores = rounds[0]!.map((_, i) => rounds.map((round) => round[i]!));
  return [
    ...stores.map((all) => {
      const p99Ms = median(all.map(({ p99Ms }) => p99Ms));
      return `${whole(median(all.map(({ rate }) => rate)))} (${p99Ms.toFixed(1)})`;
    }),
    ...[-2, -1].map((i) => spread(rounds.map((round) => round[0]!.rate / round.at(i)!.rate), 2)),
  ];
}

const PEER_COLUMNS = ["Kvrocks", "Redis", "Ratio to Kvrocks", "Ratio to Redis"];

/** `MSET` of ten keys that almost never conflict, as the number of clients grows. */
export async function measureMset(extent: Extent): Promise<void> {
  await using stack = new globalThis.AsyncDisposableStack();
  const servers = [await startPegasus(stack), ...await startPeers(stack, extent.signal)];
  const requests = Math.ceil(REQUESTS * extent.scale / 2);
  await runTest(servers[0]!, "mset", requests, "-r 1000000000");
  printHeader([], ["Clients", "pegasus", ...PEER_COLUMNS, "Replica server, µs", "Gateway, µs"]);
  for (const clients of MSET_CLIENTS) {
    const flags = `-r 1000000000 -c ${clients}`;
    const count = Math.max(requests, clients);
    const rounds = await alternate(servers, extent, (one) => runTest(one, "mset", count, flags));
    const used = [0, 1].map((i) => whole(median(rounds.map(([own]) => own!.cpuUs[i]!))));
    printRow(whole(clients), ...cellsOf(rounds), ...used);
  }
}

// Gets, sets and transactions on data that fits in memory: a onebox beside Redis and etcd.

import { openPeer } from "../../../roles/tools/bench/against.ts";
import { closeClients } from "../../../roles/tools/bench/clients.ts";
import { readBenchFlags } from "../../../roles/tools/bench/flags.ts";
import { openPegasus } from "../../../roles/tools/bench/open_pegasus.ts";
import { load } from "../../../roles/tools/bench/runner.ts";
import { Onebox, runTask } from "../onebox.ts";
import {
  CLIENTS,
  type Extent,
  type Load,
  LOAD_COLUMNS,
  loadCells,
  PARTITIONS,
  printHeader,
  printRow,
} from "./rounds.ts";

/** Loads that share a peer and its records. */
interface Group {
  readonly peer: string;
  /** Flags of `pegasus bench`. */
  readonly flags: string;
  readonly loads: readonly Load[];
}

const RECORDS = 10_000;
/** The JIT compiler needs this many gets and sets to reach full speed. */
const WARM_UP_OPERATIONS = 200_000;
const SHAPE = ["--table", "rows", "--partitions", `${PARTITIONS}`, "--clients", `${CLIENTS}`];

const GET = { name: "get", workload: "get" };
const SET = { name: "set", workload: "set" };
const TRANSFER = { name: "transfer", workload: "transfer" };
const oneAtATime = (each: Load): Load => ({
  ...each,
  name: `${each.name}, one at a time`,
  concurrency: 1,
});

const GROUPS: readonly Group[] = [
  { peer: "Redis, in memory", flags: "--against redis --against-setup single", loads: [GET] },
  { peer: "Redis, `WAIT 2`", flags: "--against redis", loads: [SET, oneAtATime(SET)] },
  { peer: "etcd", flags: "--against etcd", loads: [GET, SET, TRANSFER, oneAtATime(TRANSFER)] },
  {
    peer: "Redis, `WAIT 2`",
    flags: "--against redis --value-size 1000",
    loads: [{ name: "YCSB A", workload: "a" }, { name: "YCSB B", workload: "b" }],
  },
];

export async function measureInMemory(extent: Extent): Promise<void> {
  await using onebox = await Onebox.start();
  const operations = Math.ceil(WARM_UP_OPERATIONS * extent.scale);
  const warmUp = `--workload mixed --records ${RECORDS} --operations ${operations} --warm-up 0`;
  await runTask("bench", "--meta", onebox.meta, ...warmUp.split(" "), ...SHAPE);
  printHeader(["Operation", "Peer"], LOAD_COLUMNS);
  for (const group of GROUPS) await measureGroup(group, onebox.meta, extent);
}

async function measureGroup(group: Group, meta: string, extent: Extent): Promise<void> {
  const request = readBenchFlags(["--meta", meta, ...SHAPE, ...group.flags.split(" ")]);
  if (request.kind !== "run") throw new Error(`Invalid flags: ${group.flags}`);
  const { options, workload } = request;
  const layout = { rowsPerHashKey: 1, valueBytes: options.valueSize };
  const records = Math.ceil(RECORDS * extent.scale);
  await using stack = new globalThis.AsyncDisposableStack();
  const own = stack.adopt(await openPegasus(options, options, layout), closeClients);
  const peer = stack.adopt(
    await openPeer(options, workload, layout, extent.signal),
    (it) => it.close(),
  );
  const stores = [own, peer.clients] as const;
  for (const store of stores) await load(store[0], records, 1, () => {}, extent.signal);
  // A client's first write to a partition also opens its session there.
  const first = Math.min(records, 8 * PARTITIONS);
  for (const client of stores.flat()) await load(client, first, 1, () => {}, extent.signal);
  for (const each of group.loads) {
    printRow(each.name, group.peer, ...await loadCells(each, stores, records, extent));
  }
}

// The stores that the benchmark of all operations compares, and what a case of it is.

import { cpSync, existsSync } from "node:fs";
import { MemoryLimits } from "../../../roles/tools/bench/memory_limit.ts";
import { startKvrocks } from "../../../roles/tools/bench/peers/kvrocks_server.ts";
import { freePorts } from "../../../roles/tools/bench/peers/processes.ts";
import { checkOut, ROOT } from "../../support/previous_version.ts";
import { Onebox } from "../onebox.ts";

/** One server that syncs every write. */
export interface Store {
  readonly redisPort: number;
  /** The processes whose CPU time counts. */
  readonly pids: number[];
  /** Absent for Kvrocks. */
  readonly pegasus?: { readonly root: string; readonly meta: string };
  /** The data sets that it has. */
  readonly loaded: Set<string>;
}

/** What a case may use. */
export interface Setting {
  /** A factor for the number of keys. */
  readonly scale: number;
  /** The duration of a round. */
  readonly seconds: number;
  /** Is disposed of after the case. */
  readonly stack: AsyncDisposableStack;
}

/** Runs one round, and returns its operations or rows per second and their number. */
export type Round = () => Promise<{ readonly rate: number; readonly count: number }>;

export interface Case {
  readonly name: string;
  /** Loads its data. @returns `undefined` if the store lacks the operation. */
  prepare(store: Store, setting: Setting): Promise<Round | undefined>;
}

async function startBuild(
  root: string,
  memoryMib: number,
  stack: AsyncDisposableStack,
): Promise<Store> {
  // The server enters its cgroup after the start, so it has to be told the limit.
  const limit = memoryMib === 0 ? [] : [`memory-limit = "${memoryMib}MiB"`];
  const [redisPort] = await freePorts(1);
  const flags = ["--replicas", "1", "--redis", `127.0.0.1:${redisPort}`];
  const onebox = stack.use(await Onebox.start(flags, ["thrift = true", ...limit], root));
  const pids = [...onebox.pidsOf("replica"), ...onebox.pidsOf("redis")];
  return { redisPort, pids, pegasus: { root, meta: onebox.meta }, loaded: new Set() };
}

/** Starts this build, an earlier one and Kvrocks. @param memoryMib The limit of each storage server; 0 for none. */
export async function startStores(
  baseline: string,
  memoryMib: number,
  stack: AsyncDisposableStack,
  signal: AbortSignal,
): Promise<Store[]> {
  const earlier = Deno.makeTempDirSync({ prefix: "pegasus-baseline-" });
  stack.defer(() => Deno.removeSync(earlier, { recursive: true }));
  await checkOut(baseline, earlier);
  // The build is reused if the engine's sources are the same, which its file name tells.
  if (existsSync(`${ROOT}/dist/engine`)) {
    cpSync(`${ROOT}/dist/engine`, `${earlier}/dist/engine`, { recursive: true });
  }
  const limits = new MemoryLimits(memoryMib * 2 ** 20);
  stack.defer(() => limits.close());
  const stores = [
    await startBuild(ROOT, memoryMib, stack),
    await startBuild(earlier, memoryMib, stack),
  ];
  const peer = await startKvrocks("single", signal, memoryMib, ["rocksdb.write_options.sync yes"]);
  stack.defer(() => peer.stop());
  const redisPort = Number(peer.addresses[0].split(":")[1]);
  stores.push({ redisPort, pids: [...peer.pids], loaded: new Set() });
  if (memoryMib > 0) { for (const { pids } of stores) limits.take(pids[0]); }
  return stores;
}

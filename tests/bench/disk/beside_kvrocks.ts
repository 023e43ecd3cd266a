// One replica server with more data than memory, beside a kvrocks with the same data and limit.

import { MemoryLimits } from "../../../roles/tools/bench/memory_limit.ts";
import { PegasusTarget } from "../../../roles/tools/bench/pegasus_target.ts";
import { startKvrocks } from "../../../roles/tools/bench/peers/kvrocks_server.ts";
import { RedisTarget } from "../../../roles/tools/bench/peers/redis_target.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { makeStore } from "../../support/backup_store.ts";
import { type TestCluster, withCluster } from "../../support/harness.ts";
import { fill, measureLines, measureWrites, READS, WRITES } from "./loads.ts";
import { type DiskPlan, limitBytesOf, recordsOf, type Tell } from "./plan.ts";
import { measureSteady } from "./steady.ts";
import { measureWorks } from "./works.ts";

const TABLE = "temp";
/** A server that has been written at full speed fills the usual limit by itself, and a backup takes 70 MB more. */
const WORKS_BYTES = 128 * 1024 * 1024;

/**
 * The default leases, because the short ones of tests are for disks that do nothing else. A server is put into its control
 * group only after it has started, so it must be told the limit.
 */
export function settingsOf({ memoryMebibytes }: DiskPlan): Record<string, string> {
  const leases = { "lease": "5s", "grace": "6s" };
  return { ...leases, "log-level": "info", "memory-limit": `${memoryMebibytes}MiB` };
}

/** Measures those of the parts `lines`, `writes`, `works` and `steady` that are named, with one table that is filled once. */
export async function measureTable(
  parts: readonly string[],
  plan: DiskPlan,
  tell: Tell,
): Promise<void> {
  const limits = new MemoryLimits(limitBytesOf(plan));
  const backups = makeStore();
  const stopsFile = Deno.makeTempFileSync({ prefix: "pegasus-stops-" });
  const watch = new URL("stop_watch.ts", import.meta.url).pathname;
  const preload =
    `deno=$1; shift 2; PEGASUS_STOPS=${stopsFile} exec "$deno" run --preload=${watch} "$@"`;
  const through = (name: string) => name === "r1" ? ["/bin/sh", "-c", preload, "sh"] : [];
  const settings = { ...settingsOf(plan), ...backups.settings };
  try {
    await withCluster({ replicas: 2, later: 1, settings, through }, async (cluster) => {
      limits.take(cluster.pidOf("r1"));
      await cluster.createTable(TABLE, 8, 1);
      await measureParts(parts, plan, { cluster, limits, stopsFile }, tell);
    });
  } finally {
    limits.close();
    Deno.removeSync(backups.dir, { recursive: true });
    Deno.removeSync(stopsFile);
  }
}

interface Place {
  readonly cluster: TestCluster;
  readonly limits: MemoryLimits;
  /** Where stop_watch.ts writes. */
  readonly stopsFile: string;
}

async function measureParts(
  parts: readonly string[],
  plan: DiskPlan,
  place: Place,
  tell: Tell,
): Promise<void> {
  const { cluster, limits } = place;
  const client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  const own = new PegasusTarget(client, TABLE, { ...plan, rowsPerHashKey: 1 });
  try {
    if (parts.includes("lines") || parts.includes("writes")) {
      await compare(own, parts, plan, place, tell);
    } else await fill(own, recordsOf(plan), tell);
    if (parts.includes("steady")) {
      const server = { dir: `${cluster.dir}/r1`, pid: cluster.pidOf("r1") };
      await measureSteady(own, recordsOf(plan), { ...plan, ...server });
    }
    if (!parts.includes("works")) return;
    limits.raise(WORKS_BYTES);
    const addServer = async () => {
      await cluster.start("r2");
      limits.take(cluster.pidOf("r2"));
      await cluster.waitForNodes(2);
    };
    await measureWorks(own, plan, { cluster: client, table: TABLE, addServer }, tell);
  } finally {
    await own.close();
  }
}

async function compare(
  own: PegasusTarget,
  parts: readonly string[],
  plan: DiskPlan,
  { limits, stopsFile }: Place,
  tell: Tell,
): Promise<void> {
  await withKvrocks(plan, limits, async (peer) => {
    const stores = [own, peer] as const;
    for (const store of stores) await fill(store, recordsOf(plan), tell);
    if (parts.includes("lines")) await measureLines(READS, stores, plan, stopsFile, tell);
    if (parts.includes("writes")) {
      for (const store of stores) await measureWrites(store, plan, tell);
    }
    if (parts.includes("lines")) await measureLines(WRITES, stores, plan, stopsFile, tell);
  });
}

/** Runs `use` with an empty Kvrocks under the plan's memory limit. */
export async function withKvrocks(
  plan: DiskPlan,
  limits: MemoryLimits,
  use: (peer: RedisTarget, addresses: readonly string[]) => Promise<void>,
): Promise<void> {
  const kvrocks = await startKvrocks("single", undefined, plan.memoryMebibytes);
  let peer: RedisTarget | undefined;
  try {
    for (const pid of kvrocks.pids) limits.take(pid);
    const layout = { ...plan, rowsPerHashKey: 1 };
    peer = await RedisTarget.open(kvrocks.addresses, { replicas: 0, isShared: true }, layout);
    await use(peer, kvrocks.addresses);
  } finally {
    await peer?.close();
    await kvrocks.stop();
  }
}

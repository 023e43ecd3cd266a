// Writers put rows with a TTL as fast as the servers take them. The engines on disk are compared with the bytes of keys and
// values that were acknowledged within the last TTL.

import { RespClient } from "../../../roles/tools/bench/peers/resp_client.ts";
import { openCluster, type Table } from "../../../src/client/mod.ts";
import { withCluster } from "../../support/harness.ts";
import { Front } from "../../support/redis_front.ts";
import { bytesIn, KEY_BYTES, keyOf, MIB, PARTITIONS, pause, SETTINGS, valueOf } from "./common.ts";

interface Plan {
  readonly seconds: number;
  readonly ttl: number;
  readonly replicas: number;
  readonly writers: number;
  readonly workloads: readonly string[];
}

interface Target {
  readonly table: Table;
  readonly redis: RespClient | undefined;
  readonly ttl: number;
}

/** Writes batch number `n`. @returns Bytes of its keys and values. */
type Workload = (target: Target, n: number) => Promise<number>;

const SAMPLE_MS = 5000;
const FIELDS = 20;
const HASHES = 20;

function rows(count: number, valueBytes: number): Workload {
  return async ({ table, ttl }, n) => {
    await table.batchSet(Array.from({ length: count }, (_, i) => {
      const row = n * count + i;
      return { hashKey: keyOf(row), sortKey: "", value: valueOf(row, valueBytes), ttl };
    }));
    return count * (KEY_BYTES + valueBytes);
  };
}

/** Rows of 100 bytes, rows of 10 KB, and Redis hashes of 20 fields of 100 bytes. */
export const WORKLOADS: Readonly<Record<string, Workload>> = {
  small: rows(500, 100),
  large: rows(16, 10_000),
  async hashes({ redis, ttl }, n) {
    await Promise.all(
      Array.from({ length: HASHES }, (_, i) => n * HASHES + i).flatMap((hash) => {
        const fields = Array.from(
          { length: FIELDS },
          (_, i) => [`f${100 + i}`, valueOf(hash * FIELDS + i, 100)],
        );
        return [
          redis!.command("HSET", keyOf(hash), ...fields.flat()),
          redis!.command("EXPIRE", keyOf(hash), String(ttl)),
        ];
      }),
    );
    return HASHES * (KEY_BYTES + FIELDS * 104);
  },
};

/** See the file comment. */
export async function measureSteadyState(plan: Plan): Promise<void> {
  await withCluster({ replicas: plan.replicas, settings: SETTINGS }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 120_000 });
    try {
      for (const name of plan.workloads) await cluster.createTable(name, PARTITIONS, plan.replicas);
      const hasRedis = plan.workloads.includes("hashes");
      if (hasRedis) await client.admin.updateEnvs("hashes", { set: { "redis.types": "all" } });
      const flags = ["--redis-tables=hashes", "--redis-timeout=120s"];
      await using front = hasRedis ? await new Front(cluster, flags).start() : undefined;
      const redis = front && await RespClient.connect(front.address);
      const results = await Promise.all(plan.workloads.map(async (name) => {
        const { tableId } = await client.admin.tableConfig(name);
        const engines = new RegExp(`^${tableId}\\.\\d+/data\\.\\d+/`);
        const engineBytes = () =>
          Math.max(
            ...Array.from({ length: plan.replicas }, (_, i) =>
              bytesIn(`${cluster.dir}/r${i + 1}/data/replicas`, engines)),
          );
        return await run(
          name,
          { table: client.table(name), redis, ttl: plan.ttl },
          plan,
          engineBytes,
        );
      }));
      redis?.close();
      console.table(results);
    } finally {
      await client.close();
    }
  });
}

async function run(name: string, target: Target, plan: Plan, engineBytes: () => number) {
  const startedAt = performance.now();
  const seconds = () => (performance.now() - startedAt) / 1000;
  const bytesBySecond: number[] = [];
  let [batches, failed] = [0, 0];
  const writers = Promise.all(Array.from({ length: plan.writers }, async () => {
    while (seconds() < plan.seconds) {
      const second = Math.floor(seconds());
      const bytes = await WORKLOADS[name]!(target, batches++).catch(async (error) => {
        if (failed++ === 0) console.error(`${name}: ${error}`);
        await pause(1000);
        return 0;
      });
      bytesBySecond[second] = (bytesBySecond[second] ?? 0) + bytes;
    }
  }));
  const mibSince = (second: number) =>
    bytesBySecond.slice(Math.max(0, Math.round(second))).reduce((sum, bytes) => sum + bytes, 0) /
    MIB;
  const samples: { readonly live: number; readonly engine: number }[] = [];
  for (let i = 1; seconds() < plan.seconds; i++) {
    await Promise.race([pause(SAMPLE_MS), writers]);
    const sample = { live: mibSince(seconds() - plan.ttl), engine: engineBytes() / MIB };
    if (seconds() >= Math.min(2 * plan.ttl, plan.seconds / 2)) samples.push(sample);
    if (i % 6 !== 0) continue;
    const sizes = `${sample.engine.toFixed(0)} MiB for ${sample.live.toFixed(0)} MiB of live data`;
    console.error(`${seconds().toFixed(0)} s, ${name}: ${sizes}`);
  }
  await writers;
  const mean = (of: (sample: (typeof samples)[number]) => number) =>
    Math.round(samples.reduce((sum, sample) => sum + of(sample), 0) / samples.length);
  return {
    workload: name,
    "written MiB": Math.round(mibSince(0)),
    "MiB/s": Number((mibSince(0) / plan.seconds).toFixed(2)),
    "failed batches": failed,
    "live MiB": mean(({ live }) => live),
    "engine MiB": mean(({ engine }) => engine),
    "peak MiB": Math.round(Math.max(...samples.map(({ engine }) => engine))),
    "peak beyond 3 x live": Math.round(
      Math.max(0, ...samples.map(({ engine, live }) => engine - 3 * live)),
    ),
  };
}

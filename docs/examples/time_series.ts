// Sensor measurements that are read by time and expire after a month. The hash key is the sensor and
// the day, so no hash key grows without bound. The sort key is the time.
//
//   deno run -NE docs/examples/time_series.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster, type TypedTable } from "../../src/client/mod.ts";

const RETENTION_SECONDS = 30 * 24 * 3600;
const DAY_MS = 24 * 3600 * 1000;

type Metrics = TypedTable<number, Date>;

const hashKeyOf = (sensor: string, at: Date) => `${sensor}:${at.toISOString().slice(0, 10)}`;

async function record(
  metrics: Metrics,
  sensor: string,
  points: readonly { at: Date; value: number }[],
): Promise<void> {
  await metrics.batchSet(points.map(({ at, value }) => {
    return { hashKey: hashKeyOf(sensor, at), sortKey: at, value, ttl: RETENTION_SECONDS };
  }));
}

/** Yields the points from `start` up to, but not including, `stop`. */
async function* between(metrics: Metrics, sensor: string, start: Date, stop: Date) {
  const firstDay = Math.floor(start.getTime() / DAY_MS) * DAY_MS;
  for (let day = firstDay; day < stop.getTime(); day += DAY_MS) {
    yield* metrics.scan(hashKeyOf(sensor, new Date(day)), { start, stop });
  }
}

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_metrics", { partitionCount: 4 });
  const metrics = cluster.table<number, Date>("example_metrics", {
    codec: "json",
    keys: "ordered",
  });
  const sensor = `roof-${crypto.randomUUID()}`;
  const minute = (i: number) => new Date(Date.UTC(2030, 0, 1, 23, i));
  const points = Array.from({ length: 120 }, (_, i) => ({ at: minute(i), value: 20 + i / 100 }));
  await record(metrics, sensor, points);
  let count = 0;
  let sum = 0;
  for await (const { value } of between(metrics, sensor, minute(30), minute(90))) {
    count++;
    sum += value;
  }
  console.log(`${count} points around midnight, ${(sum / count).toFixed(2)} degrees on average`);
} finally {
  await cluster.close();
}

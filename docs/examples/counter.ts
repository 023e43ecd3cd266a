// Counts page views from many writers. Each increment is applied exactly once, however often the
// client has to retry it, so the sum stays correct through a failover.
//
//   deno run -NE docs/examples/counter.ts [META,...]   # default: $PEGASUS_META, or 127.0.0.1:34601

import process from "node:process";
import { openCluster, type TypedTable } from "../../src/client/mod.ts";

/** A popular counter is spread over several hash keys, because one hash key lives in one partition. */
const SHARDS = 8;

async function countView(counters: TypedTable<number>, page: string): Promise<void> {
  await counters.incr(`${page}/${Math.floor(Math.random() * SHARDS)}`, "views");
}

async function viewsOf(counters: TypedTable<number>, page: string): Promise<number> {
  const keys = Array.from({ length: SHARDS }, (_, shard) => {
    return { hashKey: `${page}/${shard}`, sortKey: "views" };
  });
  const rows = await counters.batchGet(keys);
  return rows.reduce((sum, row) => sum + row.value, 0);
}

const meta = process.argv[2] ?? process.env.PEGASUS_META ?? "127.0.0.1:34601";
const cluster = openCluster({ meta: meta.split(",") });
try {
  await cluster.admin.createTable("example_counters", { partitionCount: 8 });
  const counters = cluster.table<number>("example_counters", { codec: "json" });
  const page = `/index.html#${crypto.randomUUID()}`;
  const visitors = Array.from({ length: 20 }, async () => {
    for (let i = 0; i < 25; i++) await countView(counters, page);
  });
  await Promise.all(visitors);
  console.log(`${await viewsOf(counters, page)} views`);
} finally {
  await cluster.close();
}

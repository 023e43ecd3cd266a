// Reads one row behind many deleted or expired ones, and compares the latency with a table that never had them.

import { openCluster, type Table } from "../../../src/client/mod.ts";
import { withCluster } from "../../support/harness.ts";
import { bytesIn, MIB, pause, SETTINGS, valueOf } from "./common.ts";

const QUEUE = "queue";
const LIVE_ROWS = 1000;
const BATCH_ROWS = 1000;
const VALUE_BYTES = 100;
const READS = 21;
/** Reclamation is over when less than this is left of the table. */
const RECLAIMED_BYTES = 2 * MIB;

const sortKeyOf = (i: number) => String(i).padStart(10, "0");

/** Runs `write` for the numbers from `from` up to but excluding `to`, in batches. */
async function inBatches(from: number, to: number, write: (batch: number[]) => Promise<unknown>) {
  await Promise.all(Array.from({ length: 4 }, async () => {
    while (from < to) {
      await write(Array.from({ length: Math.min(BATCH_ROWS, to - from) }, () => from++));
    }
  }));
}

function fill(table: Table, from: number, to: number, ttl = () => 0): Promise<void> {
  return inBatches(from, to, (batch) =>
    table.batchSet(batch.map((i) => ({
      hashKey: QUEUE,
      sortKey: sortKeyOf(i),
      value: valueOf(i, VALUE_BYTES),
      ...ttl() > 0 ? { ttl: ttl() } : {},
    }))));
}

/** Each read passes over the rows that are gone, or ends just before them. */
function readsOf(table: Table, gone: number): Record<string, () => Promise<unknown>> {
  const first = async (options: object) => {
    for await (const row of table.scan(QUEUE, { ...options, batchSize: 1 })) return row;
    throw new Error("The scan found no row");
  };
  const [start, stop] = [sortKeyOf(LIVE_ROWS), sortKeyOf(LIVE_ROWS + gone)];
  return {
    "head": () => table.multiGet(QUEUE, { start, countMax: 1 }),
    "scan": () => first({ start }),
    "reverse scan": () => table.multiGet(QUEUE, { stop, countMax: 1, reverse: true }),
  };
}

/** The median latency of each kind of read. */
async function measure(table: Table, gone: number, reads = READS): Promise<Record<string, number>> {
  const results: Record<string, number> = {};
  for (const [name, read] of Object.entries(readsOf(table, gone))) {
    const latencies: number[] = [];
    while (latencies.length < reads) {
      const startedAt = performance.now();
      await read();
      latencies.push(performance.now() - startedAt);
    }
    results[`${name}, ms`] = Number(latencies.sort((a, b) => a - b)[reads >> 1]!.toFixed(1));
  }
  return results;
}

/** See the file comment. */
export async function measureTombstones(gone: number): Promise<void> {
  await withCluster({ replicas: 1, settings: SETTINGS }, async (cluster) => {
    await using client = openCluster({ meta: cluster.metas, timeoutMs: 900_000 });
    const end = LIVE_ROWS + gone;
    const results: object[] = [];
    const create = async (name: string) => {
      await cluster.createTable(name, 1, 1);
      const table = client.table(name);
      await fill(table, 0, LIVE_ROWS);
      await fill(table, end, end + LIVE_ROWS);
      return table;
    };
    const report = (result: object) => {
      results.push(result);
      console.error(JSON.stringify(result));
    };
    const watch = async (rows: string, table: Table) => {
      const { tableId } = await client.admin.tableConfig(rows);
      const files = new RegExp(`^${tableId}\\.0/data\\.\\d+/`);
      const storedBytes = () => bytesIn(`${cluster.dir}/r1/data/replicas`, files);
      const startedAt = performance.now();
      report({ rows, when: "first read", ...await measure(table, gone, 1) });
      const next = await measure(table, gone);
      report({ rows, when: `next reads, ${Math.round(storedBytes() / MIB)} MiB left`, ...next });
      while (storedBytes() > RECLAIMED_BYTES) await pause(500);
      const when = `reclaimed after ${Math.round((performance.now() - startedAt) / 1000)} s`;
      report({ rows, when, ...await measure(table, gone) });
    };

    const fresh = await create("fresh");
    for (let warmUp = 0; warmUp < 7; warmUp++) await measure(fresh, gone);
    report({ rows: "none", when: "", ...await measure(fresh, gone) });

    const deleted = await create("deleted");
    const startedAt = performance.now();
    await fill(deleted, LIVE_ROWS, end);
    const fillMs = performance.now() - startedAt;
    await inBatches(LIVE_ROWS, end, (batch) => deleted.multiDel(QUEUE, batch.map(sortKeyOf)));
    await watch("deleted", deleted);

    // All of them expire in the same second, which is the worst case.
    const expired = await create("expired");
    const expiresAt = Date.now() + 1.2 * fillMs;
    await fill(
      expired,
      LIVE_ROWS,
      end,
      () => Math.max(1, Math.ceil((expiresAt - Date.now()) / 1000)),
    );
    await pause(Math.max(0, expiresAt - Date.now()) + 2000);
    await watch("expired", expired);
    console.table(results);
  });
}

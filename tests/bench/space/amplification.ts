// One server and one kvrocks each take the same rows in scattered order, then as many random overwrites. Bytes written (as the
// kernel counts them, less writes that were cancelled) and bytes on disk are divided by the bytes of keys and values.

import { startKvrocks } from "../../../roles/tools/bench/peers/kvrocks_server.ts";
import { RespClient } from "../../../roles/tools/bench/peers/resp_client.ts";
import { Prng } from "../../../src/base/prng.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { withCluster } from "../../support/harness.ts";
import { bytesIn, KEY_BYTES, keyOf, MIB, PARTITIONS, pause, SETTINGS, valueOf } from "./common.ts";

interface Store {
  readonly name: string;
  readonly pid: number;
  readonly dir: string;
  /** Writes what is in memory to table files, so that neither store is measured with work left over. */
  flush(): Promise<unknown>;
  write(rows: readonly (readonly [key: string, value: Uint8Array])[]): Promise<unknown>;
}

const WRITERS = 8;
const BATCH_BYTES = 100_000;

/** See the file comment. */
export async function measureAmplification(rows: number, valueBytes: number): Promise<void> {
  const results: object[] = [];
  await withCluster({ replicas: 1, settings: SETTINGS }, async (cluster) => {
    await cluster.createTable("t", PARTITIONS, 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 120_000 });
    const table = client.table("t");
    try {
      const store: Store = {
        name: "pegasus",
        pid: cluster.pidOf("r1"),
        dir: `${cluster.dir}/r1/data`,
        flush: () => client.admin.remoteCommand(cluster.addressOf("r1"), "checkpoint", []),
        write: (all) =>
          table.batchSet(all.map(([hashKey, value]) => ({ hashKey, sortKey: "", value }))),
      };
      results.push(...await measure(store, rows, valueBytes));
    } finally {
      await client.close();
    }
  });
  const kvrocks = await startKvrocks("single");
  try {
    const redis = await RespClient.connect(kvrocks.addresses[0]!);
    const [, dir] = await redis.command("CONFIG", "GET", "dir") as Uint8Array[];
    const store: Store = {
      name: kvrocks.description.split(",")[0]!,
      pid: kvrocks.pids[0]!,
      dir: new TextDecoder().decode(dir),
      flush: () => redis.command("FLUSHMEMTABLE"),
      write: (all) => Promise.all(all.map((row) => redis.command("SET", ...row))),
    };
    results.push(...await measure(store, rows, valueBytes));
    redis.close();
  } finally {
    await kvrocks.stop();
  }
  console.table(results);
}

async function measure(store: Store, rows: number, valueBytes: number): Promise<object[]> {
  const random = new Prng("overwrites");
  const batchRows = Math.max(1, Math.min(500, Math.floor(BATCH_BYTES / valueBytes)));
  const ratio = (bytes: number) => Number((bytes / (rows * (KEY_BYTES + valueBytes))).toFixed(2));
  const results = [];
  for (const phase of ["fill", "overwrite"]) {
    const before = writtenBy(store.pid);
    let next = 0;
    await Promise.all(Array.from({ length: WRITERS }, async () => {
      while (next < rows) {
        await store.write(Array.from({ length: Math.min(batchRows, rows - next) }, () => {
          const i = next++;
          return [
            keyOf(phase === "fill" ? i : random.below(rows)),
            valueOf(i, valueBytes),
          ] as const;
        }));
      }
    }));
    await store.flush();
    for (let last = -Infinity; writtenBy(store.pid) - last > MIB; await pause(5000)) {
      last = writtenBy(store.pid);
    }
    results.push({
      store: store.name,
      phase,
      written: ratio(writtenBy(store.pid) - before),
      "table files": ratio(bytesIn(store.dir, /\.(ldb|sst)$/)),
      "all files": ratio(bytesIn(store.dir)),
    });
    console.error(JSON.stringify(results.at(-1)));
  }
  return results;
}

function writtenBy(pid: number): number {
  const text = Deno.readTextFileSync(`/proc/${pid}/io`);
  const field = (name: string) => Number(new RegExp(`^${name}: (\\d+)`, "m").exec(text)![1]);
  return field("write_bytes") - field("cancelled_write_bytes");
}

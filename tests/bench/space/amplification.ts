// One server and one kvrocks each take the same rows in scattered order, then as many random overwrites. Bytes written (as the
// kernel counts them, less writes that were cancelled) and bytes on disk are divided by the bytes of keys and values.
// For pegasus they are also broken down by the kind of file.

import { readdirSync, statSync } from "node:fs";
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
  /** Bytes that were written so far, by kind of file. */
  parts?(): Record<string, number>;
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
    using files = watchFiles(`${cluster.dir}/r1`);
    try {
      const store: Store = {
        name: "pegasus",
        parts: files.parts,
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
    const [before, partsBefore] = [writtenBy(store.pid), store.parts?.() ?? {}];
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
    const parts = Object.entries(store.parts?.() ?? {})
      .map(([name, bytes]) => [name, bytes - partsBefore[name]!] as const);
    const rest = parts.reduce((rest, [, bytes]) => rest - bytes, writtenBy(store.pid) - before);
    if (parts.length > 0) parts.push(["engine", rest]);
    results.push({
      store: store.name,
      phase,
      written: ratio(writtenBy(store.pid) - before),
      ...Object.fromEntries(parts.map(([name, bytes]) => [name, ratio(bytes)])),
      "table files": ratio(bytesIn(store.dir, /\.(ldb|sst)$/)),
      "all files": ratio(bytesIn(store.dir)),
    });
    console.error(JSON.stringify(results.at(-1)));
  }
  return results;
}

/** Follows the sizes of log segments, which come and go. */
function watchFiles(dir: string) {
  const sizes = new Map<string, number>();
  const paths = (pattern: RegExp) =>
    readdirSync(dir, { recursive: true, encoding: "utf8" }).filter((path) => pattern.test(path));
  const look = () => {
    for (const path of paths(/\/log\.\d+$/)) {
      const size = statSync(`${dir}/${path}`, { throwIfNoEntry: false })?.size;
      if (size !== undefined) sizes.set(path, size);
    }
  };
  const timer = setInterval(look, 200);
  const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0);
  const parts = () => {
    look();
    const logs = (isPrivate: boolean) =>
      sum(
        [...sizes].filter(([path]) => path.includes("replicas/") === isPrivate).map(([, n]) => n),
      );
    return {
      "shared log": logs(false),
      "private logs": logs(true),
    };
  };
  return { parts, [Symbol.dispose]: () => clearInterval(timer) };
}

function writtenBy(pid: number): number {
  const text = Deno.readTextFileSync(`/proc/${pid}/io`);
  const field = (name: string) => Number(new RegExp(`^${name}: (\\d+)`, "m").exec(text)![1]);
  return field("write_bytes") - field("cancelled_write_bytes");
}

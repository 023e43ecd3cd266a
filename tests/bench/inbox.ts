// The operations of a mail inbox on three replicas: concurrent deliveries to one user beside `cluster.write`, and rows over
// HTTP beside etcd's HTTP gateway. docs/reference/benchmarks.md, "An inbox".
//
//   deno run -A tests/bench/inbox.ts

import { startEtcd } from "../../roles/tools/bench/peers/etcd_servers.ts";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import { withProxy } from "../support/proxy.ts";
import { cpuUs } from "./cpu_time.ts";
import { median } from "./median.ts";
import { Onebox } from "./onebox.ts";

const ROUNDS = 3;
const SECONDS = 2;

interface Contender {
  readonly name: string;
  readonly pids: readonly number[];
  /** Runs for about {@link SECONDS}, and returns the number of operations. */
  run(): Promise<number>;
}

/** Alternates the contenders, and prints the medians of the rounds after the first. */
async function compare(title: string, contenders: readonly Contender[]): Promise<void> {
  const rounds = contenders.map(() => ({ rates: [] as number[], cpu: [] as number[] }));
  for (let round = 0; round <= ROUNDS; round++) {
    for (const [i, { pids, run }] of contenders.entries()) {
      const [startedAt, before] = [performance.now(), cpuUs(pids)];
      const count = await run();
      if (round === 0) continue;
      rounds[i].rates.push(count * 1000 / (performance.now() - startedAt));
      rounds[i].cpu.push((cpuUs(pids) - before) / count);
    }
  }
  for (const [i, { rates, cpu }] of rounds.entries()) {
    const [rate, us] = [rates, cpu].map((values) => Math.round(median(values)));
    console.log(`${title}, ${contenders[i].name}: ${rate} op/s, ${us} µs of CPU time each`);
  }
}

async function deliver(once: (id: string) => Promise<unknown>): Promise<number> {
  const end = performance.now() + SECONDS * 1000;
  let count = 0;
  await Promise.all(Array.from({ length: 32 }, async () => {
    for (; performance.now() < end; count++) await once(crypto.randomUUID());
  }));
  return count;
}

function byTransact(cluster: Cluster, id: string): Promise<void> {
  return cluster.transact(async (transaction) => {
    const rows = transaction.table("temp");
    if (await rows.get(`message:${id}`, "ada")) return;
    rows.set(`message:${id}`, "ada", "");
    rows.set("inbox:ada", id, "hello");
    rows.incr("unread:ada", "");
  });
}

function byWrite(cluster: Cluster, id: string): Promise<void> {
  const [table, checks] = ["temp", [{ sortKey: "ada", type: "not_exist" as const }]];
  return cluster.write([
    { table, hashKey: `message:${id}`, checks, changes: [{ put: "ada", value: "" }] },
    { table, hashKey: "inbox:ada", changes: [{ put: id, value: "hello" }] },
    { table, hashKey: "unread:ada", changes: [{ incr: "" }] },
  ]);
}

async function python(store: string, address: string, operation: string): Promise<number> {
  const script = new URL("http_rows.py", import.meta.url).pathname;
  const args = [script, store, address, operation, String(SECONDS)];
  const { success, stdout } = await new Deno.Command("python3", { args, stderr: "inherit" })
    .output();
  if (!success) throw new Error(`The ${operation} requests to ${store} failed`);
  return Number(new TextDecoder().decode(stdout));
}

await using onebox = await Onebox.start();
await using cluster = openCluster({ meta: [onebox.meta], timeoutMs: 60_000 });
const replicas = onebox.pidsOf("replica");
await compare(
  "32 deliveries to one user",
  [byTransact, byWrite].map((once) => ({
    name: once === byWrite ? "write" : "transact",
    pids: [Deno.pid, ...replicas],
    run: () => deliver((id) => once(cluster, id)),
  })),
);

const etcd = await startEtcd("replicated");
try {
  await withProxy({ onebox: [onebox.meta] }, [], async ({ http, pid }) => {
    const stores = [
      { name: "pegasus", pids: [pid, ...replicas], address: new URL(http).host },
      { name: "etcd", pids: etcd.pids, address: etcd.addresses[0] },
    ];
    for (const operation of ["set", "get", "range"]) {
      await compare(
        `HTTP ${operation}`,
        stores.map((store) => ({
          ...store,
          run: () => python(store.name, store.address, operation),
        })),
      );
    }
  });
} finally {
  await etcd.stop();
}

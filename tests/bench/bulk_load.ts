// What a bulk load takes, beside `import` of the same rows and beside Redis' mass insertion, and what readers notice of
// each: a cluster of its own, then a Redis of its own. tests/bench/README.md.
// Run: deno run -A tests/bench/bulk_load.ts [rows] [rows for import] [bytes of a value]

import { openCluster, type Table } from "../../src/client/mod.ts";
import { LatencyHistogram } from "../../roles/tools/bench/latency_histogram.ts";
import { startRedis } from "../../roles/tools/bench/peers/redis_servers.ts";
import { RespClient } from "../../roles/tools/bench/peers/resp_client.ts";
import { MARK } from "../../storage/objects/directory_store.ts";
import { withCluster } from "../support/harness.ts";

const [rows = 1_000_000, importRows = 100_000, valueBytes = 100] = Deno.args.map(Number);
const PARTITIONS = 8;
const READERS = 4;
const READ_ROWS = 10_000;
/** Between two gets of a reader, ms: readers shall notice others, and not be the load. */
const PAUSE_MS = 5;
const QUIET_MS = 10_000;
const PROGRAM = new URL("../../roles/main.ts", import.meta.url).pathname;

/** Gets rows that are there, while something else happens. */
async function whileReading<T>(
  name: string,
  get: (key: string) => Promise<unknown>,
  work: () => Promise<T>,
): Promise<T> {
  const times = new LatencyHistogram();
  let isOver = false;
  const reader = async (first: number) => {
    for (let i = first; !isOver; i = (i + 7919) % READ_ROWS) {
      const since = performance.now();
      if (!(await get(`base${i}`))) throw new Error(`"base${i}" is missing`);
      times.record(Math.round((performance.now() - since) * 1000));
      await sleep(PAUSE_MS);
    }
  };
  const readers = Promise.all(Array.from({ length: READERS }, (_, i) => reader(i)));
  const result = await Promise.race([work(), readers.then(() => Promise.reject(new Error()))])
    .finally(() => isOver = true);
  await readers;
  const [p50, p99] = [50, 99].map((percent) => (times.percentile(percent) / 1000).toFixed(1));
  console.log(`  gets meanwhile: P50 ${p50} ms, P99 ${p99} ms, ${times.count} of them (${name})`);
  return result;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Does something with rows, and tells how fast it was. */
async function timed(name: string, count: number, work: () => Promise<void>): Promise<void> {
  const since = performance.now();
  await work();
  const seconds = (performance.now() - since) / 1000;
  const load = Deno.loadavg()[0]!.toFixed(0);
  const rate = Math.round(count / seconds);
  console.log(`${name}: ${count} rows in ${seconds.toFixed(1)} s, ${rate} rows/s (load ${load})`);
}

async function run(command: string, args: readonly string[], stdin = ""): Promise<string> {
  const child = new Deno.Command(command, {
    args: [...args],
    stdin: stdin === "" ? "null" : "piped",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const fed = stdin === "" ? undefined : (await Deno.open(stdin)).readable.pipeTo(child.stdin);
  const { code, stdout, stderr } = await child.output();
  await fed;
  const text = new TextDecoder().decode(stdout);
  if (code === 0) return text;
  throw new Error(`${command} ended with ${code}: ${text}${new TextDecoder().decode(stderr)}`);
}

function program(...args: string[]): Promise<string> {
  return run(Deno.execPath(), ["run", "-A", PROGRAM, ...args]);
}

/** Writes lines for many rows, each with a value that compresses as little as text in base64 does. */
async function writeRows(
  path: string,
  count: number,
  line: (key: string, value: string) => string,
): Promise<void> {
  using file = await Deno.open(path, { write: true, create: true });
  const writer = file.writable.getWriter();
  const random = new Uint8Array(Math.ceil(valueBytes * 3 / 4));
  for (let i = 0; i < count;) {
    let text = "";
    for (const end = Math.min(count, i + 5000); i < end; i++) {
      const value = crypto.getRandomValues(random).toBase64().slice(0, valueBytes);
      text += line(`user${i}`, value);
    }
    await writer.write(new TextEncoder().encode(text));
  }
  writer.releaseLock();
}

function toJson(key: string, value: string): string {
  return `${JSON.stringify({ hash_key: key, value })}\n`;
}

function toResp(key: string, value: string): string {
  return `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${value.length}\r\n${value}\r\n`;
}

async function fill(table: Table): Promise<void> {
  const value = "v".repeat(valueBytes);
  for (let i = 0; i < READ_ROWS; i += 100) {
    await Promise.all(Array.from({ length: 100 }, (_, n) => table.set(`base${i + n}`, "", value)));
  }
}

async function measurePegasus(dir: string): Promise<void> {
  await Deno.writeTextFile(`${dir}/${MARK}`, "");
  await Deno.writeTextFile(`${dir}/stores.toml`, `[shelf]\nurl = "file://${dir}"\n`);
  await writeRows(`${dir}/rows.jsonl`, rows, toJson);
  await writeRows(`${dir}/few.jsonl`, importRows, toJson);
  const settings = { "backup-stores": `${dir}/stores.toml`, "log-level": "info" };
  await withCluster({ settings }, async (cluster) => {
    const client = openCluster({ meta: cluster.metas, timeoutMs: 30_000 });
    for (const name of ["loaded", "imported"]) await cluster.createTable(name, PARTITIONS, 3);
    const [loaded, imported] = [client.table("loaded"), client.table("imported")];
    await fill(loaded);
    await fill(imported);
    await whileReading("nothing else", (key) => loaded.get(key, ""), () => sleep(QUIET_MS));
    const files = ["--input", `${dir}/rows.jsonl`, "--output", `${dir}/bulk/set`];
    await whileReading(
      "bulk make",
      (key) => loaded.get(key, ""),
      () =>
        timed("bulk make", rows, async () => {
          await program("bulk", "make", ...files, "--partitions", String(PARTITIONS));
        }),
    );
    await whileReading(
      "bulk_load",
      (key) => loaded.get(key, ""),
      () =>
        timed("bulk_load", rows, async () => {
          const from = { store: "shelf", folder: "set", replace: false };
          let status = await client.admin.bulkLoad("loaded", "start", from);
          while (status.endedAt === 0) {
            await sleep(100);
            status = await client.admin.bulkLoad("loaded", "query");
          }
          if (status.state !== "succeeded") throw new Error(status.detail);
        }),
    );
    await whileReading(
      "import",
      (key) => imported.get(key, ""),
      () =>
        timed("import", importRows, async () => {
          const words = `use imported; import ${dir}/few.jsonl`;
          await program("shell", "--meta", cluster.metas[0]!, "-e", words);
        }),
    );
    await client.close();
  });
}

async function measureRedis(dir: string): Promise<void> {
  await writeRows(`${dir}/rows.resp`, rows, toResp);
  const redis = await startRedis("replicated");
  const client = await RespClient.connect(redis.addresses[0]!);
  try {
    const value = "v".repeat(valueBytes);
    for (let i = 0; i < READ_ROWS; i++) await client.command("SET", `base${i}`, value);
    const get = (key: string) => client.command("GET", key);
    await whileReading("Redis, nothing else", get, () => sleep(QUIET_MS));
    await whileReading(
      "Redis, mass insertion",
      get,
      () =>
        timed("redis-cli --pipe, 2 replicas, appendfsync always", rows, async () => {
          const port = redis.addresses[0]!.split(":")[1]!;
          const said = await run("redis-cli", ["-p", port, "--pipe"], `${dir}/rows.resp`);
          if (!said.includes(`errors: 0, replies: ${rows}`)) throw new Error(said);
          // Here, too, three servers have all of them then.
          await client.command("SET", "last", value);
          await client.command("WAIT", "2", "0");
        }),
    );
  } finally {
    client.close();
    await redis.stop();
  }
}

const dir = await Deno.makeTempDir({ prefix: "pegasus-bulk-bench." });
try {
  await measurePegasus(dir);
  await measureRedis(dir);
} finally {
  await Deno.remove(dir, { recursive: true });
}

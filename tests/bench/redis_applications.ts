// The servers' CPU time for the command patterns of applications that keep their primary data in Redis, on a default onebox.
// The results are in docs/reference/benchmarks.md, "Redis applications".

import { Prng } from "../../src/base/prng.ts";
import { flagsOrExit } from "../support/flags.ts";
import { reserveAddress } from "../support/ports.ts";
import { ROOT, run, withPrevious } from "../support/previous_version.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";
import { cpuUs } from "./cpu_time.ts";
import { startSyncingRedis } from "./queues/round.ts";

const { flags } = flagsOrExit({
  summary:
    "Measures the command patterns of a feature store, a file server and a forum. Needs Linux.",
  flags: {
    "--only": { value: "PATTERN", help: "the patterns whose title matches (all)" },
    "--rounds": { value: "N", help: "rounds after the warm-up, of which the median counts (3)" },
    "--release": { value: "COMMIT", help: "also measure this release" },
    "--redis": { value: "", help: "also measure redis-server with appendfsync always" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a command failed; 2 wrong flags.",
});

const ENTITIES = 10_000;
const FIELDS = Array.from({ length: 11 }, (_, i) => `f${String(i).padStart(3, "0")}`);
const entity = (i) => `features:driver_id:${String(i).padStart(20, "0")}:rides`;
const times = (length, make) => Array.from({ length }, (_, i) => make(i));
let serial = 1_000_000;

async function pipeline(client, lines) {
  await client.send(...lines);
  for (const line of lines) {
    const reply = await client.hear();
    if (/(^| )-[A-Z]/.test(reply)) throw new Error(`${line.slice(0, 100)}: ${reply}`);
  }
}

async function writeFeatures(client) {
  const row = FIELDS.map((field) => `${field} ${++serial}`).join(" ");
  await pipeline(client, times(ENTITIES, (i) => `HMGET ${entity(i)} ${FIELDS[0]}`));
  await pipeline(client, times(ENTITIES, (i) => `HSET ${entity(i)} ${row}`));
}

function readFeatures(client, draw) {
  return pipeline(client, times(100, () => `HMGET ${entity(draw(ENTITIES))} ${FIELDS.join(" ")}`));
}

async function createFile(client, draw) {
  const [directory, name] = [`/photos/d${draw(20)}`, `${++serial}.jpg`];
  const path = `${directory}/${name}`;
  const lookups = [path, path, path, directory, directory].map((key) => `GET ${key}`);
  const writes = [`SET ${path} ${"e".repeat(200)}`, `ZADD ${directory}:list NX 0 ${name}`];
  for (const line of [...lookups, ...writes]) await pipeline(client, [line]);
}

function indexWords(client, draw) {
  const text = ++serial;
  const words = new Set(times(80, () => Math.floor(5000 ** (draw(1e6) / 1e6))));
  const lines = [...words].flatMap((word) => [
    `ZADD word:${word} 1 ${text}`,
    `ZADD text:${text} 1 ${word}`,
  ]);
  return pipeline(client, ["MULTI", ...lines, "EXEC"]);
}

async function fillTopics(client) {
  for (let first = 0; first < 20_000; first += 1000) {
    const members = (step) => times(1000 / step, (i) => `${first + i * step} `.repeat(2)).join("");
    await pipeline(client, [`ZADD category ${members(1)}`, `ZADD tag ${members(4)}`]);
  }
}

function filterPage(client) {
  const key = `scratch:${++serial}`;
  const using = (line) => [`ZINTERSTORE ${key} 2 category tag`, line, `DEL ${key}`];
  return pipeline(client, [...using(`ZRANGE ${key} 0 19 REV`), ...using(`ZCARD ${key}`)]);
}

const PATTERNS = [
  { title: "Feature write: 10,000 hashes of 11 fields", operation: writeFeatures, count: 1 },
  {
    title: "Feature read: 100 hashes",
    operation: readFeatures,
    prepare: writeFeatures,
    count: 150,
  },
  {
    title: "File creation: 7 round trips, 16 clients",
    operation: createFile,
    count: 20,
    clients: 16,
  },
  { title: "Word index: about 120 `ZADD` in one `MULTI`", operation: indexWords, count: 20 },
  {
    title: "Filtered page: two `ZINTERSTORE` with 5,000 results",
    operation: filterPage,
    prepare: fillTopics,
    count: 2,
  },
].filter(({ title }) => title.match(flags.get("--only") ?? ""));

const median = (values) => Number(values.sort((a, b) => a - b)[values.length >> 1].toPrecision(3));

/** Returns a cell for each pattern. */
async function measure(address: string, pids: readonly number[]): Promise<string[]> {
  const cells = [];
  for (const { title, operation, prepare, count, clients = 1 } of PATTERNS) {
    console.error(title);
    const random = new Prng(title);
    const draw = (below) => Math.floor(random.float() * below);
    const all = await Promise.all(times(clients, () => RawClient.connect(address)));
    await prepare?.(all[0]);
    const [cpu, elapsed] = [[], []];
    for (let round = 0; round <= Number(flags.get("--rounds") ?? 3); round++) {
      const [before, startedAt] = [cpuUs(pids), performance.now()];
      await Promise.all(all.map(async (client) => {
        for (let i = 0; i < count; i++) await operation(client, draw);
      }));
      if (round === 0) continue;
      cpu.push((cpuUs(pids) - before) / 1000 / count / clients);
      elapsed.push((performance.now() - startedAt) / count / clients);
    }
    for (const client of all) client[Symbol.dispose]();
    cells.push(`${median(cpu)} (${median(elapsed)})`);
  }
  return cells;
}

async function measureOnebox(program: string): Promise<string[]> {
  const [directory, address] = [await Deno.makeTempDir(), reserveAddress()];
  const onebox = (...words) => run(program, "onebox", ...words, `--dir=${directory}/box`);
  try {
    await onebox("start", "--detach", "--port-base=0", `--redis=${address}`);
    const { servers } = JSON.parse(await Deno.readTextFile(`${directory}/box/onebox.json`));
    return await measure(address, servers.map(({ pid }) => pid));
  } finally {
    await onebox("stop").finally(() => Deno.remove(directory, { recursive: true }));
  }
}

async function measureRedis(): Promise<string[]> {
  const redis = await startSyncingRedis();
  try {
    using client = await RawClient.connect(redis.addresses[0]);
    const pid = Number(/process_id:(\d+)/.exec(await client.say("INFO server"))[1]);
    return await measure(redis.addresses[0], [pid]);
  } finally {
    await redis.stop();
  }
}

const columns = new Map([["pegasus", await measureOnebox(ROOT)]]);
const release = flags.get("--release");
if (release !== undefined) {
  await withPrevious(
    async (_, old) => void columns.set(release, await measureOnebox(old)),
    release,
  );
}
if (flags.has("--redis")) columns.set("Redis", await measureRedis());
console.log("CPU time of all servers per operation in ms, with the elapsed time in parentheses\n");
console.log(
  `| Pattern | ${[...columns.keys()].join(" | ")} |\n| --- |${" --: |".repeat(columns.size)}`,
);
for (const [i, { title }] of PATTERNS.entries()) {
  console.log(`| ${title} | ${[...columns.values()].map((cells) => cells[i]).join(" | ")} |`);
}

// One round of BullMQ or Bull with default options; see round.ts. Usage: javascript_queues.mjs LIBRARY BACKLOG SECONDS ADDRESS...

import process from "node:process";

const [library, backlog, seconds, ...addresses] = process.argv.slice(2);
const [WORKERS, CONCURRENCY, BATCH] = [4, 8, 200];
const QUEUE = `jobs${process.pid}`;
const VERSIONS = { bullmq: "6.9.0", bull: "4.16.5", ioredis: "6.2.0" };
const load = (name) => import(`npm:${name}@${VERSIONS[name]}`);
const { Redis } = await load("ioredis");
const { default: Bull, Queue, Worker } = await load(library);

function connection(index) {
  const [host, port] = addresses[index % addresses.length].split(":");
  const address = { host, port: Number(port) };
  return library === "bull" ? address : new Redis({ ...address, maxRetriesPerRequest: null });
}

function startWorker(index) {
  const work = () => Promise.resolve();
  if (library === "bullmq") {
    return new Worker(QUEUE, work, { connection: connection(index), concurrency: CONCURRENCY });
  }
  const worker = new Bull(QUEUE, { redis: connection(index) });
  worker.process("job", CONCURRENCY, work);
  return worker;
}

const queue = library === "bullmq"
  ? new Queue(QUEUE, { connection: connection(0) })
  : new Bull(QUEUE, { redis: connection(0) });
let start = performance.now();
const rate = (jobs) => jobs * 1000 / (performance.now() - start);
for (let first = 0; first < backlog; first += BATCH) {
  const length = Math.min(BATCH, backlog - first);
  await queue.addBulk(Array.from({ length }, (_, i) => ({ name: "job", data: { n: first + i } })));
}
const added = rate(backlog);

let completed = 0;
start = performance.now();
await new Promise((resolve, reject) => {
  setTimeout(resolve, 1000 * seconds);
  for (let i = 0; i < WORKERS; i++) {
    startWorker(i).on("error", reject).on("failed", (_job, error) => reject(error))
      .on("completed", () => ++completed >= backlog && resolve());
  }
});
console.log(JSON.stringify({ version: VERSIONS[library], added, processed: rate(completed) }));
process.exit(0);

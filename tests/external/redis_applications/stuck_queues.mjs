// A backlog of BullMQ or Bull, and the manual's steps that free it. Usage: stuck_queues.mjs NAME URL JOBS JAVASCRIPT SHELL.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import process from "node:process";

const [name, url, count, javascript, shell] = process.argv.slice(2);
const jobs = Array.from(
  { length: Number(count) },
  (_, n) => ({ name: "__default__", data: { n } }),
);
const load = (library) => import(`npm:${library}`);
const connection = new (await load("ioredis@6.2.0")).Redis(url, { maxRetriesPerRequest: null });
const bullmq = name === "bullmq" ? await load("bullmq@6.9.0") : undefined;
const queue = bullmq
  ? new bullmq.Queue("mail", { connection })
  : new (await load("bull@4.16.5")).default("mail", url);
const REFUSED = /would examine more than|it writes more/;

async function until(condition) {
  while (!await condition()) await new Promise((resolve) => setTimeout(resolve, 20));
}

const [oldest] = await queue.addBulk(jobs);
await assert.rejects(oldest.remove(), REFUSED);
execFileSync("bash", ["-ec", shell]);
assert.equal(await queue.getWaitingCount(), 0);
assert.equal(await connection.exists(`bull:mail:${oldest.id}`), 0);
await (await queue.addBulk(jobs.slice(0, 1)))[0].remove();

const errors = [];
const worker = bullmq
  ? new bullmq.Worker("mail", async () => {}, { connection, concurrency: 8 })
  : queue;
if (!bullmq) void queue.process(8, async () => {});
for (const event of ["error", "failed"]) worker.on(event, (...all) => errors.push(...all));
await queue.addBulk(jobs);
await until(async () => await queue.getCompletedCount() === jobs.length);
const addRetained = () => queue.addBulk([{ ...jobs[0], opts: { removeOnComplete: 1 } }]);
await addRetained();
await until(() => errors.some((error) => REFUSED.test(error?.message)));
await new (async () => {}).constructor("queue", javascript)(queue);
assert.equal(await queue.getCompletedCount(), 0);
await addRetained();
await until(async () => await queue.getCompletedCount() === 1);
console.log("{}");
process.exit(0);

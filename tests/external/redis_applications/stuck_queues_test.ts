// Runs the steps of docs/operate/redis-queues.md on stuck queues. The limits and the batches are scaled down together.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { Redis } from "ioredis";
import { memoryOf } from "../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import { addDelayed, jobOf, MOVE_DUE } from "../../support/redis_backlog.ts";
import { needs } from "../../support/requirements.ts";
import { blocksOf } from "../../support/terminal.ts";
import { Gateway } from "../../unit/roles/redis/gateway.ts";
import { DENO, PYTHON, resultOf } from "./jobs.ts";

const PAGE = "docs/operate/redis-queues.md";
const [JOBS, BATCH] = [120, 25];
const here = (file) => fileURLToPath(new URL(file, import.meta.url));
const scaled = (text) => text.replace(/\b1000\b/, `${BATCH}`);

const SIDEKIQ = `
  require "sidekiq"; require "sidekiq/api"
  Sidekiq.redis = { url: ARGV[0], network_timeout: 60 }
  Sidekiq::Client.push_bulk("class" => "Send", "args" => [[1]] * ${JOBS})
  raise "no backlog" unless Sidekiq::Queue.new.size == ${JOBS}
  system("bash", "-ec", ARGV[1], exception: true)
  raise "jobs are left" unless Sidekiq::Queue.new.size == 0
  puts "{}"`;

/** Laravel and Dramatiq are not installed, so their keys and the calls of their scripts stand in for them. */
async function laravel(redis, free) {
  const [delayed, queue] = ["queues:default:delayed", "queues:default"];
  await addDelayed(redis, delayed, JOBS, 50);
  await redis.zadd(delayed, 4e9, "not due");
  await redis.zadd("queues:default:reserved", 1, "timed out");
  await assert.rejects(redis.eval(MOVE_DUE, 2, delayed, queue, 2e9), /would examine/);
  await free();
  const jobs = Array.from({ length: JOBS }, (_, i) => jobOf(i, 50));
  assert.deepEqual(await redis.lrange(queue, 0, -1), [...jobs, "timed out"]);
  assert.equal(await redis.llen("queues:default:notify"), JOBS + 1);
  assert.deepEqual(await redis.eval(MOVE_DUE, 2, delayed, queue, 4e9), ["not due"]);
}

async function dramatiq(redis, free) {
  const [dead, messages] = ["dramatiq:default.XQ", "dramatiq:default.XQ.msgs"];
  for (let id = 0; id <= JOBS; id++) {
    const ageMs = (id < JOBS ? 8 : 6) * 86_400_000;
    await Promise.all([redis.zadd(dead, Date.now() - ageMs, id), redis.hset(messages, id, "{}")]);
  }
  const expired = "return #redis.call('zrangebyscore', KEYS[1], 0, ARGV[1])";
  const maintain = () => redis.eval(expired, 1, dead, Date.now() - 7 * 86_400_000);
  await assert.rejects(maintain(), /would examine/);
  await free();
  assert.deepEqual([await maintain(), await redis.hkeys(messages)], [0, [`${JOBS}`]]);
}

Deno.test("the manual's steps free a stuck queue", needs("redis"), async (test) => {
  await using gateway = await Gateway.start();
  await gateway.connect();
  const memory = memoryOf(threadMemory);
  const usual = memory.limits;
  let database = 2;
  const step = (name, section, requirements, run, limits = { rows: JOBS / 2 }) => {
    const url = `redis://admin:admin%20password@${gateway.address}/${database++}`;
    const setup = scaled(blocksOf(PAGE, "Setup")[0]);
    const shell = [`REDIS_URL=${url}`, setup, ...blocksOf(PAGE, section), "echo {}"].join("\n");
    memory.limits = { ...usual, ...limits };
    return test.step({ name, ...needs(...requirements), fn: () => run(url, shell) });
  };
  for (const [i, name] of ["bullmq", "bull"].entries()) {
    const script = scaled(blocksOf(PAGE, "BullMQ and Bull", "js")[i]);
    await step(
      name,
      "BullMQ and Bull",
      [],
      (url, shell) =>
        resultOf(name, [...DENO, here("stuck_queues.mjs"), name, url, `${JOBS}`, script, shell]),
    );
  }
  const python = (name) => (url, shell) =>
    resultOf(name, [...PYTHON, here("stuck_queues.py"), name, url, `${JOBS}`, shell]);
  await step("RQ", "RQ", ["python-applications"], python("rq"), { changedBytes: 10_000 });
  await step("Celery", "Celery", ["python-applications"], python("celery"));
  await step(
    "Sidekiq",
    "Sidekiq",
    ["ruby-applications"],
    (url, shell) => resultOf("sidekiq", ["ruby", "-W0", "-e", SIDEKIQ, url, shell]),
  );
  for (const [name, story] of [["Laravel", laravel], ["Dramatiq", dramatiq]]) {
    await step(name, name, [], async (url, shell) => {
      const redis = new Redis(url);
      using _connection = { [Symbol.dispose]: () => redis.disconnect() };
      await story(redis, () => resultOf(name, ["bash", "-ec", shell]));
    });
  }
});

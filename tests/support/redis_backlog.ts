// The scripts that queue libraries run on a backlog, for tests and for the benchmark.

import assert from "node:assert/strict";

/** As Laravel's, which moves all due jobs before each pop, and returns them. */
export const MOVE_DUE = `
  local due = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
  if next(due) ~= nil then
    redis.call('zremrangebyrank', KEYS[1], 0, #due - 1)
    for i = 1, #due, 100 do redis.call('rpush', KEYS[2], unpack(due, i, math.min(i + 99, #due))) end
  end
  return due`;

export const jobOf = (i, bytes) => String(i).padStart(8, "0").padEnd(bytes, "m");

async function inBatches(count, size, send) {
  for (let at = 0; at < count; at += size) {
    await send(Array.from({ length: Math.min(size, count - at) }, (_, i) => at + i));
  }
}

/** Stores delayed jobs, whose scores are their numbers. */
export function addDelayed(redis, key, jobs, bytes) {
  const size = Math.min(2000, Math.ceil(1_000_000 / bytes));
  return inBatches(jobs, size, (ids) => redis.zadd(key, ids.flatMap((i) => [i, jobOf(i, bytes)])));
}

/** Moves the first `due` of some delayed jobs, and checks both keys. */
export async function moveDue(redis, delayed, ready, { jobs, due, bytes }, timed = (run) => run()) {
  const moved = await timed(() => redis.eval(MOVE_DUE, 2, delayed, ready, due - 1));
  assert.equal(moved.length, due);
  assert.ok(moved.every((job, i) => job === jobOf(i, bytes)), "the reply has the due jobs");
  assert.deepEqual([await redis.llen(ready), await redis.zcard(delayed)], [due, jobs - due]);
  assert.equal(await redis.lindex(ready, -1), jobOf(due - 1, bytes));
  assert.deepEqual(await redis.zrange(delayed, 0, 0), jobs > due ? [jobOf(due, bytes)] : []);
}

/** Runs `work` while a producer keeps changing the delayed jobs. The producer's writes may time out. */
export async function besideProducer(redis, delayed, work) {
  const producer = redis.duplicate();
  let isDone = false;
  const producing = (async () => {
    while (!isDone) {
      await producer.zadd(delayed, Date.now(), "next").catch(() => {});
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    await producer.zrem(delayed, "next").finally(() => producer.disconnect());
  })();
  return await work().finally(() => (isDone = true, producing));
}

/** Stores waiting and completed jobs as BullMQ does, without their hashes. */
export function addBacklog(redis, { waiting, completed }, jobs) {
  return inBatches(jobs, 5000, (ids) =>
    Promise.all([
      redis.lpush(waiting, ids),
      redis.zadd(completed, ids.flatMap((i) => [i, `old${i}`])),
    ]));
}

/** The calls of BullMQ's scripts on such a backlog, in this order: a title, the key, the script and its result. */
export function backlogScripts({ waiting, completed }, jobs) {
  return [
    ["Find the oldest job", waiting, "return redis.call('lpos', KEYS[1], '0')", jobs - 1],
    ["Remove the oldest job", waiting, "return redis.call('lrem', KEYS[1], 1, '0')", 1],
    [
      "Clean one job",
      waiting,
      "redis.call('lset', KEYS[1], -1, 'x') return redis.call('lrem', KEYS[1], 0, 'x')",
      1,
    ],
    [
      "List all jobs and delete the list",
      waiting,
      "local ids = redis.call('lrange', KEYS[1], 0, -1) redis.call('del', KEYS[1]) return #ids",
      jobs - 2,
    ],
    [
      "Keep 1,000 completed jobs",
      completed,
      `local old = redis.call('zrevrange', KEYS[1], 1000, -1)
       redis.call('zremrangebyrank', KEYS[1], 0, #old - 1) return redis.call('zcard', KEYS[1])`,
      1000,
    ],
  ];
}

// Realistic jobs of JavaScript libraries. Usage: javascript_jobs.mjs NAME URL TASKS. The last line of output has the
// versions and the time.

import assert from "node:assert/strict";
import process from "node:process";

const [name, url] = process.argv.slice(2);
const TASKS = Number(process.argv[4]);
const BULK = 100 + 2 * TASKS;
const range = (count) => [...Array(count).keys()];

/** Imports a package. The specifier is computed, so that a job downloads only its own packages. */
const versions = [];
function load(library, version) {
  versions.push(`${library} ${version}`);
  return import(`npm:${library}@${version}`);
}

async function until(condition) {
  while (!await condition()) await new Promise((resolve) => setTimeout(resolve, 20));
}

/** Each function sets a job up, and returns the part that is measured. */
const JOBS = {
  async clients() {
    const io = new (await load("ioredis", "6.2.0")).Redis(url);
    const node = await (await load("redis", "6.2.0")).createClient({ url }).connect();
    return async () => {
      const written = await io.multi(range(4 * BULK).map((i) => ["set", `key:${i}`, i])).exec();
      assert.deepEqual(written, range(4 * BULK).map(() => [null, "OK"]));
      const transaction = node.multi();
      for (const i of range(4 * BULK)) transaction.incr(`key:${i}`);
      assert.deepEqual(await transaction.dbSize().exec(), [
        ...range(4 * BULK).map((i) => i + 1),
        4 * BULK,
      ]);
    };
  },

  async keyv() {
    const { Keyv } = await load("keyv", "6.2.0");
    const store = new (await load("@keyv/redis", "6.2.0")).default(url);
    const keyv = new Keyv({ store, namespace: "app" });
    const keys = range(BULK).map((i) => `user:${i}`);
    return async () => {
      await keyv.setMany(keys.map((key, id) => ({ key, value: { id }, ttl: 600_000 })));
      assert.deepEqual(await keyv.getMany(keys), range(BULK).map((id) => ({ id })));
      await keyv.deleteMany(keys.slice(TASKS));
      assert.deepEqual(await keyv.hasMany(keys), range(BULK).map((i) => i < TASKS));
      await keyv.clear();
      assert.equal(await keyv.get(keys[0]), undefined);
    };
  },

  async "connect-redis"() {
    const client = await (await import("npm:redis@6.2.0")).createClient({ url }).connect();
    await import("npm:express-session@1.19.0");
    const store = new (await load("connect-redis", "11.0.0")).RedisStore({ client });
    const session = (id) => ({ id, cookie: { maxAge: 600_000 } });
    return async () => {
      await Promise.all(range(BULK).map((id) => store.set(`s${id}`, session(id))));
      await Promise.all(range(BULK).map((id) => store.touch(`s${id}`, session(id))));
      assert.deepEqual(await store.get("s7"), session(7));
      await store.destroy("s7");
      assert.equal((await store.all()).length, BULK - 1);
      await store.clear();
      assert.equal(await store.length(), 0);
    };
  },

  async bull() {
    const queue = new (await load("bull", "4.16.5")).default("mail", url);
    return async () => {
      await queue.addBulk(
        range(TASKS).map((n) => ({ data: { n }, opts: { delay: n % 20 === 0 ? 50 : 0 } })),
      );
      void queue.process(4, ({ data }) => Promise.resolve(2 * data.n));
      await until(async () => await queue.getCompletedCount() === TASKS);
      const results = (await queue.getCompleted()).map((job) => job.returnvalue / 2);
      assert.deepEqual(results.sort((a, b) => a - b), range(TASKS));
      await queue.addBulk(range(BULK).map((n) => ({ data: { n }, opts: { delay: 600_000 } })));
      assert.equal((await queue.clean(0, "completed")).length, TASKS);
      await queue.obliterate({ force: true });
      assert.equal(await queue.getDelayedCount(), 0);
    };
  },

  async bullmq() {
    const { Redis } = await import("npm:ioredis@6.2.0");
    const { FlowProducer, Queue, Worker } = await load("bullmq", "6.9.0");
    const connection = new Redis(url, { maxRetriesPerRequest: null });
    const queue = new Queue("mail", { connection });
    return async () => {
      await queue.addBulk(
        range(BULK).map((n) => ({ name: "later", data: n, opts: { delay: 600_000 } })),
      );
      assert.equal((await queue.getJobs(["delayed"])).length, BULK);
      const half = Math.ceil(TASKS / 2);
      await queue.addBulk(
        range(half).map((n) => ({ name: "send", data: n, opts: { attempts: 2 } })),
      );
      assert.equal((await queue.getJobs(["waiting"])).length, half);
      const children = range(TASKS - half - 1).map((n) => ({
        name: "part",
        queueName: "mail",
        data: n,
      }));
      const flow = await new FlowProducer({ connection })
        .add({ name: "sum", queueName: "mail", children });
      new Worker("mail", async (job) => {
        if (job.name === "send" && job.data % 50 === 0 && job.attemptsMade === 0) {
          throw new Error("retry");
        }
        if (job.name !== "sum") return job.data;
        return Object.values(await job.getChildrenValues()).reduce((a, b) => a + b);
      }, { connection, concurrency: 4 });
      await until(async () => await queue.getCompletedCount() === TASKS);
      assert.equal(
        (await queue.getJob(flow.job.id)).returnvalue,
        children.reduce((sum, { data }) => sum + data, 0),
      );
      await queue.obliterate({ force: true });
      assert.equal(await queue.getCompletedCount(), 0);
    };
  },
};

const job = await JOBS[name]();
const startedAt = performance.now();
await job();
console.log(JSON.stringify({ versions, ms: performance.now() - startedAt }));
process.exit(0);

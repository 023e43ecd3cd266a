// The backlog that the scripts of queue libraries can handle at the default timings, on servers with 8 GiB. The results are in
// docs/reference/benchmarks.md.

import { Redis } from "ioredis";
import { openCluster } from "../../src/client/mod.ts";
import { flagsOrExit } from "../support/flags.ts";
import { DEFAULT_TIMINGS, withCluster } from "../support/harness.ts";
import {
  addBacklog,
  addDelayed,
  backlogScripts,
  besideProducer,
  moveDue,
} from "../support/redis_backlog.ts";
import { Front } from "../support/redis_front.ts";
import { cpuUs } from "./cpu_time.ts";

const { flags } = flagsOrExit({
  summary:
    "Runs the scripts of queue libraries on a backlog, and watches for failovers. Needs Linux.",
  flags: {
    "--jobs": { value: "N", help: "Waiting and completed jobs (default 500000)" },
    "--megabytes": {
      value: "LIST",
      help: "Sizes of the due jobs, 2,400 bytes each (default 45,100)",
    },
    "--replicas": { value: "N", help: "Replica servers (default 3)" },
    "--patient": { value: "", help: "Raise the lease and the timeouts, for a loaded machine" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a partition was reconfigured; 2 wrong flags.",
});
const jobs = Number(flags.get("--jobs") ?? 500_000);
const replicas = Number(flags.get("--replicas") ?? 3);
const megabytes = (flags.get("--megabytes") ?? "45,100").split(",").map(Number);
const isPatient = flags.has("--patient");
const timings = isPatient ? { lease: "50s", grace: "55s", "prepare-timeout": "30s" } : {};
const settings = { ...DEFAULT_TIMINGS, ...timings, "memory-limit": "8GiB", "log-level": "info" };
const JOB_BYTES = 2400;

await withCluster({ replicas, settings }, async (cluster) => {
  await using client = openCluster({ meta: cluster.metas, timeoutMs: 60_000 });
  const envs = { "redis.types": "all", "redis.colocate": "bull:*:" };
  await client.admin.createTable("t", { partitionCount: 8, replicaCount: replicas, envs });
  await cluster.waitForTable("t", replicas);
  const timeout = isPatient ? ["--redis-timeout=60s"] : [];
  await using gateway = await new Front(cluster, [
    "--redis-tables=t",
    "--memory-limit=8GiB",
    "--log-level=error",
    ...timeout,
  ]).start();
  const redis = new Redis(gateway.address);
  using _connection = { [Symbol.dispose]: () => redis.disconnect() };
  const servers = Array.from({ length: replicas }, (_, i) => cluster.pidOf(`r${i + 1}`));
  const ballots = async () =>
    (await client.admin.tableConfig("t")).partitions.map(({ ballot }) => ballot);
  const before = await ballots();
  console.log(
    "| Script | Result | Time, ms | Gateway CPU, ms | Servers' CPU, ms |\n|-|-|-:|-:|-:|",
  );
  const measure = async (title, run) => {
    let figures = [];
    const timed = async (work) => {
      const now = () => [performance.now(), cpuUs([gateway.pid]) / 1000, cpuUs(servers) / 1000];
      // Compactions and the rank index would otherwise count.
      for (let used = Infinity, i = 0; used > 200 && i < 20; i++) {
        const earlier = now()[2];
        await new Promise((resolve) => setTimeout(resolve, 500));
        used = (now()[2] - earlier) * 4;
      }
      const start = now();
      return await work().finally(() => figures = now().map((ms, i) => Math.round(ms - start[i])));
    };
    const result = await run(timed).then(() => "OK", (error) => error.message.slice(0, 200));
    console.log(`| ${title} | ${result} | ${figures.join(" | ")} |`);
  };
  const keys = { waiting: "bull:mail:wait", completed: "bull:mail:completed" };
  await addBacklog(redis, keys, jobs);
  for (const [title, key, script, expected] of backlogScripts(keys, jobs)) {
    await measure(`${title}, ${jobs} jobs`, async (timed) => {
      const reply = await timed(() => redis.eval(script, 1, key));
      if (reply !== expected) throw new Error(`${reply} instead of ${expected}`);
    });
  }
  const sizes = megabytes.map((size) => [Math.floor(size * 1e6 / JOB_BYTES), JOB_BYTES]);
  for (const [due, bytes] of [...sizes, [Math.min(jobs, 190_000), 100]]) {
    await addDelayed(redis, "later", due + 100, bytes);
    const backlog = { jobs: due + 100, due, bytes };
    const title = `Move ${due} due jobs of ${bytes} bytes`;
    await measure(
      title,
      (timed) =>
        moveDue(
          redis,
          "later",
          "ready",
          backlog,
          (run) => timed(() => besideProducer(redis, "later", run)),
        ),
    );
    await redis.del("later", "ready");
  }
  const isStable = String(await ballots()) === String(before);
  console.log(`\n${isStable ? "No" : "A"} partition was reconfigured.`);
  if (!isStable) Deno.exitCode = 1;
});

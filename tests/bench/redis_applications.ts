// Times the jobs of real Redis libraries on a cluster of three servers and on one redis-server without persistence, in
// alternating runs. The results are in docs/develop/redis-compatibility.md, "Tested applications".

import { startRedis } from "../../roles/tools/bench/peers/redis_servers.ts";
import { type Job, JOBS, runJob } from "../external/redis_applications/jobs.ts";
import { flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import { withCluster } from "../support/harness.ts";
import { Front } from "../support/redis_front.ts";
import { unmet } from "../support/requirements.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";

const NAMES = JOBS.map(({ name }) => name);
const USAGE: Usage = {
  task: "bench:applications",
  summary: "Times the jobs of real Redis libraries on pegasus and on Redis.",
  flags: {
    "--only": { value: "A,B", help: `some of ${NAMES.join(", ")} (all)` },
    "--rounds": { value: "N", help: "runs of each job, of which the fastest counts (2)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a job failed; 2 wrong flags.",
};

const given = flagsOrExit(USAGE);
const names = given.flags.has("--only") ? namesOf(USAGE, given, "--only", NAMES) : NAMES;
const rounds = Number(given.flags.get("--rounds") ?? 2);

async function rowOf(job: Job, addresses: readonly string[]): Promise<string> {
  const fastest = addresses.map(() => Infinity);
  let libraries = "";
  for (let round = 0; round < rounds; round++) {
    for (const [i, address] of addresses.entries()) {
      using client = await RawClient.connect(address);
      await client.say("FLUSHDB");
      const { versions, ms } = await runJob(job, `redis://${address}/0`);
      fastest[i] = Math.min(fastest[i]!, ms);
      libraries = versions.join(", ");
    }
  }
  return `| ${libraries} | ${fastest.map((ms) => (ms / 1000).toFixed(2)).join(" | ")} |`;
}

const redis = await startRedis("single");
try {
  await withCluster({ replicas: 3 }, async (cluster) => {
    await cluster.probe.createTable("t", 8, 3, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 3);
    await using front = await new Front(cluster, ["--redis-tables=t"]).start();
    console.log("| Libraries | pegasus, s | Redis, s |\n| --- | --: | --: |");
    for (const job of JOBS.filter(({ name }) => names.includes(name))) {
      const missing = job.requirements.map(unmet).find((reason) => reason !== undefined);
      if (missing !== undefined) console.error(`${job.name}: ${missing}`);
      else console.log(await rowOf(job, [front.address, redis.addresses[0]!]));
    }
  });
} finally {
  await redis.stop();
}

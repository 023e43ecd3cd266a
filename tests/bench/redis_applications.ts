// Times the jobs of real Redis libraries on a onebox with default settings and on one redis-server without persistence, in
// alternating runs. The results are in docs/develop/redis-compatibility.md, "Tested applications".

import { freePorts } from "../../roles/tools/bench/peers/processes.ts";
import { startRedis } from "../../roles/tools/bench/peers/redis_servers.ts";
import { type Job, JOBS, runJob } from "../external/redis_applications/jobs.ts";
import { flagsOrExit, namesOf, type Usage } from "../support/flags.ts";
import { ROOT, run } from "../support/previous_version.ts";
import { unmet } from "../support/requirements.ts";
import { RawClient } from "../unit/redis/gateway/raw_client.ts";

const NAMES = JOBS.map(({ name }) => name);
const USAGE: Usage = {
  summary: "Times the jobs of real Redis libraries on pegasus and on Redis.",
  flags: {
    "--only": { value: "A,B", help: `some of ${NAMES.join(", ")} (all)` },
    "--rounds": { value: "N", help: "runs of each job, of which the fastest counts (2)" },
    "--tasks": { value: "N", help: "tasks that the workers of each queue process (50)" },
  },
  exitCodes: "Exit codes: 0 measured; 1 a job failed; 2 wrong flags.",
};

const given = flagsOrExit(USAGE);
const names = given.flags.has("--only") ? namesOf(USAGE, given, "--only", NAMES) : NAMES;
const rounds = Number(given.flags.get("--rounds") ?? 2);
const tasks = Number(given.flags.get("--tasks") ?? 50);

async function rowOf(job: Job, addresses: readonly [string, string]): Promise<string> {
  const fastest: [number, number] = [Infinity, Infinity];
  let libraries = "";
  for (let round = 0; round < rounds; round++) {
    for (const [i, address] of addresses.entries()) {
      using client = await RawClient.connect(address);
      await client.say("FLUSHDB");
      const { versions, ms } = await runJob(job, `redis://${address}/0`, tasks);
      fastest[i] = Math.min(fastest[i]!, ms);
      libraries = versions.join(", ");
    }
  }
  const [own, peer] = fastest;
  return `| ${libraries} | ${own.toFixed(0)} | ${peer.toFixed(0)} | ${(own / peer).toFixed(1)} |`;
}

const dir = Deno.makeTempDirSync({ prefix: "pegasus-applications-" });
const redis = await startRedis("single");
try {
  const gateway = `127.0.0.1:${(await freePorts(1))[0]}`;
  await run(
    ROOT,
    "onebox",
    "start",
    "--detach",
    "--dir",
    dir,
    "--port-base",
    "0",
    "--redis",
    gateway,
  );
  console.log(`${redis.description}; ${tasks} tasks\n`);
  console.log("| Libraries | pegasus, ms | Redis, ms | Ratio |\n| --- | --: | --: | --: |");
  for (const job of JOBS.filter(({ name }) => names.includes(name))) {
    const missing = job.requirements.map(unmet).find((reason) => reason !== undefined);
    if (missing !== undefined) console.error(`${job.name}: ${missing}`);
    else console.log(await rowOf(job, [gateway, redis.addresses[0]!]));
  }
} finally {
  await redis.stop();
  await run(ROOT, "onebox", "stop", "--dir", dir);
  Deno.removeSync(dir, { recursive: true });
}

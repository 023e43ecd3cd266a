// Programs that were written for one Redis server run unchanged on a default table: eight partitions, and no hash tags.

import { withCluster } from "../../support/harness.ts";
import { Front } from "../../support/redis_front.ts";
import { needs } from "../../support/requirements.ts";
import { IS_SOAK } from "../../support/soak.ts";
import { JOBS, runJob } from "./jobs.ts";

const TASKS = IS_SOAK ? 200 : 10;

Deno.test("Redis applications run unchanged, each in its own database", async (test) => {
  await withCluster({ replicas: 1 }, async (cluster) => {
    await cluster.probe.createTable("t", 8, 1, new Map([["redis.types", "all"]]));
    await cluster.waitForTable("t", 1);
    // The timeout is raised only because other tests share the machine.
    await using front = await new Front(cluster, ["--redis-tables=t", "--redis-timeout=60s"])
      .start();
    for (const [database, job] of JOBS.entries()) {
      const fn = async () => void await runJob(job, `redis://${front.address}/${database}`, TASKS);
      await test.step({ name: job.name, ...needs(...job.requirements), fn });
    }
  });
});

// Real Redis libraries with their default options: a onebox beside one Redis server that syncs every write.

import { freePorts } from "../../../roles/tools/bench/peers/processes.ts";
import { JOBS, runJob } from "../../external/redis_applications/jobs.ts";
import { RawClient } from "../../unit/redis/gateway/raw_client.ts";
import { Onebox } from "../onebox.ts";
import { missingFor, QUEUE_LIBRARIES, queueRound, startSyncingRedis } from "../queues/round.ts";
import { alternate, comparisonCells, type Extent, printHeader, printRow } from "./rounds.ts";

/** Jobs of tests/external/redis_applications that send one command at a time. */
const SEQUENTIAL = ["django", "rails", "connect-redis"];

export async function measureApplications(extent: Extent): Promise<void> {
  const gateway = `127.0.0.1:${(await freePorts(1))[0]}`;
  await using stack = new globalThis.AsyncDisposableStack();
  const redis = stack.adopt(await startSyncingRedis(), (it) => it.stop());
  stack.use(await Onebox.start(["--redis", gateway]));
  printHeader(["Library", "Unit"], ["pegasus", "Redis", "Ratio"]);
  const row = async (name: string, unit: string, rate: (address: string) => Promise<number>) => {
    const missing = missingFor(name);
    if (missing !== undefined) return console.error(`${name}: ${missing}`);
    const pairs = await alternate([gateway, redis.addresses[0]!], extent, rate);
    printRow(name, unit, ...comparisonCells(pairs));
  };
  for (const name of SEQUENTIAL) {
    await row(name, "runs/min", async (address) => {
      using client = await RawClient.connect(address);
      await client.say("FLUSHDB");
      const job = JOBS.find((each) => each.name === name)!;
      return 60_000 / (await runJob(job, `redis://${address}/0`, 50)).ms;
    });
  }
  for (const name of QUEUE_LIBRARIES) {
    const backlog = Math.ceil((name.startsWith("bull") ? 3000 : 300) * extent.scale);
    await row(
      name,
      "jobs/s",
      async (address) => (await queueRound(name, [address], { backlog, seconds: 10 })).processed,
    );
  }
}

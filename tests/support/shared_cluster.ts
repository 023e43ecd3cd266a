// One cluster for all tests of a file that inject no faults, because starting a cluster takes longer than most of them run.

import { openCluster } from "../../src/client/mod.ts";
import { type ClusterOptions, type TestCluster, withCluster } from "./harness.ts";

type Story = (cluster: TestCluster) => Promise<void>;

/** A cluster that runs until `finish` is called, with the error of a failed test if there is one. */
interface Running {
  readonly cluster: TestCluster;
  finish(error?: unknown): Promise<void>;
}

function start(options: ClusterOptions): Promise<Running> {
  return new Promise((started, failed) => {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const finish = (error?: unknown) => {
      if (error === undefined) resolve();
      else reject(error);
      return stopped;
    };
    const stopped = withCluster(options, (cluster) => {
      started({ cluster, finish });
      return promise;
    });
    stopped.catch(failed);
  });
}

async function dropTables({ metas }: TestCluster): Promise<void> {
  await using client = openCluster({ meta: metas, timeoutMs: 60_000 });
  const { tables } = await client.admin.listTables("available");
  for (const { name } of tables) await client.admin.dropTable(name);
}

/**
 * Returns a function that is used like `withCluster`, but keeps the cluster for the next test of the file. Call it at
 * the top level. Each test starts without tables, and the test after a failed one gets a new cluster.
 */
export function sharedCluster(options: ClusterOptions): (story: Story) => Promise<void> {
  let running: Running | undefined;
  Deno.test.afterAll(() => running?.finish());
  return async (story) => {
    if (running !== undefined) await dropTables(running.cluster);
    const { cluster, finish } = running ??= await start(options);
    try {
      await story(cluster);
    } catch (error) {
      running = undefined;
      await finish(error);
    }
  };
}

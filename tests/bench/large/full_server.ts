// One server with hundreds of large replicas, all of which are hard links to the same files.

import { pathsOf } from "../../../roles/tools/onebox/processes.ts";
import { inParallel, sleep } from "../../../src/base/async.ts";
import { EMPTY, utf8 } from "../../../src/base/bytes.ts";
import { openCluster } from "../../../src/client/mod.ts";
import { partitionIndexOf } from "../../../src/schema/key_format.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import { replicaPath } from "../../../storage/replicas/replica_dir.ts";
import { waitFor } from "../../support/wait.ts";
import { hashKeyOf } from "./dataset.ts";
import { measureStep } from "./resources.ts";
import { planCluster, type RigOptions, TABLE } from "./rig.ts";
import { Verifier } from "./verifier.ts";

const FLAGS = ["--shards=8", "--memory-limit=10GiB"];
const WAIT = { timeoutMs: 600_000 };

/** Returns a hash key of the dataset for each partition. */
function keysOfPartitions(count: number): string[] {
  const keys = new Map<number, string>();
  for (let i = 0; keys.size < count; i++) {
    keys.set(partitionIndexOf(utf8(hashKeyOf(i)), EMPTY, count), hashKeyOf(i));
  }
  return [...keys.values()];
}

/** Yields the figures of a start, of an idle period, of the first requests after it, and of a restart after a crash. */
export async function* measureFullServer(options: RigOptions, replicas: number) {
  const { dir, data, signal, timeoutMs, baselineSeconds } = options;
  const servers = planCluster(dir, 1, (name) => name === "r1" ? FLAGS : []);
  await using client = openCluster({ meta: servers.metas, timeoutMs });
  const table = client.table(TABLE);
  const keys = keysOfPartitions(replicas);
  const everywhere = (call: (key: string) => Promise<unknown>) =>
    inParallel(
      keys,
      16,
      (key) =>
        waitFor(
          `the partition of ${key}`,
          async () => signal.aborted || await call(key).catch(() => false),
          WAIT,
        ),
    );
  const start = async () => {
    await servers.start("r1");
    await everywhere((key) => table.get(key, ""));
  };
  const measure = async (step: string, run: () => Promise<object | void>) => {
    const result = await measureStep(servers, step, run);
    signal.throwIfAborted();
    return result;
  };
  try {
    await servers.startAll();
    await waitFor("the server", async () => (await client.admin.listNodes()).length === 1, WAIT);
    await client.admin.createTable(TABLE, { partitionCount: replicas, replicaCount: 1 });
    await everywhere((key) => table.set(key, "", "").then(() => true));
    const { partitions } = await client.admin.tableConfig(TABLE);
    await servers.stop("r1");
    console.error(`Linking ${replicas} replicas`);
    await inParallel(partitions, 4, async ({ partition }) => {
      signal.throwIfAborted();
      const disks = [pathsOf(dir, "r1").dataDir, `${dir}/r1/disk2`];
      await data.plant(
        disks.find((disk) => diskFiles.exists(replicaPath(disk, partition)))!,
        partition,
      );
    });
    yield await measure("full-start", start);
    yield await measure("full-idle", () => sleep(2000 * baselineSeconds, signal));
    const verifier = new Verifier(table, data, options.writesPerSecond);
    const endAt = performance.now() + 1000 * baselineSeconds;
    yield await measure(
      "full-requests",
      () => verifier.run(() => signal.aborted || performance.now() > endAt),
    );
    await servers.kill("r1");
    yield await measure("full-crash", start);
    await verifier.checkWritten();
  } finally {
    await servers.killAll();
  }
}

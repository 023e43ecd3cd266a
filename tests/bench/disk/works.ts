// What operators do with a table that is larger than memory, and what readers get meanwhile.

import { WORKS } from "../../../roles/tools/bench/large_works.ts";
import type { Target } from "../../../roles/tools/bench/workload.ts";
import { waitFor } from "../../../roles/tools/onebox/processes.ts";
import type { Cluster } from "../../../src/client/mod.ts";
import { atLeast } from "../suite/aims.ts";
import { lineOf, randomRows } from "./loads.ts";
import { type DiskPlan, recordsOf, secondsOf, type Tell } from "./plan.ts";

/** With what it is done. */
export interface WorksPlace {
  readonly cluster: Cluster;
  readonly table: string;
  /** Starts a server that has nothing yet. */
  readonly addServer: () => Promise<void>;
}

/** Does a work of `bench neighbours`, or has a new server learn the table. Backups go to the store `here`. */
export async function doWork(name: string, place: WorksPlace): Promise<void> {
  if (name === "learner") return await copyAll(place);
  const { cluster } = place;
  const table = cluster.table(place.table);
  await WORKS.find((work) => work.name === name)!
    .run({ cluster, table, size: 0, store: "here", storesFile: "" });
}

/** Does one work after the other, and tells what 32 readers got meanwhile. */
export async function measureWorks(
  target: Target,
  plan: DiskPlan,
  place: WorksPlace,
  tell: Tell,
): Promise<void> {
  const load = { records: recordsOf(plan), concurrency: 32, rate: 0, durationMs: 0 };
  const beside = async (name: string, work: () => Promise<unknown>) => {
    const reads = randomRows(target, "get", load);
    const running = reads.run(1e9, () => {});
    try {
      // They end by themselves when no server answers; then the work would be waited for in vain.
      const lost = running.then(() => Promise.reject(new Error(`${name}: no server answers`)));
      return { seconds: await secondsOf(() => Promise.race([work(), lost])), reads };
    } finally {
      reads.stop();
      await running;
    }
  };
  const pause = () => new Promise((resolve) => setTimeout(resolve, 1000 * plan.seconds));
  for (const name of ["backup", "learner", "split"]) {
    const alone = (await beside("nothing", pause)).reads.result();
    const { seconds, reads } = await beside(name, () => doWork(name, place));
    const share = reads.result().throughput / alone.throughput;
    tell(
      `gets beside a ${name}`,
      `${seconds.toFixed(1)} s: ${lineOf(reads.result())}; ${share.toFixed(2)} of those before`,
      [atLeast(0.5, "of those before"), share],
    );
  }
}

/** A new server learns every partition. */
async function copyAll({ cluster: { admin }, table, addServer }: WorksPlace): Promise<void> {
  await addServer();
  await admin.setReplicaCount(table, 2);
  const hasAll = async () =>
    (await admin.tableConfig(table)).partitions.every(({ secondaries }) => secondaries.length > 0);
  await waitFor(hasAll, Infinity, 100);
}

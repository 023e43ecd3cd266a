// The only copies of a table's partitions, each damaged in a file that names others: no server begins anew in their place,
// meta tells an operator of them, and local_export brings every row.

import assert from "node:assert/strict";
import { fromUtf8 } from "../../src/base/bytes.ts";
import { formatPartition } from "../../src/base/ids.ts";
import { openCluster } from "../../src/client/mod.ts";
import { ReplicaRescue } from "../../roles/offline/offline_rescue.ts";
import { pathsOf } from "../../roles/tools/onebox/processes.ts";
import { withCluster } from "../support/harness.ts";
import { waitFor } from "../support/wait.ts";

const ROWS = 3000;

/** What happens to the directory of each partition. */
const HARMS: readonly ((replica: string, engine: string) => void)[] = [
  (_replica, engine) => Deno.removeSync(`${engine}/CURRENT`),
  (_replica, engine) => shorten(firstIn(engine, "MANIFEST")),
  (replica) => shorten(`${replica}/manifest`),
];

/** Path of the first file whose name begins so. */
function firstIn(dir: string, start: string): string {
  const names = [...Deno.readDirSync(dir)].map(({ name }) => name);
  return `${dir}/${names.sort().find((name) => name.startsWith(start))}`;
}

function shorten(path: string): void {
  Deno.truncateSync(path, Deno.statSync(path).size - 1);
}

function hasTable(engine: string): boolean {
  return [...Deno.readDirSync(engine)].some(({ name }) => name.endsWith(".ldb"));
}

async function rowsIn(replicas: string): Promise<Map<string, string>> {
  const rows = new Map<string, string>();
  for (const { name } of Deno.readDirSync(replicas)) {
    const rescue = new ReplicaRescue(`${replicas}/${name}`);
    for await (const batch of rescue.batches()) {
      for (const { hashKey, value } of batch) rows.set(fromUtf8(hashKey), fromUtf8(value));
    }
    assert(rescue.damage.length > 0, `${name} counts as whole`);
  }
  return rows;
}

Deno.test("The last copies of partitions are never begun anew, whatever names their files is damaged", async () => {
  const settings = { "checkpoint-interval": "300ms" };
  await withCluster({ replicas: 1, settings }, async (cluster) => {
    await cluster.createTable("t", HARMS.length, 1);
    const client = openCluster({ meta: cluster.metas, timeoutMs: 20_000 });
    try {
      const table = client.table("t");
      const keys = Array.from({ length: ROWS }, (_, i) => `key ${i}`);
      await Promise.all(keys.map((key) => table.set(key, "s", `value of ${key}`)));
      const replicas = `${pathsOf(cluster.dir, "r1").dataDir}/replicas`;
      const names = [...Deno.readDirSync(replicas)].map(({ name }) => name).sort();
      const engineOf = (name: string) => firstIn(`${replicas}/${name}`, "data.");
      const areStored = () => Promise.resolve(names.every((name) => hasTable(engineOf(name))));
      await waitFor("There are no tables", areStored, { intervalMs: 100 });
      await cluster.stop("r1");
      HARMS.forEach((harm, i) => harm(`${replicas}/${names[i]}`, engineOf(names[i]!)));
      await cluster.start("r1");
      let lost: string[] = [];
      const areKnown = async () => {
        const found = await client.admin.dddDiagnose();
        lost = found.map(({ config }) => formatPartition(config.partition)).sort();
        return lost.length === names.length;
      };
      await waitFor(() => `Meta gives others away than ${lost}`, areKnown, { intervalMs: 100 });
      await cluster.stop("r1");
      const rows = await rowsIn(replicas);
      assert.deepEqual(keys.filter((key) => rows.get(key) !== `value of ${key}`), []);
    } finally {
      await client.close();
    }
  });
});

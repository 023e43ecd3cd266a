// A rolling upgrade from a release to this version: the servers are replaced one at a time while a client writes. Both
// mixed clusters occur: a new replica server under an old meta server, and old replica servers under a new one. See
// docs/operate/upgrade.md, "Upgrading".

import assert from "node:assert/strict";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { encodeChecked } from "../../../storage/replicas/replica_dir.ts";
import { ROOT, type Server } from "../../support/previous_version.ts";
import { waitFor } from "../../support/wait.ts";
import { pace } from "../../support/pace.ts";

const ROWS = 200;

/** Counts up while servers come and go; every acknowledged step must be there in the end. */
class Counter {
  acknowledged = 0n;
  unknown = 0n;
  #isOver = false;
  readonly #running: Promise<void>;

  constructor(cluster: Cluster) {
    this.#running = this.#run(cluster);
  }

  async #run(cluster: Cluster): Promise<void> {
    const table = cluster.table("t");
    while (!this.#isOver) {
      try {
        await table.incr("counter", "n", 1n);
        this.acknowledged++;
      } catch {
        this.unknown++;
      }
      await pace();
    }
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#running;
  }
}

/** A split that is asked for in the middle waits for the last old server, says so, and then goes on by itself. */
async function splitWaits({ admin }: Cluster): Promise<void> {
  await admin.splitTable("t", "start");
  const isClear = async () => {
    const { done, waitsFor } = await admin.splitTable("t", "query");
    return done === 0 && /whose version does not support splits: upgrade it/.test(waitsFor);
  };
  await waitFor("what the split waits for", isClear);
}

async function isWhole(cluster: Cluster): Promise<boolean> {
  const { partitions } = await cluster.admin.tableConfig("t");
  return partitions.every(({ primary, secondaries }) => primary !== "" && secondaries.length === 2);
}

async function fill(cluster: Cluster, table: string, value: string): Promise<void> {
  const rows = Array.from({ length: ROWS }, (_, i) => i);
  await Promise.all(rows.map((i) => cluster.table(table).set(`h${i}`, "s", `${value}${i}`)));
}

async function check(cluster: Cluster, value: string): Promise<void> {
  const rows = Array.from({ length: ROWS }, (_, i) => i);
  const found = await Promise.all(rows.map((i) => cluster.table("t").get(`h${i}`, "s")));
  found.forEach((bytes, i) => {
    assert.equal(bytes && new TextDecoder().decode(bytes), `${value}${i}`);
  });
}

/** Data of a version after this one is left alone, and the log says what to do. */
async function refusesNewer(server: Server, flags: readonly string[]): Promise<void> {
  await server.stop();
  const path = `${server.dataDir}/node`;
  const before = Deno.readFileSync(path);
  Deno.writeFileSync(path, encodeChecked({ layout: 99, incarnation: 1 }));
  await assert.rejects(server.start(ROOT, flags), /does not start/);
  await server.stop();
  assert.match(Deno.readTextFileSync(server.log), /layout version is 99.*; upgrade the server/);
  Deno.writeFileSync(path, before);
  await server.start(ROOT, flags);
}

/** @param knowsSplits Whether servers of that release do */
export async function upgrade(
  meta: Server,
  replicas: readonly Server[],
  knowsSplits: boolean,
): Promise<void> {
  const flags = () => [`--meta=${meta.address}`];
  await using cluster = openCluster({ meta: [meta.address], timeoutMs: 30_000 });
  await cluster.admin.createTable("t", { partitionCount: 4, replicaCount: 3 });
  await fill(cluster, "t", "old");
  const counter = new Counter(cluster);
  const [first, ...others] = replicas;
  // A new replica server under the old meta server, beside old ones; then the meta server; then the rest.
  for (
    const [server, own] of [
      [first!, flags()],
      [meta, []],
      ...others.map((other) => [other, flags()] as const),
    ] as const
  ) {
    await server.stop();
    await server.start(ROOT, own);
    const whole = () => isWhole(cluster).catch(() => false);
    await waitFor("every partition has its members again", whole);
    await check(cluster, "old");
    if (server !== meta) continue;
    if (knowsSplits) await cluster.admin.splitTable("t", "start");
    else await splitWaits(cluster);
  }
  const isSplit = async () => (await cluster.admin.splitTable("t", "query")).partitionCount === 8;
  await waitFor("the split is over", isSplit);
  await check(cluster, "old");
  await counter.stop();
  const total = await cluster.table("t").incr("counter", "n", 0n);
  const { acknowledged, unknown } = counter;
  assert.ok(acknowledged > 0n, "the client was served");
  assert.ok(
    total >= acknowledged && total <= acknowledged + unknown,
    `${total} steps, ` +
      `${acknowledged} acknowledged, ${unknown} of unknown outcome`,
  );
  await fill(cluster, "t", "new");
  await check(cluster, "new");
  await refusesNewer(first!, flags());
}

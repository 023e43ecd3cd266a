// Data of the previous version opens whole: each server has the only copy of its partitions, so that nothing can be
// learned from others. All servers are killed at once. One is started where it was, one after its directory was moved,
// and one was started by the previous version after a move, which sets all replicas aside (docs/operate/disks.md,
// "Quarantined replicas"). Meta's state comes from an export of the previous version. Rows that expired under the previous
// version then leave the disk.

import assert from "node:assert/strict";
import { type Cluster, openCluster } from "../../src/client/mod.ts";
import {
  RELEASES,
  releasesMissing,
  ROOT,
  run,
  Server,
  withPrevious,
} from "../support/previous_version.ts";
import { needs } from "../support/requirements.ts";
import { fileBytes } from "../support/file_bytes.ts";
import { waitFor } from "../support/wait.ts";

const ROWS = 300;
const EXPIRED = { rows: 120, valueBytes: 50_000 };
const EXPIRED_BYTES = EXPIRED.rows * EXPIRED.valueBytes;

function connect(meta: Server): Cluster {
  return openCluster({ meta: [meta.address], timeoutMs: 30_000 });
}

function tableBytes(replicas: readonly Server[]): number {
  return replicas.reduce((sum, { dataDir }) => sum + fileBytes(dataDir, /\.ldb$/), 0);
}

async function fill(meta: Server, replicas: readonly Server[]): Promise<void> {
  await using cluster = connect(meta);
  const alive = async () => (await cluster.admin.listNodes()).filter((n) => n.alive).length === 3;
  await waitFor("the old servers find each other", alive);
  await cluster.admin.createTable("t", { partitionCount: 6, replicaCount: 1 });
  const table = cluster.table("t");
  const rows = Array.from({ length: ROWS }, (_, i) => i);
  await Promise.all(rows.map((i) => table.set(`h${i}`, "s", `value ${i}`)));
  await Promise.all(Array.from({ length: EXPIRED.rows }, (_, i) => {
    const value = crypto.getRandomValues(new Uint8Array(EXPIRED.valueBytes));
    return table.set("expired", `s${i}`, value, { ttl: 1 });
  }));
  for (const { address } of replicas) await cluster.admin.remoteCommand(address, "checkpoint", []);
  await waitFor("the rows to reach table files", () => tableBytes(replicas) >= EXPIRED_BYTES);
  // The previous version throws the shared log away with the replicas: what is only there is lost.
  await cluster.admin.remoteCommand(replicas[2]!.address, "flush-log", []);
}

async function check(meta: Server): Promise<void> {
  await using cluster = connect(meta);
  const isServed = async () => {
    const { partitions } = await cluster.admin.tableConfig("t");
    return partitions.every(({ primary }) => primary !== "");
  };
  await waitFor("every partition is led", () => isServed().catch(() => false));
  const { partitions } = await cluster.admin.tableConfig("t");
  assert.equal(new Set(partitions.map(({ primary }) => primary)).size, 3, "all servers have some");
  for (let i = 0; i < ROWS; i++) {
    const value = await cluster.table("t").get(`h${i}`, "s");
    assert.equal(value && new TextDecoder().decode(value), `value ${i}`);
  }
}

/** @param setsAside Whether that release sets replicas aside when its directory was moved */
async function story(dir: string, old: string, setsAside: boolean): Promise<void> {
  const meta = new Server("meta", "m1", dir);
  const replicas = [1, 2, 3].map((n) => new Server("replica", `r${n}`, dir));
  const flags = () => [`--meta=${meta.address}`];
  const move = (server: Server) => {
    const moved = `${server.dataDir}.moved`;
    Deno.renameSync(server.dataDir, moved);
    server.dataDir = moved;
  };
  try {
    await meta.start(old, []);
    await Promise.all(
      replicas.map((replica) => replica.start(old, [...flags(), "--sweep-rows-per-second=0"])),
    );
    await fill(meta, replicas);
    await Promise.all([meta, ...replicas].map((server) => server.kill()));
    const [, moved, aside] = replicas as [Server, Server, Server];
    move(moved);
    move(aside);
    await aside.start(old, flags());
    await aside.stop();
    if (setsAside) {
      assert.deepEqual(asideIn(aside), ["err", "err"], "the previous version has set them aside");
      const said = await run(ROOT, "shell", "-e", `local_restore ${aside.dataDir}`);
      assert.match(said, /in use again/);
    }
    const store = ["--cluster=upgrade", `--data-dir=${meta.dataDir}`];
    await run(old, "meta", ...store, `--export=${dir}/meta.json`);
    meta.dataDir = `${dir}/m1.new`;
    await run(ROOT, "meta", store[0]!, `--data-dir=${meta.dataDir}`, `--import=${dir}/meta.json`);
    await meta.start(ROOT, []);
    await Promise.all(replicas.map((replica) => replica.start(ROOT, flags())));
    await check(meta);
    await waitFor(
      () => `the expired rows to be reclaimed; ${tableBytes(replicas)} bytes are left`,
      () => tableBytes(replicas) < EXPIRED_BYTES / 2,
      { timeoutMs: 150_000, intervalMs: 100 },
    );
  } finally {
    for (const server of [...replicas, meta]) await server.stop().catch(() => server.kill());
  }
}

/** Why the replicas of a server are not in use; "" for one that is. */
function asideIn({ dataDir }: Server): string[] {
  const names = [...Deno.readDirSync(`${dataDir}/replicas`)].map(({ name }) => name);
  return names.map((name) => name.split(".")[2] ?? "");
}

for (const release of RELEASES) {
  Deno.test(
    `data of release ${
      release.slice(0, 8)
    } opens whole, also what it has set aside, and its expired rows are reclaimed`,
    needs("git", releasesMissing),
    async () => {
      const setsAside = release === RELEASES[0];
      await withPrevious((dir, old) => story(dir, old, setsAside), release);
    },
  );
}

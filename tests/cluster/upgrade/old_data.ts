// Data of the previous version opens whole: each server has the only copy of its partitions, so that nothing can be
// learned from others. All servers are killed at once. One is started where it was, one after its directory was moved,
// and one was started by the previous version after a move, which sets all replicas aside (docs/operate/disks.md,
// "Quarantined replicas"). Meta's state comes from an export of the previous version. Rows that expired under the previous
// version then leave the disk.

import assert from "node:assert/strict";
import { type Cluster, openCluster } from "../../../src/client/mod.ts";
import { ROOT, run, type Server } from "../../support/previous_version.ts";
import { fileBytes } from "../../support/file_bytes.ts";
import { waitFor } from "../../support/wait.ts";

const TABLE = "unreplicated";
const ROWS = 300;
const EXPIRED = { rows: 120, valueBytes: 50_000 };
const EXPIRED_BYTES = EXPIRED.rows * EXPIRED.valueBytes;

function connect(meta: Server): Cluster {
  return openCluster({ meta: [meta.address], timeoutMs: 30_000 });
}

function tableBytes(replicas: readonly Server[]): number {
  return replicas.reduce((sum, { dataDir }) => sum + fileBytes(dataDir, /\.ldb$/), 0);
}

/** Writes rows of which each server has the only copy. */
export async function writeOldData(meta: Server, replicas: readonly Server[]): Promise<void> {
  await using cluster = connect(meta);
  const alive = async () => (await cluster.admin.listNodes()).filter((n) => n.alive).length === 3;
  await waitFor("the old servers find each other", alive);
  await cluster.admin.createTable(TABLE, { partitionCount: 6, replicaCount: 1 });
  const table = cluster.table(TABLE);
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

export async function checkOldData(meta: Server): Promise<void> {
  await using cluster = connect(meta);
  const isServed = async () => {
    const { partitions } = await cluster.admin.tableConfig(TABLE);
    return partitions.every(({ primary }) => primary !== "");
  };
  await waitFor("every partition is led", () => isServed().catch(() => false));
  const { partitions } = await cluster.admin.tableConfig(TABLE);
  assert.equal(new Set(partitions.map(({ primary }) => primary)).size, 3, "all servers have some");
  for (let i = 0; i < ROWS; i++) {
    const value = await cluster.table(TABLE).get(`h${i}`, "s");
    assert.equal(value && new TextDecoder().decode(value), `value ${i}`);
  }
}

/**
 * Starts this version on the directories of the crashed servers.
 *
 * @param setsAside Whether that release sets replicas aside when its directory was moved
 */
export async function openOldData(
  meta: Server,
  replicas: readonly Server[],
  old: string,
  setsAside: boolean,
): Promise<void> {
  const flags = () => [`--meta=${meta.address}`];
  const move = (server: Server) => {
    const moved = `${server.dataDir}.moved`;
    Deno.renameSync(server.dataDir, moved);
    server.dataDir = moved;
  };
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
  const exported = `${meta.dataDir}.json`;
  await run(old, "meta", ...store, `--export=${exported}`);
  meta.dataDir += ".new";
  await run(ROOT, "meta", store[0]!, `--data-dir=${meta.dataDir}`, `--import=${exported}`);
  await meta.start(ROOT, []);
  await Promise.all(replicas.map((replica) => replica.start(ROOT, flags())));
  await checkOldData(meta);
  await waitFor(
    () => `the expired rows to be reclaimed; ${tableBytes(replicas)} bytes are left`,
    () => tableBytes(replicas) < EXPIRED_BYTES / 2,
    { timeoutMs: 150_000, intervalMs: 100 },
  );
}

/** Why the replicas of a server are not in use; "" for one that is. */
function asideIn({ dataDir }: Server): string[] {
  const names = [...Deno.readDirSync(`${dataDir}/replicas`)].map(({ name }) => name);
  return names.map((name) => name.split(".")[2] ?? "");
}

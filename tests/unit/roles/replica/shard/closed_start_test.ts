// A shard that finds a replica whose database does not open: meta hears what is stored, for it may be the last copy.

import assert from "node:assert/strict";
import { systemClock } from "../../../../../src/base/clock.ts";
import { partitionId } from "../../../../../src/base/ids.ts";
import { SILENT } from "../../../../../src/observe/logger.ts";
import { emptyConfig } from "../../../../../src/schema/partition_config.ts";
import { diskFiles } from "../../../../../storage/fs/disk_files.ts";
import { LeaseGate } from "../../../../../roles/replica/link/control_link.ts";
import { Shard } from "../../../../../roles/replica/shard/shard.ts";
import { tableInfo } from "../../../../support/table_info.ts";
import { planIn } from "../shard_plan.ts";

const P = partitionId(1, 0);

async function start(dir: string, incarnation: number): Promise<Shard> {
  const plan = planIn(dir, 0, 1);
  const shard = new Shard({ ...plan, storage: { ...plan.storage, incarnation } }, {
    ...{ files: diskFiles, clock: systemClock, logger: SILENT, registry: undefined },
    lease: new LeaseGate(systemClock),
    ...{ report() {}, audit() {}, beat() {}, remote: () => Promise.resolve("") },
  });
  await shard.recover();
  await shard.open();
  await shard.listen("n1:1");
  return shard;
}

/** Asks the server to lead, until its replica is open. */
async function lead(shard: Shard, empty = false): Promise<void> {
  const config = emptyConfig(P, 1);
  const proposal = { change: "ASSIGN_PRIMARY", node: "n1:1", config, table: tableInfo() } as const;
  const more = { nodes: [], empty, incarnation: 0 };
  while (!shard.inbox.drivers.has(P)) {
    shard.command({ kind: "proposal", proposal: { ...proposal, ...more } });
    await turn();
  }
}

function turn(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 0));
}

/**
 * A directory with one replica of ballot 7.
 *
 * @param story Gets it and the path of its database.
 * @param isMade It has files.
 */
async function withReplica(
  story: (dir: string, engine: string) => Promise<void>,
  isMade = true,
): Promise<void> {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus_closed_" });
  try {
    const before = await start(dir, 1);
    await lead(before);
    const { store } = before.inbox.drivers.get(P)!;
    store.append({ kind: "ballot", ballot: 7, reconcileEnd: 0 });
    if (isMade) await store.engine.makeFiles?.();
    await before.close();
    const replica = `${dir}/replicas/1.0`;
    const [engine] = diskFiles.list(replica).filter((name) => name.startsWith("data."));
    await story(dir, `${replica}/${engine}`);
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
}

Deno.test("Shard reports a replica whose database may not be opened, and opens it when it may", () =>
  withReplica(async (dir, engine) => {
    const lock = `${engine}/LOCK`;
    Deno.removeSync(lock);
    Deno.mkdirSync(lock);
    const shard = await start(dir, 2);
    const [report, ...others] = shard.inbox.replicas.reports();
    assert.deepEqual([report?.partition, report?.status, report?.ballot], [P, "inactive", 7]);
    assert.deepEqual(others, []);
    // It was tried again, in vain; its own log is whole, and the shared one need not wait for it.
    while (shard.inbox.replicas.covered(P, 1) !== Infinity) await turn();
    Deno.removeSync(lock);
    await lead(shard);
    assert.equal(shard.inbox.drivers.get(P)?.core.ballot, 7);
    await shard.close();
  }));

Deno.test("Shard reports a damaged replica at every start, until it is given up", () =>
  withReplica(async (dir, engine) => {
    const [manifest] = diskFiles.list(engine).filter((name) => name.startsWith("MANIFEST"));
    Deno.removeSync(`${engine}/${manifest}`);
    for (const incarnation of [2, 3]) {
      const shard = await start(dir, incarnation);
      const [report] = shard.inbox.replicas.reports();
      assert.deepEqual([report?.status, report?.ballot], ["error", 7]);
      await shard.close();
    }
    const shard = await start(dir, 4);
    await lead(shard, true);
    assert.equal(shard.inbox.drivers.get(P)?.core.ballot, 0);
    await shard.close();
  }));

Deno.test("Shard makes no database for a replica without rows, and opens it again", () =>
  withReplica(async (dir, engine) => {
    assert.deepEqual(diskFiles.list(engine), []);
    const shard = await start(dir, 2);
    assert.deepEqual(diskFiles.list(engine), []);
    const { core, store } = shard.inbox.drivers.get(P)!;
    assert.equal(core.ballot, 7);
    await store.engine.flush();
    assert(diskFiles.exists(`${engine}/CURRENT`));
    await shard.close();
  }, false));

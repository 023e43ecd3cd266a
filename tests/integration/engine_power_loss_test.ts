// The power fails after each sync of a database's creation, first flush and reopening, on a real file system.

import assert from "node:assert/strict";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { openLevelEngine } from "../../storage/leveldb/level_engine.ts";
import { diskFiles } from "../../storage/fs/disk_files.ts";
import { lacksEngine } from "../../storage/replicas/replica_dir.ts";
import { CorruptibleLevel, keyOf } from "../support/corruptible_level.ts";
import { FaultyDisk } from "../support/faults/faulty_disk.ts";
import { powerCutMissing, VolatileDisk } from "../support/power_cut.ts";
import { needs } from "../support/requirements.ts";

const ROW = { key: keyOf(0), value: Uint8Array.of(1) };

/** Prints each stage that a database reaches, and is killed after its nth sync. */
async function runUntilSync(dir, n) {
  const faults = new FaultyDisk();
  const kill = () => Deno.kill(Deno.pid, "SIGKILL");
  faults.inject("lastSync", `${dir}*`, Number(n));
  setInterval(() => faults.hits > 0 && kill(), 5);
  const engine = await openLevelEngine(dir);
  await engine.write(WriteBatch.from([ROW]));
  await engine.flush();
  console.log("flushed");
  await engine.close();
  await openLevelEngine(dir);
  console.log("reopened");
  kill();
}

if (import.meta.main) await runUntilSync(...Deno.args);

for (const addon of ["built", "published"]) {
  Deno.test(
    `A database of the ${addon} addon survives a power loss after each of its syncs`,
    needs("cc", powerCutMissing),
    async () => {
      using faults = await FaultyDisk.create();
      using disk = new VolatileDisk(Deno.makeTempDirSync(), 16);
      for (let n = 1, stages = ""; !stages.includes("reopened"); n++) {
        const dir = `${disk.path}/${n}`;
        stages = await faults.run(import.meta.url, [dir, n], addon);
        assert(n > 8 || stages === "", "The process was not stopped");
        disk.cut();
        disk.restore();
        // A database that has CURRENT must open as it is, as it must in earlier builds.
        const createIfMissing = !diskFiles.exists(`${dir}/CURRENT`);
        const engine = await openLevelEngine(dir, { createIfMissing });
        if (stages.includes("flushed")) assert.deepEqual(engine.get(ROW.key), ROW.value);
        await engine.close();
      }
    },
  );
}

Deno.test("An unsynced first manifest is replaced only if no rows can be lost", async () => {
  await using level = await CorruptibleLevel.create();
  const { dir } = level;
  await level.engine.close();
  Deno.writeTextFileSync(`${dir}/CURRENT`, "MANIFEST-000001\n");
  Deno.writeTextFileSync(`${dir}/MANIFEST-000001`, "");
  for (const isInUse of [false, true]) {
    await assert.rejects(openLevelEngine(dir, { isInUse }), { kind: "corruption" });
  }
  assert(!lacksEngine(diskFiles, dir, 0));
  Deno.removeSync(level.path);
  for (const name of diskFiles.list(dir)) {
    if (/\.log$/.test(name)) Deno.truncateSync(`${dir}/${name}`);
  }
  await assert.rejects(openLevelEngine(dir, { createIfMissing: false }), { kind: "corruption" });
  assert.deepEqual([0, 1].map((durable) => lacksEngine(diskFiles, dir, durable)), [true, false]);
  await level.reopen();
  assert.equal(level.engine.get(ROW.key), undefined);
});

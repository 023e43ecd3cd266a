// local_restore works on all directories of a stopped server, and on nothing else.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { openPrivateLog } from "../../../../storage/wal/private_log.ts";
import { DataDirs } from "../../../../storage/replicas/data_dir.ts";
import { listReplicas, ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { ensureFormat } from "../../../../storage/rows/apply.ts";
import { mutationRecord } from "../../storage/wal/log_fixture.ts";
import { FakeCluster } from "../../client/fake_cluster.ts";
import { runOn } from "../shell/fake_shell.ts";

const PARTITION = partitionId(1, 3);

async function moveAside(dataDir: string): Promise<void> {
  const dir = await ReplicaDir.create(diskFiles, dataDir, {
    ...{ partition: PARTITION, generation: 7, ballot: 1, durable: 0, syncedSequence: 0 },
    ...{ tableName: "users", partitionCount: 8, info: null, copies: 0 },
  });
  const engine = await openLevelEngine(dir.enginePath);
  await ensureFormat(engine);
  await engine.close();
  const options = { files: diskFiles, dir: dir.logPath, generation: 7 };
  const { log } = await openPrivateLog(options, () => {});
  log.append(mutationRecord(1, { partition: PARTITION, generation: 7 }));
  await log.close();
  await dir.moveAside("err", 1_795_000_000);
}

Deno.test("local_restore wants every data directory of a stopped server, and says what it did", async () => {
  const parent = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "pegasus-restore-" }));
  const paths = ["ssd", "hdd"].map((name) => `${parent}/${name}`);
  const restore = (...words: string[]) =>
    runOn(new FakeCluster(), "-e", `local_restore ${words.join(" ")}`);
  const refuses = async (words: string[], reason: RegExp) => {
    const [status, , error] = await restore(...words);
    assert.equal(status, 1);
    assert.match(error, reason);
  };
  try {
    const dirs = paths.map((path, i) => ({ tag: ["ssd", "hdd"][i]!, path }));
    const server = await DataDirs.open(diskFiles, dirs, { logDir: "", nowSeconds: 0 });
    await refuses(paths, /another process has locked it/);
    await moveAside(paths[1]!);
    await server.close(true);
    await refuses([parent], /is not a replica server's data directory/);
    await refuses([paths[1]!], /has more data directories \(ssd\): name all of them/);
    assert.deepEqual(listReplicas(diskFiles, paths[1]!), [], "nothing was changed");
    const [status, out] = await restore(...paths);
    assert.equal(status, 0);
    assert.match(out, /1\.3 +users +1\.3\.err\.1795000000 +1 +in use again/);
    assert.deepEqual(listReplicas(diskFiles, paths[1]!), [PARTITION]);
    const again = await DataDirs.open(diskFiles, dirs, { logDir: "", nowSeconds: 0 });
    assert.deepEqual([again.plan.wasClean, again.bad], [true, []], "the server starts as before");
    await again.close(true);
  } finally {
    Deno.removeSync(parent, { recursive: true });
  }
});

// A data directory that disappears under a running server, before the server has noticed.

import assert from "node:assert/strict";
import { PartFolder } from "../../../../roles/replica/services/backup/part_folder.ts";
import { setAside } from "../../../../roles/replica/services/duplication/set_aside.ts";
import { partitionId } from "../../../../src/base/ids.ts";
import { diskFiles } from "../../../../storage/fs/disk_files.ts";
import { GenerationSource, ReplicaDir } from "../../../../storage/replicas/replica_dir.ts";
import { ReplicaPlaces } from "../../../../storage/replicas/replica_places.ts";
import { SnapshotDir } from "../../../../storage/replicas/snapshot_dir.ts";
import { StoredReplicas } from "../../../../storage/replicas/stored_replicas.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";

const partition = partitionId(1, 0);

function storesIn(path) {
  return new StoredReplicas({
    files: diskFiles,
    privateSegmentBytes: 1000,
    privateReserveBytes: 0,
    disks: new ReplicaPlaces({ files: diskFiles, dirs: [{ tag: "d1", path }], reserveBytes: 0 }),
    sharedLog: `${path}/shared.0`,
    generations: new GenerationSource(1),
    openEngine: () => Promise.resolve(new MemoryEngine()),
  }, () => 0);
}

const OPERATIONS = {
  "a new replica": ({ stores }) => stores.create(partitionId(1, 1), undefined),
  "a new generation": ({ dir }) => dir.prepareGeneration(dir.manifest.generation + 1),
  "a new engine": ({ dir }) => dir.prepareEngine(dir.manifest.generation + 1),
  "a file snapshot": ({ dir }) => new SnapshotDir(diskFiles, undefined, `${dir.path}/copy.1`),
  "refused writes": ({ dataDir }) => setAside(dataDir, partition, [{}]),
  "a backup": ({ dataDir }) =>
    new PartFolder({ dataDir, backup: 1, partition }).freeze({ engine: {} }, 1, {}),
  "the names of backed-up files": ({ dataDir }) =>
    new PartFolder({ dataDir, backup: 1, partition }).remember(new Map()),
};

for (const [name, operation] of Object.entries(OPERATIONS)) {
  Deno.test(`A missing data directory is not created again for ${name}`, async () => {
    const root = Deno.makeTempDirSync({ prefix: "missing-data-dir-" });
    try {
      const dataDir = `${root}/data`;
      Deno.mkdirSync(dataDir);
      const stores = storesIn(dataDir);
      await (await stores.create(partition, undefined)).store.close();
      const dir = ReplicaDir.open(diskFiles, dataDir, partition);
      Deno.renameSync(dataDir, `${root}/away`);
      await assert.rejects(async () => await operation({ stores, dir, dataDir }), /data" is gone/);
      assert.deepEqual(diskFiles.list(root), ["away"]);
    } finally {
      Deno.removeSync(root, { recursive: true });
    }
  });
}

Deno.test("A new data directory may be located below a directory named replicas", () => {
  const root = Deno.makeTempDirSync({ prefix: "missing-data-dir-" });
  try {
    for (const name of ["1", "10.0.0.1", "10.0.0.1:34801"]) {
      const path = `${root}/${name}/replicas/${name}/data`;
      diskFiles.makeDir(path);
      assert.ok(diskFiles.exists(path));
    }
  } finally {
    Deno.removeSync(root, { recursive: true });
  }
});

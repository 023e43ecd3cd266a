// The simulator releases a replica from its promises only if a quarantine was requested and took effect.

import { assertEquals } from "@std/assert";
import { Prng } from "../../../src/base/prng.ts";
import { moveReplicaAside, ReplicaDir } from "../../../storage/replicas/replica_dir.ts";
import { DATA_DIR, WholeDisk } from "../../sim/whole_disk.ts";

for (const isRequested of [true, false]) {
  Deno.test(`a replaced replica counts as ${isRequested ? "quarantined on request" : "lost without a request"}`, async () => {
    const disk = new WholeDisk(new Prng(1));
    const partition = 65536;
    const create = (generation: number) =>
      ReplicaDir.create(disk.files, DATA_DIR, {
        partition,
        generation,
        ballot: 0,
        durable: 0,
        syncedSequence: 0,
        tableName: "t",
        partitionCount: 1,
        info: {},
        copies: 0,
      });
    await create(1);
    if (isRequested) disk.beginLeaving(partition, false);
    assertEquals(disk.hasLeft(partition), false);
    await moveReplicaAside(disk.files, DATA_DIR, partition, { reason: "gar", timestamp: 1 });
    assertEquals(disk.hasLeft(partition), isRequested);
    await create(2);
    assertEquals(disk.hasLeft(partition), isRequested);
  });
}

// What a child needs of its own when it is opened: its applied decree and the exactly-once window of the cut, once, and
// again if they were lost with the power.

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import { finishBirth } from "../../../../storage/replicas/child_dir.ts";
import {
  type Manifest,
  ReplicaDir,
  writeManifest,
} from "../../../../storage/replicas/replica_dir.ts";
import {
  appliedOp,
  readApplied,
  readAppliedTimestamp,
  readSessions,
  sessionsOp,
} from "../../../../storage/rows/apply.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

const PATH = "/data/replicas/1.1";
const CUT = new Uint8Array([1, 2, 3]);
const FIRST = 1000;

/** A child whose database holds what `applied` and `sessions` say. */
async function child(applied: number, sessions: number) {
  const files = new MemoryFiles();
  files.makeDir(PATH);
  const manifest: Manifest = {
    ...{ partition: partitionId(1, 1), generation: 1, ballot: 4, tableName: "t", info: undefined },
    ...{ durable: FIRST, syncedSequence: 0, partitionCount: 2, copies: 0 },
  };
  await writeManifest(files, PATH, manifest);
  await files.writeFileAtomic(`${PATH}/born`, CUT);
  const engine = new MemoryEngine();
  await engine.write(
    WriteBatch.from([appliedOp(applied, 77), sessionsOp(sessions, new Uint8Array([9]))]),
  );
  await finishBirth(files, ReplicaDir.open(files, "/data", partitionId(1, 1)), engine);
  const seen = [readApplied(engine), readAppliedTimestamp(engine), readSessions(engine).decree];
  await engine.flush();
  await Promise.resolve();
  return { seen, image: readSessions(engine).image, isOver: !files.exists(`${PATH}/born`) };
}

Deno.test("finishBirth() gives a child its own decree and the window of the cut", async () => {
  const { seen, image, isOver } = await child(10, 8);
  assert.deepEqual(seen, [FIRST, 77, FIRST]);
  assert.deepEqual([...image], [...CUT]);
  assert.equal(isOver, true);
});

Deno.test("finishBirth() does again what the power took, and touches nothing newer", async () => {
  const { seen, image } = await child(FIRST + 3, 8);
  assert.deepEqual(seen, [FIRST + 3, 77, FIRST], "Rows of later mutations were left");
  assert.deepEqual([...image], [...CUT]);
  const later = await child(FIRST + 5, FIRST + 5);
  assert.deepEqual(later.seen, [FIRST + 5, 77, FIRST + 5]);
  assert.deepEqual([...later.image], [9]);
});

// Writes that a service proposes: every promise settles, and says honestly whether the write may have happened.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../src/base/bytes.ts";
import { Err } from "../../../../../src/base/errors.ts";
import { encodeKey, partitionIndexOf } from "../../../../../src/schema/key_format.ts";
import { LeadShard } from "../shard_fixture.ts";
import { World } from "./driver_world.ts";

function removal(index: number) {
  for (let i = 0;; i++) {
    const hashKey = utf8(`k${i}`);
    if (partitionIndexOf(hashKey, EMPTY, 2) !== index) continue;
    return { kind: "remove", keys: [encodeKey(hashKey, EMPTY)], returnCount: false } as const;
  }
}

Deno.test("propose() resolves with the decree, and refuses keys of another partition", async () => {
  const shard = await LeadShard.start({ partitionCount: 2 });
  const replica = shard.inbox.drivers.get(shard.partition)!;
  assert(replica.isPrimary);
  const written = replica.propose(removal(0), 1);
  await shard.settle();
  assert.equal((await written).decree, replica.core.applied);
  await assert.rejects(replica.propose(removal(1), 1), { code: Err.PARENT_PARTITION_MISUSED });
  shard.now.mono += 1_000_000;
  assert(replica.core.readable && !replica.isPrimary, "the lease has expired");
  await shard.close();
});

Deno.test("A primary that was suspended for longer than its lease refuses proposals", async () => {
  const shard = await LeadShard.start({ partitionCount: 2 });
  const replica = shard.inbox.drivers.get(shard.partition)!;
  const { applied } = replica.core;
  shard.now.wall += 1_000_000;
  const refused = assert.rejects(replica.propose(removal(0), 1), { code: Err.INVALID_STATE });
  await shard.settle();
  await refused;
  assert.equal(replica.core.applied, applied);
  await shard.close();
});

Deno.test("A proposal in flight has an unknown outcome when the replica stops, and a later one is refused", async () => {
  const { driver } = new World();
  const inFlight = assert.rejects(driver.propose({ kind: "empty" }, 1), {
    code: Err.OUTCOME_UNKNOWN,
  });
  await driver.stop();
  await inFlight;
  await assert.rejects(driver.propose({ kind: "empty" }, 1), { code: Err.INVALID_STATE });
});

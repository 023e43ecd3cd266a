// Which restarts need a survey of all rows.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../../src/base/bytes.ts";
import { systemClock } from "../../../../../../src/base/clock.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import { encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import { ReplicaSpace } from "../../../../../../roles/replica/services/space/replica_space.ts";
import { applyOps } from "../../../../../../storage/rows/apply.ts";
import { MemoryEngine } from "../../../../../sim/memory_engine.ts";

const key = encodeKey(utf8("h"), EMPTY);
const put = (expireTs) => ({ key, value: encodeValue(new Uint8Array(200_000), expireTs, 1, 0) });

/** Surveys a replica that has no mark yet, applies the operations one by one, and restarts it. */
async function needsSurveyAfter(ops, { isObserved = true } = {}) {
  const engine = new MemoryEngine();
  const core = { status: "secondary", applied: 0, committed: 0 };
  let observe;
  const onBatch = (listener) => observe = listener;
  const driver = { engine, store: { engine }, core, bytes: 5 << 20, skipped: [], onBatch };
  const start = () => new ReplicaSpace(driver, systemClock, undefined);
  const space = start();
  assert.equal(space.ranges.hasWork(0), true);
  space.isSurveyed = true;
  space.refresh(0);
  for (const op of ops) {
    const mutation = { decree: ++core.committed, timestampUs: 1, body: encodeBody([], [op]) };
    const batch = applyOps([mutation], core.applied++);
    if (isObserved) observe(batch, core.applied);
    await engine.write(batch);
  }
  return start().ranges.hasWork(0);
}

Deno.test("A restart surveys a replica only after a TTL, many deletes, or a write by an earlier build", async () => {
  assert.equal(await needsSurveyAfter([]), false);
  assert.equal(await needsSurveyAfter([put(0), put(0)]), false);
  assert.equal(await needsSurveyAfter([put(1000), put(0)]), true);
  assert.equal(await needsSurveyAfter([put(0), { key }]), true);
  assert.equal(await needsSurveyAfter([put(0)], { isObserved: false }), true);
});

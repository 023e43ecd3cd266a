// A backlog of applied rows must reach the database in few iterations of the event loop, because clients add to it in each one.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { threadScheduler } from "../../../../src/runtime/scheduler.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { publishedAddon } from "../../../support/addons.ts";
import { needs } from "../../../support/requirements.ts";

Deno.test(
  "A large batch is copied in a bounded number of pieces",
  needs(publishedAddon),
  async () => {
    const dir = await Deno.makeTempDir({ prefix: "pegasus_batch_" });
    const engine = await openLevelEngine(dir, {});
    const value = utf8("a value of some bytes");
    const rows = Array.from({ length: 20_000 }, (_, i) => ({ key: utf8(`\0\x01k${i}`), value }));
    const { nextIteration } = threadScheduler;
    let iterations = 0;
    threadScheduler.nextIteration = (task) => (iterations++, nextIteration(task));
    try {
      await engine.write(WriteBatch.from(rows));
      assert.ok(iterations > 1 && iterations <= 10, `${iterations} iterations`);
      assert.deepEqual(engine.get(rows.at(-1).key), value);
    } finally {
      threadScheduler.nextIteration = nextIteration;
      await engine.close();
      await Deno.remove(dir, { recursive: true });
    }
  },
);

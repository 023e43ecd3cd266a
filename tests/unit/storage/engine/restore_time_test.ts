// Every reader of a restored database sees the time of the restore, and only in the rows that the restore installed.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey, USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import { encodeTombstone, encodeValue } from "../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { restoreTimeOp } from "../../../../storage/engine/restore_time.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { LevelRescue } from "../../../../storage/leveldb/level_rescue.ts";
import { formatOp } from "../../../../storage/rows/apply.ts";

Deno.test("A restored row has one version in gets, ranges, snapshots, checkpoints and closed databases", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-restored-" });
  const valueAt = (us, cluster = 0) => encodeValue(utf8("v"), 9, us, cluster);
  const stored = [valueAt(5), valueAt(200), valueAt(5, 3), encodeTombstone(5, 0)];
  const expected = [valueAt(100), ...stored.slice(1)];
  const keys = stored.map((_, i) => encodeKey(utf8(`${i}`), EMPTY).slice());
  const first = await openLevelEngine(`${dir}/db`);
  const rows = keys.map((key, i) => ({ key, value: stored[i] }));
  await first.write(WriteBatch.from([formatOp(), restoreTimeOp(100), ...rows]));
  await first.flush();
  await first.close();

  const engine = await openLevelEngine(`${dir}/db`);
  const check = (values) =>
    assert.deepEqual(values.map((value) => new Uint8Array(value)), expected);
  const checkGets = (source) => check(keys.map((key) => source.get(key)));
  checkGets(engine);
  await engine.fetch(keys);
  checkGets(engine);
  const snapshot = engine.snapshot();
  checkGets(snapshot);
  snapshot.close();
  const range = engine.range({ gte: USER_KEYS_START, lt: USER_KEYS_END });
  check((await range.next(10)).map(([, value]) => value));
  await range.close();
  Deno.mkdirSync(`${dir}/copy`);
  checkGets(await engine.checkpoint(`${dir}/copy`));
  const closed = engine.closedReader();
  await engine.close();
  checkGets(closed);
  check(
    [...new LevelRescue(`${dir}/db`).rows(USER_KEYS_START)].slice(0, 4).map(([, value]) => value),
  );
  Deno.removeSync(dir, { recursive: true });
});

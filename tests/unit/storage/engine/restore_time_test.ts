// Every reader of a restored database sees the time of the restore, and only in the rows that the restore installed.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey, USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import { encodeTombstone, encodeValue } from "../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { restoreTimeOp } from "../../../../storage/engine/restore_time.ts";
import { openLevelEngine } from "../../../../storage/leveldb/level_engine.ts";
import { LevelRescue } from "../../../../storage/leveldb/level_rescue.ts";
import {
  appliedOp,
  formatOp,
  SESSIONS_KEY,
  sessionsValue,
} from "../../../../storage/rows/apply.ts";
import { ImageExport, ImageImport, rowsChecksum } from "../../../../storage/rows/image.ts";

const valueAt = (us, cluster = 0) => encodeValue(utf8("v"), 9, us, cluster);
const keyOf = (name) => encodeKey(utf8(name), EMPTY).slice();
const valuesOf = (engine, ...names) => names.map((name) => new Uint8Array(engine.get(keyOf(name))));
const put = (engine, name, value) => engine.write(WriteBatch.from([{ key: keyOf(name), value }]));

Deno.test("A restored row has one version in gets, ranges, snapshots, checkpoints and closed databases", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-restored-" });
  const stored = [valueAt(5), valueAt(200), valueAt(5, 127), encodeTombstone(5, 0)];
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

Deno.test("An old row that is written after the restore keeps its version, also on a learner", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-restored-" });
  const first = await openLevelEngine(`${dir}/db`);
  await put(first, "restored", valueAt(5));
  await first.write(WriteBatch.from([formatOp(), restoreTimeOp(100), appliedOp(1, 100)]));
  await first.flush();
  await first.close();
  const check = (engine) =>
    assert.deepEqual(valuesOf(engine, "restored", "sent"), [valueAt(100), valueAt(6)]);

  const second = await openLevelEngine(`${dir}/db`);
  await put(second, "sent", valueAt(6));
  check(second);
  await second.flush();
  await second.close();
  const engine = await openLevelEngine(`${dir}/db`);
  check(engine);

  const learner = await openLevelEngine(`${dir}/learner`);
  const [image, copy] = [new ImageExport(engine, EMPTY), new ImageImport(learner)];
  const { rows, checksum } = await image.chunk(0);
  assert.equal(await copy.add(rows, checksum), undefined);
  await copy.finish(1, 100);
  await Promise.all([image.close(), engine.close(), learner.close()]);
  const reopened = await openLevelEngine(`${dir}/learner`);
  check(reopened);
  await reopened.close();
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("A learner has the restore's time as soon as it has copied the rows of 7c4cab32", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "pegasus-restored-" });
  const learner = await openLevelEngine(dir);
  const copy = new ImageImport(learner);
  // That build sends the timestamps that are on its disk, and then the time of the restore.
  const { key, value } = restoreTimeOp(100);
  const rows = [SESSIONS_KEY, sessionsValue(1, EMPTY), keyOf("restored"), valueAt(5), key, value];
  assert.equal(await copy.add(rows, rowsChecksum(rows)), undefined);
  await copy.finish(1, 100);
  assert.deepEqual(valuesOf(learner, "restored"), [valueAt(100)]);
  await learner.close();
  Deno.removeSync(dir, { recursive: true });
});

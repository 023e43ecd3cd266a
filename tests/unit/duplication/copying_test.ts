// How the copy of a table is divided, noted and gone on with.

import assert from "node:assert/strict";
import { toHex, utf8 } from "../../../src/base/bytes.ts";
import { Copying } from "../../../src/duplication/copying.ts";

const NOW = 1_800_000_000_000;
const ALL = () => true;
const TABLE = { tableId: 7, partitionCount: 4 };

/** Of the partition that comes next. */
function next(copying: Copying, isWanted: (index: number) => boolean = ALL) {
  const part = copying.take(isWanted);
  return part && [part.index, toHex(part.after)];
}

Deno.test("copying: a partition is read by one at a time, and gone on with where it was left", () => {
  const copying = Copying.begin(TABLE, NOW);
  assert.deepEqual([next(copying), next(copying)], [[0, ""], [1, ""]]);
  copying.stored(0, 10, utf8("k"), false);
  copying.leave(0);
  assert.deepEqual(next(copying), [0, toHex(utf8("k"))]);
  copying.stored(0, 5, undefined, true);
  copying.leave(0);
  assert.deepEqual([next(copying, (index) => index === 3), next(copying)], [[3, ""], [2, ""]]);
  assert.equal(next(copying), undefined);
  assert.deepEqual([copying.rows, copying.doneCount], [15, 1]);
});

Deno.test("copying: what was noted is gone on with, also after the table there was split", () => {
  const copying = Copying.begin(TABLE, NOW);
  copying.take(ALL);
  copying.stored(0, 10, utf8("k"), false);
  copying.stored(1, 3, undefined, true);
  const note = JSON.parse(JSON.stringify(copying.note));
  const again = Copying.resume(TABLE, note);
  assert.deepEqual([again.us, again.rows, again.doneCount], [copying.us, 13, 1]);
  assert.deepEqual([next(again), next(again)], [[0, toHex(utf8("k"))], [2, ""]]);
  const split = Copying.resume({ ...TABLE, partitionCount: 8 }, note);
  assert.deepEqual([split.rows, split.doneCount], [13, 1]);
  // Since it is one of its own, its rows were left out where it was a half.
  assert.deepEqual(next(split, (index) => index >= 4), [4, ""]);
});

Deno.test("copying: notes of another table, and broken ones, are refused", () => {
  const { note } = Copying.begin(TABLE, NOW);
  assert.throws(() => Copying.resume({ ...TABLE, tableId: 8 }, note), /table 7/);
  assert.throws(() => Copying.resume({ ...TABLE, partitionCount: 6 }, note), /4 partitions/);
  assert.throws(() => Copying.resume({ ...TABLE, partitionCount: 2 }, note), /4 partitions/);
  const parts = [{ after: "zz", rows: 0, done: false }, ...note.parts.slice(1)];
  assert.throws(() => Copying.resume(TABLE, { ...note, parts }), /not a valid key/);
});

Deno.test("copying: rows are older than whatever is written there meanwhile, and newer than those of an earlier copy", () => {
  const first = Copying.begin(TABLE, NOW);
  // The clock of a server there is an hour behind.
  assert.ok(first.us < (NOW - 3_600_000) * 1000);
  assert.ok(Copying.begin(TABLE, NOW + 1).us > first.us);
});

Deno.test("copying: notes of a table that was dropped here since count for nothing", () => {
  const table = { ...TABLE, hereId: 3 };
  const copying = Copying.from(table, undefined, NOW);
  copying.stored(0, 10, undefined, true);
  const note = JSON.parse(JSON.stringify(copying.note));
  assert.equal(Copying.from(table, note, NOW + 1).rows, 10);
  const anew = Copying.from({ ...TABLE, hereId: 4 }, note, NOW + 1);
  assert.deepEqual([anew.rows, anew.doneCount, anew.note.hereId], [0, 0, 4]);
  assert.ok(anew.us > copying.us);
  // Notes of earlier versions do not say.
  const { hereId: _, ...earlier } = note;
  assert.equal(Copying.from(table, earlier, NOW + 1).rows, 10);
});

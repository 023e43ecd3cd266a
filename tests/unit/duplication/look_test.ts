// Looking for rows that two clusters do not have alike: what is told, what is only on its way, and that nothing changes.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { differingRows } from "../../../src/duplication/look.ts";
import { RangeJudge } from "../../../src/duplication/target.ts";
import { rowNumbers, type StoredRow, sumOf, toRange } from "../../../src/duplication/walk.ts";
import { decodeKey, encodeKey } from "../../../src/schema/key_format.ts";
import { LOOK } from "../../../src/schema/messages/dup_rpc.ts";
import { encodeTombstone, encodeValue } from "../../../src/schema/value_format.ts";

const [WEST, EAST, NORTH] = [1, 2, 3];
const row = (sortKey: string, value: Uint8Array): StoredRow => {
  return { key: encodeKey(utf8("h"), utf8(sortKey)), value };
};
const put = (sortKey: string, value: string, us: number, cluster = WEST) =>
  row(sortKey, encodeValue(utf8(value), 0, us, cluster));
const gone = (sortKey: string, us: number, cluster = WEST) =>
  row(sortKey, encodeTombstone(us, cluster));

/** What west hears when it looks at a range. @param since Rows of west as they are when the answer comes */
function look(west: StoredRow[], east: StoredRow[], confirmedUs = 1000, since = west) {
  const range = toRange(west, { after: EMPTY, until: EMPTY, seen: [], nowSeconds: 10 });
  const versions = rowNumbers(range.rows, LOOK);
  const question = {
    ...{ walk: LOOK, count: range.living, sum: sumOf(versions.subarray(0, 8 * range.living)) },
    ...{ versions, rows: [], isComplete: false, until: EMPTY, seen: [], nowSeconds: 10 },
  };
  const from = { cluster: WEST, sinceUs: 0 };
  const standing = { isFollower: true, walk: 1, walks: 1, keepsUs: 0, source: from, saves: true };
  const first = new RangeJudge({ ...question, step: "sum" }, standing);
  first.add(east);
  if (first.verdict.isEqual) return "equal";
  const judge = new RangeJudge({ ...question, step: "versions" }, standing);
  // In pieces, as a target reads.
  const deleted = east.flatMap((one) => judge.add([one]));
  assert.deepEqual(deleted, [], "nothing is deleted for a look");
  const names = new Map(since.map(({ key, value }) => [String(key), value]));
  const seenUs = (cluster: number) => cluster === NORTH ? 100 : Infinity;
  const source = {
    self: WEST,
    confirmedUs,
    seenUs,
    find: (key: Uint8Array) => names.get(String(key)),
  };
  const seen = { wanted: judge.verdict.wanted, others: judge.others };
  return differingRows(range, seen, source).map(({ key, there, isNewer, isUnseen }) =>
    `${fromUtf8(decodeKey(key)!.sortKey)} ${there}${isNewer ? " newer" : ""}${
      isUnseen ? " unseen" : ""
    }`
  ).sort().join(", ");
}

Deno.test("look: rows that lack, differ, or are only there are told, with who has the newer version", () => {
  const both = [put("a", "1", 5), put("b", "1", 6)];
  assert.equal(look(both, both), "equal");
  assert.equal(look(both, []), "a missing, b missing");
  assert.equal(look([], both), "a extra newer, b extra newer");
  assert.equal(look([...both, put("c", "2", 7)], [...both, put("c", "1", 6)]), "c other");
  assert.equal(
    look([...both, put("c", "2", 7)], [...both, put("c", "1", 8, EAST)]),
    "c other newer",
  );
});

Deno.test("look: a row that was deleted here and lives there is only there; what ended on both sides is alike", () => {
  assert.equal(look([gone("a", 9)], [put("a", "1", 5)]), "a extra");
  assert.equal(look([gone("a", 9), put("b", "1", 5)], [gone("a", 8)]), "b missing");
});

Deno.test("look: two versions of one content are alike, as where both were filled from the same source", () => {
  assert.equal(look([put("a", "1", 5)], [put("a", "1", 6, EAST)]), "");
  const later = row("a", encodeValue(utf8("1"), 2000, 6, EAST));
  assert.equal(look([put("a", "1", 5)], [later]), "a other newer", "it ends only there");
});

Deno.test("look: what a third cluster wrote and never sent here is told apart from what was deleted here", () => {
  assert.equal(look([], [put("a", "1", 99, NORTH)]), "a extra newer");
  assert.equal(look([], [put("a", "1", 101, NORTH)]), "a extra newer unseen");
  assert.equal(look([gone("a", 5)], [put("a", "1", 101, NORTH)]), "a extra newer unseen");
  assert.equal(look([put("a", "0", 5)], [put("a", "1", 99, NORTH)]), "a other newer");
  assert.equal(look([put("a", "0", 5)], [put("a", "1", 101, NORTH)]), "a other newer unseen");
  assert.equal(look([put("a", "0", 200)], [put("a", "1", 101, NORTH)]), "a other");
  assert.equal(look([put("a", "0", 5)], [gone("a", 101, NORTH)]), "a missing newer unseen");
});

Deno.test("look: what is on its way, and what was written since, is no difference", () => {
  const old = put("a", "1", 5);
  assert.equal(look([put("a", "2", 2000)], [old]), "");
  assert.equal(look([put("a", "2", 2000, EAST)], [old]), "a other", "that does not come from here");
  assert.equal(look([old], [put("a", "2", 9)], 1000, [put("a", "2", 9)]), "");
  assert.equal(look([], [put("a", "2", 9)], 1000, [put("a", "2", 9)]), "");
});

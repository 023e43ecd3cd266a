// How much log the cross-region checker requires of a source (D3).

import assert from "node:assert/strict";
import { EMPTY } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import { partitionId } from "../../../src/base/ids.ts";
import { encode } from "../../../src/schema/codec/codec.ts";
import { fromKey, fromRow } from "../../../storage/rows/dup_rows.ts";
import { mergeResult } from "../../../storage/rows/versions.ts";
import { mergeOf } from "../../../roles/replica/services/duplication/dup_receiver.ts";
import { RegionsWatch } from "../../sim/regions_watch.ts";
import type { Committed } from "../../sim/watch_partition.ts";

const P = partitionId(1, 0);
const SOURCE = { cluster: 1, table: 1, index: 0, count: 1 };

Deno.test("Log that a target has confirmed is not required again after a delayed begin, unless the history was lost", () => {
  const watch = new RegionsWatch({ keepsLog: true, count: () => {} });
  for (const id of [1, 2]) watch.add(id, { countOf: () => 1, hasLog: () => true });
  const commit = (id: number, decree: number, timestampUs: number, rest: object = {}): void => {
    const empty = { mutation: { decree, timestampUs }, ops: [], writes: [], rows: new Map() };
    watch.committed(id, P, { ...empty, ...rest } as unknown as Committed);
  };
  let merges = 0;
  const reachedAfter = (step: "begin" | "ship", decree: number, timestampUs: number): unknown => {
    const walk = { isComparing: true, compared: EMPTY, walk: 1, walks: 0, seenUs: 0, keepsUs: 0 };
    const from = { decree, timestampUs, count: 1, sinceUs: 1, ownCount: 1, isHalf: false, ...walk };
    const result = encode(mergeResult, { state: "taken", from, won: 0, lost: 0, conflicts: 0 });
    const write = { op: mergeOf({ source: SOURCE, step }), translation: { error: Err.OK, result } };
    const ops = [{ key: fromKey(SOURCE), value: encode(fromRow, from) }];
    commit(2, ++merges, merges, { ops, writes: [write] });
    return watch.reached(1, P, new Set());
  };
  for (let decree = 1; decree <= 9; decree++) commit(1, decree, 100 + decree);
  assert.equal(reachedAfter("begin", 3, 103), 3);
  assert.equal(reachedAfter("ship", 7, 107), 7);
  assert.equal(reachedAfter("begin", 3, 103), 7);
  assert.equal(reachedAfter("ship", 8, 108), 8);
  watch.lost(1, P);
  for (let decree = 1; decree <= 9; decree++) commit(1, decree, 200 + decree);
  assert.equal(reachedAfter("begin", 2, 202), 2);
});

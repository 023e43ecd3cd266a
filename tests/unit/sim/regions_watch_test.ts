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

/** Commits a merge in the target that leaves it at a position. @returns Up to which decree the source may release its log */
type ReachedAfter = (step: "begin" | "ship", decree: number, timestampUs: number) => unknown;

/** Two clusters. `write` commits nine mutations in the source, with timestamps after the given one. */
function open(): { watch: RegionsWatch; write: (us: number) => void; reachedAfter: ReachedAfter } {
  const watch = new RegionsWatch({ keepsLog: true, count: () => {} });
  for (const id of [1, 2]) watch.add(id, { countOf: () => 1, hasLog: () => true });
  const commit = (id: number, decree: number, timestampUs: number, rest: object = {}): void => {
    const empty = { mutation: { decree, timestampUs }, ops: [], writes: [], rows: new Map() };
    watch.committed(id, P, { ...empty, ...rest } as unknown as Committed);
  };
  let merges = 0;
  const reachedAfter: ReachedAfter = (step, decree, timestampUs) => {
    const walk = { isComparing: false, compared: EMPTY, walk: 1, walks: 0, seenUs: 0, keepsUs: 0 };
    const from = { decree, timestampUs, count: 1, sinceUs: 1, ownCount: 1, isHalf: false, ...walk };
    const result = encode(mergeResult, { state: "taken", from, won: 0, lost: 0, conflicts: 0 });
    const write = { op: mergeOf({ source: SOURCE, step }), translation: { error: Err.OK, result } };
    const ops = [{ key: fromKey(SOURCE), value: encode(fromRow, from) }];
    commit(2, ++merges, merges, { ops, writes: [write] });
    return watch.reached(1, P, new Set());
  };
  const write = (us: number): void => {
    for (let decree = 1; decree <= 9; decree++) commit(1, decree, us + decree);
  };
  write(100);
  return { watch, write, reachedAfter };
}

Deno.test("Log that a target has confirmed is not required again after a delayed begin, unless the history was lost", () => {
  const { watch, write, reachedAfter } = open();
  assert.equal(reachedAfter("begin", 3, 103), 3);
  assert.equal(reachedAfter("ship", 7, 107), 7);
  assert.equal(reachedAfter("begin", 3, 103), 7);
  assert.equal(reachedAfter("ship", 8, 108), 8);
  watch.lost(1, P);
  write(200);
  assert.equal(reachedAfter("begin", 2, 202), 2);
});

Deno.test("A stream may skip log only if a delayed begin has set it back", () => {
  const { reachedAfter } = open();
  reachedAfter("begin", 3, 103);
  reachedAfter("ship", 5, 105);
  reachedAfter("begin", 3, 103);
  assert.equal(reachedAfter("begin", 7, 107), 7);
  assert.throws(() => reachedAfter("begin", 9, 109), /broken although a member has the log/);
});

// What followers see of a mutation, and who hears of which hash key.

import assert from "node:assert/strict";
import { FilterIndex } from "../../../../../../roles/replica/services/feeds/tail.ts";
import { fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { encodeIngest } from "../../../../../../src/schema/ingest_body.ts";
import { encodeKey } from "../../../../../../src/schema/key_format.ts";
import type { FeedFilter } from "../../../../../../src/schema/messages/changes_rpc.ts";
import { type BodyOp, encodeBody } from "../../../../../../src/schema/mutation_body.ts";
import { metaKey } from "../../../../../../storage/rows/apply.ts";
import {
  feedMutation,
  passes,
} from "../../../../../../roles/replica/services/feeds/feed_mutation.ts";
import { search } from "../../../../../../roles/replica/services/feeds/found.ts";
import { seeded } from "../../../../../support/seed.ts";

function put(hashKey: string, sortKey: string, value?: string): BodyOp {
  return { key: encodeKey(utf8(hashKey), utf8(sortKey)), value: value && utf8(value) } as BodyOp;
}

function mutation(ops: readonly BodyOp[]) {
  const body = encodeBody([], ops);
  return feedMutation({ ballot: 1, decree: 7, lastCommitted: 6, timestampUs: 9, body });
}

Deno.test("feedMutation() has the last operation on each row, and none on rows of the replica's own", () => {
  const own = { key: metaKey("rules"), value: utf8("x") };
  const { changes, decree, timestampUs } = mutation([
    put("a", "1", "first"),
    own,
    put("a", "2", "second"),
    put("a", "1"),
    put("a", "1", "last"),
    put("b", "1"),
  ]);
  const seen = changes.map((
    { at, hashKey, value },
  ) => [at, fromUtf8(hashKey), value && fromUtf8(value)]);
  assert.deepEqual(seen, [[2, "a", "second"], [4, "a", "last"], [5, "b", undefined]]);
  assert.deepEqual([decree, timestampUs], [7, 9]);
});

Deno.test("feedMutation() says that tables from outside are taken in", () => {
  const body = encodeIngest({ load: 3, replace: false }, 0);
  const load = feedMutation({ ballot: 1, decree: 7, lastCommitted: 6, timestampUs: 9, body });
  assert.deepEqual([load.isLoad, load.changes], [true, []]);
});

Deno.test("search() goes on within a mutation, and stops behind the one that fills the answer", () => {
  const all: FeedFilter = { kind: "all", key: utf8("") };
  const one = mutation([put("a", "1", "x"), put("a", "2", "x"), put("a", "3", "x")]);
  const rest = search([one, one, one], all, 2, 1);
  assert.deepEqual([rest.looked, rest.found.count], [1, 1]);
  const two = search([one, one, one], all, 0, rest.found.bytes * 4);
  assert.deepEqual([two.looked, two.found.count], [2, 6]);
});

Deno.test("FilterIndex finds who wants a hash key, as if everybody was asked", () => {
  const chance = seeded("filters");
  const text = () =>
    utf8(Array.from({ length: chance.below(4) }, () => chance.pick(["a", "b"])).join(""));
  const index = new FilterIndex<FeedFilter>((filter) => filter);
  const filters = new Set<FeedFilter>();
  for (let i = 0; i < 2000; i++) {
    const kind = chance.pick(["all", "hashKey", "prefix"] as const);
    if (chance.chance(0.4)) {
      filters.add(index.groupOf({ kind, key: kind === "all" ? utf8("") : text() }));
    } else if (filters.size > 0) {
      const gone = chance.pick([...filters]);
      filters.delete(gone);
      index.drop(gone);
    }
    const hashKey = text();
    const found = new Set<FeedFilter>();
    index.match(hashKey, (filter) => found.add(filter));
    assert.deepEqual(found, new Set([...filters].filter((filter) => passes(filter, hashKey))));
  }
});

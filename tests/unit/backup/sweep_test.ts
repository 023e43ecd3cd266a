// The sweep of a repository that has more unused SST files than one of its lists holds.

import assert from "node:assert/strict";
import { manifestName } from "../../../src/backup/shelf.ts";
import { sweep } from "../../../src/backup/sweep.ts";

const DAY_MS = 86_400_000;

/** Sweeps a repository without backups. @returns The number of removed objects, and the problem. */
function sweepAt(objects, wall, { isFull = false, unstoredLists = new Map() } = {}) {
  const maps = ["removals", "runs", "over", "policies", "shelves", "pending"];
  const reign = Object.fromEntries(maps.map((name) => [name, new Map()]));
  Object.assign(reign, { unreadable: "", epoch: 1, parents: new Set(), unstoredLists });
  const s = { reign, now: { wall, mono: wall }, view: { tables: [] }, out: [], lastNumber: 0 };
  let sorted;
  const operations = {
    get: ({ name }) => objects.get(name)?.record,
    put: ({ name, record }) => sorted = void objects.set(name, { name, record, modifiedAt: wall }),
    remove: ({ names }) => sorted = names.forEach((name) => objects.delete(name)),
    list: ({ prefix, after, max }) =>
      (sorted ??= [...objects.keys()].sort()).values()
        .filter((name) => name > after && name.startsWith(prefix)).take(max)
        .map((name) => objects.get(name)).toArray(),
  };
  let result;
  sweep(s, "store", (...ended) => result = ended);
  for (const { number, what } of s.out) {
    const pending = reign.pending.get(number);
    if (isFull && what?.op === "put") pending.failed({ kind: "full", detail: "No space" });
    else pending.done(operations[what?.op]?.(what) ?? []);
  }
  return result;
}

Deno.test("A sweep removes every file that was unused a day earlier, however many there are", () => {
  const objects = new Map();
  const add = (name) => objects.set(name, { name, modifiedAt: 0 });
  for (let i = 0; i < 60_000; i++) add(`tables/${i}`);
  assert.deepEqual(sweepAt(objects, 10 * DAY_MS), [0, ""]);
  add("tables/unused only now");
  assert.deepEqual(sweepAt(objects, 11 * DAY_MS), [60_000, ""]);
  assert.deepEqual(sweepAt(objects, 12 * DAY_MS), [1, ""]);
  assert.equal(objects.size, 3, "only the lists of the last two sweeps remain");
});

Deno.test("A sweep frees space in a repository that is too full for its list", () => {
  const objects = new Map();
  const add = (name, modifiedAt = 0) => objects.set(name, { name, modifiedAt });
  const full = { isFull: true, unstoredLists: new Map() };
  add("tables/unused"), add("tables/uploaded again");
  assert.deepEqual(sweepAt(objects, 10 * DAY_MS, full), [0, ""]);
  add("tables/unused only now"), add("tables/uploaded again", 1);
  assert.deepEqual(sweepAt(objects, 10.5 * DAY_MS, full), [0, ""]);
  assert.deepEqual(sweepAt(objects, 11 * DAY_MS, full), [1, ""]);
  assert.equal(objects.has("tables/unused"), false);
});

Deno.test("A new leader frees space in a full repository with an earlier leader's incomplete list", () => {
  const objects = new Map();
  const add = (name, modifiedAt = 0, record) => objects.set(name, { name, modifiedAt, record });
  const names = ["tables/unused", "tables/uploaded again", "tables/ne/needed again"];
  names.forEach((name) => add(name));
  assert.deepEqual(sweepAt(objects, 10 * DAY_MS), [0, ""]);
  add("tables/missing from the list"), add("tables/uploaded again", 10.5 * DAY_MS);
  add("parts/1", 0, { files: [{ name: "needed again" }], tails: [] });
  const tables = [{ parts: [{ object: "parts/1" }], id: 1, name: "t" }];
  add(manifestName(1, 1), 0, { backup: 1, tables, bytes: { all: 0, new: 0 } });
  assert.deepEqual(sweepAt(objects, 10.9 * DAY_MS, { isFull: true }), [0, ""]);
  assert.deepEqual(sweepAt(objects, 11 * DAY_MS, { isFull: true }), [1, ""]);
  assert.equal(objects.has("tables/unused"), false);
});

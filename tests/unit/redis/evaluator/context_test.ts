// Ranges that commands see: rows of the database, some of them known only up to an edge, with everything in flight.

import assert from "node:assert/strict";
import { compareBytes, EMPTY, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../src/schema/value_format.ts";
import type { Evaluate } from "../../../../src/redis/evaluator/command.ts";
import { evaluate } from "../../../../src/redis/evaluator/command_table.ts";
import { encodeHead, memberKey } from "../../../../src/redis/evaluator/heads.ts";
import { memoryOf } from "../../../../src/redis/evaluator/evaluation_memory.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { EvaluationContext } from "../../../../src/redis/evaluator/context.ts";
import { seeded } from "../../../support/seed.ts";
import { newestChanges } from "../../../../src/schema/read_view.ts";
import type { RowRange } from "../../../../src/redis/evaluator/range_cache.ts";
import type { RowSource } from "../../../../src/redis/evaluator/row_source.ts";

const HASH_KEY = new Uint8Array([0x61]);
const NAMES = 40;

const sortKey = (name: number) => new Uint8Array([1, name]);
const raw = (name: number) => encodeKey(HASH_KEY, sortKey(name));
const STORED = new Uint8Array(40);

/** What is in memory of some rows, with nothing known from `edge` on in the direction of the search. */
function memoryOf(names: ReadonlySet<number>, edge: number | undefined) {
  return ({ from, to, reverse, count }: RowRange) => {
    const isBefore = (key: Uint8Array, other: Uint8Array) =>
      reverse ? compareBytes(key, other) >= 0 : compareBytes(key, other) < 0;
    const [start, end] = reverse ? [to, from] : [from, to];
    const known = edge === undefined || !isBefore(raw(edge), end)
      ? end
      : isBefore(raw(edge), start)
      ? start
      : raw(edge);
    const rows = [...names].sort((a, b) => reverse ? b - a : a - b).map(raw)
      .filter((key) => compareBytes(key, from) >= 0 && compareBytes(key, to) < 0)
      .filter((key) => isBefore(key, known))
      .slice(0, count).map((key) => [key, STORED] as [Uint8Array, Uint8Array]);
    const isCut = rows.length === count || compareBytes(known, end) === 0;
    return { rows, edge: isCut ? undefined : known };
  };
}

const within = (changes, from, to) =>
  newestChanges(changes).filter(([key]) =>
    compareBytes(key, from) >= 0 && compareBytes(key, to) < 0
  );

/** Each request counts on, and has its own chance. */
const generation = { newest: 0n };

/** A scene that does something with the rows of {@link HASH_KEY}. */
function sceneOf(rows: RowSource, evaluate: Evaluate) {
  const context = new EvaluationContext(rows, {
    memory: memoryOf(threadMemory),
    rules: {
      hasCollections: true,
      hasPlainExpiry: false,
      isSlotted: false,
      defaultTtlSeconds: 0,
    },
    isWhole: true,
    timestampUs: 1.8e15,
    keys: [encodeKey(HASH_KEY, EMPTY)],
    mayPublish: false,
    generation,
    draw: {},
  });
  return { run: (calls) => context.run(calls, evaluate) };
}

Deno.test("ranges: of 10,000 members one is cut out to be drawn", () => {
  let cut = 0;
  const members = Array.from({ length: 10_000 }, (_, i): [Uint8Array, Uint8Array] => {
    const key = encodeKey(HASH_KEY, memberKey(1n, "member", utf8(`m${i + 10_000}`)));
    const subarray = key.subarray.bind(key);
    key.subarray = (...places) => {
      cut++;
      return subarray(...places);
    };
    return [key, new Uint8Array(12)];
  });
  const head = { type: "set", expireMs: 0, generation: 1n, members: members.length } as const;
  const rows = {
    ranges: {
      find: ({ count }: RowRange) => ({ rows: members.slice(0, count), edge: undefined }),
    },
    get: () => encodeValue(encodeHead(head, false), 0, 1, 0),
    mustLoad: () => false,
    changesIn: () => [],
    mark: () => 0,
    undo: () => {},
  } as unknown as RowSource;
  const run = (name: string) => {
    cut = 0;
    const [reply] = sceneOf(rows, evaluate).run([{ name, args: [HASH_KEY] }]);
    return reply!;
  };
  const drawn = new Set<string>();
  for (let i = 0; i < 20; i++) {
    const reply = run("srandmember");
    assert.ok(reply.kind === "bytes" && reply.value.length === 6);
    assert.equal(cut, 1);
    drawn.add(fromUtf8(reply.value));
  }
  assert.ok(drawn.size > 10);
});

Deno.test("ranges: rows and changes in flight are one sequence, or rows are asked for", () => {
  const chance = seeded("ranges");
  let [equal, missing] = [0, 0];
  for (let round = 0; round < 5000; round++) {
    const names = new Set(Array.from({ length: chance.below(30) }, () => chance.below(NAMES)));
    // The newest is the first.
    const changes = Array.from({ length: chance.below(20) }, () => {
      return { name: chance.below(NAMES), isThere: chance.chance(0.6) };
    });
    const now = new Set(names);
    for (const { name, isThere } of changes.toReversed()) {
      if (isThere) now.add(name);
      else now.delete(name);
    }
    const find = memoryOf(names, chance.chance(0.3) ? chance.below(NAMES) : undefined);
    const rows = {
      ranges: { find },
      want: () => {},
      mark: () => 0,
      undo: () => {},
      changesIn: (from, to) =>
        within(changes.map(({ name, isThere }) => [raw(name), isThere ? STORED : null]), from, to),
    } as unknown as RowSource;
    const [from, to, reverse] = [chance.below(NAMES), chance.below(NAMES + 1), chance.chance(0.5)];
    const count = 1 + chance.below(12);
    let found: number[] = [];
    const scene = sceneOf(rows, (scene) => {
      found = scene.view(HASH_KEY).range(sortKey(from), sortKey(to), reverse, count)
        .map((row) => row.sortKey[1]!);
      return { kind: "nil" };
    });
    if (scene.run([{ name: "range", args: [] }]) === undefined) {
      missing++;
      continue;
    }
    const expected = [...now].filter((name) => name >= from && name < to)
      .sort((a, b) => reverse ? b - a : a - b).slice(0, count);
    assert.deepEqual(found, expected, `round ${round}`);
    equal++;
  }
  assert.ok(equal > 1000 && missing > 100, `${equal} equal, ${missing} without all rows`);
});

/** A source whose uncommitted changes are a log, the oldest first. */
function loggingSource(find, log): RowSource {
  return {
    ranges: { find },
    want: () => {},
    getNew: (key) => log.findLast(([other]) => compareBytes(key, other) === 0)[1] ?? undefined,
    put: (key, value, expireTs) => log.push([key, encodeValue(value, expireTs, 0)]),
    remove: (key) => log.push([key, null]),
    mark: () => log.length,
    undo: (mark) => log.length = mark,
    changesIn: (from, to) => within(log.toReversed(), from, to),
  };
}

Deno.test("ranges: repeated reads see every write, expiry and undo between them", () => {
  const chance = seeded("repeated ranges");
  let reads = 0;
  for (let round = 0; round < 600; round++) {
    const names = new Set(Array.from({ length: chance.below(60) }, () => chance.below(NAMES)));
    const find = memoryOf(names, chance.chance(0.3) ? chance.below(NAMES) : undefined);
    let model = new Map([...names].map((name) => [name, 0]));
    const results = [];
    const write = (view) => {
      const [name, value, kind] = [chance.below(NAMES), chance.below(256), chance.below(5)];
      // An expiry time of 1 is in the past.
      if (kind < 3) view.put(sortKey(name), new Uint8Array([value]), kind === 2 ? 1 : 0);
      else view.remove(sortKey(name));
      if (kind < 2) model.set(name, value);
      else model.delete(name);
    };
    const read = (view) => {
      const from = chance.chance(0.5) ? 0 : chance.below(NAMES);
      const to = chance.chance(0.5) ? NAMES : chance.below(NAMES + 1);
      const [reverse, count] = [chance.chance(0.5), 1 + chance.below(chance.chance(0.7) ? 2 : 30)];
      const method = chance.chance(0.3) ? "ranked" : "range";
      const found = view[method](sortKey(from), sortKey(to), reverse, count).slice(0)
        .map((row) => [row.sortKey[1], row.value[0]]);
      const expected = [...model].filter(([name]) => name >= from && name < to)
        .sort(([a], [b]) => reverse ? b - a : a - b).slice(0, count);
      results.push([found, expected]);
    };
    sceneOf(loggingSource(find, []), (scene) => {
      const [view, before] = [scene.view(HASH_KEY), new Map(model)];
      for (let n = chance.chance(0.005) ? 300 : chance.below(3); n > 0; n--) write(view);
      read(view);
      if (chance.chance(0.97)) return { kind: "nil" };
      model = before;
      return { kind: "error", text: "ERR undone" };
    }).run(Array(60).fill({ name: "step", args: [] }));
    for (const [found, expected] of results) assert.deepEqual(found, expected, `round ${round}`);
    reads += results.length;
  }
  assert.ok(reads > 25_000, `${reads} reads`);
});

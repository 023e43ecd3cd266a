// Ranges that commands see: rows of the database, some of them known only up to an edge, with everything in flight.

import assert from "node:assert/strict";
import { compareBytes, EMPTY, fromUtf8, utf8 } from "../../../../../src/base/bytes.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import type { Evaluate } from "../../../../../src/redis/evaluator/view/context.ts";
import { evaluate } from "../../../../../src/redis/evaluator/commands/command_table.ts";
import { encodeHead, memberKey } from "../../../../../src/redis/evaluator/formats/heads.ts";
import { memoryOf as evaluationMemoryOf } from "../../../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../../../src/runtime/thread_memory.ts";
import { EvaluationContext } from "../../../../../src/redis/evaluator/evaluation/evaluation_context.ts";
import { seeded } from "../../../../support/seed.ts";
import { ReadView } from "../../../../../src/schema/read_view.ts";
import type { RowRange } from "../../../../../src/schema/row_span.ts";
import type { RowSource } from "../../../../../src/redis/evaluator/view/row_source.ts";
import { WriteBatch } from "../../../../../src/schema/write_batch.ts";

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

/** @param prepared Batches of earlier requests, newest first. */
function sourceOf(find, prepared = []): RowSource {
  const batch = new WriteBatch();
  const view = new ReadView([batch, ...prepared], { kept: { find } });
  return {
    view,
    want: () => {},
    mustLoad: () => false,
    put: (key, value, expireTs) => batch.put(key, encodeValue(value, expireTs, 0)),
    remove: (key) => batch.delete(key),
    mark: () => batch.count,
    undo: (mark) => view.rollBack(mark),
  };
}

/** Each request counts on, and has its own chance. */
const generation = { newest: 0n };

/** A context that does something with the rows of {@link HASH_KEY}. */
function contextOf(rows: RowSource, evaluate: Evaluate) {
  const context = new EvaluationContext(rows, {
    memory: evaluationMemoryOf(threadMemory),
    rules: {
      hasCollections: true,
      hasPlainExpiry: false,
      isSlotted: false,
      defaultTtlSeconds: 0,
    },
    isWhole: true,
    timestampUs: 1.8e15,
    scope: { kind: "partition", keys: Array(8).fill(encodeKey(HASH_KEY, EMPTY)), mayLeave: false },
    mayPublish: false,
    generation,
    draw: {},
  });
  return { context, run: (calls) => context.run(calls, evaluate) };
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
    ...sourceOf(({ count }) => ({ rows: members.slice(0, count), edge: undefined })),
    get: () => encodeValue(encodeHead(head, false), 0, 1, 0),
  };
  const run = (name: string) => {
    cut = 0;
    const [reply] = contextOf(rows, evaluate).run([{ name, args: [HASH_KEY] }]);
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
    const ops = changes.map(({ name, isThere }) => ({
      key: raw(name),
      value: isThere ? STORED : undefined,
    }));
    const rows = sourceOf(
      find,
      [ops.slice(0, 5), ops.slice(5)].map((part) => WriteBatch.from(part.reverse())),
    );
    const [from, to, reverse] = [chance.below(NAMES), chance.below(NAMES + 1), chance.chance(0.5)];
    const count = 1 + chance.below(12);
    let found: number[] = [];
    const context = contextOf(rows, (context) => {
      found = context.view(HASH_KEY).range(sortKey(from), sortKey(to), reverse, count)
        .map((row) => row.sortKey[1]!);
      return { kind: "nil" };
    });
    if (context.run([{ name: "range", args: [] }]) === undefined) {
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
    contextOf(sourceOf(find), (context) => {
      const [view, before] = [context.view(HASH_KEY), new Map(model)];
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

Deno.test("One evaluation of pipelined pops discovers the missing rows of all their jobs", () => {
  const queue = memoryOf(new Set([1, 2, 3, 4]), undefined);
  const source = sourceOf((range) =>
    range.from[2] === HASH_KEY[0] ? queue(range) : { rows: [], edge: range.from }
  );
  const jobs = [];
  source.want = ({ from }) => jobs.push(from[3]);
  const replies = contextOf(source).context.runPipeline(Array(3).fill({}), 3, (context) => {
    const [job] = context.view(HASH_KEY).range(sortKey(0), sortKey(NAMES), false, 1);
    context.view(HASH_KEY).remove(job.sortKey);
    context.view(job.sortKey).range(sortKey(0), sortKey(NAMES), false, 1);
    return { kind: "nil" };
  });
  assert.deepEqual([replies, jobs, source.mark()], [undefined, [1, 2, 3], 0]);
});

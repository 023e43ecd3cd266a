// The rank index against a sorted array, its costs, and what happens to an index that cannot be trusted.

import assert from "node:assert/strict";
import { EMPTY, utf8 } from "../../../../../src/base/bytes.ts";
import {
  isLeftOver,
  isRankRoot,
  kindOf,
  memberKey,
  scoreIndex,
} from "../../../../../src/redis/evaluator/formats/heads.ts";
import { repairSteps } from "../../../../../src/redis/evaluator/key_rows/repair.ts";
import { KeyRewriter } from "../../../../../src/redis/evaluator/key_rows/rewrite.ts";
import { RankIndex } from "../../../../../src/redis/evaluator/types/rank_index.ts";
import { BASIC_FORMATS, MULTI_MASTER_FORMATS } from "../../../../../src/schema/redis_formats.ts";
import { encodeKey } from "../../../../../src/schema/key_format.ts";
import { encodeValue } from "../../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../../src/schema/write_batch.ts";
import { OK } from "../../../../../src/redis/evaluator/values/reply.ts";
import { withinReserve } from "../../../../../storage/rows/redis/full_disk.ts";
import { SortedSetModel } from "../../../../support/redis_large_keys.ts";
import { seeded } from "../../../../support/seed.ts";
import { rounds } from "../../../../support/soak.ts";
import { LargeContext } from "../large_context.ts";
import { spaceCostOf } from "../../../../../src/redis/evaluator/commands/command_table.ts";

const check = (context, { words, reply }) =>
  assert.deepEqual(context.call(words), reply, words.slice(0, 8).join(" "));
const indexOf = (context, name = "z") => context.key(name).head().rankIndex;
const indexRows = (context) =>
  context.rowsOf("z").filter(({ sortKey }) => kindOf(sortKey) === "rank");

/** One step that makes a tree of many levels from few members. */
function splitFinely(context, position, leafRows = 32) {
  const key = context.key("z");
  return new RankIndex(key, key.head()).split(position, {
    leafRows,
    childrenMax: 4,
    stepLeaves: 5,
  });
}

function indexed(name, size = 1500, scores?) {
  const [context, model] = [new LargeContext(), new SortedSetModel("z", seeded(name), scores)];
  check(context, model.add(size));
  context.call("zrank", "z", model.members.at(-1).name);
  context.settle();
  assert.notEqual(indexOf(context), undefined);
  return [context, model];
}

Deno.test("Ranks equal those of a sorted array while leaves and nodes are split and removed", () => {
  for (let round = 0; round < rounds(2); round++) {
    const random = seeded(`rank model ${round}`);
    const [context, model] = [
      new LargeContext(),
      new SortedSetModel("z", random, round % 2 || 3000),
    ];
    for (const step of model.steps(160)) {
      const before = context.key("z").head()?.rankIndex;
      check(context, step);
      // An index that became inconsistent would be replaced silently.
      if (model.members.length <= 256) continue;
      const { score, name } = random.pick(model.members);
      splitFinely(context, scoreIndex(score, utf8(name)));
      if (before !== undefined) assert.equal(indexOf(context), before);
      if (random.chance(0.03)) assert.equal(context.stored("z").repairableProblem, undefined);
    }
    assert.equal(indexOf(context), undefined);
  }
});

Deno.test("With an index, every rank command reads a few leaves at most", () => {
  const [context, model] = indexed("rank costs", 9000, 1);
  check(context, model.add(4000));
  context.settle();
  for (let i = 0; i < 60; i++) {
    check(context, i % 20 === 0 ? model.removeRanks(6000, 3) : model.read());
    assert.ok(context.cost.rows < 1100, `${context.cost.rows} rows`);
  }
  assert.equal(context.stored("z").repairableProblem, undefined);
});

Deno.test("With evenly spread scores, a rank reads the shorter side of its leaf", () => {
  const context = new LargeContext();
  context.call("zadd", "z", ...Array.from({ length: 3000 }, (_, i) => i >> 1));
  context.call("zrank", "z", 1499);
  context.settle();
  for (const rank of [520, 760]) {
    for (const [name, reply] of [["zrank", rank], ["zrevrank", 1499 - rank]]) {
      check(context, { words: [name, "z", rank], reply });
      assert.ok(context.cost.rows < 30, `${context.cost.rows} rows`);
    }
  }
});

Deno.test("Single writes rarely touch the nodes, and ranks include them even when they empty a leaf", () => {
  const [context, model] = indexed("uncounted changes");
  const id = indexOf(context);
  check(context, model.removeRanks(256, 255));
  check(context, model.removeRanks(0, 255));
  check(context, model.removeRanks(0, 2));
  let rows = 0;
  for (let i = 0; i < 100; i++) {
    check(context, model.read());
    check(context, model.add(1));
    rows += context.cost.rows;
    splitFinely(context, scoreIndex(model.members[10 * i].score, EMPTY));
  }
  assert.ok(rows < 800, `${rows} rows`);
  assert.deepEqual([indexOf(context), context.stored("z").repairableProblem], [id, undefined]);
});

Deno.test("A set that is used as a queue gets no index, nor does any set while the format gate is closed", () => {
  const [context, model] = [new LargeContext(), new SortedSetModel("z", seeded("queue"))];
  check(context, model.add(3000));
  for (
    const line of [
      "zpopmin z",
      "zpopmax z",
      "zrange z -5 -1",
      "zrevrange z 2000 -1",
      "zcount z -inf +inf",
      "zremrangebyrank z 0 9",
      "zrangebyscore z -inf 9999 limit 0 1000",
    ]
  ) context.call(line.split(" "));
  context.use(BASIC_FORMATS);
  assert.deepEqual(context.call("zrange", "z", 1500, 1500), [model.members[1511].name]);
  assert.deepEqual(context.requests, []);
});

Deno.test("A multi-master table drops an index with the first write, and its rows become orphans", () => {
  const [context, model] = indexed("multi-master");
  const orphans = () =>
    indexRows(context).map(({ sortKey }) => isLeftOver(sortKey, context.rowsOf("z")[0].value));
  context.use(BASIC_FORMATS);
  check(context, model.add(1));
  assert.deepEqual(orphans(), [false, false]);
  context.use(MULTI_MASTER_FORMATS);
  check(context, model.add(1));
  assert.deepEqual(orphans(), [true, true]);
  for (let i = 0; i < 10; i++) check(context, model.read());
  assert.deepEqual(context.requests, []);
});

Deno.test("A TTL change that wins over another master's write does not bring back a stale index", () => {
  const [[west], [east, model]] = [indexed("two masters"), indexed("two masters")];
  for (const context of [west, east]) context.use(MULTI_MASTER_FORMATS);
  east.call("zadd", "z", "inf", model.members[0].name);
  west.call("expire", "z", 100);
  east.apply("z", [west.rowsOf("z")[0]]);
  east.use(BASIC_FORMATS);
  assert.equal(east.call("zrank", "z", model.members[1000].name), 999);
});

Deno.test("An index that has lost any row gives right ranks, and is replaced", () => {
  const random = seeded("lost rank rows");
  const [context, model] = [new LargeContext(), new SortedSetModel("z", random)];
  check(context, model.add(1500));
  for (let next = EMPTY; next !== true;) next = splitFinely(context, next, 100);
  for (const row of indexRows(context)) {
    context.apply("z", [{ sortKey: row.sortKey }]);
    for (let i = 0; i < 8; i++) check(context, model.read());
    context.apply("z", [row]);
  }
  context.requests = [];
  context.apply("z", [{
    sortKey: indexRows(context).find(({ sortKey }) => sortKey.at(-2) === 5).sortKey,
  }]);
  assert.match(context.stored("z").repairableProblem, /rank index/);
  for (let i = 0; i < 1500; i += 100) {
    for (const name of ["zrank", "zrevrank"]) context.call(name, "z", model.members[i].name);
  }
  context.settle();
  assert.equal(context.stored("z").repairableProblem, undefined);
});

Deno.test("The audit finds a member that is counted in the wrong leaf, and a repair drops the index", () => {
  const [context, model] = indexed("wrong counts");
  const counts = indexRows(context).find(({ sortKey }) => isRankRoot(sortKey)).value;
  counts.set([0, 0, 0, 255, 0, 0, 1, 1]);
  assert.match(context.stored("z").repairableProblem, /rank index/);
  context.apply("z", repairSteps(context.stored("z"), context.nowMs).flat());
  assert.equal(context.stored("z").repairableProblem, undefined);
  assert.equal(context.call("zrank", "z", model.members[300].name), 300);
});

Deno.test("Copies and exports leave the index out, and a restore keeps it", () => {
  const [context] = indexed("rank copies");
  const key = context.stored("z");
  context.call("copy", "z", "copy");
  context.apply("export", [{ ...key.visibleRow, sortKey: EMPTY }, ...key.members]);
  for (
    const [name, options] of [["import", { salt: 5n << 32n }], ["restore", {
      keepsRankIndex: true,
    }]]
  ) {
    const rewriter = new KeyRewriter(key, options);
    context.apply(name, [
      ...context.rowsOf("z").slice(1).flatMap((row) => rewriter.member(row) ?? []),
      rewriter.head(),
    ]);
  }
  for (const name of ["copy", "export", "import", "restore"]) {
    assert.equal(context.stored(name).repairableProblem, undefined);
    assert.equal(context.rowsOf(name).length, name === "restore" ? 3003 : 3001);
  }
});

Deno.test("On a full disk, the index rows that a removal writes do not count against its limit", () => {
  const replyAfter = (kind) => {
    const batch = new WriteBatch();
    const key = encodeKey(utf8("z"), memberKey(1n, kind, utf8("node")));
    const evaluate = () => (batch.put(key, encodeValue(new Uint8Array(100_000), 0, 1)), OK);
    return withinReserve({ evaluate, spaceCostOf }, batch)(new LargeContext(), {
      name: "zrem",
      args: [],
    }).text;
  };
  assert.equal(replyAfter("rank"), "OK");
  assert.match(replyAfter("member"), /^MISCONF/);
});

// Which tables and which leaders a rebuilt store gets: docs/internals/meta.md, "Recovery".

import assert from "node:assert/strict";
import { partitionId } from "../../../../src/base/ids.ts";
import type { Stock } from "../../../../src/meta/state/io.ts";
import { planRecovery } from "../../../../src/meta/recovery/recovery_plan.ts";
import type { ReplicaReport, TableInfo } from "../../../../src/schema/types.ts";

function table(tableId: number, name: string, values: Partial<TableInfo> = {}): TableInfo {
  return {
    ...{ tableId, name, status: "available", partitionCount: 1, maxReplicaCount: 3 },
    ...{ envs: new Map(), createdAt: 100, droppedAt: 0, expiresAt: 0, revision: 1 },
    ...{ splitTo: 0, splitPaused: false, splitHeld: [] },
    ...values,
  };
}

/** `mutation`: ballot of the newest mutation. */
function copy(
  ballot: number,
  mutation: number,
  prepared: number,
  committed: number,
  partition = partitionId(1, 0),
): ReplicaReport {
  return {
    ...{ partition, ballot, status: "inactive", committed, lastPrepared: prepared },
    ...{
      maxPrepared: prepared,
      durable: 0,
      applied: 0,
      bytes: 0,
      disk: "",
      mutationBallot: mutation,
      restarted: false,
      foreignRows: false,
      splitProblem: "",
      count: 0,
    },
  };
}

function stock(node: string, replicas: ReplicaReport[], values: Partial<Stock> = {}): Stock {
  const rest = { incarnation: 1, store: "s", isServing: false, tables: [table(1, "t")] };
  return { node, ...rest, replicas, ...values };
}

function plan(
  stocks: readonly Stock[],
  options: Partial<Parameters<typeof planRecovery>[0]> = {},
) {
  return planRecovery({
    answers: new Map(stocks.map((each) => [each.node, each])),
    failures: new Map(),
    own: new Set(),
    // Most cases have a single replica of a partition.
    skipBadNodes: options.failures === undefined,
    skipLostPartitions: false,
    now: 1000,
    ...options,
  });
}

function first(stocks: readonly Stock[]) {
  const { tables, problems, lines } = plan(stocks);
  assert.deepEqual(problems, []);
  return { config: tables[0]!.configs[0]!, lines };
}

Deno.test("planRecovery gives a partition no member, the lost ones, and a ballot far above all", () => {
  const { config } = first([
    stock("a:1", [copy(7, 7, 10, 10)]),
    stock("b:1", [copy(6, 6, 8, 8)]),
    stock("c:1", [copy(7, 7, 12, 9)]),
  ]);
  assert.deepEqual(config.lastDrops, ["b:1", "a:1", "c:1"]);
  assert.deepEqual([config.primary, config.secondaries], ["", []]);
  assert.equal(config.ballot, 1007);
  assert.equal(config.committedHint, 10);
});

Deno.test("planRecovery prefers a later reign to a longer log", () => {
  // A lost primary logged up to 20 in ballot 5, alone. Its successor committed 15 in ballot 6. Both heard of 6.
  const { config, lines } = first([
    stock("a:1", [copy(6, 5, 20, 10)]),
    stock("b:1", [copy(6, 6, 15, 10)]),
  ]);
  assert.equal(config.lastDrops.at(-1), "b:1");
  assert.match(
    lines.join("\n"),
    /1\.0: b:1 becomes primary with decree 15 .* up to 20 .* not committed/,
  );
});

Deno.test("planRecovery trusts no ballot that a server knows from hearsay", () => {
  const { config } = first([
    stock("a:1", [copy(9, 3, 5, 5)]),
    stock("b:1", [copy(8, 8, 50, 50)]),
  ]);
  assert.equal(config.lastDrops.at(-1), "b:1");
});

Deno.test("planRecovery never chooses a replica that lacks what another one knows committed", () => {
  const { config } = first([
    stock("a:1", [copy(9, 9, 40, 30)]),
    stock("b:1", [copy(8, 8, 50, 45)]),
  ]);
  assert.equal(config.lastDrops.at(-1), "b:1");
});

Deno.test("planRecovery takes the newest description of a table", () => {
  const tables = [table(1, "old", { revision: 3 })];
  const newer = [table(1, "new", { revision: 4, maxReplicaCount: 2 })];
  const { tables: [rebuilt] } = plan([
    stock("a:1", [copy(1, 1, 1, 1)], { tables: newer }),
    stock("b:1", [copy(1, 1, 1, 1)], { tables }),
  ]);
  assert.deepEqual([rebuilt!.info.name, rebuilt!.configs[0]!.maxReplicaCount], ["new", 2]);
});

Deno.test("planRecovery goes on with a split that the loss of the store has interrupted", () => {
  const of = (index: number, count: number) => ({
    ...copy(3, 3, 5, 5, partitionId(1, index)),
    count,
  });
  const tables = [table(1, "t", { partitionCount: 2, splitTo: 4 })];
  const half = plan([stock("a:1", [of(0, 4), of(1, 2), of(2, 4)], { tables })]);
  assert.deepEqual(half.problems, []);
  const { info, configs } = half.tables[0]!;
  assert.deepEqual([info.partitionCount, info.splitTo], [2, 4]);
  assert.deepEqual(configs.map(({ count }) => count), [4, 2, 4]);
  // The servers had not been told that it was over.
  const whole = plan([stock("a:1", [of(0, 4), of(1, 4), of(2, 4), of(3, 4)], { tables })]);
  const { info: after, configs: all } = whole.tables[0]!;
  assert.deepEqual([after.partitionCount, after.splitTo, all.length], [4, 0, 4]);
  // A copy from before the split must not lead with the old count.
  const old = { ...copy(2, 2, 5, 5, partitionId(1, 0)), count: 2 };
  const mixed = plan([
    stock("a:1", [of(0, 4), of(1, 4), of(2, 4), of(3, 4)], { tables }),
    stock("b:1", [old], { tables }),
  ]);
  assert.equal(mixed.tables[0]!.configs[0]!.count, 4);
});

Deno.test("planRecovery takes no table from a server that ended before it was told of it", () => {
  const bare = table(1, "", { partitionCount: 0, createdAt: 0, revision: 0 });
  const early = stock("a:1", [copy(1, 1, 1, 1)], { tables: [bare] });
  const { tables, problems } = plan([early, stock("b:1", [copy(1, 1, 1, 1)])]);
  assert.deepEqual([problems, tables[0]!.info.name, tables[0]!.configs.length], [[], "t", 1]);
  const other = stock("b:1", [copy(1, 1, 1, 1, partitionId(2, 0))], { tables: [table(2, "u")] });
  assert.match(
    plan([early, other]).problems.join(),
    /No server knows the partition count of table 1/,
  );
  const without = plan([early, other], { skipLostPartitions: true });
  assert.deepEqual([without.problems, without.tables[0]!.info.name], [[], "u"]);
  assert.match(without.lines.join(), /table 1, .* is skipped/);
});

Deno.test("planRecovery keeps dropped tables dropped and finishes those that were being made", () => {
  const tables = [table(1, "a", { status: "dropped" }), table(2, "b", { status: "creating" })];
  const replicas = [copy(1, 1, 1, 1), copy(1, 1, 1, 1, partitionId(2, 0))];
  const { tables: rebuilt } = plan([stock("a:1", replicas, { tables })]);
  assert.deepEqual(rebuilt.slice(0, 2).map(({ info }) => info.status), ["dropped", "available"]);
});

Deno.test("planRecovery renames the older of two living tables with one name", () => {
  const tables = [table(1, "x"), table(4, "x"), table(5, "x", { status: "dropped" })];
  const replicas = [1, 4, 5].map((id) => copy(1, 1, 1, 1, partitionId(id, 0)));
  const { tables: rebuilt, lines } = plan([stock("a:1", replicas, { tables })]);
  assert.deepEqual(rebuilt.slice(0, 3).map(({ info }) => info.name), ["x__1", "x", "x"]);
  assert.match(lines.join("\n"), /Two tables have the name "x"/);
});

Deno.test("planRecovery reserves the numbers that only lost servers know", () => {
  const { tables } = plan([stock("a:1", [copy(1, 1, 1, 1)])]);
  const holder = tables.at(-1)!;
  assert.equal(holder.info.name, "__drop_holder__101");
  assert.deepEqual([holder.info.status, holder.configs.length], ["dropped", 0]);
});

Deno.test("planRecovery plans nothing while something is missing or in doubt", () => {
  const whole = stock("a:1", [copy(1, 1, 1, 1)]);
  const problem = (...args: Parameters<typeof plan>) => plan(...args).problems.join("\n");
  const failures = new Map([["b:1", "no report"]]);
  assert.match(problem([whole], { failures }), /b:1 is not responding.*stop any other meta leader/);
  assert.equal(problem([whole], { failures, skipBadNodes: true }), "");
  assert.match(
    problem([{ ...whole, isServing: true }]),
    /a:1 still holds a lease.*when the lease has expired/,
  );
  // A server that came to the empty store has its lease from the leader that plans.
  const fresh = stock("d:1", [], { store: "e", isServing: true, tables: [] });
  assert.equal(problem([whole, fresh], { own: new Set(["e"]) }), "");
  assert.match(problem([whole, fresh]), /d:1 still holds a lease/);
  const other = { ...whole, node: "b:1", store: "other" };
  assert.match(problem([whole, other]), /different metadata stores.*s: a:1; other: b:1/);
  assert.match(problem([stock("a:1", [], { tables: [] })]), /nothing to rebuild/);
  const two = { ...whole, node: "b:1", tables: [table(1, "t", { partitionCount: 2 })] };
  assert.match(problem([whole, two]), /Table 1 has 2 partitions on b:1 and 1 on a:1/);
});

Deno.test("planRecovery makes a lost partition empty only if it is told to", () => {
  const half = stock("a:1", [copy(4, 4, 1, 1)], { tables: [table(1, "t", { partitionCount: 2 })] });
  assert.match(plan([half]).problems.join(), /No server holds a replica of 1\.1/);
  const { tables, problems } = plan([half], { skipLostPartitions: true });
  assert.deepEqual(problems, []);
  assert.deepEqual([tables[0]!.configs[1]!.ballot, tables[0]!.configs[1]!.lastDrops], [0, []]);
});

Deno.test("planRecovery refuses unless the replicas found must include a current one", () => {
  const found = (maxReplicaCount, statuses, options = {}, status = "available") => {
    const tables = [table(1, "t", { maxReplicaCount, status })];
    return planRecovery({
      answers: new Map(statuses.map((status, i) => {
        return [`n${i}`, stock(`n${i}`, [{ ...copy(1, 1, 1, 1), status }], { tables })];
      })),
      ...{ failures: new Map(), own: new Set(), now: 1000, ...options },
    });
  };
  const intact = (count) => Array(count).fill("inactive");
  for (const [replicaCount, needed] of [[1, 1], [2, 2], [3, 2], [4, 2], [5, 3]]) {
    assert.deepEqual(found(replicaCount, intact(needed)).problems, []);
    if (needed === 1) continue;
    const { problems } = found(replicaCount, intact(needed - 1), { skipLostPartitions: true });
    assert.match(problems.join(), /Fewer than \d intact .* 1\.0 of "t".*with -b/);
  }
  assert.equal(found(3, ["inactive", "error"]).problems.length, 1);
  assert.deepEqual(found(3, intact(1), {}, "dropped").problems, []);
  const accepted = found(3, intact(1), { skipBadNodes: true });
  assert.deepEqual(accepted.problems, []);
  assert.match(accepted.lines.join(), /1\.0 of "t", so acknowledged writes may be missing/);
});

Deno.test("planRecovery names the tables that only an outdated server knows", () => {
  const tables = [table(1, "t"), table(2, "gone", { maxReplicaCount: 1 })];
  const notes = (shared) =>
    plan([
      stock("a:1", [copy(5, 5, 9, 9)]),
      stock("b:1", [shared, copy(1, 1, 1, 1, partitionId(2, 0))], { tables }),
    ]).lines.filter((line) => line.startsWith("Only outdated"));
  assert.match(
    notes(copy(4, 4, 7, 7)).join(),
    /^Only outdated servers know table "gone" \(b:1\)[^"]*$/,
  );
  assert.deepEqual(notes(copy(5, 5, 9, 8)), []);
});

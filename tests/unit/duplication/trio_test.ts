// Three clusters, of which one after the other takes the writes by force, while others are away for longer than their log is
// kept: in the end all have the rows that clients wrote last.

import assert from "node:assert/strict";
import { EMPTY } from "../../../src/base/bytes.ts";
import { hasHadOld, RangeJudge, seenBySource } from "../../../src/duplication/target.ts";
import { toRange } from "../../../src/duplication/walk.ts";
import { encodeTombstone, encodeValue } from "../../../src/schema/value_format.ts";
import { connect, type Faults, Now, Side } from "./two_clusters.ts";
import { rounds } from "../../support/soak.ts";
import { seeded } from "../../support/seed.ts";

const LOSS = 0.1;

/** Runs three clusters through trouble, and heals them. */
async function run(seed: string) {
  const chance = seeded(`three/${seed}`);
  const now = new Now();
  const counts = chance.pick([[1, 1, 1], [2, 2, 2], [2, 1, 2]] as const);
  const sides = counts.map((count, i) => new Side(i + 1, count, chance.below(2000), now));
  const [west, east, north] = sides as [Side, Side, Side];
  for (let i = 0; i < 10; i++) west.write(chance);
  let role = { term: 1, masters: [1] };
  /** Terms that they have heard of. */
  const terms = new Map(sides.map((side) => [side, 1]));
  for (const side of sides) side.lead(role);
  const faults: Faults = { loss: LOSS, refusals: LOSS };
  /** How often the log of a partition is given back, and lines are cut. */
  const [collected, cut] = [chance.pick([0.003, 0.03]), chance.pick([0.003, 0.01])];
  const join = (from: Side, to: Side, plan: Parameters<typeof connect>[1]) =>
    connect([from, to], plan, now, faults, chance);
  for (const follower of [east, north]) {
    join(west, follower, { begin: "rows", isFirst: true });
    join(follower, west, { begin: "log" });
  }
  join(east, north, { begin: "rows" });
  join(north, east, { begin: "rows" });
  const streams = sides.flatMap((side) => side.streams);
  const hear = (side: Side) => {
    if (terms.get(side) === role.term) return;
    terms.set(side, role.term);
    side.lead(role);
    for (const stream of side.streams) stream.takeOver();
  };
  const step = async (troubled: boolean) => {
    now.ms += chance.below(400);
    for (const stream of streams) if (chance.chance(0.5)) await stream.step();
    const side = chance.pick(sides);
    const partition = chance.pick(side.partitions);
    await side.forget(partition);
    // Others hear how late it is.
    if (troubled && chance.chance(0.2)) partition.run({ kind: "empty" });
    if (!side.isAway && (!troubled || chance.chance(0.2))) hear(side);
    if (!troubled) return;
    side.write(chance);
    if (chance.chance(0.02)) chance.pick(streams).takeOver();
    if (chance.chance(0.02)) partition.translator.reign();
    if (chance.chance(collected)) partition.collected = partition.log.length;
    if (chance.chance(side.isAway ? 5 * cut : cut)) side.isAway = !side.isAway;
    if (!side.isAway && chance.chance(0.01)) {
      role = { term: role.term + 1, masters: [side.id] };
      hear(side);
    }
  };
  for (let i = 0; i < 400; i++) await step(true);
  faults.loss = faults.refusals = 0;
  for (const side of sides) side.isAway = false;
  const isOver = () =>
    sides.every((side) => terms.get(side) === role.term) && streams.every(({ isDone }) => isDone);
  for (let steps = 0; steps < 300 || !isOver(); steps++) {
    assert.ok(
      steps < 20_000,
      `${seed}: ${JSON.stringify(streams.map(({ core }) => core.view(0)))}`,
    );
    now.ms += 50;
    await step(false);
  }
  return sides;
}

Deno.test("hasHadOld() believes who began the table, and a copy that has got everything", () => {
  const [running, ended] = [{ walks: 0 }, { walks: 1 }];
  const other = { begin: "rows", heard: undefined } as const;
  assert.equal(hasHadOld([other, { begin: "rows", heard: [ended] }], true), true);
  assert.equal(hasHadOld([other, { begin: "log", heard: undefined }], true), false);
  assert.equal(hasHadOld([other, { begin: "log", heard: [ended, running] }], true), false);
  assert.equal(hasHadOld([other, { begin: "log", heard: [ended, ended] }], true), true);
});

Deno.test("A follower claims to have all old rows only after a comparison from every other cluster", () => {
  const ended = { begin: "rows", heard: [{ walks: 1 }] } as const;
  assert.equal(hasHadOld([ended, { begin: "rows", heard: undefined }], false), false);
  assert.equal(hasHadOld([ended, ended], false), true);
});

Deno.test("A recreated partition does not delete its predecessor's rows before it has received them", () => {
  const rows = [50, 150].map((us) => ({
    key: Uint8Array.of(us),
    value: encodeValue(EMPTY, 0, us, 1),
  }));
  const deletedWhen = (oldUs: number) => {
    const seen = [{ cluster: 1, us: 200 }, { cluster: 0, us: oldUs }];
    const question = { walk: 2, step: "rows", rows: [], isComplete: true, seen, nowSeconds: 10 };
    const source = { cluster: 1, sinceUs: 100 };
    const judge = new RangeJudge(question, { walk: 2, walks: 1, keepsUs: 0, source });
    return judge.add(rows).map(({ value }) => value);
  };
  assert.deepEqual(deletedWhen(0), [encodeTombstone(150, 1)]);
  assert.deepEqual(deletedWhen(200), [encodeTombstone(50, 1), encodeTombstone(150, 1)]);
});

Deno.test("A follower tells another follower how far it has applied the master's writes", () => {
  const master = { cluster: 1, us: 700 };
  const heard = { seenUs: 300, isComparing: false, walks: 1 };
  assert.deepEqual(seenBySource({ self: 2, masters: [1] }, 900, 3, heard, [master]), [
    { cluster: 2, us: 900 },
    { cluster: 3, us: 300 },
    master,
  ]);
});

Deno.test("A comparison requires the target to have live rows and tombstones, but not expired rows", () => {
  const data = new Uint8Array(1);
  const [expired, deleted, live] = [
    encodeValue(data, 50, 1),
    encodeTombstone(2, 1),
    encodeValue(data, 0, 3),
  ]
    .map((value, i) => ({ key: Uint8Array.of(i), value }));
  const { rows, due } = toRange([expired, deleted, live], { nowSeconds: 100 });
  assert.deepEqual(rows.slice(0, due), [live, deleted]);
});

Deno.test("streams: three clusters end with equal rows, whichever was away and whichever takes the writes", async () => {
  // In the last one a row that was deleted comes from a follower when the comparison with its writer has passed its key.
  for (const seed of [...Array(rounds(30)).keys(), 1013]) {
    const sides = await run(String(seed));
    const [west, ...others] = await Promise.all(sides.map((side) => side.shown()));
    for (const other of others) assert.equal(other, west, `seed ${seed}`);
    // A row that was deleted by who was away may be back, and none that was written last is gone.
    const shown = new Set(west!.split("\n"));
    const lost = sides[0]!.expected(...sides).split("\n").filter((row) => !shown.has(row));
    assert.deepEqual(lost, [], `seed ${seed}`);
  }
});

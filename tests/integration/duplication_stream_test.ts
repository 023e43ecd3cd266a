// Whatever is lost, refused, given back or taken over by another primary on the way: a table ends with equal rows in both
// clusters.

import assert from "node:assert/strict";
import { isAdopting } from "../../roles/replica/services/duplication/adopter.ts";
import { connect, type Faults, Now, Side } from "../unit/duplication/two_clusters.ts";
import { rounds } from "../support/soak.ts";
import { seeded } from "../support/seed.ts";

interface Plan {
  readonly seed: string;
  /** Partitions on each side. */
  readonly counts: readonly [number, number];
  readonly hasPeers?: boolean;
  /** The log is given back under a stream that has not read it. */
  readonly collects?: boolean;
  /** Sets are loaded into the first cluster. */
  readonly loads?: boolean;
  /** Rows end after so long at most, seconds. */
  readonly lifeSeconds?: number;
}

/** Runs two clusters through trouble, heals them, and compares. */
async function run(plan: Plan) {
  const { seed, counts, hasPeers = false, collects = false, loads = false, lifeSeconds } = plan;
  const chance = seeded(`stream/${seed}`);
  const now = new Now();
  const [west, east] = [1, 2].map((id, i) => new Side(id, counts[i]!, chance.below(2000), now)) as [
    Side,
    Side,
  ];
  for (let i = 0; i < 10; i++) west.write(chance, lifeSeconds);
  const masters = hasPeers ? [1, 2] : [1];
  west.lead({ term: 1, masters });
  east.lead({ term: 1, masters });
  const faults: Faults = { loss: 0.1, refusals: 0.1 };
  const there = connect([west, east], { begin: "rows", isFirst: true }, now, faults, chance);
  const back = connect([east, west], { begin: "log" }, now, faults, chance);
  const streams = [...there, ...back];
  const sides = [west, east];
  const step = async (troubled: boolean) => {
    now.ms += chance.below(40);
    for (const stream of streams) if (chance.chance(0.5)) await stream.step();
    const side = chance.pick(sides);
    const partition = chance.pick(side.partitions);
    await side.forget(partition);
    if (loads && chance.chance(0.1)) await partition.adopt();
    if (!troubled) return;
    if (hasPeers || side === west) side.write(chance, lifeSeconds);
    if (loads && chance.chance(0.03)) await west.load(chance);
    if (chance.chance(0.02)) chance.pick(streams).takeOver();
    if (chance.chance(0.02)) partition.translator.reign();
    if (collects && chance.chance(0.02)) partition.collected = partition.log.length;
  };
  for (let i = 0; i < 150; i++) await step(true);
  faults.loss = faults.refusals = 0;
  const follow = async (least = 0) => {
    let steps = 0;
    for (const { partitions } of sides) for (const one of partitions) await one.adopt();
    while (steps < least || !streams.every(({ isDone }) => isDone)) {
      assert.ok(
        steps++ < 20_000,
        `${seed}: ${JSON.stringify(streams.map(({ core }) => core.view(0)))}`,
      );
      now.ms += 50;
      await step(false);
    }
  };
  await follow();
  const breaks = streams.reduce((sum, { core }) => sum + core.view(0).breaks, 0);
  return { west, east, now, breaks, streams, follow };
}

Deno.test("stream: a follower ends with the master's rows, whatever the partition counts are", async () => {
  const counts = [[1, 1], [2, 2], [2, 4], [4, 2], [4, 6], [3, 2]] as const;
  for (let i = 0; i < rounds(30); i++) {
    const seed = String(i);
    const { west, east } = await run({ seed, counts: counts[i % counts.length]! });
    assert.equal(await east.shown(), await west.shown(), `seed ${seed}`);
  }
});

Deno.test("stream: a log that was given back is made up for by comparing", async () => {
  let breaks = 0;
  for (let i = 0; i < rounds(30); i++) {
    const seed = `collect/${i}`;
    const ended = await run({ seed, counts: [2, i % 2 === 0 ? 2 : 3], collects: true });
    assert.equal(await ended.east.shown(), await ended.west.shown(), `seed ${seed}`);
    breaks += ended.breaks;
  }
  assert.ok(breaks > 20, `${breaks} breaks`);
});

Deno.test("stream: two masters end with equal rows", async () => {
  for (let i = 0; i < rounds(30); i++) {
    const seed = `peers/${i}`;
    const counts = [2, i % 2 === 0 ? 2 : 4] as const;
    const { west, east } = await run({ seed, counts, hasPeers: true, collects: i % 3 === 0 });
    assert.equal(await east.shown(), await west.shown(), `seed ${seed}`);
  }
});

Deno.test("stream: rows of sets that are loaded are the newest ones in all clusters", async () => {
  for (let i = 0; i < rounds(60); i++) {
    const seed = `loads/${i}`;
    const counts = [2, i % 2 === 0 ? 2 : 4] as const;
    const hasPeers = i % 3 === 0;
    const { west, east } = await run({
      seed,
      counts,
      loads: true,
      hasPeers,
      collects: i % 5 === 0,
    });
    assert.equal(await east.shown(), await west.shown(), `seed ${seed}`);
    for (const { engine } of west.partitions) assert.equal(isAdopting(engine), false);
  }
});

Deno.test("stream: a load that a forced switch ends leaves no rows, also when its cluster gets the writes back", async () => {
  for (let i = 0; i < rounds(30); i++) {
    const seed = `ended/${i}`;
    const counts = [2, i % 2 === 0 ? 2 : 4] as const;
    const { west, east, now, follow } = await run({ seed, counts, loads: true });
    const chance = seeded(`ended/more/${i}`);
    now.ms += 10_000;
    const before = await east.shown();
    for (let load = 0; load < 2; load++) await west.load(chance);
    if (i % 3 !== 0) assert.notEqual(await west.shown(), before);
    now.ms += 10_000;
    for (const side of [east, west]) side.lead({ term: 2, masters: [2] });
    await follow(i % 5 === 0 ? 0 : 300);
    const { partitions } = west;
    for (let round = 0; partitions.some(({ engine }) => isAdopting(engine)); round++) {
      assert.ok(round < 20, `${seed}: the load is not undone`);
      await follow(300);
    }
    assert.equal(await west.shown(), before, `seed ${i}`);
    for (const side of [east, west]) side.lead({ term: 3, masters: [1] });
    await follow(300);
    for (const side of [east, west]) assert.equal(await side.shown(), before, `seed ${i}`);
  }
});

Deno.test("stream: rows end on both sides, and one that was renewed in time on neither", async () => {
  for (let i = 0; i < rounds(30); i++) {
    const seed = `ends/${i}`;
    const counts = [2, i % 2 === 0 ? 2 : 4] as const;
    const { west, east, now } = await run({ seed, counts, hasPeers: true, lifeSeconds: 3 });
    // Whatever a second of their clocks makes of it.
    now.ms += 10_000;
    const expected = west.expected(east);
    assert.equal(await west.shown(), expected, `seed ${seed}`);
    assert.equal(await east.shown(), expected, `seed ${seed}`);
  }
});

Deno.test("stream: a partition that has lost everything gets it back, and takes nothing from the follower", async () => {
  for (let i = 0; i < 40; i++) {
    const { west, east, now, streams, follow } = await run({ seed: `lost/${i}`, counts: [2, 2] });
    const before = await west.shown();
    now.ms += 10_000;
    const [partition] = west.partitions;
    await partition!.lose();
    partition!.run({ kind: "role", role: { term: 1, self: 1, masters: [1] } });
    for (const stream of streams) stream.takeOver();
    await follow();
    assert.equal(await east.shown(), before, `seed ${i}`);
    assert.equal(await west.shown(), before, `seed ${i}`);
  }
});

Deno.test("stream: a partition that is older than what it had shipped gets the newer rows back", async () => {
  for (let i = 0; i < rounds(30); i++) {
    const counts = [2, i % 2 === 0 ? 2 : 4] as const;
    const { west, east, now, streams, follow } = await run({ seed: `older/${i}`, counts });
    const [partition] = west.partitions;
    const restore = await partition!.copy();
    const chance = seeded(`older/more/${i}`);
    now.ms += 10_000;
    // Nothing is deleted: what a lost history deleted may be back.
    for (let write = 0; write < 20; write++) west.write(chance, Infinity);
    await follow();
    const before = await west.shown();
    now.ms += 10_000;
    await restore();
    assert.notEqual(await west.shown(), before);
    for (const stream of streams) stream.takeOver();
    if (i % 3 === 0) west.write(chance, Infinity);
    await follow();
    // A stream that has nothing to send hears of it when it asks, after 10 s.
    await follow(300);
    assert.equal(await east.shown(), await west.shown(), `seed ${i}`);
    if (i % 3 !== 0) assert.equal(await west.shown(), before, `seed ${i}`);
  }
});

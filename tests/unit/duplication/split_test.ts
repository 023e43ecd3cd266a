// Clusters whose tables are split while rows and deletes are on their way: the new partitions have logs of their own, and tell
// of all their rows.

import assert from "node:assert/strict";
import { connect, type Faults, Now, Side } from "./two_clusters.ts";
import { rounds } from "../../support/soak.ts";
import { seeded } from "../../support/seed.ts";

interface Plan {
  readonly seed: string;
  readonly clusters: 2 | 3;
  readonly hasPeers: boolean;
}

/** Splits the tables of clusters that write and delete, and heals them. */
async function run({ seed, clusters, hasPeers }: Plan): Promise<Side[]> {
  const chance = seeded(`split/${seed}`);
  const now = new Now();
  const sides = Array.from({ length: clusters }, (_, i) => {
    return new Side(i + 1, 1 + chance.below(2), chance.below(2000), now);
  });
  const [west] = sides;
  for (let i = 0; i < 10; i++) west!.write(chance);
  const masters = hasPeers ? sides.map(({ id }) => id) : [1];
  for (const side of sides) side.lead({ term: 1, masters });
  const faults: Faults = { loss: 0.1, refusals: 0.1 };
  const join = () => {
    for (const side of sides) side.streams.length = 0;
    for (const from of sides) {
      for (const to of sides) {
        if (from === to) continue;
        const plan = to === west
          ? { begin: "log" } as const
          : { begin: "rows", isFirst: from === west } as const;
        connect([from, to], plan, now, faults, chance);
      }
    }
  };
  join();
  const streams = () => sides.flatMap((side) => side.streams);
  /** Some lines are slow for a while. */
  let slow = new Set<unknown>();
  const step = async (troubled: boolean) => {
    now.ms += chance.below(40);
    for (const stream of streams()) {
      if (!slow.has(stream) && chance.chance(0.5)) await stream.step();
    }
    const side = chance.pick(sides);
    await side.forget(chance.pick(side.partitions));
    if (!troubled) return;
    if (hasPeers || side === west) {
      if (chance.chance(0.3)) side.write(chance);
      else if (chance.chance(0.2)) await side.prune(chance);
    }
    if (chance.chance(0.03)) slow = new Set(streams().filter(() => chance.chance(0.4)));
    if (chance.chance(0.02) && side.partitions.length < 4) {
      await side.split();
      join();
    }
  };
  const follow = async () => {
    for (let steps = 0; steps < 100 || !streams().every(({ isDone }) => isDone); steps++) {
      assert.ok(steps < 20_000, `${seed}: ${JSON.stringify(streams().map((s) => s.core.view(0)))}`);
      now.ms += 50;
      await step(false);
    }
  };
  // The first copies are whole before anything is split.
  await follow();
  for (let i = 0; i < 200; i++) await step(true);
  slow.clear();
  faults.loss = faults.refusals = 0;
  await follow();
  return sides;
}

Deno.test("streams: what was deleted stays so while tables are split", async () => {
  // In the last ones rows come back if deletes go too early and new partitions pass for unheard ones.
  for (const seed of [...Array(rounds(10)).keys(), 64, 396, 417, 446]) {
    const clusters = seed % 2 === 0 ? 2 : 3;
    const sides = await run({ seed: String(seed), clusters, hasPeers: seed % 3 !== 0 });
    const expected = sides[0]!.expected(...sides);
    for (const side of sides) assert.equal(await side.shown(), expected, `seed ${seed}`);
  }
});

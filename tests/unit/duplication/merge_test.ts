// Whatever order writes, deliveries and forgetting take, and however wrong clocks are: clusters end with equal rows, each
// the newest version ever written. Rules that are broken on purpose show that the model would notice.

import assert from "node:assert/strict";
import type { Prng } from "../../../src/base/prng.ts";
import { compareVersions, localVersionUs, wins } from "../../../src/duplication/merge.ts";
import {
  encodeTombstone,
  encodeValue,
  isTombstone,
  timestampUsOf,
} from "../../../src/schema/value_format.ts";
import { seeded } from "../../support/seed.ts";

/** A rule that is left out. */
type Mutant = "own clock" | "newer stored versions" | "what others may still send" | undefined;

interface Written {
  readonly row: number;
  readonly value: Uint8Array;
  readonly mutationUs: number;
}

interface Cluster {
  readonly id: number;
  /** What its clock is ahead. */
  readonly skew: number;
  readonly rows: Map<number, Uint8Array>;
  /** What was written here first. */
  readonly log: Written[];
  /** By cluster: how much of its log has arrived, and the time of the last of it. */
  readonly arrived: Map<number, number>;
  readonly seen: Map<number, number>;
  newestUs: number;
}

const ROWS = 3;

class Model {
  now = 1000;
  readonly clusters: Cluster[];
  /** The newest version of each row. */
  readonly newest = new Map<number, Uint8Array>();

  constructor(readonly chance: Prng, count: number, readonly mutant: Mutant) {
    this.clusters = Array.from({ length: count }, (_, i) => ({
      id: i + 1,
      skew: chance.below(40),
      rows: new Map(),
      log: [],
      arrived: new Map(),
      seen: new Map(),
      newestUs: 0,
    }));
  }

  nextUs(cluster: Cluster): number {
    return cluster.newestUs = Math.max(cluster.newestUs + 1, this.now + cluster.skew);
  }

  write(cluster: Cluster): void {
    const row = this.chance.below(ROWS);
    const isDeleted = this.chance.chance(0.4);
    const mutationUs = this.nextUs(cluster);
    const stored = this.mutant === "newer stored versions" ? undefined : cluster.rows.get(row);
    const us = localVersionUs(stored, mutationUs, cluster.id, isDeleted);
    const value = isDeleted
      ? encodeTombstone(us, cluster.id)
      : encodeValue(new Uint8Array([this.chance.below(256)]), 0, us, cluster.id);
    cluster.rows.set(row, value);
    cluster.log.push({ row, value, mutationUs });
    const newest = this.newest.get(row);
    if (newest === undefined || compareVersions(value, newest) > 0) this.newest.set(row, value);
  }

  /** The next one of `from`'s writes reaches `to`. @returns Whether there was one. */
  deliver(from: Cluster, to: Cluster): boolean {
    const at = to.arrived.get(from.id) ?? 0;
    const next = from === to ? undefined : from.log[at];
    if (next === undefined) return false;
    this.nextUs(to);
    if (wins(to.rows.get(next.row), next.value)) to.rows.set(next.row, next.value);
    to.arrived.set(from.id, at + 1);
    to.seen.set(from.id, next.mutationUs);
    return true;
  }

  /** An empty mutation says how late it is where nothing is written. */
  beat(cluster: Cluster): void {
    const mutationUs = this.nextUs(cluster);
    cluster.log.push({ row: -1, value: encodeTombstone(mutationUs, cluster.id), mutationUs });
  }

  forget(cluster: Cluster): void {
    const others = this.clusters.filter((other) => other !== cluster);
    const seen = others.map(({ id }) => cluster.seen.get(id) ?? 0);
    for (const [row, value] of cluster.rows) {
      if (!isTombstone(value)) continue;
      const ownUs = this.mutant === "own clock" ? Infinity : cluster.newestUs;
      const limits = this.mutant === "what others may still send" ? [] : seen;
      if (mayForget(timestampUsOf(value), limits, ownUs)) cluster.rows.delete(row);
    }
  }

  step(): void {
    this.now += this.chance.below(4);
    const cluster = this.chance.pick(this.clusters);
    switch (this.chance.below(8)) {
      case 0:
      case 1:
        return this.write(cluster);
      case 2:
        return this.beat(cluster);
      case 3:
        return this.forget(cluster);
      default:
        this.deliver(this.chance.pick(this.clusters), cluster);
    }
  }

  /** What its readers see in the end. */
  finish(): string[] {
    for (const to of this.clusters) {
      for (const from of this.clusters) while (this.deliver(from, to));
    }
    return this.clusters.map(({ rows }) => this.shown(rows));
  }

  shown(rows: ReadonlyMap<number, Uint8Array>): string {
    const living = [...rows].filter(([row, value]) => row >= 0 && !isTombstone(value));
    return living.sort(([a], [b]) => a - b).map(([row, value]) => `${row}: ${value}`).join("\n");
  }
}

/** How many of some runs end in unequal rows, or in others than the newest. */
function failures(runs: number, clusters: number, mutant?: Mutant): number {
  let failed = 0;
  for (let run = 0; run < runs; run++) {
    const model = new Model(seeded(`merge/${clusters}/${run}`), clusters, mutant);
    for (let step = 0; step < 40; step++) model.step();
    const expected = model.shown(model.newest);
    if (model.finish().some((rows) => rows !== expected)) failed++;
  }
  return failed;
}

Deno.test("merge: two and three clusters end with the newest version of every row", () => {
  assert.equal(failures(20_000, 2), 0);
  assert.equal(failures(10_000, 3), 0);
});

Deno.test("merge: the model notices every rule that is left out", () => {
  assert.ok(failures(5000, 2, "own clock") > 0);
  assert.ok(failures(1000, 2, "newer stored versions") > 0);
  assert.ok(failures(1000, 2, "what others may still send") > 0);
});

Deno.test("merge: what was deleted and forgotten does not come back by comparing", () => {
  const row = encodeValue(new Uint8Array([1]), 0, 500, 2);
  assert.equal(wins(undefined, row), true);
  assert.equal(wins(undefined, row, () => 499), true);
  assert.equal(wins(undefined, row, (cluster) => cluster === 2 ? 500 : 0), false);
});

Deno.test("merge: of one version the larger bytes win, and a tombstone over the row it removes", () => {
  const [small, large] = [1, 2].map((byte) => encodeValue(new Uint8Array([byte]), 0, 500, 0));
  assert.equal(wins(small, large!), true);
  assert.equal(wins(large, small!), false);
  assert.equal(wins(small, small!), false);
  assert.equal(wins(small, encodeTombstone(500, 0)), true);
  assert.equal(wins(encodeTombstone(500, 0), small!), false);
});

Deno.test("merge: versions are compared as unsigned numbers of 64 bits", () => {
  const late = 2 ** 53 - 1;
  assert.ok(compareVersions(encodeTombstone(late, 127), encodeTombstone(1, 1)) > 0);
  assert.equal(localVersionUs(encodeTombstone(late - 1, 127), 5, 1), late);
});

/**
 * Whether a tombstone, or a row that has ended, can be removed: nothing older can arrive any more, and nothing that is
 * written here later can be taken for older.
 *
 * @param seenUs What has been seen of each other cluster of the table, microseconds.
 * @param ownUs Of the newest mutation here.
 */
function mayForget(versionUs, seenUs, ownUs) {
  return versionUs <= ownUs && seenUs.every((us) => versionUs <= us);
}

// Which backups of a policy go, against rules in words, over random histories.

import assert from "node:assert/strict";
import { dateOf, expired } from "../../../src/backup/retention.ts";
import { seeded } from "../../support/seed.ts";

const DAY = 86_400_000;
const zone = () => 60;

function made(startedAt: number) {
  return { backup: startedAt, startedAt };
}

/** @param intervalSeconds By default each backup has a slot of its own. */
function keptOf(
  counts: [number, number, number],
  times: readonly number[],
  intervalSeconds = 0.001,
): number[] {
  const [keepCount, keepDaily, keepMonthly] = counts;
  const all = times.map(made);
  const keeping = { keepCount, keepDaily, keepMonthly, intervalSeconds, startMinute: 120 };
  const gone = new Set(expired(keeping, all, zone));
  return all.filter((one) => !gone.has(one)).map(({ backup }) => backup).sort((a, b) => a - b);
}

Deno.test("The newest stay, then one of each day and month", () => {
  const start = Date.UTC(2026, 0, 1, 1);
  const nights = Array.from({ length: 200 }, (_, i) => start + i * DAY);
  assert.deepEqual(keptOf([3, 0, 0], nights), nights.slice(-3));
  assert.deepEqual(keptOf([0, 0, 0], nights), nights, "nothing is said: all stay");
  const kept = keptOf([2, 5, 4], nights);
  assert.deepEqual(kept.slice(-5), nights.slice(-5));
  // The last night of each month.
  const months = kept.slice(0, -5).map((at) => new Date(at).toISOString().slice(0, 10));
  assert.deepEqual(months, ["2026-04-30", "2026-05-31", "2026-06-30"]);
});

Deno.test("Backups between two times of the schedule push out none of it", () => {
  const start = Date.UTC(2026, 0, 1, 1);
  const nights = Array.from({ length: 10 }, (_, i) => start + i * DAY);
  const extras = [3, 5, 7].map((hours) => start + 9 * DAY + hours * 3_600_000);
  const kept = keptOf([3, 0, 0], [...nights, ...extras], 86_400);
  assert.deepEqual(kept, [...nights.slice(-3), ...extras]);
});

Deno.test("Random histories keep what the rules say, and time alone removes nothing", () => {
  const chance = seeded("retention");
  for (let round = 0; round < 300; round++) {
    let at = Date.UTC(2024, 0, 1) + chance.below(800 * DAY);
    const times: number[] = [];
    for (let i = chance.below(120); i >= 0; i--) times.push(at += 1 + chance.below(3 * DAY));
    const counts: [number, number, number] = [chance.below(6), chance.below(6), chance.below(6)];
    const kept = new Set(keptOf(counts, times));
    if (counts.every((count) => count === 0)) {
      assert.equal(kept.size, times.length);
      continue;
    }
    assert.ok(kept.has(times.at(-1)!), "the newest stays, whatever is asked for");
    for (const time of times.slice(-counts[0] || times.length)) {
      assert.ok(counts[0] === 0 || kept.has(time));
    }
    const periods = [
      (time: number) => new Date(time + 3_600_000).toISOString().slice(0, 10),
      (time: number) => new Date(time + 3_600_000).toISOString().slice(0, 7),
    ];
    const wanted = new Set(times.slice(-Math.max(1, counts[0])));
    for (const [i, periodOf] of periods.entries()) {
      const newest = new Map(times.map((time) => [periodOf(time), time]));
      for (
        const time of [...newest.values()].slice(
          newest.size - Math.min(newest.size, counts[i + 1]!),
        )
      ) {
        wanted.add(time);
      }
    }
    assert.deepEqual([...kept].sort(), [...wanted].sort());
    // Without new ones nothing more goes.
    assert.deepEqual(keptOf(counts, [...kept]).length, kept.size);
  }
});

Deno.test("Days have the dates of the calendar", () => {
  for (let day = -1000; day < 60_000; day++) {
    const { year, month, day: date } = dateOf(day);
    const text = [year, String(month).padStart(2, "0"), String(date).padStart(2, "0")].join("-");
    if (text !== new Date(day * DAY).toISOString().slice(0, 10)) assert.fail(`${day}: ${text}`);
  }
});

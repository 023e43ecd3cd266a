// A year of each policy, against what a person would say: at the start time, in steps of the interval; never twice;
// late if no leader could; and clocks that step or change to summer time shift a backup by no more than they must.

import assert from "node:assert/strict";
import { isDue, nextDue, slotAt, type Timing } from "../../../src/backup/schedule.ts";
import { seeded } from "../../support/seed.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const NEW_YEAR = Date.UTC(2026, 0, 1);

/** Central Europe: an hour ahead, two from the last Sunday of March to that of October, both at 1:00 UTC. */
function zone(at: number): number {
  const isSummer = at >= Date.UTC(2026, 2, 29, 1) && at < Date.UTC(2026, 9, 25, 1);
  return isSummer ? 120 : 60;
}

function localOf(at: number): Date {
  return new Date(at + zone(at) * MINUTE);
}

/** Moments of the backups of a year. @param clock What meta's leader takes a moment for; `undefined` = no server leads */
function year(
  intervalSeconds: number,
  startMinute: number,
  clock: (at: number) => number | undefined = (at) => at,
): number[] {
  const timing = { intervalSeconds, startMinute, slot: 0 };
  let own: Timing = { ...timing, slot: slotAt(timing, NEW_YEAR, zone) };
  const moments: number[] = [];
  for (let at = NEW_YEAR; at < NEW_YEAR + 365 * DAY; at += MINUTE) {
    const seen = clock(at);
    if (seen === undefined || !isDue(own, seen, zone)) continue;
    own = { ...own, slot: slotAt(own, seen, zone) };
    moments.push(at);
  }
  return moments;
}

Deno.test("Every night at its time, also where the clocks change", () => {
  const moments = year(86_400, 150);
  assert.equal(moments.length, 365);
  const odd = moments.filter((at) => {
    const local = localOf(at);
    return local.getUTCHours() !== 2 || local.getUTCMinutes() !== 30;
  });
  // There is no 2:30 in the night to summer time.
  assert.deepEqual(odd.map((at) => localOf(at).toISOString()), ["2026-03-29T03:00:00.000Z"]);
});

Deno.test("Steps of less than a day begin at the start time", () => {
  const moments = year(6 * 3600, 120);
  // In the night to summer time 2:00 is 3:00.
  const others = moments.filter((at) => localOf(at).toISOString().slice(0, 10) !== "2026-03-29");
  const hours = new Set(others.map((at) => localOf(at).getUTCHours()));
  assert.deepEqual([...hours].sort((a, b) => a - b), [2, 8, 14, 20]);
  assert.equal(moments.length, 4 * 365);
});

Deno.test("Short intervals go on through every change of the clocks", () => {
  for (const seconds of [300, 900, 1800, 3600]) {
    const moments = year(seconds, 0);
    const gaps = moments.slice(1).map((at, i) => at - moments[i]!);
    const long = gaps.filter((gap) => gap > seconds * 1000);
    // Once, when an hour comes twice.
    assert.ok(
      long.length <= 1 && Math.max(0, ...long) <= seconds * 1000 + HOUR,
      `${seconds}: ${long}`,
    );
  }
});

Deno.test("What was missed is made once, late, by the leader of then", () => {
  const chance = seeded("leaders");
  let back = NEW_YEAR;
  const outages: [number, number][] = [];
  while (back < NEW_YEAR + 365 * DAY) {
    const from = back + chance.below(20 * DAY);
    back = from + chance.below(3 * DAY);
    outages.push([from, back]);
  }
  const isOut = (at: number) => outages.some(([from, to]) => at >= from && at < to);
  const moments = year(86_400, 120, (at) => isOut(at) ? undefined : at);
  const days = new Set(moments.map((at) => Math.floor((at + (zone(at) - 120) * MINUTE) / DAY)));
  assert.equal(days.size, moments.length, "one for each day at most");
  for (let at = NEW_YEAR + 3 * DAY; at < NEW_YEAR + 364 * DAY; at += DAY) {
    if (isOut(at) || isOut(at - DAY) || isOut(at - DAY / 2)) continue;
    assert.ok(
      moments.some((one) => one > at - DAY - 1 && one <= at + MINUTE),
      "none of a good day",
    );
  }
  for (const [, to] of outages.slice(0, -1)) {
    // If the outage missed no backup, the next one may fall into another outage or year, or on a day of 25 hours.
    const dueAt = to + DAY + HOUR;
    if (dueAt > NEW_YEAR + 365 * DAY || outages.some(([from]) => from >= to && from <= dueAt)) {
      continue;
    }
    const next = moments.find((at) => at >= to);
    assert.ok(next !== undefined && next <= dueAt, "soon after a server leads again");
  }
});

Deno.test("A clock that is wrong for a while costs no more than it must", () => {
  const chance = seeded("clocks");
  let [offset, until] = [0, 0];
  const moments = year(86_400, 120, (at) => {
    if (at >= until) {
      offset = chance.chance(0.5) ? 0 : (chance.float() - 0.5) * 6 * HOUR;
      until = at + chance.below(5 * DAY);
    }
    return at + offset;
  });
  const gaps = moments.slice(1).map((at, i) => at - moments[i]!);
  assert.ok(Math.max(...gaps) <= DAY + 6 * HOUR + MINUTE, `${Math.max(...gaps) / HOUR} h`);
  assert.ok(Math.min(...gaps) >= DAY - 6 * HOUR - MINUTE, `${Math.min(...gaps) / HOUR} h`);
});

Deno.test("A clock that was years ahead stops nothing", () => {
  const wrong = NEW_YEAR + 100 * DAY;
  const moments = year(
    86_400,
    120,
    (at) => at >= wrong && at < wrong + HOUR ? at + 4000 * DAY : at,
  );
  assert.ok(moments.some((at) => at > wrong + HOUR && at <= wrong + HOUR + DAY));
  assert.ok(moments.length <= 367);
});

Deno.test("The next moment is told as it then comes", () => {
  const chance = seeded("next");
  for (let i = 0; i < 500; i++) {
    const at = NEW_YEAR + chance.below(360 * DAY);
    const timing = {
      intervalSeconds: [300, 3600, 86_400, 7 * 86_400][chance.below(4)]!,
      startMinute: chance.below(1440),
      slot: 0,
    };
    const own = { ...timing, slot: slotAt(timing, at, zone) };
    const next = nextDue(own, at, zone);
    assert.ok(next > at && next - at <= timing.intervalSeconds * 1000 + HOUR);
    assert.ok(isDue(own, next, zone) || zone(next) !== zone(at), new Date(next).toISOString());
  }
});

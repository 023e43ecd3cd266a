// Which backups and bundles an archive needs, against the rule itself, over random histories.

import assert from "node:assert/strict";
import { basesOf, uselessBefore } from "../../../src/backup/archive_window.ts";
import { expired } from "../../../src/backup/retention.ts";
import { seeded } from "../../support/seed.ts";

const DAY = 86_400_000;
const START = Date.UTC(2026, 0, 1);
const NOW = START + 100 * DAY;

function made(at: number, skewMs = 0) {
  return { backup: at, startedAt: at + skewMs, cutAt: at + skewMs, storedAt: at + 1000 };
}

Deno.test("The backups of the window stay, and the last one before it", () => {
  const nights = Array.from({ length: 30 }, (_, i) => made(START + i * DAY));
  const week = { archiveSeconds: 7 * 86_400, archiveEnd: 0 };
  assert.deepEqual(basesOf(week, nights, NOW), nights.slice(-8).reverse());
  assert.deepEqual(basesOf({ archiveSeconds: 0, archiveEnd: 0 }, nights, NOW), [], "no archive");
  assert.deepEqual(
    basesOf(week, nights.slice(0, 3), NOW).length,
    3,
    "none is older than the window",
  );
  const ended = (day: number) => ({ ...week, archiveEnd: START + day * DAY });
  assert.deepEqual(basesOf(ended(25), nights, NOW).length, 8, "what was archived stays its time");
  assert.deepEqual(basesOf(ended(10), nights, NOW), [], "nothing of the archive is in the window");
});

Deno.test("A step of the repository's clock removes no backup from the window", () => {
  const week = { archiveSeconds: 7 * 86_400, archiveEnd: 0 };
  for (const [night, stepMs] of [[29, 365 * DAY], [27, -365 * DAY]]) {
    const nights = Array.from({ length: 30 }, (_, i) => made(START + i * DAY));
    nights[night].storedAt += stepMs;
    assert.deepEqual(basesOf(week, nights, START + 29.5 * DAY), nights.slice(-8).reverse());
  }
});

Deno.test("What is not known keeps bundles", () => {
  const record = { archiveSeconds: 7 * 86_400, archiveEnd: 0 };
  assert.equal(uselessBefore([], NOW), 0, "no policy says how long");
  assert.equal(uselessBefore([{ record, backups: [] }], NOW), 0, "there is no base yet");
  const backups = [made(START)];
  assert(
    uselessBefore([{ record, backups }], NOW) <= START - 7 * DAY,
    "the older base is not listed",
  );
  const other = { record, backups: [made(START + 90 * DAY), made(START + 50 * DAY)] };
  const all = [{ record, backups: [made(START), made(START + 90 * DAY)] }, other];
  assert.equal(uselessBefore(all, NOW), START - DAY, "the oldest one that anybody needs counts");
});

Deno.test("Whatever policies keep, every moment of the window has a base and all bundles since", () => {
  const chance = seeded("archive window");
  let useless = 0;
  for (let round = 0; round < 500; round++) {
    const archiveSeconds = 3600 * (1 + chance.below(300));
    const record = { archiveSeconds, archiveEnd: 0 };
    const keeping = {
      keepCount: chance.below(4),
      keepDaily: chance.below(4),
      keepMonthly: 0,
      intervalSeconds: 0.001,
      startMinute: 0,
    };
    let first;
    let [now, before] = [START, 0];
    let kept: ReturnType<typeof made>[] = [];
    for (let i = 0; i < 60; i++) {
      now += 60_000 + chance.below(2 * DAY);
      kept.push(made(now, chance.chance(0.1) ? chance.below(DAY) - DAY / 2 : 0));
      first ??= kept[0];
      const needed = new Set(basesOf(record, kept, now));
      const gone = new Set(expired(keeping, kept, () => 0).filter((one) => !needed.has(one)));
      kept = kept.filter((one) => !gone.has(one));
      before = Math.max(before, uselessBefore([{ record, backups: kept }], now));
      const from = Math.max(START + 2 * DAY, now - archiveSeconds * 1000);
      const moment = from + chance.below(Math.max(1, now - from));
      const base = kept.findLast(({ storedAt }) => storedAt <= moment);
      if (moment < kept[0]!.storedAt) assert.equal(kept[0], first);
      else assert(base !== undefined && before < base.backup, `round ${round}: no base`);
      if (before > START) useless++;
    }
  }
  assert(useless > 1000, "bundles go, too");
});

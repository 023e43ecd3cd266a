// compare() over a fake table: what differs counts when it still does later, is mended by who may, and ends when too much is
// found.

import assert from "node:assert/strict";
import { equalBytes, fromUtf8, toHex, utf8 } from "../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import {
  type AskPart,
  type CompareDupOptions,
  Comparison,
} from "../../../src/client/dup_comparison.ts";
import { encodeKey } from "../../../src/schema/key_format.ts";
import type { DifferingRow } from "../../../src/schema/messages/dup_rpc.ts";
import { coded } from "../../support/errors.ts";
import { virtualTest } from "../../support/virtual_time.ts";

const key = (name: string) => encodeKey(utf8(name), utf8("s"));

/** A table of two partitions, of 10 rows at a time. */
class Fake {
  /** By the partition's number. */
  readonly differing = new Map<string, { index: number; row: DifferingRow }>();
  readonly renewed: string[] = [];
  looks = 0;
  failures = 0;
  /** The own count that a partition has when one of its ranges is looked at; 0 = an earlier version does not say. */
  countOf: (index: number, isSecond: boolean) => number = () => 0;
  /** What is written again arrives there. */
  arrives = true;

  add(index: number, name: string, row: Partial<DifferingRow> = {}): void {
    const full = {
      key: key(name),
      there: "missing" as const,
      us: 0,
      isNewer: false,
      isUnseen: false,
      ...row,
    };
    this.differing.set(toHex(full.key), { index, row: full });
  }

  readonly ask: AskPart = ({ index, after, until, renew }) => {
    if (this.failures-- > 0) throw new StoreError(Err.INVALID_STATE, "No primary");
    for (const row of renew) {
      this.renewed.push(fromUtf8(row.key.subarray(2, -1)));
      if (this.arrives) this.differing.delete(toHex(row.key));
    }
    if (renew.length > 0) {
      return Promise.resolve({ until: after, rows: 0, differing: [], count: 0 });
    }
    this.looks++;
    // Ranges end at "m", and at the end.
    const middle = key("m");
    const end = after.length === 0 && !equalBytes(until, middle) ? middle : until;
    const isSecond = equalBytes(after, middle);
    const differing = [...this.differing.values()].filter((one) =>
      one.index === index && (toHex(one.row.key) > toHex(middle)) === isSecond
    ).map(({ row }) => row);
    const count = this.countOf(index, isSecond);
    return Promise.resolve({ until: end, rows: 10, differing, count });
  };

  compare(options: CompareDupOptions = {}, role: "master" | "peer" | "follower" = "master") {
    const status = { partitions: 2, role, masters: ["west"] };
    return new Comparison(this.ask, status, { pauseMs: 1, ...options }).run();
  }
}

const told = ({ differing }: Awaited<ReturnType<Comparison["run"]>>) =>
  differing.map(({ hashKey, there, isMended }) =>
    `${fromUtf8(hashKey)} ${there}${isMended ? " mended" : ""}`
  ).sort().join(", ");

virtualTest(
  "compare() tells what still differs a while later, and how many rows it compared",
  async () => {
    const fake = new Fake();
    assert.deepEqual(await fake.compare(), {
      rows: 40,
      differing: [],
      mended: 0,
      left: 0,
      isCut: false,
    });
    assert.equal(fake.looks, 4, "equal tables are looked at once");
    fake.add(0, "a");
    fake.add(1, "z", { there: "extra" });
    fake.add(0, "late");
    setTimeout(() => fake.differing.delete(toHex(key("late"))), 20);
    const found = await fake.compare({ pauseMs: 50 });
    assert.equal(told(found), "a missing, z extra");
    assert.deepEqual(fake.renewed, []);
  },
);

virtualTest("compare() goes on with both partitions that one becomes on the way", async () => {
  const fake = new Fake();
  // One is split between its ranges, and one was before.
  fake.countOf = (index, isSecond) => index % 2 === 0 && !isSecond ? 2 : 4;
  for (const name of ["b", "y"]) fake.add(3, name);
  fake.add(2, "z");
  const found = await fake.compare();
  assert.equal(told(found), "b missing, y missing, z missing");
  assert.equal(found.rows, 70, "the first range of the first one was compared for both");
});

virtualTest(
  "compare() with repair writes again what differs, and says if that was of no use",
  async () => {
    const fake = new Fake();
    for (const name of ["a", "z"]) fake.add(0, name, { isNewer: true });
    assert.equal(told(await fake.compare({ repair: true })), "a missing mended, z missing mended");
    assert.deepEqual(fake.renewed.sort(), ["a", "z"]);
    fake.add(1, "b");
    fake.arrives = false;
    assert.equal(told(await fake.compare({ repair: true })), "b missing");
  },
);

virtualTest(
  "compare() with repair leaves to another master what is newer there, and followers mend nothing",
  async () => {
    const fake = new Fake();
    fake.add(0, "ours");
    fake.add(0, "theirs", { there: "extra", isNewer: true });
    assert.equal(
      told(await fake.compare({ repair: true }, "peer")),
      "ours missing mended, theirs extra",
    );
    assert.deepEqual(fake.renewed, ["ours"]);
    assert.throws(
      () => fake.compare({ repair: true }, "follower"),
      coded("INVALID_ARGUMENT", "west"),
    );
  },
);

virtualTest(
  "compare() with repair deletes nothing that was never here, unless it is told to",
  async () => {
    const fake = new Fake();
    fake.add(0, "deleted", { there: "extra", isNewer: true });
    fake.add(0, "last copy", { there: "extra", isNewer: true, isUnseen: true });
    const found = await fake.compare({ repair: true });
    assert.equal(told(found), "deleted extra mended, last copy extra");
    assert.deepEqual(found.differing.map(({ isUnseen }) => isUnseen).sort(), [false, true]);
    assert.deepEqual(fake.renewed, ["deleted"]);
    await fake.compare({ repair: true, dropUnseen: true });
    assert.deepEqual(fake.renewed, ["deleted", "last copy"]);
  },
);

virtualTest(
  "compare() ends when a thousand rows differ, and goes on while servers take over",
  async () => {
    const fake = new Fake();
    for (let i = 0; i < 1000; i++) fake.add(0, `a${i}`);
    fake.add(0, "z");
    fake.failures = 1;
    const found = await fake.compare();
    assert.ok(found.isCut && found.differing.length >= 1000);
  },
);

virtualTest(
  "compare() with repair mends any number of rows, and names a thousand of them",
  async () => {
    const fake = new Fake();
    for (let i = 0; i < 1500; i++) fake.add(0, `a${i}`);
    fake.add(0, "z", { there: "extra", isNewer: true });
    const { differing, mended, left, isCut } = await fake.compare({ repair: true }, "peer");
    assert.deepEqual([mended, left, isCut], [1500, 1, false]);
    assert.equal(differing.filter(({ isMended }) => isMended).length, 1000);
    assert.equal(differing.filter(({ isMended }) => !isMended).length, 1);
  },
);

virtualTest("compare() that failed asks for nothing more", async () => {
  const fake = new Fake();
  const status = { partitions: 50, role: "master" as const, masters: ["west"] };
  const ask: AskPart = async (part) => {
    await new Promise((resolve) => setTimeout(resolve, part.index));
    if (part.index === 0) throw new StoreError(Err.ACL_DENY, "Not you");
    return await fake.ask(part);
  };
  await assert.rejects(new Comparison(ask, status, {}).run(), { codeName: "ACL_DENY" });
  // What was on its way: one part of each partition that is compared at the same time.
  await new Promise((resolve) => setTimeout(resolve, 100));
  assert.ok(fake.looks <= 7, `${fake.looks} parts were compared in vain`);
});

virtualTest("compare() that is ended early mends nothing more, and does not wait", async () => {
  const fake = new Fake();
  fake.add(0, "a");
  const ending = new AbortController();
  // By then the difference waits for its second look.
  setTimeout(() => ending.abort(), 50);
  let hasPaused = false;
  const pause = setTimeout(() => hasPaused = true, 60_000);
  const found = await fake.compare({ repair: true, signal: ending.signal, pauseMs: 60_000 });
  clearTimeout(pause);
  assert.equal(hasPaused, false);
  assert.deepEqual([found.isCut, fake.renewed], [true, []]);
  fake.failures = 1000;
  const failing = new AbortController();
  setTimeout(() => failing.abort(), 50);
  assert.equal((await fake.compare({ signal: failing.signal })).isCut, true);
});

// Writing, rolling, collecting and reading back of the private log, against a plain model where it
// pays. What it calls synced must survive every power loss. docs/internals/log-format.md, "Writing" and
// "Segment deletion".

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import fc from "fast-check";
import { FilesError } from "../../../../src/base/files.ts";
import type { Prng } from "../../../../src/base/prng.ts";
import { decodeMutation } from "../../../../src/schema/mutation.ts";
import type { LogRecord } from "../../../../storage/wal/log.ts";
import { RECONCILE_END_NONE } from "../../../../storage/wal/log_format.ts";
import type { SavedLog } from "../../../../storage/wal/old_segments.ts";
import { openPrivateLog } from "../../../../storage/wal/private_log.ts";
import { MemoryFiles } from "../../../sim/memory_files.ts";
import { ballotRecord, copyRecord, mutationRecord } from "./log_fixture.ts";
import { seeded } from "../../../support/seed.ts";

const DIR = "/data/replicas/1.0/log.1";

async function open(files: MemoryFiles, segmentBytes = 1 << 20, saved?: SavedLog) {
  const records: LogRecord[] = [];
  const opened = await openPrivateLog(
    { files, dir: DIR, generation: 1, segmentBytes, ...(saved === undefined ? {} : { saved }) },
    (record) => records.push(copyRecord(record)),
  );
  return { ...opened, records };
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from + 1 }, (_, i) => from + i);
}

function versions(payloads: Uint8Array[] | undefined): string[] | undefined {
  return payloads?.map((bytes) => {
    const mutation = decodeMutation(bytes)!;
    return `${mutation.decree}@${mutation.ballot}`;
  });
}

Deno.test("PrivateLog queues, writes, syncs, and says exactly what is synced", async () => {
  const files = new MemoryFiles();
  const { log } = await open(files);
  assert.equal(log.firstDecree, Infinity);
  for (const i of range(1, 5)) log.append(mutationRecord(i));
  assert.equal(files.counters.writes, 0);
  assert.equal(log.firstDecree, 1);
  log.write();
  log.write();
  assert.equal(log.syncedSequence, 0);
  assert.equal(log.lastSequence, 5);
  const running = log.sync();
  log.append(mutationRecord(6));
  await running;
  assert.equal(log.syncedSequence, 5);
  await log.close();
  assert.equal(log.syncedSequence, 6);
  const again = await open(files);
  assert.deepEqual(again.records, range(1, 6).map((i) => mutationRecord(i)));
  assert.equal(again.log.syncedSequence, 6);
});

Deno.test("PrivateLog writes large records without being asked, and loses none for want of room", async () => {
  const files = new MemoryFiles();
  const { log } = await open(files);
  const large = (i: number) => mutationRecord(i, { bytes: 50_000 });
  for (const i of range(1, 3)) log.append(large(i));
  const written = files.counters.writes;
  assert.ok(written > 0, "128 KiB wait");
  files.bytesFree = 0;
  // With every record more would be sealed again: it is tried when twice as much waits.
  for (const i of range(4, 40)) log.append(large(i));
  assert.ok(files.counters.writes - written < 10, `${files.counters.writes - written} writes`);
  assert.equal(log.poisoned, false);
  assert.throws(() => log.write(), FilesError);
  files.bytesFree = 1e9;
  log.write();
  const before = files.counters.writes;
  for (const i of range(41, 43)) log.append(large(i));
  assert.ok(files.counters.writes > before, "again when 128 KiB wait");
  await log.close();
  const again = await open(files);
  assert.deepEqual(again.records, range(1, 43).map(large));
});

Deno.test("PrivateLog refuses a sequence that does not follow", async () => {
  const { log } = await open(new MemoryFiles());
  log.append(mutationRecord(1));
  assert.throws(() => log.append(mutationRecord(3)), /not the next one/);
});

Deno.test("PrivateLog keeps what it synced over rolls and power losses", async () => {
  for (let seed = 0; seed < 200; seed++) {
    const prng = seeded(seed);
    const files = new MemoryFiles();
    let synced = 0;
    for (let life = 0; life < 3; life++) {
      const { log, records, damage } = await open(files, 500);
      assert.deepEqual(damage, [], `seed ${seed}`);
      assert.deepEqual(records.map((r) => r.sequence), range(1, records.length));
      assert.ok(records.length >= synced, `seed ${seed}: ${records.length} of ${synced} synced`);
      assert.equal(log.lastSequence, records.length);
      assert.equal(log.syncedSequence, records.length);
      let pending: Promise<void> | undefined;
      for (let step = 0; step < 15; step++) {
        for (let i = prng.below(5); i > 0; i--) {
          log.append(mutationRecord(log.lastSequence + 1, { bytes: prng.below(200) }));
        }
        if (prng.chance(0.5)) log.write();
        if (prng.chance(0.4)) pending = log.sync().catch(() => {});
        for (let i = prng.below(5); i > 0; i--) await Promise.resolve();
      }
      synced = log.syncedSequence;
      files.powerLoss(prng);
      files.fault = () => {
        throw new FilesError("io", "Cannot do it: the process is dead");
      };
      await pending;
      await log.close().catch(() => {});
      files.fault = () => {};
    }
  }
});

/** 40 mutations in many segments. */
async function openLong() {
  const files = new MemoryFiles();
  const { log } = await open(files, 400);
  for (const i of range(1, 40)) {
    log.append(mutationRecord(i, { bytes: 60 }));
    if (i % 2 === 0) await log.sync();
  }
  return { files, log };
}

Deno.test("PrivateLog ends a segment that grows while it is synced, and holds a turn up for little of it", async () => {
  const files = new MemoryFiles();
  const held: number[] = [];
  const openFile = files.open.bind(files);
  files.open = (path, mode) => {
    const file = openFile(path, mode);
    const { write, sync, syncNow } = file;
    let dirty = 0;
    return Object.assign(file, {
      write(bytes: Uint8Array, position: number) {
        dirty += bytes.length;
        write.call(file, bytes, position);
      },
      async sync() {
        const [before, clean] = [dirty, sync.call(file)];
        await Promise.resolve();
        // As much again is written meanwhile, as by a busy partition.
        for (let i = 0; i < 4 && isBusy && before > 1000; i++) log.append(large());
        await clean;
        dirty -= before;
      },
      syncNow() {
        held.push(dirty);
        dirty = 0;
        syncNow.call(file);
      },
    });
  };
  let isBusy = true;
  let sequence = 0;
  const large = () => mutationRecord(++sequence, { bytes: 50_000 });
  const { log } = await open(files);
  for (let i = 0; i < 30; i++) {
    log.append(large());
    await log.sync();
  }
  const segments = files.list(DIR).length;
  assert.ok(segments > 1, "no segment has ended");
  assert.ok(held.length > 0 && Math.max(...held) < 400_000, `${held} bytes were synced in a turn`);
  isBusy = false;
  await log.close();
  const { records } = await open(files);
  assert.deepEqual(records.map((record) => record.sequence), range(1, sequence));
});

Deno.test("PrivateLog collects old segments down to the reserve and never the newest", async () => {
  const { files, log } = await openLong();
  const count = files.list(DIR).length;
  assert.ok(count >= 8, `${count} segments`);
  assert.equal(await log.collect(0, 0), 0);
  assert.equal(await log.collect(Infinity, log.bytes), 0);
  const some = await log.collect(20, 0);
  assert.ok(some > 2 && some < count);
  const first = log.firstDecree;
  assert.ok(first > 10 && first <= 21, `firstDecree is ${first}`);
  assert.deepEqual(await log.readMutations(first - 1, 40, 1e9), undefined);
  assert.equal((await log.readMutations(first, 40, 1e9))?.length, 41 - first);
  await log.collect(Infinity, 0);
  assert.ok(files.list(DIR).length <= 1);
  await log.close();
  files.powerLoss(seeded(1));

  const again = await open(files, 400);
  assert.deepEqual(again.damage, []);
  assert.equal(again.log.lastSequence, 40);
  assert.equal(again.previousSequence, 40 - again.records.length);
  assert.equal(again.previousDecree, 40 - again.records.length);
});

Deno.test("PrivateLog that gives segments back says so at once, and serves the rest meanwhile", async () => {
  const { log } = await openLong();
  let isRunning = true;
  const collected = log.collect(30, 0).finally(() => isRunning = false);
  const first = log.firstDecree;
  assert.ok(first > 10 && first <= 31, `firstDecree is ${first}`);
  let looks = 0;
  for (; isRunning; looks++) {
    assert.equal(log.firstDecree, first);
    assert.equal(await log.readMutations(first - 1, 40, 1e9), undefined);
    assert.equal((await log.readMutations(first, 40, 1e9))?.length, 41 - first);
  }
  assert.ok(await collected > 4 && looks > 4, `${looks} looks`);
  assert.equal(log.firstDecree, first);
});

Deno.test("PrivateLog reads the newest version of each decree and honours truncation", async () => {
  const files = new MemoryFiles();
  const { log } = await open(files, 300);
  let sequence = 0;
  const put = (decree: number, ballot: number) =>
    log.append(mutationRecord(++sequence, { decree, ballot }));
  log.append(ballotRecord(++sequence, 1, RECONCILE_END_NONE));
  for (const decree of range(1, 8)) put(decree, 1);
  await log.sync();
  put(5, 2);
  put(6, 2);
  log.append(ballotRecord(++sequence, 2, 6));
  await log.sync();
  assert.deepEqual(versions(await log.readMutations(3, 6, 1e9)), ["3@1", "4@1", "5@2", "6@2"]);
  assert.equal(await log.readMutations(3, 7, 1e9), undefined);
  put(7, 2);
  const whole = ["1@1", "2@1", "3@1", "4@1", "5@2", "6@2", "7@2"];
  assert.deepEqual(versions(await log.readMutations(1, 7, 1e9)), whole);
  assert.deepEqual(versions(await log.readMutations(1, 7, 1)), ["1@1"]);
  assert.deepEqual(await log.readMutations(5, 4, 1), []);
  await log.close();
  const again = await open(files, 300);
  assert.deepEqual(versions(await again.log.readMutations(1, 7, 1e9)), whole);
  assert.equal(await again.log.readMutations(1, 8, 1e9), undefined);
});

Deno.test("PrivateLog reads what was learned after a truncation, under a smaller ballot than what was dropped", async () => {
  const { log } = await open(new MemoryFiles());
  log.append(mutationRecord(1, { decree: 1, ballot: 1 }));
  log.append(mutationRecord(2, { decree: 2, ballot: 3 }));
  log.append(ballotRecord(3, 4, 1));
  log.append(mutationRecord(4, { decree: 2, ballot: 2 }));
  assert.deepEqual(versions(await log.readMutations(1, 2, 1e9)), ["1@1", "2@2"]);
});

Deno.test("PrivateLog reads any range as replay would keep it", async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.array(
        fc.record({ back: fc.nat(4), cut: fc.nat(5), write: fc.nat(2), age: fc.nat(3) }),
        { maxLength: 40 },
      ),
      fc.nat(12),
      fc.nat(6),
      fc.nat(600),
      async (steps, start, length, bytesMax) => {
        const { log } = await open(new MemoryFiles(), 400);
        const model = new Map<number, number>();
        let sequence = 0;
        let ballot = 1;
        let next = 1;
        for (const { back, cut, write, age } of steps) {
          if (cut === 0) {
            const end = Math.max(0, next - 1 - back);
            log.append(ballotRecord(++sequence, ++ballot, end));
            for (const [decree] of model) if (decree > end) model.delete(decree);
            next = end + 1;
          } else {
            const decree = Math.max(1, next - (cut === 1 ? back : 0));
            if (decree < next) ballot++;
            // A learner gets mutations under the ballots in which they were formed.
            const own = decree === next ? Math.max(1, ballot - age) : ballot;
            log.append(mutationRecord(++sequence, { decree, ballot: own, bytes: cut * 20 }));
            model.set(decree, own);
            next = Math.max(next, decree + 1);
          }
          if (write === 1) log.write();
          if (write === 2) await log.sync();
        }
        const from = start + 1;
        const to = from + length;
        const read = versions(await log.readMutations(from, to, bytesMax));
        if (range(from, to).every((decree) => model.has(decree))) assert.ok(read !== undefined);
        read?.forEach((version, i) => assert.equal(version, `${from + i}@${model.get(from + i)}`));
      },
    ),
    { numRuns: 300 },
  );
});

Deno.test("PrivateLog that fails while it writes by itself says so to the next writer", async () => {
  const files = new MemoryFiles();
  const { log } = await open(files);
  files.fault = (op) => {
    if (op === "write") throw new FilesError("io", "Cannot do it: injected");
  };
  log.append(mutationRecord(1, { bytes: 200_000 }));
  files.fault = () => {};
  assert.equal(log.poisoned, true);
  log.append(mutationRecord(2, { bytes: 200_000 }));
  assert.equal(log.lastSequence, 2, "the shared log has it under a number of its own");
  assert.throws(() => log.write(), /injected/);
  await assert.rejects(log.sync(), /injected/);
  assert.equal(log.syncedSequence, 0);
  await log.close();
});

Deno.test("PrivateLog is poisoned by a failed write or sync and says so every time", async () => {
  for (const operation of ["write", "sync", "syncDir"] as const) {
    const files = new MemoryFiles();
    const { log } = await open(files);
    log.append(mutationRecord(1));
    files.fault = (op) => {
      if (op === operation) throw new FilesError("io", "Cannot do it: injected");
    };
    await assert.rejects(log.sync(), /injected/);
    files.fault = () => {};
    assert.equal(log.poisoned, true);
    assert.equal(log.syncedSequence, 0);
    log.append(mutationRecord(2));
    assert.throws(() => log.write(), /injected/);
    await assert.rejects(log.sync(), /injected/);
    await log.close();
  }
});

Deno.test("PrivateLog that cannot remove a segment leaves no gap behind", async () => {
  const files = new MemoryFiles();
  const { log } = await open(files, 200);
  for (const i of range(1, 12)) {
    log.append(mutationRecord(i));
    await log.sync();
  }
  const before = files.list(DIR);
  assert.ok(before.length > 3, `${before.length} segments`);
  files.fault = (operation, path) => {
    if (operation === "remove" && path.endsWith(before[1]!)) throw new FilesError("io", "busy");
  };
  await assert.rejects(log.collect(12, 0), /busy/);
  assert.deepEqual(files.list(DIR), before.slice(1));
  await assert.rejects(log.collect(12, 0), /busy/);
  assert.deepEqual(files.list(DIR), before.slice(1), "what stands behind it stays as well");
  files.fault = () => {};
  assert.equal(await log.collect(12, 0), before.length - 2);
  await log.close();
  const again = await open(files, 200);
  assert.deepEqual(again.damage, []);
  await again.log.close();
});

/** A log of many segments in which decrees were prepared again and dropped. @returns Last sequence and decree */
async function fill(files: MemoryFiles, prng: Prng): Promise<{ sequence: number; decree: number }> {
  const { log } = await open(files, 300);
  let [sequence, decree, ballot] = [0, 0, 1];
  for (let i = 0; i < 60; i++) {
    if (prng.chance(0.1)) {
      decree = Math.max(0, decree - prng.below(3));
      log.append(ballotRecord(++sequence, ++ballot, decree));
    } else log.append(mutationRecord(++sequence, { decree: ++decree, ballot, bytes: 30 }));
    if (prng.chance(0.4)) await log.sync();
  }
  await log.close();
  return { sequence, decree };
}

Deno.test("PrivateLog does not read what is saved until a learner needs it", async () => {
  let left = 0;
  for (let seed = 0; seed < 100; seed++) {
    const files = new MemoryFiles();
    const prng = seeded(seed);
    const last = await fill(files, prng);
    const saved = { durable: prng.below(last.decree + 1), sequence: prng.below(last.sequence + 1) };
    const whole = await open(files, 300);
    const part = await open(files, 300, saved);
    left += whole.records.length - part.records.length;
    assert.deepEqual(part.records, whole.records.slice(-part.records.length), `seed ${seed}`);
    assert.equal(part.previousSequence, last.sequence - part.records.length);
    // What a recovery needs is there: everything above the durable decree, and every record above the sequence.
    assert.ok(part.previousSequence <= saved.sequence && part.previousDecree <= saved.durable);
    const [a, b] = [whole.log, part.log];
    assert.deepEqual([b.lastSequence, b.firstDecree], [a.lastSequence, a.firstDecree]);
    for (let i = 0; i < 5; i++) {
      const from = 1 + prng.below(last.decree);
      const request = [from, from + prng.below(30), prng.below(2000)] as const;
      assert.deepEqual(
        versions(await b.readMutations(...request)),
        versions(await a.readMutations(...request)),
        `seed ${seed}: ${request}`,
      );
    }
    assert.ok(await b.collect(Infinity, 0) > 0);
    assert.deepEqual((await open(files, 300, saved)).damage, [], `seed ${seed}`);
  }
  assert.ok(left > 1000, `${left} records left out`);
});

Deno.test("PrivateLog with a damaged old segment serves everything but that", async () => {
  const files = new MemoryFiles();
  const { sequence, decree } = await fill(files, seeded(3));
  const readEach = async () => {
    const { log, damage } = await open(files, 300, { durable: decree, sequence });
    assert.deepEqual(damage, []);
    const found = [];
    for (let at = 1; at <= decree; at++) found.push((await log.readMutations(at, at, 1e9))?.[0]);
    return found;
  };
  const intact = await readEach();
  // A later ballot may have replaced the first records, so the corruption goes where decree 1 is.
  for (const name of files.list(DIR)) {
    const bytes = files.readFile(`${DIR}/${name}`);
    const at = Buffer.from(bytes).indexOf(intact[0]);
    if (at < 0) continue;
    bytes[at] ^= 1;
    files.overwrite(`${DIR}/${name}`, bytes);
  }
  const found = await readEach();
  assert.equal(found[0], undefined);
  assert.notEqual(found.at(-1), undefined);
  assert.deepEqual(found.map((mutation, i) => mutation ?? intact[i]), intact);
});

for (const followers of [0, 1]) {
  Deno.test(`PrivateLog never serves a mutation whose replacement is corrupt (${followers} later blocks)`, async () => {
    const files = new MemoryFiles();
    const { log } = await open(files, 1e6);
    log.append(mutationRecord(1, { decree: 1, ballot: 1, bytes: 30 }));
    await log.sync();
    log.append(ballotRecord(2, 2, 0));
    log.append(mutationRecord(3, { decree: 1, ballot: 2, bytes: 30 }));
    await log.sync();
    const path = `${DIR}/${files.list(DIR)[0]}`;
    const end = files.readFile(path).length;
    for (const decree of [2, 3]) {
      if (decree === 2 + followers) await log.sync(0);
      log.append(mutationRecord(decree + 2, { decree, ballot: 2, bytes: 30 }));
    }
    await log.close();
    const bytes = files.readFile(path);
    bytes[end - 1]! ^= 1;
    files.overwrite(path, bytes);
    const { log: reopened } = await open(files, 1e6, { durable: 3, sequence: 5 });
    assert.equal(await reopened.readMutations(1, 3, 1e9), undefined);
    assert.equal((await reopened.readMutations(2, 3, 1e9))?.length, 2);
  });
}

Deno.test("PrivateLog deletes its newest segment after a roll, and continues after a power loss", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const files = new MemoryFiles();
    const { log } = await open(files);
    for (const i of range(1, 5)) log.append(mutationRecord(i));
    await log.sync();
    await log.roll(log.bytes + 1);
    assert.equal(await log.collect(5, 0), 0);
    await log.roll(log.bytes);
    assert.equal(await log.collect(4, 0), 0);
    assert.equal(await log.collect(5, 0), 1);
    files.powerLoss(seeded(seed));
    const again = await open(files);
    assert.deepEqual([again.log.lastSequence, again.previousDecree, again.torn], [5, 5, false]);
    again.log.append(mutationRecord(6));
    await again.log.close();
    const last = await open(files);
    assert.deepEqual([last.records, last.damage, last.log.firstDecree], [
      [mutationRecord(6)],
      [],
      6,
    ]);
  }
});

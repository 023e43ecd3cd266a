// Restores to a time contain whole transactions. The logs come from the production translator, on partitions whose clocks differ
// and whose archives end at different times.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { formatPartition, partitionId } from "../../../../src/base/ids.ts";
import { BACKUP_VERSION } from "../../../../src/schema/backup_records.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { transactionResult } from "../../../../src/schema/messages/transaction_records.ts";
import { encodeBody } from "../../../../src/schema/mutation_body.ts";
import { ArchiveReader } from "../../../../storage/objects/archive_reader.ts";
import { findCut } from "../../../../storage/objects/archived_transactions.ts";
import { bundleName, BundleWriter } from "../../../../storage/objects/log_bundle.ts";
import { rebuildPart } from "../../../../storage/objects/part_reader.ts";
import { recordText, sha256Hex } from "../../../../storage/objects/record_text.ts";
import { StorageTranslator } from "../../../../storage/rows/translate.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { MapStore } from "./part_fixture.ts";
import { applyWithList } from "../../../support/lock_lists.ts";
import { seeded } from "../../../support/seed.ts";
import { translateInto } from "../../../support/batch_ops.ts";

const START_MS = 1_800_000_000_000;

/** The only partition of a table. */
class Partition {
  engine = new MemoryEngine();
  writesList = false;
  translator = new StorageTranslator(this.engine);
  log = [];

  constructor(table, clock, skewMs = 0) {
    Object.assign(this, { table, clock, skewMs, name: formatPartition(partitionId(table, 0)) });
  }

  step(step) {
    const lastUs = this.log.at(-1)?.timestampUs ?? 0;
    const timestampUs = Math.max(lastUs + 1, Math.floor(this.clock.ms + this.skewMs) * 1000);
    let ops = [];
    const op = { kind: "transaction", step };
    const { result } = translateInto(this.translator, op, timestampUs, ops);
    if (this.writesList) ops = applyWithList(this.engine, this.translator, ops);
    else this.engine.writeNow(ops);
    const record = { ...step.name, answeredBelow: 0, error: 0, result, fingerprint: 1 };
    const body = encodeBody(step.kind === "commit" ? [record] : [], ops);
    this.log.push({ decree: this.log.length + 1, ballot: 1, lastCommitted: 0, timestampUs, body });
    return decode(transactionResult, result, "result").state === "done";
  }
}

/** The steps of one transfer. The first account coordinates it. */
function* transfer(kind, mark, accounts) {
  const [home, ...others] = accounts.map(({ partition, account }, i) => {
    const hashKey = utf8(account);
    const increment = BigInt(i === 0 ? 1 - accounts.length : 1);
    const changes = [{ kind: "incr", sortKey: EMPTY, value: EMPTY, expireTs: 0, increment }];
    return {
      partition,
      table: partition.table,
      hashKey,
      part: { hashKey, checks: [], changes, reads: [] },
    };
  });
  const name = { table: home.table, hashKey: home.hashKey, session: 1, sequence: mark, mark };
  const parties = others.map(({ table, hashKey }) => ({
    table,
    hashKey,
    session: 2,
    sequence: mark,
  }));
  const lock = (one, part, voters = []) =>
    one.partition.step({ kind: "lock", parts: [part], name, user: "", voters });
  let isCommitted = true;
  if (kind === "locks first") {
    for (const one of others) yield isCommitted &&= lock(one, { ...one.part, changes: [] });
  }
  for (const one of others) yield isCommitted &&= lock(one, one.part);
  if (kind === "one round") yield isCommitted = lock(home, home.part, parties) && isCommitted;
  else {yield isCommitted &&= home.partition.step({
      kind: "commit",
      parts: [home.part],
      parties,
      name,
    });}
  for (const { partition, hashKey } of kind === "one round" ? [home, ...others] : others) {
    yield partition.step({ kind: "settle", hashKey, name, isCommitted });
  }
  yield home.partition.step({ kind: "close", name });
}

/** @param endsMs Until when each partition is archived, by its own clock. */
async function archive(partitions, endsMs = partitions.map(() => START_MS + 10_000)) {
  const store = new MapStore();
  const put = (name, body) => store.put(name, body, sha256Hex(body));
  for (const [i, { name, table, log }] of partitions.entries()) {
    const writer = new BundleWriter();
    const mutations = log.filter(({ timestampUs }) => timestampUs <= endsMs[i] * 1000);
    if (mutations.length > 0) writer.add(name, mutations);
    writer.tell(endsMs[i], [{ table, ends: [[0, mutations.length, 1]] }]);
    await put(bundleName(endsMs[i], name, 0), writer.finish());
    const empty = { files: [], tablesDecree: 0, decree: 0, timestampUs: 0, count: 1 };
    const part = { version: BACKUP_VERSION, requires: [], partition: name, engine: "leveldb" };
    await put(name, recordText({ ...part, ...empty }));
  }
  return store;
}

/** Restores one table by itself. */
async function restore(store, { table: id, name }, untilMs, isCut = true) {
  const table = { id, createdAt: 0, parts: [{ index: 0 }] };
  const { cut } = await findCut(store, { table, untilMs, backupMs: START_MS - 1000 });
  const part = await rebuildPart({
    store,
    ref: { object: name, sha256: sha256Hex(await store.get(name)) },
    archive: new ArchiveReader(store),
    untilUs: untilMs * 1000,
    openTables: () => Promise.resolve(new MemoryEngine()),
    ...(isCut && { ends: cut.ends, outcomes: { ...cut, defaultExpireTs: 0 } }),
  });
  const rows = (await Array.fromAsync(part.rows(0))).flat();
  await part.close();
  const sum = rows.reduce((all, { value }) => all + Number(fromUtf8(value)), 0);
  return { sum, cut, undecided: part.undecided };
}

const restoreAll = (store, partitions, ...how) =>
  Promise.all(partitions.map((one) => restore(store, one, ...how)));
const sumOf = (restored) => restored.reduce((all, { sum }) => all + sum, 0);

Deno.test("Tables that are restored one by one to any time have whole transactions", async () => {
  let tornWithoutCut = 0;
  for (let round = 0; round < 12; round++) {
    const seed = `round ${round}`;
    const draw = seeded(seed);
    const clock = { ms: START_MS };
    const skewMs = draw.pick([0, 5, 100]);
    const partitions = [1, 2, 3].map((table) =>
      new Partition(table, clock, draw.below(skewMs + 1))
    );
    const running = [];
    for (let mark = 1; mark <= 100 || running.length > 0; clock.ms += draw.float()) {
      // Two thirds of the archives have the list of earlier builds, some of them in turns with slots.
      if (round % 3 > 0 && draw.chance(0.1)) {
        draw.pick(partitions).writesList = draw.pick([true, round % 3 === 2]);
      }
      if (mark <= 100 && running.length < 4) {
        const names = new Set([0, 1, 2].map(() => draw.below(12)));
        const accounts = [...names].map((n) => ({
          partition: partitions[n % 3],
          account: `a${n}`,
        }));
        const kind = draw.pick(["one round", "two rounds", "locks first"]);
        if (accounts.length > 1) running.push(transfer(kind, mark++, accounts));
      } else {
        const at = draw.below(running.length);
        if (running[at].next().done) running.splice(at, 1);
      }
    }
    const someTime = () => START_MS + 1 + draw.below(Math.ceil(clock.ms - START_MS));
    const store = await archive(partitions, round % 2 === 0 ? undefined : partitions.map(someTime));
    for (let i = 0; i < 4; i++) {
      const untilMs = someTime();
      const restored = await restoreAll(store, partitions, untilMs);
      assert.equal(sumOf(restored), 0, `seed ${seed}, round ${round}`);
      for (const { cut, undecided } of restored) {
        assert.deepEqual([cut.isUncertain, undecided], [false, 0], `seed ${seed}`);
        // With complete archives, no more is left out than the clocks differ by.
        const leastUs = round % 2 === 0 ? (untilMs - skewMs - 2) * 1000 : 0;
        assert.ok(cut.ends.every(({ untilUs }) => untilUs >= leastUs), `seed ${seed}`);
      }
      if (sumOf(await restoreAll(store, partitions, untilMs, false)) !== 0) tornWithoutCut++;
    }
  }
  assert.ok(tornWithoutCut > 0, "the times never fell within a transaction");
});

Deno.test("A transaction is restored from the time at which its client could be told that it is done", async () => {
  for (const kind of ["one round", "two rounds"]) {
    const clock = { ms: START_MS };
    const partitions = [1, 2].map((table) => new Partition(table, clock));
    const accounts = partitions.map((partition) => ({ partition, account: "a" }));
    for (const _ of transfer(kind, 1, accounts)) clock.ms += 10;
    const store = await archive(partitions);
    const sums = async (ms) =>
      (await restoreAll(store, partitions, START_MS + ms)).map(({ sum }) => sum);
    assert.deepEqual(await sums(5), [0, 0], kind);
    assert.deepEqual(await sums(15), [-1, 1], kind);
  }
});

Deno.test("A lock that is older than the examined part of the archive is reported as undecided", async () => {
  const clock = { ms: START_MS };
  const partitions = [1, 2].map((table) => new Partition(table, clock));
  const steps = transfer(
    "two rounds",
    1,
    partitions.map((partition) => ({ partition, account: "a" })),
  );
  steps.next();
  steps.next();
  const untilMs = START_MS + 3_600_000;
  const store = await archive(partitions, [untilMs, untilMs]);
  assert.equal((await restore(store, partitions[1], untilMs)).undecided, 1);
});

Deno.test("A transaction that has been open for an hour is restored if its partitions have other ones", async () => {
  for (const kind of ["one round", "two rounds"]) {
    const clock = { ms: START_MS };
    const partitions = [1, 2].map((table) => new Partition(table, clock));
    const accounts = (account) => partitions.map((partition) => ({ partition, account }));
    // It is committed, and its participant is never notified.
    Array.from(transfer(kind, 1, accounts("stuck")).take(kind === "one round" ? 3 : 2));
    const untilMs = START_MS + 3_600_000;
    let mark = 1;
    for (clock.ms = untilMs - 30_000; clock.ms < untilMs; clock.ms += 500) {
      Array.from(transfer(kind, ++mark, accounts("busy")));
    }
    const store = await archive(partitions, [untilMs, untilMs]);
    const restored = await restoreAll(store, partitions, untilMs);
    assert.deepEqual(restored.map(({ sum, undecided }) => [sum, undecided]), [[-mark, 0], [
      mark,
      0,
    ]]);
  }
});

Deno.test("A cut is uncertain if one table's archive ends before the backup of the other", async () => {
  const clock = { ms: START_MS };
  const partitions = [1, 2].map((table) => new Partition(table, clock));
  const accounts = partitions.map((partition) => ({ partition, account: "a" }));
  for (const _ of transfer("one round", 1, accounts)) clock.ms += 10;
  const store = await archive(partitions, [START_MS + 5000, START_MS + 1000]);
  const areUncertain = (...backupsMs) =>
    Promise.all([1, 2].map(async (id) => {
      const baseOf = (id) => ({ cutAt: START_MS + backupsMs[id - 1], lastUs: Infinity });
      const table = { id, createdAt: 0, parts: [{ index: 0 }] };
      const restore = { table, untilMs: START_MS + 4000, backupMs: baseOf(id).cutAt, baseOf };
      return (await findCut(store, restore)).cut.isUncertain;
    }));
  assert.deepEqual(await areUncertain(2000, -1000), [true, true]);
  assert.deepEqual(await areUncertain(500, -1000), [false, false]);
  assert.deepEqual(await areUncertain(2000, 2000), [false, false]);
});

Deno.test("A transaction is excluded if a prepare was still being replicated at the requested time", async () => {
  const clock = { ms: START_MS };
  const partitions = [1, 2].map((table) => new Partition(table, clock));
  const accounts = partitions.map((partition) => ({ partition, account: "a" }));
  for (const _ of transfer("one round", 1, accounts)) clock.ms += 10;
  const store = await archive(partitions);
  const writer = new BundleWriter();
  writer.tell(START_MS + 16, [{ table: 1, ends: [[0, 0, 1]] }]);
  const body = writer.finish();
  await store.put(bundleName(START_MS + 16, "1.0", 0), body, sha256Hex(body));
  const restored = await restoreAll(store, partitions, START_MS + 15);
  assert.deepEqual(restored.map(({ sum, cut }) => [sum, cut.isUncertain]), [[0, false], [
    0,
    false,
  ]]);
});

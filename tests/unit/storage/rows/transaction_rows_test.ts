// The stored entries of open transactions, in both layouts and across conversions and failovers.

import assert from "node:assert/strict";
import { EMPTY, fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { transactionResult } from "../../../../src/schema/messages/transaction_records.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { META_KEY_PREFIX } from "../../../../storage/engine/engine.ts";
import { ImageExport, ImageImport } from "../../../../storage/rows/image.ts";
import { readTransactions } from "../../../../storage/rows/transaction_rows.ts";
import { StorageTranslator } from "../../../../storage/rows/translate.ts";
import { MemoryEngine } from "../../../sim/memory_engine.ts";
import { opsIn } from "../../../support/batch_ops.ts";
import { applyWithList } from "../../../support/lock_lists.ts";
import { seeded } from "../../../support/seed.ts";

const keyOf = (n) => utf8(`key ${1e6 + n}`);
const nameOf = (n) => ({ table: 1, hashKey: keyOf(n), session: 1, sequence: 1e6 + n, mark: 1 });
const partOf = (n) => ({ hashKey: keyOf(n), checks: [], changes: [], reads: [] });
const lock = (n) => ({ kind: "lock", parts: [partOf(n)], name: nameOf(n), user: "" });
const settle = (n) => ({ kind: "settle", hashKey: keyOf(n), name: nameOf(n), isCommitted: true });
const parties = [{ table: 2, hashKey: utf8("far") }];
const commit = (n) => ({ kind: "commit", parts: [partOf(n)], parties, name: nameOf(n) });
const close = (n) => ({ kind: "close", name: nameOf(n) });

class Primary {
  us = 1_800_000_000_000_000;

  engine = new MemoryEngine();
  translator = new StorageTranslator(this.engine);
  writesList = false;

  /** Applies one mutation with these steps. */
  mutate(...steps) {
    const batch = new WriteBatch();
    this.us++;
    const states = steps.map((step) => {
      const op = { kind: "transaction", step };
      const { result } = this.translator.translate(op, this.us, { batches: [] }, batch);
      return decode(transactionResult, result, "result").state;
    });
    this.translator.complete(batch, this.us);
    const ops = opsIn(batch);
    if (this.writesList) applyWithList(this.engine, this.translator, ops);
    else this.engine.writeNow(ops);
    return { states, ops, bytes: batch.bytes };
  }
}

function summaryOf({ locks, records }) {
  return [
    ...locks.map(({ hashKey }) => `lock ${fromUtf8(hashKey)}`),
    ...records.map(({ name }) => `record ${fromUtf8(name.hashKey)}`),
  ].sort();
}

const range = (count) => Array.from({ length: count }, (_, n) => n);

Deno.test("The rows list the open transactions after every mutation, conversion and failover", async () => {
  for (let round = 0; round < 20; round++) {
    const random = seeded(`transaction rows ${round}`);
    const primary = new Primary();
    const open = new Set();
    const toggle = (n) => {
      const [kind, begin, end] = n % 3 === 0 ? ["record", commit, close] : ["lock", lock, settle];
      const id = `${kind} ${fromUtf8(keyOf(n))}`;
      if (open.delete(id)) return end(n);
      open.add(id);
      return begin(n);
    };
    for (let i = 0; i < 200; i++) {
      if (random.chance(0.1)) primary.writesList = random.chance(0.5);
      if (random.chance(0.1)) primary.translator.reign();
      if (random.chance(0.1)) primary.us += 3_000_000;
      const steps = range(1 + random.below(4)).map(() => toggle(random.below(2 + round)));
      assert.ok(primary.mutate(...steps).states.every((state) => state === "done"));
      const expected = [...open].sort();
      assert.deepEqual(summaryOf(readTransactions(primary.engine)), expected);

      const iterator = primary.engine.range({ gte: META_KEY_PREFIX });
      const rows = await iterator.next(1000);
      await iterator.close();
      const lockRows = expected.filter((id) => id.startsWith("lock")).length;
      const slotRows = primary.writesList ? 0 : open.size;
      assert.equal(
        rows.length,
        lockRows + slotRows + Math.min(1, open.size),
        "no row is left over",
      );
    }
  }
});

Deno.test("A step logs the same bytes however many transactions are open", () => {
  const bytesBeside = (others) => {
    const primary = new Primary();
    primary.mutate(...range(others + 1).map(lock));
    return [settle(0), lock(0), settle(0), commit(0), close(0)].map((step) =>
      primary.mutate(step).bytes
    );
  };
  assert.deepEqual(bytesBeside(3000), bytesBeside(1));
});

Deno.test("A partition refuses new transactions at its limit, and settles the open ones", () => {
  const primary = new Primary();
  assert.equal(primary.mutate(...range(4097).map(lock)).states.indexOf("full"), 4096);
  primary.mutate(settle(0));
  assert.equal(readTransactions(primary.engine).locks.length, 4095);
});

Deno.test("A learner's snapshot has the slots", async () => {
  const primary = new Primary();
  primary.mutate(lock(1), lock(2), commit(3), settle(1));
  const image = new ImageExport(primary.engine, EMPTY);
  const learner = new MemoryEngine();
  const importer = new ImageImport(learner);
  for (let position = 0, done = false; !done; position++) {
    const chunk = await image.chunk(position);
    assert.equal(await importer.add(chunk.rows, chunk.checksum), undefined);
    done = chunk.done;
  }
  await image.close();
  assert.deepEqual(summaryOf(readTransactions(learner)), [
    "lock key 1000002",
    "record key 1000003",
  ]);
});

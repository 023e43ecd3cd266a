// Write batches and read views agree with a plain list of operations, and their results outlive the reuse of their memory.

import assert from "node:assert/strict";
import { compareBytes, concatBytes, equalBytes, hashBytes, utf8 } from "../../../src/base/bytes.ts";
import { encodeVarints } from "../../../src/base/varint.ts";
import { encodeBatch, opsOf, readOld } from "../../../src/schema/mutation_body.ts";
import { ReadView } from "../../../src/schema/read_view.ts";
import { WriteBatch } from "../../../src/schema/write_batch.ts";
import { seeded } from "../../support/seed.ts";

/** In order. They include the empty hash key, the replica's own rows, and keys that are not valid. */
const KEYS = [[], [0, 0], [0, 1, 7], [0, 1, 8], [0, 1, 255], [0, 2], [0, 2, 7, 255], [255, 255]]
  .flatMap((head) => [[], [0], [1], [1, 1], [255]].map((rest) => Uint8Array.of(...head, ...rest)))
  .sort(compareBytes);

const documentedBody = (ops) =>
  concatBytes([
    encodeVarints(0),
    ...ops.flatMap(([key, value]) =>
      value === null
        ? [encodeVarints(2 * key.length), key]
        : [encodeVarints(2 * key.length + 1), key, encodeVarints(value.length), value]
    ),
  ]);

function check(batches, ops, random) {
  const stored = utf8("stored");
  const view = new ReadView(batches, { get: () => stored });
  const newest = (key) => ops.findLast(([other]) => other === key);
  const key = random.pick(KEYS);
  assert.deepEqual(view.get(key), newest(key) ? newest(key)[1] ?? undefined : stored);
  assert.equal(view.isChanged(key), newest(key) !== undefined);
  const from = random.below(KEYS.length);
  const to = from + random.below(9);
  const [reverse, found] = [random.chance(0.5), []];
  for (const cursor = view.cursor(KEYS[from], KEYS[to], reverse); cursor.key; cursor.next()) {
    found.push([cursor.key, cursor.value ?? null]);
  }
  assert.deepEqual(
    reverse ? found.reverse() : found,
    KEYS.slice(from, to).map(newest).filter(Boolean),
  );
}

Deno.test("A batch reads and encodes like a list, while it is built, prepared and buffered", () => {
  const random = seeded("write batch");
  const [buffer, prepared, all] = [new WriteBatch(), [], []];
  for (let round = 0; round < 30; round++) {
    const [batch, ops] = [
      new WriteBatch(round, new Uint8Array(random.pick([9, 2000, 9000])), round % 9),
      [],
    ];
    for (let steps = 1 + random.below(120); steps > 0; steps--) {
      if (random.chance(0.05)) batch.rollBack(ops.length = random.below(ops.length + 1));
      const key = random.pick(KEYS);
      const length = random.pick(random.chance(0.03) ? [3000, 65_530, 70_000] : [0, 1, 127, 128]);
      const value = random.chance(0.2) ? null : new Uint8Array(length).fill(steps).fill(round, 12);
      const overwrites = random.chance(0.1);
      if (overwrites) batch.overwrite(key, value ?? undefined);
      else if (value === null) batch.delete(key);
      else batch.put(key, value.subarray(12), value.subarray(0, 12));
      const at = overwrites ? ops.findLastIndex(([other]) => other === key) : -1;
      ops[at < 0 ? ops.length : at] = [key, value];
      if (random.chance(0.3)) check([batch, ...prepared], [...all, ...ops], random);
    }
    const body = encodeBatch([], batch);
    assert.ok(equalBytes(body, documentedBody(ops)));
    prepared.unshift(new WriteBatch());
    assert.ok(prepared[0].addEncoded(opsOf(body)));
    buffer.append(random.pick([batch, prepared[0]]));
    batch.release();
    all.push(...ops);
    check([buffer], all, random);
  }
  assert.ok(equalBytes(encodeBatch([], buffer), documentedBody(all)));
  assert.deepEqual(
    Array.from(buffer.newest(), ({ key, value }) => [key, value ?? null]),
    [...new Map(all.map(([key], i) => [key, i])).values()].sort((a, b) => a - b).map((i) => all[i]),
  );
});

Deno.test("Keys with the same hash keep their own values", () => {
  const seed = 0x811c9dc5;
  const [first, second] = ["costarring", "liquid"].map(utf8);
  assert.equal(hashBytes(first, 0, 10, seed), hashBytes(second, 0, 6, seed));
  const batch = new WriteBatch(seed);
  for (let i = 0; i < 20; i++) batch.put(first, first);
  assert.equal(batch.get(second), undefined);
  batch.put(second, second);
  assert.deepEqual([batch.get(first), batch.get(second), batch.newest().count], [first, second, 2]);
});

Deno.test("What was read from a batch stays valid after its release", () => {
  const key = utf8("key");
  const reads = [
    (batch) => batch.get(key),
    (batch) => batch.cursor(key, undefined).value,
    (batch) => {
      const other = new WriteBatch();
      other.append(batch);
      return other.get(key);
    },
  ];
  for (const length of [10, 3000, 70_000, 3 << 20]) {
    const filled = (byte) => {
      const batch = new WriteBatch();
      const value = new Uint8Array(length).fill(byte);
      // Small values reach pooled blocks only in a large batch.
      batch.put(key, new Uint8Array(20_000));
      batch.put(key, value);
      value.fill(0);
      return batch;
    };
    for (const read of reads) {
      const batch = filled(1);
      const value = read(batch);
      batch.release();
      filled(2);
      assert.ok(equalBytes(value, new Uint8Array(length).fill(1)), `${length} bytes`);
    }
  }
});

Deno.test("A rollback discards old values too", () => {
  const batch = WriteBatch.from([{ key: utf8("a") }, { key: utf8("b") }]);
  batch.oldValues.push(utf8("1"), utf8("2"));
  batch.rollBack(1);
  batch.delete(utf8("c"));
  assert.deepEqual(readOld(encodeBatch([], batch)), [utf8("1"), undefined]);
});

Deno.test("A released batch refuses every use, but its open cursors stay valid", () => {
  const [a, b] = [utf8("a"), utf8("b")];
  const uses = [
    (batch) => batch.get(a),
    (batch) => batch.put(a, b),
    (batch) => batch.cursor(a, undefined),
    (batch) => batch.newest(),
    (batch) => batch.withHeader(0),
    (batch) => new WriteBatch().append(batch),
    (batch) => batch.release(),
  ];
  for (const use of [...uses, (batch) => [...batch]]) {
    const batch = WriteBatch.from([{ key: a, value: a }, { key: b, value: b }]);
    batch.release();
    assert.throws(() => use(batch), /used after its release/);
  }
  const batch = WriteBatch.from([{ key: a, value: a }, { key: b, value: b }]);
  assert.throws(() => batch.rollBack(3), /savepoint/);
  const cursor = batch.cursor(a, undefined);
  batch.release();
  cursor.next();
  assert.ok(equalBytes(cursor.value, b));
  for (const use of uses) assert.throws(() => use(batch), /used after its release/);
});

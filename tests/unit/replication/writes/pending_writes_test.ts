// What a conditional write sees of the mutations in flight: the newest version of its row, however large they are.

import assert from "node:assert/strict";
import fc from "fast-check";
import { utf8 } from "../../../../src/base/bytes.ts";
import { PendingWrites } from "../../../../src/replication/writes/pending_writes.ts";
import type { ReplicaState } from "../../../../src/replication/state.ts";
import { type BodyOp, encodeBody } from "../../../../src/schema/mutation_body.ts";
import { ReadView } from "../../../../src/schema/read_view.ts";

/** Decrees from 1 on; the first `applied` of them are in the engine already. */
function inFlight(mutations: readonly (readonly BodyOp[])[], applied: number): PendingWrites {
  const bodies = mutations.map((ops) => encodeBody([], ops));
  const list = {
    maxPrepared: bodies.length,
    get: (decree: number) => ({ mutation: { body: bodies[decree - 1]! } }),
  };
  return new PendingWrites({ list, translator: {}, applied } as unknown as ReplicaState);
}

const lookup = ({ batches }, key) =>
  batches.map((batch) => batch.get(key)).find((value) => value !== undefined);

Deno.test("PendingWrites finds the newest version of a row, and nothing that is applied", () => {
  const key = fc.constantFrom("", "a", "b", "ab").map(utf8);
  // The largest fill a body beyond what is looked at row by row.
  const value = fc.option(fc.constantFrom(0, 5, 400).map((n) => new Uint8Array(n)), {
    nil: undefined,
  });
  const mutation = fc.array(fc.record({ key, value }), { maxLength: 8 });
  const story = fc.record({
    mutations: fc.array(mutation, { maxLength: 5 }),
    applied: fc.nat({ max: 5 }),
  });
  fc.assert(fc.property(story, ({ mutations, applied }) => {
    const pending = inFlight(mutations, applied);
    for (const name of ["", "a", "b", "ab", "c"]) {
      const newest = mutations.slice(applied).flat().findLast((op) =>
        new TextDecoder().decode(op.key) === name
      );
      const expected = newest === undefined ? undefined : newest.value ?? null;
      // Twice: the second time the keys of large bodies are known.
      assert.deepEqual(lookup(pending, utf8(name)), expected);
      assert.deepEqual(lookup(pending, utf8(name)), expected);
    }
  }));
});

Deno.test("A pending put is reported even behind a delete, and a delete alone is not", () => {
  const key = utf8("\0\x01k");
  const [put, remove] = [{ key, value: utf8("v") }, { key, value: undefined }];
  const member = { key: utf8("\0\x01k\0"), value: utf8("v") };
  assert.equal(inFlight([[put]], 0).hasPut(key), true);
  assert.equal(inFlight([[put], [remove]], 0).hasPut(key), true);
  assert.equal(inFlight([[put, remove]], 0).hasPut(key), true);
  assert.equal(inFlight([[put], [remove, member]], 1).hasPut(key), false);
});

Deno.test("A lookup in a large mutation reads only its own key", () => {
  const ops = Array.from({ length: 500 }, (_, i) => ({ key: utf8(`k${i}`), value: utf8(`v${i}`) }));
  const bytes = encodeBody([], ops);
  let reads = 0;
  const body = new Proxy(bytes, {
    get: (_, name) => (reads++, name === "subarray" ? bytes.subarray.bind(bytes) : bytes[name]),
  });
  const list = { maxPrepared: 1, get: () => ({ mutation: { body } }) };
  const pending = new PendingWrites({ list, translator: {}, applied: 0 });
  lookup(pending, utf8("absent"));
  reads = 0;
  assert.deepEqual(lookup(pending, utf8("k0")), utf8("v0"));
  assert.ok(reads < 20, `${reads} reads`);
});

Deno.test("Lookups and ranges find the rows of interleaved hash keys, newest first", () => {
  const raw = (hashKey, sortKey) => utf8(`\0\x01${hashKey}${sortKey}`);
  const ops = Array.from({ length: 600 }, (_, i) => ({
    key: raw("abc"[Math.floor(i / 7) % 3], 10 + i % 40),
    value: i % 11 === 0 ? undefined : utf8(`v${i}`),
  }));
  const own = { key: Uint8Array.of(0xff, 0xff, 1), value: utf8("own") };
  const pending = inFlight([ops.slice(0, 400), [own, ...ops.slice(400)]], 0);
  for (const [, { key, value }] of new Map([own, ...ops].map((op) => [op.key.join(), op]))) {
    assert.deepEqual(lookup(pending, key), value ?? null);
  }
  assert.equal(lookup(pending, raw("a", 99)), undefined);
  const changes = new ReadView(pending.batches).cursor(raw("b", 20), raw("b", 30));
  const found = new Set();
  for (; changes.key !== undefined; changes.next()) found.add(changes.key.join());
  const within = ops.filter(({ key }) => key[2] === 0x62 && key[3] === 0x32);
  assert.deepEqual(found, new Set(within.map(({ key }) => key.join())));
});

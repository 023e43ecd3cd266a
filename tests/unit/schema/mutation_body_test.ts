// The body of a mutation: exact bytes, round trips, and refusal of damaged input.

import assert from "node:assert/strict";
import fc from "fast-check";
import { toHex, utf8 } from "../../../src/base/bytes.ts";
import {
  type BodyOp,
  encodeBody,
  readBody,
  readOld,
  type SessionRecord,
} from "../../../src/schema/mutation_body.ts";

function read(bytes: Uint8Array): { whole: boolean; sessions: SessionRecord[]; ops: BodyOp[] } {
  const sessions: SessionRecord[] = [];
  const ops: BodyOp[] = [];
  const whole = readBody(bytes, {
    session: (record) => sessions.push(record),
    put: (key, value) => ops.push({ key, value }),
    remove: (key) => ops.push({ key, value: undefined }),
  });
  return { whole, sessions, ops };
}

const plain = (ops: readonly BodyOp[]) =>
  ops.map((op) => [toHex(op.key), op.value === undefined ? "del" : toHex(op.value)]);

const anyBytes = fc.uint8Array({ maxLength: 200 });
const anyOps = fc.array(
  fc.record({ key: anyBytes, value: fc.option(anyBytes, { nil: undefined }) }),
  { maxLength: 20 },
);
const anySessions = fc.array(
  fc.record({
    session: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
    sequence: fc.maxSafeNat(),
    answeredBelow: fc.maxSafeNat(),
    error: fc.nat(70),
    result: fc.option(anyBytes, { nil: undefined }),
    fingerprint: fc.nat(0xffff_ffff),
  }),
  { maxLength: 5 },
);

Deno.test("encodeBody writes the documented bytes", () => {
  const body = encodeBody(
    [{ session: 300, sequence: 1, answeredBelow: 0, error: 0, result: utf8("r"), fingerprint: 0 }],
    [{ key: utf8("k"), value: utf8("vv") }, { key: utf8("d"), value: undefined }],
  );
  assert.equal(
    toHex(body),
    "01" + "ac02" + "01" + "00" + "00" + "02" + "72" + "036b027676" + "0264",
  );
});

Deno.test("encodeBody writes fingerprints as a record of session 0, which earlier versions pass over", () => {
  const record = { session: 300, sequence: 1, answeredBelow: 0, error: 0, result: undefined };
  const body = encodeBody(
    [{ ...record, fingerprint: 0x01020304 }, { ...record, fingerprint: 5 }],
    [],
  );
  assert.equal(
    toHex(body),
    "03" + "00" + "01" + "00" + "00" + "09" + "04030201" + "05000000" + "ac0201000000".repeat(2),
  );
});

Deno.test("encodeBody of nothing is empty and readBody accepts it", () => {
  assert.equal(encodeBody([], []).length, 0);
  assert.deepEqual(read(new Uint8Array(0)), { whole: true, sessions: [], ops: [] });
});

Deno.test("readBody undoes encodeBody", () => {
  fc.assert(fc.property(anySessions, anyOps, (sessions, ops) => {
    const got = read(encodeBody(sessions, ops));
    assert.equal(got.whole, true);
    assert.deepEqual(plain(got.ops), plain(ops));
    assert.deepEqual(
      got.sessions.map((s) => ({ ...s, result: s.result && toHex(s.result) })),
      sessions.map((s) => ({ ...s, result: s.result && toHex(s.result) })),
    );
  }));
});

Deno.test("readBody without put and remove reads only the sessions", () => {
  const body = encodeBody(
    [{ session: 1, sequence: 2, answeredBelow: 3, error: 4, result: undefined, fingerprint: 5 }],
    [{ key: utf8("k"), value: utf8("v") }],
  );
  const seen: number[] = [];
  assert.equal(readBody(body, { session: (s) => seen.push(s.sequence) }), true);
  assert.deepEqual(seen, [2]);
});

Deno.test("readBody reports a body cut inside an operation", () => {
  const body = encodeBody([], [{ key: utf8("key"), value: utf8("value") }]);
  for (let cut = 2; cut < body.length; cut++) {
    assert.equal(read(body.subarray(0, cut)).whole, false, `cut at ${cut}`);
  }
});

Deno.test("readBody never throws on arbitrary bytes", () => {
  fc.assert(fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
    read(bytes);
  }));
});

Deno.test("encodeBody puts values from before where only readOld() looks for them", () => {
  const withOld = fc.array(
    fc.record({
      key: anyBytes,
      value: fc.option(anyBytes, { nil: undefined }),
      old: fc.option(anyBytes, { nil: undefined }),
    }),
    { maxLength: 20 },
  );
  fc.assert(fc.property(anySessions, withOld, (sessions, ops) => {
    const body = encodeBody(sessions, ops);
    const found = read(body);
    const records = sessions.map((record) => ({ ...record }));
    assert.deepEqual([found.whole, found.sessions, plain(found.ops)], [true, records, plain(ops)]);
    const hasOld = ops.some(({ old }) => old !== undefined);
    assert.deepEqual(
      readOld(body).map((old) => old && toHex(old)),
      hasOld ? ops.map(({ old }) => old && toHex(old)) : [],
    );
  }));
});

Deno.test("Versions that know no values from before find the fingerprints behind them", () => {
  const record = { session: 300, sequence: 1, answeredBelow: 0, error: 0, result: undefined };
  const body = encodeBody([{ ...record, fingerprint: 0 }], [{
    key: utf8("k"),
    value: undefined,
    old: utf8("o"),
  }]);
  const old = "00" + "02" + "0000" + "03" + "02" + "6f";
  const prints = "00" + "01" + "0000" + "05" + "00000000";
  assert.equal(toHex(body), "03" + old + prints + "ac02" + "01" + "0000" + "00" + "026b");
});

// The rows of structures against the vectors of docs/internals/redis-format.md, and values of others that only look like heads.

import assert from "node:assert/strict";
import fc from "fast-check";
import { compareBytes, EMPTY, fromHex, toHex, utf8 } from "../../../../../src/base/bytes.ts";
import {
  decodeHead,
  encodeHead,
  entryNameBytes,
  generationOf,
  hashKeyFor,
  type Head,
  isLeftOver,
  keyFrom,
  memberKey,
  positionBytes,
  restOf,
  rowExpiryOf,
  scoreBytes,
  scoreOf,
  sortableScore,
  sortedScore,
} from "../../../../../src/redis/evaluator/formats/heads.ts";

Deno.test("heads: bytes are those of the format's page", () => {
  const life = { expireMs: 0x1234, generation: 5n };
  const vectors: [Head, string][] = [
    [{ type: "string", expireMs: 0, value: utf8("ab") }, "6162"],
    [{ type: "string", expireMs: 0x1234, value: utf8("ab") }, "ff730000000000000012346162"],
    [
      { type: "string", expireMs: 0, value: new Uint8Array([0xff, 0xd8]) },
      "ff73000000000000000000ffd8",
    ],
    [{ type: "hash", ...life, members: 7 }, "ff68000000000000001234000000000000000500000007"],
    [{ type: "set", ...life, members: 7 }, "ff74000000000000001234000000000000000500000007"],
    [{ type: "zset", ...life, members: 7 }, "ff7a000000000000001234000000000000000500000007"],
    [
      { type: "list", ...life, first: 2n ** 63n - 1n, next: 2n ** 63n },
      "ff6c00000000000000123400000000000000057fffffffffffffff8000000000000000",
    ],
    [
      {
        type: "stream",
        ...life,
        length: 7,
        last: 2n ** 65n + 3n,
        deleted: 1n,
        added: 9n,
        groups: [],
      },
      "ff6c01000000000000123400000000000000050000000700000000000000020000000000000003" +
      "000000000000000000000000000000010000000000000009",
    ],
    [
      {
        type: "stream",
        ...life,
        length: 7,
        last: 2n ** 65n + 3n,
        deleted: 1n,
        added: 9n,
        groups: [{ name: utf8("g"), life: 6n }, { name: utf8("ab"), life: 7n }],
      },
      "ff6c02000000000000123400000000000000050000000700000000000000020000000000000003" +
      "000000000000000000000000000000010000000000000009" +
      "0000000000000006000167" + "000000000000000700026162",
    ],
  ];
  for (const [head, hex] of vectors) {
    assert.equal(toHex(encodeHead(head)), hex);
    assert.deepEqual(decodeHead(fromHex(hex)!, 0), head);
  }
  assert.equal(toHex(memberKey(1n, "field", utf8("f"))), "ff00000000000000016666");
  assert.equal(toHex(memberKey(1n, "member", utf8("m"))), "ff00000000000000016d6d");
  assert.equal(
    toHex(memberKey(1n, "element", positionBytes(2n))),
    "ff0000000000000001690000000000000002",
  );
  assert.equal(
    toHex(memberKey(1n, "entry", entryNameBytes(2n ** 64n + 2n))),
    "ff00000000000000016500000000000000010000000000000002",
  );
  assert.equal(toHex(memberKey(1n, "group", EMPTY)), "ff000000000000000167");
  assert.equal(toHex(memberKey(1n, "consumer", utf8("c"))), "ff00000000000000016363");
  assert.equal(toHex(memberKey(1n, "pending", utf8("p"))), "ff00000000000000017070");
  assert.equal(toHex(memberKey(1n, "owned", utf8("o"))), "ff00000000000000016f6f");
  assert.equal(generationOf(memberKey(9n, "score", utf8("x"))), 9n);
  assert.equal(toHex(restOf(memberKey(9n, "score", utf8("x")))), "78");
  assert.equal(generationOf(utf8("name")), undefined);
});

Deno.test("heads: rows of a stream's groups live as long as the stream names their group", () => {
  const groups = [{ name: utf8("g"), life: 6n }];
  const entries = { length: 0, last: 0n, deleted: 0n, added: 0n };
  const stream: Head = { type: "stream", expireMs: 0, generation: 5n, ...entries, groups };
  const isOver = (generation: bigint, head: Head) =>
    isLeftOver(memberKey(generation, "pending", utf8("p")), encodeHead(head));
  assert.deepEqual([isOver(5n, stream), isOver(6n, stream), isOver(7n, stream)], [
    false,
    false,
    true,
  ]);
  assert.equal(isOver(6n, { ...stream, groups: [] }), true);
  const cut = encodeHead(stream).subarray(0, 73);
  assert.match(decodeHead(cut, 0) as string, /wrong length/);
});

Deno.test("heads: what others stored is a string, or an error that names the cause", () => {
  const jpeg = new Uint8Array([0xff, 0xd8, 0xff, 0xe0]);
  assert.deepEqual(decodeHead(jpeg, 0), { type: "string", expireMs: 0, value: jpeg });
  const expireMs = (1_451_606_400 + 10) * 1000;
  assert.deepEqual(decodeHead(utf8("x"), 10), { type: "string", expireMs, value: utf8("x") });
  assert.match(decodeHead(fromHex("ff6800ab")!, 0) as string, /wrong length/);
  assert.match(decodeHead(fromHex("ff6c")!, 0) as string, /wrong length/);
  assert.match(decodeHead(fromHex("ff7300ab")!, 0) as string, /truncated/);
  assert.match(decodeHead(fromHex("ff7302ab")!, 0) as string, /version 2/);
  fc.assert(fc.property(fc.uint8Array({ maxLength: 40 }), (tail) => {
    decodeHead(new Uint8Array([0xff, ...tail]), 0);
  }));
});

Deno.test("heads: with plain expiry a string is its value, unless that would look like a head", () => {
  const value = utf8("v");
  assert.deepEqual(encodeHead({ type: "string", expireMs: 5000, value }, true), value);
  const marked = encodeHead({ type: "string", expireMs: 5000, value: new Uint8Array([255]) }, true);
  assert.equal(toHex(marked), "ff73000000000000001388ff");
});

Deno.test("heads: a row ends with the first whole second at which its key is over", () => {
  const epoch = 1_451_606_400_000;
  assert.equal(rowExpiryOf(0), 0);
  assert.equal(rowExpiryOf(epoch + 10_000), 10);
  assert.equal(rowExpiryOf(epoch + 10_001), 11);
  assert.equal(rowExpiryOf(epoch * 1000), 0, "later than a row can say");
});

Deno.test("heads: keys that could not be hash keys make room", () => {
  const pairs = [["", "ff"], ["ff", "ffff"], ["ff00", "ffff00"], ["61", "61"], ["00", "00"]];
  // {a}b, and {}b which has no tag.
  pairs.push(["7b617d62", "ff7b000100017b617d62"], ["7b7d62", "7b7d62"]);
  for (const [key, hashKey] of pairs) {
    assert.equal(toHex(hashKeyFor(fromHex(key!)!)), hashKey);
    assert.equal(toHex(keyFrom(fromHex(hashKey!)!)), key);
    assert.equal(
      toHex(keyFrom(hashKeyFor(fromHex(key!)!, { isSlotted: true }))),
      key,
      "placed by slots",
    );
  }
});

Deno.test("heads: scores sort as numbers", () => {
  const vectors: [number, string][] = [
    [-Infinity, "000fffffffffffff"],
    [-2.5, "3ffbffffffffffff"],
    [-1, "400fffffffffffff"],
    [0, "8000000000000000"],
    [-0, "8000000000000000"],
    [1, "bff0000000000000"],
    [2.5, "c004000000000000"],
    [3479099956230698, "c328b8722a0ef454"],
    [Infinity, "fff0000000000000"],
  ];
  for (const [score, hex] of vectors) assert.equal(toHex(sortableScore(score)), hex);
  const score = fc.double({ noNaN: true });
  fc.assert(fc.property(score, score, (a, b) => {
    const order = compareBytes(sortableScore(a), sortableScore(b));
    assert.equal(Math.sign(order), a < b ? -1 : a > b ? 1 : 0);
    assert.equal(sortedScore(sortableScore(a)), a === 0 ? 0 : a);
    assert.equal(scoreOf(scoreBytes(a)), a === 0 ? 0 : a);
  }));
});

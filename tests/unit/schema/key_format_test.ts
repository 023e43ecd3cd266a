// Vectors of docs/internals/data-encoding.md, "Encodings": row keys and the partition hash.

import assert from "node:assert/strict";
import fc from "fast-check";
import { compareBytes, fromHex, toHex, utf8 } from "../../../src/base/bytes.ts";
import { crc64, crc64Mod } from "../../../src/base/crc.ts";
import {
  decodeKey,
  encodeKey,
  HASH_KEY_BYTES_MAX,
  hashKeyOf,
  isUserKey,
  nextHashKey,
  nextKey,
  partitionIndexOf,
  partitionIndexOfKey,
  placingPart,
  slotOfHashKey,
  slottedHashKey,
  taggedHashKey,
  taggedName,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../src/schema/key_format.ts";

const NONE = new Uint8Array(0);
const anyBytes = fc.uint8Array({ maxLength: 12 });

Deno.test("encodeKey joins length, hash key and sort key", () => {
  assert.equal(toHex(encodeKey(utf8("hello"), utf8("world"))), "000568656c6c6f776f726c64");
  assert.equal(toHex(encodeKey(NONE, NONE)), "0000");
});

Deno.test("encodeKey refuses a hash key of 65535 bytes", () => {
  assert.throws(() => encodeKey(new Uint8Array(65535), NONE), /Hash key is too long/);
  assert.equal(encodeKey(new Uint8Array(HASH_KEY_BYTES_MAX), NONE).length, 65536);
});

Deno.test("decodeKey undoes encodeKey", () => {
  fc.assert(fc.property(anyBytes, anyBytes, (hash, sort) => {
    const raw = encodeKey(hash, sort);
    const key = decodeKey(raw);
    assert.equal(toHex(key!.hashKey), toHex(hash));
    assert.equal(toHex(key!.sortKey), toHex(sort));
    assert.equal(toHex(hashKeyOf(raw)!), toHex(hash));
  }));
});

Deno.test("decodeKey refuses keys that name no row", () => {
  for (const hex of ["", "00", "0001", "000361ff", "ffff", "ffff6170706c696564"]) {
    const raw = fromHex(hex)!;
    assert.equal(decodeKey(raw), undefined, hex);
    assert.equal(hashKeyOf(raw), undefined, hex);
    assert.equal(isUserKey(raw), false, hex);
    assert.equal(partitionIndexOfKey(raw, 8), undefined, hex);
  }
});

Deno.test("nextHashKey and nextKey carry over ff bytes", () => {
  assert.equal(toHex(nextHashKey(utf8("hello"))), "000568656c6c70");
  assert.equal(toHex(nextHashKey(new Uint8Array([0x61, 0xff]))), "000262");
  assert.equal(toHex(nextHashKey(new Uint8Array([0xff, 0xff]))), "0003");
  assert.equal(toHex(nextHashKey(NONE)), "0001");
  assert.equal(toHex(nextKey(encodeKey(utf8("a"), new Uint8Array([1, 0xff])))), "00016102");
  assert.equal(toHex(nextKey(new Uint8Array([0xff, 0xff]))), "");
});

Deno.test("nextKey bounds exactly what starts with the prefix", () => {
  fc.assert(fc.property(anyBytes, anyBytes, (prefix, other) => {
    const next = nextKey(prefix);
    if (next.length === 0) return;
    const starts = compareBytes(other.subarray(0, prefix.length), prefix) === 0;
    const inside = compareBytes(other, prefix) >= 0 && compareBytes(other, next) < 0;
    assert.equal(inside, starts);
  }));
});

Deno.test("User keys lie between USER_KEYS_START and USER_KEYS_END", () => {
  const long = new Uint8Array(HASH_KEY_BYTES_MAX).fill(0xff);
  for (const key of [encodeKey(NONE, NONE), encodeKey(long, long)]) {
    assert.ok(compareBytes(key, USER_KEYS_START) >= 0 && compareBytes(key, USER_KEYS_END) < 0);
  }
});

const HASHES: [Uint8Array, string, number, number, number][] = [
  [NONE, "0000000000000000", 0, 0, 0],
  [utf8("a"), "8c2f8445b4cbfc3c", 0, 4, 60],
  [utf8("123456789"), "ae8b14860a799888", 0, 0, 8],
  [utf8("hello"), "3377857006524257", 3, 7, 23],
  [utf8("test"), "f9bbbecefebab143", 3, 3, 3],
  [utf8("pegasus"), "ce8709cfbd3973c4", 0, 4, 4],
  [utf8("user:10001"), "7ebacf25ca816adb", 3, 3, 27],
  [utf8("hash_key_1"), "e720aacf8ddc4658", 0, 0, 24],
  [new Uint8Array([0xff]), "ff00000000000000", 0, 0, 0],
  [new Uint8Array([0]), "d5da5047efec8728", 0, 0, 40],
  [new Uint8Array([1, 2, 3, 4]), "518c87538b24956a", 2, 2, 42],
  [utf8("x".repeat(17)), "4ef75edf76cde3ee", 2, 6, 46],
  [utf8("\u4e2d\u6587"), "520342bc847468ba", 2, 2, 58],
];

Deno.test("partitionIndexOf matches every published vector", () => {
  for (const [input, hash, mod4, mod8, mod64] of HASHES) {
    assert.equal(crc64(input).toString(16).padStart(16, "0"), hash);
    if (input.length > 0) assert.equal(partitionIndexOf(input, utf8("ignored"), 4), mod4);
    assert.equal(partitionIndexOf(NONE, input, 8), mod8);
    assert.equal(partitionIndexOfKey(encodeKey(NONE, input), 64), mod64);
    if (input.length > 0) assert.equal(partitionIndexOfKey(encodeKey(input, NONE), 64), mod64);
  }
});

Deno.test("partitionIndexOfKey agrees with partitionIndexOf", () => {
  fc.assert(
    fc.property(anyBytes, anyBytes, (hashKey, sortKey) => {
      const raw = encodeKey(hashKey, sortKey);
      const index = partitionIndexOfKey(raw, 64);
      assert.equal(index, partitionIndexOf(hashKey, sortKey, 64));
    }),
  );
});

Deno.test("crc64Mod is the unsigned remainder for any count", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), fc.integer({ min: 1, max: 65536 }), (b, n) => {
      assert.equal(crc64Mod(b, n), Number(crc64(b) % BigInt(n)));
    }),
  );
});

/** Keys of Redis' clients: their slots, how they are stored, and their partitions of 4, 8 and 16. */
const SLOTTED: readonly (readonly [string, number, string, number, number, number])[] = [
  ["", 0, "ff7b00000000", 0, 0, 0],
  ["123456789", 12_739, "ff7b000031c3313233343536373839", 3, 3, 3],
  ["foo", 12_182, "ff7b00002f96666f6f", 1, 5, 13],
  ["somekey", 11_058, "ff7b00002b32736f6d656b6579", 1, 5, 5],
  ["foo{hash_tag}", 2515, "ff7b000009d3666f6f7b686173685f7461677d", 0, 4, 4],
  ["{}x", 10_595, "ff7b000029637b7d78", 1, 5, 5],
  ["{a}{b}", 15_495, "ff7b00003c877b617d7b627d", 3, 7, 15],
  ["user:10001", 16_240, "ff7b00003f70757365723a3130303031", 3, 7, 15],
];

Deno.test("a hash key with a slot is placed by it, and others that begin like one by all of it", () => {
  for (const [name, slot, hex, ...indices] of SLOTTED) {
    const hashKey = slottedHashKey(utf8(name));
    assert.equal(toHex(hashKey), hex, name);
    assert.equal(slotOfHashKey(hashKey), slot);
    assert.equal(toHex(taggedName(hashKey)!), toHex(utf8(name)));
    [4, 8, 16].forEach((count, i) => {
      assert.equal(partitionIndexOf(hashKey, utf8("s"), count), indices[i], `${name} of ${count}`);
      assert.equal(partitionIndexOfKey(encodeKey(hashKey, utf8("s")), count), indices[i]);
    });
  }
  for (const other of ["ff7b00002f95666f6f", "ff7b0000af96666f6f", "ff7b00000001", "ff7b000000"]) {
    const key = fromHex(other)!;
    assert.equal(slotOfHashKey(key), undefined, other);
    assert.equal(taggedName(key), undefined);
    assert.equal(partitionIndexOf(key, NONE, 64), crc64Mod(key, 64));
  }
});

Deno.test("a tagged hash key is placed by its tag, and others that begin like one by all of it", () => {
  const name = utf8("user:{10}:cart");
  const tagged = taggedHashKey(name, 6, 8);
  assert.equal(toHex(tagged), "ff7b00060002" + toHex(name));
  assert.equal(toHex(taggedName(tagged)!), toHex(name));
  for (const count of [1, 4, 8, 1000]) {
    const index = partitionIndexOf(utf8("10"), NONE, count);
    assert.equal(partitionIndexOf(tagged, utf8("s"), count), index);
    assert.equal(partitionIndexOfKey(encodeKey(tagged, utf8("s")), count), index);
  }
  for (
    const other of [
      "ff7b",
      "ff7b00010001",
      "ff7b000100017b6163",
      "ff7b000000017b617d",
      "ff7b0001ffff7b617d",
    ]
  ) {
    const key = fromHex(other)!;
    assert.equal(taggedName(key), undefined, other);
    assert.equal(placingPart(key), key);
  }
});

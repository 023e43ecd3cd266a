// The built-in codecs of typed tables: what they refuse, and how they read rows of other writers.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import fc from "fast-check";
import { toHex, utf8 } from "../../../src/base/bytes.ts";
import { toCodec } from "../../../src/client/typed/codecs.ts";
import { checkCodecs } from "../../support/codec_properties.mjs";
import { SEED } from "../../support/seed.ts";

const json = toCodec("json");
const msgpack = toCodec("msgpack");
const unpack = (hex: string) => msgpack.decode(Buffer.from(hex, "hex"));

Deno.test("any value is read back equal or is refused, and always has the same bytes", () => {
  checkCodecs(fc, toCodec, SEED, 1000);
});

Deno.test("a refusal names the part of the value that cannot be stored", () => {
  const circular: unknown[] = [];
  circular.push(circular);
  class Opaque {
    #secret = 1;
    get secret() {
      return this.#secret;
    }
  }
  for (const codec of [json, msgpack]) {
    const embedding = { a: [0, new Float32Array([1.5])] };
    assert.throws(() => codec.encode(embedding), /Float32Array at \["a"\]\[1\]$/);
    assert.throws(() => codec.encode(circular), /circular/);
    for (const value of [new Opaque(), [undefined], new Map([[1, 2]]), { [Symbol()]: 1 }]) {
      assert.throws(() => codec.encode(value), /cannot represent/);
    }
  }
  assert.throws(() => json.encode(Buffer.from("a")), /Uint8Array/);
});

Deno.test("class instances, toJSON and undefined fields are stored as JSON.stringify stores them", () => {
  class User {
    name = "Ada";
    home = new URL("http://127.0.0.1/");
    nickname = undefined;
  }
  assert.equal(json.encode(new User()), JSON.stringify(new User()));
  assert.deepEqual(
    msgpack.encode(new User()),
    msgpack.encode(JSON.parse(JSON.stringify(new User()))),
  );
  assert.equal(toHex(msgpack.encode({ a: 1, b: undefined }) as Uint8Array), "81a16101");
});

Deno.test("JSON numbers that would change are refused, and digits in strings are not numbers", () => {
  for (const text of ["9007199254740993", '{"\\\\":[-9007199254740993]}', "1e999"]) {
    assert.throws(() => json.decode(utf8(text)), /cannot represent/, text);
  }
  for (
    const text of ['"\\"9007199254740993"', "1152921504606846976", "0.10000000000000001", "1e308"]
  ) {
    assert.deepEqual(json.decode(utf8(text)), JSON.parse(text));
  }
});

Deno.test("MessagePack of other writers and of earlier builds is read exactly or refused", () => {
  assert.deepEqual(unpack("82a161d40000a16201"), { b: 1 });
  assert.deepEqual(unpack("8101ca3fc00000"), { 1: 1.5 });
  assert.deepEqual(unpack("dc0002d1ff00da000161"), [-256, "a"]);
  assert.deepEqual(unpack("c70cff3b9ac9ffffffffffffffffff"), new Date(-1));
  const invalid = {
    "a1ff": TypeError,
    "820101a13102": /twice/,
    "d47201": /extension type 114/,
    "ddffffffff": /truncated/,
    "0101": /1 bytes follow/,
    ["91".repeat(5000)]: /levels deep/,
  };
  for (const [hex, error] of Object.entries(invalid)) assert.throws(() => unpack(hex), error);
});

// Values of the binary protocol of Thrift, against bytes that the original wrote.

import assert from "node:assert/strict";
import { fromHex, toHex } from "../../../src/base/bytes.ts";
import { OutBuffer } from "../../../src/base/out_buffer.ts";
import { ThriftError, ThriftReader, ThriftWriter, Type } from "../../../src/thrift/binary.ts";

function written(write: (to: ThriftWriter) => void): Uint8Array {
  const out = new OutBuffer(8);
  write(new ThriftWriter(out));
  return out.take();
}

Deno.test("Thrift: integers of every size and sign come back as they were written", () => {
  const numbers = [
    0,
    1,
    -1,
    2 ** 31 - 1,
    -(2 ** 31),
    2 ** 32,
    -(2 ** 32) - 1,
    2 ** 53 - 1,
    1 - 2 ** 53,
  ];
  for (const number of numbers) {
    const bytes = written((to) => {
      to.i64(number);
      to.i64(BigInt(number));
      to.i32(number | 0);
    });
    const from = new ThriftReader(bytes);
    assert.deepEqual([from.i53(), from.i64(), from.i32()], [number, BigInt(number), number | 0]);
  }
});

Deno.test("Thrift: a struct is written as the original writes it", () => {
  const bytes = written((to) => {
    to.i32Field(1, 0);
    to.blobField(2, new TextEncoder().encode("value"));
    to.boolField(4, true);
    to.field(Type.STRUCT, 5);
    to.text("ERR_OK");
    to.stop();
  });
  assert.equal(
    toHex(bytes),
    "0800010000000" + "0" + "0c00020000000576616c7565" + "02000401" + "0c0005000000064552525f4f4b" +
      "00",
  );
});

Deno.test("Thrift: unknown standard fields are skipped, whatever is in them", () => {
  const bytes = written((to) => {
    to.field(Type.MAP, 7);
    to.u8(Type.STRING);
    to.u8(Type.STRUCT);
    to.i32(1);
    to.text("key");
    to.i32Field(1, 5);
    to.stop();
    to.field(Type.LIST, 8);
    to.list(Type.I64, 2);
    to.i64(1);
    to.i64(2);
    to.i32Field(9, 77);
    to.stop();
  });
  const from = new ThriftReader(bytes);
  const seen = [];
  for (let id = from.field(); id >= 0; id = from.field()) {
    if (id === 9 && from.is(Type.I32)) seen.push(from.i32());
    else from.skip(from.type);
  }
  assert.deepEqual(seen, [77]);
  assert.equal(from.at, bytes.length);
});

Deno.test("Thrift: lengths beyond the message, deep nesting and unknown types are refused", () => {
  const broken = ["0b00017fffffff", "0f00010c7fffffff", "0c0001".repeat(40), "110001", "08000100"];
  for (const hex of broken) {
    const from = new ThriftReader(fromHex(hex)!);
    assert.throws(() => {
      from.field();
      from.skip(from.type);
    }, ThriftError);
  }
});

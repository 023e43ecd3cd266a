// Structs by tables: what is written comes back, whatever order and company its fields have.

import assert from "node:assert/strict";
import { fromHex, toHex } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { ThriftError, ThriftReader, Type } from "../../../src/thrift/binary.ts";
import {
  address,
  bool,
  errorName,
  gpid,
  hostPort,
  i32,
  i64,
  type Kind,
  list,
  map,
  type Of,
  optional,
  set,
  struct,
  text,
} from "../../../src/thrift/fields.ts";
import { written } from "./exchange.ts";
import { seeded } from "../../support/seed.ts";

const INNER = struct({ gpid: [1, gpid], at: [2, i64] });
const ALL = struct({
  err: [1, errorName],
  flag: [2, bool],
  count: [4, i32],
  name: [5, text],
  server: [6, address],
  partitions: [7, map(i32, set(gpid))],
  rows: [8, list(INNER)],
  hint: [300, optional(text)],
});

function read<T>(kind: Kind<T>, bytes: Uint8Array): T {
  const from = new ThriftReader(bytes);
  const value = kind.read(from);
  assert.equal(from.at, bytes.length);
  return value;
}

/** Values of any size, from a seed. */
function sample(chance: Prng): Of<typeof ALL> {
  const number = () => chance.uint32() | 0;
  const some = <T>(make: () => T) => Array.from({ length: chance.uint32() % 4 }, make);
  const partition = () => ({ tableId: number(), index: number() });
  const name = () => String.fromCodePoint(...some(() => 32 + chance.uint32() % 0x3000));
  return {
    err: `ERR_${number()}`,
    flag: chance.float() < 0.5,
    count: number(),
    name: name(),
    server: BigInt(chance.uint32()) << 32n | 1n,
    partitions: new Map(some(() => [number(), some(partition)] as const)),
    rows: some(() => ({ gpid: partition(), at: number() * 2 ** 20 })),
    hint: chance.float() < 0.5 ? undefined : name(),
  };
}

Deno.test("Fields: any struct comes back as it was written", () => {
  const chance = seeded("fields");
  for (let i = 0; i < 500; i++) {
    const value = sample(chance);
    assert.deepEqual(read(ALL, written((to) => ALL.write(to, value))), value);
  }
});

Deno.test("Fields: order, unknown fields and other types do not matter, absent ones are empty", () => {
  const bytes = written((to) => {
    to.textField(5, "name");
    to.i32Field(99, 1);
    to.textField(4, "no number");
    to.boolField(2, true);
    to.stop();
  });
  const { name, flag, count, rows, hint, server, partitions } = read(ALL, bytes);
  assert.deepEqual(
    [name, flag, count, rows, hint, server, partitions],
    ["name", true, 0, [], undefined, 0n, new Map()],
  );
});

Deno.test("Fields: an empty struct is written with all fields that are not optional", () => {
  assert.equal(
    toHex(written((to) => ALL.writeFields(to, ALL.absent()))),
    "0c000100000000" + "02000200" + "08000400000000" + "0b000500000000" +
      "0c00060000000000000000" + "0d0007080e00000000" + "0f00080c00000000",
  );
});

Deno.test("Fields: host_port of newer tools is read, and never written", () => {
  const kind = struct({ servers: [4, list(hostPort)], last: [5, i32] });
  const bytes = fromHex(
    "0f00040c00000002" + "000000016187f101" + "00000000000000" + "0800050000000700",
  )!;
  assert.deepEqual(read(kind, bytes), { servers: ["a:34801", ""], last: 7 });
  assert.throws(() => written((to) => kind.write(to, { servers: ["a:1"], last: 7 })), ThriftError);
});

Deno.test("Fields: lists of another type or beyond the bound are refused before they are filled", () => {
  const many = written((to) => {
    to.field(Type.LIST, 8);
    to.list(Type.STRUCT, 100_001);
    to.raw(new Uint8Array(100_001));
  });
  const others = written((to) => {
    to.field(Type.LIST, 8);
    to.list(Type.I32, 1);
    to.i32(5);
  });
  const keys = fromHex("0d00070b0e0000000100000000")!;
  for (const bytes of [many, others, keys]) assert.throws(() => read(ALL, bytes), ThriftError);
});

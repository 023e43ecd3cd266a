// Texts of a set: what is written is read back, and what would hide rows or leave the folder is refused.

import assert from "node:assert/strict";
import { toHex, utf8 } from "../../../../src/base/bytes.ts";
import type { BulkSet, BulkTable } from "../../../../src/schema/bulk_records.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import {
  bulkPartText,
  bulkSetText,
  partFile,
  readBulkPart,
  readBulkSet,
  type ReadSetFile,
  SET_FILE,
} from "../../../../storage/objects/bulk_set.ts";
import { StoreProblem } from "../../../../storage/objects/object_store.ts";

const ID = "00112233445566778899aabbccddeeff";

function keyOf(text: string): string {
  return `${toHex(encodeKey(utf8(text), utf8("")))}0100000000000000`;
}

function tableOf(number: number, from: string, to: string): BulkTable {
  const name = `${String(number).padStart(6, "0")}.ldb`;
  return { name, bytes: 100, rows: 2, crc32: 1, smallest: keyOf(from), largest: keyOf(to) };
}

/** A set of one part, as files. */
function setOf(tables: readonly BulkTable[], change: { index?: number; rows?: number } = {}) {
  const rows = change.rows ?? 2 * tables.length;
  const bytes = 100 * tables.length;
  const { text, ref } = bulkPartText({ set: ID, index: change.index ?? 0, rows, bytes, tables });
  const set = bulkSetText({
    id: ID,
    madeAt: 1,
    writer: "0.1.0",
    parts: [ref],
    firstSequence: 1,
    lastSequence: 9,
    endless: rows,
    firstEnd: 0,
    lastEnd: 0,
    table: "",
  });
  const files = new Map([[SET_FILE, set], [partFile(0), text]]);
  const read: ReadSetFile = (name) => {
    const file = files.get(name);
    if (file === undefined) throw new StoreProblem("absent", `No ${name}`);
    return Promise.resolve(file);
  };
  return { files, read };
}

async function readPart({ read }: { read: ReadSetFile }) {
  const set: BulkSet = await readBulkSet(read);
  return await readBulkPart(read, set, 0);
}

Deno.test("a set is read back, also a part without rows", async () => {
  const tables = [tableOf(5, "a", "c"), tableOf(7, "d", "d")];
  const part = await readPart(setOf(tables));
  assert.deepEqual([part.rows, part.bytes, part.tables], [4, 200, tables]);
  assert.deepEqual((await readPart(setOf([]))).tables, []);
  const whole = setOf(tables);
  const set = await readBulkSet(whole.read);
  assert.deepEqual([set.rows, set.bytes, set.parts.length], [4, 200, 1]);
  await assert.rejects(
    readBulkPart(whole.read, set, 1),
    /"1\/part.json" is not one of the dataset's 1 parts/,
  );
});

Deno.test("tables that overlap, leave the folder or hold other rows are refused", async () => {
  const refused: [readonly BulkTable[], RegExp][] = [
    [
      [tableOf(5, "a", "c"), tableOf(7, "c", "d")],
      /lists 000007.ldb after an SST file with larger/,
    ],
    [[tableOf(5, "c", "a")], /keys of 000005.ldb in the wrong order/],
    [
      [{ ...tableOf(5, "a", "c"), name: "../000005.ldb" }],
      /lists an invalid SST file name "..\/000005.ldb"/,
    ],
    [[tableOf(5, "a", "b"), tableOf(5, "c", "d")], /lists an invalid SST file name "000005.ldb"/],
    [[{ ...tableOf(5, "a", "c"), largest: "ffff610100000000000000" }], /invalid row keys/],
    [[{ ...tableOf(5, "a", "c"), smallest: "x" }], /has no key range for 000005.ldb/],
  ];
  for (const [tables, said] of refused) await assert.rejects(readPart(setOf(tables)), said);
  await assert.rejects(
    readPart(setOf([tableOf(5, "a", "c")], { rows: 3 })),
    /has inconsistent totals/,
  );
  await assert.rejects(readPart(setOf([], { index: 1 })), /belongs to another part/);
});

Deno.test("a part of another set, or a file that is cut off, is noticed", async () => {
  const whole = setOf([tableOf(5, "a", "c")]);
  whole.files.set(partFile(0), setOf([tableOf(5, "a", "b")]).files.get(partFile(0))!);
  await assert.rejects(readPart(whole), /"0\/part.json" does not match the dataset's manifest/);
  const text = whole.files.get(SET_FILE)!;
  whole.files.set(SET_FILE, text.subarray(0, text.length / 2));
  await assert.rejects(readBulkSet(whole.read), /"set.json" is corrupt/);
});

// Records of a store: what is corrupt or too new is refused by name.

import { assertEquals, assertThrows } from "@std/assert";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { StoreProblem } from "../../../../storage/objects/object_store.ts";
import { readRecord, recordText, sha256Hex } from "../../../../storage/objects/record_text.ts";

const RECORD = { version: 1, requires: [], name: "orders" };

Deno.test("a record comes back as it was stored", () => {
  assertEquals(readRecord(recordText(RECORD), "parts/1/1.0.1"), RECORD);
  const [line = "", sum] = fromUtf8(recordText(RECORD)).split("\n");
  assertEquals(sum, sha256Hex(utf8(line)));
  const empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
  assertEquals(sha256Hex(utf8("")), empty);
});

Deno.test("every flipped bit of a record is noticed", () => {
  const text = recordText(RECORD);
  for (let bit = 0; bit < 8 * (text.length - 1); bit++) {
    const damaged = text.slice();
    damaged[bit >> 3]! ^= 1 << (bit & 7);
    assertThrows(
      () => readRecord(damaged, "parts/1/1.0.1"),
      StoreProblem,
      `"parts/1/1.0.1" is corrupt`,
    );
  }
});

Deno.test("a record that needs a newer program says so", () => {
  const newer = recordText({ ...RECORD, version: 2 });
  assertThrows(() => readRecord(newer, "backups/1.1"), StoreProblem, "program (version 2)");
  const requiring = recordText({ ...RECORD, requires: ["columns"] });
  assertThrows(() => readRecord(requiring, "backups/1.1"), StoreProblem, "columns");
  assertThrows(() => readRecord(utf8(""), "backups/1.1"), StoreProblem, "corrupt");
});

// A snapshot lists its keys with work that does not grow with their members.

import assert from "node:assert/strict";
import { RowSnapshot } from "../../../../../../roles/replica/services/redis/row_snapshot.ts";
import { EMPTY, fromUtf8, utf8 } from "../../../../../../src/base/bytes.ts";
import { OWN_VERSION } from "../../../../../../src/schema/cluster_version.ts";
import { encodeKey, USER_KEYS_END } from "../../../../../../src/schema/key_format.ts";
import { unpackBytes } from "../../../../../../src/schema/packed_bytes.ts";
import { encodeValue } from "../../../../../../src/schema/value_format.ts";
import { WriteBatch } from "../../../../../../src/schema/write_batch.ts";
import { WriteBehindEngine } from "../../../../../../storage/engine/write_behind.ts";
import { openLevelEngine } from "../../../../../../storage/leveldb/level_engine.ts";

const NAMES = Array.from({ length: 400 }, (_, i) => `key${String(i).padStart(3, "0")}`);
const membersOf = (i) => [0, 1, 7, 8, 9, 15, 16, 17, 0, 1000][i % 10];

function batchOf(isWanted) {
  return WriteBatch.from(
    NAMES.flatMap((name, i) =>
      Array.from({ length: isWanted(i) ? membersOf(i) + 1 : 0 }, (_, n) => ({
        key: encodeKey(utf8(name), n === 0 ? EMPTY : utf8(`m${n}`)),
        value: encodeValue(EMPTY, 0, 1),
      }))
    ),
  );
}

Deno.test("A snapshot lists every key once, and seeks past large ones", async () => {
  const dir = Deno.makeTempDirSync();
  const engine = new WriteBehindEngine(await openLevelEngine(dir));
  try {
    await engine.write(batchOf((i) => i % 7 !== 0));
    await engine.apply(batchOf((i) => i % 7 === 0));
    const snapshot = new RowSnapshot(engine, 0);
    const range = { from: new Uint8Array(2), to: USER_KEYS_END, count: 2048, headsOnly: true };
    const [found, pages] = [[], []];
    while (range.from !== undefined) {
      const page = await snapshot.read({ range, version: OWN_VERSION });
      found.push(...unpackBytes(page.rows).map(fromUtf8));
      pages.push(page);
      range.from = page.next;
    }
    await snapshot.close();
    assert.deepEqual(found, NAMES);
    assert.ok(pages.length <= 5, `${pages.length} pages, of the 21 that all rows would fill`);
  } finally {
    await engine.close();
    Deno.removeSync(dir, { recursive: true });
  }
});

// The built addon's test for rows that a restore leaves unchanged, compared with the TypeScript definitions.

import assert from "node:assert/strict";
import { successor, toHex, utf8 } from "../../src/base/bytes.ts";
import { encodeKey, ownsKey, USER_KEYS_START } from "../../src/schema/key_format.ts";
import { encodeTombstone, encodeValue } from "../../src/schema/value_format.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import { openLevelBackend } from "../../storage/leveldb/level_engine.ts";
import { formatOp } from "../../storage/rows/apply.ts";
import { builtAddon } from "../support/addons.ts";
import { needs } from "../support/requirements.ts";

const US = 1_800_000_000_000_000;
const V = utf8("value");
const KINDS = [
  { value: encodeValue(V, 0, US), counts: 1 },
  { value: encodeValue(V, 201, 1), counts: 1 },
  { value: encodeValue(V, 200, US), counts: 0 },
  { value: encodeValue(V, 101, US), counts: 0 },
  { value: encodeValue(V, 100, US) },
  { value: encodeValue(V, 0, US + 1) },
  { value: encodeValue(V, 0, US, 1) },
  { value: encodeTombstone(US, 0) },
  { value: encodeValue(V, 0, US), isCorrupt: true },
  { value: V },
  { value: encodeValue(V, 0, US), hashKey: Uint8Array.of() },
  { value: encodeValue(V, 0, US), hashKey: Uint8Array.of(0xff, 1) },
];

Deno.test(
  "Skipping stops at exactly the rows that a restore must examine",
  needs(builtAddon),
  async () => {
    const dir = Deno.makeTempDirSync();
    const backend = await openLevelBackend(dir, {});
    try {
      const rows = Array.from({ length: 600 }, (_, i) => {
        const kind = KINDS[i % KINDS.length];
        return { ...kind, key: encodeKey(kind.hashKey ?? utf8(`é${i}`), utf8(`${i}`)) };
      });
      await backend.write(WriteBatch.from([formatOp(), ...rows]), true);
      await backend.flush();
      await backend.write(WriteBatch.from(rows.filter(({ isCorrupt }) => isCorrupt)), false);
      for (const [index, count] of [[0, 1], [1, 2], [3, 5]]) {
        const test = { index, count, liveAt: 100, countedAt: 200, writtenBy: US };
        const stops = [];
        let counted = 0;
        for (let from = USER_KEYS_START; from !== undefined;) {
          const { rows, next } = await backend.skipRows(from, test);
          counted += rows;
          if (next !== undefined) stops.push(toHex(next));
          from = next && successor(next);
        }
        const passes = ({ key, counts }) => counts !== undefined && ownsKey(key, index, count);
        assert.deepEqual(
          stops,
          rows.filter((row) => !passes(row)).map(({ key }) => toHex(key)).sort(),
        );
        assert.equal(counted, rows.filter((row) => passes(row) && row.counts === 1).length);
      }
    } finally {
      await backend.close();
      Deno.removeSync(dir, { recursive: true });
    }
  },
);

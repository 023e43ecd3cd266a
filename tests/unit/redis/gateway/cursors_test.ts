// Scan cursors fit in a double, and never lead past the place at which a scan stopped.

import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import { CacheShare } from "../../../../src/base/cache_shares.ts";
import { ScanPositions } from "../../../../src/redis/evaluator/view/scan_positions.ts";
import { Cursors } from "../../../../src/redis/gateway/cursors.ts";
import { MapHost } from "./map_keyspace.ts";
import { Talk } from "./talk.ts";

const CHANCES = [0, 0.3, 0.985, 1 - 2 ** -53];
const countOf = (count) => () => Promise.resolve(count);

Deno.test("A cursor fits in 53 bits, and names its partition to every gateway", async () => {
  for (const partition of [0, 1, 15, 16, 17, 63, 64, 1023, 16_384, 65_535]) {
    for (const chance of CHANCES) {
      for (const after of [undefined, utf8("key")]) {
        const cursors = new Cursors(() => chance);
        const cursor = cursors.of({ partition, after });
        assert.ok(Number.isSafeInteger(Number(cursor)) && cursor !== "0", cursor);
        const count = countOf(Math.max(64, partition));
        const own = await cursors.placeOf(cursor, count);
        assert.deepEqual([own.partition, own.after], [partition, after]);
        const foreign = await new Cursors(() => 0).placeOf(cursor, count);
        assert.deepEqual(foreign, { partition, after: undefined });
        // This is how 7c4cab32 reads it.
        assert.ok(BigInt(cursor) >> 49n <= partition);
      }
    }
  }
});

Deno.test("Scans that draw the same number get different cursors, and keep only their last two", async () => {
  const cursors = new Cursors(() => 0.5);
  const step = (key, previous) => cursors.of({ partition: 20, after: utf8(key) }, previous);
  const other = step("x");
  const first = step("a");
  const second = step("b", first);
  const third = step("c", second);
  const keyOf = async (cursor) => (await cursors.placeOf(cursor, countOf(64))).after;
  assert.deepEqual(
    await Promise.all([other, second, third].map(keyOf)),
    ["x", "b", "c"].map(utf8),
  );
  assert.notDeepEqual(await keyOf(first), utf8("a"));
});

Deno.test("SCAN ends for a client that keeps its cursor in a double and changes gateways", async () => {
  const talk = new Talk();
  const [table] = talk.host.tables;
  table.partitions = 64;
  // Every partition has the keys "<partition>a" to "<partition>c".
  table.scan = ({ partition, after }, count) => {
    if (partition >= 64) return Promise.resolve({ keys: undefined, next: undefined });
    const rest = [..."abc"].map((letter) => utf8(`k${partition}${letter}`))
      .filter((key) => after === undefined || key.at(-1) > after.at(-1));
    const keys = rest.slice(0, count).map((key) => ({ key, type: "" }));
    return Promise.resolve({ keys, next: rest.length > count ? keys.at(-1).key : undefined });
  };
  const seen = new Set();
  let [cursor, pages] = [0, 0];
  do {
    const page = (await talk.say(`SCAN ${cursor} COUNT 2`)).split(" ");
    cursor = Number(page[2]);
    for (const word of page) if (word.startsWith("k")) seen.add(word);
    if (++pages % 7 === 0) Object.assign(talk.host, { cursors: new MapHost().cursors });
    assert.ok(pages < 200, "The scan does not end");
  } while (cursor !== 0);
  assert.equal(seen.size, 3 * 64);
});

Deno.test("A primary keeps a slow scan's cursor while others pass it, within its memory", () => {
  const account = { limitBytes: 20_000, usedBytes: 0 };
  const positions = new ScanPositions({
    openCursors: new CacheShare(account, 0.5),
    usedCursors: new CacheShare(account, 0.5),
  });
  const step = (i) => positions.advance(String(i - 1), String(i), utf8(`key${i}`));
  step(1);
  for (let round = 0; round < 3; round++) for (let i = 1; i <= 5000; i++) step(i);
  assert.deepEqual(positions.find("1"), utf8("key1"));
  assert.deepEqual(positions.find("4999"), utf8("key4999"), "a call can be retried");
  assert.equal(positions.advance("0", "1", utf8("other")), false);
  for (let i = 0; i < 5000; i++) positions.advance("0", `abandoned${i}`, utf8("key"));
  assert.ok(account.usedBytes <= account.limitBytes);
});

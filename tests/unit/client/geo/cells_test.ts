// Cells and distances, beside ids that a second library for S2 gave (s2js 1.44.0).

import assert from "node:assert/strict";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import { cellOf, cellsIn, metersBetween } from "../../../../src/client/geo/cells.ts";
import {
  dataKeyIn,
  indexKeyOf,
  indexValue,
  positionIn,
  readIndexValue,
  valueAt,
} from "../../../../src/client/geo/geo_rows.ts";
import { seeded } from "../../../support/seed.ts";

const FIELDS = { longitude: 4, latitude: 5 };

Deno.test("cellOf() names a place by its cell of S2, with all digits", () => {
  const cases = [
    [39.9, 116.4, "1/223320022111", "321210232122230211"],
    [38.115556, 13.361389, "0/212030330230", "111301310223022000"],
    [37.502669, 15.087269, "0/212021330121", "131331203312100203"],
    [0, 0, "0/200000000000", "000000000000000000"],
  ] as const;
  for (const [latitude, longitude, cell, digits] of cases) {
    const found = cellOf({ longitude, latitude });
    assert.equal(found.cell, cell);

    assert.equal(found.digits, digits);
  }
});

Deno.test("cellsIn() has every place within the circle, also around a pole and over the date line", () => {
  const random = seeded(1);
  const between = (low: number, high: number) => low + random.float() * (high - low);
  const centers = [[0, 90], [180, 0], [45, 35.264], [13.4, 52.5], [-179.99, -89.99]] as const;
  for (const [longitude, latitude] of centers) {
    for (const radius of [0, 100, 5000, 30_000]) {
      const center = { longitude, latitude };
      const parts = new Map(cellsIn(center, radius)!.map((part) => [part.cell, part.ranges]));
      assert.ok(parts.size > 0);
      let inside = 0;
      for (let i = 0; i < 300; i++) {
        const [dLat, dLng] = [between(-0.3, 0.3), between(-0.5, 0.5)];
        const place = {
          latitude: Math.max(-90, Math.min(90, latitude + dLat)),
          longitude: ((longitude + dLng + 540) % 360) - 180,
        };
        if (metersBetween(center, place) > radius) continue;
        inside++;
        const { cell, digits } = cellOf(place);
        assert.ok(parts.has(cell), `${cell} of ${JSON.stringify(place)}`);
        const ranges = parts.get(cell);
        const isRead = ranges === undefined ||
          ranges.some(([first, last]) => digits >= first && digits < `${last}z`);
        assert.ok(isRead, `${digits} in ${JSON.stringify(ranges)}`);
      }
      assert.ok(radius < 30_000 || inside > 0);
    }
  }
  assert.equal(cellsIn({ longitude: 0, latitude: 0 }, 5_000_000), undefined);
});

Deno.test("Rows of the index name rows of the data, whatever their keys are", () => {
  const position = { longitude: 116.4, latitude: 39.9 };
  for (const [hash, sort] of [["a", "b"], ["a:b", ":"], ["x".repeat(300), ""]] as const) {
    const key = { hashKey: utf8(hash), sortKey: utf8(sort) };
    const { hashKey, sortKey } = indexKeyOf(position, key);
    assert.equal(fromUtf8(hashKey), "1/223320022111");
    assert.deepEqual(dataKeyIn(sortKey), key);
  }
  assert.equal(dataKeyIn(utf8("0123")), undefined);
});

Deno.test("A value has its position in two fields of text, or is refused with a reason", () => {
  const value = valueAt({ longitude: -0.5, latitude: 51 }, FIELDS);
  assert.equal(fromUtf8(value), "||||-0.500000|51.000000");
  assert.deepEqual(positionIn(value, FIELDS), { longitude: -0.5, latitude: 51 });
  const refused = [
    ["", /no longitude: expected it in field 4/],
    ["a|b|c|d|1", /no latitude: expected it in field 5/],
    ["||||east|1", /"east" is not a longitude/],
    ["||||1|90.5", /"90.5" is not a latitude: expected degrees from -90 to 90/],
  ] as const;
  for (const [text, message] of refused) {
    assert.throws(() => positionIn(utf8(text), FIELDS), message);
  }
});

Deno.test("A row of the index that another program wrote has version 0", () => {
  assert.deepEqual(readIndexValue(utf8("||||1|2")), { version: 0n, copy: utf8("||||1|2") });
  const stored = indexValue(77n, utf8("copy"));
  assert.deepEqual(readIndexValue(stored), { version: 77n, copy: utf8("copy") });
});

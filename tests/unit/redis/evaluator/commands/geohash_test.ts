// Positions as numbers, and searches: whatever lies in a shape is in its ranges, over the date line and near the poles too.

import assert from "node:assert/strict";
import fc from "fast-check";
import { utf8 } from "../../../../../src/base/bytes.ts";
import {
  decodePosition,
  distanceWithin,
  encodePosition,
  type Position,
  rangesOf,
  type Shape,
} from "../../../../../src/redis/evaluator/commands/geo/geohash.ts";
import { MapContext } from "../map_context.ts";

Deno.test("geohash: numbers are those of Redis, and read back as the middle of a small cell", () => {
  const vectors: [longitude: number, latitude: number, number: number][] = [
    [13.361389, 38.115556, 3479099956230698],
    [15.087269, 37.502669, 3479447370796909],
    [116.4, 39.9, 4069885360207904],
    [-180, 0, 1125899906842624],
    [0, 0, 3377699720527872],
    [180, 10, 10138940401276180],
    [10, 85.05112878, 6758286363893802],
    [180, -85.05112878, 2 ** 53],
  ];
  for (const [longitude, latitude, number] of vectors) {
    assert.equal(encodePosition({ longitude, latitude }), number);
    const back = decodePosition(number);
    assert.ok(Math.abs(back.longitude - longitude) < 1e-5);
    assert.ok(Math.abs(back.latitude - latitude) < 1e-5);
  }
});

const position = fc.record({
  longitude: fc.oneof(
    fc.double({ min: -180, max: 180, noNaN: true }),
    fc.constantFrom(-180, -179.9, 179.9, 180, 0),
  ),
  latitude: fc.oneof(
    fc.double({ min: -85, max: 85, noNaN: true }),
    fc.constantFrom(-85.05112878, -85.05, -84.9, 84.9, 85.05, 85.05112878, 0),
  ),
});
/** Far apart and close together. */
const metres = fc.double({ min: 0, max: 7, noNaN: true }).map((power) => 10 ** power);
const shape: fc.Arbitrary<Shape> = fc.oneof(
  metres.map((radius): Shape => ({ kind: "circle", radius })),
  fc.tuple(metres, metres).map(([width, height]): Shape => ({ kind: "box", width, height })),
);
/** Near a centre, in degrees as small as the shape. */
const offset = fc.tuple(
  fc.double({ min: -1, max: 1, noNaN: true }),
  fc.double({ min: -1, max: 1, noNaN: true }),
  fc.double({ min: -5, max: 2, noNaN: true }),
);

function moved(centre: Position, [east, north, power]: [number, number, number]): Position {
  const scale = 10 ** power;
  const longitude = centre.longitude + east * scale;
  return {
    longitude: longitude > 180 ? longitude - 360 : longitude < -180 ? longitude + 360 : longitude,
    latitude: Math.max(-85.05112878, Math.min(85.05112878, centre.latitude + north * scale)),
  };
}

Deno.test("geohash: the ranges of a search have everything in its shape, and are few", () => {
  let inside = 0;
  fc.assert(
    fc.property(position, shape, fc.array(offset, { maxLength: 20 }), (centre, shape, offsets) => {
      const ranges = rangesOf(shape, centre);
      assert.ok(ranges.length <= 16);
      for (const one of offsets) {
        const number = encodePosition(moved(centre, one));
        if (distanceWithin(shape, centre, decodePosition(number)) === undefined) continue;
        inside++;
        assert.ok(
          ranges.some(([from, to]) => number >= from && number < to),
          `${JSON.stringify(decodePosition(number))} is in none of ${JSON.stringify(ranges)}`,
        );
      }
    }),
    { numRuns: 5000 },
  );
  assert.ok(inside > 1000);
});

Deno.test("geohash: a search over the date line finds both sides", () => {
  const context = new MapContext();
  const run = (name: string, ...args: string[]) => context.run({ name, args: args.map(utf8) });
  run("geoadd", "g", "179.9", "0", "west", "-179.9", "0", "east", "0", "0", "far");
  const found = run("geosearch", "g", "fromlonlat", "180", "0", "byradius", "20", "km", "asc");
  assert.equal(found.kind === "array" && found.items.length, 2);
  run("geoadd", "g", "0", "85", "north", "180", "85", "beyond");
  const near = run("geosearch", "g", "frommember", "north", "byradius", "1200", "km", "asc");
  assert.equal(near.kind === "array" && near.items.length, 2, "over the pole");
});

Deno.test("Every score has a position, whose cell is that of its integer part", () => {
  const lastCell = 2 ** 52 - 1;
  fc.assert(fc.property(fc.integer({ min: 0, max: lastCell }), (cell) => {
    assert.equal(encodePosition(decodePosition(cell)), cell);
  }));
  assert.deepEqual(decodePosition(1234.5), decodePosition(1234));
  assert.deepEqual(decodePosition(Infinity), decodePosition(0));
});

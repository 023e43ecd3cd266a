// Positions as 52-bit numbers, bit by bit those of Redis: 26 halvings of the longitudes and of the latitudes in turn, a
// longitude's first. What lies in one cell has one range of numbers, so a search is a few ranges, and then distances.
// Invariant: latitudes end where the map of the web does; beyond there is no number. The last longitude and latitude, 180 and
// 85.05112878, are a column and a row of their own behind all others, a bit higher: Redis has them there.

/** Longest and shortest of each: degrees. */
const LONGITUDE_MAX = 180;
const LATITUDE_MAX = 85.05112878;
const STEPS = 26;
const CELLS = 2 ** STEPS;
/** Radius of the earth in metres, as Redis has it. */
const EARTH_M = 6372797.560856;

export interface Position {
  readonly longitude: number;
  readonly latitude: number;
}

export function isOnMap({ longitude, latitude }: Position): boolean {
  return Math.abs(longitude) <= LONGITUDE_MAX && Math.abs(latitude) <= LATITUDE_MAX;
}

/** The number of a cell along one side, of `cells` cells; the far end has this number. */
function cellOf(value: number, max: number, cells: number): number {
  return Math.floor((value + max) / (2 * max) * cells);
}

/** Joins two numbers of so many bits, and one more for the far end, a bit of `longitude` first. */
function interleave(longitude: number, latitude: number, steps: number): number {
  let joined = 0;
  for (let i = steps; i >= 0; i--) {
    joined = joined * 4 + ((longitude >>> i) & 1) * 2 + ((latitude >>> i) & 1);
  }
  return joined;
}

/** The number of a position. */
export function encodePosition(position: Position, latitudeMax = LATITUDE_MAX): number {
  return interleave(
    cellOf(position.longitude, LONGITUDE_MAX, CELLS),
    cellOf(position.latitude, latitudeMax, CELLS),
    STEPS,
  );
}

/** Joins every second bit of a 32-bit number, starting with the lowest. */
function evenBits(bits: number): number {
  bits &= 0x5555_5555;
  bits = (bits | bits >>> 1) & 0x3333_3333;
  bits = (bits | bits >>> 2) & 0x0f0f_0f0f;
  bits = (bits | bits >>> 4) & 0x00ff_00ff;
  return (bits | bits >>> 8) & 0xffff;
}

/** The middle of a cell along one side. */
function middleOf(cell: number, max: number): number {
  const edge = (place: number): number => -max + place / CELLS * 2 * max;
  return Math.min(max, (edge(cell) + edge(cell + 1)) / 2);
}

/** The middle of the cell with this number. The fraction of a score that ZADD has stored is ignored. */
export function decodePosition(number: number): Position {
  const [high, low] = [Math.floor(Math.trunc(number) / 2 ** 32) & 0x3f_ffff, number | 0];
  return {
    longitude: middleOf(evenBits(high >>> 1) << 16 | evenBits(low >>> 1), LONGITUDE_MAX),
    latitude: middleOf(evenBits(high) << 16 | evenBits(low), LATITUDE_MAX),
  };
}

const LETTERS = "0123456789bcdefghjkmnpqrstuvwxyz";

/** The geohash that other programs know: 10 letters of it, and a last one without meaning. */
export function geohashText(position: Position): string {
  let bits = BigInt(encodePosition(position, 90)) >> 2n;
  let text = "0";
  for (let i = 0; i < 10; i++, bits >>= 5n) text = LETTERS[Number(bits & 31n)] + text;
  return text;
}

/** One factor, as in Redis: the last digits of stored distances depend on it. */
const RADIAN = Math.PI / 180;
const radians = (degrees: number) => degrees * RADIAN;

/** Metres between two positions. */
export function distanceOf(a: Position, b: Position): number {
  const [latitudeA, latitudeB] = [radians(a.latitude), radians(b.latitude)];
  const u = Math.sin((latitudeB - latitudeA) / 2);
  const v = Math.sin((radians(b.longitude) - radians(a.longitude)) / 2);
  return 2 * EARTH_M *
    Math.asin(Math.sqrt(u * u + Math.cos(latitudeA) * Math.cos(latitudeB) * v * v));
}

/** What is searched: a circle, or a rectangle with sides along the map's; metres. */
export type Shape =
  | { readonly kind: "circle"; readonly radius: number }
  | { readonly kind: "box"; readonly width: number; readonly height: number };

/** The distance of a position from the centre; `undefined` if it is outside. */
export function distanceWithin(
  shape: Shape,
  centre: Position,
  position: Position,
): number | undefined {
  const distance = distanceOf(centre, position);
  if (shape.kind === "circle") return distance <= shape.radius ? distance : undefined;
  const { latitude } = position;
  const aside = distanceOf({ longitude: centre.longitude, latitude }, position);
  const above = distanceOf(centre, { longitude: centre.longitude, latitude });
  return aside <= shape.width / 2 && above <= shape.height / 2 ? distance : undefined;
}

/** Half of the degrees that a shape covers. */
function extentOf(shape: Shape, { latitude }: Position): [longitude: number, latitude: number] {
  const isCircle = shape.kind === "circle";
  const height = (isCircle ? shape.radius : shape.height / 2) / EARTH_M;
  const width = (isCircle ? shape.radius : shape.width / 2) / EARTH_M;
  const up = height * 180 / Math.PI;
  // Meridians are closest where the shape is nearest to a pole.
  const farthest = Math.abs(latitude) + up;
  if (farthest >= 90 || width >= Math.PI / 2) return [LONGITUDE_MAX, up];
  const ratio = Math.sin(width / 2) / Math.cos(radians(farthest));
  const aside = ratio >= 1 ? LONGITUDE_MAX : 2 * Math.asin(ratio) * 180 / Math.PI;
  return [Math.min(LONGITUDE_MAX, aside), up];
}

/** Cells along a side that a search looks at, at most. */
const SIDE_MAX = 3;

/** Numbers `from` up to `to`, exclusive. */
export type NumberRange = readonly [from: number, to: number];

/** Ranges that have all positions of a shape, and some others; in order, without overlaps. */
export function rangesOf(shape: Shape, centre: Position): NumberRange[] {
  const [aside, up] = extentOf(shape, centre);
  const south = Math.max(-LATITUDE_MAX, centre.latitude - up);
  const north = Math.min(LATITUDE_MAX, centre.latitude + up);
  if (south > north) return [];
  // A little more, for what rounding leaves.
  const [west, east] = [centre.longitude - aside - 1e-9, centre.longitude + aside + 1e-9];
  for (let steps = STEPS;; steps--) {
    const cells = 2 ** steps;
    const column = (longitude: number) => Math.floor((longitude + LONGITUDE_MAX) / 360 * cells);
    const [left, right] = [column(west), Math.min(column(east), column(west) + cells - 1)];
    const bottom = Math.max(0, cellOf(south, LATITUDE_MAX, cells) - (steps === STEPS ? 1 : 0));
    const top = cellOf(north, LATITUDE_MAX, cells);
    if (steps > 0 && Math.max(right - left, top - bottom) >= SIDE_MAX) continue;
    const size = 4 ** (STEPS - steps);
    const found: number[] = [];
    for (let x = left; x <= right; x++) {
      // Over the date line the map goes on at its other side.
      const longitude = (x + cells) % cells;
      for (let y = bottom; y <= top; y++) found.push(interleave(longitude, y, steps) * size);
    }
    if (west <= -LONGITUDE_MAX || east >= LONGITUDE_MAX) {
      for (let y = bottom; y <= top; y++) found.push(interleave(cells, y, steps) * size);
    }
    return joined([...new Set(found)].sort((a, b) => a - b), size);
  }
}

function joined(starts: readonly number[], size: number): NumberRange[] {
  const ranges: [number, number][] = [];
  for (const start of starts) {
    const last = ranges.at(-1);
    if (last !== undefined && last[1] === start) last[1] = start + size;
    else ranges.push([start, start + size]);
  }
  return ranges;
}

/** Half of the way around the earth on the map of the web, metres. */
const MAP_M = 20037726.37;
/** The cell of the centre and those around it, as Redis visits them: to the east, to the north. */
const AROUND = [[0, 0], [0, 1], [0, -1], [1, 0], [-1, 0], [1, 1], [-1, 1], [1, -1], [-1, -1]];

/** Halvings after which Redis expects nine cells to cover a shape. */
function stepsOf(shape: Shape, { latitude }: Position): number {
  const reach = shape.kind === "circle"
    ? shape.radius
    : Math.hypot(shape.width / 2, shape.height / 2);
  if (reach === 0) return STEPS;
  let steps = -1;
  for (let length = reach; length < MAP_M; length *= 2) steps++;
  if (Math.abs(latitude) > 66) steps--;
  if (Math.abs(latitude) > 80) steps--;
  return Math.min(STEPS, Math.max(1, steps));
}

/** Whether the four cells beside that of the centre reach as far as a shape, as Redis reckons it. */
function areEnough(shape: Shape, { longitude, latitude }: Position, steps: number): boolean {
  const cells = 2 ** steps;
  const [width, height] = shape.kind === "circle"
    ? [shape.radius, shape.radius]
    : [shape.width / 2, shape.height / 2];
  const up = height / EARTH_M * 180 / Math.PI;
  const aside = width / EARTH_M / Math.cos(radians(latitude + (latitude < 0 ? -up : up))) * 180 /
    Math.PI;
  const isInside = (value: number, extent: number, max: number) => {
    const cell = cellOf(value, max, cells);
    const edge = (place: number) => (place / cells * 2 - 1) * max;
    const [before, behind] = [(cell + cells - 1) % cells, (cell + 1) % cells];
    return edge(before) <= value - extent && edge(behind + 1) >= value + extent;
  };
  return isInside(latitude, up, LATITUDE_MAX) && isInside(longitude, aside, LONGITUDE_MAX);
}

/**
 * The order in which Redis gives places that are not sorted: by nine cells, and within each by their numbers. Programs
 * were written with it.
 *
 * @returns The rank of the cell that a number is in.
 */
export function cellRanks(shape: Shape, centre: Position): (number: number) => number {
  let steps = stepsOf(shape, centre);
  if (steps > 1 && !areEnough(shape, centre, steps)) steps--;
  const cells = 2 ** steps;
  const [x, y] = [
    cellOf(centre.longitude, LONGITUDE_MAX, cells),
    cellOf(centre.latitude, LATITUDE_MAX, cells),
  ];
  const order = AROUND.map(([east, north]) =>
    interleave((x + east! + cells) % cells, (y + north! + cells) % cells, steps)
  );
  const size = 4 ** (STEPS - steps);
  return (number) => {
    const rank = order.indexOf(Math.floor(number / size));
    return rank < 0 ? order.length : rank;
  };
}

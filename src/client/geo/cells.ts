// Cells of the sphere: in which one a place lies, and which ones a circle meets. Cells are those of S2, in the text that
// the original's geo client stores. Vectors and limits: docs/internals/clients.md, "Geospatial index".

import { S1Angle, S2Cap, S2Cell, S2CellId, S2LatLng } from "npm:nodes2ts@4.0.2";

/** A place on the earth, in degrees. */
export interface Position {
  readonly longitude: number;
  readonly latitude: number;
}

/** Cells of this level, with edges of about 2 km, are the hash keys of an index: fixed for ever. */
const CELL_LEVEL = 12;
/** What a circle meets only in part is read by cells of this level, with edges of about 150 m. */
const FINE_LEVEL = 16;
const LEAF_LEVEL = 30;
const EARTH_RADIUS_METERS = 6_371_010;
/** Cells of one search: a circle of 75 km. */
const CELLS_MAX = 4096;

/** Which rows of a cell a search reads. */
export interface CellPart {
  /** The cell as text: its face, "/" and twelve digits. */
  readonly cell: string;
  /** First and last digits of what is below it, both included; `undefined` = all of it. */
  readonly ranges: readonly (readonly [first: string, last: string])[] | undefined;
}

/** The smallest cell with a place, as text: the cell of {@link CELL_LEVEL} and the digits below it. */
export function cellOf({ longitude, latitude }: Position): { cell: string; digits: string } {
  const point = S2LatLng.fromDegrees(latitude, longitude).toPoint();
  const path = pathOf(S2CellId.fromPoint(point).id, LEAF_LEVEL);
  const end = path.length - (LEAF_LEVEL - CELL_LEVEL);
  return { cell: path.slice(0, end), digits: path.slice(end) };
}

/** Returns the distance between two positions along the Earth's surface, in metres. */
export function metersBetween(one: Position, other: Position): number {
  const at = ({ longitude, latitude }: Position) => S2LatLng.fromDegrees(latitude, longitude);
  return at(one).getDistance(at(other)).radians * EARTH_RADIUS_METERS;
}

/** What a circle meets; `undefined` if that are more cells than a search reads. */
export function cellsIn(center: Position, radiusMeters: number): CellPart[] | undefined {
  const radians = Math.min(Math.PI, radiusMeters / EARTH_RADIUS_METERS);
  // The last leaf that a circle touches belongs to it, whatever the rounding.
  const angle = S1Angle.radians(radians * (1 + 1e-9) + 1e-12);
  const point = S2LatLng.fromDegrees(center.latitude, center.longitude).toPoint();
  const circle = S2Cap.fromAxisAngle(point, angle);
  // Before anything is looked at: half the cells would take seconds.
  if (circle.area() > CELLS_MAX * S2Cell.averageArea(CELL_LEVEL)) return undefined;
  const parts: CellPart[] = [];
  for (let face = 0; face < 6; face++) collect(S2Cell.fromFace(face), circle, parts);
  return parts;
}

function collect(cell: S2Cell, circle: S2Cap, parts: CellPart[]): void {
  if (!circle.mayIntersectC(cell)) return;
  if (cell.level < CELL_LEVEL) {
    for (const child of cell.subdivide()) collect(child, circle, parts);
    return;
  }
  const path = pathOf(cell.id.id, CELL_LEVEL);
  if (circle.containsC(cell)) {
    parts.push({ cell: path, ranges: undefined });
    return;
  }
  const fine: string[] = [];
  collectFine(cell, circle, fine);
  if (fine.length > 0) parts.push({ cell: path, ranges: joined(fine) });
}

/** Digits below a cell of what the circle meets, in order. */
function collectFine(cell: S2Cell, circle: S2Cap, found: string[]): void {
  if (!circle.mayIntersectC(cell)) return;
  if (cell.level === FINE_LEVEL) {
    found.push(pathOf(cell.id.id, FINE_LEVEL).slice(-(FINE_LEVEL - CELL_LEVEL)));
    return;
  }
  for (const child of cell.subdivide()) collectFine(child, circle, found);
}

/** Neighbours in the order of digits become one range. */
function joined(digits: string[]): [string, string][] {
  const ranges: [string, string][] = [];
  for (const each of digits.sort()) {
    const last = ranges.at(-1);
    if (last !== undefined && parseInt(last[1], 4) + 1 === parseInt(each, 4)) last[1] = each;
    else ranges.push([each, each]);
  }
  return ranges;
}

/** The face, "/" and a digit from 0 to 3 for each level. */
function pathOf(id: bigint, level: number): string {
  const face = BigInt.asUintN(64, id) >> 61n;
  const position = (BigInt.asUintN(61, id) >> 1n).toString(4).padStart(LEAF_LEVEL, "0");
  return `${face}/${position.slice(0, level)}`;
}

// The rows of an index of places, and the text in which the table of data keeps a position. Formats: docs/internals/clients.md, "Geospatial index".

import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { decodeKey, encodeKey, type RowKey } from "../../schema/key_format.ts";
import { cellOf, type Position } from "./cells.ts";

/** Where a position stands in a value: fields of text between "|", counted from 0. */
export interface PositionFields {
  /** @default 4 */
  readonly longitude: number;
  /** @default 5 */
  readonly latitude: number;
}

const LATITUDE_MAX = 90;
const LONGITUDE_MAX = 180;
const DECIMALS = 6;
const DIGITS = 18;
const MARK = 0x67;
const HEAD_BYTES = 10;

/** @throws {StoreError} If it is none on this earth. */
export function checkPosition({ longitude, latitude }: Position): void {
  checkDegrees("longitude", longitude, LONGITUDE_MAX);
  checkDegrees("latitude", latitude, LATITUDE_MAX);
}

function checkDegrees(name: string, degrees: unknown, max: number): void {
  if (typeof degrees === "number" && Math.abs(degrees) <= max) return;
  throw new StoreError(
    Err.INVALID_ARGUMENT,
    `"${degrees}" is not a ${name}: expected degrees from -${max} to ${max}`,
  );
}

/** The position that a value has. @throws {StoreError} If it has none. */
export function positionIn(value: Uint8Array, fields: PositionFields): Position {
  const texts = fromUtf8(value).split("|");
  const read = (name: keyof PositionFields) => {
    const text = texts[fields[name]];
    if (text === undefined || text.trim() === "") {
      const detail = `The value has no ${name}: expected it in field ${fields[name]} (from 0) of ` +
        `text with "|" between fields`;
      throw new StoreError(Err.INVALID_ARGUMENT, detail);
    }
    const degrees = Number(text);
    return Number.isNaN(degrees) ? text as unknown as number : degrees;
  };
  const position = { longitude: read("longitude"), latitude: read("latitude") };
  checkPosition(position);
  return position;
}

/** A value that has nothing but a position. */
export function valueAt(position: Position, fields: PositionFields): Uint8Array {
  checkPosition(position);
  const texts: string[] = Array(Math.max(fields.longitude, fields.latitude) + 1).fill("");
  texts[fields.longitude] = position.longitude.toFixed(DECIMALS);
  texts[fields.latitude] = position.latitude.toFixed(DECIMALS);
  return utf8(texts.join("|"));
}

/** Key of the index's row for a row of the data at a position. */
export function indexKeyOf(position: Position, { hashKey, sortKey }: RowKey): RowKey {
  const { cell, digits } = cellOf(position);
  const own = encodeKey(hashKey, sortKey);
  return { hashKey: utf8(cell), sortKey: concatBytes([utf8(`${digits}:`), own]) };
}

/** Where in its cell a row of the index is. */
export function digitsIn(sortKey: Uint8Array): string {
  return fromUtf8(sortKey.subarray(0, DIGITS));
}

/** The row of the data that a sort key of the index names; `undefined` if it names none. */
export function dataKeyIn(sortKey: Uint8Array): RowKey | undefined {
  const own = sortKey.subarray(DIGITS + 1);
  if (sortKey[DIGITS] !== 0x3a || own.length < 2) return undefined;
  return 2 + own[0]! * 256 + own[1]! > own.length ? undefined : decodeKey(own);
}

/** Value of an index's row: a version, so that only what is known is ended, and a copy of the data. */
export function indexValue(version: bigint, copy: Uint8Array): Uint8Array {
  const head = new Uint8Array(HEAD_BYTES);
  head.set([0xff, MARK]);
  new DataView(head.buffer).setBigUint64(2, version);
  return concatBytes([head, copy]);
}

/** A row without a head is of the original's client: version 0. */
export function readIndexValue(value: Uint8Array): { version: bigint; copy: Uint8Array } {
  const isOurs = value.length >= HEAD_BYTES && value[0] === 0xff && value[1] === MARK;
  if (!isOurs) return { version: 0n, copy: value };
  const view = new DataView(value.buffer, value.byteOffset);
  return { version: view.getBigUint64(2), copy: value.subarray(HEAD_BYTES) };
}

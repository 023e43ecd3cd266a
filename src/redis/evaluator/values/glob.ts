// Patterns of Redis: `*`, `?`, `[a-c]`, `[^a]` and `\` in front of what stands for itself. Invariant: a pattern takes time
// in proportion to the text times its own length at most, whatever stars are in it, and is not long.

import { Refusal } from "./reply.ts";

/** Names of keys may be longer; who looks for one of those asks for it. */
const PATTERN_BYTES_MAX = 4096;
const STAR = 0x2a;
const ANY = 0x3f;
const OPEN = 0x5b;
const CLOSE = 0x5d;
const NOT = 0x5e;
const RANGE = 0x2d;
const ESCAPE = 0x5c;

/** One place of a pattern that is no star: the bytes that fit. */
type Place = (byte: number) => boolean;

function lower(byte: number): number {
  return byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte;
}

/** Reads the class behind a "[". @returns The place behind it. */
function readClass(pattern: Uint8Array, from: number, isFolded: boolean): [Place, number] {
  let at = from;
  const isNot = pattern[at] === NOT;
  if (isNot) at++;
  const ranges: [number, number][] = [];
  while (at < pattern.length && pattern[at] !== CLOSE) {
    if (pattern[at] === ESCAPE && at + 1 < pattern.length) at++;
    const first = pattern[at]!;
    let last = first;
    if (pattern[at + 1] === RANGE && at + 2 < pattern.length) {
      last = pattern[at + 2]!;
      at += 2;
    }
    const fold = isFolded ? lower : (byte: number) => byte;
    ranges.push([Math.min(fold(first), fold(last)), Math.max(fold(first), fold(last))]);
    at++;
  }
  return [(byte) => ranges.some(([low, high]) => byte >= low && byte <= high) !== isNot, at + 1];
}

/** Compiles a pattern. @param isFolded Capital letters are small ones. @throws {Refusal} If it is too long */
export function globOf(pattern: Uint8Array, isFolded = false): (text: Uint8Array) => boolean {
  if (pattern.length > PATTERN_BYTES_MAX) {
    throw new Refusal(`ERR a pattern has at most ${PATTERN_BYTES_MAX} bytes`);
  }
  const places: (Place | undefined)[] = [];
  for (let at = 0; at < pattern.length;) {
    const byte = pattern[at++]!;
    if (byte === STAR) {
      if (places.length === 0 || places.at(-1) !== undefined) places.push(undefined);
    } else if (byte === ANY) places.push(() => true);
    else if (byte === OPEN) {
      const [place, next] = readClass(pattern, at, isFolded);
      places.push(place);
      at = next;
    } else {
      const own = byte === ESCAPE && at < pattern.length ? pattern[at++]! : byte;
      const wanted = isFolded ? lower(own) : own;
      places.push((other) => other === wanted);
    }
  }
  return (text) => fits(places, text, isFolded);
}

/** After a mismatch only the last star takes one byte more: those before it need not. */
function fits(
  places: readonly (Place | undefined)[],
  text: Uint8Array,
  isFolded: boolean,
): boolean {
  let [place, at, star, starAt] = [0, 0, -1, 0];
  while (at < text.length) {
    const byte = isFolded ? lower(text[at]!) : text[at]!;
    if (place < places.length && places[place] === undefined) {
      star = place++;
      starAt = at;
    } else if (place < places.length && places[place]!(byte)) {
      place++;
      at++;
    } else if (star >= 0) {
      place = star + 1;
      at = ++starAt;
    } else return false;
  }
  while (place < places.length && places[place] === undefined) place++;
  return place === places.length;
}

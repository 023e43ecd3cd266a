// How long a row has to live, for people and for writing it once more.

import {
  EPOCH_2016_SECONDS,
  nextSecondSince2016,
  secondsSince2016,
} from "../../src/schema/value_format.ts";

/** The longest life that a write can be given; what lives longer is written as for ever. */
const LIFE_MAX = 0x7fffffff;

/** Life left of a row in seconds, as writes take it: a copy made at once ends when the row does. 0 = for ever. */
export function lifeLeft(expireTs: number, nowMs = Date.now()): number {
  const left = expireTs - nextSecondSince2016(nowMs);
  return expireTs === 0 || left > LIFE_MAX ? 0 : Math.max(1, left);
}

/** The moment at which a row ends, Unix seconds; 0 = never. */
export function endOf(expireTs: number): number {
  return lifeLeft(expireTs) === 0 ? 0 : expireTs + EPOCH_2016_SECONDS;
}

/** Life left until a moment in Unix seconds; `undefined` if that has passed. */
export function lifeUntil(moment: number, nowMs: number): number | undefined {
  const expireTs = moment - EPOCH_2016_SECONDS;
  return expireTs <= secondsSince2016(nowMs) ? undefined : lifeLeft(expireTs, nowMs);
}

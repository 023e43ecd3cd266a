// Moments at which keys end, as commands name them: seconds or milliseconds, from now or since 1970.

import { Refusal } from "./reply.ts";
import { SYNTAX_ERROR } from "./arguments.ts";
import { int64Arg } from "./numbers.ts";

const INT64_MAX = 2n ** 63n - 1n;

/** How a word says when: its unit in ms, and whether it counts from now. */
interface Clock {
  readonly unit: bigint;
  readonly isFromNow: boolean;
}

export const CLOCKS: Readonly<Record<string, Clock>> = {
  EX: { unit: 1000n, isFromNow: true },
  PX: { unit: 1n, isFromNow: true },
  EXAT: { unit: 1000n, isFromNow: false },
  PXAT: { unit: 1n, isFromNow: false },
};

/** Whether a word is followed by a moment. */
export function isClock(word: string): boolean {
  return Object.hasOwn(CLOCKS, word);
}

/** Unix ms. @throws {Refusal} If it is out of range */
export function momentOf(
  { nowMs }: { readonly nowMs: number },
  clock: Clock,
  time: bigint,
  name: string,
): number {
  const ms = time * clock.unit;
  if (ms > INT64_MAX || ms < -INT64_MAX) throw invalid(name);
  const moment = ms + (clock.isFromNow ? BigInt(Math.floor(nowMs)) : 0n);
  if (moment > INT64_MAX || moment < -INT64_MAX) throw invalid(name);
  return Number(moment);
}

function invalid(name: string): Refusal {
  return new Refusal(`ERR invalid expire time in '${name}' command`);
}

/**
 * The end that an option of a command which stores a value names, Unix ms.
 *
 * @param word One of those that {@link isClock} knows.
 * @throws {Refusal}
 */
export function endArg(
  { nowMs }: { readonly nowMs: number },
  word: string,
  time: Uint8Array | undefined,
  name: string,
): number {
  if (time === undefined) throw new Refusal(SYNTAX_ERROR);
  const value = int64Arg(time);
  if (value <= 0n) throw invalid(name);
  return momentOf({ nowMs }, CLOCKS[word]!, value, name);
}

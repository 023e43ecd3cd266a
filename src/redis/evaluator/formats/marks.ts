// The mark that a large write puts around the head of a key: a hold, which delays writes, or an unfinished edit, which delays all
// commands. docs/internals/redis-large-writes.md.

import { concatBytes } from "../../../base/bytes.ts";
import { getBigU64BE, getU32BE, putBigU64BE, putU32BE } from "../../../base/integers.ts";

/** Earlier builds take it for a list of a later version. */
const PREFIX = [0xff, 0x6c, 0x7f] as const;
const FIXED_BYTES = 31;

/** How long a hold delays writes unless it is renewed. */
export const HOLD_MS = 10_000;

export interface Mark {
  /** Identifies the large write. */
  readonly id: bigint;
  /** When the hold expires, or when the edit was committed, in Unix ms. */
  readonly timeMs: number;
  /** The encoded command and its progress; empty for a hold. */
  readonly edit: Uint8Array;
}

/** A command has to wait for a large write. None of the commands of its transaction is executed. */
export class KeyBusy extends Error {
  override readonly name = "KeyBusy";

  /** @param editedKey The key, if it has an unfinished edit. */
  constructor(readonly editedKey?: Uint8Array) {
    super("A large command is changing or copying the key");
  }
}

/** Splits the value of a head row; `undefined` if it has no mark. */
export function markOf(stored: Uint8Array): (Mark & { readonly plain: Uint8Array }) | undefined {
  if (stored[2] !== PREFIX[2] || stored[1] !== PREFIX[1] || stored[0] !== PREFIX[0]) {
    return undefined;
  }
  const end = FIXED_BYTES + getU32BE(stored, 27);
  // A mark never contains another one.
  if (!(end < stored.length) || stored[end + 2] === PREFIX[2]) return undefined;
  return {
    id: getBigU64BE(stored, 11),
    timeMs: Number(getBigU64BE(stored, 19)),
    edit: stored.subarray(FIXED_BYTES, end),
    plain: stored.subarray(end),
  };
}

/** @param plain The head of a key with member rows. */
export function withMark(plain: Uint8Array, { id, timeMs, edit }: Mark): Uint8Array {
  const fixed = new Uint8Array(FIXED_BYTES);
  fixed.set(PREFIX);
  // A held key keeps its expiry time, and an edited one has none (E4).
  if (edit.length === 0) fixed.set(plain.subarray(3, 11), 3);
  putBigU64BE(fixed, 11, id);
  putBigU64BE(fixed, 19, BigInt(timeMs));
  putU32BE(fixed, 27, edit.length);
  return concatBytes([fixed, edit, plain]);
}

/** Whether a hold still delays writes. One that was written by a clock far ahead does not. */
export function isHolding({ timeMs }: Mark, nowMs: number): boolean {
  return nowMs < timeMs && timeMs <= nowMs + 2 * HOLD_MS;
}

/** E1. @param stored The value of a key's head row. @throws {KeyBusy} */
export function refuseEdited(stored: Uint8Array, name: Uint8Array): void {
  if (markOf(stored)?.edit.length) throw new KeyBusy(name);
}

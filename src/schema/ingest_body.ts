// The body of INGEST, the mutation with which all members of a partition take in tables from outside (docs/internals/replication.md,
// §20). Invariant: it is no whole body for a program that does not know it. Such a one would pass over rows that others
// have; so it condemns its replica instead, which learns anew.

import { concatBytes } from "../base/bytes.ts";
import type { Decree } from "../base/ids.ts";
import { decode, encode } from "./codec/codec.ts";
import { bool, struct, u53 } from "./codec/field.ts";

/** What members take in. */
export interface Ingest {
  /** Its number; each start of a load has one that was never used before. */
  readonly load: number;
  /** The partition has nothing but these rows then. */
  readonly replace: boolean;
}

/** The last load that a partition has taken in, and where; 0 = none. */
export interface Ingested {
  readonly load: number;
  readonly decree: Decree;
}

/** No load was ever taken in. */
export const NOTHING_INGESTED: Ingested = { load: 0, decree: 0 };

/** No session records, then an operation whose key would be 2 GiB long. */
const MARK = new Uint8Array([0x00, 0xff, 0xff, 0xff, 0xff, 0x0f]);

const record = struct({ load: u53, replace: bool });

/** @param room Bytes left free in front of it, for the mutation's head. */
export function encodeIngest(ingest: Ingest, room: number): Uint8Array {
  return concatBytes([new Uint8Array(room), MARK, encode(record, ingest)]);
}

/** What a body says if it is that of INGEST; `undefined` for every other. */
export function ingestIn(body: Uint8Array): Ingest | undefined {
  if (body.length <= MARK.length || body[0] !== MARK[0] || body[5] !== MARK[5]) return undefined;
  for (let i = 1; i < 5; i++) if (body[i] !== MARK[i]) return undefined;
  try {
    return decode(record, body.subarray(MARK.length), "ingest");
  } catch {
    // Of a newer program, or damaged: applying it condemns the replica.
    return undefined;
  }
}

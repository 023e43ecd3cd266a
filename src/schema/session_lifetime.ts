// How long client sessions last, and the record that ends one. docs/internals/replication.md, "Exactly once" (§16.8).

import { Err } from "../base/errors.ts";
import type { SessionRecord } from "./mutation_body.ts";

/** A retry gets the first result for at least this long, ms. */
export const RETRY_WINDOW_MS = 600_000;
/** A client starts no write in a session that has been idle for this long, ms. */
export const SESSION_RENEWAL_MS = 300_000;
/** A session may expire after this idle time, which leaves a whole retry window to a write whose first attempt was lost, ms. */
export const SESSION_IDLE_MS: number = SESSION_RENEWAL_MS + RETRY_WINDOW_MS;

/** The `answeredBelow` that confirms every sequence, so that the session accepts no further write. */
export const ALL_ANSWERED: number = Number.MAX_SAFE_INTEGER;

/** Ends a session. A build without session expiry keeps the empty session, and also refuses all of its writes. */
export function endRecord(session: number): SessionRecord {
  return {
    session,
    sequence: ALL_ANSWERED - 1,
    answeredBelow: ALL_ANSWERED,
    error: Err.OK,
    result: undefined,
    fingerprint: 0,
  };
}

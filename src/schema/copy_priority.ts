// The one order of priority for bringing replicas up to date. The meta leader assigns it and shares out each server's places
// by it, and replica servers share their bandwidth by it. docs/reference/rebalancing.md, "Priorities".

import { type Of, str, struct, u32 } from "./codec/field.ts";

/** A lower number goes first. The numbers are on the wire. */
export const CopyPriority = {
  /** The learner needs only the log. */
  CATCH_UP: 0,
  /** The partition accepts no writes, or has a single copy. */
  ENDANGERED: 1,
  /** The partition lacks a replica. This also applies if no priority was assigned. */
  REPAIR: 2,
  /** The partition is fully replicated. */
  MOVE: 3,
} as const;

/** What the meta leader tells a learner, through its primary. */
export const copyOrder = struct({
  /** A {@link CopyPriority}. */
  priority: u32,
  /** The member that leaves when a move is complete, or "". The learner reports it, so that a new leader can finish the move. */
  replaces: str,
});
export type CopyOrder = Of<typeof copyOrder>;

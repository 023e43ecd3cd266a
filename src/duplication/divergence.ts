// Decides why a target holds a position that is not in its source's log: the source has lost writes, or a clone of the source has
// written there. Invariant: only positive evidence counts as a clone, so a real loss recovers without an operator.
// docs/internals/duplication.md, "Clones of a master".

import type { DupPosition } from "../schema/messages/dup_rpc.ts";

/** What a primary knows about a target whose position it cannot find in its log. */
export interface DivergenceFacts {
  readonly position: DupPosition;
  /** The log has another mutation there, or ends before it. Otherwise that part of the log has been deleted. */
  readonly isForeign: boolean;
  /** The target has reported a position of this history to this primary before. */
  readonly hasAgreed: boolean;
  /** The timestamp of the last applied mutation when this primary began to ship, in microseconds. */
  readonly ledUs: number;
  /** The target was told that a position is lost, although this log has it and nothing later was confirmed. */
  readonly hasLostPosition: boolean;
}

/** Whether another writer with the source's identity has moved the target. */
export function isClonesWork(facts: DivergenceFacts): boolean {
  // A lost history was written before this primary began, and was at the target before the two agreed.
  const isLater = facts.isForeign && facts.hasAgreed && facts.position.timestampUs > facts.ledUs;
  return isLater || facts.hasLostPosition;
}

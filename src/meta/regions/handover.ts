// How the right to write a table goes over to another cluster, step by step. Pure. Each step is stored before it is taken,
// so that a new leader goes on where the last one was. Invariants: a term is one cluster's to give, so that two never mean
// different things; once the other cluster was asked to lead this one does not go back by itself, because it may lead already.
// Rules: docs/internals/duplication.md, "Switching the master".

import { CLUSTER_ID_MAX, type DupRole } from "../../schema/dup_records.ts";

/** Terms of a cluster are equal modulo this. */
const STRIDE = CLUSTER_ID_MAX + 1;
/** So long no client may write while the other cluster catches up, ms: then everything is as before. */
export const HAND_OVER_MS = 10_000;

/** The next term that a cluster may give, above all that are known. */
export function termAbove(known: number, cluster: number): number {
  return (Math.floor(known / STRIDE) + 1) * STRIDE + cluster;
}

/** A term as people count it. */
export function decisionOf(term: number): number {
  return Math.floor(term / STRIDE);
}

/** What is to be done next. */
export type HandoverStep =
  /** Have the role in the logs of all partitions, so that no client writes any more. */
  | "spread"
  /** The other cluster does not have everything yet. */
  | "wait"
  /** Store that it will be asked to lead: {@link asking}. */
  | "decide"
  | "ask"
  /** Store that it leads: {@link ended}. */
  | "end"
  /** Lead again: {@link back}. */
  | "back";

/** How far it is. */
export interface HandoverFacts {
  /** All partitions have the role in their logs. */
  readonly isSpread: boolean;
  /** The other cluster has everything that was written before. */
  readonly isThrough: boolean;
  /** Since the first step, ms. */
  readonly ageMs: number;
  /** The other cluster has said that it leads. */
  readonly isLed: boolean;
}

/** The first step: no client writes the table from now on. */
export function handing(role: DupRole, to: number): DupRole {
  return { ...role, term: termAbove(role.term, role.self), next: [to] };
}

/** Whether a role is on its way to another cluster, from this one. */
export function isHanding({ next }: DupRole): boolean {
  return next !== undefined;
}

export function nextStep(
  { self, masters }: DupRole,
  { isSpread, isThrough, ageMs, isLed }: HandoverFacts,
): HandoverStep {
  if (!masters.includes(self)) return isLed ? "end" : "ask";
  if (isSpread && isThrough) return "decide";
  if (ageMs >= HAND_OVER_MS) return "back";
  return isSpread ? "wait" : "spread";
}

/** The other cluster is asked from now on. */
export function asking(role: DupRole): DupRole {
  return { ...role, masters: role.next! };
}

/** The other cluster leads. */
export function ended({ term, self, next }: DupRole): DupRole {
  return { term, self, masters: next! };
}

/** This cluster leads again; no other did. */
export function back({ term, self, masters }: DupRole): DupRole {
  return { term: termAbove(term, self), self, masters };
}

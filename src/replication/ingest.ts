// Tables from outside become rows of a partition, on all members at one decree. Invariants: a member logs INGEST only if it
// has the part that it names, whole and durable; a load is taken in once; no mutation is formed between INGEST and the
// moment when its rows can be read. Rules: docs/internals/replication.md, "§20 Bulk load" (§20).

import { type Ingest, ingestIn } from "../schema/ingest_body.ts";
import type { GroupCheckReplyMessage } from "../schema/messages/replica_rpc.ts";
import type { Mutation } from "../schema/mutation.ts";
import { answerCheck, groupCheck } from "./group_check.ts";
import { prepareIngest } from "./primary.ts";
import { joiningLearners, minMembers, type ReplicaState } from "./state.ts";

/** Meta asks for a load again before this is over, ms. */
const DRAIN_MS = 1000;

/** The driver has a part ready, or has removed it. */
export function onPartReady(s: ReplicaState, load: number): void {
  s.part = load;
  if (s.status === "secondary") answerCheck(s, s.primaryNode, 0);
}

/** What a member says of its part. */
export function hearPart(s: ReplicaState, reply: GroupCheckReplyMessage): void {
  const { partReady: load, incarnation } = reply;
  s.primary!.parts.set(reply.from, { load, incarnation });
}

/** Meta wants a load taken in, and asks again until it is. */
export function onIngest(s: ReplicaState, ingest: Ingest): void {
  const { primary, sessions } = s;
  if (s.status !== "primary" || primary === undefined) return;
  // An INGEST of an earlier reign may be in the tail: first its outcome must be known.
  if (s.applied < Math.max(primary.readableFrom, primary.ingest)) return;
  if (sessions.ingested.load === ingest.load || s.part !== ingest.load || !isCalm(s)) return;
  if (s.translator.isSettled === false) {
    primary.drainsUntil = s.now + DRAIN_MS;
    return;
  }
  const late = [...primary.secondaries.keys()].filter((node) => {
    const said = primary.parts.get(node);
    // What its last process said is void (§12.2).
    return said?.load !== ingest.load || said.incarnation !== s.incarnations.get(node);
  });
  if (late.length === 0) return prepareIngest(s, ingest);
  for (const node of late) groupCheck(s, node);
}

/** Whether nothing else goes on that INGEST would disturb: learners would have to begin anew. */
function isCalm(s: ReplicaState): boolean {
  const { split, handOverSince, fullMembers, secondaries } = s.primary!;
  const isBusy = split !== undefined || s.hold !== undefined || handOverSince !== undefined ||
    joiningLearners(s).length > 0;
  const isIll = s.damage !== undefined || s.readOnly || s.diskFull || fullMembers.size > 0;
  return !isBusy && !isIll && !s.closing && secondaries.size + 1 >= minMembers(s);
}

/** Whether a member may log a mutation: INGEST only with its part, or if it has logged the same before. */
export function mayLog(s: ReplicaState, mutation: Mutation, held: Mutation | undefined): boolean {
  const ingest = ingestIn(mutation.body);
  if (ingest === undefined || ingest.load === s.part) return true;
  return held !== undefined && ingestIn(held.body)?.load === ingest.load;
}

/** Whether INGEST is held that is not applied: it may still be dropped, or not have happened here. */
export function isTakingIn({ list, applied }: ReplicaState): boolean {
  return list.heldAbove(applied).some((decree) => {
    return ingestIn(list.get(decree)!.mutation.body) !== undefined;
  });
}

// A partition becomes two: how its primary brings all members to hold the child as of one decree, and what a member does
// when it is asked to. Invariants: meta is asked to register a child only when every member holds it durably; the
// primary forms no mutation between the decree of the cut and the answer; a cut holds writes back for `splitPauseMs` at
// most. Rules: docs/internals/replication.md, "Split" (§18).

import { Err } from "../base/errors.ts";
import { type Decree, indexOf } from "../base/ids.ts";
import type { GroupCheckMessage, GroupCheckReplyMessage } from "../schema/messages/replica_rpc.ts";
import { failQueue, followCommit } from "./execution.ts";
import { answerCheck, groupCheck } from "./group_check.ts";
import type { ReplicaEvent, WriteRequest } from "./io.ts";
import { formMutations } from "./primary.ts";
import { reconfigure } from "./standing.ts";
import { note, type ReplicaState } from "./state.ts";

/** Cuts of one ballot have names above ballot * this. */
const CUTS_PER_BALLOT = 1 << 20;
/** The first timeout for linking all SST files, during which writes continue. It grows with each retry, because a file system without hard links has to copy them. */
const PREPARE_MS = 60_000;
/** New locks are refused for at most this long while a split waits for those that it would divide, ms. */
const DRAIN_MS_MAX = 3000;
/** The refusal outlasts the interval between two ticks, ms. */
const DRAIN_STEP_MS = 200;
/** Pause after the first cut that was given up, ms; it doubles. */
const RETRY_MS_MIN = 1000;
const RETRY_MS_MAX = 60_000;

/** Meta wants the partition to become two, each with the own count `count`. Repeated until it has happened. */
export function onSplitProposal(s: ReplicaState, count: number): void {
  const { primary } = s;
  if (s.status !== "primary" || primary === undefined || primary.split !== undefined) return;
  const isBusy = s.learners.size > 0 || s.applied < primary.ingest ||
    primary.handOverSince !== undefined || s.closing;
  const isIll = s.damage !== undefined || s.readOnly || s.diskFull || primary.fullMembers.size > 0;
  if (count <= s.count || isBusy || isIll || s.now < s.splitRetryAt) return;
  primary.split = {
    count,
    cut: 0,
    phase: "preparing",
    decree: 0,
    ready: new Set(),
    since: s.now,
    askedAt: s.now,
  };
  nextCut(s, 0);
}

/** Asks all members, this one too, for a cut. @param decree 0 = make ready what can be made ready now. */
function nextCut(s: ReplicaState, decree: Decree): void {
  const split = s.primary!.split!;
  s.cutCounter = Math.max(s.cutCounter, s.ballot * CUTS_PER_BALLOT) + 1;
  split.cut = s.cutCounter;
  split.decree = decree;
  split.ready.clear();
  split.askedAt = s.now;
  takeCut(s, split.cut, split.count, decree);
  groupCheck(s);
}

/** A primary goes on with its split: called when something was applied, and with every tick. */
export function continueSplit(s: ReplicaState): void {
  const split = s.primary?.split;
  if (split === undefined) return;
  const prepareMs = PREPARE_MS * (1 + s.splitRetryMs / RETRY_MS_MIN);
  const limitMs = split.phase === "preparing" ? prepareMs : s.settings.splitPauseMs;
  if (s.now - split.since > limitMs) {
    const advice = split.phase === "preparing" ? "" : "; if this repeats, raise split-pause";
    return giveUp(s, waitingFor(s) + advice);
  }
  if (split.phase === "holding") {
    if (s.applied < s.list.maxPrepared) return;
    split.phase = "cutting";
    return nextCut(s, s.list.maxPrepared);
  }
  if (!isReady(s)) return;
  if (split.phase === "preparing") {
    if (waitsForLocks(s)) return;
    split.phase = "holding";
    split.since = s.now;
    return continueSplit(s);
  }
  note(s, "split", { heldMs: Math.round(s.now - split.since), decree: split.decree });
  reconfigure(s, "SPLIT", s.self, {
    ...s.config,
    ballot: s.config.ballot + 1,
    count: split.count,
  });
}

/** A lock on several hash keys must not be divided. No mutation is formed after this check, so none can appear before the cut. */
function waitsForLocks(s: ReplicaState): boolean {
  const primary = s.primary!;
  // The locks of earlier primaries are known only after reconciliation.
  if (s.applied < primary.readableFrom) return true;
  if (s.translator.isDivisible !== false) return false;
  const since = primary.split!.drainsSince ??= s.now;
  if (s.now - since > DRAIN_MS_MAX) giveUp(s, "a transaction did not finish in time");
  else primary.drainsUntil = Math.max(primary.drainsUntil, s.now + DRAIN_STEP_MS);
  return true;
}

function isReady({ cut, primary }: ReplicaState): boolean {
  const { split, secondaries } = primary!;
  return cut?.isReady === true && split!.ready.size === secondaries.size;
}

function waitingFor({ cut, primary }: ReplicaState): string {
  const { split, secondaries } = primary!;
  const late = [...secondaries.keys()].filter((node) => !split!.ready.has(node));
  if (cut?.isReady !== true) late.push("this server");
  if (late.length === 0) return "the last response arrived too late";
  return `no response in time from ${late.join(", ")}`;
}

/** Asks again those who have not answered: nothing hangs on one message. */
export function tickSplit(s: ReplicaState): void {
  startCut(s);
  const split = s.primary?.split;
  if (split === undefined) return;
  continueSplit(s);
  if (s.primary?.split !== split) return;
  for (const node of s.primary.secondaries.keys()) {
    if (!split.ready.has(node) && s.now > split.askedAt) groupCheck(s, node);
  }
  split.askedAt = s.now;
}

/** The cut comes to nothing: writes go on, and meta's next proposal after a pause begins anew. */
function giveUp(s: ReplicaState, reason: string): void {
  const { primary } = s;
  if (primary?.split === undefined) return;
  note(s, "split", { givenUp: reason, phase: primary.split.phase });
  primary.split = undefined;
  s.splitRetryMs = Math.min(RETRY_MS_MAX, Math.max(RETRY_MS_MIN, 2 * s.splitRetryMs));
  s.splitRetryAt = s.now + s.splitRetryMs;
  s.splitProblem = reason;
  dropCut(s);
  groupCheck(s);
  formMutations(s);
}

/** What a member says of its cut. */
export function onCutReply(s: ReplicaState, reply: GroupCheckReplyMessage): void {
  const split = s.primary?.split;
  if (split === undefined || !s.primary!.secondaries.has(reply.from)) return;
  if (reply.cutProblem !== "") return giveUp(s, `${reply.from}: ${reply.cutProblem}`);
  if (reply.cutReady !== split.cut) return;
  split.ready.add(reply.from);
  continueSplit(s);
}

// ---- every member ---------------------------------------------------------------------------------------------------

/**
 * What the primary's group check says of a cut. Messages may be late: a member that has said that it holds the child keeps it
 * until a newer cut, a newer mutation or another ballot proves that this one came to nothing.
 */
export function followCut(s: ReplicaState, message: GroupCheckMessage): void {
  const isPromised = s.cut?.isReady === true && s.cut.decree !== 0;
  if (message.cut === 0 && !isPromised) return dropCut(s);
  if (message.cut <= (s.cut?.name ?? 0)) return;
  takeCut(s, message.cut, message.cutCount, message.cutDecree);
}

/** A mutation above the cut is in the log: its primary has given the cut up. */
export function passCut(s: ReplicaState, decree: Decree): void {
  if (s.cut !== undefined && s.cut.decree !== 0 && decree > s.cut.decree) dropCut(s);
}

function takeCut(s: ReplicaState, name: number, count: number, decree: Decree): void {
  s.cut = { name, count, decree, isAsked: false, isReady: false, problem: "" };
  startCut(s);
}

/** Makes the cut as soon as exactly what it shall hold is applied. */
export function startCut(s: ReplicaState): void {
  const { cut } = s;
  if (cut === undefined || cut.isAsked) return;
  if (cut.decree !== 0) {
    if (s.applied < cut.decree) return void followCommit(s, true);
    if (s.applied > cut.decree) return fail(s, `has applied ${s.applied}, asked for ${cut.decree}`);
  }
  cut.isAsked = true;
  s.out.push({
    kind: "cutChild",
    cut: cut.name,
    count: cut.count,
    decree: cut.decree,
    ballot: s.ballot,
    sessions: cut.decree === 0 ? new Uint8Array(0) : s.sessions.image(),
  });
}

/** The driver has made a cut, or cannot. */
export function onChildCut(
  s: ReplicaState,
  { cut, problem }: Extract<ReplicaEvent, { kind: "childCut" }>,
): void {
  if (s.cut?.name !== cut) return;
  if (problem !== "") return fail(s, problem);
  s.cut.isReady = true;
  if (s.status === "primary") continueSplit(s);
  else if (s.status === "secondary") answerCheck(s, s.primaryNode, 0);
}

function fail(s: ReplicaState, problem: string): void {
  if (s.status === "primary") return giveUp(s, `this server: ${problem}`);
  s.cut!.problem = problem;
  if (s.status === "secondary") answerCheck(s, s.primaryNode, 0);
}

/** The cut is not wanted any more. */
function dropCut(s: ReplicaState): void {
  if (s.cut === undefined) return;
  s.cut = undefined;
  s.out.push({ kind: "dropChild" });
}

/**
 * The own count of the present ballot is known: whether a child that was cut is born or goes is decided by it. Writes that
 * wait and belong to the child are refused as not done.
 *
 * @param count 0 = as before.
 */
export function learnCount(s: ReplicaState, count: number): void {
  s.countBallot = s.ballot;
  s.splitProblem = "";
  const isSplit = count !== 0 && count !== s.count;
  if (!isSplit) {
    dropCut(s);
    s.out.push({ kind: "count", count: s.count, isSplit: false });
    return;
  }
  if (s.count !== 0) note(s, "split", { count, before: s.count, ballot: s.ballot });
  s.splitDecree = s.list.maxPrepared;
  s.count = count;
  s.cut = undefined;
  s.splitRetryMs = 0;
  s.out.push({ kind: "count", count, isSplit: s.splitDecree > 0 });
  const index = indexOf(s.partition);
  const { traits } = s.translator;
  // Who opens a session may mean one with the child.
  const isUnsure = ({ op }: WriteRequest) =>
    traits.opensSession(op) || !traits.belongsTo(op, index, count);
  failQueue(s, Err.PARENT_PARTITION_MISUSED, isUnsure);
}

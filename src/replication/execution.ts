// From the commit point to the engine: committing what is logged, applying what is committed, answering who
// waits, taking checkpoints. The same for every role. Rules: docs/internals/replication.md, "Commit propagation" and "Durable decree" (§15).

import { Err } from "../base/errors.ts";
import { type Decree, indexOf, type NodeId, type PartitionId, tableOf } from "../base/ids.ts";
import { Prng, spread } from "../base/prng.ts";
import { type Ingest, ingestIn } from "../schema/ingest_body.ts";
import { holdsMark } from "../schema/log_hold.ts";
import type { Mutation } from "../schema/mutation.ts";
import type { MutationTimes, ReplicaEvent, WriteRequest } from "./io.ts";
import { onHoldsSaved } from "./log_holds/kept_holds.ts";
import type { PendingReply } from "./window/prepare_list.ts";
import { isLagging, note, type ReplicaState } from "./state.ts";

/** One apply is at most this long, so that it never holds up a read for more than a few ms. */
const APPLY_BYTES_MAX = 512 * 1024;
const APPLY_MUTATIONS_MAX = 256;

/**
 * A secondary waits for so many committed mutations, or bytes, or the next tick, before it applies: no client waits for
 * its engine, and one engine batch costs a thread hop whatever its size.
 */
const LAZY_MUTATIONS = 32;
const LAZY_BYTES = 256 * 1024;

/**
 * The cache keeps this part of its bytes until a learner lags: a learner begins with the log or an image, and needs
 * the cache only for what was written during the last round.
 */
const CACHE_SHARE = 1 / 4;

/**
 * Follows the primary's commit point as far as the own log goes.
 *
 * @param now Apply what is committed even if a larger batch may come.
 * @returns False if a committed decree is missing, which condemns a member (§6).
 */
export function followCommit(s: ReplicaState, now = false): boolean {
  while (s.list.committed < s.commitTarget) {
    const entry = s.list.get(s.list.committed + 1);
    if (entry === undefined && s.status === "secondary") return false;
    // A learner that is not sent prepares any more applies what it has all the same: only then it says so.
    if (entry === undefined || !entry.logged) break;
    s.unappliedBytes += s.list.commitNext().encoded.length;
  }
  const mayWait = s.status === "secondary" && !now && s.unappliedBytes < LAZY_BYTES &&
    s.list.committed - s.applied < LAZY_MUTATIONS;
  if (!mayWait) startApply(s);
  return true;
}

/** Hands the next committed mutations to the engine, unless it is busy. */
export function startApply(s: ReplicaState): void {
  if (s.applying !== 0 || s.applied >= s.list.committed) return;
  const mutations: Mutation[] = [];
  let bytes = 0;
  let decree = s.applied;
  while (decree < s.list.committed && mutations.length < APPLY_MUTATIONS_MAX) {
    const mutation = s.list.get(decree + 1)!.mutation;
    const ingest = ingestIn(mutation.body);
    if (ingest !== undefined) {
      // Alone: what came before is in the engine first.
      if (mutations.length === 0) return startIngest(s, mutation, ingest);
      break;
    }
    if (mutations.length > 0 && bytes + mutation.body.length > APPLY_BYTES_MAX) break;
    bytes += mutation.body.length;
    mutations.push(mutation);
    decree++;
  }
  s.applying = decree;
  s.unappliedBytes = 0;
  s.out.push({ kind: "apply", mutations, more: decree < s.list.committed });
}

/** The engine takes tables from outside in (§20). */
function startIngest(s: ReplicaState, { decree, timestampUs }: Mutation, ingest: Ingest): void {
  const { load, replace } = ingest;
  note(s, "ingest", { load, replace, decree });
  s.applying = decree;
  s.unappliedBytes = 0;
  const sessions = s.sessions.imageAfter(decree, load);
  s.out.push({ kind: "takeIn", load, replace, decree, timestampUs, sessions });
}

/** The engine has everything up to `decree`: answer the clients, go on. */
export function onApplied(s: ReplicaState, decree: Decree): void {
  if (s.applying !== decree) return; // An apply of before an image was installed.
  s.applying = 0;
  for (let d = s.applied + 1; d <= decree; d++) {
    const entry = s.list.get(d)!;
    s.sessions.apply(d, entry.mutation.body);
    if (entry.replies.length > 0) {
      for (const reply of entry.replies) answer(s, reply, d, entry);
      entry.replies = [];
    }
  }
  if (s.appliedUs !== 0 && !s.list.covers(s.applied, s.applied)) {
    s.beforeCache = { decree: s.applied, timestampUs: s.appliedUs };
  }
  s.appliedUs = s.list.get(decree)!.mutation.timestampUs;
  s.applied = decree;
  maybeCheckpoint(s);
  followCommit(s);
  const { cacheMutationsMax, cacheBytesMax } = s.settings;
  const bytesMax = s.learners.values().some(isLagging)
    ? cacheBytesMax
    : Math.min(CACHE_SHARE * cacheBytesMax, s.cacheShareBytes());
  s.list.trim(s.applied, cacheMutationsMax, bytesMax);
}

function answer(s: ReplicaState, reply: PendingReply, decree: Decree, times: MutationTimes): void {
  forgetPending(s, reply);
  for (const token of reply.tokens) {
    s.out.push({
      kind: "reply",
      token,
      error: reply.error as typeof Err.OK,
      decree,
      result: reply.result,
      times,
    });
  }
}

/** Removes an exactly-once write from the index of writes in flight. */
function forgetPending(s: ReplicaState, reply: PendingReply): void {
  if (reply.session === 0) return;
  const bySequence = s.pendingSessions.get(reply.session);
  if (bySequence === undefined) return;
  bySequence.delete(reply.sequence);
  if (bySequence.size === 0) s.pendingSessions.delete(reply.session);
}

/** Takes a checkpoint when one is due; only at a moment when the engine stands exactly at `applied`. */
export function maybeCheckpoint(s: ReplicaState): void {
  const behind = s.applied - s.durable;
  if (s.checkpointing !== 0 || s.applying !== 0 || s.status === "error") return;
  if (behind === 0 && !s.vouchDue) return;
  const due = s.vouchDue || behind >= s.settings.checkpointDecrees ||
    checkpointTurn(s, s.now) > checkpointTurn(s, s.checkpointAt);
  if (!due) return;
  takeCheckpoint(s);
}

/** Where in each interval a replica takes its checkpoint: far from its neighbours here, and from itself elsewhere. */
export function checkpointPhase(partition: PartitionId, self: NodeId): number {
  return (spread(tableOf(partition) + indexOf(partition)) + new Prng(self).float()) % 1;
}

/**
 * Counts the intervals in which a checkpoint is taken. They begin at another moment in each replica: those of a table
 * that were made together would otherwise write their memtables together, on all servers in the same second: under YCSB
 * A of 1 KB the longest operation took 133 and 115 ms instead of 52 and 67.
 */
function checkpointTurn(s: ReplicaState, at: number): number {
  return Math.floor(at / s.settings.checkpointIntervalMs + s.checkpointPhase);
}

/** Asks the driver to make the state at `applied` durable. */
function takeCheckpoint(s: ReplicaState): void {
  s.checkpointing = ++s.checkpointCounter;
  s.checkpointAt = s.now;
  s.vouchDue = false;
  s.holdsSaving = holdsMark(s.holds);
  s.out.push({
    kind: "checkpoint",
    attempt: s.checkpointing,
    decree: s.applied,
    ballot: s.ballot,
    whole: !s.mayLack,
    sessions: s.sessions.image(),
    holds: s.holds,
  });
}

/** A checkpoint is done. One at a time: two could make the durable decree go back after the log was collected (§15.6). */
export function onCheckpointed(
  s: ReplicaState,
  { attempt, decree }: Extract<ReplicaEvent, { kind: "checkpointed" }>,
): void {
  if (attempt !== s.checkpointing) return;
  s.checkpointing = 0;
  if (decree > 0) onHoldsSaved(s);
  if (decree > s.durable && decree <= s.applied) s.durable = decree;
}

/**
 * This replica can no longer be trusted: terminal, the driver closes it and moves it aside (§13).
 *
 * @param ahead It can, but its partition has lost what it holds (§10.5).
 */
export function condemn(s: ReplicaState, reason: string, ahead = false): void {
  if (s.status === "error") return;
  note(s, ahead ? "ahead" : "condemned", { reason, was: s.status });
  failWaiting(s);
  s.status = "error";
  s.transient = false;
  s.reigning = false;
  s.primary = undefined;
  s.learner = undefined;
  s.reconfiguration = undefined;
  s.learners.clear();
  s.out.push({ kind: "cancelFetch" }, { kind: "close", reason, ahead });
}

/**
 * The engine takes nothing any more; repeated for as long as that is so. Where others have the rows this copy ends. The
 * last one, and one that may turn out to be it, goes on: nearly all of its rows can be read, and what it acknowledged is
 * in its logs, from which the next start applies it (§13).
 */
export function onEngineFailed(s: ReplicaState, reason: string): void {
  const isLast = s.status === "primary" && s.config.secondaries.length === 0;
  if (!isLast && s.status !== "inactive") return condemn(s, reason);
  s.damage ??= reason;
  if (!isLast || s.readOnly) return;
  note(s, "readOnly", { reason });
  s.readOnly = true;
  failWaiting(s);
}

/**
 * Answers everybody who waits: queued writes were certainly not done; those in replication may happen still
 * (I9: never "not done" after a decree was assigned).
 */
export function failWaiting(s: ReplicaState): void {
  failQueue(s, Err.INVALID_STATE);
  for (const decree of s.list.heldAbove(s.applied)) {
    const entry = s.list.get(decree)!;
    if (entry.replies.length === 0) continue;
    for (const reply of entry.replies) failUnknown(s, reply);
    entry.replies = [];
  }
  s.pendingSessions.clear();
}

/** Tells the clients of one dropped or abandoned write that its fate is not known. */
export function failUnknown(s: ReplicaState, reply: PendingReply): void {
  forgetPending(s, reply);
  for (const token of reply.tokens) {
    s.out.push({
      kind: "reply",
      token,
      error: Err.OUTCOME_UNKNOWN,
      decree: 0,
      result: undefined,
    });
  }
}

/** Answers every queued write with a "not done" error. */
export function failQueue(
  s: ReplicaState,
  error:
    | typeof Err.INVALID_STATE
    | typeof Err.NOT_ENOUGH_MEMBER
    | typeof Err.DISK_INSUFFICIENT
    | typeof Err.PARENT_PARTITION_MISUSED,
  which: (request: WriteRequest) => boolean = () => true,
): void {
  const rest: WriteRequest[] = [];
  for (let i = s.queueHead; i < s.queue.length; i++) {
    const request = s.queue[i]!;
    if (!which(request)) rest.push(request);
    else s.out.push({ kind: "reply", token: request.token, error, decree: 0, result: undefined });
  }
  s.queue = rest;
  s.queueHead = 0;
}

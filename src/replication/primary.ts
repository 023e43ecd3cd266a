// The primary's normal work: queued writes become mutations, mutations are prepared on every member, and the commit
// point follows the slowest of them. Rules: docs/internals/replication.md, "Write path" (§5) and "Takeover" (§10).

import { assert } from "../base/assert.ts";
import { ByteSlab } from "../base/byte_slab.ts";
import { utf8 } from "../base/bytes.ts";
import { Err } from "../base/errors.ts";
import { type Decree, NO_NODE, type NodeId } from "../base/ids.ts";
import { encodeIngest, type Ingest } from "../schema/ingest_body.ts";
import { type Mutation, MUTATION_HEAD_BYTES, sealMutation } from "../schema/mutation.ts";
import {
  encodeBatch,
  encodeBody,
  SESSION_RECORD_BYTES,
  type SessionRecord,
} from "../schema/mutation_body.ts";
import type { PrepareAckMessage } from "../schema/messages/replica_rpc.ts";
import { endRecord } from "../schema/session_lifetime.ts";
import { isShortOfSpace } from "./full_members.ts";
import { failQueue, startApply } from "./execution.ts";
import type { WriteRequest } from "./io.ts";
import { withoutMember } from "./config_steps.ts";
import { continueHandOver, leadNoMore, outdated, reconfigure } from "./standing.ts";
import { encodedOf, type Entry, type PendingReply, reballoted } from "./window/prepare_list.ts";
import { WriteWindow } from "../base/write_window.ts";
import { ResultRetention } from "./writes/result_retention.ts";
import { PendingWrites } from "./writes/pending_writes.ts";
import {
  append,
  head,
  holdsWrites,
  type Learner,
  minMembers,
  NO_RECONCILE_END,
  note,
  reachesMeta,
  type Receiver,
  type ReplicaState,
  send,
  TRANSFER_TIMEOUTS,
  vouched,
} from "./state.ts";
import { groupCheck, waiting } from "./group_check.ts";
import { answeredFromWindow, refusal, remember, translated } from "./writes/write_evaluation.ts";
import { noteAnswer, noteMissed, noteWait } from "./writes/write_times.ts";
import { WriteBatch } from "../schema/write_batch.ts";

/** A group has in replication what it commits in this time, and at least so many bytes. */
const WINDOW_MS = 250;
const WINDOW_BYTES_MIN = 256 * 1024;

/** Mutations on their way to the engine: soon after they are applied, they are not referenced any more. */
const slab = new ByteSlab();

/**
 * Starts to lead at the current ballot: everything above the commit point is prepared again under it (§10.2).
 *
 * @param newReign True unless this replica was the primary just before. A new reign adds a barrier: an empty
 * write that every member must log, so that no ghost of an earlier reign survives it (S8).
 */
export function becomePrimary(s: ReplicaState, newReign: boolean): void {
  s.status = "primary";
  s.transient = false;
  vouched(s);
  s.hasLed = true;
  s.reigning = true;
  s.primaryNode = s.self;
  s.learner = undefined;
  if (newReign) {
    s.learners.clear();
    s.translator.reign?.();
  }
  if (s.reconcileEnd === NO_RECONCILE_END) {
    s.reconcileEnd = s.list.maxPrepared;
    append(s, { kind: "ballot", ballot: s.ballot, reconcileEnd: s.reconcileEnd });
  }
  const committed = s.list.committed;
  const secondaries = new Map<NodeId, Receiver>();
  for (const node of s.config.secondaries) {
    secondaries.set(node, newReceiver(s, node, committed));
    s.learners.delete(node);
  }
  for (const learner of s.learners.values()) {
    learner.acked = Math.max(committed, learner.prepareStart - 1);
    learner.sent = learner.acked;
  }
  const end = s.list.maxPrepared;
  s.primary = {
    secondaries,
    readableFrom: newReign ? end + 1 : end,
    groupCheckAt: s.now,
    committedTold: committed,
    toldAt: s.now,
    handOverSince: undefined,
    leaves: false,
    fullMembers: new Map(),
    refused: new Set(),
    split: undefined,
    parts: new Map(),
    ingest: 0,
    drainsUntil: 0,
    window: new WriteWindow(WINDOW_MS, WINDOW_BYTES_MIN),
    isBackedUp: false,
    results: new ResultRetention(s.sessions, s.resultShareBytes, s.settings.storesAllResults),
    endingSessions: undefined,
  };
  for (let decree = committed + 1; decree <= end; decree++) prepareAgain(s, decree);
  if (newReign) addBarrier(s);
  note(s, "reconcile", { ballot: s.ballot, committed, end, newReign });
  // Everybody hears of the new ballot at once, also when there is nothing to prepare.
  groupCheck(s);
  sendAll(s);
  tryCommit(s);
  takeQueued(s);
}

/** What came between the configurations was let in by the one before: this one may have too few members (§5.1). */
function takeQueued(s: ReplicaState): void {
  if (s.config.secondaries.length + 1 < minMembers(s)) failQueue(s, Err.NOT_ENOUGH_MEMBER);
  // With nothing in flight nothing else would come that forms them.
  else formMutations(s);
}

function addBarrier(s: ReplicaState): void {
  assign(s, encodeBody([], [], MUTATION_HEAD_BYTES), []);
}

/** An empty mutation: once it is committed, every member was there and holds everything before it. */
export function prepareBarrier(s: ReplicaState): void {
  addBarrier(s);
  sendAll(s);
  tryCommit(s);
}

/** INGEST gets the next decree; until it is applied nothing else does (§20). */
export function prepareIngest(s: ReplicaState, ingest: Ingest): void {
  assign(s, encodeIngest(ingest, MUTATION_HEAD_BYTES), []);
  s.primary!.ingest = s.list.maxPrepared;
  sendAll(s);
  tryCommit(s);
}

/** A receiver that has acknowledged nothing above `from`. */
export function newReceiver(s: ReplicaState, node: NodeId, from: Decree): Receiver {
  return {
    node,
    acked: from,
    sent: from,
    sentAt: s.now,
    since: s.now,
    advancedAt: s.now,
    transferAt: -Infinity,
    heardAt: s.now,
    holdsSaved: 0,
  };
}

/** Same payload, current ballot; an empty slot becomes an empty write: a hole proves that nothing after it committed. */
function prepareAgain(s: ReplicaState, decree: Decree): void {
  const held = s.list.get(decree);
  if (held !== undefined && held.mutation.ballot === s.ballot) return;
  const mutation: Mutation = held === undefined
    ? {
      ballot: s.ballot,
      decree,
      lastCommitted: s.list.committed,
      timestampUs: nextTimestamp(s),
      body: new Uint8Array(0),
    }
    : reballoted(held.mutation, s.ballot, s.list.committed);
  logAndHold(s, mutation, encodedOf(mutation));
}

function nextTimestamp(s: ReplicaState): number {
  s.timestampUs = Math.max(s.timestampUs + 1, Math.floor(s.wall * 1000));
  return s.timestampUs;
}

/** Gives a body, with room for the head in front, the next decree (§5.3). The caller sends. */
function assign(s: ReplicaState, encoded: Uint8Array, replies: PendingReply[]): void {
  const mutation = sealMutation(encoded, {
    ballot: s.ballot,
    decree: s.list.maxPrepared + 1,
    lastCommitted: s.list.committed,
    timestampUs: s.timestampUs = Math.max(s.timestampUs, Math.floor(s.wall * 1000)),
  });
  const entry = logAndHold(s, mutation, encoded);
  entry.replies = replies;
  entry.wait = s.queueWait;
}

function logAndHold(s: ReplicaState, mutation: Mutation, encoded: Uint8Array): Entry {
  const token = append(s, { kind: "mutation", decree: mutation.decree, payload: encoded });
  return s.list.put(mutation, encoded, token, s.now);
}

/** Queues a client write; `flush` forms mutations from the queue. */
export function onWrite(s: ReplicaState, request: WriteRequest): void {
  const betweenConfigurations = s.transient && s.reconfiguration !== undefined;
  if (s.closing || (s.status !== "primary" && !betweenConfigurations)) {
    s.out.push(refusal(request, Err.INVALID_STATE));
  } else if (
    s.config.secondaries.length + 1 < minMembers(s) || s.reconfiguration?.putOff === true
  ) {
    s.out.push(refusal(request, Err.NOT_ENOUGH_MEMBER));
  } else if (s.readOnly) s.out.push(refusal(request, Err.DISK_IO_ERROR));
  else if (isShortOfSpace(s, request.op)) s.out.push(refusal(request, Err.DISK_INSUFFICIENT));
  else if (s.queue.length - s.queueHead >= s.settings.queuedWritesMax) {
    s.out.push(refusal(request, Err.BUSY));
  } else s.queue.push(request);
}

/** Turns queued writes into mutations while the window has room. */
export function formMutations(s: ReplicaState): void {
  if (s.status !== "primary") return;
  if (s.primary!.handOverSince !== undefined) {
    noteWait(s, "lead");
    return continueHandOver(s);
  }
  if (holdsWrites(s)) return noteWait(s, s.applied < s.primary!.ingest ? "ingest" : "cut");
  if (s.queueHead === s.queue.length) return;
  // New writes wait for the end of reconciliation: until then the exactly-once window may lack outcomes.
  if (s.applied < s.primary!.readableFrom) return noteWait(s, "lead");
  const before = s.list.maxPrepared;
  // Behind a long write the queue goes on when that is applied, or with the next ones that come.
  while (s.queueHead < s.queue.length && hasRoom(s) && !formOne(s));
  s.primary!.isBackedUp = s.queueHead < s.queue.length;
  if (s.queueHead === s.queue.length) {
    s.queue = [];
    s.queueHead = 0;
    s.queueWait = undefined;
  } else {
    noteWait(s, "window");
    // Under sustained load the queue never drains, and would keep every write that has passed through it.
    if (2 * s.queueHead > s.queue.length) {
      s.queue = s.queue.slice(s.queueHead);
      s.queueHead = 0;
    }
  }
  if (s.list.maxPrepared > before) {
    sendAll(s);
    tryCommit(s);
  }
}

/** What is on its way is bounded, so that a slow disk makes clients wait and not members miss their timeouts. */
function hasRoom({ list, settings, primary, learners, now }: ReplicaState): boolean {
  for (const { trail } of learners.values()) if (trail?.limit.isExceeded(now)) return false;
  if (list.inflight === 0) return true;
  return list.inflight < settings.inflightMutationsMax &&
    list.entryBytes < Math.min(settings.inflightBytesMax, primary!.window.bytes(now));
}

/** Whether a write has waited so long that its client has given up, or will before it is committed. */
function isLate({ primary, now }: ReplicaState, { times }: WriteRequest): boolean {
  return times !== undefined && now >= (primary!.isBackedUp ? times.startBy : times.deadline);
}

/** The rows of a write are expected to be larger than its request by half, up to this many bytes. */
const GROWTH_BYTES_MAX = 32 * 1024;

/** A batch whose buffer can become the next mutation, if the queued writes have their usual size. */
function batchForQueue(s: ReplicaState, bytesMax: number): WriteBatch {
  let headroom = MUTATION_HEAD_BYTES + SESSION_RECORD_BYTES;
  let [bytes, growth] = [0, 0];
  for (let i = s.queueHead; i < s.queue.length; i++) {
    const request = s.queue[i]!;
    if (bytes > 0 && bytes + request.bytes > bytesMax) break;
    bytes += request.bytes;
    growth += Math.min(request.bytes >> 1, GROWTH_BYTES_MAX);
    if (request.session !== 0) headroom += SESSION_RECORD_BYTES;
  }
  return new WriteBatch(s.translator.hashSeed, slab.take(headroom + bytes + growth), headroom);
}

/** @returns Whether its last write took long. */
function formOne(s: ReplicaState): boolean {
  const decree = s.list.maxPrepared + 1;
  const timestampUs = nextTimestamp(s);
  const { traits } = s.translator;
  const pending = new PendingWrites(s);
  const sessions: SessionRecord[] = [];
  const replies: PendingReply[] = [];
  let bytes = 0;
  let opened = false;
  let isLong = false;
  const bytesMax = Math.min(s.settings.mutationBytesMax, s.primary!.window.bytes(s.now));
  const batch = batchForQueue(s, bytesMax);
  while (s.queueHead < s.queue.length && !isLong) {
    const request = s.queue[s.queueHead]!;
    const opens = traits.opensSession(request.op);
    // The decree names the session, so a mutation opens at most one.
    if (opens && opened) break;
    if (bytes > 0 && bytes + request.bytes > bytesMax) break;
    s.queueHead++;
    if (isLate(s, request)) {
      s.out.push(refusal(request, Err.BUSY));
      continue;
    }
    const { session, sequence, user = "" } = request;
    const fingerprint = session === 0 ? 0 : traits.fingerprint(request.op);
    if (session !== 0 && answeredFromWindow(s, request, fingerprint)) continue;
    const translation = translated(s, request, timestampUs, pending, batch);
    if (translation === undefined) continue;
    const { error, result } = translation;
    isLong = translation.isLong === true;
    // The results of exactly-once writes are part of the mutation, and may hold a value each.
    bytes += request.bytes + (translation.bytes ?? 0) + (result?.length ?? 0);
    opened ||= opens;
    const tokens = [request.token];
    const reply: PendingReply = { tokens, session, sequence, error, result, user, fingerprint };
    replies.push(reply);
    if (opens) {
      const owner = user === "" ? undefined : utf8(user);
      sessions.push({
        session: decree,
        sequence: 0,
        answeredBelow: 0,
        error,
        result: owner,
        fingerprint,
      });
    } else if (session !== 0) {
      const { answeredBelow } = request;
      sessions.push({ session, sequence, answeredBelow, error, result, fingerprint });
      remember(s, reply);
    }
  }
  if (replies.length > 0) {
    s.translator.complete?.(batch, timestampUs);
    s.primary!.results.complete(decree, sessions, batch);
    assign(s, encodeBatch(sessions, batch, MUTATION_HEAD_BYTES, slab), replies);
  }
  batch.release();
  return isLong;
}

/** Whether the group can take a mutation that no client has asked for. */
function takesCleanup(s: ReplicaState): boolean {
  const { handOverSince, readableFrom, secondaries, fullMembers } = s.primary!;
  if (s.applied < readableFrom || handOverSince !== undefined || holdsWrites(s)) return false;
  if (s.closing || s.readOnly || s.diskFull || fullMembers.size > 0) return false;
  return secondaries.size + 1 >= minMembers(s);
}

/** Ends closed and idle sessions, with one mutation at a time (§16.8). */
export function tickSessions(s: ReplicaState): void {
  s.sessionExpiry.tick(s.now);
  if (s.status !== "primary" || s.applied < (s.primary!.endingSessions?.decree ?? 0)) return;
  s.primary!.endingSessions = undefined;
  if (!takesCleanup(s)) return;
  const shareBytes = s.settings.sessionExpiry?.shareBytes ?? s.resultShareBytes();
  const ids = s.sessionExpiry.due(shareBytes, s.pendingSessions);
  if (ids.length === 0) return;
  nextTimestamp(s);
  assign(s, encodeBody(ids.map(endRecord), [], MUTATION_HEAD_BYTES), []);
  s.primary!.endingSessions = { decree: s.list.maxPrepared, ids: new Set(ids) };
  sendAll(s);
  tryCommit(s);
}

/** Deletes unneeded result rows in a partition that has no writes to carry the deletions (§16.4). */
export function tickResults(s: ReplicaState): void {
  const { results } = s.primary!;
  results.tick(s.now);
  if (!results.hasGarbage || s.applied < s.list.maxPrepared || !takesCleanup(s)) return;
  const records: SessionRecord[] = [];
  const batch = new WriteBatch(s.translator.hashSeed);
  results.complete(s.list.maxPrepared + 1, records, batch);
  nextTimestamp(s);
  assign(s, encodeBatch(records, batch, MUTATION_HEAD_BYTES), []);
  sendAll(s);
  tryCommit(s);
}

/** Sends every receiver what it has not been sent. */
function sendAll(s: ReplicaState): void {
  for (const receiver of s.primary!.secondaries.values()) sendPrepares(s, receiver, "secondary", 0);
  for (const learner of s.learners.values()) {
    if (learner.prepareStart > 0) sendPrepares(s, learner, "learner", learner.signature);
  }
  s.primary!.committedTold = s.list.committed;
  s.primary!.toldAt = s.now;
}

function sendPrepares(
  s: ReplicaState,
  receiver: Receiver,
  role: "secondary" | "learner",
  signature: number,
): void {
  if (receiver.sent >= s.list.maxPrepared) return;
  receiver.sentAt = s.now;
  const { reconcileEnd, list: { committed } } = s;
  while (receiver.sent < s.list.maxPrepared) {
    const mutation = s.list.encoded(++receiver.sent);
    if (mutation === undefined) continue; // Committed and forgotten: only for a learner that is ahead.
    send(s, receiver.node, {
      kind: "prepare",
      body: { ...head(s), role, signature, reconcileEnd, committed, mutation },
    });
  }
}

/** Sends everything unacknowledged again. */
export function resend(s: ReplicaState, receiver: Receiver): void {
  const learner = s.learners.get(receiver.node);
  const isLearner = learner === receiver;
  if (isLearner && (receiver as Learner).prepareStart === 0) return;
  receiver.sent = Math.max(receiver.acked, s.list.committed);
  sendPrepares(s, receiver, isLearner ? "learner" : "secondary", isLearner ? learner.signature : 0);
  receiver.sentAt = s.now;
}

/** The receiver an ack comes from, or undefined if the ack is void. */
function receiverOf(s: ReplicaState, ack: PrepareAckMessage): Receiver | undefined {
  if (ack.signature === 0) return s.primary!.secondaries.get(ack.from);
  const learner = s.learners.get(ack.from);
  return learner?.signature === ack.signature ? learner : undefined;
}

/** An answer to prepares. Acks are cumulative under one ballot, hence sets, never counters (§5.5). */
export function onPrepareAck(s: ReplicaState, ack: PrepareAckMessage): void {
  if (ack.ballot > s.ballot) return outdated(s, ack.ballot);
  if (s.status !== "primary" || ack.ballot < s.ballot) return;
  const receiver = receiverOf(s, ack);
  if (receiver === undefined) return;
  receiver.heardAt = s.now;
  switch (ack.error) {
    case Err.OK:
      if (ack.decree > receiver.acked) {
        if (s.timing.isOn) noteAnswer(s, receiver, ack);
        receiver.advancedAt = s.now;
        receiver.acked = Math.min(ack.decree, s.list.maxPrepared);
        tryCommit(s);
      }
      return;
    case Err.GAP:
      if (!s.list.covers(ack.decree, s.list.maxPrepared)) return receiverFailed(s, receiver, "gap");
      note(s, "gap", { node: receiver.node, decree: ack.decree });
      receiver.sent = ack.decree - 1;
      return sendPrepares(
        s,
        receiver,
        ack.signature === 0 ? "secondary" : "learner",
        ack.signature,
      );
    case Err.VERSION_OUTDATED:
      // The receiver has this ballot, so it has refused a delayed prepare of an earlier one.
      return;
    case Err.TRY_AGAIN:
    case Err.INACTIVE_STATE:
    case Err.CAPACITY_EXCEEDED:
      // Tried again at the next ticks until the prepare timeout.
      receiver.sentAt = s.now - s.settings.prepareResendMs;
      return;
    default:
      return receiverFailed(s, receiver, `answered ${ack.error}`);
  }
}

/**
 * A member is removed through meta, never skipped; a learner is forgotten at the same ballot, and what waited for it
 * alone is committed (§5.8).
 */
export function receiverFailed(s: ReplicaState, receiver: Receiver, reason: string): void {
  if (s.learners.get(receiver.node) === receiver) {
    s.learners.delete(receiver.node);
    note(s, "learnerForgotten", { learner: receiver.node, reason });
    return tryCommit(s);
  }
  if (!reachesMeta(s)) return;
  noteMissed(s, receiver);
  const { handOverSince, leaves, secondaries } = s.primary!;
  // Meta may have refused this very removal and asked for the handover instead. Another request would start that exchange again.
  if (handOverSince !== undefined && !leaves && secondaries.size === 1) return leadNoMore(s);
  note(s, "reconfigure", { remove: receiver.node, reason });
  reconfigure(s, "DOWNGRADE_TO_INACTIVE", receiver.node, withoutMember(s.config, receiver.node));
}

/**
 * Connections to a server are refused: its process is gone, or a firewall stands around this one. Of that the other
 * members tell, by answering or not, and meta where there is none (§5.8).
 */
export function onPeerDown(s: ReplicaState, node: NodeId): void {
  if (s.status !== "primary") return;
  const learner = s.learners.get(node);
  if (learner !== undefined) return receiverFailed(s, learner, "process gone");
  const { secondaries, refused } = s.primary!;
  if (!secondaries.has(node) || refused.has(node)) return;
  refused.add(node);
  if (secondaries.size === 1) return removeRefused(s, NO_NODE);
  for (const other of secondaries.keys()) if (!refused.has(other)) groupCheck(s, other);
}

/** @param answering A member that hears this primary: one that refuses it is gone. */
export function removeRefused(s: ReplicaState, answering: NodeId): void {
  const { secondaries, refused } = s.primary!;
  refused.delete(answering);
  const [gone] = refused;
  if (gone !== undefined) receiverFailed(s, secondaries.get(gone)!, "process gone");
}

/** Commits what every member, and every learner that counts, has logged (§5.6). */
export function tryCommit(s: ReplicaState): void {
  if (s.status !== "primary") return;
  let ready = s.list.maxPrepared;
  for (const receiver of s.primary!.secondaries.values()) ready = Math.min(ready, receiver.acked);
  for (const learner of s.learners.values()) {
    if (learner.prepareStart > 0) {
      ready = Math.min(ready, Math.max(learner.acked, learner.prepareStart - 1));
    }
  }
  while (s.list.committed < ready) {
    const entry = s.list.get(s.list.committed + 1);
    assert(entry !== undefined, "The primary has a hole", { decree: s.list.committed + 1 });
    assert(entry.mutation.ballot === s.ballot, "Commit under an old ballot", { ballot: s.ballot });
    if (!entry.logged) break;
    s.list.commitNext();
    s.primary!.window.completed(entry.encoded.length, s.now);
    for (const { trail } of s.learners.values()) {
      trail?.limit.committed(s.list.committed, entry.encoded.length);
    }
  }
  s.commitTarget = s.list.committed;
  startApply(s);
}

/** Timeouts and resends of prepares. */
export function tickPrepares(s: ReplicaState): void {
  const { prepareTimeoutMs, learnerPrepareTimeoutMs, prepareResendMs } = s.settings;
  for (const receiver of s.primary!.secondaries.values()) {
    if (!waiting(s, receiver)) continue;
    if (hasTimedOut(s, receiver, prepareTimeoutMs) && reachesMeta(s)) {
      return receiverFailed(s, receiver, "prepare timeout");
    }
    if (s.now - receiver.sentAt >= prepareResendMs) askForMissing(s, receiver);
  }
  for (const learner of [...s.learners.values()]) {
    if (learner.prepareStart === 0 || !waiting(s, learner)) continue;
    if (hasTimedOut(s, learner, learnerPrepareTimeoutMs)) {
      receiverFailed(s, learner, "prepare timeout");
    } else if (s.now - learner.sentAt >= prepareResendMs) askForMissing(s, learner);
  }
}

/**
 * A receiver that is silent may be busy: sending everything again would keep it so. It is told what it was sent, and
 * says what of that it lacks, or acknowledges again. With 64 writes of 900 KB at once, and 2 MiB of a partition on
 * their way instead of 64, that made 45 to 49 writes/s instead of 33 to 37, and none failed.
 */
function askForMissing(s: ReplicaState, receiver: Receiver): void {
  receiver.sentAt = s.now;
  groupCheck(s, receiver.node);
}

/** Prepares or acknowledgements may be part of a long transfer, or waiting behind one (§5.8). */
export function onPeerTransfer(s: ReplicaState, node: NodeId): void {
  const receiver = s.primary?.secondaries.get(node) ?? s.learners.get(node);
  if (receiver !== undefined) receiver.transferAt = s.now;
}

function hasTimedOut(s: ReplicaState, receiver: Receiver, timeoutMs: number): boolean {
  const isTransferring = s.now - receiver.transferAt <= timeoutMs;
  return waitedMs(s, receiver) > timeoutMs * (isTransferring ? TRANSFER_TIMEOUTS : 1);
}

function waitedMs(s: ReplicaState, receiver: Receiver): number {
  const oldest = s.list.get(Math.max(receiver.acked, s.list.committed) + 1);
  return s.now - Math.max(oldest?.preparedAt ?? s.now, receiver.since, receiver.advancedAt);
}

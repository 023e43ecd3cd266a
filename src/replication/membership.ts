// What meta says, and what a replica makes of it: answers, configurations and proposals, losing and regaining contact,
// coming back after a restart. Rules: docs/internals/replication.md, "Status machine" (§3), "Reconfiguration" (§9), "Restart" (§12).

import { Err } from "../base/errors.ts";
import { NO_NODE, type NodeId } from "../base/ids.ts";
import type { RemoveReplicaMessage } from "../schema/messages/replica_rpc.ts";
import { sameMembers } from "../schema/partition_config.ts";
import type { PartitionConfig } from "../schema/types.ts";
import { withoutMember, withPrimary } from "./config_steps.ts";
import { answerCheck } from "./group_check.ts";
import { suspend } from "./group_lease.ts";
import { condemn, failQueue, followCommit } from "./execution.ts";
import type { ReplicaEvent } from "./io.ts";
import { becomePrimary, prepareBarrier } from "./primary.ts";
import { askToRejoin } from "./rejoin.ts";
import { head, isFollower, needsEveryMember, note, type ReplicaState, send } from "./state.ts";
import { learnCount, onSplitProposal } from "./split.ts";
import { leadWhole } from "./tail_check.ts";
import { addLearner, addTrailingLearner, dismissLearner } from "./teacher.ts";
import {
  adoptBallot,
  becomeInactive,
  becomeSecondary,
  becomeTransient,
  continueHandOver,
  leadNoMore,
  pauseReads,
  reconfigure,
  stepAside,
} from "./standing.ts";

/** Meta's answer to a reconfiguration. */
export function onConfigReply(
  s: ReplicaState,
  reply: Extract<ReplicaEvent, { kind: "configReply" }>,
): void {
  const asked = s.reconfiguration;
  if (asked === undefined || asked.attempt !== reply.attempt || s.status !== "inactive") return;
  if (reply.error === Err.CONNECT_FAILED) asked.inDoubt--;
  if (reply.error === Err.STATE_FREEZED) {
    asked.putOff = true;
    failQueue(s, Err.NOT_ENOUGH_MEMBER);
  }
  if (reply.error !== Err.OK && reply.error !== Err.INVALID_VERSION) return; // Resent by the tick.
  const config = reply.config;
  if (config === undefined || config.ballot < s.ballot) return;
  if (config.ballot === s.ballot) {
    // Not accepted, and nothing else happened: back to where we were, unless this is a new life.
    if (reply.error === Err.INVALID_VERSION) {
      s.reconfiguration = undefined;
      s.out.push({ kind: "requestConfigSync" });
    }
    return;
  }
  const isRefused = reply.error === Err.INVALID_VERSION;
  const removed = asked.change === "REMOVE" && !isRefused ? asked.node : undefined;
  // It would be asked for again at once, with a new ballot each time: meta proposes it when it can be a member.
  if (asked.change === "UPGRADE_TO_SECONDARY" && isRefused) s.learners.delete(asked.node);
  onConfig(s, config);
  if (removed !== undefined && removed !== s.self) {
    send(s, removed, { kind: "removeReplica", body: head(s) });
  }
}

/** A configuration that meta has persisted (§3). */
export function onConfig(s: ReplicaState, config: PartitionConfig): void {
  if (s.status === "error" || config.ballot < s.ballot) return;
  if (s.connected) s.outage.isUnconfirmed = false;
  const isShort = config.secondaries.length + 1 < config.maxReplicaCount;
  s.shortSince = isShort ? s.shortSince ?? s.now : undefined;
  // The next configuration, led by us again: no other led in between.
  const sameReign = s.reigning && config.ballot <= s.ballot + 1;
  const own = s.reconfiguration;
  if (config.ballot === s.ballot) {
    s.config = config;
    // While a request is out, only its answer ends the pause (§9.4). No other has led, so reads may go on.
    if (own !== undefined && s.connected && config.primary === s.self) own.reads = true;
    if (s.status !== "inactive" || own !== undefined || !s.connected) return;
  } else {
    // Our own request came true, or another one did and ours never will. Only the lead that a restarted replica
    // asked for itself makes it what it was: with anything else it begins anew (§12).
    const leadsAgain = own?.config.primary === s.self && sameMembers(own.config, config);
    const restarted = s.restarted && !leadsAgain;
    adoptBallot(s, config.ballot);
    s.config = config;
    s.reconfiguration = undefined;
    s.restarted = restarted;
  }
  if (s.countBallot !== s.ballot) learnCount(s, config.count);
  if (config.primary === s.self) return enterPrimary(s, sameReign);
  if (config.secondaries.includes(s.self)) return enterSecondary(s);
  if (s.status === "learner") return; // Learners are told by their primary, not by meta.
  leave(s, "not a member", config.primary !== NO_NODE || config.secondaries.length > 0);
}

/** No member any more. A damaged copy goes for good where others have the rows (§13). */
function leave(s: ReplicaState, reason: string, hasOthers: boolean): void {
  if (s.damage !== undefined && hasOthers) return condemn(s, `Damaged: ${s.damage}`);
  becomeInactive(s, reason);
}

function enterPrimary(s: ReplicaState, sameReign: boolean): void {
  if (s.restarted) {
    // It may have sent prepares it never logged: never the same ballot again (§4.4, rDSN #522).
    becomeTransient(s);
    if (s.mayLack && s.config.secondaries.length > 0) return stepAside(s);
    return leadWhole(s);
  }
  // A primary that has missed configurations in which others left leads anew.
  const wasMember = s.transient || s.status === "secondary" || s.status === "primary";
  if (!sameReign && !wasMember) {
    // Meta names a replica that never asked to lead: do not serve, do not destroy, let meta look again.
    note(s, "status", { to: s.status, reason: "made primary without having been a member" });
    s.out.push({ kind: "requestConfigSync" });
    return;
  }
  if (!s.connected) {
    // A late answer of meta. The next beacon brings a new lease, and under it this replica would serve although
    // meta may be replacing it already: only the config sync that restores contact makes it primary (S13).
    s.reigning = sameReign;
    return becomeTransient(s);
  }
  note(s, "status", { to: "primary", ballot: s.ballot });
  becomePrimary(s, !sameReign);
}

function enterSecondary(s: ReplicaState): void {
  if (s.status === "secondary" && !s.restarted) {
    s.primaryNode = s.config.primary;
    return;
  }
  if (s.status === "learner" && !isFollower(s)) becomeInactive(s, "promoted before it had learned");
  if (s.status === "inactive" && !s.transient && !s.hasLearned) {
    if (s.config.primary !== NO_NODE || !s.hasLed) {
      // Cannot serve: its primary will notice and remove it. Without one it must say so itself.
      if (s.config.primary === NO_NODE) stepAside(s);
      // Not between two configurations, whatever meta answers: it must not become a member by a repeated word.
      s.transient = false;
      return;
    }
    // Meta takes the last primary back. Others may have led since, so it compares itself as after a restart.
    s.restarted = true;
  }
  if (s.restarted) {
    becomeTransient(s);
    s.primaryNode = s.config.primary;
    return askToRejoin(s);
  }
  becomeSecondary(s);
  followCommit(s);
}

/** An operator's or meta's wish; the ballot decides whether it is still meant. */
export function onProposal(
  s: ReplicaState,
  { change, node, config, count = 0, trails, order }: Extract<ReplicaEvent, { kind: "proposal" }>,
): void {
  if (s.status === "error" || s.closing || config.ballot < s.ballot) return;
  if (config.ballot > s.ballot) onConfig(s, config);
  if (config.ballot !== s.ballot) return;
  const asked = s.reconfiguration;
  if (asked !== undefined) {
    // Meta had doubts, and has them no more: the member is dead.
    if (asked.change === change && asked.node === node) asked.sentAt = -Infinity;
    return;
  }
  s.config = config;
  const self = node === s.self;
  switch (change) {
    case "ASSIGN_PRIMARY":
      // Also a former member that meta chose after everybody was lost.
      if (!self || config.primary !== NO_NODE || s.status !== "inactive") return;
      return reconfigure(
        s,
        config.secondaries.includes(node) ? "UPGRADE_TO_PRIMARY" : change,
        node,
        withPrimary(config, node),
      );
    case "UPGRADE_TO_PRIMARY":
      if (!self || config.primary !== NO_NODE || !config.secondaries.includes(node)) return;
      if (s.status !== "secondary" && !(s.status === "inactive" && s.transient)) return;
      // Another member, or the former primary, holds what this one lost; without them an operator assigns (§12.5).
      if (s.mayLack) {
        return note(s, "status", { to: "inactive", reason: "may lack acknowledged mutations" });
      }
      return leadWhole(s);
    case "ADD_SECONDARY":
    case "ADD_SECONDARY_FOR_LB":
      return addLearner(s, node, change === "ADD_SECONDARY_FOR_LB", order);
    case "PRIMARY_FORCE_UPDATE_BALLOT":
      // Meta wants a new configuration for its own reasons, such as another replica count.
      if (s.status !== "primary" || !self) return;
      return reconfigure(s, change, node, { ...config, ballot: config.ballot + 1 });
    case "SPLIT":
      return onSplitProposal(s, count);
    case "DOWNGRADE_TO_SECONDARY":
      if (!self) return;
      // Between two configurations nothing is going on that could be brought to an end.
      if (s.transient && config.primary === s.self) return leadNoMore(s);
      if (s.status !== "primary") return;
      // A primary that is cut off never gets the acknowledgments that it needs to leave the group, so it stays as a secondary.
      if (s.primary!.leaves) return leadNoMore(s);
      s.primary!.handOverSince ??= s.now;
      return continueHandOver(s);
    case "DOWNGRADE_TO_INACTIVE":
    case "REMOVE":
      if (trails === true) return addTrailingLearner(s, node);
      if (s.status === "primary" && s.learners.has(node)) {
        return dismissLearner(s, s.learners.get(node)!);
      }
      if (s.status !== "primary" || !(self || s.primary!.secondaries.has(node))) return;
      if (self && config.secondaries.length > 0) return giveWay(s);
      return reconfigure(s, change, node, withoutMember(config, node));
    case "DROP_PARTITION":
      // Meta waits for the word that this replica leads no more.
      return void s.out.push({ kind: "requestConfigSync" });
    default:
      return;
  }
}

/**
 * Something is wrong with the rows here; repeated for as long as it is. A damaged copy gives way to the others, one
 * at a time, because each leaves by a configuration: a primary asks meta, when they all have just acknowledged
 * everything, a secondary its primary. The last one goes on: each of its rows is checked when it is read (§13).
 * A primary whose group could not accept writes without it first becomes a secondary.
 */
export function onDamaged(s: ReplicaState, reason: string): void {
  s.damage ??= reason;
  if (s.status === "secondary") {
    if (s.primaryNode !== NO_NODE) answerCheck(s, s.primaryNode, 0);
    // No other server tells it that it was removed.
    s.out.push({ kind: "requestConfigSync" });
  }
  if (s.status !== "primary" || s.config.secondaries.length === 0) return;
  if (s.readOnly || !needsEveryMember(s)) return giveWay(s);
  if (s.primary!.handOverSince !== undefined) return;
  // If it is the primary again, meta has found no better one, and another handover would change nothing.
  if (s.hasYielded === true) return giveWay(s);
  s.hasYielded = true;
  s.primary!.handOverSince = s.now;
  continueHandOver(s);
}

/** Another member serves the rows, and this one keeps its data and rejoins from the log. Without meta, it could not leave (§13). */
export function onReadFailed(s: ReplicaState): void {
  const mayLeave = s.connected && !s.outage.isActive && s.damage === undefined;
  if (mayLeave && s.status === "primary" && s.config.secondaries.length > 0) giveWay(s);
}

/** A primary leaves its group to the others. */
function giveWay(s: ReplicaState): void {
  const primary = s.primary!;
  primary.leaves = true;
  if (primary.handOverSince === undefined) {
    primary.handOverSince = s.now;
    prepareBarrier(s);
  }
  continueHandOver(s);
}

/** The primary removed this replica. Ignored by one that learns again at the same ballot (§9.5). */
export function onRemoveReplica(s: ReplicaState, message: RemoveReplicaMessage): void {
  if (message.ballot < s.ballot || s.status === "error") return;
  if (message.ballot === s.ballot && (s.status === "learner" || s.status === "primary")) return;
  adoptBallot(s, message.ballot);
  leave(s, "removed", true);
}

/** The lease is lost or regained (§3). A pending request stays pending: it may have been persisted. */
export function onMetaContact(s: ReplicaState, connected: boolean): void {
  if (s.connected === connected) return;
  s.connected = connected;
  pauseReads(s);
  if (connected) {
    if (s.reconfiguration !== undefined) s.reconfiguration.sentAt = -Infinity;
    return;
  }
  if (s.status === "primary" || s.status === "secondary") {
    if (s.outage.isActive) s.outage.isUnconfirmed = true;
    else suspend(s, "lost contact with meta");
  } else if (s.status === "learner") {
    // One that receives prepares would delay commits for a promotion that cannot happen.
    const continues = s.outage.isActive && s.learner?.prepareStart === 0;
    if (!continues) becomeInactive(s, "lost contact with meta");
  } else failQueue(s, Err.INVALID_STATE);
}

/**
 * Marks the pending removal of a silent member as unnecessary, because the member is reachable again. The request stays pending,
 * since meta may already have stored it.
 */
export function withdrawRemoval(s: ReplicaState, node: NodeId): void {
  const asked = s.reconfiguration;
  if (asked?.node !== node || !asked.silent.includes(node)) return;
  // A member that always responds too late would otherwise block writes forever.
  if (s.withdrawnAt === s.list.committed) return;
  s.withdrawnAt = s.list.committed;
  asked.withdrawn = true;
}

/** Resends what meta or the primary has not answered. */
export function tickMembership(s: ReplicaState): void {
  const asked = s.reconfiguration;
  if (asked !== undefined && s.connected) {
    if (s.now - asked.sentAt < s.settings.reconfigureResendMs) return;
    asked.sentAt = s.now;
    asked.inDoubt++;
    const { attempt, change, node, config, silent, withdrawn } = asked;
    s.out.push({ kind: "updateConfig", attempt, change, node, config, silent, withdrawn });
  } else if (s.restarted && s.transient && s.connected && s.primaryNode !== NO_NODE) {
    if (s.now - s.rejoinAt >= s.settings.prepareResendMs) askToRejoin(s);
  }
}

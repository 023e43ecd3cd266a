// A replica whose process has started again compares itself with the other members before it leads: its disk may be an
// older copy of itself, or have lost the end of its log, and nothing on the disk tells. Every member logged what was
// committed, so each of them knows. Rules: docs/internals/replication.md, "Restart" (§12.6).

import { NO_NODE } from "../base/ids.ts";
import type { TailQueryMessage, TailReportMessage } from "../schema/messages/replica_rpc.ts";
import { forceBallot, leadNoMore, stepAside, takeOver } from "./standing.ts";
import { head, isFollower, note, type ReplicaState, send, type TailCheck } from "./state.ts";

/** A restarted primary that has heard too few members for so many prepare timeouts lets others lead. */
const SILENT_TIMEOUTS = 2;

/**
 * What a primary that was restarted, or a member that meta chose, does to lead: at once if its process never ended or
 * there is no other member, else when the others have shown that it lacks nothing.
 */
export function leadWhole(s: ReplicaState): void {
  if (s.tailCheck !== undefined) return;
  if (!s.restarted && !s.tailTorn) return lead(s);
  const { committedHint } = s.config;
  if (s.list.maxPrepared < committedHint) return lack(s, { committed: committedHint });
  const members = s.config.secondaries.filter((node) => node !== s.self);
  if (members.length === 0) return lead(s);
  note(s, "tail", { ask: members });
  const number = ++s.tailChecks;
  s.tailCheck = { number, members, equal: new Set(), since: s.now, sentAt: s.now };
  ask(s);
}

function lead(s: ReplicaState): void {
  s.tailCheck = undefined;
  s.tailTorn = false;
  if (s.config.primary === NO_NODE) takeOver(s);
  else forceBallot(s);
}

/** What this replica lacks the others hold: one of them leads. The last member leaves the decision to an operator. */
function lack(s: ReplicaState, details: Readonly<Record<string, unknown>>): void {
  note(s, "tail", { ...details, lacks: true, maxPrepared: s.list.maxPrepared });
  s.tailCheck = undefined;
  s.tailTorn = true;
  if (s.config.primary !== s.self) return;
  if (s.config.secondaries.length === 0) stepAside(s);
  else leadNoMore(s);
}

function ask(s: ReplicaState): void {
  for (const node of s.tailCheck!.members) {
    send(s, node, { kind: "tailQuery", body: { ...head(s), check: s.tailCheck!.number } });
  }
}

/** A member asks whether it lacks anything. Learners and spectators know nothing of what was committed. */
export function onTailQuery(s: ReplicaState, message: TailQueryMessage): void {
  const isMember = s.status === "primary" || isFollower(s) ||
    (s.status === "inactive" && (s.transient || s.hasLearned));
  if (!isMember) return;
  const { list: { maxPrepared, newestBallot: mutationBallot }, restarted, mayLack } = s;
  send(s, message.from, {
    kind: "tailReport",
    body: {
      ...head(s),
      maxPrepared,
      mutationBallot,
      restarted,
      mayLack,
      asker: message.incarnation,
      check: message.check,
    },
  });
}

/**
 * What a member holds. The later reign counts more than the longer log: what is only in the log of an earlier one was
 * never committed (§10.4).
 */
export function onTailReport(s: ReplicaState, message: TailReportMessage): void {
  const check = s.tailCheck;
  if (check === undefined || !check.members.includes(message.from)) return;
  // The member may have logged more since it answered an earlier comparison.
  const isOurs = message.asker === s.incarnation && message.check === check.number;
  if (message.asker !== 0 && !isOurs) return;
  const { from: node, maxPrepared, mutationBallot, restarted } = message;
  const newer = mutationBallot - s.list.newestBallot || maxPrepared - s.list.maxPrepared;
  // One that may lack something cannot lead. A commit needs this replica, so what only the other one has was never committed.
  if (newer > 0 && !message.mayLack) return lack(s, { node, committed: maxPrepared });
  note(s, "tail", { node, lacks: false });
  // A process that never ended has its memory to prove what its disk says.
  if (!restarted) return lead(s);
  check.equal.add(node);
  continueCheck(s, check);
}

/** After an outage the best copy shall lead: one that may hold more is waited for, but not longer than a member is. */
function continueCheck(s: ReplicaState, { members, equal, since }: TailCheck): boolean {
  const isMost = 2 * (equal.size + 1) > members.length + 1;
  const isOver = equal.size === members.length || s.now - since > s.settings.prepareTimeoutMs;
  if (!isMost || !isOver) return false;
  lead(s);
  return true;
}

/** Asks again; lets others lead when too few answer. */
export function tickTailCheck(s: ReplicaState): void {
  const check = s.tailCheck;
  if (check === undefined || continueCheck(s, check)) return;
  if (s.now - check.since > SILENT_TIMEOUTS * s.settings.prepareTimeoutMs) {
    const silent = check.members.filter((node) => !check.equal.has(node));
    note(s, "tail", { silent });
    s.tailCheck = undefined;
    // Without a primary the next proposal of meta asks again.
    if (s.config.primary === s.self) leadNoMore(s);
    return;
  }
  if (s.now - check.sentAt < s.settings.prepareResendMs) return;
  check.sentAt = s.now;
  ask(s);
}

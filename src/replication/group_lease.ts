// The group lease: during a meta outage, every secondary promises its primary not to ask for the lead. Invariants: a
// primary's lease ends before any of the promises that it rests on, and a replica that has lost contact with meta is the
// primary only while it holds that lease. Rules: docs/internals/replication.md, "Meta outages" (§21).

import { machineWall, type Now, uptime } from "../base/clock.ts";
import type { NodeId } from "../base/ids.ts";
import type { LeaseGrantMessage, LeaseRequestMessage } from "../schema/messages/replica_rpc.ts";
import { failWaiting } from "./execution.ts";
import type { LeaseTerms, RecoveredState } from "./io.ts";
import { becomePrimary } from "./primary.ts";
import { becomeInactive, becomeSecondary, becomeTransient, discardGrants } from "./standing.ts";
import {
  head,
  note,
  type OutageState,
  type Reconfiguration,
  type ReplicaState,
  send,
} from "./state.ts";

/** Requests per lease while it is held, and while it is not. */
const RENEWALS = 5;
const ATTEMPTS = 20;

/** The state of a replica that has just been created or loaded. */
export function initialOutage(terms: LeaseTerms, recovered: RecoveredState, now: Now): OutageState {
  const mayHavePromised = recovered.existed && recovered.newborn !== true;
  return {
    ...terms,
    isActive: false,
    isUnconfirmed: false,
    wall: machineWall(now),
    uptime: uptime(now),
    followedAt: -1,
    promise: undefined,
    forgottenUntil: mayHavePromised ? now.mono + (terms.formerLeaseMs ?? terms.leaseMs) : -Infinity,
    askedUnder: -1,
    askedAt: -Infinity,
    roundCount: 0,
    rounds: new Map(),
    grants: new Map(),
    until: { mono: -Infinity, wall: -Infinity },
  };
}

/** The server has gained or lost its outage lease. */
export function onOutage(s: ReplicaState, active: boolean): void {
  const { outage } = s;
  if (outage.isActive === active) return;
  outage.isActive = active;
  if (!active) return endOutage(s);
  // A hand-over could not finish, and would hold writes until meta returns. Meta repeats its proposal.
  if (s.primary !== undefined && s.damage === undefined) {
    s.primary.handOverSince = undefined;
    s.primary.leaves = false;
  }
  if (!s.connected && isIdle(s) && outage.followedAt === s.ballot) {
    becomeSecondary(s);
    outage.isUnconfirmed = true;
  }
  requestLease(s);
}

function endOutage(s: ReplicaState): void {
  const { outage } = s;
  if (outage.isUnconfirmed) suspend(s, "lost contact with meta");
  if (!s.connected && s.status === "learner") becomeInactive(s, "lost contact with meta");
  if (s.connected && isIdle(s)) s.out.push({ kind: "requestConfigSync" });
  discardGrants(s);
  if (outage.askedUnder !== s.ballot) return;
  outage.askedUnder = -1;
  // The next failover need not wait for promises that nobody relies on (§21.7).
  sendRequest(s, ++outage.roundCount, 0);
}

function sendRequest(s: ReplicaState, round: number, leaseMs: number): void {
  const body = { ...head(s), round, leaseMs };
  for (const node of s.config.secondaries) {
    send(s, node, { kind: "leaseRequest", body });
  }
}

/** A primary or secondary stops serving until meta or its peers confirm its role. */
export function suspend(s: ReplicaState, reason: string): void {
  s.outage.isUnconfirmed = false;
  if (s.status !== "primary" && s.status !== "secondary") return;
  if (s.status === "secondary") s.outage.followedAt = s.ballot;
  failWaiting(s);
  note(s, "status", { to: "transient", reason });
  becomeTransient(s);
}

/** Whether the replica is transient without having asked meta or its members for anything. */
function isIdle({ status, transient, reconfiguration, tailCheck }: ReplicaState): boolean {
  return status === "inactive" && transient && reconfiguration === undefined &&
    tailCheck === undefined;
}

/** Whether the replica is the primary of its ballot, or was until it lost its lease (§21.8). */
function mayLead(s: ReplicaState): boolean {
  const { config } = s;
  if (config.ballot !== s.ballot || config.primary !== s.self) return false;
  return s.status === "primary" || (s.reigning && isIdle(s));
}

/** Whether every secondary's promise covers `now`. */
export function holdsGroupLease(s: ReplicaState, now: Now): boolean {
  const { isActive, askedUnder, until } = s.outage;
  return isActive && askedUnder === s.ballot && uptime(now) < until.mono &&
    machineWall(now) < until.wall;
}

/** The time of the current step on the clocks that leases use. */
function leaseTime({ outage }: ReplicaState): Now {
  return { mono: outage.uptime, wall: outage.wall };
}

/** Runs before every event of an outage: a primary without a lease must not tell secondaries that their rows are fresh. */
export function checkGroupLease(s: ReplicaState): void {
  if (s.status !== "primary" || !s.outage.isUnconfirmed || holdsGroupLease(s, leaseTime(s))) return;
  note(s, "groupLease", { held: false, silent: silentGrantors(s) });
  suspend(s, "the group lease has expired");
}

/** Whether every member that the request names is one already, with the same primary and the same keys. */
function onlyRemovesOthers({ self }: ReplicaState, { change, node }: Reconfiguration): boolean {
  if (change === "PRIMARY_FORCE_UPDATE_BALLOT") return true;
  return (change === "DOWNGRADE_TO_INACTIVE" || change === "REMOVE") && node !== self;
}

/** A primary withdraws a request that never reached meta, or that is harmless if it did, so that it can resume (§21.8). */
function withdrawRequest(s: ReplicaState): void {
  const { reconfiguration: open } = s;
  if (open === undefined || !s.reigning || s.restarted) return;
  if (open.inDoubt !== 0 && !onlyRemovesOthers(s, open)) return;
  note(s, "reconfigure", { withdrawn: open.change });
  s.reconfiguration = undefined;
}

/** Asks the secondaries for the lease when that is due. */
export function requestLease(s: ReplicaState): void {
  const { outage } = s;
  if (!outage.isActive) return;
  withdrawRequest(s);
  if (!mayLead(s)) return;
  if (outage.askedUnder !== s.ballot) discardGrants(s);
  const sent = leaseTime(s);
  const pauseMs = outage.leaseMs / (holdsGroupLease(s, sent) ? RENEWALS : ATTEMPTS);
  if (s.now - outage.askedAt < pauseMs) return;
  outage.askedAt = s.now;
  outage.askedUnder = s.ballot;
  const round = ++outage.roundCount;
  outage.rounds.set(round, sent);
  for (const old of outage.rounds.keys()) if (old <= round - ATTEMPTS) outage.rounds.delete(old);
  sendRequest(s, round, Math.floor(outage.leaseMs));
  updateLease(s);
}

/** A secondary makes the promise (§21.5), or learns that its primary has discarded it (§21.7). */
export function onLeaseRequest(s: ReplicaState, request: LeaseRequestMessage): void {
  const { outage } = s;
  const { ballot, round } = request;
  if (request.leaseMs === 0) {
    const { promise } = outage;
    if (promise?.ballot === ballot && promise.round < round) outage.promise = undefined;
    return;
  }
  if (ballot !== s.ballot || s.status !== "secondary" || !outage.isActive) return;
  // After a restart, this server waits only for its own setting.
  const leaseMs = Math.min(request.leaseMs, Math.floor(outage.leaseMs));
  const newest = outage.promise?.ballot === ballot ? outage.promise.round : 0;
  outage.promise = { ballot, round: Math.max(round, newest), until: s.now + outage.leaseMs };
  send(s, request.from, { kind: "leaseGrant", body: { ...head(s), round, leaseMs } });
}

/** A secondary has made its promise. */
export function onLeaseGrant(s: ReplicaState, grant: LeaseGrantMessage): void {
  const { rounds, grants, safetyMs, askedUnder } = s.outage;
  const sent = rounds.get(grant.round);
  if (sent === undefined || grant.ballot !== askedUnder || grant.ballot !== s.ballot) return;
  const validMs = grant.leaseMs - safetyMs;
  const until = { mono: sent.mono + validMs, wall: sent.wall + validMs };
  if (until.mono > (grants.get(grant.from)?.mono ?? -Infinity)) grants.set(grant.from, until);
  updateLease(s);
}

/** The lease ends with the earliest grant. A primary that had lost it resumes. */
function updateLease(s: ReplicaState): void {
  const { outage } = s;
  if (!mayLead(s)) return;
  let [mono, wall] = [Infinity, Infinity];
  for (const node of s.config.secondaries) {
    const grant = outage.grants.get(node);
    mono = Math.min(mono, grant?.mono ?? -Infinity);
    wall = Math.min(wall, grant?.wall ?? -Infinity);
  }
  outage.until = { mono, wall };
  if (s.status === "primary" || !holdsGroupLease(s, leaseTime(s))) return;
  note(s, "groupLease", { held: true });
  outage.isUnconfirmed = true;
  becomePrimary(s, false);
}

/** The secondaries whose promises have expired. */
function silentGrantors({ config, outage }: ReplicaState): NodeId[] {
  return config.secondaries.filter((node) =>
    (outage.grants.get(node)?.mono ?? -Infinity) <= outage.uptime
  );
}

/** Why the replica does not serve, if the reason is that meta is unreachable; otherwise "". */
export function outageProblem(s: ReplicaState): string {
  if (s.connected) return "";
  if (!s.outage.isActive) return "The replica server has no contact with a meta leader";
  const silent = mayLead(s) ? silentGrantors(s) : [];
  const cause = silent.length > 0
    ? `a member (${silent.join(", ")}) is unavailable`
    : s.reconfiguration !== undefined
    ? "its configuration was being changed"
    : mayLead(s)
    ? "its group lease has expired"
    : "this replica is not its primary";
  return `No meta server leads, and the partition cannot be served here because ${cause}`;
}

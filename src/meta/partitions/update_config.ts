// Changing the configuration of one partition, asked for by its primary or decided by meta.
// Invariants: one change of a partition is in flight at a time; no server sees a configuration before
// the store confirmed it; the stored one is built here from the current one, so it differs exactly
// as the request's change and node say. Rules: docs/internals/meta.md, "Changing a configuration".

import { judgeRemoval } from "./cut_off.ts";
import { Err } from "../../base/errors.ts";
import { formatPartition, NO_NODE, type NodeId } from "../../base/ids.ts";
import { sameMembers } from "../../schema/partition_config.ts";
import { withGuests } from "../../schema/redis_guests.ts";
import type { ConfigChange, PartitionConfig } from "../../schema/types.ts";
import {
  type Action,
  NOT_WHOLE,
  type PartitionState,
  type TableState,
} from "../state/cluster_state.ts";
import { mayAsk, membersOf, nextConfig, sameConfig } from "../state/config_change.ts";
import { roundMsOf } from "../state/degradation.ts";
import type { MetaBody, StoreChange, Token } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import { levelNow, type MetaState, note, type Reign, reply, write } from "../state/meta_state.ts";
import { partitionPath, partitionValue, tablePath } from "../state/stored.ts";
import { tableValue } from "../../schema/table_record.ts";
import { type SplitStep, splitStep } from "./split.ts";
import { formerLeaderOf, judgeClosed } from "./successors.ts";

/** Accepted at every level: nothing can be lost by it, and a healthy primary commits nothing until it is answered. */
const TAKES_NOBODY_OUT: ReadonlySet<ConfigChange> = new Set([
  "UPGRADE_TO_SECONDARY",
  "DOWNGRADE_TO_SECONDARY",
  "PRIMARY_FORCE_UPDATE_BALLOT",
  "SPLIT",
]);

/** A request of a replica (rules 1-7). */
export function onUpdateConfig(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"updateConfig">,
  token: Token,
): void {
  const found = reign.cluster.partition(request.config.partition);
  if (found === undefined) return answer(s, token, Err.OBJECT_NOT_FOUND, undefined);
  const { table, partition } = found;
  const { config } = partition;
  const node = reign.detector.get(request.from);
  // A process that was declared dead, or was replaced by a newer one, has no say until it is back.
  if (node === undefined || !node.alive || request.incarnation < node.incarnation) return;
  const { inFlight } = partition;
  if (inFlight !== undefined) {
    // No answer (rule 5): the asker repeats. The repetition of what is being written gets its
    // answer.
    const { requested, from } = inFlight;
    const isSame = requested !== undefined && from === request.from &&
      inFlight.token !== undefined && sameConfig(requested, request.config);
    if (isSame) inFlight.token = token;
    return;
  }
  if (reign.cluster.outdated.has(partition)) return answer(s, token, Err.STATE_FREEZED, config);
  // Rule 1: the answer to the same request was lost.
  if (sameConfig(config, request.config)) return answer(s, token, Err.OK, config);
  if (table.info.status !== "available") return answer(s, token, Err.INVALID_VERSION, config);
  if (request.change === "SPLIT") return onSplit(s, reign, found, request, token);
  const next = acceptable(config, request);
  if (typeof next === "string") {
    const name = formatPartition(partition.partition);
    const { change, node, from } = request;
    note(s, "refusedChange", { partition: name, change, node, from, reason: next });
    return answer(s, token, Err.INVALID_VERSION, config);
  }
  if (isUnknownMember(reign, request)) {
    return refuse(s, reign, found, request, token, "the new member is dead");
  }
  const { change, node: about, from } = request;
  const isUnwanted = change === "UPGRADE_TO_SECONDARY" && partition.actions.length === 0;
  // The learner may have been collected as garbage while this request was delayed.
  if (isUnwanted && (isWholeForLong(s, partition) || reign.exclusions.blocking.has(about))) {
    return refuse(s, reign, found, request, token, "the move was abandoned");
  }
  const mayChange = allows(levelNow(s, reign), "steady") || TAKES_NOBODY_OUT.has(change);
  if (!mayChange) return answer(s, token, Err.STATE_FREEZED, config);
  if (keepsClosed(s, reign, found, request)) return answer(s, token, Err.STATE_FREEZED, config);
  const verdict = judgeRemoval(reign, partition, request, {
    now: s.now.mono,
    graceMs: s.settings.graceMs,
    probeRoundMs: s.settings.degradedServers === "off" ? 0 : roundMsOf(s.settings),
  });
  if (verdict === "later") return;
  if (verdict === "useless") return answer(s, token, Err.STATE_FREEZED, config);
  if (verdict === "withdrawn") {
    return refuse(s, reign, found, request, token, "the member responds again");
  }
  if (verdict === "passOn") {
    const then = () => passOn(s, reign, table, partition);
    return refuse(s, reign, found, request, token, "the requester is unreachable", then);
  }
  begin(s, reign, table, partition, { change, node: about, from, next, request, token });
}

/** Acts on {@link judgeClosed}. @returns Whether the request is refused. */
function keepsClosed(
  s: MetaState,
  reign: Reign,
  { table, partition }: Place,
  { change, node, from, closed }: MetaBody<"updateConfig">,
): boolean {
  const { config } = partition;
  switch (closed === undefined ? "leaves" : judgeClosed(reign.detector, partition, node, closed)) {
    case "leaves":
      return false;
    case "remembered":
      partition.leftLast = node;
      return false;
    case "replaced":
      partition.lastLeader = formerLeaderOf(partition);
      return false;
    case "throughPrimary":
      sendProposal(s, reign, table, config, { change, node, target: config.primary });
      return true;
    case "stays": {
      const reason = "its replica is closed, but no other is known to hold all of its writes";
      const name = formatPartition(partition.partition);
      note(s, "refusedChange", { partition: name, change, node, from, reason });
      return true;
    }
  }
}

/** Whether a partition has been fully replicated for so long that its other replicas are garbage. */
export function isWholeForLong(s: MetaState, { wholeSince }: PartitionState): boolean {
  return wholeSince !== NOT_WHOLE && s.now.mono - wholeSince * 1000 >= s.settings.garbageDelayMs;
}

interface Place {
  readonly table: TableState;
  readonly partition: PartitionState;
}

/**
 * Refuses what another moment might allow (rule 3). The asker goes on when it hears that, and a copy of the request may
 * still be on its way: the next ballot, with the same members, voids all copies first.
 *
 * @param then What follows when the ballot is stored.
 */
function refuse(
  s: MetaState,
  reign: Reign,
  { table, partition }: Place,
  request: MetaBody<"updateConfig">,
  token: Token,
  reason: string,
  then?: () => void,
): void {
  const { change: refused, node: about, from } = request;
  const name = formatPartition(partition.partition);
  note(s, "refusedChange", { partition: name, change: refused, node: about, from, reason });
  const { primary: node } = partition.config;
  const change = "PRIMARY_FORCE_UPDATE_BALLOT";
  const next = nextConfig(partition.config, change, node)!;
  begin(s, reign, table, partition, {
    change,
    node,
    from,
    next,
    request,
    token,
    refuses: true,
    then,
  });
}

/** All members of a partition hold its child: both configurations are stored, or neither (§18). */
function onSplit(
  s: MetaState,
  reign: Reign,
  place: Place,
  request: MetaBody<"updateConfig">,
  token: Token,
): void {
  const { table, partition } = place;
  const { config } = partition;
  const { change, node, from } = request;
  // The table itself may be on its way to another form: the asker repeats.
  if (table.busy) return;
  const { count } = request.config;
  const same = nextConfig(config, "SPLIT", from);
  if (same === undefined || !sameMembers({ ...same, count }, request.config)) {
    const name = formatPartition(partition.partition);
    const reason = "the requester is not allowed to make this change";
    note(s, "refusedChange", { partition: name, change, node, from, reason });
    return answer(s, token, Err.INVALID_VERSION, config);
  }
  const split = splitStep(table, partition, request.config);
  if (typeof split === "string") return refuse(s, reign, place, request, token, split);
  begin(s, reign, table, partition, {
    change,
    node,
    from,
    next: split.parent,
    request,
    token,
    split,
  });
}

/** The primary is cut off from members that are alive: one of them leads, and takes it out if it must. */
function passOn(s: MetaState, reign: Reign, table: TableState, partition: PartitionState): void {
  const { primary: node } = partition.config;
  const [change, since] = ["DOWNGRADE_TO_SECONDARY", s.now.mono] as const;
  const action: Action = { change, target: node, node, source: "cure", since, sentAt: since };
  note(s, "cutOff", { partition: formatPartition(partition.partition), node });
  reign.complaints.convict(node, s.now.mono);
  reign.cluster.setActions(partition, [action]);
  sendProposal(s, reign, table, partition.config, action);
}

/** What the request makes of the configuration, or why it may not. */
function acceptable(
  current: PartitionConfig,
  request: MetaBody<"updateConfig">,
): PartitionConfig | string {
  const { change, node, from, config } = request;
  if (config.ballot !== current.ballot + 1) return `ballot ${config.ballot} is not the next one`;
  if (!mayAsk(current, change, node, from)) {
    return "the requester is not allowed to make this " +
      "change";
  }
  const next = nextConfig(current, change, node);
  if (next === undefined) return "the change is impossible";
  if (!sameMembers(next, config)) return "the members do not match the requested change";
  return { ...next, committedHint: config.committedHint };
}

/** A new member must be alive, or it would have to be removed at once. */
function isUnknownMember(reign: Reign, request: MetaBody<"updateConfig">): boolean {
  const { change, node } = request;
  return change === "UPGRADE_TO_SECONDARY" && !reign.detector.isAlive(node);
}

function answer(
  s: MetaState,
  token: Token,
  error: number,
  config: PartitionConfig | undefined,
): void {
  reply<"updateConfig">(s, token, { error, config });
}

interface Change {
  readonly change: ConfigChange;
  readonly node: NodeId;
  readonly from: NodeId;
  readonly next: PartitionConfig;
  readonly request?: MetaBody<"updateConfig">;
  readonly token?: Token;
  /** With SPLIT. */
  readonly split?: SplitStep;
  /** The request is refused, and only gets a new ballot. */
  readonly refuses?: boolean;
  /** What follows when it is stored. */
  readonly then?: (() => void) | undefined;
}

function begin(
  s: MetaState,
  reign: Reign,
  table: TableState,
  partition: PartitionState,
  change: Change,
): void {
  // A partition follows its table's replica count with its next change.
  const next = { ...change.next, maxReplicaCount: table.info.maxReplicaCount };
  const { node, from, token, refuses = false } = change;
  const requested = change.request?.config;
  const inFlight = { change: change.change, node, next, from, token, requested, refuses };
  reign.cluster.setInFlight(partition, inFlight);
  const path = partitionPath(partition.partition);
  const value = partitionValue(next);
  const changes: StoreChange[] = [{ op: "set", path, value, version: partition.version }];
  const { split } = change;
  if (split !== undefined) {
    const child = { ...split.child, maxReplicaCount: next.maxReplicaCount };
    const place = partitionPath(child.partition);
    changes.push({ op: "create", path: place, value: partitionValue(child) });
    if (split.table !== undefined) {
      const { version } = table;
      const info = tableValue(split.table);
      changes.push({ op: "set", path: tablePath(table.info.tableId), value: info, version });
    }
    table.busy = true;
  }
  write(s, reign, changes, ([version, childVersion, tableVersion]) => {
    stored(s, reign, table, partition, version!);
    if (split !== undefined) born(s, reign, table, split, childVersion!, tableVersion);
    change.then?.();
  });
}

/** A partition has become two: the members of the child hear of it at once. */
function born(
  s: MetaState,
  reign: Reign,
  table: TableState,
  { child, table: info }: SplitStep,
  version: number,
  tableVersion: number | undefined,
): void {
  table.busy = false;
  table.splitMovedAt = s.now.mono;
  reign.cluster.addPartition(table, child, version);
  if (info !== undefined) reign.cluster.putTable(info, tableVersion!);
  const partition = formatPartition(child.partition);
  note(s, "split", { partition, ballot: child.ballot, primary: child.primary });
  for (const node of membersOf(child)) {
    reign.detector.hint(node);
    sendProposal(s, reign, table, child, { change: "SPLIT", node, target: node });
  }
}

/** The store has it: now it is visible. */
function stored(
  s: MetaState,
  reign: Reign,
  table: TableState,
  partition: PartitionState,
  version: number,
): void {
  const { change, node, next, token, refuses } = partition.inFlight!;
  const before = partition.config;
  reign.cluster.setInFlight(partition, undefined);
  // What it said was before it learned, or its process has started again since: only it can tell.
  const isNew = change === "UPGRADE_TO_SECONDARY";
  if (isNew && partition.reports.get(node)?.restarted === true) reign.detector.hint(node);
  reign.cluster.applyConfig(table, partition, next, version, s.now.mono);
  // A primary that steps down unasked, for example because it is corrupt, is the last choice as its own successor.
  if (change === "DOWNGRADE_TO_SECONDARY" && partition.actions[0]?.change !== change) {
    partition.avoid = [...partition.avoid, node];
  }
  note(s, "config", {
    partition: formatPartition(partition.partition),
    ballot: next.ballot,
    change,
    node,
    primary: next.primary,
    secondaries: next.secondaries.join(","),
  });
  if (token !== undefined) answer(s, token, refuses ? Err.INVALID_VERSION : Err.OK, next);
  hintMembers(reign, before, next);
  const leader = before.primary;
  if (change === "DROP_PARTITION" && leader !== NO_NODE) {
    // It serves until it hears that: at once, and not with its next beacon.
    sendProposal(s, reign, table, next, { change, node: leader, target: leader });
  }
  reign.touched.push({ table, partition });
}

/** Tells those who would not hear it from the partition's primary to sync. */
function hintMembers(reign: Reign, before: PartitionConfig, next: PartitionConfig): void {
  const after = membersOf(next);
  for (const node of membersOf(before)) {
    if (!after.includes(node) || next.primary === NO_NODE) reign.detector.hint(node);
  }
}

/** Asks a server for a change of a partition, or tells it of one. `node`: the server that it is about. */
export function sendProposal(
  s: MetaState,
  reign: Reign,
  table: TableState,
  config: PartitionConfig,
  { change, node, target, empty, priority, replaces = NO_NODE }: Omit<
    Action,
    "source" | "since" | "sentAt"
  >,
  trails?: boolean,
): void {
  const nodes = reign.detector.addresses([...membersOf(config), node, target]);
  s.out.push({
    kind: "send",
    to: target,
    message: {
      change,
      node,
      config,
      table: withGuests(table.info, (name) => reign.cluster.byName(name)?.info),
      nodes,
      empty: empty === true,
      incarnation: reign.detector.incarnation(target),
      trails,
      order: priority === undefined ? undefined : { priority, replaces },
    },
  });
}

/** Meta's own change: its outcome is told to no caller. */
export function changeConfig(
  s: MetaState,
  reign: Reign,
  table: TableState,
  partition: PartitionState,
  change: ConfigChange,
  node: NodeId,
  next: PartitionConfig,
): void {
  begin(s, reign, table, partition, { change, node, from: NO_NODE, next });
}

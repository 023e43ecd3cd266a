// Servers that leave for a while, or for good. Invariants: the drained and the forgotten servers are what the
// store has confirmed; a server is forgotten only when no configuration counts on it. Rules: docs/internals/meta.md,
// "Balancer".

import { Err } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { membersOf } from "../state/config_change.ts";
import { type MetaBody, putChange, type Token } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import {
  fail,
  failDenied,
  levelNow,
  levelText,
  type MetaState,
  note,
  type Reign,
  reply,
  write,
} from "../state/meta_state.ts";
import {
  BLACK_LIST_PATH,
  DEGRADED_PATH,
  DRAINED_PATH,
  EXCLUDED_PATH,
  FORGOTTEN_PATH,
  nodeListValue,
} from "../state/stored.ts";

/** Where each list is stored. */
const PATHS = {
  drained: DRAINED_PATH,
  forgotten: FORGOTTEN_PATH,
  blackList: BLACK_LIST_PATH,
  excluded: EXCLUDED_PATH,
  degraded: DEGRADED_PATH,
} as const;
type Lists = { readonly [Name in keyof typeof PATHS]?: ReadonlySet<NodeId> };

/** Whether the server gets nothing new: an operator empties it, or it is about to end. */
export function isDrained(reign: Reign, node: NodeId): boolean {
  return reign.drained.nodes.has(node) || reign.detector.get(node)?.stats?.draining === true;
}

/** Marks a server as drained, or takes the mark away; answered once it is stored. */
export function onDrain(
  s: MetaState,
  reign: Reign,
  { node, drained }: MetaBody<"drain">,
  token: Token,
): void {
  const { nodes } = reign.drained;
  const next = new Set(nodes);
  if (drained) next.add(node);
  else next.delete(node);
  // A server that died under an earlier leader is known only to its partitions.
  if (drained && reign.detector.get(node) === undefined && !lostMembers(reign).has(node)) {
    return fail(s, token, Err.OBJECT_NOT_FOUND, `Unknown replica server "${node}"`);
  }
  if (next.size === nodes.size) return reply<"drain">(s, token, { drained: [...nodes] });
  if (isBusy(reign)) return fail(s, token, Err.BUSY, BUSY_TEXT);
  const alive = [...reign.detector.nodes].filter((other) => other.alive);
  if (drained && alive.every((other) => next.has(other.node))) {
    const text = `Every live server would be drained; add one before you drain "${node}"`;
    return fail(s, token, Err.INVALID_ARGUMENT, text);
  }
  reign.waiting.add(token);
  storeLists(s, reign, { drained: next }, () => {
    const { balance } = reign;
    if (drained) balance.avoidsCopies = false;
    // What it had is spread evenly over the others, without another command.
    if (drained && !balance.running) Object.assign(balance, { running: true, started: 0 });
    balance.nextAt = -Infinity;
    note(s, "drain", { node, drained });
    reply<"drain">(s, token, { drained: [...next] });
  }, token);
}

const BUSY_TEXT = "Another server's drain state is being changed; try again";

function isBusy({ drained, forgotten }: Reign): boolean {
  return drained.busy || forgotten.busy;
}

/** Writes the lists that are given, all or none; `done` runs when they are stored. */
export function storeLists(
  s: MetaState,
  reign: Reign,
  lists: Lists,
  done: () => void,
  token?: Token,
): void {
  const names = Object.keys(lists) as (keyof Lists)[];
  for (const name of names) reign[name].busy = true;
  const changes = names.map((name) =>
    putChange(PATHS[name], nodeListValue([...lists[name]!]), reign[name].version)
  );
  const denied = (reason: string) => {
    for (const name of names) reign[name].busy = false;
    failDenied(s, token, reason);
  };
  write(s, reign, changes, (versions) => {
    for (const [i, name] of names.entries()) {
      reign[name] = { nodes: lists[name]!, version: versions[i]!, busy: false };
    }
    done();
  }, token === undefined ? undefined : denied);
}

/** Forgets a server that is gone for good: it is no longer listed, counted or expected. */
export function onForgetNode(
  s: MetaState,
  reign: Reign,
  { node }: MetaBody<"forgetNode">,
  token: Token,
): void {
  const state = reign.detector.get(node);
  const lost = lostMembers(reign);
  const isMarked = reign.drained.nodes.has(node);
  // A partition that lost everybody would wait for it, also under a leader that never met it.
  const isMissed = lost.has(node) && !reign.forgotten.nodes.has(node);
  if (state === undefined && !isMarked && !isMissed && reign.tieBreaker !== node) {
    return fail(s, token, Err.OBJECT_NOT_FOUND, `Unknown replica server "${node}"`);
  }
  const held = partitionsOf(reign, node);
  if (held > 0) {
    const way = allows(levelNow(s, reign), "steady")
      ? "drain it, or wait until its replicas have been replaced"
      : `no server can replace it now. ${levelText(s, reign)}`;
    const text = `"${node}" is still a member of ${held} partitions: ${way}`;
    return fail(s, token, Err.INVALID_STATE, text);
  }
  if (state?.alive === true) {
    const text = `"${node}" is alive and would return with its next heartbeat: stop its process, ` +
      "then wait until it is shown as UNALIVE";
    return fail(s, token, Err.INVALID_STATE, text);
  }
  const done = () => {
    // It was dead when it was asked for, and may have come back while the mark was being taken away.
    if (reign.detector.isAlive(node)) {
      return fail(
        s,
        token,
        Err.INVALID_STATE,
        `"${node}" came back; it is no longer marked as drained`,
      );
    }
    reign.detector.forget(node);
    if (reign.tieBreaker === node) reign.tieBreaker = undefined;
    reign.nextCureAt = s.now.mono;
    note(s, "drain", { node, forgotten: true });
    reply<"forgetNode">(s, token, {});
  };
  if (!isMarked && !isMissed) return done();
  if (isBusy(reign)) return fail(s, token, Err.BUSY, BUSY_TEXT);
  const drained = new Set([...reign.drained.nodes].filter((other) => other !== node));
  const forgotten = new Set([...reign.forgotten.nodes, node].filter((other) => lost.has(other)));
  const lists = { ...isMarked ? { drained } : {}, ...isMissed ? { forgotten } : {} };
  reign.waiting.add(token);
  storeLists(s, reign, lists, done, token);
}

/** A forgotten server is back: it counts again, and gets nothing before that is stored. */
export function remember(s: MetaState, reign: Reign, node: NodeId): void {
  const { nodes } = reign.forgotten;
  if (!nodes.has(node) || isBusy(reign)) return;
  const forgotten = new Set([...nodes].filter((other) => other !== node));
  storeLists(s, reign, { forgotten }, () => reign.nextCureAt = s.now.mono);
}

/** Servers that some partition remembers as lost members. */
function lostMembers(reign: Reign): Set<NodeId> {
  const lost = new Set<NodeId>();
  for (const { partitions } of reign.cluster.tables.values()) {
    for (const { config } of partitions) {
      for (const node of config.lastDrops) lost.add(node);
    }
  }
  return lost;
}

/** Partitions whose stored or coming configuration has the server as a member. */
function partitionsOf(reign: Reign, node: NodeId): number {
  let count = 0;
  for (const { partitions } of reign.cluster.tables.values()) {
    for (const { config, inFlight, actions } of partitions) {
      const isMember = membersOf(config).includes(node) ||
        (inFlight !== undefined && membersOf(inFlight.next).includes(node)) ||
        actions.some((action) => action.node === node && action.change.startsWith("ADD"));
      if (isMember) count++;
    }
  }
  return count;
}

// Servers that an operator keeps from getting new replicas: they go on with what they have. Invariant: the
// list in memory is what the store has confirmed. Rules: docs/internals/meta.md, "Cure".

/** Characters of a server's name; a host has at most 253. */
const NAME_MAX = 300;
/** Servers that may be listed: the list is one node of the store, which takes 1 MB. */
const LISTED_MAX = 1000;

/** Shows or changes the list; answered once it is stored. */
export function onBlackList(
  s: MetaState,
  reign: Reign,
  { action, node }: MetaBody<"blackList">,
  token: Token,
): void {
  const { nodes, busy } = reign.blackList;
  const next = new Set(nodes);
  if (action === "add") next.add(node);
  if (action === "remove") next.delete(node);
  // Also a server that is still to come may be listed.
  if (action !== "show" && (node.length > NAME_MAX || !/^\S+:\d+$/.test(node))) {
    const text = `"${node.slice(0, NAME_MAX)}" is not a server address: expected host:port`;
    return fail(s, token, Err.INVALID_ARGUMENT, text);
  }
  if (action === "add" && next.size > LISTED_MAX) {
    return fail(
      s,
      token,
      Err.BUSY,
      `The blacklist has reached its limit of ${LISTED_MAX} servers`,
    );
  }
  if (next.size === nodes.size) return reply<"blackList">(s, token, { nodes: [...nodes] });
  if (busy) return fail(s, token, Err.BUSY, "The blacklist is being changed; try again");
  reign.waiting.add(token);
  storeLists(s, reign, { blackList: next }, () => {
    reign.nextCureAt = s.now.mono;
    note(s, "blackList", { node, action });
    reply<"blackList">(s, token, { nodes: [...next] });
  }, token);
}

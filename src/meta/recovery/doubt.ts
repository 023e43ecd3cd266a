// Is the store that a new leader has read the newest there is? More than half of the servers it names must say so,
// before this leader changes anything: a leader that made changes that this store lacks had at least half of them alive, so
// one of these knows. Rules: docs/internals/meta.md, "Detecting a stale metadata store".

import { Err } from "../../base/errors.ts";
import { formatPartition, type NodeId } from "../../base/ids.ts";
import { listNames } from "../../base/name_list.ts";
import { membersOf } from "../state/config_change.ts";
import type { MetaRequest, Token } from "../state/io.ts";
import { type Doubt, fail, type MetaState, type Reign } from "../state/meta_state.ts";
import { foreignText } from "./recovery.ts";

/**
 * The server that also votes if the number of members is even: one that is excluded, or that a partition has lost and not
 * replaced. Without it, a cluster of three that runs on two could not confirm its store after losing either of them.
 */
export function tieBreakerOf(
  { cluster, degraded, excluded, forgotten }: Reign,
): NodeId | undefined {
  const members = new Set(cluster.members);
  if (members.size === 0 || members.size % 2 === 1) return undefined;
  const qualifies = (node: NodeId): boolean => !members.has(node) && !forgotten.nodes.has(node);
  const listed = [...degraded.nodes, ...excluded.nodes].find(qualifies);
  if (listed !== undefined) return listed;
  for (const { info, partitions } of cluster.tables.values()) {
    if (info.status !== "available") continue;
    for (const { config } of partitions) {
      const lost = config.lastDrops.findLast(qualifies);
      if (lost !== undefined && membersOf(config).length < config.maxReplicaCount) return lost;
    }
  }
  return undefined;
}

/** Of a store that was just read. */
export function newDoubt({ cluster, tieBreaker }: Reign): Doubt {
  const named = new Set(cluster.members);
  if (tieBreaker !== undefined) named.add(tieBreaker);
  const [agreeing, objecting] = [new Set<NodeId>(), new Set<NodeId>()];
  return { named, agreeing, objecting, isWaived: false, parked: new Map() };
}

/** Whether a report cannot confirm the store: one that was meant for an earlier leader may predate changes that the store lacks. */
export function isForEarlierReign({ doubt, revision }: Reign, named: string = ""): boolean {
  return doubt !== undefined && named !== "" && named !== revision.reign;
}

/** A server has told everything it holds. */
export function hear({ agreeing, objecting }: Doubt, node: NodeId, isNewer: boolean): void {
  (isNewer ? agreeing : objecting).delete(node);
  (isNewer ? objecting : agreeing).add(node);
}

/** Goes on without the servers that are missing; never against those that know better. */
export function waive(reign: Reign, doubt: Doubt): void {
  doubt.isWaived = !isContradicted(reign, doubt);
}

function isContradicted({ foreign }: Reign, { objecting }: Doubt): boolean {
  return foreign.size > 0 || objecting.size > 0;
}

/** Whether enough servers agree. Others than the named ones may have been away for long, or know nothing yet. */
export function isDispelled({ named, agreeing, isWaived }: Doubt): boolean {
  if (isWaived || named.size === 0) return isWaived || agreeing.size > 0;
  // Asked after every step.
  if (agreeing.size * 2 <= named.size) return false;
  return named.intersection(agreeing).size * 2 > named.size;
}

/**
 * Whether a request changes nothing that is stored: only these are let through while there is doubt. One that is not
 * named here, as every new one, is held back.
 */
export function onlyAsks({ name, body }: MetaRequest): boolean {
  switch (name) {
    case "beacon":
    case "queryConfig":
    case "listTables":
    case "listNodes":
    case "listUsers":
    case "listRoles":
    case "clusterInfo":
    case "dddDiagnose":
    case "syncUsers":
    // These have rules of their own: docs/internals/meta.md, "Detecting a stale metadata store", "Recovery", "Function levels".
    case "configSync":
    case "reportStored":
    case "recover":
    case "controlMeta":
      return true;
    case "splitTable":
      return body.action === "query";
    case "balance":
      return body.action === "status" || body.action === "plan";
    case "blackList":
      return body.action === "show";
    case "clusters":
      return body.add === undefined;
    default:
      return false;
  }
}

/** Answers a request, or keeps it, while there is doubt. @returns False if it is answered as always. */
export function holdInDoubt(
  s: MetaState,
  reign: Reign,
  doubt: Doubt,
  token: Token,
  request: MetaRequest,
): boolean {
  const { name, body } = request;
  if (name === "updateConfig") {
    doubt.parked.set(`${name} ${formatPartition(body.config.partition)}`, { token, request });
    return true;
  }
  // An old store may not know a table, or where it is, or that a user was dropped.
  const isOld = isContradicted(reign, doubt);
  const isMisled = name === "queryConfig"
    ? isOld || reign.cluster.byName(body.table) === undefined
    : name === "syncUsers" && isOld;
  if (!isMisled && onlyAsks(request)) return false;
  const error = isOld ? Err.UNDER_RECOVERY : Err.SERVICE_NOT_ACTIVE;
  fail(s, token, error, doubtText(reign, doubt));
  return true;
}

/** What is missing, for people. */
export function doubtText(reign: Reign, doubt: Doubt): string {
  if (isContradicted(reign, doubt)) return foreignText(reign);
  const { named, agreeing } = doubt;
  const missing = [...named.difference(agreeing)].sort();
  const who = named.size === 0
    ? "No replica server has contacted this leader yet"
    : `Only ${named.size - missing.length} of ${named.size} servers have confirmed that this ` +
      `metadata store is current; missing: ${listNames(missing)}`;
  return `${who}. No changes are accepted until then: start them, or continue without them: ` +
    "set_meta_level steady";
}

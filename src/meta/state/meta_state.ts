// What the parts of meta's state machine share: the reign, the settings, the output of the current
// step, and the one way to write. Invariants: a reign's state exists only while this process leads;
// a write's result is acted on exactly once, after the store confirmed it; a write whose outcome is
// unknown is decided by reading what is stored. Rules: docs/internals/meta.md, "Writing".

import { equalBytes } from "../../base/bytes.ts";
import type { Now } from "../../base/clock.ts";
import { Err } from "../../base/errors.ts";
import type { NodeId, TableId } from "../../base/ids.ts";
import { CLUSTER_FROZEN } from "../../base/frozen_texts.ts";
import type { ClusterRecord } from "../../schema/dup_records.ts";
import type { FunctionLevel } from "../../schema/messages/meta_rpc.ts";
import type { ClusterState, PartitionState, TableState } from "./cluster_state.ts";
import type { Complaints } from "./complaints.ts";
import { BLOCKING_RECOVERY_SHARE, type Exclusions, recoveryMsOf } from "./exclusions.ts";
import type { FailureDetector } from "./failure_detector.ts";
import { countGroup, type Revision } from "./history.ts";
import type {
  MetaAnswer,
  MetaBody,
  MetaEffect,
  MetaNote,
  MetaRequest,
  MetaRequestName,
  MetaSettings,
  Stock,
  StoreChange,
  StoredValue,
  StoreProblem,
  StoreResult,
  Token,
} from "./io.ts";
import { effectiveLevel } from "./levels.ts";
import type { Reservations } from "./reserved.ts";
import type { Forecast, KeptPlan } from "./shares.ts";
import type { History, Identity } from "./stored.ts";
import type { Work, WorkName } from "./work.ts";
import type { RoleRecord, UserRecord } from "../../schema/access.ts";
import type { ClockVote } from "./clock_vote.ts";

/** How long to wait before an uncertain write is looked up again, ms. */
const READ_BACK_RETRY_MS = 1000;

/** Hears that the store takes no such change, and that nothing changed. @returns True to have it tried again. */
export type Denied = (reason: string) => true | void;

interface PendingWrite {
  readonly changes: readonly StoreChange[];
  readonly done: (versions: readonly number[]) => void;
  readonly denied: Denied | undefined;
  /** Number of the newest attempt among all groups of changes. */
  revision: number;
  /** An attempt may have happened: a later refusal proves nothing about it. */
  uncertain: boolean;
  /** When to read back again, monotonic ms; Infinity while an answer is awaited. */
  readBackAt: number;
}

/** A table that is being dropped. */
export interface Drop {
  /** What follows. */
  readonly done: () => void;
  /** Who led a partition when its members were taken out, until it has said that it heard of that. */
  readonly leaders: Map<PartitionState, NodeId>;
  /**
   * Monotonic ms, -Infinity = nothing is unsure. An earlier meta began this, and it is not known which server led: it has
   * said so by then, or has no lease any more.
   */
  readonly unsureUntil: number;
}

/** Servers as stored; version -1 = nothing is stored. */
export interface NodeList {
  readonly nodes: ReadonlySet<NodeId>;
  readonly version: number;
  busy: boolean;
}

/** A recovery, begun by an operator; it ends with the reign at the latest. */
export interface Recovery {
  state: "waiting" | "asking" | "writing" | "done" | "failed";
  detail: string;
  lines: readonly string[];
  readonly request: MetaBody<"recover">;
  readonly nodes: readonly NodeId[];
  /** No server can hold a lease from then on, monotonic ms. */
  readonly askAt: number;
  readonly answers: Map<NodeId, Stock>;
  readonly failures: Map<NodeId, string>;
}

/** A server that holds data of another store, or knows more of this one than there is. */
export interface ForeignServer {
  readonly store: string;
  readonly isNewer: boolean;
  /** Monotonic ms of its newest beacon. */
  readonly heardAt: number;
}

/** What a reign knows of users. */
export interface Users {
  readonly byName: ReadonlyMap<string, UserRecord>;
  readonly roles: ReadonlyMap<string, RoleRecord>;
  /** Of the stored node; -1 = nothing is stored. */
  readonly version: number;
  /** The same of the node of roles. */
  readonly rolesVersion: number;
  /** See `accessState` of src/schema/access.ts. */
  readonly digest: string;
  /** A change is being stored. */
  busy: boolean;
}

/** A request that waits until this leader can answer it. */
export interface ParkedRequest {
  readonly token: Token;
  readonly request: MetaRequest;
}

/** A request for all tables that is answered when their health is counted. */
export interface Listing {
  readonly token: Token;
  readonly request: MetaBody<"listTables">;
}

/** Whether the store that a new leader has read is the newest one there is. */
export interface Doubt {
  /** Members of the stored configurations, and the tie-breaker. */
  readonly named: ReadonlySet<NodeId>;
  /** Servers that have told everything they hold, and hold nothing newer. */
  readonly agreeing: Set<NodeId>;
  /** Servers that hold a newer configuration. */
  readonly objecting: Set<NodeId>;
  /** An operator goes on without the others. */
  isWaived: boolean;
  /** What servers asked meanwhile, by the server and its subject: the newest of each. */
  readonly parked: Map<string, ParkedRequest>;
}

/** With a replica server, see contacts.ts. */
export interface Contact {
  /** When both have heard each other last, monotonic ms. */
  at: number;
  /** The server has not said since that it hears nothing. */
  isHeard: boolean;
  /** It misses the leader. */
  misses: boolean;
}

/** With which replica servers this process is in touch, see contacts.ts. All times are monotonic ms. */
export interface Contacts {
  readonly servers: Map<NodeId, Contact>;
  /** What the other meta servers were told; 0 = nothing that matters. */
  told: number;
  tickedAt: number;
  /** When this process went on after it had stood still. */
  pausedAt: number;
  askAt: number;
  /** How many times in a row another one was in touch with more. */
  beaten: number;
  beatenSince: number;
  /** How often in a row this process has given way lately, and when the last time was. */
  gaveWay: number;
  gaveWayAt: number;
}

/** The clusters as stored; version -1 = nothing is stored. */
export interface KnownClusters {
  readonly records: readonly ClusterRecord[];
  readonly version: number;
  busy: boolean;
}

/** What this process knows while it leads. */
export interface Reign {
  /** A server that votes on the store without being a member (recovery/doubt.ts). Unset when it is forgotten. */
  tieBreaker?: NodeId | undefined;
  readonly epoch: number;
  /** When it began to decide, monotonic ms. */
  since: number;
  /** The tree was read: requests are answered. */
  started: boolean;
  identity: Identity;
  /** Servers that are not admitted because they hold data of another store. */
  readonly foreign: Map<NodeId, ForeignServer>;
  /** Servers that are not admitted because their lease is not below the grace, and which start of each. */
  readonly longLeases: Map<NodeId, number>;
  /** Whether this leader has stored that all leases are short (servers/lease_bound.ts). */
  readonly leaseBound: { version: number; isStored: boolean; busy: boolean };
  recovery: Recovery | undefined;
  /** Where the store has been, and how far it is. */
  history: History;
  revision: Revision;
  /** The newest revision that any server has told. */
  revisionTold: number;
  /** Requests of before this leader could answer them; they get their turn one after the other. */
  readonly parked: ParkedRequest[];
  /** Until enough servers have shown that this is the newest store, nothing is changed. */
  doubt: Doubt | undefined;
  /** What an interrupted recovery has written. */
  leftovers: readonly StoredValue[];
  readonly cluster: ClusterState;
  readonly detector: FailureDetector;
  /** Servers that do not hear each other. */
  readonly complaints: Complaints;
  readonly writes: Map<number, PendingWrite>;
  /** Those that are looked up again: few, while 20,000 wait for the store after a loss of all power. */
  readonly retries: Set<number>;
  /** Requests whose answer waits for a write of a table; failed as unknown when the reign ends. */
  readonly waiting: Set<Token>;
  /** Names that a write in flight gives to a table. */
  readonly names: Set<string>;
  /**
   * Names that a table has given up, until when clients may still take them for it, monotonic ms.
   */
  readonly givenUp: Map<string, { readonly table: TableState; readonly until: number }>;
  /** No table gets another name before: which ones were given up under the last leader is not known, monotonic ms. */
  namesFrom: number;
  /** Tables being dropped. */
  readonly drops: Map<TableState, Drop>;
  /** When all partitions are looked at, and when those that need something, monotonic ms. */
  nextCureAt: number;
  nextIllAt: number;
  /** Not before then. */
  nextPassAt: number;
  /** When expired tables are looked for next, monotonic ms. */
  nextPurgeAt: number;
  /** How often all servers were looked at for one that takes a replica, and none was found. */
  vainSearches: number;
  /** What does not fit into one step, by name. */
  readonly work: Map<WorkName, Work<void>>;
  /** The event `goOn` is on its way, or is being worked on. */
  isGoingOn: boolean;
  /** The balancer: an operator's run, the moves it began, when the next round may begin, what it would do. */
  readonly balance: {
    running: boolean;
    /** The run follows a brief exclusion, so replicas move only to servers that can catch up from the log. */
    avoidsCopies: boolean;
    /** `running` as the store has it (version -1 = no node), and the responses that wait for the two to agree. */
    readonly stored: {
      running: boolean;
      version: number;
      busy: boolean;
      readonly waiting: (() => void)[];
    };
    started: number;
    nextAt: number;
    forecast: Forecast | undefined;
    /** What it plans on, and the servers and tables for which that was made. */
    kept:
      | { readonly basis: string; readonly avoidsCopies: boolean; readonly plan: KeptPlan }
      | undefined;
    /** Who wants to hear of the next forecast. */
    readonly waiting: ((forecast: Forecast) => void)[];
  };
  /** Servers to be emptied. */
  drained: NodeList;
  /** Servers that an operator declared gone for good, of those that partitions remember as lost members. */
  forgotten: NodeList;
  /** Servers that get no new replica. */
  blackList: NodeList;
  /** Servers that an operator excluded, and the one that is excluded because it is degraded. */
  excluded: NodeList;
  degraded: NodeList;
  readonly exclusions: Exclusions;
  /** This cluster and others. */
  clusters: KnownClusters;
  /** Who may log in. */
  users: Users;
  /** Requests for tables whose health is being counted, oldest first. */
  readonly listings: Listing[];
  /** Set while a backup has metadata that was lost with the previous store. */
  backupWarning?: string;
  /** Set while a backup policy is failing. */
  policyWarning?: string;
  /** The repositories whose owner this leader has determined. */
  repositories?: { readonly own: string[]; readonly foreign: string[] };
  /** Why a partition was last left without a replica for lack of disk space, and when, in monotonic ms. */
  spaceWarning?: { readonly text: string; readonly at: number };
  /** Tables that take rows in from outside now: none of them is split (docs/develop/bulk-load.md). `undefined` = not known yet. */
  loading: ReadonlySet<TableId> | undefined;
  /** Partitions whose configuration changed in this step: looked at again before it ends. */
  readonly touched: { readonly table: TableState; readonly partition: PartitionState }[];
}

/** See the file comment. */
export interface MetaState {
  readonly self: NodeId;
  readonly clusterName: string;
  metaServers: readonly string[];
  deadMetaServers: readonly string[];
  readonly coordinator: string;
  readonly settings: MetaSettings;
  level: FunctionLevel;
  reign: Reign | undefined;
  /** Who leads, as far as known; "" = unknown. */
  leader: NodeId;
  /** See the event of this name. */
  leaderUntil: number;
  storeProblem?: StoreProblem | undefined;
  /** Set by {@link abdicate}: the reign ends with this step. */
  abdicated: string | undefined;
  /** Numbers of writes never repeat, so that a late result of an earlier reign finds nothing. */
  lastWrite: number;
  /** With which servers this process is in touch, also while it does not lead. */
  readonly contacts: Contacts;
  /** Decides the cluster time, which `now` shows. */
  readonly clocks: ClockVote;
  /** Loads of tables from outside are led beside the core. */
  hasLoads: boolean;
  /** Names that operations need until they end. */
  reservations: Reservations;
  /** Set at the start of every step. */
  now: Now;
  out: MetaEffect[];
}

/** Whether this process may act as leader right now: ack beacons, answer, propose. */
export function leads(s: MetaState): boolean {
  return s.reign !== undefined && s.now.mono < s.leaderUntil;
}

/** Whether a server is excluded, by an operator or automatically. */
export function isExcluded({ excluded, degraded, exclusions }: Reign, node: NodeId): boolean {
  return excluded.nodes.has(node) || degraded.nodes.has(node) || exclusions.blocking.has(node);
}

/** When an excluded server is readmitted if it stays healthy, in monotonic ms; Infinity if it has not recovered. */
export function readmissionAt(s: MetaState, reign: Reign, node: NodeId): number {
  const { records, blocking, detector } = reign.exclusions;
  const record = records.get(node);
  const { level } = detector.findingOf(node);
  const isSuspected = level === "suspected" && record?.isForStall !== true;
  const isFaulty = level === "degraded" || isSuspected || detector.blocksWrites(node) ||
    !reign.detector.isAlive(node);
  if (record === undefined || isFaulty || reign.excluded.nodes.has(node)) return Infinity;
  const recoveryMs = recoveryMsOf(s.settings, record.relapses);
  const healthySince = Math.min(record.healthySince, s.now.mono);
  return Math.max(
    reign.degraded.nodes.has(node) ? healthySince + recoveryMs : -Infinity,
    (blocking.get(node) ?? -Infinity) + BLOCKING_RECOVERY_SHARE * recoveryMs,
  );
}

/** Answers a request. */
export function reply<Name extends MetaRequestName>(
  s: MetaState,
  token: Token,
  response: MetaAnswer<Name>,
): void {
  s.reign?.waiting.delete(token);
  s.out.push({ kind: "reply", token, response });
}

/** Refuses a request. */
export function fail(s: MetaState, token: Token, error: number, detail: string): void {
  s.reign?.waiting.delete(token);
  s.out.push({ kind: "fail", token, error, detail });
}

/** Refuses a request because the store does not take what it would change. */
export function failDenied(s: MetaState, token: Token, reason: string): void {
  fail(
    s,
    token,
    Err.STORE_FAILED,
    `Nothing was changed, because the metadata store rejected it: ${reason}`,
  );
}

/** Pushes a note. */
export function note(s: MetaState, event: MetaNote, details: Record<string, unknown>): void {
  s.out.push({ kind: "note", event, details });
}

/** The chosen function level, lowered while too few servers are alive. */
export function levelNow(s: MetaState, reign: Reign): FunctionLevel {
  const { aliveCount } = reign.detector;
  return effectiveLevel(s.level, aliveCount, serverCount(reign), s.settings.alivePercentMin);
}

/** The known servers, dead or alive. An absent tie-breaker counts, because it can confirm the store for the next leader. */
export function serverCount({ detector, tieBreaker }: Reign): number {
  const isAbsent = tieBreaker !== undefined && detector.get(tieBreaker) === undefined;
  return detector.knownCount + Number(isAbsent);
}

/** Why the level forbids something and how that ends, for people. */
export function levelText(s: MetaState, reign: Reign): string {
  const level = levelNow(s, reign);
  if (level === s.level) {
    return `The function level is ${level}; set_meta_level steady lifts ` +
      "this restriction";
  }
  const [aliveCount, knownCount] = [reign.detector.aliveCount, serverCount(reign)];
  return `${CLUSTER_FROZEN}: ${aliveCount} of ${knownCount} known replica servers are alive; ` +
    "restart the others, or start new ones, which may be empty";
}

/**
 * Writes all changes or none; `done` runs once they are stored, with the new versions. It never
 * runs if the reign ends before.
 *
 * @param denied Without it a change that the store does not take is tried again until it does.
 */
export function write(
  s: MetaState,
  reign: Reign,
  changes: readonly StoreChange[],
  done: (versions: readonly number[]) => void,
  denied?: Denied,
): void {
  const number = ++s.lastWrite;
  const pending = { changes, done, denied, revision: 0, uncertain: false, readBackAt: Infinity };
  reign.writes.set(number, pending);
  attempt(s, reign, number, pending);
}

function attempt(s: MetaState, reign: Reign, write: number, pending: PendingWrite): void {
  const changes = [...pending.changes, countGroup(reign.revision)];
  pending.revision = reign.revision.sent;
  s.out.push({ kind: "store", epoch: reign.epoch, write, changes });
}

/** The store's answer to a write. */
export function onStored(s: MetaState, reign: Reign, number: number, result: StoreResult): void {
  const pending = reign.writes.get(number);
  if (pending === undefined) return;
  switch (result.kind) {
    case "done":
      reign.writes.delete(number);
      reign.revision.hasNode = true;
      reign.revision.stored = Math.max(reign.revision.stored, pending.revision);
      return pending.done(result.versions);
    case "refused":
      if (pending.uncertain) return readBack(s, number, pending);
      // Only the leader writes, and it knows every version: another one leads.
      return abdicate(s, `The metadata store rejected a write: ${result.reason}`);
    case "denied":
      note(s, "storeRefused", { write: number, reason: result.reason });
      if (!pending.uncertain && pending.denied !== undefined && !pending.denied(result.reason)) {
        reign.writes.delete(number);
      } else readBackLater(s, reign, number, pending);
      return;
    case "unknown":
      pending.uncertain = true;
      note(s, "storeUnknown", { write: number, reason: result.reason });
      return readBack(s, number, pending);
  }
}

/** What is stored where a write's outcome was unknown. */
export function onReadBack(
  s: MetaState,
  reign: Reign,
  number: number,
  nodes: readonly (StoredValue | undefined)[] | undefined,
): void {
  const pending = reign.writes.get(number);
  if (pending === undefined) return;
  if (nodes === undefined) {
    readBackLater(s, reign, number, pending);
    return;
  }
  const found = pending.changes.map((change, i) => compare(change, nodes[i]));
  if (found.every((outcome) => outcome === "done")) {
    reign.writes.delete(number);
    // Which attempt it was is not known, and so not its revision.
    reign.revision.hasNode = true;
    return pending.done(nodes.map((node) => node?.version ?? -1));
  }
  if (found.every((outcome) => outcome === "open")) {
    // Not there yet, and may still be on its way. The versions let only one of both attempts
    // through, and their content is the same.
    attempt(s, reign, number, pending);
    pending.readBackAt = Infinity;
    return;
  }
  abdicate(s, "The metadata store has data that this leader did not write");
}

/** Reads again what could not be read before. */
export function tickWrites(s: MetaState, reign: Reign): void {
  for (const number of reign.retries) {
    const pending = reign.writes.get(number);
    if (pending === undefined) reign.retries.delete(number);
    else if (s.now.mono >= pending.readBackAt) readBack(s, number, pending);
  }
}

function readBackLater(s: MetaState, reign: Reign, write: number, pending: PendingWrite): void {
  pending.readBackAt = s.now.mono + READ_BACK_RETRY_MS;
  reign.retries.add(write);
}

function readBack(s: MetaState, write: number, pending: PendingWrite): void {
  pending.readBackAt = Infinity;
  const paths = pending.changes.map((change) => change.path);
  s.out.push({ kind: "readBack", write, paths });
}

function compare(change: StoreChange, stored: StoredValue | undefined): "done" | "open" | "alien" {
  if (change.op === "create") {
    if (stored === undefined) return "open";
    return stored.version === 0 && equalBytes(stored.value, change.value) ? "done" : "alien";
  }
  if (stored?.version === change.version) return "open";
  if (change.op === "delete") return stored === undefined ? "done" : "alien";
  const isOurs = stored?.version === change.version + 1 && equalBytes(stored.value, change.value);
  return isOurs ? "done" : "alien";
}

/** Ends the reign because it is not, or cannot be, ours. */
export function abdicate(s: MetaState, reason: string): void {
  s.out.push({ kind: "abdicate", reason });
  s.abdicated = reason;
}

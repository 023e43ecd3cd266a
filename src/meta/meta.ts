// Meta: the authority over configurations. One logical thread: it takes one event, decides, and
// pushes effects. Invariants: only the leader decides, and it acts towards others only while its
// leadership is proven (`leaderUntil`); everything it shows was stored before; what a reign knew
// ends with it. The rules are in docs/internals/meta.md.

import type { Now } from "../base/clock.ts";
import { Err } from "../base/errors.ts";
import { NO_NODE, type NodeId, type TableId } from "../base/ids.ts";
import { type FunctionLevel, NAME_LEASE_MS } from "../schema/messages/meta_rpc.ts";
import { Complaints } from "./state/complaints.ts";
import { newBalance, onBalance, onMoveReplica, tickBalance } from "./balance/balance.ts";
import { storeRun } from "./balance/stored_run.ts";
import { onBlackList, onDrain, onForgetNode } from "./servers/drain.ts";
import { onExcludeNode, tickExclusions } from "./servers/exclusion.ts";
import { newExclusions } from "./state/exclusions.ts";
import { ClusterState } from "./state/cluster_state.ts";
import { beginWork, continueWork, type Work } from "./state/work.ts";
import { onConfigSync } from "./servers/config_sync.ts";
import { cureAll, cureIll, curePartition, onDead } from "./partitions/cure.ts";
import { leftLastOf } from "./partitions/successors.ts";
import { FailureDetector } from "./state/failure_detector.ts";
import { NO_HISTORY } from "./state/history.ts";
import {
  META_REQUESTS,
  type MetaBody,
  type MetaEffect,
  type MetaEvent,
  type MetaRequest,
  type MetaRequestName,
  type MetaSettings,
  type OwnOrder,
  type Token,
} from "./state/io.ts";
import { allows } from "./state/levels.ts";
import { NO_RESERVATIONS, type Reservations, whyReserved } from "./state/reserved.ts";
import { loadCluster } from "./read_store.ts";
import {
  abdicate,
  fail,
  leads,
  levelNow,
  levelText,
  type MetaState,
  note,
  onReadBack,
  onStored,
  type Reign,
  tickWrites,
} from "./state/meta_state.ts";
import { onClusterInfo, onDddDiagnose, onListNodes, onListTables, onQueryConfig } from "./views.ts";
import { onControlMeta, onPropose } from "./operator.ts";
import {
  onRecallTable,
  onRenameTable,
  onSetMaxReplicaCount,
  onUpdateTableEnvs,
} from "./tables/table_changes.ts";
import { holdInDoubt, isDispelled, onlyAsks } from "./recovery/doubt.ts";
import { continueDrops, onDropTable, resumeDrop } from "./tables/drops.ts";
import { tickPurge } from "./tables/purge.ts";
import { whyLate } from "./tables/names.ts";
import { continueCreate, onCreateTable } from "./tables/tables.ts";
import {
  onRecover,
  onReportStored,
  recoveryHold,
  tickRecovery,
  unheardHold,
} from "./recovery/recovery.ts";
import { newContacts, onRivals, tickContacts } from "./servers/contacts.ts";
import { healthDetails } from "./health.ts";
import { tickLeaseBound } from "./servers/lease_bound.ts";
import { countClocks, onBeacon, onEnded, refuseHeard } from "./servers/beacons.ts";
import { ClockVote } from "./state/clock_vote.ts";
import { onSplitTable } from "./tables/splits.ts";
import { onUpdateConfig } from "./partitions/update_config.ts";
import {
  onCreateRole,
  onDropRole,
  onDropUser,
  onGrant,
  onGrantRole,
  onListRoles,
  onListUsers,
  onPutUser,
  onSyncUsers,
} from "./tables/users.ts";
import { onImportUsers } from "./tables/user_import.ts";
import { onChangeDups, onClusters, storedClusters } from "./regions/clusters.ts";
import { storedUsers } from "./tables/user_store.ts";

/** What a core is told when it is made. */
export interface MetaOptions {
  /** host:port that others reach this server by. */
  readonly self: NodeId;
  readonly cluster: string;
  readonly metaServers: readonly string[];
  /** Description of the store, for people. */
  readonly coordinator: string;
  readonly settings: MetaSettings;
}

/** See the file comment. */
export class MetaCore {
  readonly #s: MetaState;
  /** See `ClusterView.loadedAt`. The task that runs bulk loads sets it. */
  loadedAt: (table: TableId) => number = () => 0;

  constructor(options: MetaOptions) {
    this.#s = {
      self: options.self,
      clusterName: options.cluster,
      metaServers: options.metaServers,
      deadMetaServers: [],
      coordinator: options.coordinator,
      settings: options.settings,
      level: options.settings.functionLevel,
      reign: undefined,
      leader: "",
      leaderUntil: -Infinity,
      abdicated: undefined,
      lastWrite: 0,
      contacts: newContacts(),
      clocks: new ClockVote(options.settings, (event, details) => note(this.#s, event, details)),
      hasLoads: false,
      reservations: NO_RESERVATIONS,
      now: { mono: 0, wall: 0 },
      out: [],
    };
  }

  /**
   * "standby": another one leads, or none; "loading": reading the store; "leading": deciding.
   */
  get role(): "standby" | "loading" | "leading" {
    if (this.#s.reign === undefined) return "standby";
    return this.#s.reign.started ? "leading" : "loading";
  }

  get beaconIntervalMs(): number {
    return this.#s.settings.beaconIntervalMs;
  }

  /** Tables that take rows in from outside now; `undefined` = this leader does not know that yet. */
  get loading(): ReadonlySet<TableId> | undefined {
    return this.#s.reign?.loading;
  }

  /** Loads are led beside this core: from its next reign on it splits no table before it is told of them. */
  awaitLoads(): void {
    this.#s.hasLoads = true;
  }

  /** The task of loads knows them all, those included that it is about to store. */
  tellLoading(tables: ReadonlySet<TableId>): void {
    if (this.#s.reign !== undefined) this.#s.reign.loading = tables;
  }

  /** Names that operations need; who leads them says so here. */
  get reservations(): Reservations {
    return this.#s.reservations;
  }

  set reservations(reservations: Reservations) {
    this.#s.reservations = reservations;
  }

  /** A warning about metadata backups for `cluster_info`; "" for none. */
  set backupWarning(text: string) {
    if (this.#s.reign !== undefined) this.#s.reign.backupWarning = text;
  }

  /** A warning about backup policies for `cluster_info`; "" for none. */
  set policyWarning(text: string) {
    if (this.#s.reign !== undefined) this.#s.reign.policyWarning = text;
  }

  /** Where replica servers may upload the log archive, and where they must stop. */
  set repositories(repositories: NonNullable<Reign["repositories"]>) {
    if (this.#s.reign !== undefined) this.#s.reign.repositories = repositories;
  }

  /** What it may do by itself now; see state/levels.ts. */
  get level(): FunctionLevel {
    const { reign, level } = this.#s;
    return reign === undefined ? level : levelNow(this.#s, reign);
  }

  /** Why it mends and begins nothing now, for people; "" = it does. */
  get unsteady(): string {
    const { reign } = this.#s;
    return reign === undefined || allows(this.level, "steady") ? "" : levelText(this.#s, reign);
  }

  /** Name of the cluster. */
  get cluster(): string {
    return this.#s.clusterName;
  }

  /** Who leads, as far as known; "" = unknown. */
  get leader(): NodeId {
    return this.#s.leader;
  }

  /** The reign's state, for invariant checks and status pages; not to be changed. */
  get reign(): Readonly<Reign> | undefined {
    return this.#s.reign;
  }

  /** What the health checks of a leader add; "" if there is nothing. */
  get warning(): string {
    const s = this.#s;
    if (s.reign?.started !== true) return s.storeProblem?.text ?? "";
    return healthDetails(s, s.reign).map(([, text]) => text).join(". ");
  }

  /** "host:port" of every meta server, as far as known. */
  get metaServers(): readonly string[] {
    return this.#s.metaServers;
  }

  /** Meta servers that belong to the cluster but are down; only the leader knows them. */
  get deadMetaServers(): readonly string[] {
    return this.#s.deadMetaServers;
  }

  /** Tables that this leader makes from now on have larger numbers. */
  skipTableIds(upTo: TableId): void {
    this.#s.reign?.cluster.skipTableIds(upTo);
  }

  /** The cluster time and its votes; not to be changed. */
  get clocks(): Pick<ClockVote, "time" | "isPending" | "offsetMs"> {
    return this.#s.clocks;
  }

  /** Takes one event at `now`, a reading of the machine's own clocks, and pushes what the driver must do, in order. */
  step(event: MetaEvent, now: Now, out: MetaEffect[]): void {
    const s = this.#s;
    s.out = out;
    s.now = s.clocks.time.read(now);
    switch (event.kind) {
      case "tick":
        tick(s);
        break;
      case "leaderUntil":
        s.leaderUntil = event.mono;
        break;
      case "storeProblem":
        s.storeProblem = event.problem;
        break;
      case "elected":
        onElected(s, event.epoch);
        break;
      case "following":
        endReign(s, `following ${event.leader}`);
        s.leader = event.leader;
        break;
      case "lost":
        endReign(s, event.reason);
        break;
      case "loaded":
        onLoaded(s, event);
        break;
      case "stored":
        if (s.reign !== undefined) onStored(s, s.reign, event.write, event.result);
        break;
      case "readBack":
        if (s.reign !== undefined) onReadBack(s, s.reign, event.write, event.nodes);
        break;
      case "request":
        onRequest(s, event.token, event.request);
        break;
      case "candidates":
        s.metaServers = event.names;
        s.deadMetaServers = event.dead;
        break;
      case "rivals":
        onRivals(s, event.servers);
        break;
      case "ended":
        onEnded(s, event);
        break;
      case "goOn":
        if (s.reign?.isGoingOn === true) continueWork(s, s.reign);
        break;
    }
    afterStep(s);
  }
}

/** What changed configurations lead to, in the same step. */
function afterStep(s: MetaState): void {
  if (s.abdicated !== undefined) {
    endReign(s, s.abdicated);
    s.abdicated = undefined;
  }
  const { reign } = s;
  if (reign === undefined) return;
  if (reign.started && reign.doubt !== undefined && isDispelled(reign.doubt)) goOn(s, reign);
  const touched = reign.touched.splice(0);
  for (const { table, partition } of touched) curePartition(s, reign, table, partition);
  if (reign.drops.size > 0) continueDrops(s, reign);
}

function tick(s: MetaState): void {
  const { reign } = s;
  tickContacts(s);
  countClocks(s);
  if (reign === undefined) return;
  tickWrites(s, reign);
  const { dead, pausedMs } = reign.detector.check(s.now.mono);
  if (pausedMs > 0 && reign.detector.knownCount > 0) {
    note(s, "detectorPaused", { pausedMs: Math.round(pausedMs) });
  }
  if (!reign.started || !leads(s)) {
    // Servers that have died meanwhile are looked at then.
    reign.nextCureAt = s.now.mono;
    return;
  }
  tickLeaseBound(s, reign);
  tickRecovery(s, reign);
  tickExclusions(s, reign);
  tickPurge(s, reign);
  storeRun(s, reign);
  if (dead.length > 0) onDead(s, reign, dead);
  else if (!reign.work.has("cure") && s.now.mono >= reign.nextPassAt) {
    const then = () => tickBalance(s, reign);
    if (s.now.mono >= reign.nextCureAt) cureAll(s, reign, [], then);
    else if (s.now.mono >= reign.nextIllAt) cureIll(s, reign, then);
  }
}

function onElected(s: MetaState, epoch: number): void {
  endReign(s, "re-elected");
  s.leader = s.self;
  s.level = s.settings.functionLevel;
  s.reign = {
    epoch,
    since: s.now.mono,
    started: false,
    identity: { store: "", former: [], recovering: false, version: -1 },
    foreign: new Map(),
    leaseBound: { version: -1, isStored: false, busy: false },
    longLeases: new Map(),
    recovery: undefined,
    history: NO_HISTORY,
    revision: { reign: "", sent: 0, stored: 0, hasNode: false },
    revisionTold: 0,
    parked: [],
    doubt: undefined,
    leftovers: [],
    cluster: new ClusterState(),
    detector: new FailureDetector(s.settings, s.now.mono, epoch),
    complaints: new Complaints(),
    writes: new Map(),
    retries: new Set(),
    waiting: new Set(),
    names: new Set(),
    givenUp: new Map(),
    namesFrom: -Infinity,
    drops: new Map(),
    nextCureAt: s.now.mono,
    nextIllAt: s.now.mono,
    nextPassAt: s.now.mono,
    nextPurgeAt: s.now.mono,
    vainSearches: 0,
    work: new Map(),
    isGoingOn: false,
    balance: newBalance(),
    drained: { nodes: new Set(), version: -1, busy: false },
    forgotten: { nodes: new Set(), version: -1, busy: false },
    blackList: { nodes: new Set(), version: -1, busy: false },
    excluded: { nodes: new Set(), version: -1, busy: false },
    degraded: { nodes: new Set(), version: -1, busy: false },
    exclusions: newExclusions(),
    clusters: storedClusters(),
    users: storedUsers(),
    listings: [],
    loading: s.hasLoads ? undefined : new Set(),
    touched: [],
  };
  s.out.push({ kind: "load", epoch });
}

/** The store's content: from now on this process decides. */
function onLoaded(s: MetaState, loaded: Extract<MetaEvent, { kind: "loaded" }>): void {
  const { reign } = s;
  if (reign === undefined || reign.epoch !== loaded.epoch || reign.started) return;
  beginWork(s, reign, "load", loading(s, reign, loaded));
}

function* loading(
  s: MetaState,
  reign: Reign,
  loaded: Extract<MetaEvent, { kind: "loaded" }>,
): Work<void> {
  const problem = yield* loadCluster(s, reign, loaded, () => start(s, reign));
  if (problem !== undefined) abdicate(s, problem);
}

function start(s: MetaState, reign: Reign): void {
  reign.started = true;
  reign.since = s.now.mono;
  if (reign.cluster.tables.size > 0) reign.namesFrom = s.now.mono + NAME_LEASE_MS;
  refuseHeard(s, reign);
  const { cluster, detector } = reign;
  // Everybody gets a full grace period, whatever the leader before had heard.
  for (const node of cluster.members) detector.expect(node, s.now.mono);
  for (const { partitions } of cluster.tables.values()) {
    for (const partition of partitions) {
      const gone = leftLastOf(partition.config);
      if (gone === NO_NODE || reign.forgotten.nodes.has(gone)) continue;
      partition.leftLast = gone;
      detector.expect(gone, s.now.mono);
    }
  }
  if (reign.doubt === undefined) detector.settle(false);
  const { epoch } = reign;
  note(s, "leading", { epoch, tables: cluster.tables.size, partitions: cluster.size });
  answerParked(s, reign);
}

/** A thousand servers may have told what they store: that is too much for one step. */
function answerParked(s: MetaState, reign: Reign): void {
  if (!reign.work.has("parked")) beginWork(s, reign, "parked", answering(s, reign));
}

function* answering(s: MetaState, reign: Reign): Work<void> {
  while (reign.parked.length > 0) {
    const { token, request } = reign.parked.shift()!;
    yield request.name === "configSync" ? request.body.replicas.length : 1;
    onRequest(s, token, request);
  }
}

/** The store is the newest there is: from now on it may be changed. */
function goOn(s: MetaState, reign: Reign): void {
  const { agreeing, named, parked, isWaived } = reign.doubt!;
  reign.doubt = undefined;
  reign.detector.settle(!isWaived && isOutage(reign));
  reign.nextCureAt = s.now.mono;
  note(s, "newestStore", { agreeing: agreeing.size, named: named.size, isWaived });
  for (const table of reign.cluster.tables.values()) {
    if (table.info.status === "creating") continueCreate(s, reign, table, () => {});
    if (table.info.status === "dropping") resumeDrop(s, reign, table);
  }
  reign.parked.push(...parked.values());
  answerParked(s, reign);
}

/** Whether most servers have lost their processes at once, and with them most partitions everybody who led. */
function isOutage({ detector }: Reign): boolean {
  const heard = [...detector.nodes].filter(({ collected }) => collected);
  return 2 * heard.filter(({ isRecovering }) => isRecovering).length > heard.length;
}

/** Stops everything at once: what the store still answers finds nothing to change. */
function endReign(s: MetaState, reason: string): void {
  const { reign } = s;
  s.reign = undefined;
  s.leader = "";
  if (reign === undefined) return;
  for (const { token } of reign.listings) {
    fail(s, token, Err.FORWARD_TO_OTHERS, "");
  }
  for (const token of reign.waiting) {
    const detail = "Leadership was lost while the change was being stored";
    fail(s, token, Err.OUTCOME_UNKNOWN, detail);
  }
  note(s, "stopped", { epoch: reign.epoch, reason });
}

/** What the level "stopped" forbids: whatever an operator could change by it. */
const CHANGES_TABLES: ReadonlySet<MetaRequestName> = new Set([
  "createTable",
  "dropTable",
  "recallTable",
  "renameTable",
  "updateTableEnvs",
  "changeDups",
  "setMaxReplicaCount",
  "splitTable",
]);

function changesTables(request: MetaRequest): boolean {
  // Rights on a table are variables of it; without a table, a user is made an administrator.
  if (request.name === "grant") return request.body.table !== "";
  return CHANGES_TABLES.has(request.name) && !onlyAsks(request);
}

/** What is answered while tables are being rebuilt. */
const ALWAYS: ReadonlySet<MetaRequestName> = new Set([
  "recover",
  "clusterInfo",
  "listNodes",
  "controlMeta",
  "reportStored",
]);

function onRequest(s: MetaState, token: Token, request: MetaRequest): void {
  const { reign } = s;
  if (request.name === "beacon") return onBeacon(s, token, request.body);
  if (reign === undefined || !leads(s)) {
    const leader = reign === undefined ? s.leader : "";
    return fail(s, token, Err.FORWARD_TO_OTHERS, leader);
  }
  if (!reign.started) {
    // Refused, it would come again five times a second, with everything the server stores.
    if (request.name === "configSync") return void reign.parked.push({ token, request });
    return fail(s, token, Err.SERVICE_NOT_ACTIVE, "The meta leader is loading its metadata");
  }
  if (!ALWAYS.has(request.name)) {
    const hold = recoveryHold(reign);
    if (hold !== undefined) return fail(s, token, Err.UNDER_RECOVERY, hold);
  }
  if (reign.doubt !== undefined && holdInDoubt(s, reign, reign.doubt, token, request)) return;
  if (request.name === "queryConfig") {
    const hold = unheardHold(s, reign);
    if (hold !== undefined) return fail(s, token, Err.SERVICE_NOT_ACTIVE, hold);
  }
  if (changesTables(request) && !allows(levelNow(s, reign), "blind")) {
    return fail(s, token, Err.STATE_FREEZED, levelText(s, reign));
  }
  if (s.clocks.isPending && changesTables(request)) {
    return fail(s, token, Err.SERVICE_NOT_ACTIVE, "The meta leader is comparing clocks");
  }
  const late = whyLate(reign.cluster, META_REQUESTS[request.name], request.body);
  if (late !== undefined) return fail(s, token, late.error, late.detail);
  const held = whyReserved(s.reservations, reign.cluster, request);
  if (held !== undefined) return fail(s, token, held.error, held.detail);
  (HANDLERS[request.name] as Handler<Decided>)(s, reign, request.body, token, request.own);
}

type Decided = Exclude<MetaRequestName, "beacon">;
type Handler<Name extends Decided> = (
  s: MetaState,
  reign: Reign,
  body: MetaBody<Name>,
  token: Token,
  own?: OwnOrder,
) => void;

/** They run only while this process leads, and its store is read. */
const HANDLERS: { readonly [Name in Decided]: Handler<Name> } = {
  queryConfig: onQueryConfig,
  configSync: onConfigSync,
  updateConfig: onUpdateConfig,
  createTable: onCreateTable,
  dropTable: onDropTable,
  recallTable: onRecallTable,
  renameTable: onRenameTable,
  listTables: onListTables,
  updateTableEnvs: onUpdateTableEnvs,
  setMaxReplicaCount: onSetMaxReplicaCount,
  listNodes: onListNodes,
  clusterInfo: onClusterInfo,
  controlMeta: onControlMeta,
  propose: onPropose,
  balance: onBalance,
  moveReplica: onMoveReplica,
  drain: onDrain,
  forgetNode: onForgetNode,
  blackList: onBlackList,
  excludeNode: onExcludeNode,
  clusters: onClusters,
  changeDups: onChangeDups,
  splitTable: onSplitTable,
  dddDiagnose: onDddDiagnose,
  recover: onRecover,
  reportStored: onReportStored,
  putUser: onPutUser,
  dropUser: onDropUser,
  listUsers: onListUsers,
  grant: onGrant,
  createRole: onCreateRole,
  dropRole: onDropRole,
  grantRole: onGrantRole,
  listRoles: onListRoles,
  syncUsers: onSyncUsers,
  importUsers: onImportUsers,
};

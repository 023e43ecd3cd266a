// Performs restores: src/backup/restore.ts says what, here it is done, with meta's own core
// for tables, with replica servers for rows. Invariants: a restore is stored before anything is made; what an earlier leader
// has begun goes on here; while rows are restored the store is told not to remove what they are read from.
// docs/internals/backup-format.md, "Restoring".

import { deletionTime } from "../../../src/base/clock.ts";
import { Err, StoreError } from "../../../src/base/errors.ts";
import type { StoredNode } from "../../../src/coordination/coordinator.ts";
import {
  advance,
  cancel,
  infoOf,
  infoOfRecord,
  layoutOfRun,
  lockOutcomesOf,
  newRun,
  onAnswer,
  onDone,
  onFailed,
  onSilence,
  type RestoreAction,
  type RestorePart,
  type RestoreRun,
  type RestoreView,
} from "../../../src/backup/restore.ts";
import {
  isFormer,
  isHidden,
  planRestore,
  type RestoreRecord,
  type RestoreRequest,
  type RestoreSource,
  tablesOf,
  withCut,
} from "../../../src/backup/restore_plan.ts";
import {
  accessText,
  finalEnvs,
  formerEnvs,
  rightsChange,
  unfinishedEnvs,
} from "../../../src/backup/restore_rights.ts";
import { type GroupStage, stageOf } from "../../../src/backup/restore_group.ts";
import { sharedChoice } from "../../../src/backup/lost_cluster.ts";
import { toJson } from "../../../src/schema/codec/json_record.ts";
import type { Stored } from "../../../src/backup/backup_state.ts";
import { recoveryHold } from "../../../src/meta/recovery/recovery.ts";
import { isDrained } from "../../../src/meta/servers/drain.ts";
import {
  type MetaBody,
  type MetaRequestName,
  type OwnOrder,
  putChange,
} from "../../../src/meta/state/io.ts";
import { claimTableSpace } from "../../../src/meta/state/disk_use.ts";
import { type Hold, notWhile } from "../../../src/meta/state/reserved.ts";
import type { Reign } from "../../../src/meta/state/meta_state.ts";
import { whyKept } from "../../../src/meta/tables/shared.ts";
import { fromHex, fromUtf8 } from "../../../src/base/bytes.ts";
import { StoreProblem } from "../../../storage/objects/object_store.ts";
import { background, isTransient, reportFailure } from "../../../src/observe/background.ts";
import type { Principal } from "../../../src/schema/access.ts";
import { type BackupTable, isSameTable } from "../../../src/schema/backup_records.ts";
import { RowBlock } from "../../../src/schema/codec/row_block.ts";
import { RestorePartition } from "../../../src/schema/messages/backup_rpc.ts";
import {
  CancelRestore,
  type RestoreInfo,
  RestoreStatus,
  StartRestore,
} from "../../../src/schema/messages/restore_rpc.ts";
import { InstallPart } from "../../../src/schema/messages/part_rpc.ts";
import type { RequestOf } from "../../../src/schema/messages/rpc.ts";
import { starterOf, whyEnded } from "../starter.ts";
import { SubscriptionNames } from "../subscriptions.ts";
import { CoreView } from "../cluster_view.ts";
import {
  handler,
  type HasLeft,
  type LeaderTask,
  refuse,
  type TaskHost,
  type TaskReign,
} from "../leader_tasks.ts";
import { type OpenStore, RestoreShelf } from "./restore_shelf.ts";
import { type FoundSource, RestoreSources, stampOf } from "./restore_source.ts";

const ROOT = "/restores";
const BEGUN_ANEW = "The meta leader has restarted in the meantime";
/** Of a stored record; one of a newer program has a larger one, and is left alone. */
const VERSION = 1;
/** Of a record with `excluded`, which an earlier build must not continue. */
const VERSION_WITH_WRITER = 2;
/** What could not be read is tried again, ms. */
const RETRY_MS = 1000;
const ANSWER_MS = 5000;
/** How one that has ended is remembered, ms. */
const KEPT_MS = 7 * 86_400_000;
/** A dropped table of a restore that failed is no loss. */
const RESERVE_SECONDS = 1;
/** The records of a group are stored in one write, which ZooKeeper limits to 1 MB. */
const GROUP_BYTES_MAX = 900_000;

/** Looks at all of a backup. @returns What is wrong with it; "" = nothing. @throws {StoreError} If it cannot begin */
export type VerifyBackup = (
  store: string,
  backup: number,
  level: RestoreRequest["work"] | "no",
) => Promise<string>;

const WHOLE_BACKUP: Omit<RestoreRequest, "work" | "store" | "backup"> = {
  cluster: "",
  untilMs: 0,
  point: "",
  table: "",
  tableId: 0,
  target: "",
  partitionCount: 0,
  maxReplicaCount: 0,
  hashKeys: [],
  ttl: "keep",
  replace: false,
  skipDamaged: false,
  dryRun: false,
  exact: false,
  lostCluster: false,
  writer: 0,
  allowInconsistent: false,
};

type StoredRestore = Stored<RestoreRecord>;

/** See the file comment. */
export class RestoreTask implements LeaderTask {
  readonly name = "restores";
  readonly root = ROOT;
  readonly handlers = [
    handler(
      StartRestore,
      async (request, who, hasLeft) => ({ info: await this.#start(request, who, hasLeft) }),
    ),
    handler(RestoreStatus, async ({ restore }) => ({
      restores: this.#list().filter((info) => restore === 0 || info.restore === restore),
      found: this.#found.get(restore) ?? new RowBlock(),
    })),
    handler(CancelRestore, async ({ restore }) => {
      // One whose backup cannot be read can be cancelled, too.
      const one = this.#stored.find(({ record }) => record.restore === restore && isOpen(record));
      const run = this.#runs.get(restore) ?? (one && this.#resume(one, undefined));
      if (run !== undefined && cancel(run, undefined, this.#stages().get(run.record.group))) {
        return {};
      }
      refuse(`Restore ${restore} is no longer running`);
    }),
  ];
  readonly #host: TaskHost;
  readonly #cluster: CoreView;
  readonly #shelf: RestoreShelf;
  readonly #sources: RestoreSources;
  readonly #runs = new Map<number, RestoreRun>();
  /** Of earlier leaders: ended, or waiting for their manifest. */
  #stored: StoredRestore[] = [];
  readonly #found = new Map<number, RowBlock>();
  #reign: TaskReign | undefined;
  #isReading = false;
  #readAt = -Infinity;
  #last = 0;
  /** Verifications that a policy waits for. */
  readonly #verifying = new Map<number, PromiseWithResolvers<string>>();
  /** Those that are being stored. */
  readonly #beginning = new Set<RestoreRecord>();
  /** The users by which its user was judged last. */
  readonly #judged = new WeakMap<RestoreRun, unknown>();

  constructor(host: TaskHost, openStore: OpenStore, isRecovering: (store: string) => boolean) {
    this.#host = host;
    this.#cluster = new CoreView(host.core);
    host.core.reservations = {
      whyNameHeld: (name) =>
        this.#whyHeld(({ target, hidden, former, replace }) => {
          return name === target || name === hidden || (replace && name === former);
        }),
      whyUnfinished: (table) => this.#whyHeld(({ hidden }) => table === hidden),
      isUnfinished: (table) =>
        isHidden(table) &&
        (!this.#isKnown || this.#open().some(({ hidden }) => table === hidden)),
      successorOf: (table, since) => this.#successorOf(table, since),
      expectedBytes: (table) =>
        isHidden(table)
          ? this.#open().find(({ hidden }) => table === hidden)?.partitionBytes ?? 0
          : 0,
    };
    this.#shelf = new RestoreShelf(openStore);
    this.#sources = new RestoreSources({
      ...host,
      view: this.#cluster,
      shelf: this.#shelf,
      isRecovering,
    });
  }

  begin(reign: TaskReign, stored: readonly StoredNode[]): void {
    this.#reign = reign;
    const wall = deletionTime(this.#host.clock.now());
    const old: StoredRestore[] = [];
    for (const { path, value, version } of stored) {
      if (path === ROOT) continue;
      const { version: format, record } = JSON.parse(fromUtf8(value));
      if (format !== VERSION && format !== VERSION_WITH_WRITER) continue;
      const isOld = !isOpen(record) && record.endedAt < wall - KEPT_MS;
      (isOld ? old : this.#stored).push({ record, version });
    }
    if (old.length === 0) return;
    const changes = old.map(({ record: { restore }, version }) => {
      return { op: "delete", path: `${ROOT}/${restore}`, version } as const;
    });
    // The next leader tries again.
    void background("prune_restores", () => reign.write(changes), [isTransient]);
  }

  tick(): void {
    const { mono } = this.#host.clock.now();
    const isWaiting = this.#stored.some(({ record }) => isOpen(record));
    if (isWaiting && !this.#isReading && mono >= this.#readAt) void this.#readBackups();
    for (const run of this.#runs.values()) this.#judge(run);
    const stages = this.#stages();
    for (const run of this.#runs.values()) {
      const stage = stages.get(run.record.group);
      for (const action of advance(run, this.#view(), stage)) this.#perform(run, action);
    }
  }

  /** The stage of each group, by its ID. */
  #stages(): Map<number | undefined, GroupStage> {
    const { cluster } = this.#host.core.reign!;
    const stored = this.#stored.map(({ record }) => ({ record, saved: record }));
    const groups = Map.groupBy([...this.#runs.values(), ...stored], ({ record }) => record.group);
    groups.delete(undefined);
    const hasTable = (name: string): boolean => cluster.byName(name) !== undefined;
    return new Map(Array.from(groups, ([id, members]) => [id, stageOf(members, hasTable)]));
  }

  #successorOf(table: string, since: number): number | "pending" | undefined {
    if (!isFormer(table)) return undefined;
    if (!this.#isKnown) return "pending";
    const record = [...this.#runs.values(), ...this.#stored].map(({ record }) => record)
      .find((one) => one.replace && one.former === table && (isOpen(one) || one.endedAt >= since));
    if (record === undefined) return undefined;
    return isOpen(record) ? "pending" : this.#cluster.tableNamed(record.target)?.tableId;
  }

  /** A table is made only as long as the user who began that may begin it. */
  #judge(run: RestoreRun): void {
    const { by, restore, work, store, backup, tables, target, state } = run.record;
    const { users } = this.#host.core.reign!;
    if (by === undefined || state !== "working" || this.#judged.get(run) === users) return;
    this.#judged.set(run, users);
    const [table = ""] = tables;
    const request = { ...WHOLE_BACKUP, work, store, backup, table, target };
    const why = whyEnded(this.#host, by, StartRestore, request);
    if (why !== undefined && cancel(run, why, this.#stages().get(run.record.group))) {
      this.#host.logger.warn("Restore aborted: permission denied", { restore, why });
    }
  }

  end(): void {
    this.#reign = undefined;
    this.#runs.clear();
    this.#stored = [];
    const error = new StoreError(Err.OUTCOME_UNKNOWN, BEGUN_ANEW);
    for (const { reject } of this.#verifying.values()) reject(error);
    this.#verifying.clear();
  }

  readonly verify: VerifyBackup = async (store, backup, level) => {
    if (level === "no") return "";
    const { restore } = await this.#start({ ...WHOLE_BACKUP, store, backup, work: level });
    const end = Promise.withResolvers<string>();
    this.#verifying.set(restore, end);
    return await end.promise;
  };

  /** Restores that make a table, as far as known. */
  #open(): RestoreRecord[] {
    const runs = [...this.#runs.values()].map(({ record }) => record);
    const stored = this.#stored.map(({ record }) => record);
    return [...runs, ...stored, ...this.#beginning]
      .filter((record) => record.work === "restore" && isOpen(record));
  }

  /** Whether the records of this reign are read. Meta's leadership may be over before {@link end} is called. */
  get #isKnown(): boolean {
    return this.#reign !== undefined && this.#reign.epoch === this.#host.core.reign?.epoch;
  }

  #whyHeld(isIt: (record: RestoreRecord) => boolean): Hold | undefined {
    const { reign } = this.#host.core;
    if (reign !== undefined && !this.#isKnown) {
      // The records are not read yet. A restore that has begun has a table of this kind.
      const isAny = [...reign.cluster.tables.values()].some(({ info }) => isHidden(info.name));
      if (!isAny) return undefined;
      const detail = "The meta leader is still loading the running restores and their table names";
      return { error: Err.SERVICE_NOT_ACTIVE, detail };
    }
    const found = this.#open().find(isIt);
    if (found === undefined) return undefined;
    const { target, restore } = found;
    return notWhile(`table "${target}" is being restored (cancel_restore ${restore} cancels that)`);
  }

  /** Goes on with what an earlier leader has begun, as soon as its backup can be read. */
  async #readBackups(): Promise<void> {
    const { clock, logger } = this.#host;
    const reign = this.#reign;
    this.#isReading = true;
    try {
      for (const one of this.#stored.filter(({ record }) => isOpen(record))) {
        const { store, cluster, manifest: object, point: place } = one.record;
        const manifest = await this.#shelf.manifest(store, cluster, object);
        const point = place === "" ? undefined : await this.#shelf.point(store, cluster, place);
        if (this.#reign !== reign || !this.#isKnown) return;
        // It may have been cancelled.
        if (this.#stored.includes(one)) this.#resume(one, { manifest, point });
      }
    } catch (error) {
      logger.warn("Restore cannot continue yet", { error: String(error) });
      this.#readAt = clock.now().mono + RETRY_MS;
    } finally {
      this.#isReading = false;
    }
  }

  #resume(one: StoredRestore, source: RestoreSource | undefined): RestoreRun {
    const run = newRun(one.record, source, this.#host.clock.now().mono, true);
    run.version = one.version;
    this.#runs.set(one.record.restore, run);
    this.#stored = this.#stored.filter((other) => other !== one);
    return run;
  }

  #view(): RestoreView {
    const { core, clock } = this.#host;
    const reign = core.reign!;
    const nodes = [...reign.detector.nodes].filter(({ node, alive }) =>
      alive && !isDrained(reign, node)
    );
    return {
      ...clock.now(),
      nodes: nodes.map(({ node }) => node),
      tableId: (name) => reign.cluster.byName(name)?.info.tableId,
      partitions: (name) =>
        reign.cluster.byName(name)?.partitions.map(({ config }) => config) ?? [],
      whyKept: (name) => whyKept(reign, name),
      accessTo: ({ record, tables }) => {
        const envs = reign.cluster.byName(record.target)?.info.envs;
        return envs === undefined ? "" : this.#accessTo(tables[0], envs);
      },
    };
  }

  /** Users who get into a table with these variables, as text; "" = the cluster has no users. */
  #accessTo(then: BackupTable | undefined, envs: ReadonlyMap<string, string>): string {
    if (then === undefined || this.#host.core.reign!.users.byName.size === 0) return "";
    return accessText({ envs, then, madeAt: (user) => this.#cluster.madeAt(user) });
  }

  /** Why a restored table cannot take a name, or the place of the table that has it. */
  #whyNotTo(reign: Reign, name: string): string | undefined {
    const id = reign.cluster.byName(name)?.info.tableId;
    const { loading } = this.#host.core;
    if (id !== undefined && loading === undefined) {
      return "The meta leader is still loading the state of bulk loads; try again";
    }
    if (id !== undefined && loading?.has(id)) {
      return notWhile(
        `table "${name}" is being bulk-loaded (bulk_load cancel ${name} cancels that)`,
      ).detail;
    }
    return this.#host.core.reservations.whyNameHeld(name)?.detail ?? whyKept(reign, name);
  }

  async #start(asked: RestoreRequest, who?: Principal, hasLeft?: HasLeft): Promise<RestoreInfo> {
    const { core, clock, logger } = this.#host;
    const cluster = asked.cluster || core.cluster;
    const isGroup = asked.table === "*" && asked.work === "restore" && asked.replace;
    const sources = isGroup
      ? await this.#findAll(asked, cluster)
      : [await this.#sources.find(asked, cluster)];
    // The search may take seconds, in which no status lists the restore: its operator would take it for not begun.
    if (hasLeft?.()) throw new StoreError(Err.CANCELLED, "The restore was not started");
    const [reign, own] = [core.reign, this.#reign];
    if (reign === undefined || own === undefined) throw new StoreError(Err.FORWARD_TO_OTHERS, "");
    const runs = sources.map((found) => this.#plan(found, reign, who));
    this.#checkSpace(runs, reign);
    const first = runs[0] ?? refuse("The backup has no tables");
    for (const run of runs) {
      if (isGroup) run.record = { ...run.record, group: first.record.restore };
      run.saved = run.record;
    }
    const { warning } = sources[0]!;
    if (asked.dryRun) {
      const info = { ...infoOf(first, clock.now().mono), warning };
      const all = asked.table === "" ? sources[0]!.lostTables : undefined;
      return all === undefined
        ? info
        : { ...info, tables: [...all.restorable], missingTables: [...all.missing] };
    }
    if (asked.work === "restore") await this.#register(runs, own);
    if (this.#reign !== own) throw new StoreError(Err.OUTCOME_UNKNOWN, BEGUN_ANEW);
    for (const run of runs) {
      const { restore, backup, target } = run.record;
      this.#runs.set(restore, run);
      logger.info("Restore started", { restore, backup, target });
    }
    return { ...infoOf(first, clock.now().mono), warning };
  }

  /** @throws {StoreError} If the servers lack the disk space for the new tables */
  #checkSpace(runs: readonly RestoreRun[], reign: Reign): void {
    const uses = [...reign.detector.nodes]
      .filter(({ node, alive }) => alive && !isDrained(reign, node))
      .map(({ diskUse }) => diskUse && { ...diskUse });
    for (const { record } of runs) {
      const { target, partitionCount, maxReplicaCount, partitionBytes = 0 } = record;
      const problem = claimTableSpace(uses, partitionCount, maxReplicaCount, partitionBytes);
      if (problem === undefined) continue;
      refuse(
        `Cannot restore "${target}". ${problem}: free some space, add servers, or choose a lower ` +
          "--replica_count",
      );
    }
  }

  /** The sources of all tables of one backup. */
  async #findAll(asked: RestoreRequest, cluster: string): Promise<FoundSource[]> {
    if (asked.target !== "") refuse('A new name applies to one table, and "*" means all');
    const { source, request, lostTables } = await this.#sources.find(
      { ...asked, table: "" },
      cluster,
    );
    const choice = sharedChoice(asked, {
      backup: source.manifest.backup,
      at: request.untilMs,
      lostCluster: lostTables !== undefined,
    });
    const found: FoundSource[] = [];
    for (const table of lostTables?.restorable ?? tablesOf(source, []).map(({ name }) => name)) {
      found.push(await this.#sources.find({ ...asked, ...choice, table }, cluster));
    }
    return found;
  }

  #plan(found: FoundSource, reign: Reign, who: Principal | undefined): RestoreRun {
    const { core, clock } = this.#host;
    const { request, idAbove, object, source, point, known, cut, lostTables, excluded } = found;
    const { wall, mono } = clock.now();
    const restore = this.#last = Math.max(Math.floor(wall), this.#last + 1);
    const from = { object, point, idAbove };
    const planned = planRestore(request, restore, from, source, {
      cluster: core.cluster,
      wall,
      aliveCount: reign.detector.aliveCount,
      serverCount: [...reign.detector.nodes].length,
      hasTable: (name) => reign.cluster.byName(name) !== undefined,
      whyKept: (name) => this.#whyNotTo(reign, name),
      stampOf,
    }, known);
    // The servers of a lost metadata store count as absent.
    if (typeof planned === "string") refuse(recoveryHold(reign) ?? planned);
    const by = starterOf(who);
    const plan = cut === undefined ? planned : withCut(planned, cut);
    const record = {
      ...plan,
      ...by && { by },
      ...lostTables && { isOfLostCluster: true },
      ...excluded && { excluded },
      ...found.isToEnd && { isToEnd: true },
    };
    return newRun(this.#withAccess(record, source), source, mono, false);
  }

  /** Stores new restores, all or none, and pins their backups. */
  async #register(runs: readonly RestoreRun[], reign: TaskReign): Promise<void> {
    const records = runs.map(({ record }) => record);
    const values = records.map((record) => toJson(storedForm(record)));
    if (runs.length > 1 && values.reduce((sum, { length }) => sum + length, 0) > GROUP_BYTES_MAX) {
      refuse(`${runs.length} tables are too many to replace together; restore them by name`);
    }
    const changes = records.map(({ restore }, i) =>
      putChange(`${ROOT}/${restore}`, values[i]!, -1)
    );
    for (const record of records) this.#beginning.add(record);
    try {
      const versions = await reign.write(changes);
      for (const [i, run] of runs.entries()) {
        run.version = versions[i]!;
        run.isBusy = true;
        if (this.#reign === reign) this.#runs.set(run.record.restore, run);
      }
    } finally {
      for (const record of records) this.#beginning.delete(record);
    }
    for (const run of runs) {
      const { store, cluster, restore } = run.record;
      await this.#shelf.pin(store, cluster, restore).catch((error) => {
        const text =
          "Cannot mark the repository as in use by a restore; keep its backups until the restore " +
          "finishes";
        this.#host.logger.warn(text, { error: String(error) });
      });
      run.isBusy = false;
    }
  }

  /** Adds the users who would get in now. */
  #withAccess(record: RestoreRecord, source: RestoreSource): RestoreRecord {
    const [then] = tablesOf(source, record.tables);
    if (record.work !== "restore" || then === undefined) return record;
    return { ...record, access: this.#accessTo(then, this.#envsOf(record, then)) };
  }

  /** Servers hear of the rights while the name is free: the users' first requests to the new table would be denied. */
  async #carryRights({ hidden: table, target }: RestoreRecord): Promise<void> {
    const { envs = new Map() } = this.#host.core.reign!.cluster.byName(target)?.info ?? {};
    const { set, keys } = rightsChange(envs);
    if (set.size > 0) {
      await this.#ask("updateTableEnvs", { table, action: "set", set, keys: [] });
    }
    await this.#ask("updateTableEnvs", { table, action: "delete", set: new Map(), keys });
  }

  /** The variables with which a table gets its name. */
  #envsOf(record: RestoreRecord, then: BackupTable): Map<string, string> {
    const { replace, former, target } = record;
    const { core } = this.#host;
    const { cluster } = core.reign!;
    // It has given up the name, unless this is only a look ahead.
    const replaced = replace ? cluster.byName(former) ?? cluster.byName(target) : undefined;
    const original = cluster.tables.get(then.id);
    const isSame = record.cluster === core.cluster && original !== undefined &&
      isSameTable(then.createdAt, original.info.createdAt);
    const sources = [isSame ? original : undefined, cluster.byName(then.name)];
    return finalEnvs(then, (user) => this.#cluster.madeAt(user), {
      replaced: replaced?.info.envs,
      sources: sources.flatMap((table) => table?.info.envs ?? []),
      isForeign: !isSame && (record.cluster !== core.cluster || record.isOfLostCluster === true),
    });
  }

  #list(): RestoreInfo[] {
    const { mono } = this.#host.clock.now();
    const runs = [...this.#runs.values()].map((run) => infoOf(run, mono));
    const others = this.#stored.map(({ record }) => infoOfRecord(record));
    return [...runs, ...others].sort((a, b) => b.restore - a.restore);
  }

  #perform(run: RestoreRun, action: RestoreAction): void {
    if (action.kind === "ask") return this.#askServer(run, action);
    if (action.kind === "install") return this.#askMember(run, action);
    if (action.kind === "move") {
      const { config: { partition, primary: from }, to } = action;
      const move = { partition, kind: "copyPrimary", from, to } as const;
      // A move that is refused is repeated, and finally the part's rows are written.
      const ask = (): Promise<void> => this.#ask("moveReplica", { move });
      return void background("restore_step", ask, [isReported]);
    }
    if (action.kind === "warn") {
      const details = {
        restore: run.record.restore,
        part: action.part.name,
        reason: action.reason,
      };
      return this.#host.logger.warn(
        "Restore cannot install files, and writes rows instead",
        details,
      );
    }
    const reign = this.#reign!;
    this.#do(run, action, reign).then((version) => {
      if (this.#reign === reign) onDone(run, action, version);
    }, (error) => {
      if (this.#reign !== reign || !this.#isKnown) return;
      const code = error instanceof StoreError ? error.code : Err.STORE_FAILED;
      const detail = error instanceof StoreError ? error.detail : String(error);
      // The status of the restore shows the expected errors.
      reportFailure("restore_step", error, [isReported], { step: action.kind });
      onFailed(run, action, { code, detail }, this.#view());
    });
  }

  async #do(
    run: RestoreRun,
    action: Exclude<RestoreAction, { part: RestorePart }>,
    reign: TaskReign,
  ): Promise<number> {
    const { record } = run;
    const { hidden: name, partitionCount, maxReplicaCount } = record;
    switch (action.kind) {
      case "save":
        return await this.#save(run, action.record, reign);
      case "create": {
        this.#host.core.skipTableIds(record.idAbove);
        const envs = unfinishedEnvs(run.tables[0]!);
        const table = { name, partitionCount, maxReplicaCount, envs, successIfExists: false };
        await this.#ask("createTable", table);
        return 0;
      }
      case "rename": {
        const { from, to } = action;
        if (from === name) await this.#carrySubscriptions(record);
        else if (from === record.target) await this.#carryRights(record);
        await this.#ask("renameTable", { oldName: from, newName: to }, {
          envs: from === name
            ? this.#envsOf(record, run.tables[0]!)
            : formerEnvs(this.#host.core.reign!.cluster.byName(from)?.info.envs ?? new Map()),
        });
        return 0;
      }
      case "drop":
        await this.#ask("dropTable", {
          name,
          reserveSeconds: RESERVE_SECONDS,
          successIfNotExists: true,
          force: true,
        });
        return 0;
    }
  }

  /** Followers of the table that is replaced hear that the name is another one's now. */
  async #carrySubscriptions({ hidden, former, replace }: RestoreRun["record"]): Promise<void> {
    const { core, client, pause } = this.#host;
    const { cluster } = core.reign!;
    const [from, to] = [former, hidden].map((name) => cluster.byName(name)?.info.tableId);
    if (!replace || from === undefined || to === undefined) return;
    const names = new SubscriptionNames(this.#cluster, client, pause);
    await names.take(to, await names.of(from));
  }

  async #save(run: RestoreRun, record: RestoreRecord, reign: TaskReign): Promise<number> {
    const { store, cluster, restore, work, state, detail, phase } = record;
    const version = work === "restore"
      ? await reign.save(restore, storedForm(record), run.version)
      : 0;
    if (phase === "over") {
      this.#host.logger.info("Restore finished", { restore, state, detail });
      this.#verifying.get(restore)?.resolve(state === "done" ? "" : detail);
      this.#verifying.delete(restore);
      // It ends by itself, later.
      if (work === "restore") {
        await background("unpin_backup", () => this.#shelf.unpin(store, cluster, restore), [
          isReported,
        ]);
      }
    }
    return version;
  }

  async #ask<Name extends MetaRequestName>(
    name: Name,
    body: MetaBody<Name>,
    own: OwnOrder = {},
  ): Promise<void> {
    const { error, detail } = await this.#host.ask(name, body, undefined, own);
    if (error !== Err.OK) throw new StoreError(error, detail);
  }

  #orderOf(run: RestoreRun, part: RestorePart): RequestOf<typeof RestorePartition> {
    const { restore, store, cluster, ttl, shiftMs, work, hidden: target, hashKeys, untilUs } =
      run.record;
    return {
      restore,
      store,
      cluster,
      object: part.object,
      sha256: part.sha256,
      target,
      step: "start",
      decree: part.decree,
      decreeUs: part.decreeUs,
      untilUs,
      hashKeys: hashKeys.map((hex) => fromHex(hex)!),
      ttl,
      shiftMs,
      work,
      metas: [...this.#host.metas()],
      createdAt: run.tables[0]?.createdAt ?? 0,
      ends: part.ends,
      outcomes: lockOutcomesOf(run),
      redis: layoutOfRun(run),
      asOfMs: Math.floor(run.record.at),
      excluded: [...run.record.excluded ?? []],
    };
  }

  #askMember(run: RestoreRun, { part, order }: Extract<RestoreAction, { kind: "install" }>): void {
    const { client, clock } = this.#host;
    const { node, source, ...fields } = order;
    const request = {
      ...fields,
      parts: run.record.partitionCount,
      backup: this.#orderOf(run, part),
      source: source && this.#cluster.address(source, order.partition),
    };
    const address = this.#cluster.address(node, order.partition);
    client.start(address, InstallPart, request, ANSWER_MS, (_error, report) => {
      if (order.step !== "release") part.install?.answered(order, report, clock.now().mono);
    });
  }

  #askServer(run: RestoreRun, { part, node, step }: Extract<RestoreAction, { kind: "ask" }>): void {
    const { client } = this.#host;
    const { restore, work } = run.record;
    const order = { ...this.#orderOf(run, part), step };
    const isHeard = () => step !== "cancel" && this.#isKnown && this.#runs.has(restore);
    client.call(node, RestorePartition, order, ANSWER_MS).then((answer) => {
      if (!isHeard()) return;
      if (work === "read" && answer.state === "finished") this.#keepFound(restore, answer.found);
      onAnswer(run, part, node, answer, this.#view());
    }, (error) => {
      if (!isHeard()) return;
      const reason = error instanceof StoreError ? error.message : String(error);
      onSilence(run, part, node, reason, this.#view());
    });
  }

  #keepFound(restore: number, found: RowBlock): void {
    const before = this.#found.get(restore)?.toArray() ?? [];
    this.#found.set(restore, RowBlock.of([...before, ...found.toArray()]));
    // Callers that wanted them have them by then.
    for (const old of [...this.#found.keys()].slice(0, -10)) this.#found.delete(old);
  }
}

function storedForm(record: RestoreRecord): { version: number; record: RestoreRecord } {
  return { version: record.excluded === undefined ? VERSION : VERSION_WITH_WRITER, record };
}

function isOpen({ phase }: { readonly phase: string }): boolean {
  return phase !== "over";
}

/** Whether an error is a refusal by a server or a failure of the repository, and not a bug. */
function isReported(error: unknown): boolean {
  return error instanceof StoreError || error instanceof StoreProblem;
}

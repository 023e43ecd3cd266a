// A replica of a whole simulated server as its production driver runs it, with the judge behind it: every step of
// the core is recorded and checked, and whatever breaks in it ends the run. Also the stores and the shared log
// of such a server with the judge listening.

import type { Now } from "../../src/base/clock.ts";
import { indexOf, type NodeId, type PartitionId } from "../../src/base/ids.ts";
import type { UnbornChild } from "../../storage/replicas/child_dir.ts";
import type {
  RecoveredState,
  ReplicaEffect,
  ReplicaEvent,
  ReplicaMachine,
} from "../../src/replication/io.ts";
import { NEW_REPLICA } from "../../src/replication/io.ts";
import type { ReplicaCore } from "../../src/replication/replica.ts";
import type { TableInfo } from "../../src/schema/types.ts";
import type { LogRecord, SharedLog } from "../../storage/wal/log.ts";
import type { GivenUp, KeptLog } from "../../storage/replicas/kept_log.ts";
import { isLockRow } from "../../storage/rows/transaction_rows.ts";
import type { StoredReplicas } from "../../storage/replicas/stored_replicas.ts";
import type {
  OpenedReplica,
  ReplicaStore,
  ReplicaStores,
} from "../../storage/replicas/replica_store.ts";
import { countReplicaStep } from "./census.ts";
import type { Env } from "./env.ts";
import { HoldWatch } from "./watch_holds.ts";
import type { WatchedReplica, WatchedServer } from "./watched.ts";
import type { WholeDisk } from "./whole_disk.ts";
import type { HashedEngine } from "./hashed_engine.ts";
import { ownsKey } from "../../src/schema/key_format.ts";

/** What a replica needs of its server. */
export interface WholeHome extends WatchedServer {
  readonly disk: WholeDisk;
  readonly isDead: boolean;
  /** Like an earlier build, it has no file snapshots. */
  readonly copiesRows: boolean;
  deliver(partition: PartitionId, event: ReplicaEvent): void;
  /** Whether a replica knows that it holds rows of the other half. */
  hasForeignRows(partition: PartitionId): boolean;
}

/** See the file comment. */
export class WholeReplica implements Required<ReplicaMachine>, WatchedReplica {
  readonly server: WholeHome;
  readonly core: ReplicaCore;
  readonly #env: Env;
  readonly #store: ReplicaStore;
  readonly #holds: HoldWatch;
  engineAhead: number;
  statusSeen = "new";
  commitsChecked: number;

  constructor(env: Env, server: WholeHome, core: ReplicaCore, opened: OpenedReplica) {
    this.#env = env;
    this.server = server;
    this.core = core;
    this.#store = opened.store;
    if (server.copiesRows) opened.store.newSnapshotDir = undefined;
    this.#holds = new HoldWatch(opened.store, server.disk.files, (name) => env.coverage.hit(name));
    this.commitsChecked = opened.recovered.applied;
    // The engine may hold everything that the log proves to be committed.
    this.engineAhead = opened.recovered.committed;
  }

  get partition() {
    return this.core.partition;
  }
  get status() {
    return this.core.status;
  }
  get ballot() {
    return this.core.ballot;
  }
  get committed() {
    return this.core.committed;
  }
  get applied() {
    return this.core.applied;
  }
  get durable() {
    return this.core.durable;
  }
  get readable() {
    return this.core.readable;
  }
  get config() {
    return this.core.config;
  }
  get isUnconfirmed() {
    return this.core.isUnconfirmed;
  }
  writeObstacle(now: number) {
    return this.core.writeObstacle(now);
  }
  get outageProblem() {
    return this.core.outageProblem;
  }
  holdsGroupLease(now: Now) {
    return this.core.holdsGroupLease(now);
  }
  get freshAt() {
    return this.core.freshAt;
  }
  get count() {
    return this.core.count;
  }
  get splitDecree() {
    return this.core.splitDecree;
  }
  get ingested() {
    return this.core.ingested;
  }
  get part() {
    return this.core.part;
  }
  get takesIn() {
    return this.core.takesIn;
  }
  get heldBytes() {
    return this.core.heldBytes;
  }
  get queuedSince() {
    return this.core.queuedSince;
  }
  get preparedSince() {
    return this.core.preparedSince;
  }
  get settled() {
    return this.core.settled;
  }
  get transient() {
    return this.core.transient;
  }
  get reconcileEnd() {
    return this.core.reconcileEnd;
  }
  get holds() {
    return this.core.holds;
  }
  copyPriority(learner?: string) {
    return this.core.copyPriority(learner);
  }
  get hasLearners() {
    return this.core.hasLearners;
  }
  get learnersNeedFrom() {
    return this.core.learnersNeedFrom;
  }
  get areHoldsKept() {
    return this.core.areHoldsKept;
  }
  get others() {
    return this.core.others;
  }
  get sessionsImage() {
    return this.core.sessionsImage;
  }
  get contentHash(): number {
    const engine = this.#store.engine as HashedEngine;
    const { count, partition } = this.core;
    // Otherwise there must be nothing else.
    if (!this.hasForeignRows) return engine.contentHash;
    return engine.hashOf((key) => !isLockRow(key) && ownsKey(key, indexOf(partition), count));
  }
  get hasForeignRows(): boolean {
    return this.server.hasForeignRows(this.core.partition);
  }

  mutation(decree: number) {
    return this.core.mutation(decree);
  }
  timestampOf(decree: number) {
    return this.core.timestampOf(decree);
  }
  hasPendingPut(key: Uint8Array) {
    return this.core.hasPendingPut(key);
  }

  learnerSignature(node: NodeId): number {
    return this.core.learnerSignature(node);
  }

  report() {
    return this.core.report();
  }

  hear(event: ReplicaEvent): void {
    this.server.deliver(this.partition, event);
  }

  step(event: ReplicaEvent, now: Now, out: ReplicaEffect[]): void {
    if (this.server.isDead) return;
    const { watch, coverage } = this.#env;
    try {
      if (event.kind === "imageInstalled") {
        watch.installed(this, event.decree, this.server.disk.manifest(this.partition));
        coverage.hit("learn.image");
      }
      if (event.kind === "logFetched" && event.done) coverage.hit("learn.log");
      if (event.kind === "write") this.#env.wrongClocks?.queued(event.request.op as object, now);
      const freshBefore = this.core.freshAt;
      this.#holds.look(this.core);
      this.core.step(event, now, out);
      this.#holds.look(this.core);
      if (this.core.freshAt > freshBefore) {
        const { count = 0 } = watch.ghost(this.partition).configs.get(this.core.ballot) ?? {};
        watch.splits.freshHeard(this, count);
        watch.ghost(this.partition).freshnessSeen(this, event, freshBefore);
      }
      const isIdle = out.length === 0 && (event.kind === "tick" || event.kind === "flush");
      if (!isIdle) this.#record(event, out);
      countReplicaStep((name) => coverage.hit(name), event, out);
      for (const effect of out) {
        if (effect.kind === "note") coverage.hit(`note.${effect.event}`);
      }
      watch.stepped(this, event, out);
      if (event.kind === "checkpointed") watch.checkpointed(this, event.decree);
    } catch (error) {
      // The driver would close this replica and go on.
      this.#env.fatal ??= error;
      throw error;
    }
  }

  #record(event: ReplicaEvent, out: readonly ReplicaEffect[]): void {
    const { scheduler, trace } = this.#env;
    const { status, ballot, committed } = this.core;
    const details = { status, event: briefly(event), out: [...out] };
    trace.add(
      scheduler.now,
      this.server.id,
      event.kind,
      details,
      ballot,
      committed,
      out.length,
    );
  }
}

/** A token of a write is a call with the whole world behind it. */
function briefly(event: ReplicaEvent): unknown {
  return event.kind === "write" ? { kind: event.kind, op: event.request.op } : event;
}

/** Stores that tell the judge what they open and give up. */
export class WatchedStores implements ReplicaStores {
  readonly #env: Env;
  readonly #home: WholeHome;
  readonly #inner: StoredReplicas;

  constructor(env: Env, home: WholeHome, inner: StoredReplicas) {
    this.#env = env;
    this.#home = home;
    this.#inner = inner;
  }

  async create(partition: PartitionId, table: TableInfo | undefined): Promise<OpenedReplica> {
    this.#env.coverage.hit("server.create");
    const opened = await this.#inner.create(partition, table);
    const { disk, id, isDead } = this.#home;
    // Creation syncs the parent directory, which completes a quarantine whose own sync failed.
    if (!isDead && disk.hasLeft(partition)) {
      this.#env.watch.forgotten(id, partition, disk.leaving.get(partition)!.damaged);
      disk.leaving.delete(partition);
    }
    this.found(partition, opened.recovered, undefined);
    return opened;
  }

  async reopen(partition: PartitionId): Promise<OpenedReplica | undefined> {
    const opened = await this.#inner.reopen(partition);
    if (opened !== undefined) this.found(partition, opened.recovered, undefined);
    return opened;
  }

  async moveAside(
    partition: PartitionId,
    reason: "err" | "gar",
    dataDir?: string,
  ): Promise<void> {
    const { leaving } = this.#home.disk;
    this.#home.disk.beginLeaving(partition, reason === "err");
    await this.#inner.moveAside(partition, reason, dataDir);
    if (this.#home.isDead) return;
    leaving.delete(partition);
    this.#env.coverage.hit(`server.aside.${reason}`);
    this.#env.watch.forgotten(this.#home.id, partition, reason === "err");
  }

  repairLogs: ReplicaStores["repairLogs"] = async (failed) => {
    const repairs = await this.#inner.repairLogs(failed);
    for (const [partition, { outcome, reason }] of repairs) {
      this.#env.coverage.hit(`repair.${outcome}`);
      if (outcome === "corrupt") this.found(partition, NEW_REPLICA, reason);
    }
    return repairs;
  };

  children(): UnbornChild[] {
    return this.#inner.children();
  }

  async bear(partition: PartitionId, isNewborn: boolean): Promise<OpenedReplica | undefined> {
    const opened = await this.#inner.bear(partition, isNewborn);
    if (opened !== undefined) this.found(partition, opened.recovered, undefined);
    return opened;
  }

  removeChild(partition: PartitionId): Promise<void> {
    return this.#inner.removeChild(partition);
  }

  locate(partition: PartitionId): string {
    return this.#inner.locate(partition);
  }

  drop(tag: string): PartitionId[] {
    return this.#inner.drop(tag);
  }

  keepLogs(lost: readonly GivenUp[]): ReturnType<ReplicaStores["keepLogs"]> {
    return this.#inner.keepLogs(lost);
  }

  dropLog(log: KeptLog): Promise<void> {
    return this.#inner.dropLog(log);
  }

  refusal(partition: PartitionId, tag: string): string | undefined {
    return this.#inner.refusal(partition, tag);
  }

  copierOf: ReplicaStores["copierOf"] = (...args) => this.#inner.copierOf(...args);
  move: ReplicaStores["move"] = (...args) => this.#inner.move(...args);

  /** A stored replica was opened, or cannot be used. */
  found(
    partition: PartitionId,
    state: RecoveredState,
    condemned: string | undefined,
  ): void {
    if (this.#home.isDead) return;
    try {
      // What is condemned may have no readable manifest.
      const generation = condemned === undefined
        ? this.#home.disk.manifest(partition).generation
        : 0;
      this.#env.watch.opened(this.#home, partition, state, condemned, generation);
    } catch (error) {
      this.#env.fatal ??= error;
      throw error;
    }
  }
}

/** A shared log that tells the judge what is durable. */
export class WatchedLog implements SharedLog {
  readonly #env: Env;
  readonly #home: WholeHome;
  readonly #inner: SharedLog;
  /** Records from position #settled + 1 on. */
  #pending: LogRecord[] = [];
  #settled = 0;
  onDurable: (position: number) => void = () => {};
  onFailed: (error: Error) => void = () => {};
  onFull: (error: Error) => void = () => {};

  constructor(env: Env, home: WholeHome, inner: SharedLog) {
    this.#env = env;
    this.#home = home;
    this.#inner = inner;
    inner.onDurable = (position) => this.#durable(position);
    inner.onFull = (error) => {
      if (!home.isDead) this.onFull(error);
    };
    inner.onFailed = (error) => {
      if (!home.isDead) this.onFailed(error);
    };
  }

  append(record: LogRecord): number {
    this.#pending.push(record);
    return this.#inner.append(record);
  }

  #durable(position: number): void {
    if (this.#home.isDead) return;
    const records = this.#pending.splice(0, position - this.#settled);
    this.#settled = position;
    this.#env.watch.logDurable(this.#home.id, records);
    this.onDurable(position);
  }

  recover(): Promise<void> {
    // These records were dropped, or never confirmed.
    this.#settled += this.#pending.splice(0).length;
    return this.#inner.recover();
  }

  get poisoned(): boolean {
    return this.#inner.poisoned;
  }

  collect(covered: (partition: PartitionId, generation: number) => number): Promise<number> {
    return this.#inner.collect(covered).then((count) => {
      if (count > 0) {
        this.#env.coverage.hit("log.sharedCollected");
        this.#env.watch.onMoment?.(this.#home.id, "logGivenBack");
      }
      return count;
    });
  }

  get bytes(): number {
    return this.#inner.bytes;
  }

  close(): Promise<void> {
    return this.#inner.close();
  }
}

// The request pipeline of a shard: admit, evaluate, load what is missing, and admit again (pending_request.ts). Admission
// finds the replica, refuses what the table, the lease or the replica's role forbid, and delays requests above the table's
// rate limits. It decides nothing about replication. Every request meets the same checks in the same order: replica,
// permissions, what the table denies, role and lease, ownership of the key, locks, rate limit, overload (load_shedder.ts).
// The checks up to the lease are made once per batch and partition (batch_grants.ts), and the others for each operation.
// A request that has waited starts only before its deadline.
// Invariants: a linearizable read passes the lease in the dispatch that serves it (§8); a request that waited is
// checked again in full, only not throttled twice. docs/operate/tables.md, "Rate limits", "Follower reads".

import type { Clock, Now } from "../../../src/base/clock.ts";
import { Err, TABLE_LIMIT_REACHED } from "../../../src/base/errors.ts";
import { type PartitionId, partitionId, tableOf } from "../../../src/base/ids.ts";
import type { ReplicaMachine, WriteRequest } from "../../../src/replication/io.ts";
import type { IncomingCall } from "../../../src/rpc/contract.ts";
import { withReply } from "../../../src/rpc/with_reply.ts";
import type { Logger } from "../../../src/observe/logger.ts";
import { specOf } from "../../../storage/rows/ops.ts";
import type { WriteOp } from "../../../storage/rows/write_op.ts";
import { copyText } from "../../../src/schema/dup_records.ts";
import type { LeaseGate } from "../link/control_link.ts";
import { BatchGrants, type Grant } from "./batch_grants.ts";
import { DelayLine } from "./delay_line.ts";
import { LoadShedder, type Reason, SHED_DETAILS } from "./load_shedder.ts";
import { LockWaits } from "./lock_waits.ts";
import { LongEvaluations } from "../../../src/runtime/long_evaluations.ts";
import { type MissingRows, PendingRequest } from "./pending_request.ts";
import { reportReadFailure } from "./read_failure.ts";
import { ReadHolds } from "./read_holds.ts";
import { DEFERRED, RangeTurns } from "./range_turns.ts";
import type { RequestTraces } from "./request_traces.ts";
import { StaleRoutes } from "./stale_routes.ts";
import { fetchCold } from "../driver/cold_rows.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import type { WriteCall } from "../driver/write_calls.ts";
import type { PartitionGuard } from "../driver/partition_guard.ts";
import type { ScanContexts } from "../driver/scans.ts";
import type { Verdict } from "../driver/throttle.ts";
import type { SkippedRows } from "../../../src/space/empty_spans.ts";
import type { RangeBudget, ReplicaEngine } from "../../../storage/engine/engine.ts";
import type { KeyPlacement } from "../../../src/schema/redis_colocation.ts";
import { isMisplaced } from "../../../storage/rows/redis/placement.ts";

/** What a read may use of one replica. */
export interface Readable {
  readonly engine: ReplicaEngine;
  readonly guard: PartitionGuard;
  readonly scans: ScanContexts;
  readonly skipped: SkippedRows[];
}

/** What every read says first. */
export interface ReadHead {
  readonly partition: number;
  /** Absent: the continuation of a scan. */
  readonly stale?: boolean;
  /** How old a stale answer may be, ms; 0 = any age. */
  readonly stalenessMaxMs?: number;
  /** Set for a pipeline: how many of its commands may be executed. It stops at a locked key instead of waiting. */
  readonly pipelined?: number | undefined;
}

/** What admission has to know of a kind of read. */
export interface ReadNeeds<Q> {
  /** What the caller needs on the table, as the RPC declares it. */
  readonly rpc: { readonly rights: number };
  /** It is about rows of one key, and any replica that has them may answer. @default false */
  readonly followsKey?: boolean;
  /** The rows that it looks up one by one, which are loaded before it is evaluated. @default none are known */
  readonly keys?: (request: Q) => readonly Uint8Array[];
  /** Whether its key belongs to the partition. */
  readonly owns: (
    guard: PartitionGuard,
    request: Q,
    nowMs: number,
    call: IncomingCall<never>,
  ) => boolean;
}

/** What admission needs of its shard. */
export interface AdmissionHost {
  readonly clock: Clock;
  readonly logger: Logger;
  /** @default turns of its own, because simulated servers share a thread */
  readonly longEvaluations?: LongEvaluations | undefined;
  readonly endOfTurn?: ((work: () => void) => void) | undefined;
  readonly lease: LeaseGate;
  readonly drivers: ReadonlyMap<PartitionId, ReplicaDriver>;
  /** Who serves a partition that its parent has not brought forth yet. */
  readonly parentOf: (child: PartitionId) => ReplicaDriver | undefined;
  /** True while the shard stops. */
  readonly isStopping: () => boolean;
  /** The replica has something to flush. */
  readonly touch: (driver: ReplicaDriver) => void;
  /** Forms mutations of what was admitted outside of a batch of input. */
  readonly flush: () => void;
  /** The setting `queue-delay-max`. @default 0: no request is refused because of the delay of others */
  readonly queueDelayMaxMs?: number | undefined;
  /** A request met a limit of its table. */
  readonly throttled?: (kind: "read" | "write", verdict: Verdict["kind"]) => void;
  /** Keeps what requests waited for. @default it is not kept */
  readonly traces?: Pick<RequestTraces, "isOn" | "failed"> | undefined;
}

/** For so long after a request for single keys the shard counts on more of them, ms. */
const SHARED_MS = 200;

/** See the file comment. */
export class Admission {
  /** Names of clusters by their ids, as far as they are known. */
  clusters: ReadonlyMap<number, string> = new Map();
  readonly longEvaluations: LongEvaluations;
  readonly readHolds: ReadHolds = new ReadHolds();
  readonly ranges: RangeTurns;
  readonly #host: AdmissionHost;
  readonly #line: DelayLine;
  readonly #lockWaits: LockWaits;
  readonly #shedder: LoadShedder;
  readonly #readGrants = new BatchGrants();
  readonly #writeGrants = new BatchGrants();
  readonly #staleRoutes = new StaleRoutes();
  /** When the last write, or read of single keys, came, monotonic ms. */
  #shortAt = -Infinity;

  constructor(host: AdmissionHost) {
    this.#host = host;
    this.#shedder = new LoadShedder(host.queueDelayMaxMs ?? 0);
    this.#line = new DelayLine(() => host.clock.now().mono, host.flush);
    this.ranges = new RangeTurns(host.clock, host.endOfTurn);
    this.longEvaluations = host.longEvaluations ?? new LongEvaluations();
    this.#lockWaits = new LockWaits(this.#line, host.flush, host.clock);
  }

  /** Requests that wait because of a throttle. */
  get waiting(): number {
    return this.#line.size;
  }

  /** Whether short requests come lately, which would wait for the turns of a long one. */
  readonly isShared = (): boolean => this.#host.clock.now().mono - this.#shortAt < SHARED_MS;

  /**
   * The replica of a partition, or undefined after the refusal was sent.
   *
   * @param rights What the caller needs on the table, as the RPC declares it.
   */
  find(
    partition: PartitionId,
    call: IncomingCall<never>,
    rights: number,
  ): ReplicaDriver | undefined {
    const driver = this.driverOf(partition);
    if (driver === undefined) return void call.fail(Err.OBJECT_NOT_FOUND);
    const forbidden = driver.guard.forbids(call.who, rights);
    if (forbidden !== undefined) return void call.fail(forbidden.error, forbidden.detail);
    return driver;
  }

  /**
   * Runs a read through the pipeline. `evaluate` is called in the same turn as the checks. It responds, or starts another
   * attempt through {@link load} or `pending.retry`.
   */
  read<Q extends ReadHead>(
    request: Q,
    call: IncomingCall<never>,
    needs: ReadNeeds<Q>,
    evaluate: (replica: Readable, now: Now, pending: PendingRequest) => void,
    missing?: MissingRows,
  ): void {
    new PendingRequest(call, (pending) => {
      const grant = this.#grantRead(request, needs.rpc.rights, call);
      const replica = grant && this.#admitRead(request, needs, pending, grant);
      // It was refused, or waits without holding any rows.
      if (replica === undefined) return missing?.release();
      if (pending.loadedFrom === undefined && needs.keys !== undefined) {
        const fetching = fetchCold(replica.engine, () => needs.keys!(request));
        if (fetching !== undefined) return this.retryAfter(fetching, pending);
      }
      evaluate(replica, grant!.now, pending);
    }, missing).retry();
  }

  /** Starts the next attempt when rows have been fetched. */
  retryAfter(fetching: Promise<unknown>, pending: PendingRequest): void {
    pending.loadedFrom ??= this.#host.clock.now().mono;
    fetching.then(() => {
      pending.retry();
      this.#host.flush();
    });
  }

  /** Loads the rows that an evaluation has found missing, and starts the next attempt. Loads of ranges take turns. */
  load(partition: PartitionId, pending: PendingRequest): void {
    const { clock, logger, flush } = this.#host;
    const missing = pending.missing!;
    pending.loadedFrom ??= clock.now().mono;
    const resume = (): void => {
      pending.retry();
      flush();
    };
    const run = (budget?: RangeBudget): Promise<void> | undefined => {
      const engine = this.driverOf(partition)?.engine;
      if (engine === undefined) return void pending.fail(Err.INVALID_STATE);
      const late = this.#shedder.expired(pending.call.deadline, clock.now().mono);
      if (late !== undefined) return void pending.fail(Err.BUSY, SHED_DETAILS[late]);
      return missing.load(engine, budget).then((refusal) => {
        if (refusal !== undefined) return pending.fail(refusal.code, refusal.detail);
        return missing.isLong ? this.longEvaluations.run(resume) : resume();
      }, (error) => {
        if (error === DEFERRED) {
          missing.release();
          return resume();
        }
        const rpc = pending.call.rpc?.name ?? "";
        pending.fail(Err.INVALID_STATE, reportReadFailure(logger, rpc, error));
      });
    };
    if (!missing.hasRanges) return void run();
    // The queue must not drop it at its deadline, because it has to release its rows.
    const turn = this.ranges.queueOf("load", pending).take(
      Infinity,
      () => this.load(partition, pending),
    );
    if (turn === "full") pending.fail(Err.BUSY, "Too many range reads are queued");
    else if (turn === "run") this.ranges.hold("load", pending, run);
  }

  /** The checks that the reads of a batch share. @returns `undefined` if the read was refused. */
  #grantRead(head: ReadHead, rights: number, call: IncomingCall<never>): Grant | undefined {
    const { partition } = head;
    // Follower reads differ in the staleness that they allow.
    const batch = head.stale === false ? call.batch ?? 0 : 0;
    const known = this.#readGrants.find(batch, partition, rights);
    // A message between two operations may have changed the role.
    if (known?.driver.core.readable === true) return known;
    const driver = this.find(partition, call, rights);
    if (driver === undefined) return undefined;
    const { guard, core } = driver;
    const denied = guard.denies("read");
    if (denied !== undefined) return deny(denied, call);
    const now = this.#host.clock.now();
    if (!this.#mayRead(core, head, now)) {
      return void call.fail(Err.INVALID_STATE, core.outageProblem);
    }
    // The continuation of a scan names what it goes on with.
    const isNamed = head.stale !== undefined;
    if (isNamed && this.#hasOldName(partition, guard, call, now)) return undefined;
    return this.#readGrants.add(batch, partition, { driver, rights, now });
  }

  /** The replica that may serve this read now; otherwise the read was refused, or waits. */
  #admitRead<Q extends ReadHead>(
    head: Q,
    { rpc, owns, followsKey }: ReadNeeds<Q>,
    pending: PendingRequest,
    { driver, now }: Grant,
  ): Readable | undefined {
    const { call } = pending;
    if (shed(call, this.#shedder.read(call.deadline, now.mono))) return undefined;
    if (followsKey === true) this.#shortAt = now.mono;
    const { engine, guard, scans, skipped } = driver;
    if (engine === undefined) return void call.fail(Err.INVALID_STATE, driver.core.outageProblem);
    if (!owns(guard, head, now.mono, call)) {
      const heir = followsKey === true
        ? this.#heirOf(head.partition, call, now, (one) => owns(one, head, now.mono, call))
        : undefined;
      if (heir === undefined) return void call.fail(Err.PARENT_PARTITION_MISUSED);
      const moved = { ...head, partition: heir };
      const grant = this.#grantRead(moved, rpc.rights, call);
      return grant && this.#admitRead(moved, { rpc, owns }, pending, grant);
    }
    const mayWait = head.stale === false && head.pipelined === undefined &&
      driver.mayHideRows(now.wall);
    if (mayWait && this.#lockWaits.holdsRead(driver, head, pending, now)) return undefined;
    if (!pending.isCharged) {
      pending.isCharged = true;
      const verdict = guard.admitRead(head.stale ?? false, now.mono, head.pipelined);
      if (verdict !== undefined) {
        this.#host.throttled?.("read", verdict.kind);
        this.#hold(verdict, call, now, head.partition, pending.retry);
        return undefined;
      }
    }
    return { engine, guard, scans, skipped };
  }

  /** Whether a range read was refused because those ahead of it have waited for `delayMs`. */
  shedsRangeRead(partition: PartitionId, call: IncomingCall<never>, delayMs: number): boolean {
    const now = this.#host.clock.now().mono;
    return shed(call, this.#shedder.rangeRead(tableOf(partition), delayMs, call.deadline, now));
  }

  /** Whether a write was refused because of overload, or waits for memory. Otherwise it is told how long it may wait in the queue. */
  #shedsWrite(
    { core, partition }: ReplicaDriver,
    request: WriteRequest<WriteOp>,
    { retry }: PendingRequest,
    now: number,
  ): boolean {
    const call = request.token as IncomingCall<never>;
    const { op, bytes } = request;
    // The other steps of a transaction release locks, which relieves the server.
    if (op.kind === "transaction" && op.step.kind !== "lock") return false;
    const { deadline } = call;
    const shedder = this.#shedder;
    const large = shedder.largeWrite(bytes, deadline, now);
    if (large === "wait") return this.#line.add(0, retry) || shed(call, "request_memory");
    if (shed(call, large)) return true;
    const ownMs = Math.max(0, now - (core.queuedSince ?? Infinity));
    const sharedMs = Math.max(0, now - (core.preparedSince ?? Infinity));
    const reason = shedder.expired(deadline, now) ??
      shedder.write(tableOf(partition), bytes, { ownMs, sharedMs }, deadline, now);
    request.times = { queuedAt: now, startBy: shedder.startBy(deadline, now), deadline };
    request.reserve = (batchBytes) => shedder.reserve(call.reservation, bytes, batchBytes);
    return shed(call, reason);
  }

  /** Secondaries of a partition that is led here. Without the lease another server may lead it, with fewer. */
  copies(partition: PartitionId, now: Now): number | undefined {
    const core = this.#host.drivers.get(partition)?.core;
    return core?.readable === true && this.#host.lease.covers(core, now)
      ? core.others?.length
      : undefined;
  }

  /**
   * Runs a write through the pipeline. The replication core evaluates it when it forms a mutation.
   *
   * @param missing Where its evaluation notes the rows that it lacks. The core then refuses it with TRY_AGAIN.
   */
  write(
    partition: PartitionId,
    request: WriteRequest<WriteOp>,
    call: WriteCall,
    rights: number,
    missing?: MissingRows,
  ): void {
    const attempt = () => this.#admitWrite(partition, request, rights, pending);
    const pending: PendingRequest = new PendingRequest(refusable(call), attempt, missing);
    if (missing !== undefined) {
      const token: WriteCall = withReply(call, {
        reply: (response) => {
          token.isRetried = false;
          missing.release();
          call.reply(response);
        },
        fail: (code, detail) => {
          token.isRetried = code === Err.TRY_AGAIN && !missing.isEmpty;
          if (token.isRetried) this.load(partition, pending);
          else pending.fail(code, detail);
        },
      });
      request = { ...request, token };
    }
    attempt();
  }

  /** The checks that the writes of a batch share. @returns `undefined` if the write was refused. */
  #grantWrite(
    partition: PartitionId,
    rights: number,
    call: IncomingCall<never>,
  ): Grant | undefined {
    const { batch = 0 } = call;
    const known = this.#writeGrants.find(batch, partition, rights);
    if (known !== undefined) return known;
    const driver = this.find(partition, call, rights);
    if (driver === undefined) return undefined;
    const { guard } = driver;
    const denied = guard.denies("write");
    if (denied !== undefined) return deny(denied, call);
    const now = this.#host.clock.now();
    this.#shortAt = now.mono;
    if (!this.#host.lease.covers(driver.core, now) || this.#host.isStopping()) {
      return void call.fail(Err.INVALID_STATE, driver.core.outageProblem);
    }
    if (guard.writesGoTo.length > 0) {
      const names = guard.writesGoTo.map((id) => this.clusters.get(id) ?? `cluster ${id}`);
      return void (guard.isHandedOver
        ? call.fail(Err.INVALID_STATE, `The table is being switched over to ${names.join(" and ")}`)
        : call.fail(Err.WRONG_CLUSTER, copyText(names)));
    }
    if (this.#hasOldName(partition, guard, call, now)) return undefined;
    return this.#writeGrants.add(batch, partition, { driver, rights, now });
  }

  #admitWrite(
    partition: PartitionId,
    request: WriteRequest<WriteOp>,
    rights: number,
    pending: PendingRequest,
  ): void {
    const call = request.token as IncomingCall<never>;
    const grant = this.#grantWrite(partition, rights, call);
    // One deny mode sends no response, which would otherwise release the rows.
    if (grant === undefined) return pending.missing?.release();
    const { driver, now } = grant;
    const { guard } = driver;
    if (guard.isRecalledSince(request.revision)) {
      return call.fail(Err.INVALID_STATE, "The table has changed: resolve its name again");
    }
    if (!guard.ownsWrite(request.op)) {
      const heir = this.#heirOf(partition, call, now, (one) => one.ownsWrite(request.op));
      if (heir === undefined) return call.fail(Err.PARENT_PARTITION_MISUSED);
      return this.#admitWrite(heir, request, rights, pending);
    }
    if (createsHiddenKey(request.op, guard.envs)) {
      return call.fail(Err.INVALID_ARGUMENT, HIDDEN_KEY);
    }
    if (driver.locks?.isIdle === false && driver.core.readable && driver.locks.tryLoad()) {
      const { locks } = driver;
      const isFree = () => !specOf(request.op).isBlocked(request.op, locks);
      if (!isFree()) {
        return this.#lockWaits.add(driver, call, now.mono, isFree, pending.retry);
      }
    }
    if (!pending.isCharged) {
      pending.isCharged = true;
      const operations = request.op.kind === "structure" ? request.op.pipelined : 1;
      const verdict = guard.admitWrite(request.bytes, now.mono, operations);
      if (verdict !== undefined) {
        this.#host.throttled?.("write", verdict.kind);
        return this.#hold(verdict, call, now, partition, pending.retry);
      }
    }
    const heldMs = this.readHolds.delayOf(partition, request.op, now.mono);
    // A write yields only once, so readers cannot starve it.
    if (heldMs > 0 && !pending.hasYielded) {
      pending.hasYielded = true;
      if (this.#line.add(heldMs, pending.retry)) return;
    }
    if (this.#shedsWrite(driver, request, pending, now.mono)) return;
    const { engine, versions } = driver;
    if (pending.loadedFrom === undefined && engine !== undefined) {
      const readsOld = versions?.isPlain === false || guard.envs.changes.keepsOld;
      const fetching = fetchCold(engine, () => specOf(request.op).reads(request.op, readsOld));
      if (fetching !== undefined) return this.retryAfter(fetching, pending);
    }
    if (this.#host.traces?.isOn === true) {
      call.subject = request.op;
      if (pending.loadedFrom !== undefined) call.loadedMs = now.mono - pending.loadedFrom;
    }
    driver.deliver({ kind: "write", request });
    this.#host.touch(driver);
  }

  /** The replica of a partition; of one that its parent has not brought forth yet, the parent's. */
  driverOf(partition: PartitionId): ReplicaDriver | undefined {
    return this.#host.drivers.get(partition) ?? this.#host.parentOf(partition);
  }

  /** Forms mutations of what was written outside of a batch of input. */
  flush(): void {
    this.#host.flush();
  }

  /** Lets requests go that have waited long enough. */
  tick(): void {
    this.#line.step();
  }

  /** Waiting is over: the shard stops, and refuses them. */
  close(): void {
    this.#line.close();
  }

  /** Whether a client was refused because the table that it means may have another number by now. */
  #hasOldName(
    partition: PartitionId,
    { renamedAt }: PartitionGuard,
    call: IncomingCall<never>,
    now: Now,
  ): boolean {
    if (renamedAt === -Infinity || call.remote === undefined) return false;
    if (!this.#staleRoutes.hasOldName(partition, call, renamedAt, now.mono)) return false;
    call.fail(Err.INVALID_STATE, "The table was renamed: resolve its name again");
    return true;
  }

  /** The partition of this shard that has the rows, for a client that names another one whatever it is told. */
  #heirOf(
    partition: PartitionId,
    call: IncomingCall<never>,
    now: Now,
    owns: (guard: PartitionGuard) => boolean,
  ): PartitionId | undefined {
    if (call.keepsPartition !== true) return undefined;
    const count = this.#host.drivers.get(partition)?.guard.count ?? 0;
    const tableId = tableOf(partition);
    for (let index = 0; index < count; index++) {
      const heir = partitionId(tableId, index);
      const driver = this.#host.drivers.get(heir);
      if (heir === partition || driver?.core.readable !== true || !owns(driver.guard)) continue;
      return this.#staleRoutes.hasOldCount(partition, call, now.mono) ? undefined : heir;
    }
    return undefined;
  }

  /** Whether the replica's role and lease allow the read (§8). */
  #mayRead(core: ReplicaMachine, head: ReadHead, now: Now): boolean {
    // A scan goes on with what it took when it was opened: the continuation needs no lease.
    const stale = head.stale ?? true;
    const { status } = core;
    if (!stale) return core.readable && this.#host.lease.covers(core, now);
    const ageMax = head.stalenessMaxMs ?? 0;
    if (ageMax === 0) return core.readable || status === "primary" || status === "secondary";
    if (status === "secondary") return now.mono - core.freshAt <= ageMax;
    return core.readable && this.#host.lease.covers(core, now);
  }

  /** Waiting for half of the caller's patience at most, it still gets its answer in time. */
  #hold(
    verdict: Verdict,
    call: IncomingCall<never>,
    now: Now,
    partition: PartitionId,
    again: () => void,
  ): void {
    const { clock, traces } = this.#host;
    const ms = Math.min(verdict.ms, Math.max(0, call.deadline - now.mono) / 2);
    const refuse = () => {
      call.fail(Err.BUSY, TABLE_LIMIT_REACHED);
      const cause = "the table's rate limit, and was refused";
      traces?.failed(call, partition, clock.now().mono, Err.BUSY, cause);
    };
    const goOn = () => {
      call.throttledMs = clock.now().mono - now.mono;
      again();
    };
    const rejected = verdict.kind === "reject";
    if (rejected && ms === 0) return call.fail(Err.BUSY, TABLE_LIMIT_REACHED);
    if (!this.#line.add(ms, rejected ? refuse : goOn)) call.fail(Err.BUSY, TABLE_LIMIT_REACHED);
  }
}

/** Refuses a request if there is a reason. @returns Whether there is one. */
function shed(call: IncomingCall<never>, reason: Reason | undefined): boolean {
  if (reason !== undefined) call.fail(Err.BUSY, SHED_DETAILS[reason]);
  return reason !== undefined;
}

const HIDDEN_KEY =
  "Redis clients would not find this key, because the table places Redis keys by slot or prefix. " +
  "Write it with a Redis client";

function createsHiddenKey(op: WriteOp, placement: KeyPlacement): boolean {
  if (!placement.isSlotted && placement.colocation === undefined) return false;
  return specOf(op).creates(op).some((key) => isMisplaced(key, placement));
}

/** Name of the caller; "" = without one. */
export function userOf({ who }: Pick<IncomingCall<never>, "who">): string {
  return who?.name ?? "";
}

/** A call of any answer type, for code that can only refuse it. */
export function refusable<A>(call: IncomingCall<A>): IncomingCall<never> {
  return call as IncomingCall<never>;
}

/** `timeout` leaves the request without an answer, on purpose: the client shall think the server is away. */
function deny(mode: "timeout" | "reconfig", call: IncomingCall<never>): undefined {
  if (mode === "reconfig") call.fail(Err.INVALID_STATE, "The table denies client requests");
}
